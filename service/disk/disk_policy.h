// What a member does about a slow or full disk: it refuses writes, takes smaller checkpoints,
// releases its ballast, and as the leader compacts the history.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <optional>

#include "raft/node/durable_log.h"
#include "service/api/context.h"
#include "service/disk/ballast.h"
#include "service/disk/checkpoints.h"
#include "service/disk/disk_space.h"
#include "service/disk/storage.h"
#include "service/upkeep/compactor.h"

namespace coord::service {

class DiskPolicy final {
 public:
  struct Dependencies {
    DiskSpace& space;
    const State& state;
    Store& store;
    const raft::WriterLog& log;
    raft::Node& node;
    Applier& applier;
    CheckpointScheduler& checkpoints;
    Compactor& compactor;
    const Context& api;
    Clock clock;
    Ballast& ballast;
    Worker& worker;
    const StateSnapshots& snapshots;
    const LogFiles* log_files;  // may be null
  };

  explicit DiskPolicy(Dependencies dependencies) : deps_(std::move(dependencies)) {}

  // Call it a few times per second.
  void poll();
  // Polls early after a few MiB of writes, which may otherwise outrun the reserve. Cheap.
  void poll_if_written();
  // Takes effect at the next poll. Less is kept under a quota.
  void set_log_bytes_kept(std::uint64_t bytes) { log_bytes_kept_ = bytes; }
  // As HostDisk::write_refusal.
  std::optional<Error> refuse_writes() const;

 private:
  std::uint64_t pending_bytes() const;
  void poll_space();
  void compact_for_space();

  const Dependencies deps_;
  // While space is short: the current history limit, and the checkpoint at which it was last
  // halved.
  std::uint64_t history_bytes_ = 0;
  std::optional<std::uint64_t> compacted_at_checkpoint_;
  std::uint64_t log_bytes_kept_ = limits::kLogBytesKept;
  // As of the last poll.
  std::uint64_t pending_bytes_ = 0;
  std::uint64_t log_waits_ = 0;
  bool refuses_data_ = false;
  kj::Promise<void> compacting_ = kj::READY_NOW;
};

}  // namespace coord::service
