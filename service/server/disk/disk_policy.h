// What a member does about a slow or full disk: it refuses writes, takes smaller checkpoints, and
// as the leader compacts the history.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <optional>

#include "raft/node/durable_log.h"
#include "service/api/api.h"
#include "service/replica/compactor.h"
#include "service/server/disk/checkpoints.h"
#include "service/server/disk/disk_space.h"

namespace coord::service {

class DiskPolicy final {
 public:
  struct Dependencies {
    DiskSpace& space;
    const State& state;
    Store& store;
    const raft::WriterLog& log;
    const raft::Node& node;
    Applier& applier;
    CheckpointScheduler& checkpoints;
    Compactor& compactor;
    const Api& api;
    Clock clock;
  };

  explicit DiskPolicy(Dependencies dependencies) : deps_(std::move(dependencies)) {}

  // Call it a few times per second.
  void poll();
  // As ApiDependencies::refuse_writes.
  std::optional<Error> refuse_writes() const;

 private:
  void compact_for_space();

  const Dependencies deps_;
  // While space is short: the current history limit, and the checkpoint at which it was last
  // halved.
  std::uint64_t history_bytes_ = 0;
  std::optional<std::uint64_t> compacted_at_checkpoint_;
  bool refuses_data_ = false;
  kj::Promise<void> compacting_ = kj::READY_NOW;
};

}  // namespace coord::service
