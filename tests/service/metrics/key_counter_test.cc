#include "service/server/key_counter.h"

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <kj/timer.h>

#include <algorithm>
#include <cstdint>
#include <span>
#include <string>

#include "raft/base/prng.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

class KeyCounterTest : public testing::Test {
 protected:
  KeyCounterTest() {
    machine_.observer().tell(
        [this](Revision, std::span<const Change> changes) { counter_.on_changes(changes); });
  }
  ~KeyCounterTest() noexcept override {}

  static std::string name(std::uint64_t number) { return fmt::format("k{:04}", number); }
  static void fill(Machine& machine, std::uint64_t keys) {
    for (std::uint64_t i = 0; i < keys; ++i) machine.write(commands::put(name(i), "v"));
  }
  void run_one_slice() {
    timer_.advanceTo(timer_.now() + 1 * kj::MILLISECONDS);
    scope_.poll();
  }
  std::uint64_t listed_keys() {
    const auto all = machine_.state().range({.range = with_prefix(""), .keys_only = true});
    return static_cast<std::uint64_t>(std::ranges::count_if(
        all->items, [](const KeyValue& item) { return !is_reserved(item.key); }));
  }

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  Machine machine_;
  KeyCounter counter_{machine_.state(), timer_};
};

TEST_F(KeyCounterTest, Count_MatchesAListing_AfterEveryKindOfCommand) {
  for (std::uint64_t seed = 0; seed < 1000; ++seed) {
    const State& state = machine_.state();
    machine_.apply(commands::random_command(seed, state.revision().value(),
                                            state.position().applied.index.value()));
    if (seed < 200) continue;  // so that the scan finds keys too
    ASSERT_EQ(counter_.count(), listed_keys()) << seed;
  }
}

TEST_F(KeyCounterTest, Count_IsExact_WhenWritesAndCompactionsRaceWithTheScan) {
  fill(machine_, 2000);
  Prng random(1);
  int slices = 0;
  for (; !counter_.count(); run_one_slice()) {
    ASSERT_LT(++slices, 10);
    // Keys on both sides of each slice's end are among these.
    for (std::uint64_t i = 0; i < 2100; i += random.between(1, 2)) {
      machine_.write(random.between(0, 3) == 0 ? commands::erase(commands::single(name(i)))
                                               : commands::put(name(i), "w"));
    }
    machine_.apply(commands::compact(machine_.state().revision().value()));
  }
  EXPECT_GT(slices, 1);
  EXPECT_EQ(counter_.count(), listed_keys());
}

TEST_F(KeyCounterTest, Count_StartsAgain_WhenASnapshotInterruptsTheScan) {
  fill(machine_, 600);
  EXPECT_FALSE(counter_.count());
  Machine other;
  fill(other, 700);
  other.write(commands::erase(commands::prefix("k00")));
  machine_.become(other);
  counter_.on_reloaded();
  EXPECT_FALSE(counter_.count());
  run_one_slice();
  EXPECT_EQ(counter_.count(), 600u);
}

}  // namespace
}  // namespace coord::service
