#include "raft/node/snapshot_receiver.h"

#include <algorithm>
#include <optional>
#include <utility>

namespace coord::raft {

struct SnapshotReceiver::State {
  SnapshotStore& store;
  Handlers handlers;
  bool closed = false;
  // The snapshot that is being verified, with the number of its last received chunk.
  std::optional<SnapshotStored> finishing;

  // A chunk of that snapshot is already stored: the leader is probing whether this member is still
  // working on it.
  bool note_question(const SnapshotStored& answer) {
    if (finishing->id != answer.id) return false;
    finishing->number = std::max(finishing->number, answer.number);
    return true;
  }
};

SnapshotReceiver::SnapshotReceiver(SnapshotStore& store, Handlers handlers)
    : state_(std::make_shared<State>(State{store, std::move(handlers), false, {}})) {}

SnapshotReceiver::~SnapshotReceiver() {
  state_->closed = true;
}

void SnapshotReceiver::arrived(ArrivedChunk arrived) {
  const std::uint64_t size = arrived.chunk.size;
  SnapshotStored report{.from = arrived.from,
                        .last = arrived.chunk.last,
                        .id = arrived.chunk.id,
                        .received = size,
                        .number = arrived.chunk.number};
  if (state_->finishing) {
    if (state_->note_question(report)) state_->handlers.stored(report);
    return;
  }
  state_->store.store(std::move(arrived.chunk),
                      [state = state_, report, size](Result<std::uint64_t> stored) mutable {
                        if (state->closed) return;
                        if (!stored.ok()) {
                          if (stored.error().code == ErrorCode::kCancelled) return;
                          return state->handlers.failed(stored.error());
                        }
                        report.received = *stored;
                        state->handlers.stored(report);
                        if (state->finishing) {
                          state->note_question(report);
                        } else if (*stored == size) {
                          finish(state, report);
                        }
                      });
}

void SnapshotReceiver::finish(const std::shared_ptr<State>& state, SnapshotStored report) {
  state->finishing = report;
  state->store.finish(report.last, [state](Result<SnapshotStore::Received> received) {
    SnapshotStored report = *std::exchange(state->finishing, std::nullopt);
    if (state->closed) return;
    if (received.ok()) {
      state->handlers.received(
          {.last = received->last, .configuration = std::move(received->configuration)});
      return;
    }
    state->handlers.failed(received.error());
    report.received = 0;
    state->handlers.stored(report);
  });
}

}  // namespace coord::raft
