#include "service/upkeep/lease_keeper.h"

#include <algorithm>
#include <deque>
#include <map>
#include <set>
#include <utility>

#include "raft/base/check.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/cluster_clock.h"
#include "service/replica/commands.h"
#include "service/upkeep/delete_finisher.h"
#include "service/upkeep/lease_deadlines.h"

namespace coord::service {

namespace {

Instant on_cluster_clock(std::uint64_t ms) {
  return Instant(milliseconds(ms));
}

constexpr Duration kTick = ClusterClock::kReadInterval;
// An urgent renewal may have waited at the gate already, so it must not wait out a slow commit too.
constexpr Duration kUrgentDelayMax = milliseconds(10);

Error not_found(LeaseId lease) {
  return make_error(ErrorCode::kLeaseNotFound, "there is no lease {}", lease);
}

}  // namespace

class LeaseKeeper::Impl final : private kj::TaskSet::ErrorHandler {
 public:
  Impl(const LeaseSource& source, Committer& committer, kj::Timer& timer,
       LeaseKeeperOptions options)
      : source_(source), committer_(committer), timer_(timer), options_(options), tasks_(*this) {
    load_leases();
  }

  // --- Applied entries ---------------------------------------------------------------------------

  void on_lease_granted(LeaseId lease, milliseconds ttl) { deadlines_.add(lease, ttl, observe()); }
  void on_lease_renewed(LeaseId lease) { deadlines_.renew(lease, observe()); }
  void on_lease_ended(LeaseId lease) { deadlines_.remove(lease); }

  void on_reloaded() {
    const bool leads = leadership_.has_value();
    stop_leading();
    deadlines_ = LeaseDeadlines();
    load_leases();
    for (const LeaseId lease : batch_.leases) deadlines_.hold(lease);
    if (leads) lead();
  }

  // --- Leadership --------------------------------------------------------------------------------

  void on_fact(const raft::Fact& fact) {
    if (std::holds_alternative<raft::LeadershipConfirmed>(fact)) {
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

  // --- Renewals ----------------------------------------------------------------------------------

  kj::Promise<Result<std::vector<Renewal>>> renew(std::vector<LeaseId> leases, Pace pace) {
    if (shut_down_) return Result<std::vector<Renewal>>(shutting_down());
    if (leases.empty()) return Result<std::vector<Renewal>>(std::vector<Renewal>());
    if (leases.size() > kRenewalsMax) {
      return Result<std::vector<Renewal>>(make_error(ErrorCode::kTooManyOperations,
                                                     "{} renewals in one call, {} are allowed",
                                                     leases.size(), kRenewalsMax));
    }
    if (batch_.leases.size() + leases.size() > kRenewalsMax) send_renewals();
    const Instant now = from_kj(timer_.now());
    Instant due = now + (pace == Pace::kUrgent ? kUrgentDelayMax : options_.batch_delay_max);
    for (const LeaseId lease : leases) {
      if (batch_.leases.insert(lease).second) deadlines_.hold(lease);
      if (const auto ttl = deadlines_.ttl(lease)) due = std::min(due, now + Duration(*ttl) / 10);
    }
    auto paf = kj::newPromiseAndFulfiller<Result<std::vector<Renewal>>>();
    batch_.waiting.push_back({std::move(leases), kj::mv(paf.fulfiller)});
    auto send = [this, number = batch_.number] {
      if (batch_.number == number) send_renewals();
    };
    const bool becomes_urgent = pace == Pace::kUrgent && !batch_.urgent;
    if (becomes_urgent) batch_.urgent = true;
    if (becomes_urgent && renewals_in_flight_ == 0) {
      batch_.due = now;
      tasks_.add(kj::evalLast(std::move(send)));
    } else if (!batch_.due || due < *batch_.due) {
      batch_.due = due;
      tasks_.add(timer_.atTime(to_kj(due)).then(std::move(send)));
    }
    return kj::mv(paf.promise);
  }

  void shut_down() {
    shut_down_ = true;
    stop_leading();
    RenewalBatch batch = take_renewals();
    answer(batch, shutting_down());
  }

 private:
  struct Waiting {
    std::vector<LeaseId> leases;
    kj::Own<kj::PromiseFulfiller<Result<std::vector<Renewal>>>> answer;
  };
  // A batch of renewals that is being collected.
  struct RenewalBatch {
    std::uint64_t number = 0;
    std::set<LeaseId> leases = {};
    std::vector<Waiting> waiting = {};
    std::optional<Instant> due = {};
    bool urgent = false;
  };
  struct ExpiryBatch {
    std::vector<LeaseExpiry> leases = {};
    std::uint64_t cost = 0;  // leases plus attached keys
  };
  struct Leadership {
    Instant since;           // on the timer
    Instant last_read;       // on the cluster clock
    bool has_clock = false;  // the state has: false at feature level 1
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
    const Stamp stamp = committer_.stamp();
    const Instant now = on_cluster_clock(stamp.clock_ms);
    leadership_->has_clock = stamp.level >= 2;
    // An outage counts from its end, not only from the first command after it.
    LeaseTime time = source_.lease_time();
    if (leadership_->has_clock)
      time.advance({.wall_ms = stamp.wall_ms, .clock_ms = stamp.clock_ms});
    deadlines_.set_lease_time(time);
    // The clock goes back when a leadership begins, and when the cluster leaves level 1.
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
      const auto recorded = co_await committer_.commit(
          encode_compact(Revision(), committer_.stamp()), commit_deadline());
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
      const bool nearly_full = committer_.stamp().delete_bytes_max != 0;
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
    const auto result = co_await committer_.commit(encode_expire(batch.leases, committer_.stamp()),
                                                   commit_deadline());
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
            co_await committer_.commit(encode_advance_locks(committer_.stamp()), commit_deadline());
        // Expired keys add to the history before compaction frees anything.
        const bool has_room = committer_.stamp().delete_bytes_max == 0 || options_.has_room();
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
    if ((deadlines_.size() == 0 && !locks_due_ms) || !leadership_->has_clock) return false;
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

  RenewalBatch take_renewals() {
    RenewalBatch next{.number = batch_.number + 1};
    return std::exchange(batch_, std::move(next));
  }

  void send_renewals() { tasks_.add(commit(take_renewals())); }

  rpc::Task<void> commit(RenewalBatch batch) {
    const std::vector<LeaseId> leases(batch.leases.begin(), batch.leases.end());
    ++renewals_in_flight_;
    auto result =
        co_await committer_.commit(encode_renew(leases, committer_.stamp()), commit_deadline());
    --renewals_in_flight_;
    if (result.ok() && result->failure) result = *std::move(result->failure);
    answer(batch, result);
    if (batch_.urgent && renewals_in_flight_ == 0) send_renewals();
  }

  void answer(RenewalBatch& batch, const Result<CommandResults>& result) {
    std::map<LeaseId, Renewal> renewals;
    std::size_t i = 0;
    for (const LeaseId lease : batch.leases) {
      deadlines_.release(lease);
      if (!result.ok()) continue;
      const std::optional<milliseconds>& ttl = result->renewed.at(i++);
      renewals.emplace(lease, ttl ? Renewal(*ttl) : Renewal(not_found(lease)));
    }
    for (Waiting& waiting : batch.waiting) {
      if (!result.ok()) {
        waiting.answer->fulfill(result.error());
        continue;
      }
      std::vector<Renewal> own;
      own.reserve(waiting.leases.size());
      for (const LeaseId lease : waiting.leases) own.push_back(renewals.at(lease));
      waiting.answer->fulfill(std::move(own));
    }
  }

  void taskFailed(kj::Exception&& exception) override {
    // Committer::commit() never rejects, and timers do not fail.
    check_failed(__FILE__, __LINE__, "no task fails", exception.getDescription().cStr());
  }

  const LeaseSource& source_;
  Committer& committer_;
  kj::Timer& timer_;
  const LeaseKeeperOptions options_;

  LeaseDeadlines deadlines_;
  RenewalBatch batch_;
  std::size_t renewals_in_flight_ = 0;  // commands
  bool shut_down_ = false;

  // While this member leads.
  std::optional<Leadership> leadership_;
  std::optional<rpc::Task<void>> ticking_;
  std::optional<rpc::Task<void>> expiring_;
  std::optional<rpc::Task<void>> advancing_locks_;
  kj::TaskSet tasks_;
};

LeaseKeeper::LeaseKeeper(const LeaseSource& source, Committer& committer, kj::Timer& timer,
                         LeaseKeeperOptions options)
    : impl_(std::make_unique<Impl>(source, committer, timer, options)) {}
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
  return impl_->renew(std::move(leases), pace);
}
std::optional<milliseconds> LeaseKeeper::remaining(LeaseId lease) {
  return impl_->remaining(lease);
}
bool LeaseKeeper::ends_soon(LeaseId lease) const {
  return impl_->ends_soon(lease);
}
void LeaseKeeper::shut_down() {
  impl_->shut_down();
}

std::optional<LeaseSource::Terms> StateLeaseSource::terms(LeaseId lease) const {
  const auto record = state_.lease_without_locks(lease);
  if (!record) return std::nullopt;
  return Terms{
      .ttl = record->ttl, .renewed_at = record->renewed_at, .attached_keys = record->attached_keys};
}

void StateLeaseSource::each(const Visit& visit) const {
  State::LeaseQuery query{.limit = 1000};  // the records of all leases can take 100 MB
  for (auto page = state_.leases(query); !page.empty(); page = state_.leases(query)) {
    for (const LeaseRecord& record : page) visit(record.id, record.ttl, record.renewed_clock_ms);
    query.after = page.back().id;
  }
}

}  // namespace coord::service
