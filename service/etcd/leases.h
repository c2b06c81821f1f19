// The lease calls that other handlers build on.
#pragma once

#include "schema/rpc/task.h"
#include "service/etcd/call.h"

namespace coord::service::etcd {

rpc::Task<CallStatus> grant_lease(Call& call, const pb::GrantRequest& request,
                                  pb::LeaseResponse& response);
rpc::Task<CallStatus> revoke_lease(Call& call, const pb::LeaseRef& request, pb::Done& response);

}  // namespace coord::service::etcd
