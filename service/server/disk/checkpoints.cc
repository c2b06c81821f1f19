#include "service/server/disk/checkpoints.h"

#include <algorithm>

#include "service/state/access_control.h"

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
  if (store_.checkpointing()) return store_.retry_checkpoint();
  if (due(now)) write();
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

}  // namespace coord::service
