// The handlers of all API calls except watches, and helpers for their responses. services.cc calls
// a handler once the call has passed the gate. A handler that is given the caller checks the
// keys, locks and leases that the call names, after its read barrier.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>

#include <cstddef>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/coord.capnp.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/api/context.h"

namespace coord::service {

// Fails with kUnsupported if the cluster does not reach the feature level within a few seconds, as
// a new or just upgraded one does. `what` is the subject of the message. In context.cc.
rpc::Task<Status> await_level(Context& api, std::uint16_t level, std::string_view what,
                              Instant deadline);

// --- writes.cc, reads.cc -------------------------------------------------------------------------

using WriteCall = capnp::CallContext<schema::Kv::WriteParams, schema::Kv::WriteResults>;
using ReadCall = capnp::CallContext<schema::Kv::ReadParams, schema::Kv::ReadResults>;
using HistoryCall = capnp::CallContext<schema::Kv::HistoryParams, schema::Kv::HistoryResults>;
using RevisionAtCall =
    capnp::CallContext<schema::Kv::RevisionAtParams, schema::Kv::RevisionAtResults>;

rpc::Task<void> serve_write(Context& api, Flow& flow, WriteCall call, CallerPtr caller);
rpc::Task<void> serve_read(Context& api, Flow& flow, ReadCall call, CallerPtr caller);
rpc::Task<void> serve_history(Context& api, Flow& flow, HistoryCall call, CallerPtr caller);
rpc::Task<void> serve_revision_at(Context& api, RevisionAtCall call, CallerPtr caller);

// --- listing.cc ----------------------------------------------------------------------------------

using ListKeysCall = capnp::CallContext<schema::Kv::ListKeysParams, schema::Kv::ListKeysResults>;

rpc::Task<void> serve_list(Context& api, Flow& flow, ListKeysCall call, CallerPtr caller);

// --- lease_calls.cc ------------------------------------------------------------------------------

using RenewCall = capnp::CallContext<schema::Lease::RenewParams, schema::Lease::RenewResults>;
using LeaseGetCall = capnp::CallContext<schema::Lease::GetParams, schema::Lease::GetResults>;
using LeaseListCall = capnp::CallContext<schema::Lease::ListParams, schema::Lease::ListResults>;

rpc::Task<void> serve_renew(Context& api, RenewCall call, CallerPtr caller);
rpc::Task<void> serve_lease_get(Context& api, Flow& flow, LeaseGetCall call, CallerPtr caller);
rpc::Task<void> serve_lease_list(Context& api, Flow& flow, LeaseListCall call, CallerPtr caller);

// --- lock_calls.cc -------------------------------------------------------------------------------

using LockAwaitCall = capnp::CallContext<schema::Lock::AwaitParams, schema::Lock::AwaitResults>;
using LockShowCall = capnp::CallContext<schema::Lock::ShowParams, schema::Lock::ShowResults>;
using LockListCall = capnp::CallContext<schema::Lock::ListParams, schema::Lock::ListResults>;

// Each waits for the read barrier, and so sees every write acknowledged before the call.
rpc::Task<void> serve_lock_await(Context& api, LockAwaitCall call, CallerPtr caller);
rpc::Task<void> serve_lock_show(Context& api, Flow& flow, LockShowCall call, CallerPtr caller);
rpc::Task<void> serve_lock_list(Context& api, Flow& flow, LockListCall call, CallerPtr caller);

// --- status_calls.cc -----------------------------------------------------------------------------

using MembersCall =
    capnp::CallContext<schema::Cluster::MembersParams, schema::Cluster::MembersResults>;
using StatusCall =
    capnp::CallContext<schema::Cluster::StatusParams, schema::Cluster::StatusResults>;
using StatusOfCall =
    capnp::CallContext<schema::Cluster::StatusOfParams, schema::Cluster::StatusOfResults>;
using HealthCall =
    capnp::CallContext<schema::Cluster::HealthParams, schema::Cluster::HealthResults>;

// These report this member's own view, and respond even without a leader.
void serve_members(Context& api, MembersCall call);
void serve_status(Context& api, StatusCall call, const Caller& caller);
rpc::Task<void> serve_health(Context& api, HealthCall call);
void encode_status(const Context& api, schema::MemberStatus::Builder status);
// Sets `down` in a MemberInfo or MemberProgress, if this member cannot reach that one.
template <class Builder>
void encode_outage(const Context& api, MemberId member, Builder out) {
  const std::optional<Outage> outage = api.deps.peers.outage_of(member);
  if (!outage) return;
  out.initDown().setSinceMs(outage->since_ms);
  out.getDown().setReason(outage->reason.c_str());
}

rpc::Task<void> serve_status_of(Context& api, StatusOfCall call, CallerPtr caller);

// --- event_calls.cc ------------------------------------------------------------------------------

using EventsCall =
    capnp::CallContext<schema::Cluster::EventsParams, schema::Cluster::EventsResults>;

rpc::Task<void> serve_events(Context& api, EventsCall call, CallerPtr caller);
void encode_own_events(const Context& api, schema::Forward::EventsResults::Builder out);
void take_announcement(Context& api, schema::ClusterEvent::Reader announced);

// --- maintenance_calls.cc ------------------------------------------------------------------------

using CompactCall =
    capnp::CallContext<schema::Maintenance::CompactParams, schema::Maintenance::CompactResults>;
using SnapshotCall =
    capnp::CallContext<schema::Maintenance::SnapshotParams, schema::Maintenance::SnapshotResults>;

using RecordBackupCall = capnp::CallContext<schema::Maintenance::RecordBackupParams,
                                            schema::Maintenance::RecordBackupResults>;

using LogLevelCall =
    capnp::CallContext<schema::Maintenance::LogLevelParams, schema::Maintenance::LogLevelResults>;

using AlarmsCall =
    capnp::CallContext<schema::Maintenance::AlarmsParams, schema::Maintenance::AlarmsResults>;

rpc::Task<void> serve_alarms(Context& api, AlarmsCall call, Forwarding forwarding);
// For messages: names a raised alarm, and says how to clear it. Requires that there is one.
std::string describe_alarms(const Context& api);

void serve_log_level(Context& api, LogLevelCall call);
rpc::Task<void> serve_compact(Context& api, CompactCall call, Forwarding forwarding);
rpc::Task<void> serve_snapshot(Context& api, SnapshotCall call, CallerPtr caller,
                               SnapshotFormat format);
rpc::Task<void> serve_record_backup(Context& api, RecordBackupCall call, Forwarding forwarding);

// --- activity/calls.cc ---------------------------------------------------------------------------

using ActivityCall =
    capnp::CallContext<schema::Maintenance::ActivityParams, schema::Maintenance::ActivityResults>;
using CloseCall =
    capnp::CallContext<schema::Maintenance::CloseParams, schema::Maintenance::CloseResults>;

// For a client these cover the cluster, and for a member only this one.
rpc::Task<void> serve_activity(Context& api, Flow& flow, ActivityCall call, CallerPtr caller);
rpc::Task<void> serve_close(Context& api, CloseCall call, CallerPtr caller);

// --- setting_calls.cc ----------------------------------------------------------------------------

using ChangeSettingCall = capnp::CallContext<schema::Maintenance::ChangeSettingParams,
                                             schema::Maintenance::ChangeSettingResults>;
using SettingsCall =
    capnp::CallContext<schema::Maintenance::SettingsParams, schema::Maintenance::SettingsResults>;

rpc::Task<void> serve_change_setting(Context& api, ChangeSettingCall call, CallerPtr caller);
rpc::Task<void> serve_settings(Context& api, SettingsCall call, CallerPtr caller);

// --- drain.cc ------------------------------------------------------------------------------------

using DrainCall =
    capnp::CallContext<schema::Maintenance::DrainParams, schema::Maintenance::DrainResults>;

rpc::Task<void> serve_drain(Context& api, DrainCall call);

// --- membership_calls.cc, leadership_transfer.cc -------------------------------------------------

using ProbeCall =
    capnp::CallContext<schema::Membership::ProbeParams, schema::Membership::ProbeResults>;
using ChangeCall =
    capnp::CallContext<schema::Membership::ChangeParams, schema::Membership::ChangeResults>;
using ProgressCall =
    capnp::CallContext<schema::Membership::ProgressParams, schema::Membership::ProgressResults>;
using LeadershipTransferCall =
    capnp::CallContext<schema::Membership::TransferParams, schema::Membership::TransferResults>;

void encode_condition(const Context& api, schema::MemberCondition::Builder condition);
rpc::Task<void> serve_probe(Context& api, ProbeCall call, Forwarding forwarding);
rpc::Task<void> serve_change(Context& api, ChangeCall call, Forwarding forwarding);
rpc::Task<void> serve_progress(Context& api, ProgressCall call, Forwarding forwarding);
rpc::Task<void> serve_leadership_transfer(Context& api, LeadershipTransferCall call,
                                          Forwarding forwarding);

// --- auth_calls.cc -------------------------------------------------------------------------------

struct ApiConnection;

using AuthStatusCall = capnp::CallContext<schema::Auth::StatusParams, schema::Auth::StatusResults>;
using AuthRenewCall = capnp::CallContext<schema::Auth::RenewParams, schema::Auth::RenewResults>;
using LogoutCall = capnp::CallContext<schema::Auth::LogoutParams, schema::Auth::LogoutResults>;
using AuthChangeCall = capnp::CallContext<schema::Auth::ChangeParams, schema::Auth::ChangeResults>;
using UsersCall = capnp::CallContext<schema::Auth::UsersParams, schema::Auth::UsersResults>;
using RolesCall = capnp::CallContext<schema::Auth::RolesParams, schema::Auth::RolesResults>;

void serve_auth_status(Context& api, AuthStatusCall call, const Caller& caller);
rpc::Task<void> serve_auth_renew(Context& api, AuthRenewCall call, CallerPtr caller);
rpc::Task<void> serve_logout(ApiConnection& connection, LogoutCall call, CallerPtr caller);
// Wipes the password from the request, which must happen even if the gate refuses the call.
Secret take_password(schema::AuthChange::Reader change);
rpc::Task<void> serve_auth_change(Context& api, AuthChangeCall call, CallerPtr caller,
                                  Secret password);
rpc::Task<void> serve_users(Context& api, Flow& flow, UsersCall call, CallerPtr caller);
rpc::Task<void> serve_roles(Context& api, Flow& flow, RolesCall call, CallerPtr caller);

// --- auth_commit.cc ------------------------------------------------------------------------------

using CommitAuthCall =
    capnp::CallContext<schema::Forward::CommitAuthParams, schema::Forward::CommitAuthResults>;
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
rpc::Task<void> serve_commit_auth(Context& api, CommitAuthCall call);
rpc::Task<void> serve_await_applied(Context& api, AwaitAppliedCall call);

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

// As read_linearizably(), if the caller's login is valid and `may()` succeeds after the barrier.
// Otherwise answers the call with the failure.
template <class Call, class May, class Read>
rpc::Task<void> read_if_allowed(Context& api, Flow& flow, Call call, const Caller& caller,
                                std::string_view method, Instant deadline, Lane lane, May may,
                                Read read) {
  Status allowed;
  auto reading = read_linearizably(api, flow, deadline, lane, [&] {
    allowed = api.gate.authenticate(caller);
    if (allowed.ok()) allowed = may();
    return allowed.ok() ? read() : Scheduler::Slice{.records = 1};
  });
  Status status = co_await std::move(reading);
  if (status.ok()) status = api.gate.record(caller, method, allowed);
  if (!status.ok()) refuse(api, call, status.error());
}

// Returns the final slice of a read that has built its response.
template <class Call>
Scheduler::Slice answered(Call& call, std::size_t records) {
  return {.records = records,
          .bytes = call.getResults().totalSize().wordCount * sizeof(capnp::word)};
}

}  // namespace coord::service
