#include "schema/rpc/sync.h"

#include <gtest/gtest.h>

#include <optional>

namespace coord::rpc {
namespace {

class SignalTest : public testing::Test {
 protected:
  ~SignalTest() noexcept override {}

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  std::optional<Signal> signal_{std::in_place};
};

TEST_F(SignalTest, Wait_EndsOnlyByALaterNotification_AndThenOutlivesTheSignal) {
  signal_->notify();
  auto waiting = signal_->wait();
  EXPECT_FALSE(waiting.poll(scope_));
  signal_->notify();
  signal_.reset();
  EXPECT_NO_THROW(waiting.wait(scope_));
}

TEST_F(SignalTest, Wait_Fails_WhenAnotherBeginsOrTheSignalEnds) {
  auto first = signal_->wait();
  auto second = signal_->wait();
  EXPECT_THROW(first.wait(scope_), kj::Exception);
  EXPECT_FALSE(second.poll(scope_));
  signal_.reset();
  EXPECT_THROW(second.wait(scope_), kj::Exception);
}

TEST_F(SignalTest, DroppedWait_LeavesTheNextOneAlone) {
  auto waiting = signal_->wait();
  waiting = nullptr;
  signal_->notify();
  waiting = signal_->wait();
  signal_->notify();
  waiting = signal_->wait();
  EXPECT_FALSE(waiting.poll(scope_));
  signal_->notify();
  EXPECT_TRUE(waiting.poll(scope_));
}

TEST(NextTick, IsTheNextMultiple_AndNeverNow) {
  const auto at = [](int ms) { return to_kj(Instant(milliseconds(ms))); };
  for (const int now_ms : {250, 251, 499}) {
    EXPECT_TRUE(next_tick(at(now_ms), 250 * kj::MILLISECONDS) == at(500)) << now_ms;
  }
}

}  // namespace
}  // namespace coord::rpc
