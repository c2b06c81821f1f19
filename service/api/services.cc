// The capabilities that the API hands out. Each method states its rule, passes the gate
// (service/auth/gate.h), and then calls its handler (calls.h).
#include <kj/debug.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string_view>
#include <type_traits>
#include <utility>

#include "schema/rpc/kj_compat.h"
#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/connection.h"
#include "service/api/tree/hub.h"

namespace coord::service {

namespace {

using Needs = CallRule::Needs;
using RuleBarrier = CallRule::Barrier;

// Renewals, lock waits, logins and health checks do not count towards the rate limit, so that a
// client at its limit keeps its locks.
constexpr std::size_t kFree = 0;

constexpr CallRule open_rule(std::string_view method) {
  return {.method = method, .needs = Needs::kNothing, .operations = kFree};
}
constexpr CallRule user_rule(std::string_view method, std::size_t operations = 1,
                             RuleBarrier barrier = RuleBarrier::kNone) {
  return {.method = method, .needs = Needs::kLogin, .barrier = barrier, .operations = operations};
}
constexpr CallRule admin_rule(std::string_view method, RuleBarrier barrier = RuleBarrier::kAlways) {
  return {.method = method, .needs = Needs::kAdmin, .barrier = barrier};
}
constexpr CallRule backup_rule(std::string_view method, RuleBarrier barrier) {
  return {.method = method, .needs = Needs::kBackup, .barrier = barrier};
}
constexpr CallRule also_for_members(CallRule rule) {
  rule.for_members = true;
  return rule;
}

// The operations in a call. A malformed or oversized call is left to validation.
template <class List>
std::size_t count_of(const List& list) {
  std::size_t size = 1;
  kj::runCatchingExceptions([&] { size = list().size(); });
  return std::clamp<std::size_t>(size, 1, limits::kCallOperationsMax);
}

// Resuming a session is a renewal. Only a front end can ask for it, so the call is well-formed.
template <class Call>
std::size_t counted_writes(const ApiConnection& connection, Call& call) {
  const auto writes = [&call] { return call.getParams().getWrites(); };
  const bool resumes =
      connection.peer.tree != nullptr && writes().size() == 1 && writes()[0].isSessionAttach();
  return resumes ? kFree : count_of(writes);
}

template <class Call>
kj::Promise<void> refuse_at_gate(const Context& api, Call call, const Error& error) {
  if constexpr (requires { call.getResults().initFailure(); }) {
    refuse(api, call, error);
    return kj::READY_NOW;
  } else {
    return KJ_EXCEPTION(FAILED, "refused", error.message.c_str());
  }
}

template <class Call>
Instant deadline_of(const Context& api, Call& call) {
  if constexpr (requires { call.getParams().getDeadlineMs(); }) {
    return api.deadline(call.getParams().getDeadlineMs());
  } else {
    return api.deadline(0);
  }
}

template <class Interface>
class Service : public rpc::CancellableServer<Interface> {
 public:
  explicit Service(std::shared_ptr<ApiConnection> connection)
      : connection_(std::move(connection)) {}

 protected:
  // Calls `serve(caller)` if the gate admits the call, and otherwise answers it.
  template <class Call, class Serve>
  kj::Promise<void> pass(Call call, const CallRule& rule, Serve serve) {
    const CallerPtr& caller = connection_->caller;
    const std::optional<Status> admitted = api().gate.admit(*caller, rule);
    if (admitted && !admitted->ok()) return turn_away(call, caller, rule, admitted->error());
    if (admitted) return track(rule, start_counted<Call>(serve, caller));
    kj::Promise<Status> admitting =
        api().gate.admit_after_barrier(caller, rule, deadline_of(api(), call));
    return track(rule,
                 admitting.then([this, call, rule, serve, caller](const Status& status) mutable {
                   return status.ok() ? start_counted<Call>(serve, caller)
                                      : turn_away(call, caller, rule, status.error());
                 }));
  }

  // As pass(), and writes the call with its parameters to the audit log.
  template <class Call, class Serve>
  kj::Promise<void> administer(Call call, const CallRule& rule, Serve serve) {
    return pass(call, rule,
                [this, call, rule, serve](const CallerPtr& caller) mutable -> kj::Promise<void> {
                  if (!api().gate.enabled() || caller->kind != Caller::Kind::kClient) {
                    return start(serve, caller);
                  }
                  auto audited = kj::heap<AuditedCall>(
                      api().audit, caller,
                      fmt::format("{} {}", rule.method, describe(call.getParams())));
                  return start(serve, caller).then([call, audited = kj::mv(audited)]() mutable {
                    auto results = call.getResults();
                    audited->finish(results.hasFailure() ? decode(results.getFailure().asReader())
                                                         : Status());
                  });
                });
  }

  template <class Call>
  kj::Promise<void> turn_away(Call call, const CallerPtr& caller, const CallRule& rule,
                              const Error& error) {
    api().activity->count_refused(caller, rule.operations);
    return refuse_at_gate(api(), call, error);
  }

  // Lets a drain wait for the call, and the context cancel it.
  kj::Promise<void> track(const CallRule& rule, kj::Promise<void> serving) {
    if (rule.delays_drain) serving = serving.attach(api().drain.track_call());
    return api().calls.wrap(kj::mv(serving));
  }

  Context& api() const { return connection_->api; }
  Flow& flow() const { return connection_->flow; }
  Forwarding forwarding() const { return forwarding_for(*connection_->caller); }

  kj::Promise<void> timed(Operation operation, const CallerPtr& caller, kj::Promise<void> serving) {
    if (caller->kind != Caller::Kind::kClient) return serving;
    auto timer = kj::heap<RequestTimer>(api().requests, caller->author);
    timer->add(operation);
    return serving.attach(kj::mv(timer)).attach(CallerPtr(caller));
  }

  const std::shared_ptr<ApiConnection> connection_;

 private:
  // Reads are counted by their handler, with their keys and sizes.
  template <class Call, class Serve>
  kj::Promise<void> start_counted(Serve& serve, const CallerPtr& caller) {
    if constexpr (!std::is_same_v<Call, ReadCall> && !std::is_same_v<Call, TreeReadCall>) {
      api().activity->count(caller, {.requests = 1});
    }
    return start(serve, caller);
  }

  template <class Serve>
  static kj::Promise<void> start(Serve& serve, const CallerPtr& caller) {
    if constexpr (std::is_void_v<decltype(serve(caller))>) {
      serve(caller);
      return kj::READY_NOW;
    } else {
      return serve(caller);
    }
  }
};

class KvService final : public Service<schema::Kv> {
 public:
  using Service::Service;
  kj::Promise<void> write(WriteContext call) override {
    const CallerPtr& caller = connection_->caller;
    // The log cannot check a login that has no token against a change of its password.
    const CallRule rule =
        user_rule("Kv.write", counted_writes(*connection_, call),
                  caller->password_hash.empty() ? RuleBarrier::kNone : RuleBarrier::kAlways);
    const std::optional<Status> admitted = api().gate.admit(*caller, rule);
    if (admitted && !admitted->ok()) return turn_away(call, caller, rule, admitted->error());
    auto writing = admitted && !connection_->admission.locked()
                       ? serve_write(api(), flow(), call, caller)
                       : write_in_order(call, caller, rule);
    return track(rule, std::move(writing).promise());
  }
  kj::Promise<void> read(ReadContext call) override {
    const auto rule = user_rule("Kv.read", count_of([&] { return call.getParams().getReads(); }));
    return pass(call, rule, [this, call](const CallerPtr& who) {
      return serve_read(api(), flow(), call, who);
    });
  }
  kj::Promise<void> history(HistoryContext call) override {
    return pass(call, user_rule("Kv.history"), [this, call](const CallerPtr& who) {
      return timed(Operation::kHistory, who, serve_history(api(), flow(), call, who));
    });
  }
  kj::Promise<void> listKeys(ListKeysContext call) override {
    return pass(call, user_rule("Kv.listKeys"), [this, call](const CallerPtr& who) {
      return timed(Operation::kGet, who, serve_list(api(), flow(), call, who));
    });
  }
  kj::Promise<void> revisionAt(RevisionAtContext call) override {
    return pass(call, user_rule("Kv.revisionAt"), [this, call](const CallerPtr& who) {
      return timed(Operation::kHistory, who, serve_revision_at(api(), call, who));
    });
  }

 private:
  // The barriers of several writes overlap, but the writes continue in the order of their arrival.
  rpc::Task<void> write_in_order(WriteContext call, CallerPtr caller, CallRule rule) {
    auto turn = connection_->admission.lock();
    auto admitting = api().gate.admit_after_barrier(caller, rule, deadline_of(api(), call));
    const Status status = co_await std::move(admitting);
    rpc::FifoMutex::Guard guard = co_await kj::mv(turn);
    if (!status.ok()) {
      api().activity->count_refused(caller, rule.operations);
      co_return refuse(api(), call, status.error());
    }
    auto writing = serve_write(api(), flow(), call, caller);
    guard.reset();
    co_await std::move(writing);
  }
};

class TreeService final : public Service<schema::Tree> {
 public:
  using Service::Service;
  kj::Promise<void> read(ReadContext call) override {
    const auto rule = user_rule("Tree.read", count_of([&] { return call.getParams().getReads(); }));
    return pass(call, rule, [this, call](const CallerPtr& who) {
      return serve_tree_read(*connection_, call, who);
    });
  }
};

class LeaseService final : public Service<schema::Lease> {
 public:
  using Service::Service;
  kj::Promise<void> renew(RenewContext call) override {
    // A renewal names no user in the log, so it is decided here alone.
    const auto rule = user_rule("Lease.renew", kFree, RuleBarrier::kAlways);
    return pass(call, rule, [this, call](const CallerPtr& who) {
      return timed(Operation::kLeaseRenew, who, serve_renew(api(), call, who));
    });
  }
  kj::Promise<void> get(GetContext call) override {
    const auto rule = user_rule("Lease.get", 1, RuleBarrier::kAlways);
    return pass(call, rule, [this, call](const CallerPtr& who) {
      return timed(Operation::kLeaseRead, who, serve_lease_get(api(), flow(), call, who));
    });
  }
  kj::Promise<void> list(ListContext call) override {
    const auto rule = user_rule("Lease.list", 1, RuleBarrier::kAlways);
    return pass(call, rule, [this, call](const CallerPtr& who) {
      return timed(Operation::kLeaseRead, who, serve_lease_list(api(), flow(), call, who));
    });
  }
};

class LockService final : public Service<schema::Lock> {
 public:
  using Service::Service;
  kj::Promise<void> await(AwaitContext call) override {
    return pass(call, user_rule("Lock.await", kFree),
                [this, call](const CallerPtr& who) { return serve_lock_await(api(), call, who); });
  }
  kj::Promise<void> show(ShowContext call) override {
    return pass(call, user_rule("Lock.show"), [this, call](const CallerPtr& who) {
      return timed(Operation::kLockRead, who, serve_lock_show(api(), flow(), call, who));
    });
  }
  kj::Promise<void> list(ListContext call) override {
    return pass(call, user_rule("Lock.list"), [this, call](const CallerPtr& who) {
      return timed(Operation::kLockRead, who, serve_lock_list(api(), flow(), call, who));
    });
  }
};

class ClusterService final : public Service<schema::Cluster> {
 public:
  using Service::Service;
  kj::Promise<void> members(MembersContext call) override {
    return pass(call, also_for_members(user_rule("Cluster.members", kFree)),
                [this, call](const CallerPtr&) { serve_members(api(), call); });
  }
  kj::Promise<void> status(StatusContext call) override {
    return pass(call, also_for_members(user_rule("Cluster.status", kFree)),
                [this, call](const CallerPtr& who) { serve_status(api(), call, *who); });
  }
  kj::Promise<void> statusOf(StatusOfContext call) override {
    return pass(call, also_for_members(user_rule("Cluster.statusOf")),
                [this, call](const CallerPtr& who) { return serve_status_of(api(), call, who); });
  }
  kj::Promise<void> events(EventsContext call) override {
    return pass(call, also_for_members(user_rule("Cluster.events")),
                [this, call](const CallerPtr& who) { return serve_events(api(), call, who); });
  }
  kj::Promise<void> health(HealthContext call) override {
    CallRule rule = open_rule("Cluster.health");
    rule.is_health_check = true;
    return pass(call, rule, [this, call](const CallerPtr&) { return serve_health(api(), call); });
  }
};

class MaintenanceService final : public Service<schema::Maintenance> {
 public:
  using Service::Service;
  kj::Promise<void> compact(CompactContext call) override {
    return administer(call, admin_rule("Maintenance.compact"), [this, call](const CallerPtr&) {
      return serve_compact(api(), call, forwarding());
    });
  }
  kj::Promise<void> snapshot(SnapshotContext call) override {
    const auto barrier = call.getParams().getLocal() ? local_barrier() : RuleBarrier::kAlways;
    return administer(
        call, backup_rule("Maintenance.snapshot", barrier), [this, call](const CallerPtr& who) {
          return serve_snapshot(api(), call, who, connection_->peer.profile.snapshot_format);
        });
  }
  kj::Promise<void> recordBackup(RecordBackupContext call) override {
    return pass(
        call, backup_rule("Maintenance.recordBackup", RuleBarrier::kAlways),
        [this, call](const CallerPtr&) { return serve_record_backup(api(), call, forwarding()); });
  }
  kj::Promise<void> logLevel(LogLevelContext call) override {
    return administer(call, admin_rule("Maintenance.logLevel", local_barrier()),
                      [this, call](const CallerPtr&) { serve_log_level(api(), call); });
  }
  kj::Promise<void> alarms(AlarmsContext call) override {
    const auto serve = [this, call](const CallerPtr&) {
      return serve_alarms(api(), call, forwarding());
    };
    if (call.getParams().getRaise().size() == 0 && call.getParams().getClear().size() == 0) {
      return pass(call, user_rule("Maintenance.alarms", 1, RuleBarrier::kAlways), serve);
    }
    return administer(call, admin_rule("Maintenance.alarms"), serve);
  }
  kj::Promise<void> drain(DrainContext call) override {
    CallRule rule = admin_rule("Maintenance.drain", local_barrier());
    rule.delays_drain = false;
    return administer(call, rule,
                      [this, call](const CallerPtr&) { return serve_drain(api(), call); });
  }
  // An operator may share a host, and so a rate limit, with the client that floods.
  kj::Promise<void> activity(ActivityContext call) override {
    const std::size_t operations = api().gate.restricts(*connection_->caller) ? 1 : kFree;
    const auto rule = user_rule("Maintenance.activity", operations, RuleBarrier::kIfPossible);
    return pass(call, rule, [this, call](const CallerPtr& who) {
      return serve_activity(api(), flow(), call, who);
    });
  }
  kj::Promise<void> close(CloseContext call) override {
    CallRule rule = admin_rule("Maintenance.close", local_barrier());
    rule.operations = api().gate.restricts(*connection_->caller) ? 1 : kFree;
    return administer(call, rule,
                      [this, call](const CallerPtr& who) { return serve_close(api(), call, who); });
  }
  // Both are free, so that no rate keeps an administrator from lifting it.
  kj::Promise<void> changeSetting(ChangeSettingContext call) override {
    CallRule rule = admin_rule("Maintenance.changeSetting");
    rule.operations = kFree;
    return pass(call, rule, [this, call](const CallerPtr& who) {
      return serve_change_setting(api(), call, who);
    });
  }
  kj::Promise<void> settings(SettingsContext call) override {
    return pass(call, user_rule("Maintenance.settings", kFree),
                [this, call](const CallerPtr& who) { return serve_settings(api(), call, who); });
  }

 private:
  // These calls work without a quorum, unless that could admit a revoked administrator.
  RuleBarrier local_barrier() const {
    return api().gate.enabled() ? RuleBarrier::kAlways : RuleBarrier::kIfPossible;
  }
};

class MembershipService final : public Service<schema::Membership> {
 public:
  using Service::Service;
  kj::Promise<void> probe(ProbeContext call) override {
    return administer(call, admin_rule("Membership.probe"), [this, call](const CallerPtr&) {
      return serve_probe(api(), call, forwarding());
    });
  }
  kj::Promise<void> change(ChangeContext call) override {
    return administer(call, admin_rule("Membership.change"), [this, call](const CallerPtr&) {
      return serve_change(api(), call, forwarding());
    });
  }
  kj::Promise<void> progress(ProgressContext call) override {
    return pass(
        call, also_for_members(user_rule("Membership.progress", 1, RuleBarrier::kAlways)),
        [this, call](const CallerPtr&) { return serve_progress(api(), call, forwarding()); });
  }
  kj::Promise<void> transfer(TransferContext call) override {
    return administer(call, admin_rule("Membership.transfer"), [this, call](const CallerPtr&) {
      return serve_leadership_transfer(api(), call, forwarding());
    });
  }
};

class AuthService final : public Service<schema::Auth> {
 public:
  using Service::Service;
  kj::Promise<void> status(StatusContext call) override {
    return pass(call, open_rule("Auth.status"),
                [this, call](const CallerPtr& who) { serve_auth_status(api(), call, *who); });
  }
  kj::Promise<void> renew(RenewContext call) override {
    return pass(call, user_rule("Auth.renew", kFree, RuleBarrier::kAlways),
                [this, call](const CallerPtr& who) { return serve_auth_renew(api(), call, who); });
  }
  kj::Promise<void> logout(LogoutContext call) override {
    return pass(call, user_rule("Auth.logout", kFree), [this, call](const CallerPtr& who) {
      return serve_logout(*connection_, call, who);
    });
  }
  // The handler lets users change the password that they know, and nothing else.
  kj::Promise<void> change(ChangeContext call) override {
    const auto password = std::make_shared<Secret>(take_password(call.getParams().getChange()));
    return pass(call, user_rule("Auth.change", 1, RuleBarrier::kAlways),
                [this, call, password](const CallerPtr& who) {
                  return serve_auth_change(api(), call, who, std::move(*password));
                });
  }
  // These two handlers check the right to administer, after their barrier.
  kj::Promise<void> users(UsersContext call) override {
    return pass(call, user_rule("Auth.users"), [this, call](const CallerPtr& who) {
      return serve_users(api(), flow(), call, who);
    });
  }
  kj::Promise<void> roles(RolesContext call) override {
    return pass(call, user_rule("Auth.roles"), [this, call](const CallerPtr& who) {
      return serve_roles(api(), flow(), call, who);
    });
  }
};

// The service for peers. The requests that they forward go to the services above. The peer port
// has authenticated the member, so the gate admits everything.
class ForwardService final : public Service<schema::Forward> {
 public:
  using Service::Service;
  kj::Promise<void> write(WriteContext call) override { return kv_.write(call); }
  kj::Promise<void> read(ReadContext call) override { return kv_.read(call); }
  kj::Promise<void> renew(RenewContext call) override { return lease_.renew(call); }
  kj::Promise<void> get(GetContext call) override { return lease_.get(call); }
  kj::Promise<void> list(ListContext call) override { return lease_.list(call); }
  kj::Promise<void> compact(CompactContext call) override { return maintenance_.compact(call); }
  kj::Promise<void> alarms(AlarmsContext call) override { return maintenance_.alarms(call); }
  kj::Promise<void> drain(DrainContext call) override { return maintenance_.drain(call); }
  kj::Promise<void> activity(ActivityContext call) override { return maintenance_.activity(call); }
  kj::Promise<void> close(CloseContext call) override { return maintenance_.close(call); }
  kj::Promise<void> recordBackup(RecordBackupContext call) override {
    return maintenance_.recordBackup(call);
  }
  kj::Promise<void> settings(SettingsContext call) override { return maintenance_.settings(call); }
  kj::Promise<void> changeSetting(ChangeSettingContext call) override {
    return maintenance_.changeSetting(call);
  }
  kj::Promise<void> probe(ProbeContext call) override { return membership_.probe(call); }
  kj::Promise<void> change(ChangeContext call) override { return membership_.change(call); }
  kj::Promise<void> progress(ProgressContext call) override { return membership_.progress(call); }
  kj::Promise<void> transfer(TransferContext call) override { return membership_.transfer(call); }
  kj::Promise<void> publishMember(PublishMemberContext call) override {
    return serve_publish(api(), call);
  }
  kj::Promise<void> commitAuth(CommitAuthContext call) override {
    return serve_commit_auth(api(), call);
  }
  kj::Promise<void> awaitApplied(AwaitAppliedContext call) override {
    return serve_await_applied(api(), call);
  }
  kj::Promise<void> digests(DigestsContext call) override {
    serve_digests(api(), call);
    return kj::READY_NOW;
  }
  kj::Promise<void> status(StatusContext call) override {
    encode_status(api(), call.getResults().initStatus());
    return kj::READY_NOW;
  }
  kj::Promise<void> condition(ConditionContext call) override {
    encode_condition(api(), call.getResults().initCondition());
    return kj::READY_NOW;
  }
  kj::Promise<void> events(EventsContext call) override {
    encode_own_events(api(), call.getResults());
    return kj::READY_NOW;
  }
  kj::Promise<void> announce(AnnounceContext call) override {
    take_announcement(api(), call.getParams().getEvent());
    return kj::READY_NOW;
  }
  kj::Promise<void> waitsFor(WaitsForContext call) override {
    const auto reason = api().deps.peers.why_not_serving();
    if (reason) call.getResults().setReason(to_text(*reason));
    return kj::READY_NOW;
  }

 private:
  KvService kv_{connection_};
  LeaseService lease_{connection_};
  MaintenanceService maintenance_{connection_};
  MembershipService membership_{connection_};
};

class LoginService final : public Service<schema::Coord> {
 public:
  using Service::Service;
  kj::Promise<void> login(LoginContext call) override {
    return api().calls.wrap(serve(call).promise());
  }

 private:
  rpc::Task<void> serve(LoginContext call) {
    auto logging_in = log_in(*connection_, call);
    const Status status = co_await std::move(logging_in);
    // An anonymous connection stays subject to the port's timeout and eviction, and takes no slot,
    // so that such connections cannot lock out the users.
    const Caller& caller = *connection_->caller;
    const bool stranger = api().gate.enabled() && caller.user.empty() && !caller.member_certificate;
    const bool beyond_quota = connection_->slot == nullptr;
    if (stranger) connection_->slot = nullptr;
    // A login that succeeds is no load, but shows who uses the connection.
    const double refused = status.ok() ? 0 : 1;
    api().activity->count(connection_->caller, {.requests = refused, .refused = refused});
    if (!status.ok()) co_return refuse(api(), call, status.error());
    auto out = call.getResults();
    api().fill(out.initHeader());
    auto services = out.initServices();
    if (!beyond_quota) {
      services.setKv(kv_);
      services.setWatch(watch_);
      services.setLock(lock_);
      if (connection_->peer.tree != nullptr) services.setTree(kj::heap<TreeService>(connection_));
    }
    services.setLease(lease_);  // a client's own watches and waits must not cost it its locks
    services.setCluster(cluster_);
    services.setMaintenance(maintenance_);
    services.setMembership(membership_);
    services.setAuth(auth_);
    services.setWatchesAreShared(true);
    if (!stranger && !beyond_quota) connection_->peer.logged_in();
  }

  schema::Watch::Client watch_ = make_watch_service(connection_);
  schema::Kv::Client kv_ = kj::heap<KvService>(connection_);
  schema::Lease::Client lease_ = kj::heap<LeaseService>(connection_);
  schema::Lock::Client lock_ = kj::heap<LockService>(connection_);
  schema::Cluster::Client cluster_ = kj::heap<ClusterService>(connection_);
  schema::Maintenance::Client maintenance_ = kj::heap<MaintenanceService>(connection_);
  schema::Membership::Client membership_ = kj::heap<MembershipService>(connection_);
  schema::Auth::Client auth_ = kj::heap<AuthService>(connection_);
};

}  // namespace

schema::Coord::Client Context::client_capability(ClientPeer peer) {
  auto connection = std::make_shared<ApiConnection>(*this);
  connection->flow.backlog = std::move(peer.backlog);
  connection->flow.room = std::move(peer.room);
  connection->peer = std::move(peer);
  if (connection->peer.link == nullptr)
    connection->peer.link = activity->make_link(connection->peer);
  connection->caller = anonymous_caller(*connection);
  if (auto* feed = TreeConnection::of(connection->peer)) feed->bind(connection);
  return kj::heap<LoginService>(std::move(connection));
}

schema::Forward::Client Context::peer_capability() {
  auto connection = std::make_shared<ApiConnection>(*this);
  connection->caller =
      std::make_shared<Caller>(Caller{.kind = Caller::Kind::kMember, .author = "another member"});
  return kj::heap<ForwardService>(std::move(connection));
}

}  // namespace coord::service
