#include "service/upkeep/compactor.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "service/replica/cluster_clock.h"
#include "service/replica/commands.h"
#include "service/state/limits.h"

namespace coord::service {

namespace {

// Checks for old history per `keep` period. History may be kept one check interval too long.
constexpr int kChecksPerKeep = 128;
constexpr Duration kIntervalMin = milliseconds(10);
// The size is checked at least this often, however long `keep` is.
constexpr Duration kIntervalMax = seconds(1);
// Clock-only commands per `keep` period in an idle cluster. A leader change loses at most one such
// interval of clock time.
constexpr int kClockCommands = 16;

Error not_leading() {
  return make_error(ErrorCode::kNotLeader, "this member is not the leader");
}

Error already_compacted(Revision compact_to, Revision oldest) {
  Error error = make_error(ErrorCode::kCompacted,
                           "history before revision {} is already compacted; the oldest revision "
                           "kept is {}",
                           compact_to, oldest);
  error.revision = oldest;
  return error;
}

Error in_the_future(Revision compact_to, Revision newest) {
  Error error = make_error(ErrorCode::kFutureRevision,
                           "revision {} is in the future, the newest is {}", compact_to, newest);
  error.revision = newest;
  return error;
}

Error too_many(std::size_t waiting) {
  return make_overload(ErrorCause::kAdministration, milliseconds(100),
                       "{} compaction requests are already waiting", waiting);
}

Error still_compacting(Revision compact_to, Revision oldest) {
  Error error = make_error(ErrorCode::kDeadlineExceeded,
                           "compaction has reached revision {}; the leader continues to {} in the "
                           "background",
                           oldest, compact_to);
  error.outcome = Outcome::kUnknown;
  return error;
}

}  // namespace

Compactor::Compactor(const State& state, Committer& committer, Clock clock,
                     std::function<bool()> may_propose, CompactorOptions options)
    : state_(state),
      committer_(committer),
      clock_(std::move(clock)),
      may_propose_(std::move(may_propose)),
      options_(options),
      sweeper_(clock_.timer, [this] { return sweep(); }),
      tasks_(*this) {
  running_ = run(interval());
}

// --- Retention -----------------------------------------------------------------------------------

void Compactor::set_options(const CompactorOptions& options) {
  options_ = options;
  due_ = {};
  checked_at_.reset();
  age_checked_at_.reset();
}

Duration Compactor::interval() const {
  return std::clamp<Duration>(options_.keep / kChecksPerKeep, kIntervalMin, kIntervalMax);
}

void Compactor::check_retention() {
  const Instant now = clock_.now();
  if (checked_at_ && now - *checked_at_ < interval()) return;
  checked_at_ = now;
  advance_idle_clock();
  if (!age_checked_at_ || now - *age_checked_at_ >= options_.keep / kChecksPerKeep) {
    age_checked_at_ = now;
    const std::uint64_t newest = state_.revision().value();
    const std::uint64_t kept = std::min(newest, options_.revisions_kept);
    due_ = std::min(revision_at_retention_limit(), Revision(newest - kept));
  }
  if (options_.history_bytes != 0) {
    due_ = std::max(due_, state_.oldest_within(options_.history_bytes));
  }
}

// Returns the revision that was the newest `keep` ago. It must stay readable.
Revision Compactor::revision_at_retention_limit() {
  const Stamp stamp = committer_.stamp();
  const auto keep =
      static_cast<std::uint64_t>(std::chrono::duration_cast<milliseconds>(options_.keep).count());
  return stamp.clock_ms < keep ? Revision() : state_.newest_by_clock(stamp.clock_ms - keep);
}

void Compactor::advance_idle_clock() {
  const Stamp stamp = committer_.stamp();
  const bool may_age = state_.revision() - state_.compacted() > options_.revisions_kept;
  if (may_age &&
      should_record_clock({.unrecorded = milliseconds(stamp.clock_ms - state_.clock_ms()),
                           .leading_for = clock_.now() - leading_since_,
                           .loss_max = options_.keep / kClockCommands})) {
    tasks_.add(
        committer_.commit(encode_compact(Revision(), stamp), clock_.now() + options_.commit_timeout)
            .ignoreResult());
  }
}

std::uint64_t Compactor::backlog() const {
  const Revision compacted = state_.compacted();
  return target() > compacted ? target() - compacted : 0;
}

// --- Proposing compactions -----------------------------------------------------------------------

rpc::Task<void> Compactor::run(Duration first_pause) {
  Duration pause = first_pause;
  while (true) {
    co_await clock_.timer.afterDelay(to_kj(pause));
    run_requested_ = false;
    if (leads_) {
      check_retention();
      advance();
    }
    const bool busy = leads_ && (backlog() > 0 || state_.compacting());
    pause = busy ? std::min(options_.tick, interval()) : interval();
  }
}

// Restarts the task only once: a request in every turn would otherwise keep it from ever running.
void Compactor::run_now() {
  if (!std::exchange(run_requested_, true)) running_ = run(Duration(0));
}

void Compactor::advance() {
  const Instant now = clock_.now();
  const Duration since =
      std::min<Duration>(now - std::exchange(allowed_at_, now), 4 * options_.tick);
  proposed_ = std::max(proposed_, state_.compacted());
  const Revision compact_to = target();
  if (compact_to <= proposed_ || !may_propose_()) {
    allowance_ = {};
    // The target is reached, but deletes of an already compacted revision remain to be purged.
    if (may_propose_() && in_flight_.empty() && state_.compacting()) {
      tasks_.add(propose(state_.compacted()));
    }
    return;
  }
  allowance_ += since;
  // The allowance may go negative, so the last part of a backlog is not delayed.
  while (proposed_ < compact_to && in_flight_.size() < kCompactCommandsMax &&
         allowance_ > Duration::zero()) {
    const CompactionStep step =
        state_.compaction_step(proposed_, compact_to, limits::kCompactDeletesMax, kCompactBytesMax);
    allowance_ -= time_for(step);
    proposed_ = step.compact_to;
    tasks_.add(propose(step.compact_to));
  }
}

// The next step's share of the time to drain the backlog, within the bounds of the rate.
Duration Compactor::time_for(const CompactionStep& step) const {
  using Seconds = std::chrono::duration<double>;
  const auto revisions = static_cast<double>(step.compact_to - proposed_);
  const Seconds share = options_.catch_up * (revisions / static_cast<double>(target() - proposed_));
  const auto time_at = [&](std::uint64_t rate) {
    return Seconds((revisions + static_cast<double>(step.deletes)) / static_cast<double>(rate));
  };
  return std::chrono::duration_cast<Duration>(
      std::clamp(share, time_at(options_.rate_max), time_at(options_.rate_min)));
}

rpc::Task<void> Compactor::propose(Revision compact_to) {
  const std::uint64_t round = round_;
  const std::uint64_t number = ++newest_;
  in_flight_.insert(number);
  Bytes command = encode_compact(compact_to, committer_.stamp());
  const auto result =
      co_await committer_.commit(std::move(command), clock_.now() + options_.commit_timeout);
  if (round != round_) co_return;
  in_flight_.erase(number);
  const bool refused = !result.ok() && result.error().outcome == Outcome::kNotApplied;
  if (!refused) newest_settled_ = std::max(newest_settled_, number);
  // A failed command is proposed again once nothing is in flight.
  if (!result.ok()) allowance_ = {};
  if (in_flight_.empty()) proposed_ = state_.compacted();
}

bool Compactor::may_be_applied_since(std::uint64_t proposal) const {
  return newest_settled_ > proposal || (!in_flight_.empty() && *in_flight_.rbegin() > proposal);
}

void Compactor::on_compacted(Revision oldest_kept) {
  while (!waiting_.empty() && waiting_.begin()->first <= oldest_kept) {
    waiting_.begin()->second.answer->fulfill(Status::success());
    waiting_.erase(waiting_.begin());
  }
}

// --- Explicit requests ---------------------------------------------------------------------------

kj::Promise<Status> Compactor::compact(Revision compact_to, Instant deadline) {
  if (shut_down_) return Status(shutting_down());
  if (!leads_) return Status(not_leading());
  if (compact_to > state_.revision()) return Status(in_the_future(compact_to, state_.revision()));
  if (compact_to <= state_.compacted())
    return Status(already_compacted(compact_to, state_.compacted()));
  if (waiting_.size() >= options_.waiting_max) return Status(too_many(waiting_.size()));
  wanted_ = std::max(wanted_, compact_to);
  auto waiter = kj::newPromiseAndFulfiller<Status>();
  waiting_.emplace(compact_to, Waiting{kj::mv(waiter.fulfiller), deadline, newest_});
  sweeper_.wake();
  run_now();
  return kj::mv(waiter.promise);
}

void Compactor::on_fact(const raft::Fact& fact) {
  if (std::holds_alternative<raft::LeadershipConfirmed>(fact)) {
    leads_ = !shut_down_;
    // Start from scratch: the previous leader's observations are not available here.
    due_ = {};
    leading_since_ = clock_.now();
    // Check at once: a leadership may be shorter than any interval.
    checked_at_.reset();
    age_checked_at_.reset();
    ++round_;
    in_flight_.clear();
    proposed_ = state_.compacted();
    run_requested_ = false;
    running_ = run(options_.tick);
  } else if (std::holds_alternative<raft::SteppedDown>(fact) ||
             std::holds_alternative<raft::BecameFollower>(fact)) {
    stop_leading(not_leading());
  }
}

void Compactor::stop_leading(const Error& reason) {
  leads_ = false;
  wanted_ = {};
  for (auto& [compact_to, waiting] : waiting_) {
    Error error = reason;
    if (may_be_applied_since(waiting.since)) error.outcome = Outcome::kUnknown;
    waiting.answer->fulfill(Status(std::move(error)));
  }
  waiting_.clear();
}

bool Compactor::sweep() {
  const Instant now = clock_.now();
  for (auto it = waiting_.begin(); it != waiting_.end();) {
    const bool over = it->second.deadline <= now || !it->second.answer->isWaiting();
    if (over) it->second.answer->fulfill(Status(still_compacting(it->first, state_.compacted())));
    it = over ? waiting_.erase(it) : std::next(it);
  }
  return !waiting_.empty();
}

void Compactor::shut_down() {
  shut_down_ = true;
  stop_leading(shutting_down());
}

void Compactor::taskFailed(kj::Exception&& exception) {
  // Committer::commit() never rejects.
  check_failed(__FILE__, __LINE__, "no task fails", exception.getDescription().cStr());
}

}  // namespace coord::service
