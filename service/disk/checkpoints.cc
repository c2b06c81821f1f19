#include "service/disk/checkpoints.h"

#include <algorithm>

#include "service/state/access/access_control.h"

namespace coord::service {

CheckpointScheduler::CheckpointScheduler(State& state, Store& store, raft::Node& node,
                                         CheckpointOptions options)
    : state_(state),
      store_(store),
      node_(node),
      options_(options),
      written_(state.position().applied.index),
      secured_when_written_(state.access().enabled()),
      secured_on_disk_(secured_when_written_) {}

bool CheckpointScheduler::access_control_is_durable() const {
  return !state_.access().enabled() || (secured_when_written_ && secured_on_disk_);
}

void CheckpointScheduler::poll(Instant now) {
  if (!store_.checkpointing() && due(now)) write();
}

bool CheckpointScheduler::due(Instant now) {
  const Index applied = state_.position().applied.index;
  if (applied == written_) return false;
  if (state_.access().enabled() && !secured_when_written_) return true;
  if (!dirty_since_) dirty_since_ = now;
  return store_.checkpoint_due() || now - *dirty_since_ >= age_ ||
         applied - written_ >= options_.entries;
}

void CheckpointScheduler::set_low_space(bool space_is_short) {
  age_ = space_is_short ? options_.low_space_age : options_.age;
  store_.set_checkpoint_bytes(space_is_short ? std::min(options_.bytes, options_.low_space_bytes)
                                             : options_.bytes);
}

void CheckpointScheduler::write() {
  // The position must reach the disk together with the changes applied up to it.
  state_.save();
  const raft::LogId through = state_.position().applied;
  written_ = through.index;
  dirty_since_.reset();
  secured_when_written_ = state_.access().enabled();
  store_.checkpoint(through, [this, through, secured = secured_when_written_] {
    secured_on_disk_ = secured;
    node_.flushed(through);
  });
}

// The log has these entries too, but after a restart they are replayed only once a leader confirms
// that they are committed. Until then, stale reads would not see them.
void CheckpointScheduler::write_final(kj::Timer& timer, kj::WaitScope& scope) {
  const auto wait_for_checkpoint = [&] {
    while (store_.checkpointing() && !store_.storage_full()) {
      timer.afterDelay(1 * kj::MILLISECONDS).wait(scope);
    }
  };
  wait_for_checkpoint();
  if (store_.checkpointing()) return;
  write();
  wait_for_checkpoint();
}

// A snapshot is made from a checkpoint, so first bring the checkpoint up to date.
rpc::Task<Result<std::shared_ptr<raft::Snapshot>>> CheckpointScheduler::take_snapshot(
    StateSnapshots& snapshots, SnapshotFormat format, kj::Timer& timer) {
  const Index wanted = state_.position().applied.index;
  if (wanted.is_zero()) {
    co_return make_error(ErrorCode::kNotCaughtUp, "this member has no data yet");
  }
  while (written_ < wanted) {
    if (store_.storage_full()) {
      co_return make_error(ErrorCode::kStorageFull, "the disk of this member is full");
    }
    if (!store_.checkpointing()) {
      write();
    } else {
      co_await timer.afterDelay(5 * kj::MILLISECONDS);
    }
  }
  using Opened = Result<std::shared_ptr<raft::Snapshot>>;
  auto opened = kj::newPromiseAndFulfiller<Opened>();
  // A shared_ptr, because the callback must be copyable.
  const auto fulfiller =
      std::make_shared<kj::Own<kj::PromiseFulfiller<Opened>>>(kj::mv(opened.fulfiller));
  snapshots.open_as(format, wanted,
                    [fulfiller](Opened snapshot) { (*fulfiller)->fulfill(std::move(snapshot)); });
  co_return co_await kj::mv(opened.promise);
}

}  // namespace coord::service
