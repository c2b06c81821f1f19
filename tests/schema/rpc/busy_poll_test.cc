// Tests the busy-polling policy, and that the loop follows it.
#include "schema/rpc/busy_poll.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <initializer_list>

#include "schema/rpc/loop.h"
#include "tests/eventually.h"

namespace coord::rpc {
namespace {

constexpr Duration kMost = BusyPoll::kUsual;
constexpr Instant kNow = Instant(seconds(1000));

class BusyPollTest : public testing::Test {
 protected:
  void wait(std::initializer_list<Duration> times, int rounds = 1) {
    for (int i = 0; i < rounds; ++i) {
      for (const Duration time : times) poll_.note_wait(time);
    }
  }

  BusyPoll poll_{kMost};
};

TEST_F(BusyPollTest, DoesNotPoll_Initially) {
  EXPECT_EQ(poll_.window(kNow), Duration(0));
}

TEST_F(BusyPollTest, Polls_WhileWaitsAreShort) {
  wait({microseconds(90), microseconds(200), microseconds(300)}, 100);
  EXPECT_EQ(poll_.window(kNow), kMost);
}

// An idle leader: heartbeat replies arrive quickly, followed by a long wait.
TEST_F(BusyPollTest, NeverPolls_WhenThereAreOnlyHeartbeats) {
  for (int i = 0; i < 1000; ++i) {
    for (const Duration time : {microseconds(80), microseconds(50), microseconds(50'000)}) {
      poll_.note_wait(time);
      ASSERT_EQ(poll_.window(kNow), Duration(0)) << "round " << i;
    }
  }
}

TEST_F(BusyPollTest, StopsPolling_WhenEachEventIsAnotherClients) {
  wait({microseconds(100)}, 100);
  for (int i = 0; i < 3000; ++i) {
    const bool is_timer = i % 50 == 49;
    if (!is_timer) poll_.note_event(i % 1000, kNow + i * kMost / 2);
    poll_.note_wait(kMost / 2);
    ASSERT_EQ(poll_.window(kNow), i == 0 ? kMost : Duration(0)) << "wait " << i;
  }
}

TEST_F(BusyPollTest, Polls_ForABusyClientAmongIdleOnes) {
  for (int i = 1; i < 1000; ++i) {
    const Instant now = kNow + i * kMost / 4;
    if (i % 2 == 0) poll_.note_event(0, now);
    poll_.note_event(i, now);
    poll_.note_wait(kMost / 4);
  }
  EXPECT_EQ(poll_.window(kNow), kMost);
}

TEST_F(BusyPollTest, PollsAgainSoon_AfterALongWait) {
  wait({microseconds(100)}, 100);
  wait({seconds(3600)});
  EXPECT_EQ(poll_.window(kNow), Duration(0));
  int waits = 0;
  for (; poll_.window(kNow) == Duration(0); ++waits) wait({microseconds(100)});
  EXPECT_LT(waits, 200);
}

TEST_F(BusyPollTest, StopsPollingForAWhile_AfterASlowYield) {
  wait({microseconds(100)}, 100);
  const Instant back = kNow + BusyPoll::kSlowYield;
  poll_.note_yield(kNow, back);
  EXPECT_EQ(poll_.window(back), Duration(0));
  EXPECT_EQ(poll_.window(back + BusyPoll::kCooldown - microseconds(1)), Duration(0));
  EXPECT_EQ(poll_.window(back + BusyPoll::kCooldown), kMost);
}

TEST_F(BusyPollTest, KeepsPolling_AfterAQuickYield) {
  wait({microseconds(100)}, 100);
  poll_.note_yield(kNow, kNow + BusyPoll::kSlowYield - microseconds(1));
  EXPECT_EQ(poll_.window(kNow + BusyPoll::kSlowYield), kMost);
}

TEST_F(BusyPollTest, Cooldown_Grows_WhileContentionLasts) {
  wait({microseconds(100)}, 100);
  Instant now = kNow;
  Duration slept{0};
  for (int i = 0; i < 20; ++i) {
    poll_.note_yield(now, now + BusyPoll::kSlowYield);
    const Instant back = now + BusyPoll::kSlowYield;
    for (now = back; poll_.window(now) == Duration(0);) now += milliseconds(1);
    EXPECT_GE(now - back, slept);
    slept = now - back;
  }
  EXPECT_EQ(slept, BusyPoll::kCooldownMax);
  // The backoff resets after a quiet period.
  now += seconds(6);
  poll_.note_yield(now, now + BusyPoll::kSlowYield);
  EXPECT_EQ(poll_.window(now + BusyPoll::kSlowYield + BusyPoll::kCooldown), kMost);
}

TEST_F(BusyPollTest, Cooldown_Grows_WhenYieldsTakeLongerThanIt) {
  wait({microseconds(100)}, 100);
  const Instant back = kNow + 3 * BusyPoll::kCooldown;
  poll_.note_yield(kNow, back);
  const Instant again = back + BusyPoll::kCooldown;
  poll_.note_yield(again, again + 3 * BusyPoll::kCooldown);
  EXPECT_EQ(poll_.window(again + 5 * BusyPoll::kCooldown - microseconds(1)), Duration(0));
  EXPECT_EQ(poll_.window(again + 5 * BusyPoll::kCooldown), kMost);
}

TEST_F(BusyPollTest, DoesNotPoll_WhenWaitsAreSlightlyTooLong) {
  wait({kMost + microseconds(100)}, 1000);
  EXPECT_EQ(poll_.window(kNow), Duration(0));
}

TEST_F(BusyPollTest, ZeroWindow_DisablesPolling) {
  poll_ = BusyPoll();
  wait({microseconds(0)}, 10'000);
  EXPECT_EQ(poll_.window(kNow), Duration(0));
}

class BusyLoopTest : public testing::Test {
 protected:
  // Runs `turns` turns, 50 us apart, and counts those that needed no sleep.
  std::uint64_t found_of(int turns) {
    const std::uint64_t before = loop_.take_stats().found;
    for (int i = 0; i < turns; ++i) {
      loop_.timer().afterDelay(50 * kj::MICROSECONDS).wait(loop_.wait_scope());
    }
    return loop_.take_stats().found - before;
  }

  Loop loop_;
};

TEST_F(BusyLoopTest, Loop_Polls_WhenEnabled) {
  loop_.set_busy_poll(milliseconds(10));
  // Polling does not start at once, nor while this machine is contended.
  EXPECT_TRUE(test::eventually([this] { return found_of(200) > 180; }));
}

TEST_F(BusyLoopTest, Loop_Sleeps_WhenPollingIsDisabled) {
  EXPECT_EQ(found_of(1000), 0u);
}

}  // namespace
}  // namespace coord::rpc
