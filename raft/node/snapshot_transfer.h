// Both sides of a snapshot transfer. Owned by the node; loop thread only.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "raft/base/limits.h"
#include "raft/core/event.h"
#include "raft/core/output.h"
#include "raft/node/snapshots.h"

namespace coord::raft {

struct SnapshotSendOptions {
  std::size_t chunk_bytes = limits::kSnapshotChunkBytes;
  std::size_t window_bytes = 16 * limits::kSnapshotChunkBytes;
  // Protects the latency of client reads and writes.
  std::uint64_t bytes_per_second = 128 * limits::kMiB;
  // A peer that has not replied for this long (longer if its last reply was slow) is sent one chunk
  // to probe its progress.
  Duration probe_timeout = seconds(1);
  // After this long without progress the transfer fails, and restarts with a newer snapshot.
  // Replies from a peer that has the whole snapshot count as progress, because verifying and
  // installing take time. The transfer also fails if the peer starts over twice. The same timeout
  // applies while the peer catches up on the log afterwards.
  Duration progress_timeout = seconds(30);
};

// Sends a snapshot to one peer in chunks, with a sliding window and a rate limit, resuming from the
// offset that the peer acknowledges.
class SnapshotSender {
 public:
  // Passes a chunk to the core. Called from the store's callbacks.
  using Step = std::function<void(SnapshotRead)>;

  // The snapshot must include the entry `at_least`.
  SnapshotSender(MemberId peer, Index at_least, SnapshotStore& store, SnapshotSendOptions options,
                 Step step);
  ~SnapshotSender();
  SnapshotSender(const SnapshotSender&) = delete;
  SnapshotSender& operator=(const SnapshotSender&) = delete;

  // The peer will need the log after this index: the snapshot's last entry, or `at_least` until the
  // snapshot is open.
  Index needs_log_after() const;

  void stored(const StoredByPeer& report, Instant now);
  // Reads the next chunk if window and rate limit allow. An error means that the transfer failed.
  Status run(Instant now);
  // When run() must be called next, unless an event comes first.
  Instant deadline() const;

 private:
  struct State;
  static void read_next(const std::shared_ptr<State>& state);

  // Shared with pending callbacks, which may outlive the sender.
  std::shared_ptr<State> state_;
};

// Receives a snapshot from the leader: stores its chunks and reports progress to the core.
class SnapshotReceiver {
 public:
  struct Handlers {
    // Called from within arrived() and callbacks of the store.
    std::function<void(SnapshotStored)> stored;
    std::function<void(SnapshotReceived)> received;
    std::function<void(const Error&)> failed;  // for logging; the leader restarts the transfer
  };

  SnapshotReceiver(SnapshotStore& store, Handlers handlers);
  ~SnapshotReceiver();
  SnapshotReceiver(const SnapshotReceiver&) = delete;
  SnapshotReceiver& operator=(const SnapshotReceiver&) = delete;

  void arrived(ArrivedChunk arrived);

 private:
  struct State;
  static void finish(const std::shared_ptr<State>& state, SnapshotStored report);

  // Shared with pending callbacks, which may outlive the receiver.
  std::shared_ptr<State> state_;
};

}  // namespace coord::raft
