#include "tests/sim/cluster/renewer.h"

#include <utility>

#include "schema/codec.h"
#include "schema/rpc/sync.h"

namespace coord::sim::cluster {

namespace {

constexpr Duration kRenewerTimeout = seconds(3);
// Longer than a member keeps any renewal of the simulation waiting.
constexpr Duration kRenewalTimeout = seconds(40);

Host draw_host(ClientHost& host, const std::function<Host()>& members) {
  return static_cast<Host>(1 + host.rng().below(members()));
}

rpc::Task<void> use_one_renewed_lease(Renewer& renewer, std::function<Host()> members) {
  ClientHost& host = renewer.host();
  Prng& rng = host.rng();
  const milliseconds ttl(1500 + rng.below(2000));
  const std::optional<LeaseId> lease = co_await renewer.grant(draw_host(host, members), ttl);
  if (!lease) co_return;
  enum Style { kOnce, kLate, kLost };
  const auto style = static_cast<Style>(rng.below(3));
  std::optional<rpc::Task<void>> losing;
  if (style == kLost) {
    const auto loss = rng.chance(1, 2) ? Renewer::Loss::kRevoke : Renewer::Loss::kBreak;
    losing = renewer.inflict(draw_host(host, members), *lease, loss);
  }
  for (int left = style == kOnce ? 1 : 3; left > 0 && !host.stopped(); --left) {
    Duration pause = up_to(rng, style == kOnce ? ttl : milliseconds(40));
    if (style == kLate) pause += ttl - up_to(rng, ttl / 10);
    co_await host.timer().afterDelay(to_kj(pause));
    Renewer::Call call{.member = draw_host(host, members), .urgent = rng.chance(1, 2)};
    call.leases.push_back(*lease);
    const Renewer::Answers answers = co_await renewer.renew(std::move(call));
    if (!answers[0].ok()) break;
  }
  if (losing) co_await std::move(*losing);
}

}  // namespace

// Throws if the member does not accept the connection or the login.
rpc::Task<Renewer::LinkPtr> Renewer::link_to(Host member) {
  const bool has_user = host_.truth().access_control;
  if (links_.contains(member) && links_.at(member)->has_user == has_user)
    co_return links_.at(member);
  auto connection = co_await host_.connect(member);
  auto request = connection->bootstrap().castAs<schema::Coord>().loginRequest();
  if (has_user) {
    auto account = request.initCredentials().initPassword();
    account.setUser(kAdministrator);
    account.setPassword(to_data(kAdministrator));
  }
  auto login = co_await host_.timer().timeoutAfter(
      to_kj(kRenewerTimeout),
      kj::Promise<capnp::Response<schema::Coord::LoginResults>>(request.send()));
  if (login.hasFailure()) kj::throwFatalException(KJ_EXCEPTION(FAILED, "the login was refused"));
  const LinkPtr link(new Link{kj::mv(connection), kj::mv(login), has_user});
  links_[member] = link;
  co_return link;
}

// `make` returns the request, given the member's services.
template <class Results, class Make>
rpc::Task<Result<capnp::Response<Results>>> Renewer::send(Host member, Duration timeout,
                                                          Make make) {
  try {
    const LinkPtr link = co_await link_to(member);
    auto response = co_await host_.timer().timeoutAfter(
        to_kj(timeout),
        kj::Promise<capnp::Response<Results>>(make(link->login.getServices()).send()));
    if (!response.hasFailure()) co_return kj::mv(response);
    const Error error = decode(response.getFailure());
    if (error.code == ErrorCode::kUnauthenticated) links_.erase(member);
    co_return error;
  } catch (const kj::Exception& exception) {
    links_.erase(member);
    co_return make_error(ErrorCode::kUnreachable, "{}", exception.getDescription().cStr());
  }
}

rpc::Task<void> Renewer::prepare(Host member) {
  (void)co_await send<schema::Lease::RenewResults>(
      member, kRenewerTimeout, [](auto services) { return services.getLease().renewRequest(); });
}

rpc::Task<std::optional<LeaseId>> Renewer::grant(Host member, milliseconds ttl) {
  const LeaseId lease(host_.rng().between(1, INT64_MAX));
  const Instant sent = host_.simulation().now();
  const auto written =
      co_await send<schema::Kv::WriteResults>(member, kRenewerTimeout, [&](auto services) {
        auto request = services.getKv().writeRequest();
        auto writes = request.initWrites(2);
        writes[0].initLeaseGrant().setId(lease.value());
        writes[0].getLeaseGrant().setTtlMs(static_cast<std::uint64_t>(ttl.count()));
        writes[1].initLockAcquire().setLease(lease.value());
        writes[1].getLockAcquire().initLock().setName(to_data(RenewalChecker::lock_of(lease)));
        return request;
      });
  if (!written.ok() || written->getResults()[1].isFailure()) co_return std::nullopt;
  const std::uint64_t token = written->getResults()[1].getLockAcquire().getGranted();
  checker_.granted(lease, {.ttl = ttl, .token = token, .sent = sent});
  co_return lease;
}

rpc::Task<Renewer::Answers> Renewer::renew(Call call) {
  std::vector<RenewalChecker::Sent> sent;
  const auto response =
      co_await send<schema::Lease::RenewResults>(call.member, kRenewalTimeout, [&](auto services) {
        auto request = services.getLease().renewRequest();
        request.setUrgent(call.urgent);
        auto ids = request.initIds(static_cast<unsigned>(call.leases.size()));
        for (unsigned i = 0; i < ids.size(); ++i) {
          ids.set(i, call.leases[i].value());
          sent.push_back(checker_.sending(call.leases[i]));
        }
        return request;
      });
  Answers answers;
  for (unsigned i = 0; i < call.leases.size(); ++i) {
    if (!response.ok()) {
      answers.emplace_back(response.error());
    } else if (const auto result = response->getResults()[i]; result.isFailure()) {
      answers.emplace_back(decode(result.getFailure()));
    } else {
      answers.emplace_back(result.getLostAt());
    }
    if (!sent.empty()) checker_.answered(sent[i], answers.back());
  }
  co_return answers;
}

rpc::Task<void> Renewer::inflict(Host member, LeaseId lease, Loss loss) {
  if (loss == Loss::kRevoke) checker_.revoking(lease);
  (void)co_await send<schema::Kv::WriteResults>(member, kRenewerTimeout, [&](auto services) {
    auto request = services.getKv().writeRequest();
    auto write = request.initWrites(1)[0];
    if (loss == Loss::kRevoke) {
      write.setLeaseRevoke(lease.value());
    } else {
      write.initLockBreak().setToken(checker_.token_of(lease));
      write.getLockBreak().initLock().setName(to_data(RenewalChecker::lock_of(lease)));
    }
    return request;
  });
}

rpc::Task<void> use_renewals(Renewer& renewer, std::function<Host()> members) {
  ClientHost& host = renewer.host();
  while (true) {
    if (!co_await host.think(milliseconds(500))) break;
    if (host.may_begin()) host.begin(use_one_renewed_lease(renewer, members));
  }
}

}  // namespace coord::sim::cluster
