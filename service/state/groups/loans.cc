// Shards that keep failing (feature level 7): when one is lent to another worker, and when it
// returns. The times are part of what a log entry means.
#include <algorithm>

#include "service/state/command_reader.h"
#include "service/state/groups/groups.h"

namespace coord::service {

namespace {

// How long a shard must have failed at one worker. It doubles with each move, up to 320 s.
constexpr std::uint64_t kFirstMoveAfterMs = 10'000;
constexpr std::uint8_t kMovesCountedMax = 5;
// Longer than TCP's attempt to connect, so that work also moves if each failure takes that long.
constexpr std::uint64_t kFailureGapMsMax = 180'000;
// Only a trial shows whether the lender has recovered. If it has not, the shard is idle for about
// 2% of the time.
constexpr std::uint64_t kLoanMs = 600'000;
// While other workers fail alike, this many shards may move. A trial has succeeded if its shard
// runs for kTrialMs.
constexpr std::size_t kTrialsMax = 2;
constexpr std::uint64_t kTrialMs = 60'000;

// The series after one more failure of the shard's current hold.
FailureSeries extended(FailureSeries series, const GroupRecord& group, std::uint32_t number,
                       std::uint64_t now_ms) {
  const LockToken token = group.slots[number].token;
  if (series.token != token || now_ms > series.last_ms + kFailureGapMsMax) series.first_ms = now_ms;
  const auto mark = group.marks.find(number);
  if (mark != group.marks.end() && mark->second.trouble == schema::ShardTrouble::FAILING) {
    series.first_ms = std::min(series.first_ms, mark->second.since_ms);
  }
  return {token, series.first_ms, now_ms};
}

bool must_move(const GroupRecord& group, const ShardRecord& shard, const FailureSeries& series) {
  const auto may_take = [&](const auto& worker) {
    return worker.first != shard.owner && worker.second.is_active();
  };
  return !shard.wanted &&
         series.last_ms >= series.first_ms + (kFirstMoveAfterMs << shard.setback.moves) &&
         std::ranges::any_of(group.workers, may_take);
}

// Whether the fault seems to be the worker's own, or one more trial may find that out. It seems so
// if the worker's shards fail over twice as often as the others'.
bool is_worth_lending(const GroupRecord& group, std::uint32_t failed, const Origin& origin) {
  const LeaseId worker = group.slots[failed].owner;
  const std::uint64_t now_ms = origin.clock_ms;
  // A worker removes its mark when the work has run for a while. That shows a recovery, unless the
  // fault is so slow that the failed shard has lost its own mark between two failures.
  const bool trusts_marks = origin.level >= kShardRecoveryLevel &&
                            group.marks.at(failed).since_ms + kFirstMoveAfterMs <= now_ms;
  struct Tally {
    std::size_t shards = 0;
    std::size_t failing = 0;
  };
  Tally own;
  Tally others;
  std::size_t trials = 0;
  for (std::uint32_t number = 0; number < group.shard_count; ++number) {
    const ShardRecord& shard = group.slots[number];
    const FailureSeries& failures = shard.setback.failures;
    const bool fails = !failures.token.is_zero() && failures.token == shard.token &&
                       now_ms <= failures.last_ms + kFailureGapMsMax &&
                       (!trusts_marks || group.marks.contains(number));
    const bool is_on_trial =
        shard.setback.moves > 0 && (fails || now_ms < failures.last_ms + kTrialMs);
    trials += is_on_trial;
    if (shard.owner.is_zero() || (is_on_trial && !fails)) continue;  // no evidence yet
    Tally& tally = shard.owner == worker ? own : others;
    ++tally.shards;
    tally.failing += fails;
  }
  return trials < kTrialsMax || own.failing * others.shards > 2 * others.failing * own.shards;
}

}  // namespace

// Only a failure moves a shard, and no timer does, so work that has recovered is left alone.
void Groups::add_failure(GroupRecord& group, std::uint32_t number) {
  ShardRecord& shard = change(group, number);
  Setback& setback = shard.setback;
  if (origin_.level < kShardLoansLevel) return;
  setback.failures = extended(setback.failures, group, number, origin_.clock_ms);
  if (!must_move(group, shard, setback.failures)) return;
  if (origin_.level >= kShardTrialsLevel && setback.moves == 0 &&
      !is_worth_lending(group, number, origin_)) {
    return;
  }
  const LeaseId lender = shard.is_lent() ? setback.lender : shard.owner;
  shard.leave_share();
  setback.lender = lender;
  setback.failed_at = shard.owner;
  if (setback.moves < kMovesCountedMax) ++setback.moves;
  want_back(group, number);
  finish_write(group, shard.owner);
}

std::optional<std::uint64_t> Groups::end_loans(GroupRecord& group) {
  std::optional<std::uint64_t> next_ms;
  std::set<LeaseId> affected;
  for (std::uint32_t number = 0; number < group.shard_count; ++number) {
    const ShardRecord& shard = group.slots[number];
    if (shard.setback.moves == 0) continue;
    const auto lender = group.workers.find(shard.setback.lender);
    if (shard.is_lent() && (lender == group.workers.end() || !lender->second.is_active())) {
      // It runs on, as its owner's own.
      change(group, number).leave_share();
      if (shard.is_kept()) change(group, number).share = group.workers.at(shard.owner).share;
    }
    const std::uint64_t end_ms = shard.setback.failures.last_ms + kLoanMs;
    if (end_ms > origin_.clock_ms && !group.workers.empty()) {
      next_ms = std::min(next_ms.value_or(UINT64_MAX), end_ms);
      continue;
    }
    if (shard.is_lent() && shard.is_kept()) {
      want_back(group, number);
      affected.insert(shard.owner);
    }
    if (shard.is_lent() && origin_.level >= kShardTrialsLevel)
      change(group, number).share = lender->second.share;  // so it returns to its id
    change(group, number).setback = {};
  }
  for (const LeaseId lease : affected) observer_.on_assignment_changed(group.name, lease);
  return next_ms;
}

}  // namespace coord::service
