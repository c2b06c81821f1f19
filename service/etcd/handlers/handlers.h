// The tables of methods, and the handlers that others build on.
#pragma once

#include <span>

#include "service/etcd/call.h"

namespace coord::service::etcd {

std::span<const Method> kv_methods();
std::span<const Method> watch_methods();
std::span<const Method> lease_methods();
std::span<const Method> lock_methods();
std::span<const Method> member_methods();
std::span<const Method> maintenance_methods();
std::span<const Method> auth_methods();

// The header of the member that the client called, as of now. Needs no quorum.
void local_header(const Call& call, pb::Header& header);
// Waits up to a second until that member has applied all that is committed. It may have answered a
// write before it applied it, which etcd never does.
rpc::Task<void> try_to_catch_up(Call& call);

rpc::Task<CallStatus> read_range(Call& call, const pb::RangeRequest& request,
                                 pb::RangeResponse& response);
rpc::Task<CallStatus> run_txn(Call& call, const pb::TxnRequest& request, pb::TxnResponse& response);
rpc::Task<CallStatus> grant_lease(Call& call, const pb::GrantRequest& request,
                                  pb::LeaseResponse& response);
rpc::Task<CallStatus> save_snapshot(Call& call);

}  // namespace coord::service::etcd
