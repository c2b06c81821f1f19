// The handlers of all API calls except watches, and helpers for their responses. services.cc calls
// a handler once the call has passed admission control.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>

#include <cstddef>
#include <utility>

#include "schema/coord.capnp.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/api/context.h"

namespace coord::service {

// --- writes.cc, reads.cc -------------------------------------------------------------------------

using WriteCall = capnp::CallContext<schema::Kv::WriteParams, schema::Kv::WriteResults>;
using ReadCall = capnp::CallContext<schema::Kv::ReadParams, schema::Kv::ReadResults>;
using HistoryCall = capnp::CallContext<schema::Kv::HistoryParams, schema::Kv::HistoryResults>;
using RevisionAtCall =
    capnp::CallContext<schema::Kv::RevisionAtParams, schema::Kv::RevisionAtResults>;

rpc::Task<void> serve_write(Context& api, Flow& flow, WriteCall call, const Caller& caller,
                            schema::Origin::Reader origin);
rpc::Task<void> serve_read(Context& api, Flow& flow, ReadCall call, const Caller& caller);
rpc::Task<void> serve_history(Context& api, Flow& flow, HistoryCall call);
rpc::Task<void> serve_revision_at(Context& api, RevisionAtCall call);

// --- lease_calls.cc ------------------------------------------------------------------------------

using RenewCall = capnp::CallContext<schema::Lease::RenewParams, schema::Lease::RenewResults>;
using LeaseGetCall = capnp::CallContext<schema::Lease::GetParams, schema::Lease::GetResults>;
using LeaseListCall = capnp::CallContext<schema::Lease::ListParams, schema::Lease::ListResults>;

rpc::Task<void> serve_renew(Context& api, RenewCall call, Forwarding forwarding);
rpc::Task<void> serve_lease_get(Context& api, Flow& flow, LeaseGetCall call, Forwarding forwarding);
rpc::Task<void> serve_lease_list(Context& api, Flow& flow, LeaseListCall call,
                                 Forwarding forwarding);

// --- lock_calls.cc -------------------------------------------------------------------------------

using LockAwaitCall = capnp::CallContext<schema::Lock::AwaitParams, schema::Lock::AwaitResults>;
using LockShowCall = capnp::CallContext<schema::Lock::ShowParams, schema::Lock::ShowResults>;
using LockListCall = capnp::CallContext<schema::Lock::ListParams, schema::Lock::ListResults>;

// Each waits for the read barrier, and so sees every write acknowledged before the call.
rpc::Task<void> serve_lock_await(Context& api, LockAwaitCall call);
rpc::Task<void> serve_lock_show(Context& api, Flow& flow, LockShowCall call);
rpc::Task<void> serve_lock_list(Context& api, Flow& flow, LockListCall call);

// --- status_calls.cc -----------------------------------------------------------------------------

using MembersCall =
    capnp::CallContext<schema::Cluster::MembersParams, schema::Cluster::MembersResults>;
using StatusCall =
    capnp::CallContext<schema::Cluster::StatusParams, schema::Cluster::StatusResults>;
using HealthCall =
    capnp::CallContext<schema::Cluster::HealthParams, schema::Cluster::HealthResults>;

// These report this member's own view, and respond even without a leader.
void serve_members(Context& api, MembersCall call);
void serve_status(Context& api, StatusCall call);
rpc::Task<void> serve_health(Context& api, HealthCall call);

// --- maintenance_calls.cc ------------------------------------------------------------------------

using CompactCall =
    capnp::CallContext<schema::Maintenance::CompactParams, schema::Maintenance::CompactResults>;
using SnapshotCall =
    capnp::CallContext<schema::Maintenance::SnapshotParams, schema::Maintenance::SnapshotResults>;

using LogLevelCall =
    capnp::CallContext<schema::Maintenance::LogLevelParams, schema::Maintenance::LogLevelResults>;

void serve_log_level(Context& api, LogLevelCall call);
rpc::Task<void> serve_compact(Context& api, CompactCall call, Forwarding forwarding);
rpc::Task<void> serve_snapshot(Context& api, SnapshotCall call);

// --- membership_calls.cc, leadership_transfer.cc -------------------------------------------------

using ProbeCall =
    capnp::CallContext<schema::Membership::ProbeParams, schema::Membership::ProbeResults>;
using ChangeCall =
    capnp::CallContext<schema::Membership::ChangeParams, schema::Membership::ChangeResults>;
using ProgressCall =
    capnp::CallContext<schema::Membership::ProgressParams, schema::Membership::ProgressResults>;
using LeadershipTransferCall =
    capnp::CallContext<schema::Membership::TransferParams, schema::Membership::TransferResults>;

rpc::Task<void> serve_probe(Context& api, ProbeCall call, Forwarding forwarding);
rpc::Task<void> serve_change(Context& api, ChangeCall call, Forwarding forwarding);
rpc::Task<void> serve_progress(Context& api, ProgressCall call, Forwarding forwarding);
rpc::Task<void> serve_leadership_transfer(Context& api, LeadershipTransferCall call,
                                          Forwarding forwarding);

// --- peer_calls.cc -------------------------------------------------------------------------------

using PublishCall =
    capnp::CallContext<schema::Forward::PublishMemberParams, schema::Forward::PublishMemberResults>;

rpc::Task<void> serve_publish(Context& api, PublishCall call);

using DigestsCall =
    capnp::CallContext<schema::Forward::DigestsParams, schema::Forward::DigestsResults>;

void serve_digests(const Context& api, DigestsCall call);

// Proposes a member's record. Fails with kNotLeader unless this member is the leader.
rpc::Task<Status> publish_locally(Context& api, schema::MemberInfo::Reader member,
                                  Instant deadline);

// Stores this member's own record in the state, through the leader.
rpc::Task<Status> publish_self(Context& api, MemberRecord record, Instant deadline);

// --- Helpers for handlers ------------------------------------------------------------------------

inline Forwarding forwarding_for(const Caller& caller) {
  return caller.kind == Caller::Kind::kClient ? Forwarding::kAllowed : Forwarding::kRefused;
}

// Responds to any call with a header and a failure.
template <class Call>
void refuse(const Context& api, Call& call, const Error& error) {
  auto out = call.getResults();
  api.fill(out.initHeader());
  api.fail(error, out.initFailure());
}

// Waits for the read barrier, then runs a read in slices. `read()` returns a Scheduler::Slice.
template <class Read>
rpc::Task<Status> read_linearizably(Context& api, Flow& flow, Instant deadline, Lane lane,
                                    Read read) {
  auto barrier = api.barrier.wait(deadline);
  const Status status = co_await std::move(barrier);
  if (!status.ok()) co_return status;
  auto scheduled = api.scheduler.read(flow, lane, deadline, [&](Lane) { return read(); });
  co_return co_await std::move(scheduled);
}

// Returns the final slice of a read that has built its response.
template <class Call>
Scheduler::Slice answered(Call& call, std::size_t records) {
  return {.records = records,
          .bytes = call.getResults().totalSize().wordCount * sizeof(capnp::word)};
}

}  // namespace coord::service
