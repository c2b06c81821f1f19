// The state on the store against the state on a std::map: the same commands, with checkpoints that
// progress at random, and restarts that replay the log from the last durable checkpoint.
#include <gtest/gtest.h>

#include "raft/base/prng.h"
#include "tests/service/state/machine.h"
#include "tests/service/store/fixture.h"

namespace coord::service {
namespace {

class StoredState {
 public:
  StoredState() { reopen(); }

  CommandResults apply(const raft::Entry& entry) {
    log_.push_back(entry);
    CommandResults results;
    state_->apply(entry, &results);
    return results;
  }
  void advance_checkpoint() {
    if (fixture_.store->checkpointing()) {
      fixture_.queue.run_one();
    } else {
      state_->save();
      fixture_.store->checkpoint(state_->position().applied, [] {});
    }
  }
  // Loses what is not durable, and replays it from the log.
  void reopen() {
    state_.reset();
    fixture_.open();
    while (!fixture_.queue.empty()) fixture_.queue.run_one();
    state_ = std::make_unique<State>(*fixture_.store, observer_);
    for (const raft::Entry& entry : log_) {
      if (entry.id.index > state_->position().applied.index) state_->apply(entry, nullptr);
    }
  }
  State& state() { return *state_; }
  MapTables::Contents contents() {
    state_->save();
    return contents_of(*fixture_.store);
  }

 private:
  Fixture fixture_;
  RecordingObserver observer_;
  std::vector<raft::Entry> log_;
  std::unique_ptr<State> state_;
};

void run(std::uint64_t seed, int steps) {
  Prng random(seed);
  Machine straight;
  StoredState stored;
  for (int step = 0; step < steps; ++step) {
    SCOPED_TRACE(fmt::format("step {}", step));
    const auto command =
        step == 0 ? commands::writes({commands::grant(1, {.session = true}), commands::grant(2)})
                  : commands::random_command(random.next(), straight.state().revision().value(),
                                             straight.state().position().applied.index.value());
    const raft::Entry entry = straight.next_entry(commands::encode(command, 0));
    CommandResults expected;
    straight.state().apply(entry, &expected);
    ASSERT_EQ(show(stored.apply(entry)), show(expected));
    ASSERT_EQ(stored.state().position().digest, straight.state().position().digest);
    if (random.chance(1, 4)) stored.advance_checkpoint();
    if (random.chance(1, 40)) {
      stored.reopen();
      ASSERT_EQ(stored.state().position().digest, straight.state().position().digest);
    }
    if (random.chance(1, 20)) {
      straight.state().save();
      ASSERT_EQ(stored.contents(), straight.tables().contents());
    }
  }
  EXPECT_GT(straight.state().compacted(), Revision(1)) << "its history has been compacted";
}

TEST(StoredState, MatchesTheStateOnAMap_ThroughCheckpointsAndCrashes) {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    run(seed, 600);
    if (testing::Test::HasFatalFailure()) return;
  }
}

// In a large table, the records that a command's writes replace are read together.
TEST(StoredState, MatchesTheStateOnAMap_WhenLarge) {
  constexpr std::uint64_t kKeys = 40'000;
  Prng random(1);
  Machine straight;
  StoredState stored;
  std::vector<commands::WriteFill> writes;
  const auto apply = [&] {
    const raft::Entry entry = straight.next_entry(commands::encode(commands::writes(writes), 0));
    writes.clear();
    CommandResults expected;
    straight.state().apply(entry, &expected);
    ASSERT_EQ(show(stored.apply(entry)), show(expected));
  };
  const auto key = [&](std::uint64_t number) { return fmt::format("key {:06}", number); };
  for (std::uint64_t i = 0; i < kKeys; ++i) {
    writes.push_back(commands::put(key(i), std::string(300, 'v')));
    if (writes.size() == 1000) apply();
  }
  for (int step = 0; step < 300; ++step) {
    SCOPED_TRACE(fmt::format("step {}", step));
    for (std::uint64_t n = 1 + random.below(200); n > 0; --n) {
      // Some more than once.
      const std::string name = key(random.below(random.chance(1, 2) ? kKeys : 100));
      if (random.chance(1, 4)) {
        writes.push_back(commands::erase(commands::single(name), random.chance(1, 2)));
      } else if (random.chance(1, 4)) {
        writes.push_back(commands::cas_absent(name, "new"));
      } else {
        writes.push_back(commands::put(name, std::string(random.below(300), 'w')));
      }
    }
    apply();
    if (testing::Test::HasFatalFailure()) return;
    if (random.chance(1, 4)) stored.advance_checkpoint();
  }
  EXPECT_EQ(stored.state().position().digest, straight.state().position().digest);
}

}  // namespace
}  // namespace coord::service
