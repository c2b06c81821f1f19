// Revocations race with requests at every member.
//
// An administrator turns access control on, and then creates one tenant after another and revokes
// its access again. For each tenant and member, a probe sends requests to just that member. It
// speaks RPC itself, because libcoord would move to another member.
#include "client/lib/handles.h"
#include "schema/rpc/connection.h"
#include "service/api/codec.h"
#include "tests/sim/cluster/client.h"
#include "tests/sim/cluster/member.h"

namespace coord::sim::cluster {

namespace {

using AuthKind = op::ChangeAuth::Kind;

constexpr const char* kTenantKey = "tenant/key";
// How long a member that is cut off may serve local reads by the old rules.
constexpr Duration kRevocationLag = seconds(5);
constexpr kj::Duration kProbeTimeout = 2 * kj::SECONDS;

// Without a reply, any member may have missed the change.
bool may_have_missed(Host member, const std::optional<AuthChanged>& reply) {
  return !reply || std::ranges::count(reply->unconfirmed, Member::name(member)) > 0;
}

// A member that has missed the enabling of access control serves its older state to anyone.
struct Enabling {
  std::optional<AuthChanged> reply = {};
  Revision revision = {};  // when it was acknowledged
};

struct Tenant {
  Enabling enabling = {};
  std::string name = {};                  // of the user and the role, and the password
  bool revoking = false;                  // the revocation has been sent
  std::optional<Instant> revoked = {};    // when it was acknowledged
  std::optional<AuthChanged> reply = {};  // empty: the first reply was lost
  std::uint64_t marker = UINT64_MAX;      // the value that was written after the revocation
};

// Repeats a change until it has been made. Returns nothing if only an earlier attempt made it.
rpc::Task<std::optional<AuthChanged>> insist(ClientHost& host, op::ChangeAuth change) {
  while (true) {
    const auto changed = co_await answer<Result<AuthChanged>>(
        [&](auto handler) { internal::async(host.engine(), change, std::move(handler)); });
    if (changed.ok()) co_return *changed;
    const ErrorCode code = changed.error().code;
    if (code == ErrorCode::kUserExists || code == ErrorCode::kRoleExists ||
        code == ErrorCode::kUserNotFound) {
      co_return std::nullopt;
    }
    host.simulation().log_event("a change of access failed: {}", changed.error().message);
    if (!co_await host.think(milliseconds(300))) co_await kj::Promise<void>(kj::NEVER_DONE);
  }
}

// The administrator writes an increasing number after the revocation. Events are in log order, so
// no watch of that tenant may deliver it, whatever its member's lag.
class TenantSink final : public schema::WatchSink::Server {
 public:
  TenantSink(Simulation& simulation, std::shared_ptr<const Tenant> tenant)
      : simulation_(simulation), tenant_(std::move(tenant)) {}

  kj::Promise<void> deliver(DeliverContext context) override {
    const auto batch = context.getParams().getBatch();
    if (batch.isFailure() && decode(batch.getFailure()).code == ErrorCode::kPermissionDenied) {
      simulation_.reached(Situation::kClusterWatchRevoked);
    }
    if (!batch.isEvents()) return kj::READY_NOW;
    for (const auto event : batch.getEvents()) {
      const std::string value(view(event.getCurrent().getValue()));
      if (value.empty() || std::stoull(value) < tenant_->marker) continue;
      simulation_.fail("a watch of {} delivered a change made after its revocation", tenant_->name);
    }
    return kj::READY_NOW;
  }
  kj::Promise<void> done(DoneContext) override { return kj::READY_NOW; }

 private:
  Simulation& simulation_;
  const std::shared_ptr<const Tenant> tenant_;
};

enum class Probe : std::uint8_t { kPut, kGet, kLocalGet, kHistory, kRenew };

template <class Response>
Result<Revision> revision_served(const Response& response) {
  if (response.hasFailure()) return decode(response.getFailure());
  if constexpr (requires { response.getResults(); }) {
    const auto result = response.getResults()[0];
    if (result.isFailure()) return decode(result.getFailure());
  }
  return Revision(response.getHeader().getRevision());
}

// Sets `lease` once that holds a lock, so that each kind of revocation denies its renewals.
kj::Promise<void> take_tenant_lock(schema::Kv::Client kv, std::uint64_t id,
                                   std::shared_ptr<std::uint64_t> lease) {
  auto request = kv.writeRequest();
  auto writes = request.initWrites(2);
  writes[0].initLeaseGrant().setId(id);
  writes[0].getLeaseGrant().setTtlMs(5000);
  writes[1].initLockAcquire().setLease(id);
  writes[1].getLockAcquire().initLock().setName(to_data(fmt::format("tenant/{}", id)));
  return request.send().then([id, lease](auto&& response) {
    if (!response.hasFailure() && !response.getResults()[1].isFailure()) *lease = id;
  });
}

// Resolves with the revision of the member that has served the probe.
kj::Promise<Result<Revision>> send_probe(schema::Services::Reader services, Probe probe,
                                         std::uint64_t lease) {
  if (probe == Probe::kRenew) {
    auto request = services.getLease().renewRequest();
    request.initIds(1).set(0, lease);
    return request.send().then([](auto&& response) { return revision_served(response); });
  }
  auto kv = services.getKv();
  const auto key = to_data(kTenantKey);
  if (probe == Probe::kPut) {
    auto request = kv.writeRequest();
    request.initWrites(1)[0].initPut().setKey(key);
    return request.send().then([](auto&& response) { return revision_served(response); });
  }
  if (probe == Probe::kHistory) {
    auto request = kv.historyRequest();
    request.setKey(key);
    request.setLimit(1);
    return request.send().then([](auto&& response) { return revision_served(response); });
  }
  auto request = kv.readRequest();
  request.initReads(1)[0].initRange().setBegin(key);
  if (probe == Probe::kLocalGet) request.initConsistency().setLocal();
  return request.send().then([](auto&& response) { return revision_served(response); });
}

struct SentProbe {
  Host member;
  Probe probe;
  Instant began;
  bool was_open;  // the member had access control off at the login
};

bool may_lag(const Simulation& simulation, const Tenant& tenant, const SentProbe& sent,
             Revision revision) {
  if (sent.probe != Probe::kLocalGet) return false;
  // A reply does not name a member that has been removed.
  const bool has_left = simulation.leaving.contains(MemberId(sent.member));
  if (!has_left && !may_have_missed(sent.member, tenant.reply)) return false;
  if (sent.began <= *tenant.revoked + kRevocationLag) return true;
  return sent.was_open && may_have_missed(sent.member, tenant.enabling.reply) &&
         revision <= tenant.enabling.revision;
}

void check_probe(Simulation& simulation, const Tenant& tenant, const SentProbe& sent,
                 const Result<Revision>& served) {
  const auto [member, probe, began, was_open] = sent;
  const bool too_late = tenant.revoked && began > *tenant.revoked;
  if (!served.ok()) {
    if (served.error().code != ErrorCode::kPermissionDenied &&
        served.error().code != ErrorCode::kUnauthenticated) {
      return;
    }
    if (too_late) {
      simulation.reached(probe == Probe::kRenew ? Situation::kRenewalDenied
                                                : Situation::kClusterRevoked);
    }
    if (!tenant.revoking && served.error().code == ErrorCode::kPermissionDenied) {
      simulation.fail("{} refuses {}, who has the right: {}", Member::name(member), tenant.name,
                      served.error().message);
    }
  } else if (!too_late) {
    simulation.reached(Situation::kClusterAuthorized);
  } else if (may_lag(simulation, tenant, sent, *served)) {
    simulation.reached(Situation::kClusterRevocationLagged);
  } else {
    simulation.fail("{} serves request {} of {}, sent {} ms after the revocation was acknowledged",
                    Member::name(member), static_cast<int>(probe), tenant.name,
                    std::chrono::duration_cast<milliseconds>(began - *tenant.revoked).count());
  }
}

bool keeps_probing(ClientHost& host, const Tenant& tenant) {
  return !host.stopped() && (!tenant.revoked || host.simulation().now() <
                                                    *tenant.revoked + kRevocationLag + seconds(2));
}

// One connection. Throws when it breaks or stalls. Logs in with `token`, or else sets it.
rpc::Task<void> probe_connection(ClientHost& host, std::shared_ptr<const Tenant> tenant,
                                 Host member, std::string& token) {
  auto connection = co_await host.connect(member);
  auto request = connection->bootstrap().castAs<schema::Coord>().loginRequest();
  if (token.empty()) {
    auto account = request.initCredentials().initPassword();
    account.setUser(to_text(tenant->name));
    account.setPassword(to_data(tenant->name));
  } else {
    request.initCredentials().setToken(to_text(token));
  }
  const auto login = co_await host.timer().timeoutAfter(
      kProbeTimeout, kj::Promise<capnp::Response<schema::Coord::LoginResults>>(request.send()));
  if (login.hasFailure()) co_return;
  if (token.empty()) token = login.getLogin().getToken();

  auto watch = login.getServices().getWatch().watchRequest();
  watch.initRequest().initRanges(1)[0].setBegin(to_data(kTenantKey));
  watch.setSink(kj::heap<TenantSink>(host.simulation(), tenant));
  const auto watching = watch.send();
  const auto lease = std::make_shared<std::uint64_t>(0);
  if (login.getLogin().getEnabled()) {
    host.begin(
        take_tenant_lock(login.getServices().getKv(), host.rng().between(1, INT64_MAX), lease)
            .catch_([](kj::Exception&&) {}));
  }
  while (keeps_probing(host, *tenant)) {
    const SentProbe sent{.member = member,
                         .probe = static_cast<Probe>(host.rng().below(*lease != 0 ? 5 : 4)),
                         .began = host.simulation().now(),
                         .was_open = !login.getLogin().getEnabled()};
    // Each in a task of its own, so that local reads go on while the others wait for a quorum.
    auto checked = send_probe(login.getServices(), sent.probe, *lease)
                       .then([&host, tenant, sent](const Result<Revision>& served) {
                         check_probe(host.simulation(), *tenant, sent, served);
                       });
    host.begin(checked.catch_([](kj::Exception&&) {}));
    if (!co_await host.think(milliseconds(tenant->revoking && !tenant->revoked ? 10 : 200))
             .promise()
             .exclusiveJoin(connection->on_disconnect().then([] { return false; })))
      break;
  }
}

rpc::Task<void> probe_member(ClientHost& host, std::shared_ptr<const Tenant> tenant, Host member) {
  std::string token;
  while (keeps_probing(host, *tenant)) {
    co_await probe_connection(host, tenant, member, token).promise().catch_([](kj::Exception&&) {});
    (void)co_await host.think(milliseconds(700));
  }
}

rpc::Task<void> make_changes(ClientHost& host, std::vector<op::ChangeAuth> changes) {
  for (op::ChangeAuth& change : changes) {
    (void)co_await insist(host, std::move(change));
  }
}

std::vector<AccessRule> tenant_rules(bool deny) {
  return {{AccessRight::kRead, KeyRange::prefix("tenant/"), deny},
          {AccessRight::kWrite, KeyRange::prefix("tenant/"), deny},
          {AccessRight::kLock, KeyRange::prefix("tenant/"), deny}};
}

op::ChangeAuth draw_revocation(Prng& rng, const std::string& name) {
  const std::vector<op::ChangeAuth> all = {
      {.kind = AuthKind::kRevokeRole, .user = name, .role = name},
      {.kind = AuthKind::kSetRules, .role = name, .rules = tenant_rules(/*deny=*/true)},
      {.kind = AuthKind::kSetPassword, .user = name, .password = "another"},
      {.kind = AuthKind::kRemoveUser, .user = name}};
  return all[rng.below(all.size())];
}

rpc::Task<void> create_tenant(ClientHost& host, const std::string& name) {
  return make_changes(host,
                      {{.kind = AuthKind::kAddRole, .role = name},
                       {.kind = AuthKind::kSetRules, .role = name, .rules = tenant_rules(false)},
                       {.kind = AuthKind::kAddUser, .user = name, .password = name},
                       {.kind = AuthKind::kGrantRole, .user = name, .role = name}});
}

rpc::Task<void> create_administrator(ClientHost& host) {
  return make_changes(
      host, {{.kind = AuthKind::kAddUser, .user = kAdministrator, .password = kAdministrator},
             {.kind = AuthKind::kGrantRole, .user = kAdministrator, .role = "admin"}});
}

}  // namespace

rpc::Task<void> administer_access(ClientHost& host, std::function<Host()> members) {
  co_await create_administrator(host);
  auto enabling = insist(host, {.kind = AuthKind::kEnable});
  Enabling enabled;
  enabled.reply = co_await std::move(enabling);
  enabled.revision = host.truth().newest();
  host.truth().access_control = true;
  for (std::uint64_t number = 1; !host.stopped(); ++number) {
    const auto tenant = std::make_shared<Tenant>();
    tenant->enabling = enabled;
    tenant->name = fmt::format("tenant{}", number);
    co_await create_tenant(host, tenant->name);
    for (Host member = 1; member <= members(); ++member) {
      host.begin(probe_member(host, tenant, member));
    }
    if (!co_await host.think(seconds(2))) break;

    host.simulation().log_event("the access of {} is being revoked", tenant->name);
    tenant->revoking = true;
    tenant->reply = co_await insist(host, draw_revocation(host.rng(), tenant->name));
    tenant->revoked = host.simulation().now();
    host.simulation().log_event("the access of {} is revoked", tenant->name);
    const std::string marker = host.checker().unique_value();
    tenant->marker = std::stoull(marker);
    (void)co_await answer<Result<PutResult>>(
        [&](auto handler) { host.client().async_put(kTenantKey, marker, {}, std::move(handler)); });
  }
}

}  // namespace coord::sim::cluster
