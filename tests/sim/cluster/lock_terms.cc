// The workers speak RPC themselves, because libcoord never lets a lease expire on purpose. From the
// times of its own requests, each knows until when its hold or the delay after it must last. The
// holds that must last at one moment must fit into the permits of each name.
#include "tests/sim/cluster/lock_terms.h"

#include <algorithm>
#include <list>
#include <utility>

#include "schema/codec.h"
#include "schema/model.h"

namespace coord::sim::cluster {

namespace {

constexpr int kTermsWorkers = 4;
constexpr milliseconds kTermsTtl{1500};
constexpr std::uint32_t kAwaitMs = 300;

// The least real time that a member, whose clock may be 8 % faster, takes for `time`.
Duration at_least(Duration time) {
  return time * 9 / 10;
}

struct TermsClaim {
  std::vector<std::string> names = {};
  std::uint32_t permits = 1;
  std::uint32_t take = 1;
  milliseconds delay{0};
  std::uint64_t lease = 0;
  std::uint64_t token = 0;
  Instant lasts_until = {};  // including the delay
};
using TermsClaims = std::list<TermsClaim>;

TermsClaim draw_claim(Prng& rng) {
  TermsClaim claim;
  claim.permits = rng.chance(1, 2) ? 1 : 3;
  claim.take = static_cast<std::uint32_t>(1 + rng.below(std::min(claim.permits, 2u)));
  claim.delay = milliseconds(rng.chance(1, 2) ? 0 : 1000);
  for (std::uint64_t left = 1 + rng.below(2); left > 0; --left) {
    claim.names.push_back(fmt::format("{}{}/{}", kLockTermsPrefix, claim.permits, rng.below(2)));
  }
  return claim;
}

// One connection, and one request for locks on it. Any failed call abandons the lease.
class TermsRound {
 public:
  TermsRound(ClientHost& host, schema::Services::Reader services, TermsClaims& granted)
      : host_(host), services_(services), granted_(granted), claim_(draw_claim(host.rng())) {}

  rpc::Task<void> run() {
    if (!co_await acquire()) co_return;
    TermsClaim& hold = granted_.emplace_back(claim_);
    check_grant();
    (void)co_await host_.think(milliseconds(150));
    const std::uint64_t end = host_.rng().below(5);
    if (end == 0) co_return;  // the lease expires
    auto request = services_.getKv().writeRequest();
    auto write = request.initWrites(1)[0];
    const bool breaks = end == 1;
    if (breaks) {
      write.initLockBreak().setToken(hold.token);
      write.getLockBreak().initLock().setName(to_data(hold.names.back()));
    } else {
      write.initLockRelease().setLease(hold.lease);
      write.getLockRelease().setToken(hold.token);
      write.getLockRelease().initLock().setName(to_data(hold.names.back()));
    }
    // This holder never lets go of a broken lock.
    const Duration awaited = host_.truth().is_finished ? kTermsTtl : Duration(0);
    const Instant ends = now() + (breaks ? at_least(awaited + hold.delay) : Duration(0));
    hold.lasts_until = std::min(hold.lasts_until, ends);
    const auto ended = co_await send(kj::mv(request));
    if (ended.hasFailure() || ended.getResults()[0].isFailure()) co_return;
    const auto lost_at = co_await renew();
    if (!lost_at || (*lost_at > claim_.token) == breaks) co_return;
    host_.simulation().fail("a renewal reports a loss at {} after token {} was {}", *lost_at,
                            claim_.token, breaks ? "broken" : "released");
  }

 private:
  Instant now() const { return host_.simulation().now(); }

  template <class Params, class Results>
  kj::Promise<capnp::Response<Results>> send(capnp::Request<Params, Results> request) {
    return host_.timer().timeoutAfter(2 * kj::SECONDS,
                                      kj::Promise<capnp::Response<Results>>(request.send()));
  }

  void fill_writes(capnp::List<schema::Write>::Builder writes) const {
    writes[0].initLeaseGrant().setId(claim_.lease);
    writes[0].getLeaseGrant().setTtlMs(static_cast<std::uint64_t>(kTermsTtl.count()));
    auto with = writes[1].initLockAcquireWith();
    with.initAcquire().initLock().setName(to_data(claim_.names.front()));
    with.getAcquire().setLease(claim_.lease);
    with.getAcquire().setWait(true);
    with.initOthers(1).set(0, to_data(claim_.names.back()));
    with.setPermits(claim_.permits);
    with.setTake(claim_.take);
    with.setDelayMs(static_cast<std::uint32_t>(claim_.delay.count()));
  }

  rpc::Task<bool> acquire() {
    claim_.lease = host_.rng().between(1, INT64_MAX);
    claim_.lasts_until = now() + at_least(kTermsTtl + claim_.delay);
    auto request = services_.getKv().writeRequest();
    fill_writes(request.initWrites(2));
    const auto written = co_await send(kj::mv(request));
    if (written.hasFailure() || written.getResults()[1].isFailure()) co_return false;
    for (bool was_unblocked = false; !host_.stopped();) {
      auto await = services_.getLock().awaitRequest();
      await.initLock().setName(to_data(claim_.names.back()));
      await.setLease(claim_.lease);
      await.setDeadlineMs(kAwaitMs);
      const auto awaited = co_await send(kj::mv(await));
      if (awaited.hasFailure() || awaited.getResult().isAbsent()) break;
      if (awaited.getResult().isGranted()) {
        claim_.token = awaited.getResult().getGranted();
        co_return true;
      }
      // Once, the grant may have come between the standing and the list.
      const bool unblocked = awaited.getBlockedBy().size() == 0;
      if (std::exchange(was_unblocked, unblocked) && unblocked) {
        host_.simulation().fail("lease {} waits although nothing is in its way", claim_.lease);
      }
      if (!co_await renew()) break;
    }
    co_return false;
  }

  // Returns RenewResult.lostAt.
  rpc::Task<std::optional<std::uint64_t>> renew() {
    const Instant sent = now();
    auto request = services_.getLease().renewRequest();
    request.initIds(1).set(0, claim_.lease);
    const auto renewed = co_await send(kj::mv(request));
    if (renewed.hasFailure() || renewed.getResults()[0].isFailure()) co_return std::nullopt;
    claim_.lasts_until = sent + at_least(kTermsTtl + claim_.delay);
    co_return renewed.getResults()[0].getLostAt();
  }

  void check_grant() const {
    Simulation& simulation = host_.simulation();
    for (const std::string& name : claim_.names) {
      const Revision token(claim_.token);
      const auto mirror = host_.truth().at(std::string(service::kLockMirrorPrefix) + name, token);
      if (!mirror || mirror->mod_revision != token) {
        simulation.fail("token {} was not granted for '{}' at that revision", token, name);
      }
      std::uint32_t taken = 0;
      for (const TermsClaim& other : granted_) {
        if (std::ranges::count(other.names, name) == 0) continue;
        if (other.lasts_until > now()) taken += other.take;
      }
      if (taken > claim_.permits) {
        simulation.fail("after token {}, holds and delays take {} of the {} permits of '{}'", token,
                        taken, claim_.permits, name);
      }
      if (taken > claim_.take) simulation.reached(Situation::kClusterPermitsShared);
    }
    if (claim_.names.front() != claim_.names.back()) simulation.reached(Situation::kClusterLockSet);
  }

  ClientHost& host_;
  const schema::Services::Reader services_;
  TermsClaims& granted_;
  TermsClaim claim_;
};

// Throws when the connection breaks or stalls.
rpc::Task<void> run_terms_round(ClientHost& host, Host member, TermsClaims& granted) {
  auto connection = co_await host.connect(member);
  auto request = connection->bootstrap().castAs<schema::Coord>().loginRequest();
  const auto login = co_await host.timer().timeoutAfter(
      2 * kj::SECONDS, kj::Promise<capnp::Response<schema::Coord::LoginResults>>(request.send()));
  if (login.hasFailure()) co_return;
  TermsRound round(host, login.getServices(), granted);
  co_await round.run();
}

rpc::Task<void> use_lock_terms(ClientHost& host, std::function<Host()> members,
                               std::shared_ptr<TermsClaims> granted) {
  while (true) {
    if (!co_await host.think(milliseconds(200))) break;
    if (!host.may_begin()) continue;
    const auto member = static_cast<Host>(1 + host.rng().below(members()));
    co_await run_terms_round(host, member, *granted).promise().catch_([](kj::Exception&&) {});
  }
}

}  // namespace

void begin_lock_terms(ClientHost& host, const std::function<Host()>& members) {
  const auto granted = std::make_shared<TermsClaims>();
  for (int i = 0; i < kTermsWorkers; ++i) host.begin(use_lock_terms(host, members, granted));
}

}  // namespace coord::sim::cluster
