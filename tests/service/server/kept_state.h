// A state over a store, without the rest of a member.
#pragma once

#include "service/state/state.h"
#include "tests/service/state/machine.h"
#include "tests/service/store/fixture.h"

namespace coord::service {

// A state on its own store, without the rest of a member.
class StoredState {
 public:
  StoredState() {
    f.open();
    state = std::make_unique<State>(*f.store, observer);
  }
  void apply(raft::EntryType type, Bytes payload) {
    raft::Entry entry;
    entry.id = {Term(3), state->position().applied.index.next()};
    entry.type = type;
    entry.payload = std::move(payload);
    state->apply(entry, nullptr);
  }
  void write(const commands::WriteFill& write) {
    apply(raft::EntryType::kCommand, commands::encode(commands::writes({write}), 1));
  }
  void checkpoint() {
    state->save();
    f.store->checkpoint(state->position().applied, [] {});
    f.finish();
  }
  std::string everything() const {
    std::string all;
    for (std::size_t i = 0; i < kTableCount; ++i) all += f.scan("", static_cast<Table>(i)) + "\n";
    return all;
  }

  Fixture f;
  RecordingObserver observer;
  std::unique_ptr<State> state;
};

}  // namespace coord::service
