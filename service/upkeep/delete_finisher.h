// Proposes the batches of large deletes (service/state/removals.h), and finishes those that no
// request is driving: the keys of ended leases, and deletes that clients started under an earlier
// leader. A batch adds to the history before compaction frees anything, so on a short disk the two
// take turns.
//
// Loop thread.
#pragma once

#include <functional>
#include <optional>
#include <set>

#include "raft/core/output.h"
#include "schema/rpc/task.h"
#include "service/admission/scheduler.h"
#include "service/health/cluster_space.h"
#include "service/replica/clock.h"
#include "service/replica/commands.h"
#include "service/state/state.h"

namespace coord::service {

class DeleteFinisher {
 public:
  // A delete is taken over after this long without progress.
  static constexpr milliseconds kInterval{500};

  // An entry with fewer deletes counts as small.
  static constexpr std::size_t kManyKeys = 16;

  // References must outlive this object.
  DeleteFinisher(const State& state, Committer& committer, Scheduler& scheduler,
                 const ClusterSpace& space, Clock clock, std::function<bool()> store_is_nearly_full)
      : state_(state),
        committer_(committer),
        scheduler_(scheduler),
        space_(space),
        clock_(std::move(clock)),
        store_is_nearly_full_(std::move(store_is_nearly_full)) {}
  DeleteFinisher(const DeleteFinisher&) = delete;
  DeleteFinisher& operator=(const DeleteFinisher&) = delete;

  // Whether the disk can take another entry of many deletes now.
  bool has_room();
  // Proposes such entries one at a time, each when there is room. Errors: also kOverloaded.
  rpc::Task<Result<CommandResults>> commit(Bytes command, Instant deadline);
  rpc::Task<Result<CommandResults>> commit_batch(Unfinished removal, Instant deadline);
  // For a small delete, which waits only on a disk that is nearly exhausted.
  rpc::Task<Status> wait_for_room(Instant deadline) { return wait(Size::kSmall, deadline); }

  void on_fact(const raft::Fact& fact);
  void shut_down();

 private:
  enum class Size : std::uint8_t { kSmall, kLarge };
  rpc::Task<Status> wait(Size size, Instant deadline);
  rpc::Task<void> run();
  rpc::Task<void> finish(Unfinished removal);

  const State& state_;
  Committer& committer_;
  Scheduler& scheduler_;
  const ClusterSpace& space_;
  Clock clock_;
  const std::function<bool()> store_is_nearly_full_;
  bool committing_ = false;
  std::multiset<std::uint64_t> driven_;  // the removals whose next batch is on its way
  // The size of the history at a recent time, since when the free space may not have been polled.
  Instant sampled_at_{};
  std::uint64_t history_bytes_ = 0;
  std::optional<rpc::Task<void>> running_;  // while this member leads
};

}  // namespace coord::service
