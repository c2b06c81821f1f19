#include "tests/sim/cluster/leases.h"

#include <algorithm>
#include <utility>

namespace coord::sim::cluster {

namespace {

constexpr Duration kLeaseSample = milliseconds(20);
constexpr Duration kOutage = seconds(2);

// A member's clock may be 8 % faster, and a sample can miss the edges of a leadership.
Duration shortest_life(milliseconds ttl) {
  return ttl * 9 / 10 - 5 * kLeaseSample;
}
// With two grace periods, and time to commit the expiry.
Duration longest_life(milliseconds ttl) {
  return 3 * ttl + seconds(1);
}

rpc::Task<void> use_one_lease(ClientHost& host, LeaseChecker& checker) {
  const milliseconds ttl(2000 + host.rng().below(2000));
  Duration sent = checker.led();
  const auto lease = co_await answer<Result<LeaseGrantResult>>(
      [&](auto handler) { host.client().async_lease_grant(ttl, {}, std::move(handler)); });
  if (!lease.ok()) co_return;
  checker.renewed(lease->id, ttl, sent);
  for (std::uint64_t left = host.rng().below(20); left > 0; --left) {
    if (!co_await host.think(ttl / 8)) break;
    sent = checker.led();
    const auto renewed = co_await answer<Result<milliseconds>>(
        [&](auto handler) { host.client().async_lease_renew(lease->id, {}, std::move(handler)); });
    if (renewed.ok()) {
      checker.renewed(lease->id, ttl, sent);
    } else if (renewed.error().code == ErrorCode::kLeaseNotFound) {
      break;
    }
  }
}

}  // namespace

void LeaseChecker::start() {
  sample_leaders();
  std::erase_if(leases_, [this](const auto& entry) {
    if (!truth_.has_ended(entry.first)) return false;
    check_end(entry.first, entry.second);
    return true;
  });
  simulation_.after(kLeaseSample, [this] { start(); });
}

void LeaseChecker::renewed(LeaseId id, milliseconds ttl, Duration sent) {
  Lease& lease = leases_[id];
  if (lease.resumed && *lease.resumed < sent) {
    lease.resumed.reset();
    simulation_.reached(Situation::kClusterLeaseOutlivedOutage);
  }
  lease.ttl = ttl;
  lease.sent = sent;
}

void LeaseChecker::sample_leaders() {
  bool has_leader = false;
  for (const auto& member : members_) {
    if (!member->runs() || member->server().node().role() != raft::RoleName::kLeader) continue;
    has_leader = true;
    const service::State& state = member->server().state();
    if (state.position().applied.index <= applied_.index) continue;
    const raft::LogId before = std::exchange(applied_, state.position().applied);
    if (before.term == applied_.term) on_progress(state);
  }
  if (!has_leader) {
    leaderless_ += kLeaseSample;
    return;
  }
  if (std::exchange(leaderless_, {}) > kOutage) on_outage_over();
  led_ += kLeaseSample;
}

void LeaseChecker::on_outage_over() {
  for (auto& [id, lease] : leases_) {
    // Otherwise its expiry may be in the log already.
    if (led_ - lease.sent < shortest_life(lease.ttl)) lease.resumed = led_;
  }
}

void LeaseChecker::on_progress(const service::State& state) {
  for (auto& [id, lease] : leases_) {
    const auto record = state.lease_without_locks(id);
    if (!record) continue;
    if (std::exchange(lease.renewed_at, record->renewed_at) != record->renewed_at)
      lease.served = {};
    lease.served += kLeaseSample;
    if (lease.served <= longest_life(lease.ttl)) continue;
    simulation_.fail("lease {} of {} ms was not renewed for {} ms of commits, and has not ended",
                     id, lease.ttl.count(), lease.served / milliseconds(1));
  }
}

void LeaseChecker::check_end(LeaseId id, const Lease& lease) {
  const Duration life = led_ - lease.resumed.value_or(lease.sent);
  if (life >= shortest_life(lease.ttl)) return;
  simulation_.fail("lease {} of {} ms ended when there had been a leader for only {} ms since {}",
                   id, lease.ttl.count(), life / milliseconds(1),
                   lease.resumed ? "an outage" : "its renewal");
}

rpc::Task<void> use_leases(ClientHost& host, LeaseChecker& checker) {
  while (true) {
    if (!co_await host.think(milliseconds(300))) break;
    if (host.may_begin()) co_await use_one_lease(host, checker);
  }
}

}  // namespace coord::sim::cluster
