// Recovery of a follower whose disk is exhausted. The deletes that would free it lie behind entries
// that do not fit, so it cannot catch up by the log.
//
//   1. It drops the leader's entries while it still has room for a small snapshot.
//   2. It requests a snapshot, until one fits.
//   3. If the snapshot would fit only in place of its own state, it has itself rebuilt. That erases
//      nothing before the other members have committed its removal (membership/rebuild.h).
//
// Loop thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <utility>

#include "raft/node/node.h"
#include "service/disk/ballast.h"
#include "service/disk/disk_space.h"
#include "service/disk/state_snapshots.h"

namespace coord::service {

class FullFollower final {
 public:
  struct Dependencies {
    const DiskSpace& space;
    const Ballast& ballast;
    const StateSnapshots& snapshots;
    const raft::Node& node;
    raft::PeerLinks& links;
    std::function<bool(MemberId)> is_connected;
    // Gets a kStorageFull, repeatedly for as long as a rebuild is the only way out.
    std::function<void(const Error&)> rebuild;
  };

  explicit FullFollower(Dependencies dependencies) : deps_(std::move(dependencies)) {}

  // Whether a message may be passed to the core. If not, it is dropped as if lost, and the leader
  // resends it later. Heartbeats and votes always pass.
  bool may_receive(const raft::Message& message, Instant now);
  // Call it a few times per second.
  void poll(Instant now);

 private:
  void request_snapshot(const raft::CoreStatus& core, Instant now);
  void consider_rebuild(const raft::CoreStatus& core, Instant now);

  const Dependencies deps_;
  // Since when entries were dropped that the leader has not committed without this member.
  std::optional<Instant> awaited_since_;
  Index durable_;         // at the last poll
  Instant request_at_{};  // unless the log grows before
  std::optional<Instant> fits_alone_since_;
  std::uint64_t refusals_ = 0;  // of snapshots, at the last poll
};

}  // namespace coord::service
