// Lets a holder's releases pass a rate that is used up, because its renewals do: a holder that
// could only renew would keep its lock for good.
#pragma once

#include "service/api/calls.h"
#include "service/api/writes/plan.h"

namespace coord::service {

// For a call that its client's rate refuses. May wait for a read barrier.
rpc::Task<bool> admit_release(Context& api, const CallPlan& plan, CallerPtr caller);

// See Endpoint::is_release.
bool has_form_of_release(schema::Write::Reader write);

}  // namespace coord::service
