#include "service/frontend/request_queue.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "service/frontend/memory_budget.h"

namespace coord::frontend {
namespace {

class Turns : public ::testing::Test {
 protected:
  ~Turns() noexcept override {}

  void ask(int count, std::string_view protocol = "a", std::size_t bytes = limits::kMiB) {
    for (int i = 0; i < count; ++i) {
      senders_.emplace_back(budget_.requests(), protocol, holder_, granted_, [this] { ++evicted_; })
          .admit({.bytes = bytes, .received = 20'000});
    }
  }
  // A character for each sender: '.' if it waits.
  std::string waiting() const {
    std::string all;
    for (const auto& sender : senders_) all += sender.is_waiting() ? '.' : 'x';
    return all;
  }
  void run(int ms, int step_ms = 100) {
    for (scope_.poll(); ms > 0; ms -= step_ms) {
      timer_.advanceTo(timer_.now() + step_ms * kj::MILLISECONDS);
      scope_.poll();
    }
  }

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  MemoryBudget budget_{timer_, 40 * limits::kMiB};
  service::PoolHolderPtr holder_;
  rpc::Signal granted_;
  std::deque<RequestQueue::Sender> senders_;
  int evicted_ = 0;
};

TEST_F(Turns, Request_OvertakesTheQueueOfAnotherClient) {
  ask(14);
  holder_ = budget_.add_connection({});
  holder_->sender = "quiet";
  ask(1);
  senders_[0].finish();
  senders_[1].finish();
  EXPECT_EQ(waiting(), "xxxxxxxxx.....x");
}

TEST_F(Turns, Window_OpensInOrder_WhenRequestsAreAnsweredOrWaitForLong) {
  ask(11);
  std::deque<RequestQueue::Turn> served;
  while (served.size() < 8) served.push_back(senders_[served.size()].finish());
  run(1900);
  EXPECT_EQ(waiting(), "xxxxxxxx...");
  served.pop_back();
  EXPECT_EQ(waiting(), "xxxxxxxxx..");
  run(100);
  EXPECT_EQ(waiting(), "xxxxxxxxxxx");
}

TEST_F(Turns, SlowSenders_KeepTheirMemory_ButBlockNoOtherLane) {
  ask(12);
  for (std::size_t second = 1; second < 10; ++second) {
    for (auto& sender : senders_) sender.admit({limits::kMiB, second * 20'000});
    run(1000);
  }
  ask(2, "b");
  ask(1, "a", 7 * limits::kMiB);
  EXPECT_EQ(waiting(), "xxxxxxxxxx..x.x");
  EXPECT_EQ(evicted_, 0);
}

TEST_F(Turns, StalledSenders_AreEvictedOnlyForOthers_AndTheNewestGetAllTurnsButOne) {
  ask(10);
  run(10'000);
  EXPECT_EQ(evicted_, 0);
  ask(12);
  run(100);
  EXPECT_EQ(evicted_, 10);
  EXPECT_EQ(waiting().substr(10), "x....xxxxxxx");
  senders_.back().finish();
  EXPECT_EQ(waiting().substr(10), "x...xxxxxxxx");
  senders_[10].finish();
  EXPECT_EQ(waiting().substr(10), "xx..xxxxxxxx");
}

TEST_F(Turns, PauseOfTheMember_EvictsNobody) {
  ask(12);
  run(500);
  run(10'000, 10'000);
  EXPECT_EQ(evicted_, 0);
}

TEST_F(Turns, SmallRequests_NeedOneOnlyWhenMemoryIsShort_AndRenewalsNever) {
  EXPECT_FALSE(budget_.requests().needs_turn(MemoryBudget::kSmallBytes));
  MemoryBudget::Share others(budget_);
  others.hold(30 * limits::kMiB);
  EXPECT_TRUE(budget_.requests().needs_turn(2000));
  EXPECT_FALSE(budget_.requests().needs_turn(200));
}

}  // namespace
}  // namespace coord::frontend
