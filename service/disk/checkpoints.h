// Schedules checkpoints: writes the state to disk once the changes since the last checkpoint are
// large enough or old enough.
//
// Loop thread.
#pragma once

#include <kj/timer.h>

#include <memory>
#include <optional>

#include "raft/base/limits.h"
#include "raft/node/node.h"
#include "schema/rpc/task.h"
#include "service/disk/state_snapshots.h"
#include "service/state/state.h"
#include "service/store/store.h"

namespace coord::service {

struct CheckpointOptions {
  // Bounds how much of the log a restart must replay.
  Duration age = seconds(10);
  Duration low_space_age = milliseconds(500);
  // Entries that change nothing need a checkpoint too, or the log could never be truncated.
  std::uint64_t entries = 100'000;
  std::size_t bytes = kCheckpointBytes;
  std::size_t low_space_bytes = 3 * limits::kMiB;
};

class CheckpointScheduler {
 public:
  CheckpointScheduler(State& state, Store& store, raft::Node& node, CheckpointOptions options = {});

  // Starts a checkpoint if one is due. Cheap.
  void poll(Instant now);
  // Writes everything applied so far. No other checkpoint may be in progress.
  void write();
  // The same at a clean stop. Waits until it is on disk, unless the disk is full.
  void write_final(kj::Timer& timer, kj::WaitScope& scope);
  // As HostDisk::take_snapshot.
  rpc::Task<Result<std::shared_ptr<raft::Snapshot>>> take_snapshot(StateSnapshots& snapshots,
                                                                   SnapshotFormat format,
                                                                   kj::Timer& timer);
  // When disk space is short, checkpoints are small enough to need no journal, and frequent enough
  // that space freed by compaction soon becomes reusable.
  void set_low_space(bool space_is_short);
  // False while access control is on, but a restart would begin with a state in which it is off.
  bool access_control_is_durable() const;

 private:
  bool due(Instant now);

  State& state_;
  Store& store_;
  raft::Node& node_;
  const CheckpointOptions options_;
  Duration age_ = options_.age;
  Index written_;  // the last entry of the latest checkpoint, whether complete or in progress
  // Whether access control is on in the latest checkpoint, and in the latest durable one.
  bool secured_when_written_;
  bool secured_on_disk_;
  // When the first change after the last checkpoint was seen.
  std::optional<Instant> dirty_since_;
};

}  // namespace coord::service
