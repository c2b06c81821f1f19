// What the files of service/api share: the handlers that are too large for the file of their
// service (service.h), and helpers for responses.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>

#include <cstddef>
#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/coord.capnp.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/api/context.h"

namespace coord::service {

// --- writes/serve.cc, reads.cc -------------------------------------------------------------------

using WriteCall = CallRef<schema::Kv::WriteParams, schema::Kv::WriteResults>;
using ReadCall = CallRef<schema::Kv::ReadParams, schema::Kv::ReadResults>;
using HistoryCall = capnp::CallContext<schema::Kv::HistoryParams, schema::Kv::HistoryResults>;
using RevisionAtCall =
    capnp::CallContext<schema::Kv::RevisionAtParams, schema::Kv::RevisionAtResults>;

struct ApiConnection;

// Passes the gate by itself, because a release overrules a rate.
rpc::Task<void> serve_write(ApiConnection& connection, WriteCall call, const CallRule& rule);
// For calls without a read barrier. Fails with kNoQuorum at a server that has not joined its
// cluster, where existing keys would seem to be missing.
Status check_joined(Context& api);
// `sink` as in DirectRead.
rpc::Task<void> serve_read(Context& api, Flow& flow, ReadCall call, CallerPtr caller,
                           const DirectRead::Sink* sink);
rpc::Task<void> serve_history(Context& api, Flow& flow, HistoryCall call, CallerPtr caller);
rpc::Task<void> serve_revision_at(Context& api, Flow&, RevisionAtCall call, CallerPtr caller);

// --- writes/admit.cc -----------------------------------------------------------------------------

// On the leader. Fails with kStorageFull while it refuses all writes that add data.
Status check_room_for_data(const Context& api);

// --- listing.cc ----------------------------------------------------------------------------------

using ListKeysCall = capnp::CallContext<schema::Kv::ListKeysParams, schema::Kv::ListKeysResults>;

rpc::Task<void> serve_list(Context& api, Flow& flow, ListKeysCall call, CallerPtr caller);

// --- status_calls.cc -----------------------------------------------------------------------------

void encode_status(const Context& api, schema::MemberStatus::Builder status,
                   const QuotaScope* scope = nullptr);
// Sets `down` in a MemberInfo or MemberProgress, if this member cannot reach that one.
template <class Builder>
void encode_outage(const Context& api, MemberId member, Builder out) {
  const std::optional<Outage> outage = api.deps.peers.outage_of(member);
  if (!outage) return;
  out.initDown().setSinceMs(outage->since_ms);
  out.getDown().setReason(outage->reason.c_str());
}

// --- maintenance_calls.cc ------------------------------------------------------------------------

// For messages: names a raised alarm, and says how to clear it. Requires that there is one.
std::string describe_alarms(const Context& api);

// --- activity/calls.cc ---------------------------------------------------------------------------

using ActivityCall =
    capnp::CallContext<schema::Maintenance::ActivityParams, schema::Maintenance::ActivityResults>;
using CloseCall =
    capnp::CallContext<schema::Maintenance::CloseParams, schema::Maintenance::CloseResults>;

// For a client these cover the cluster, and for a member only this one.
rpc::Task<void> serve_activity(Context& api, Flow& flow, ActivityCall call, CallerPtr caller);
rpc::Task<void> serve_close(Context& api, Flow&, CloseCall call, CallerPtr caller);

// --- login_calls.cc ------------------------------------------------------------------------------

using LoginsCall =
    capnp::CallContext<schema::Maintenance::LoginsParams, schema::Maintenance::LoginsResults>;

// For a client this covers the cluster, and for a member only this one.
rpc::Task<void> serve_logins(Context& api, Flow& flow, LoginsCall call, CallerPtr caller);

// --- setting_calls.cc ----------------------------------------------------------------------------

using ChangeSettingCall = capnp::CallContext<schema::Maintenance::ChangeSettingParams,
                                             schema::Maintenance::ChangeSettingResults>;
using SettingsCall =
    capnp::CallContext<schema::Maintenance::SettingsParams, schema::Maintenance::SettingsResults>;

rpc::Task<void> serve_change_setting(Context& api, Flow&, ChangeSettingCall call, CallerPtr caller);
rpc::Task<void> serve_settings(Context& api, Flow&, SettingsCall call, CallerPtr caller);

// --- upgrade_calls.cc ----------------------------------------------------------------------------

using UpgradeCall =
    capnp::CallContext<schema::Maintenance::UpgradeParams, schema::Maintenance::UpgradeResults>;

// Renews a lease at the leader. The caller has checked the rights.
rpc::Task<Status> renew_unchecked(Context& api, LeaseId lease, Instant deadline);

rpc::Task<void> serve_upgrade(Context& api, Flow&, UpgradeCall call, CallerPtr caller);

// --- membership_calls.cc, leadership_transfer.cc -------------------------------------------------

using LeadershipTransferCall =
    capnp::CallContext<schema::Membership::TransferParams, schema::Membership::TransferResults>;

void encode_condition(const Context& api, schema::MemberCondition::Builder condition);
kj::Promise<void> serve_leadership_transfer(Context& api, Flow&, LeadershipTransferCall call,
                                            CallerPtr caller);

// --- auth_commit.cc ------------------------------------------------------------------------------

using AwaitAppliedCall =
    capnp::CallContext<schema::Forward::AwaitAppliedParams, schema::Forward::AwaitAppliedResults>;

struct AuthCommitted {
  Status status = {};
  Index index = {};
  std::vector<std::string> unconfirmed = {};  // members that may not have applied it yet
};
// The names of the members that have not applied, within a second, what this one has.
rpc::Task<std::vector<std::string>> find_unconfirmed(Context& api);
// The readers must outlive the task.
rpc::Task<AuthCommitted> commit_auth(Context& api, schema::AuthCommand::Reader command,
                                     schema::Origin::Reader origin, Instant deadline,
                                     Forwarding forwarding = Forwarding::kAllowed);
// Refuses clients from now until access control has been on, and turns it on with this
// administrator unless another member does (AuthCommand.firstAdmin). `password` is called only if
// that is needed. Returns whether this member did it; must be dropped before the context.
rpc::Task<bool> create_first_admin(Context& api, std::string user,
                                   std::function<Result<Secret>()> password);
rpc::Task<void> serve_await_applied(Context& api, AwaitAppliedCall call);

// --- peer_calls.cc -------------------------------------------------------------------------------

// Proposes a member's record. Fails with kNotLeader unless this member is the leader.
rpc::Task<Status> publish_locally(Context& api, schema::MemberInfo::Reader member,
                                  Instant deadline);

// --- Helpers for handlers ------------------------------------------------------------------------

inline Forwarding forwarding_for(const Caller& caller) {
  return caller.kind == Caller::Kind::kClient ? Forwarding::kAllowed : Forwarding::kRefused;
}

// Returns the call's results, with their header filled in.
template <class Call>
auto respond(const Context& api, Call& call) {
  auto out = call.getResults();
  api.fill(out.initHeader());
  return out;
}

// Responds to any call with a header and a failure.
template <class Call>
void refuse(const Context& api, Call& call, const Error& error) {
  api.fail(error, respond(api, call).initFailure());
}

// Waits for the read barrier, then runs a read in slices.
inline rpc::Task<Status> read_linearizably(Context& api, Flow& flow, Instant deadline, Lane lane,
                                           std::function<Scheduler::Slice()> read) {
  const Status status = co_await api.barrier.wait(deadline);
  if (!status.ok()) co_return status;
  co_return co_await api.scheduler.read(flow, lane, deadline, [&](Lane) { return read(); });
}

// As read_linearizably(), if the caller's login is valid and `may()` succeeds after the barrier.
// Otherwise answers the call with the failure.
template <class Call, class May, class Read>
rpc::Task<void> read_if_allowed(Context& api, Flow& flow, Call call, const Caller& caller,
                                std::string_view method, Instant deadline, Lane lane, May may,
                                Read read) {
  Status allowed;
  auto slice = [&] {
    allowed = api.gate.authenticate(caller);
    if (allowed.ok()) allowed = may();
    return allowed.ok() ? read() : Scheduler::Slice{.records = 1};
  };
  Status status = co_await read_linearizably(api, flow, deadline, lane, std::ref(slice));
  if (status.ok()) status = api.gate.record(caller, method, allowed);
  if (!status.ok()) refuse(api, call, status.error());
}

// In evict.cc. `kv` is the caller's.
using EvictCall = capnp::CallContext<schema::Lease::EvictParams, schema::Lease::EvictResults>;
rpc::Task<void> serve_evict(Context& api, Flow& flow, EvictCall call, schema::Kv::Client kv);

// In archive_calls.cc.
using ReadLogCall =
    capnp::CallContext<schema::Maintenance::ReadLogParams, schema::Maintenance::ReadLogResults>;
rpc::Task<void> serve_read_log(Context& api, Flow& flow, ReadLogCall call, CallerPtr caller);

// See Endpoint::is_queued. In lock_calls.cc.
rpc::Task<bool> is_queued_acquire(Context& api, schema::Write::Reader acquire);

// Returns the final slice of a read that has built its response.
template <class Call>
Scheduler::Slice answered(Call& call, std::size_t records) {
  return {.records = records,
          .bytes = call.getResults().totalSize().wordCount * sizeof(capnp::word)};
}

}  // namespace coord::service
