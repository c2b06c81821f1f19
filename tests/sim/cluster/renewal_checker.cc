#include "tests/sim/cluster/renewal_checker.h"

#include <algorithm>
#include <utility>

#include "schema/model.h"
#include "service/state/lease_time.h"

namespace coord::sim::cluster {

namespace {

constexpr Duration kRenewalSample = milliseconds(100);
// On the cluster clock: for the commits of the renewal and of the expiry, also on slow disks.
constexpr milliseconds kExpirySlack{2000};
// The product's, less the interval of the samples.
constexpr milliseconds kOutageMin{1400};
// From the leader through a follower to the client, on healthy links.
constexpr milliseconds kResponseTravelMax{200};

}  // namespace

void RenewalChecker::start() {
  for (auto& [id, lease] : leases_) {
    if (!truth_.has_ended(id)) {
      sample(id, lease);
    } else if (!std::exchange(lease.is_checked, true)) {
      check_end(id, lease);
      if (lease.is_ahead && !lease.may_end) simulation_.reached(Situation::kEarlyRenewalLost);
    }
  }
  simulation_.after(kRenewalSample, [this] { start(); });
}

void RenewalChecker::granted(LeaseId id, const Grant& grant) {
  simulation_.log_event("lease {} of {} ms is granted", id, grant.ttl.count());
  const Lease lease{.ttl = grant.ttl, .token = grant.token, .acknowledged = grant.sent};
  leases_.emplace(id, lease);
}

RenewalChecker::Sent RenewalChecker::sending(LeaseId id) {
  Lease& lease = leases_.at(id);
  sample(id, lease);
  const std::string mirror = std::string(service::kLockMirrorPrefix) + lock_of(id);
  return {.lease = id,
          .at = simulation_.now(),
          .had_ended = truth_.has_ended(id),
          .was_broken = !truth_.at(mirror, truth_.newest()),
          .renewed_at = lease.renewed_at};
}

void RenewalChecker::answered(const Sent& sent, const Result<std::uint64_t>& answer) {
  simulation_.log_event("the renewal of lease {} returns after {} ms: {}", sent.lease,
                        (simulation_.now() - sent.at) / milliseconds(1),
                        answer.ok() ? "renewed" : answer.error().message);
  Lease& lease = leases_.at(sent.lease);
  sample(sent.lease, lease);
  lease.touched_ms = clock_ms_;
  if (answer.ok()) return renewed(sent, lease, *answer);
  if (answer.error().code != ErrorCode::kLeaseNotFound) return;
  simulation_.reached(Situation::kRenewalFoundEnd);
  if (!truth_.has_ended(sent.lease))
    simulation_.fail("a renewal reports the end of lease {}, which is alive", sent.lease);
}

void RenewalChecker::renewed(const Sent& sent, Lease& lease, std::uint64_t lost_at) {
  if (sent.had_ended) {
    return simulation_.fail("lease {} is renewed by a call that was sent {} ms after its end",
                            sent.lease, (sent.at - truth_.end_of(sent.lease)) / milliseconds(1));
  }
  if (sent.was_broken && lost_at <= lease.token) {
    simulation_.fail("a renewal of lease {} does not report the earlier break of token {}",
                     sent.lease, lease.token);
  }
  if (sent.was_broken) simulation_.reached(Situation::kRenewalReportedBreak);
  if (sent.at > lease.acknowledged + lease.ttl * 9 / 10)
    simulation_.reached(Situation::kRenewedLate);
  lease.acknowledged = std::max(lease.acknowledged, sent.at);
  if (truth_.has_ended(sent.lease)) return check_end(sent.lease, lease);
  if (lease.renewed_at != sent.renewed_at) return;
  lease.is_ahead = true;
  simulation_.reached(Situation::kRenewedEarly);
}

void RenewalChecker::promised(LeaseId id, milliseconds time, std::string_view response) {
  simulation_.log_event("{} promises lease {} for {} ms", response, id, time.count());
  Lease& lease = leases_.at(id);
  sample(id, lease);
  lease.touched_ms = clock_ms_;
  const Instant until = simulation_.now() + shortest(time) - kResponseTravelMax;
  if (until <= lease.promised_until) return;
  lease.promised_until = until;
  lease.promised_by = response;
  if (truth_.has_ended(id)) check_end(id, lease);
}

bool RenewalChecker::all_ended(milliseconds ttl_max) const {
  return std::ranges::all_of(leases_, [ttl_max](const auto& entry) {
    return entry.second.is_checked || entry.second.ttl > ttl_max;
  });
}

const service::State* RenewalChecker::newest_state() const {
  const service::State* newest = nullptr;
  for (const auto& member : members_) {
    if (!member->runs()) continue;
    const service::State& state = member->server().state();
    if (newest == nullptr || state.position().applied.index > newest->position().applied.index)
      newest = &state;
  }
  return newest;
}

void RenewalChecker::sample(LeaseId id, Lease& lease) {
  const service::State* const state = newest_state();
  const auto record = state != nullptr ? state->lease_without_locks(id) : std::nullopt;
  if (!record) return;
  if (state->clock_ms() > clock_ms_) {
    // The state misses an outage if entries were appended during it. A leader need not.
    const Duration passed = simulation_.now() - std::exchange(clock_moved_, simulation_.now());
    const milliseconds counted(state->clock_ms() - std::exchange(clock_ms_, state->clock_ms()));
    if (passed > kOutageMin && counted < passed / 2) resumed_ms_ = clock_ms_;
  }
  if (record->renewed_at > lease.renewed_at) {
    lease.renewed_at = record->renewed_at;
    lease.touched_ms = clock_ms_;
    lease.is_ahead = false;
  }
  check_overdue(id, lease, *state);
}

// The bounds are written out, so that they do not follow a change of the product's.
void RenewalChecker::check_overdue(LeaseId id, const Lease& lease, const service::State& state) {
  const milliseconds grace = std::min<milliseconds>(lease.ttl, seconds(10));
  const milliseconds touched(std::max(lease.touched_ms, state.lease_time().started_ms));
  const milliseconds after_outage =
      milliseconds(std::max(resumed_ms_, state.lease_time().resumed_ms)) + grace;
  const milliseconds due =
      std::clamp(after_outage, touched + lease.ttl + grace, touched + lease.ttl + 2 * grace);
  const milliseconds now(state.clock_ms());
  if (now <= due + kExpirySlack) return;
  simulation_.fail("lease {} of {} ms has not ended after {} ms of the cluster clock", id,
                   lease.ttl.count(), (now - touched).count());
}

// The real time in which the fastest clock counts that much.
microseconds RenewalChecker::shortest(milliseconds time) const {
  return microseconds(time.count() * 1'000'000'000 / (1'000'000 + drift_max_));
}

void RenewalChecker::check_end(LeaseId id, const Lease& lease) {
  if (lease.may_end) return;
  if (truth_.end_of(id) < lease.promised_until) {
    return simulation_.fail(
        "lease {} of {} ms ended {} ms earlier than promised by {}", id, lease.ttl.count(),
        (lease.promised_until - truth_.end_of(id)) / milliseconds(1), lease.promised_by);
  }
  const Duration life = truth_.end_of(id) - lease.acknowledged;
  if (life >= shortest(lease.ttl)) return;
  simulation_.fail("lease {} of {} ms ended {} ms after an acknowledged renewal was sent", id,
                   lease.ttl.count(), life / milliseconds(1));
}

}  // namespace coord::sim::cluster
