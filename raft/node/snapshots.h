// The node's interfaces to snapshots: an immutable Snapshot that is read in chunks, and a
// SnapshotStore that reassembles received chunks and installs them. The content is defined by the
// state machine (service/store) or by a simulation.
//
// Loop thread only. Slow operations complete through a callback on the loop, never from within the
// call, and never after the called object is destroyed.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "raft/base/result.h"
#include "raft/core/configuration.h"
#include "raft/core/message.h"

namespace coord::raft {

// The state as of one entry. Exists for as long as it is referenced.
class Snapshot {
 public:
  virtual ~Snapshot() = default;

  virtual LogId last() const = 0;
  virtual std::uint64_t size() const = 0;
  // Distinguishes it from any other snapshot of the same entry, on this member or another.
  virtual std::uint64_t id() const = 0;
  // Reads from `offset`: at most `bytes_max` bytes, and at least one unless at the end. After a
  // failure the transfer needs a new snapshot.
  virtual void read(std::uint64_t offset, std::size_t bytes_max,
                    std::function<void(Result<Bytes>)> done) = 0;
};

class SnapshotStore {
 public:
  virtual ~SnapshotStore() = default;

  // Opens a snapshot that includes `at_least`, which must already be applied.
  using Opened = std::function<void(Result<std::shared_ptr<Snapshot>>)>;
  virtual void open(Index at_least, Opened done) = 0;
  // Returns an error once the disk has no room left for the log that is retained for the receivers.
  // Reads of the open snapshots then fail too.
  virtual Status room_to_send() const { return Status::success(); }

  // Stores a chunk. `done` gets the number of contiguous bytes stored so far; it never decreases
  // except to zero. A chunk of a different snapshot starts over, and earlier calls that are still
  // pending fail with kCancelled.
  virtual void store(SnapshotChunk chunk, std::function<void(Result<std::uint64_t>)> done) = 0;

  // Verifies the completely stored snapshot. A corrupt one is dropped (kCorrupt).
  struct Received {
    LogId last;
    Configuration configuration;  // in effect at `last`
  };
  virtual void finish(LogId last, std::function<void(Result<Received>)> done) = 0;

  // Replaces the state machine's state with the verified snapshot, atomically and durably. An error
  // stops the process, because the state on disk is then unknown.
  virtual void install(LogId last, std::function<void()> done) = 0;
  // Drops the received snapshot.
  virtual void discard() = 0;
};

}  // namespace coord::raft
