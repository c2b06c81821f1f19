// Recognizes the calls by which a holder releases. They pass a rate quota, because renewals do: a
// holder that could only renew would keep its lock for good.
#pragma once

#include "service/api/calls.h"

namespace coord::service {

// For a call that its client's rate refuses. May wait for a read barrier.
rpc::Task<bool> is_release(Context& api, WriteCall call, CallerPtr caller);

}  // namespace coord::service
