#include "service/server/checkpoints.h"

#include <algorithm>

namespace coord::service {

Checkpoints::Checkpoints(State& state, Store& store, raft::Node& node, CheckpointOptions options)
    : state_(state),
      store_(store),
      node_(node),
      options_(options),
      written_(state.position().applied.index) {}

void Checkpoints::look(Instant now) {
  if (store_.checkpointing()) return store_.go_on();
  if (due(now)) write();
}

bool Checkpoints::due(Instant now) {
  const Index applied = state_.position().applied.index;
  if (applied == written_) return false;
  if (!dirty_since_) dirty_since_ = now;
  return store_.checkpoint_due() || now - *dirty_since_ >= age_ ||
         applied - written_ >= options_.entries;
}

void Checkpoints::save_space(bool space_is_short) {
  age_ = space_is_short ? options_.age_in_short_space : options_.age;
  store_.set_checkpoint_bytes(
      space_is_short ? std::min(options_.bytes, options_.bytes_in_short_space) : options_.bytes);
}

void Checkpoints::write() {
  // The position must reach the disk together with the changes applied up to it.
  state_.save();
  const raft::LogId through = state_.position().applied;
  written_ = through.index;
  dirty_since_.reset();
  store_.checkpoint(through, [this, through] { node_.flushed(through); });
}

}  // namespace coord::service
