// The capabilities that the API hands out. Each method passes admission control, then calls its
// handler (calls.h).
#include <kj/debug.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "service/api/accesses.h"
#include "service/api/api.h"
#include "service/api/calls.h"
#include "service/watch/watch_hub.h"

namespace coord::service {

namespace {

// "billing (10.0.0.7)". The client chooses the name, so it is shortened and kept to plain ASCII.
std::string author_of(capnp::Text::Reader name, const std::string& host) {
  constexpr std::size_t kNameBytesMax = 40;
  std::string plain(name.cStr(), std::min(name.size(), kNameBytesMax));
  std::ranges::replace_if(
      plain, [](char c) { return c < ' ' || c > '~' || c == '(' || c == ')'; }, '?');
  return plain.empty() ? fmt::format("({})", host) : fmt::format("{} ({})", plain, host);
}

// Shared by all services of one connection.
struct ApiConnection {
  ApiConnection(Context& context, Caller who, Flow::Backlog backlog)
      : api(context), caller(std::move(who)), flow{.backlog = std::move(backlog)} {}

  // `operations`: what the call counts towards the client's rate limit.
  template <class Request>
  Status admit(const Request& request, std::size_t operations) const {
    if (operations > 0 && caller.kind == Caller::Kind::kClient) {
      if (Status status = api.client_quotas.take_operations(caller.account, operations);
          !status.ok()) {
        return status;
      }
    }
    return api.deps.admit(caller, [&request] { return AccessList::of(request); });
  }

  // Takes a slot among the connections at the first login, and names the author.
  Status log_in(schema::ClientInfo::Reader client) {
    if (slot == nullptr) {
      auto added = api.client_quotas.add_connection(caller.account);
      if (!added) return added.error();
      slot = std::move(*added);
    }
    caller.author = author_of(client.getName(), caller.account);
    auto out = origin.initRoot<schema::Origin>();
    out.setAuthor(to_text(caller.author));
    out.setAddress(to_text(caller.address));
    return Status::success();
  }

  Context& api;
  Caller caller;
  Flow flow;
  ClientQuotas::Slot slot;
  capnp::MallocMessageBuilder origin{32};
};

// The operations in a call. A malformed or oversized call is left to validation.
template <class List>
std::size_t count_of(const List& list) {
  std::size_t size = 1;
  kj::runCatchingExceptions([&] { size = list().size(); });
  return std::clamp<std::size_t>(size, 1, limits::kCallOperationsMax);
}

template <class Interface>
class Service : public Interface::Server {
 public:
  explicit Service(std::shared_ptr<ApiConnection> connection)
      : connection_(std::move(connection)) {}

 protected:
  using Action = Access::Action;

  // Renewals, lock waits and health checks are free, so that a client at its rate limit keeps its
  // locks.
  static constexpr std::size_t kFree = 0;

  // Returns false if the call was refused, and has been answered.
  template <class Call, class Request>
  bool admit(Call& call, const Request& request, std::size_t operations = 1) {
    const Status status = connection_->admit(request, operations);
    if (status.ok()) return true;
    auto results = call.getResults();
    if constexpr (requires { results.initHeader(); }) api().fill(results.initHeader());
    if constexpr (requires { results.initFailure(); }) {
      api().fail(status.error(), results.initFailure());
    } else {
      kj::throwFatalException(KJ_EXCEPTION(FAILED, "refused", status.error().message.c_str()));
    }
    return false;
  }

  Context& api() const { return connection_->api; }
  Flow& flow() const { return connection_->flow; }
  const Caller& caller() const { return connection_->caller; }
  Forwarding forwarding() const { return forwarding_for(caller()); }

  kj::Promise<void> timed(Operation operation, kj::Promise<void> serving) {
    if (caller().kind != Caller::Kind::kClient) return serving;
    auto timer = kj::heap<RequestTimer>(api().requests, caller().author);
    timer->add(operation);
    return serving.attach(kj::mv(timer));
  }

  const std::shared_ptr<ApiConnection> connection_;
};

class KvService final : public Service<schema::Kv> {
 public:
  using Service::Service;
  kj::Promise<void> write(WriteContext call) override {
    const auto params = call.getParams();
    if (!admit(call, params, count_of([&] { return params.getWrites(); }))) return kj::READY_NOW;
    const auto origin = caller().kind == Caller::Kind::kMember
                            ? params.getOrigin()
                            : connection_->origin.getRoot<schema::Origin>().asReader();
    return serve_write(api(), flow(), call, caller(), origin);
  }
  kj::Promise<void> read(ReadContext call) override {
    const auto params = call.getParams();
    if (!admit(call, params, count_of([&] { return params.getReads(); }))) return kj::READY_NOW;
    return serve_read(api(), flow(), call, caller());
  }
  kj::Promise<void> history(HistoryContext call) override {
    if (!admit(call, call.getParams())) return kj::READY_NOW;
    return timed(Operation::kHistory, serve_history(api(), flow(), call));
  }
  kj::Promise<void> revisionAt(RevisionAtContext call) override {
    if (!admit(call, Action::kInspect)) return kj::READY_NOW;
    return timed(Operation::kHistory, serve_revision_at(api(), call));
  }
};

class LeaseService final : public Service<schema::Lease> {
 public:
  using Service::Service;
  kj::Promise<void> renew(RenewContext call) override {
    if (!admit(call, call.getParams(), kFree)) return kj::READY_NOW;
    return timed(Operation::kLeaseRenew, serve_renew(api(), call, forwarding()));
  }
  kj::Promise<void> get(GetContext call) override {
    if (!admit(call, call.getParams())) return kj::READY_NOW;
    return timed(Operation::kLeaseRead, serve_lease_get(api(), flow(), call, forwarding()));
  }
  kj::Promise<void> list(ListContext call) override {
    if (!admit(call, Action::kReadLeases)) return kj::READY_NOW;
    return timed(Operation::kLeaseRead, serve_lease_list(api(), flow(), call, forwarding()));
  }
};

class LockService final : public Service<schema::Lock> {
 public:
  using Service::Service;
  kj::Promise<void> await(AwaitContext call) override {
    if (!admit(call, call.getParams(), kFree)) return kj::READY_NOW;
    return serve_lock_await(api(), call);
  }
  kj::Promise<void> show(ShowContext call) override {
    if (!admit(call, call.getParams())) return kj::READY_NOW;
    return timed(Operation::kLockRead, serve_lock_show(api(), flow(), call));
  }
  kj::Promise<void> list(ListContext call) override {
    if (!admit(call, call.getParams())) return kj::READY_NOW;
    return timed(Operation::kLockRead, serve_lock_list(api(), flow(), call));
  }
};

class ClusterService final : public Service<schema::Cluster> {
 public:
  using Service::Service;
  kj::Promise<void> members(MembersContext call) override {
    if (!admit(call, Action::kInspect, kFree)) return kj::READY_NOW;
    serve_members(api(), call);
    return kj::READY_NOW;
  }
  kj::Promise<void> status(StatusContext call) override {
    if (!admit(call, Action::kInspect, kFree)) return kj::READY_NOW;
    serve_status(api(), call);
    return kj::READY_NOW;
  }
  kj::Promise<void> health(HealthContext call) override {
    if (!admit(call, Action::kInspect, kFree)) return kj::READY_NOW;
    return serve_health(api(), call);
  }
};

class MaintenanceService final : public Service<schema::Maintenance> {
 public:
  using Service::Service;
  kj::Promise<void> compact(CompactContext call) override {
    if (!admit(call, Action::kAdminister)) return kj::READY_NOW;
    return serve_compact(api(), call, forwarding());
  }
  kj::Promise<void> snapshot(SnapshotContext call) override {
    if (!admit(call, Action::kAdminister)) return kj::READY_NOW;
    return serve_snapshot(api(), call);
  }
  kj::Promise<void> logLevel(LogLevelContext call) override {
    if (admit(call, Action::kAdminister)) serve_log_level(api(), call);
    return kj::READY_NOW;
  }
};

class MembershipService final : public Service<schema::Membership> {
 public:
  using Service::Service;
  kj::Promise<void> probe(ProbeContext call) override {
    if (!admit(call, Action::kAdminister)) return kj::READY_NOW;
    return serve_probe(api(), call, forwarding());
  }
  kj::Promise<void> change(ChangeContext call) override {
    if (!admit(call, Action::kAdminister)) return kj::READY_NOW;
    return serve_change(api(), call, forwarding());
  }
  kj::Promise<void> progress(ProgressContext call) override {
    if (!admit(call, Action::kInspect)) return kj::READY_NOW;
    return serve_progress(api(), call, forwarding());
  }
  kj::Promise<void> transfer(TransferContext call) override {
    if (!admit(call, Action::kAdminister)) return kj::READY_NOW;
    return serve_leadership_transfer(api(), call, forwarding());
  }
};

// What other members call. The requests that they forward go to the services above.
class ForwardService final : public Service<schema::Forward> {
 public:
  using Service::Service;
  kj::Promise<void> write(WriteContext call) override { return kv_.write(call); }
  kj::Promise<void> read(ReadContext call) override { return kv_.read(call); }
  kj::Promise<void> renew(RenewContext call) override { return lease_.renew(call); }
  kj::Promise<void> get(GetContext call) override { return lease_.get(call); }
  kj::Promise<void> list(ListContext call) override { return lease_.list(call); }
  kj::Promise<void> compact(CompactContext call) override { return maintenance_.compact(call); }
  kj::Promise<void> probe(ProbeContext call) override { return membership_.probe(call); }
  kj::Promise<void> change(ChangeContext call) override { return membership_.change(call); }
  kj::Promise<void> progress(ProgressContext call) override { return membership_.progress(call); }
  kj::Promise<void> transfer(TransferContext call) override { return membership_.transfer(call); }
  kj::Promise<void> publishMember(PublishMemberContext call) override {
    if (!admit(call, Action::kAdminister)) return kj::READY_NOW;
    return serve_publish(api(), call);
  }
  kj::Promise<void> digests(DigestsContext call) override {
    if (!admit(call, Action::kInspect)) return kj::READY_NOW;
    serve_digests(api(), call);
    return kj::READY_NOW;
  }
  kj::Promise<void> condition(ConditionContext call) override {
    if (!admit(call, Action::kInspect)) return kj::READY_NOW;
    using Wire = schema::MemberCondition::Room;
    auto condition = call.getResults().initCondition();
    condition.setLevel(kFeatureLevel);
    if (!api().deps.space_status) return kj::READY_NOW;
    const SpaceStatus& space_status = api().deps.space_status();
    condition.setRoom(space_status.amount == SpaceStatus::Amount::kEnough  ? Wire::ENOUGH
                      : space_status.amount == SpaceStatus::Amount::kShort ? Wire::SHORT
                                                                           : Wire::NONE);
    condition.setNoRoom(to_text(space_status.reason));
    return kj::READY_NOW;
  }
  kj::Promise<void> waitsFor(WaitsForContext call) override {
    if (!admit(call, Action::kInspect)) return kj::READY_NOW;
    const auto reason = api().deps.why_not_serving ? api().deps.why_not_serving() : std::nullopt;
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
  LoginService(std::shared_ptr<ApiConnection> connection, std::function<void()> logged_in)
      : Service(std::move(connection)), logged_in_(std::move(logged_in)) {}

  kj::Promise<void> login(LoginContext call) override {
    if (!admit(call, Action::kInspect, kFree)) return kj::READY_NOW;
    if (Status status = connection_->log_in(call.getParams().getClient()); !status.ok()) {
      refuse(api(), call, status.error());
      return kj::READY_NOW;
    }
    auto out = call.getResults();
    api().fill(out.initHeader());
    auto services = out.initServices();
    services.setKv(kv_);
    services.setWatch(watch_);
    services.setLease(lease_);
    services.setLock(lock_);
    services.setCluster(cluster_);
    services.setMaintenance(maintenance_);
    services.setMembership(membership_);
    services.setWatchesAreShared(true);
    logged_in_();
    return kj::READY_NOW;
  }

 private:
  const std::function<void()> logged_in_;
  schema::Watch::Client watch_ = api().deps.watches.service(
      [connection =
           connection_](schema::WatchRequest::Reader request) -> Result<ClientQuotas::Slot> {
        // share() has no ranges, and opens no watch.
        const bool opens = request.hasRanges();
        const Status status = connection->admit(request, opens ? 1 : kFree);
        if (!status.ok()) return status.error();
        if (!opens) return ClientQuotas::Slot();
        return connection->api.client_quotas.add_watch(connection->caller.account);
      });
  schema::Kv::Client kv_ = kj::heap<KvService>(connection_);
  schema::Lease::Client lease_ = kj::heap<LeaseService>(connection_);
  schema::Lock::Client lock_ = kj::heap<LockService>(connection_);
  schema::Cluster::Client cluster_ = kj::heap<ClusterService>(connection_);
  schema::Maintenance::Client maintenance_ = kj::heap<MaintenanceService>(connection_);
  schema::Membership::Client membership_ = kj::heap<MembershipService>(connection_);
};

}  // namespace

schema::Coord::Client make_client_capability(Context& api, ClientPeer peer) {
  Caller caller{.address = peer.address,
                .account = peer.address.substr(0, peer.address.rfind(':'))};
  return kj::heap<LoginService>(
      std::make_shared<ApiConnection>(api, std::move(caller), std::move(peer.backlog)),
      std::move(peer.logged_in));
}

schema::Forward::Client make_peer_capability(Context& api) {
  return kj::heap<ForwardService>(std::make_shared<ApiConnection>(
      api, Caller{.kind = Caller::Kind::kMember, .author = "another member"}, Flow::Backlog()));
}

}  // namespace coord::service
