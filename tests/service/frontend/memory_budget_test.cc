#include "service/frontend/memory_budget.h"

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <string>

namespace coord::frontend {
namespace {

class Budget : public ::testing::Test {
 protected:
  using WaitsFor = MemoryBudget::WaitsFor;
  using Held = std::unique_ptr<MemoryBudget::Share>;

  ~Budget() noexcept override {}

  Held hold(char name, std::size_t mebibytes, WaitsFor waits_for = WaitsFor::kClient) {
    auto share = std::make_unique<MemoryBudget::Share>(budget_, [this, name] { evicted_ += name; });
    share->hold(mebibytes * limits::kMiB, waits_for);
    return share;
  }
  void run(int ms) {
    scope_.poll();
    timer_.advanceTo(timer_.now() + ms * kj::MILLISECONDS);
    scope_.poll();
  }

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  MemoryBudget budget_{timer_, 64 * limits::kMiB};
  std::string evicted_;
};

TEST_F(Budget, StalledHolders_AreEvictedLargestFirst_OnlyAsFarAsMemoryIsShort) {
  const Held a = hold('a', 2), b = hold('b', 9), c = hold('c', 8);
  run(10'000);
  EXPECT_EQ(evicted_, "");
  const Held d = hold('d', 20);
  run(0);
  EXPECT_EQ(evicted_, "bc");
  b->hold(limits::kMiB);
  EXPECT_EQ(budget_.bytes(), 22 * limits::kMiB);
}

TEST_F(Budget, Holder_IsStalled_WhenItTrickles_ButNotWhenItReadsOrWaitsForTheMember) {
  const Held reader = hold('r', 16), trickler = hold('t', 16);
  const Held waiter = hold('w', 16, WaitsFor::kMember);
  for (int second = 1; second <= 30; ++second) {
    reader->advance(256 * limits::kKiB);
    trickler->advance(32 * limits::kKiB);
    run(1000);
    EXPECT_EQ(evicted_, second < 2 ? "" : second < 30 ? "t" : "tw") << second;
  }
}

TEST_F(Budget, LargeReads_WaitForUnreadResponses_ButNotForQueuedRequests) {
  const Held queued = hold('q', 40, WaitsFor::kMember);
  EXPECT_FALSE(budget_.has_room());
  EXPECT_TRUE(budget_.room() == nullptr);
  queued->hold(42 * limits::kMiB, WaitsFor::kClient);
  kj::Promise<void> freed = budget_.room().orDefault(kj::Promise<void>(kj::READY_NOW));
  EXPECT_FALSE(freed.poll(scope_));
  queued->hold(40 * limits::kMiB, WaitsFor::kMember);
  EXPECT_TRUE(freed.poll(scope_));
}

TEST_F(Budget, ExceededLimit_EvictsAtOnce_FromTheHostThatHoldsMost) {
  const Held small = hold('s', 1), idle = hold('i', 10), waiter = hold('w', 10, WaitsFor::kMember);
  run(100);
  std::deque<MemoryBudget::Share> crowd;
  while (crowd.size() < 11) {
    crowd.emplace_back(
        budget_, [this] { evicted_ += 'c'; }, budget_.add_connection("crowd:1"));
    crowd.back().hold(4 * limits::kMiB);
  }
  run(0);
  EXPECT_EQ(evicted_, "ccc");
}

TEST_F(Budget, Eviction_MayDestroyOtherShares) {
  Held a = hold('a', 30), b = hold('b', 30);
  MemoryBudget::Share owner(budget_, [&] { b.reset(); });
  owner.hold(31 * limits::kMiB);
  run(2000);
  run(2000);
  EXPECT_EQ(budget_.bytes(), 0U);
}

TEST_F(Budget, Room_Returns_WhenAShareEnds) {
  Held large = hold('l', 33);
  kj::Promise<void> room = budget_.room().orDefault(kj::Promise<void>(kj::READY_NOW));
  EXPECT_FALSE(room.poll(scope_));
  large.reset();
  EXPECT_TRUE(room.poll(scope_));
}

}  // namespace
}  // namespace coord::frontend
