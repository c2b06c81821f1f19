// A client's bootstrap capability, the services for keys and nodes, and the path of service.h.
#include <kj/debug.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "service/api/activity/client_activity.h"
#include "service/api/service.h"
#include "service/api/tree/hub.h"

namespace coord::service {

namespace {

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

kj::Promise<void> turn_away(Context& api, AnyCall& call, const CallerPtr& caller,
                            const CallRule& rule, const Error& error) {
  api.activity->count_refused(caller, rule.operations);
  const auto failure = call.init_failure(api);
  if (!failure) return KJ_EXCEPTION(FAILED, "refused", error.message.c_str());
  api.fail(error, *failure);
  return kj::READY_NOW;
}

// Lets a drain wait for the call.
kj::Promise<void> track_call(Context& api, const CallRule& rule, kj::Promise<void> serving) {
  if (rule.delays_drain) serving = serving.attach(api.drain.track_call());
  return serving;
}

kj::Promise<void> serve_admitted(ApiConnection& connection, AnyCall& call, const CallerPtr& caller,
                                 const CallRule& rule, PassOptions options) {
  Context& api = connection.api;
  if (options.counted) api.activity->count(caller, {.requests = 1});
  const bool is_client = caller->kind == Caller::Kind::kClient;
  if (is_client && options.audited && api.gate.enabled()) {
    auto audited = kj::heap<AuditedCall>(
        api.audit, caller, fmt::format("{} {}", rule.method, describe(call.params())));
    return call.serve(connection, caller)
        .then([served = call.copy(), audited = kj::mv(audited)]() mutable {
          const auto out = served->results();
          audited->finish(out.has("failure") ? decode(out.get("failure").as<schema::Failure>())
                                             : Status());
        });
  }
  kj::Promise<void> serving = call.serve(connection, caller);
  if (!is_client || !options.timed_as) return serving;
  auto timer = kj::heap<RequestTimer>(api.requests, caller->author);
  timer->add(*options.timed_as);
  return serving.attach(kj::mv(timer)).attach(CallerPtr(caller));
}

kj::Promise<void> admit_write(ApiConnection& connection, WriteCall call) {
  const CallerPtr& caller = connection.caller;
  // The log cannot check a login that has no token against a change of its password.
  const CallRule rule =
      user_rule("Kv.write", counted_writes(connection, call),
                caller->password_hash.empty() ? RuleBarrier::kNone : RuleBarrier::kAlways);
  return track_call(connection.api, rule, serve_write(connection, call, rule).promise());
}

kj::Promise<void> admit_read(ApiConnection& connection, ReadCall call,
                             const DirectRead::Sink* sink) {
  const auto rule = user_rule("Kv.read", count_of([&] { return call.getParams().getReads(); }));
  TypedCall typed(call, [sink](Context& api, Flow& flow, ReadCall admitted, const CallerPtr& who) {
    return serve_read(api, flow, admitted, who, sink);
  });
  return pass_gate(connection, typed, rule, {.counted = false});
}

kj::Promise<void> admit_tree_read(ApiConnection& connection, TreeReadCall call) {
  const auto rule = user_rule("Tree.read", count_of([&] { return call.getParams().getReads(); }));
  TypedCall typed(call,
                  [&connection](Context&, Flow&, TreeReadCall admitted, const CallerPtr& who) {
                    return serve_tree_read(connection, admitted, who);
                  });
  return pass_gate(connection, typed, rule, {.counted = false});
}

class KvService final : public Service<schema::Kv> {
 public:
  using Service::Service;
  kj::Promise<void> write(WriteContext call) override {
    return api().calls.wrap(admit_write(*connection_, WriteCall(call)));
  }
  kj::Promise<void> read(ReadContext call) override {
    return api().calls.wrap(admit_read(*connection_, ReadCall(call), nullptr));
  }
  kj::Promise<void> history(HistoryContext call) override {
    return pass(call, user_rule("Kv.history"), serve_history,
                {.timed_as = Operation::kHistory, .for_peers = false});
  }
  kj::Promise<void> listKeys(ListKeysContext call) override {
    return pass(call, user_rule("Kv.listKeys"), serve_list,
                {.timed_as = Operation::kGet, .for_peers = false});
  }
  kj::Promise<void> revisionAt(RevisionAtContext call) override {
    return pass(call, user_rule("Kv.revisionAt"), serve_revision_at,
                {.timed_as = Operation::kHistory, .for_peers = false});
  }
};

class LoginService final : public Service<schema::Coord> {
 public:
  using Service::Service;
  kj::Promise<void> login(LoginContext call) override {
    return api().calls.wrap(serve(call).promise());
  }

 private:
  rpc::Task<void> serve(LoginContext call) {
    const Status status = co_await log_in(*connection_, call);
    // An anonymous connection stays subject to the port's timeout and eviction, and takes no slot,
    // so that such connections cannot lock out the users.
    const bool stranger = connection_->is_stranger(connection_->caller->user);
    const bool beyond_quota = !stranger && connection_->slot == nullptr;
    if (stranger) connection_->slot = nullptr;
    // A login that succeeds is no load, but shows who uses the connection.
    const double refused = status.ok() ? 0 : 1;
    api().activity->count(connection_->caller, {.requests = refused, .refused = refused});
    if (!status.ok()) co_return refuse(api(), call, status.error());
    auto out = call.getResults();
    api().fill(out.initHeader());
    auto services = out.initServices();
    if (!beyond_quota || call.getParams().getClient().getRenewing()) {
      services.setKv(kv_);
      services.setWatch(watch_);
      services.setLock(lock_);
      services.setGroup(group_);
    }
    services.setLease(lease_);  // a client's own watches and waits must not cost it its locks
    services.setCluster(cluster_);
    services.setMaintenance(maintenance_);
    services.setMembership(membership_);
    services.setAuth(auth_);
    if (!stranger && !beyond_quota) connection_->peer.logged_in();
  }

  schema::Watch::Client watch_ = make_watch_service(connection_);
  schema::Kv::Client kv_ = kv_service(connection_);
  schema::Lease::Client lease_ = lease_service(connection_);
  schema::Lock::Client lock_ = lock_service(connection_);
  schema::Group::Client group_ = group_service(connection_);
  schema::Cluster::Client cluster_ = cluster_service(connection_);
  schema::Maintenance::Client maintenance_ = maintenance_service(connection_);
  schema::Membership::Client membership_ = membership_service(connection_);
  schema::Auth::Client auth_ = auth_service(connection_);
};

}  // namespace

kj::Promise<void> pass_gate(ApiConnection& connection, AnyCall& call, const CallRule& rule,
                            PassOptions options) {
  Context& api = connection.api;
  const CallerPtr& caller = connection.caller;
  if (!options.for_peers && caller->kind == Caller::Kind::kMember) {
    return KJ_EXCEPTION(UNIMPLEMENTED, "this method is only for clients");
  }
  const std::optional<Status> admitted = api.gate.admit(*caller, rule);
  if (admitted && !admitted->ok()) return turn_away(api, call, caller, rule, admitted->error());
  if (admitted && !options.not_before)
    return track_call(api, rule, serve_admitted(connection, call, caller, rule, options));
  auto admit = [&api, caller, rule, deadline = api.deadline(call.deadline_ms())] {
    return api.gate.admit_after_barrier(caller, rule, deadline).promise();
  };
  kj::Promise<Status> admitting =
      options.not_before
          ? api.deps.clock.timer.atTime(to_kj(*options.not_before)).then(std::move(admit))
          : admit();
  auto resume = [&connection, waiting = call.copy(), caller, rule, options](const Status& status) {
    return status.ok() ? serve_admitted(connection, *waiting, caller, rule, options)
                       : turn_away(connection.api, *waiting, caller, rule, status.error());
  };
  return track_call(api, rule, admitting.then(std::move(resume)));
}

kj::Promise<void> ApiConnection::send(DirectRead& call) {
  return admit_read(*this, ReadCall(call), call.sink);
}

kj::Promise<void> ApiConnection::send(DirectWrite& call) {
  return admit_write(*this, WriteCall(call));
}

kj::Promise<void> ApiConnection::send(DirectTreeRead& call) {
  return admit_tree_read(*this, TreeReadCall(call));
}

kj::Own<schema::Kv::Server> kv_service(std::shared_ptr<ApiConnection> connection) {
  return kj::heap<KvService>(std::move(connection));
}

schema::Coord::Client Context::client_capability(ClientPeer peer) {
  auto connection = std::make_shared<ApiConnection>(*this);
  if (auto* direct = std::exchange(peer.direct, nullptr)) *direct = connection;
  connection->flow.backlog = std::move(peer.backlog);
  connection->flow.room = std::move(peer.room);
  connection->peer = std::move(peer);
  if (connection->peer.link == nullptr)
    connection->peer.link = activity->make_link(connection->peer);
  connection->caller = anonymous_caller(*connection);
  if (auto* feed = TreeConnection::of(connection->peer)) feed->bind(connection);
  return kj::heap<LoginService>(std::move(connection));
}

}  // namespace coord::service
