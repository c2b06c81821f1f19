#include "service/upkeep/lease_keeper.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "raft/base/check.h"
#include "schema/model.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/cluster_clock.h"
#include "service/replica/commands.h"
#include "service/upkeep/delete_finisher.h"
#include "service/upkeep/lease_deadlines.h"
#include "service/upkeep/lease_renewals.h"

namespace coord::service {

namespace {

Instant on_cluster_clock(std::uint64_t ms) {
  return Instant(milliseconds(ms));
}

constexpr Duration kTick = ClusterClock::kReadInterval;

}  // namespace

class LeaseKeeper::Impl final {
 public:
  Impl(const LeaseSource& source, LeaderLog& log, kj::Timer& timer, LeaseKeeperOptions options)
      : source_(source), log_(log), timer_(timer), options_(std::move(options)) {
    load_leases();
  }

  // --- Applied entries ---------------------------------------------------------------------------

  void on_lease_granted(LeaseId lease, milliseconds ttl) { deadlines_.add(lease, ttl, observe()); }
  void on_lease_renewed(LeaseId lease) {
    renewals_.unmark(lease);
    deadlines_.renew(lease, observe());
  }
  void on_lease_ended(LeaseId lease) {
    renewals_.unmark(lease);
    deadlines_.remove(lease);
  }

  void on_reloaded() {
    const bool leads = leadership_.has_value();
    stop_leading();
    deadlines_ = LeaseDeadlines();
    load_leases();
    renewals_.hold_again();
    if (leads) lead();
  }

  // --- Leadership --------------------------------------------------------------------------------

  void on_fact(const raft::Fact& fact) {
    if (std::holds_alternative<raft::LeadershipConfirmed>(fact)) {
      renewals_.unmark_all();
      lead();
    } else if (std::holds_alternative<raft::SteppedDown>(fact) ||
               std::holds_alternative<raft::BecameFollower>(fact)) {
      stop_leading();
    }
  }

  void stop_leading() {
    ticking_.reset();
    expiring_.reset();
    advancing_locks_.reset();
    leadership_.reset();
    deadlines_.end();
  }

  std::optional<milliseconds> remaining(LeaseId lease) {
    const Instant now = observe();
    const auto deadline = deadlines_.deadline(lease);
    if (!deadline) return std::nullopt;
    return std::clamp(std::chrono::ceil<milliseconds>(*deadline - now) - milliseconds(1),
                      milliseconds(0), *deadlines_.ttl(lease));
  }

  bool ends_soon(LeaseId lease) const {
    return deadlines_.ends_before(lease, on_cluster_clock(source_.clock_ms()) + seconds(1));
  }

  Duration extra_wait(LeaseId lease) const { return deadlines_.extra_wait(lease); }
  LeaseRenewals& renewals() { return renewals_; }

  void shut_down() {
    shut_down_ = true;
    stop_leading();
    renewals_.shut_down();
  }

 private:
  struct ExpiryBatch {
    std::vector<LeaseExpiry> leases = {};
    std::uint64_t cost = 0;  // leases plus attached keys
  };
  struct Leadership {
    Instant since;       // on the timer
    Instant last_read;   // on the cluster clock
    Instant began = {};  // on the cluster clock; final once `is_current`
    bool is_current = false;
  };

  void load_leases() {
    const std::uint64_t started_ms = source_.lease_time().started_ms;
    source_.each([&](LeaseId lease, milliseconds ttl, std::uint64_t renewed_clock_ms) {
      deadlines_.add(lease, ttl, on_cluster_clock(std::max(renewed_clock_ms, started_ms)));
    });
  }
  Instant commit_deadline() const { return from_kj(timer_.now()) + options_.commit_timeout; }

  // Reads the cluster clock. On the leader, also updates the deadlines to it.
  Instant observe() {
    if (!leadership_) return on_cluster_clock(source_.clock_ms());
    const Stamp stamp = log_.stamp();
    const Instant now = on_cluster_clock(stamp.clock_ms);
    // An outage counts from its end, not only from the first command after it.
    LeaseTime time = source_.lease_time();
    time.advance({.wall_ms = stamp.wall_ms, .clock_ms = stamp.clock_ms});
    deadlines_.set_lease_time(time);
    // Until the entries of earlier terms are applied, the clock can still jump ahead.
    if (!leadership_->is_current) {
      leadership_->began = now;
      leadership_->is_current = log_.is_current();
    }
    deadlines_.restart_at(leadership_->began);
    // The clock goes back when a leadership begins.
    if (now < std::exchange(leadership_->last_read, now)) deadlines_.begin(now);
    return now;
  }

  void lead() {
    if (shut_down_) return;
    stop_leading();
    leadership_ = Leadership{.since = from_kj(timer_.now()), .last_read = Instant::max()};
    observe();
    ticking_ = tick();
    expiring_ = expire();
    advancing_locks_ = advance_locks();
  }

  // Reads the clock even while expire() awaits a commit, so that the wait is not seen as a stall.
  rpc::Task<void> tick() {
    while (true) {
      co_await rpc::tick(timer_, to_kj(kTick));
      observe();
    }
  }

  rpc::Task<void> expire() {
    while (true) {
      co_await sleep_at_most(time_to_next_check());
      const Instant now = observe();
      LeaseDeadlines::Search search{.now = now, .later = now + kTick};
      if (!deadlines_.any_due(search) && !needs_clock_recorded(now)) continue;
      if (options_.await_input) co_await options_.await_input();
      const auto recorded =
          co_await log_.commit(encode_compact(Revision(), log_.stamp()), commit_deadline());
      if (recorded.ok()) {
        co_await expire_due_by(now);
      } else {
        co_await timer_.afterDelay(to_kj(kTick));
      }
    }
  }

  rpc::Task<void> expire_due_by(Instant recorded) {
    std::deque<rpc::Task<std::uint64_t>> in_flight;
    std::uint64_t cost = 0;
    while (true) {
      ExpiryBatch batch;
      const bool nearly_full = log_.stamp().delete_bytes_max != 0;
      if (cost < (nearly_full ? 1 : kExpiringMax))
        batch = take_expired(std::min(recorded, observe()));
      const Instant latest = commit_deadline();
      while (nearly_full && batch.cost - batch.leases.size() >= DeleteFinisher::kManyKeys &&
             !options_.has_room() && from_kj(timer_.now()) < latest) {
        co_await timer_.afterDelay(20 * kj::MILLISECONDS);
      }
      if (!batch.leases.empty()) {
        cost += batch.cost;
        in_flight.push_back(commit_expiry(std::move(batch)));
        co_await timer_.afterDelay(to_kj(options_.expire_pause));
      } else if (in_flight.empty()) {
        co_return;
      } else {
        const std::uint64_t settled = co_await std::move(in_flight.front());
        in_flight.pop_front();
        cost -= settled;
      }
    }
  }

  // Returns the batch's cost.
  rpc::Task<std::uint64_t> commit_expiry(ExpiryBatch batch) {
    const auto result =
        co_await log_.commit(encode_expire(batch.leases, log_.stamp()), commit_deadline());
    settle(batch.leases, result);
    co_return batch.cost;
  }

  // The state decides by the command's clock, so an early or repeated command does no harm.
  rpc::Task<void> advance_locks() {
    while (true) {
      const auto due_ms = source_.locks_due_ms();
      Duration pause = due_ms ? std::min(on_cluster_clock(*due_ms) - observe(), kTick) : kTick;
      if (pause <= Duration(0)) {
        const auto result =
            co_await log_.commit(encode_advance_locks(log_.stamp()), commit_deadline());
        // Expired keys add to the history before compaction frees anything.
        const bool has_room = log_.stamp().delete_bytes_max == 0 || options_.has_room();
        pause = result.ok() && has_room ? options_.expire_pause : kTick;
        co_await timer_.afterDelay(to_kj(pause));
      } else {
        co_await sleep_at_most(pause);
      }
    }
  }

  kj::Promise<void> sleep_at_most(Duration pause) {
    const kj::TimePoint now = timer_.now();
    return timer_.atTime(std::min(now + to_kj(pause), rpc::next_tick(now, to_kj(kTick))));
  }

  Duration time_to_next_check() {
    const Instant now = observe();
    return std::clamp(deadlines_.next().value_or(now + kTick) - now, Duration(0), kTick);
  }

  bool needs_clock_recorded(Instant now) const {
    const auto locks_due_ms = source_.locks_due_ms();
    if (deadlines_.size() == 0 && !locks_due_ms) return false;
    constexpr int kShareOfTimeLeft = 20;
    Duration left = deadlines_.next().value_or(now) - now;
    if (locks_due_ms) left = std::min(left, on_cluster_clock(*locks_due_ms) - now);
    return should_record_clock(
        {.unrecorded = now - on_cluster_clock(source_.clock_ms()),
         .leading_for = from_kj(timer_.now()) - leadership_->since,
         .loss_max = std::clamp(left / kShareOfTimeLeft, options_.record_interval_min,
                                options_.record_interval_max)});
  }

  ExpiryBatch take_expired(Instant now) {
    ExpiryBatch batch;
    LeaseDeadlines::Search search{.now = now, .later = now + kTick};
    while (batch.cost < options_.expire_batch_max) {
      const auto lease = deadlines_.take_due(search);
      if (!lease) break;
      const auto terms = source_.terms(*lease);
      CHECK(terms, "lease {} has a deadline but is not in the state", *lease);
      batch.leases.push_back({*lease, terms->renewed_at});
      renewals_.mark(*lease);
      batch.cost += 1 + terms->attached_keys;
    }
    return batch;
  }

  // A lease that still exists was renewed meanwhile, or the command was rejected.
  void settle(const std::vector<LeaseExpiry>& batch, const Result<CommandResults>& result) {
    const Duration retry_after = result.ok() ? Duration(0) : Duration(result.error().retry_after);
    const Instant again = observe() + std::max(kTick, retry_after);
    for (const LeaseExpiry& expiry : batch) deadlines_.put_back(expiry.lease, again);
  }

  const LeaseSource& source_;
  LeaderLog& log_;
  kj::Timer& timer_;
  const LeaseKeeperOptions options_;

  LeaseDeadlines deadlines_;
  LeaseRenewals renewals_{source_, log_, timer_, options_, deadlines_};
  bool shut_down_ = false;

  // While this member leads.
  std::optional<Leadership> leadership_;
  std::optional<rpc::Task<void>> ticking_;
  std::optional<rpc::Task<void>> expiring_;
  std::optional<rpc::Task<void>> advancing_locks_;
};

LeaseKeeper::LeaseKeeper(const LeaseSource& source, LeaderLog& log, kj::Timer& timer,
                         LeaseKeeperOptions options)
    : impl_(std::make_unique<Impl>(source, log, timer, std::move(options))) {}
LeaseKeeper::~LeaseKeeper() = default;

void LeaseKeeper::on_lease_granted(LeaseId lease, milliseconds ttl) {
  impl_->on_lease_granted(lease, ttl);
}
void LeaseKeeper::on_lease_renewed(LeaseId lease) {
  impl_->on_lease_renewed(lease);
}
void LeaseKeeper::on_lease_ended(LeaseId lease) {
  impl_->on_lease_ended(lease);
}
void LeaseKeeper::on_reloaded() {
  impl_->on_reloaded();
}
void LeaseKeeper::on_fact(const raft::Fact& fact) {
  impl_->on_fact(fact);
}
kj::Promise<Result<std::vector<LeaseKeeper::Renewal>>> LeaseKeeper::renew(
    std::vector<LeaseId> leases, Pace pace) {
  return impl_->renewals().renew(std::move(leases), pace);
}
std::optional<milliseconds> LeaseKeeper::remaining(LeaseId lease) {
  return impl_->remaining(lease);
}
bool LeaseKeeper::ends_soon(LeaseId lease) const {
  return impl_->ends_soon(lease);
}
Duration LeaseKeeper::extra_wait(LeaseId lease) const {
  return impl_->extra_wait(lease);
}
void LeaseKeeper::shut_down() {
  impl_->shut_down();
}

std::optional<LeaseSource::Terms> StateLeaseSource::terms(LeaseId lease) const {
  const auto record = state_.lease_without_locks(lease);
  if (!record) return std::nullopt;
  return Terms{.ttl = record->ttl,
               .renewed_at = record->renewed_at,
               .attached_keys = record->attached_keys,
               .renewed_clock_ms = record->renewed_clock_ms};
}

void StateLeaseSource::each(const Visit& visit) const {
  State::LeaseQuery query{.limit = 1000};  // the records of all leases can take 100 MB
  for (auto page = state_.leases(query); !page.empty(); page = state_.leases(query)) {
    for (const LeaseRecord& record : page) visit(record.id, record.ttl, record.renewed_clock_ms);
    query.after = page.back().id;
  }
}

}  // namespace coord::service
