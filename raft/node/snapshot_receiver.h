// Receives a snapshot from the leader: stores its chunks and reports progress to the core. Owned by
// the node; loop thread only.
#pragma once

#include <functional>
#include <memory>

#include "raft/core/event.h"
#include "raft/core/output.h"
#include "raft/node/snapshots.h"

namespace coord::raft {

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
