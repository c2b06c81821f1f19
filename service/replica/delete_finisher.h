// Proposes the batches of large deletes (service/state/removals.h), and finishes those that no
// request is driving: the keys of ended leases, and deletes that clients started under an earlier
// leader. A batch adds to the history before compaction frees anything, so on a short disk the two
// take turns.
//
// Loop thread.
#pragma once

#include <optional>

#include "raft/core/output.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/commands.h"
#include "service/replica/feature_levels.h"
#include "service/replica/scheduler.h"
#include "service/state/state.h"

namespace coord::service {

class DeleteFinisher {
 public:
  // A delete is taken over after this long without progress.
  static constexpr milliseconds kInterval{500};

  // References must outlive this object.
  DeleteFinisher(const State& state, Committer& committer, Scheduler& scheduler,
                 const FeatureLevels& levels, Clock clock)
      : state_(state),
        committer_(committer),
        scheduler_(scheduler),
        levels_(levels),
        clock_(std::move(clock)) {}
  DeleteFinisher(const DeleteFinisher&) = delete;
  DeleteFinisher& operator=(const DeleteFinisher&) = delete;

  rpc::Task<Result<CommandResults>> commit_batch(Unfinished removal, Instant deadline);
  // Waits while the disk is too full for a new delete. Errors: kOverloaded, at the deadline.
  rpc::Task<Status> wait_for_room(Instant deadline) { return wait(deadline, UINT64_MAX); }

  void on_fact(const raft::Fact& fact);
  void shut_down() { running_.reset(); }

 private:
  rpc::Task<Status> wait(Instant deadline, std::uint64_t history_bytes_max);
  rpc::Task<void> run();
  rpc::Task<void> finish(Unfinished removal);

  const State& state_;
  Committer& committer_;
  Scheduler& scheduler_;
  const FeatureLevels& levels_;
  Clock clock_;
  std::optional<rpc::Task<void>> running_;  // while this member leads
};

}  // namespace coord::service
