// History retention. In small commands, the leader advances the compaction revision
// (State::compacted()) past history that is too old or too large, and to explicit requests.
//
// Age is measured by the cluster clock (cluster_clock.h), so a wrong wall clock or a restart
// neither drops history early nor keeps it forever. In an idle cluster the leader periodically
// proposes a command that only advances the clock.
//
// The compaction rate grows with the backlog. A backlog drains in seconds when idle, and stays at a
// few seconds' worth of writes under load. Other requests run between the commands.
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <algorithm>
#include <functional>
#include <map>
#include <optional>
#include <set>

#include "raft/base/limits.h"
#include "raft/core/output.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/commands.h"
#include "service/state/state.h"

namespace coord::service {

// One compaction command covers limits::kCompactDeletesMax deletes and about this many bytes of
// changes, but at least one whole revision.
inline constexpr std::uint64_t kCompactBytesMax = limits::kMiB / 2;
// Compaction commands that may be proposed but not yet applied.
inline constexpr std::size_t kCompactCommandsMax = 8;

struct CompactorOptions {
  // Keep history for this long, and at least this many revisions ...
  Duration keep = std::chrono::hours(1);
  std::uint64_t revisions_kept = 10'000;
  // ... but at most about this many bytes (0: unlimited). The default holds an hour of 3,000 small
  // changes a second, and fits on typical disks.
  std::uint64_t history_bytes = 8 * 1024 * std::uint64_t{limits::kMiB};
  // Pacing of a backlog: the interval between proposals, the target time to drain it, and the
  // bounds of the rate in revisions a second. A delete counts as one extra revision.
  Duration tick = milliseconds(5);
  Duration catch_up = seconds(5);
  std::uint64_t rate_min = 10'000;
  std::uint64_t rate_max = 250'000;
  // How long to wait for a command's outcome.
  Duration commit_timeout = seconds(5);
  std::size_t waiting_max = 1024;  // pending compact() calls
};

class Compactor final : private kj::TaskSet::ErrorHandler {
 public:
  // `may_propose` returns whether the state can take more work. References must outlive this.
  Compactor(const State& state, Committer& committer, Clock clock,
            std::function<bool()> may_propose, CompactorOptions options = {});
  Compactor(const Compactor&) = delete;
  Compactor& operator=(const Compactor&) = delete;

  // Compacts up to `compact_to`, and resolves once that is applied here. Leader only. Errors:
  // kNotLeader, kFutureRevision, kCompacted (already compacted that far), kDeadlineExceeded
  // (outcome unknown: compaction continues), kShuttingDown, kOverloaded. The outcome is also
  // unknown once a command proposed after this call may still be applied, by any leader.
  kj::Promise<Status> compact(Revision compact_to, Instant deadline);

  // What was due by the old options, and is not proposed yet, stays.
  void set_options(const CompactorOptions& options);
  const CompactorOptions& options() const { return options_; }

  // As in NodeObserver and StateObserver.
  void on_fact(const raft::Fact& fact);
  void on_compacted(Revision oldest_kept);

  void shut_down();

  // The number of revisions that are due for compaction.
  std::uint64_t backlog() const;

 private:
  struct Waiting {
    kj::Own<kj::PromiseFulfiller<Status>> answer;
    Instant deadline;
    std::uint64_t since;  // number of the last proposal before this request
  };

  // The interval between retention checks.
  Duration interval() const;
  rpc::Task<void> run(Duration first_pause);
  void run_now();
  void check_retention();
  Revision revision_at_retention_limit();
  void advance_idle_clock();
  Revision target() const { return std::max(due_, wanted_); }
  void advance();
  Duration time_for(const CompactionStep& step) const;
  rpc::Task<void> propose(Revision compact_to);
  bool may_be_applied_since(std::uint64_t proposal) const;
  void stop_leading(const Error& reason);
  bool sweep();
  void taskFailed(kj::Exception&& exception) override;

  const State& state_;
  Committer& committer_;
  Clock clock_;
  const std::function<bool()> may_propose_;
  CompactorOptions options_;

  // The target that the age and size limits gave at the last check.
  Revision due_;
  // Nothing until the first check of this leadership. The age is checked less often than the size.
  std::optional<Instant> checked_at_;
  std::optional<Instant> age_checked_at_;
  Instant leading_since_{};
  bool leads_ = false;
  bool shut_down_ = false;
  // The highest explicitly requested target.
  Revision wanted_;
  std::multimap<Revision, Waiting> waiting_;
  // The compaction revision once all proposals are applied.
  Revision proposed_;
  // Numbers of this term's proposals that are in flight.
  std::set<std::uint64_t> in_flight_;
  std::uint64_t newest_ = 0;
  std::uint64_t newest_settled_ = 0;  // the last proposal that was applied, or may have been
  std::uint64_t round_ = 0;  // incremented per leadership, to ignore results from earlier ones
  // Time that has passed and that no proposal has used yet.
  Duration allowance_{};
  Instant allowed_at_{};

  std::optional<rpc::Task<void>> running_;
  bool run_requested_ = false;  // run() resumes in this turn or the next
  DeadlineSweeper sweeper_;
  kj::TaskSet tasks_;
};

}  // namespace coord::service
