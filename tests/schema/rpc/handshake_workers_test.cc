// The order and the threads of the steps of handshakes.
#include "schema/rpc/tls/handshake_workers.h"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <algorithm>
#include <functional>
#include <future>
#include <memory>
#include <string>
#include <vector>

namespace coord::rpc {
namespace {

class HandshakeWorkersTest : public testing::Test {
 protected:
  using Handshake = HandshakeWorkers::Handshake;

  ~HandshakeWorkersTest() noexcept override {}

  Handshake& add() {
    return *handshakes_.emplace_back(std::make_unique<Handshake>(workers_, loop_.impl(), [] {}));
  }
  // Gives the thread all the steps that it may have. They wait for `go_`.
  void saturate() {
    while (handshakes_.size() < HandshakeWorkers::kStepsPerThread) {
      steps_.push_back(first_step(add(), [went = went_] { went.wait(); }));
      loop_.wait_scope().poll();
    }
  }
  static Task<void> first_step(Handshake& handshake, std::function<void()> work) {
    co_await handshake.begin();
    co_await handshake.run(std::move(work));
    handshake.await_client(Handshake::Answered::kYes);
  }
  Task<void> first_step(Handshake& handshake, char name) {
    return first_step(handshake, [this, name] { order_ += name; });
  }
  void finish() {
    go_.set_value();
    for (auto& step : steps_) step.wait(loop_.wait_scope());
  }

  Loop loop_;
  std::string order_;
  HandshakeWorkers workers_{loop_.timer(), {}};
  std::promise<void> go_;  // after the workers: its destruction releases them too
  const std::shared_future<void> went_ = go_.get_future();
  std::vector<std::unique_ptr<Handshake>> handshakes_;
  std::vector<kj::Promise<void>> steps_;
};

TEST_F(HandshakeWorkersTest, UnderOverload_BegunHandshakesGoFirst_ThenTheNewest) {
  Handshake begun(workers_, loop_.impl(), [] {});
  first_step(begun, 'B').wait(loop_.wait_scope());
  saturate();
  for (const char name : {'a', 'b', 'c'}) steps_.push_back(first_step(add(), name));
  loop_.wait_scope().poll();
  steps_.push_back(begun.run([this] { order_ += 'B'; }));
  finish();
  EXPECT_EQ(order_, "BBcba");
}

TEST_F(HandshakeWorkersTest, DestroyedHandshake_DropsItsStep_AndFreesItsPlace) {
  saturate();
  steps_.pop_back();
  handshakes_.pop_back();
  auto dropped = first_step(add(), 'x').promise();
  loop_.wait_scope().poll();
  dropped = nullptr;
  handshakes_.pop_back();
  Handshake& next = add();
  EXPECT_TRUE(next.begin().poll(loop_.wait_scope()));
  steps_.push_back(next.run([this] { order_ += 'n'; }));
  finish();
  EXPECT_EQ(order_, "n");
}

TEST_F(HandshakeWorkersTest, Steps_RunAtALowerPriorityThanTheLoop) {
  const int before = ::getpriority(PRIO_PROCESS, 0);
  int in_step = before;
  Handshake& handshake = add();
  handshake.begin().wait(loop_.wait_scope());
  handshake.run([&in_step] { in_step = ::getpriority(PRIO_PROCESS, 0); }).wait(loop_.wait_scope());
  EXPECT_GT(in_step, std::min(before, PRIO_MAX - 2));
  EXPECT_EQ(::getpriority(PRIO_PROCESS, 0), before);
}

}  // namespace
}  // namespace coord::rpc
