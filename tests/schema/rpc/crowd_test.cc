// Tests the order in which a loop reads when more clients are ready than one turn serves.
#include <gtest/gtest.h>
#include <kj/debug.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cstddef>
#include <deque>
#include <memory>
#include <vector>

#include "schema/rpc/loop.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/net/stream.h"
#include "tests/schema/rpc/accounts.h"

namespace coord::rpc {
namespace {

// The clients send one byte each, and then a member does.
class CrowdTest : public testing::Test {
 protected:
  static constexpr std::size_t kClients = 1500;
  static constexpr std::size_t kMember = kClients;

  ~CrowdTest() noexcept override {}

  void SetUp() override {
    rlimit files{};
    ::getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = std::max<rlim_t>(files.rlim_cur, 4096);
    ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &files), 0);
    for (std::size_t i = 0; i <= kMember; ++i) {
      auto& stream = dynamic_cast<Stream&>(*pipes_.emplace_back(make_pipe(loop_)).ends[0]);
      if (i != kMember) stream.measure(std::make_unique<test::BoundlessAccount>());
      auto reading = stream.fill().then([this, i](bool) { read_.push_back(i); });
      reads_.push_back(reading.eagerlyEvaluate(nullptr));
    }
    loop_.wait_scope().poll();
    for (kj::TwoWayPipe& pipe : pipes_) {
      ASSERT_EQ(::write(pipe.ends[1]->getFd().orDefault(-1), "x", 1), 1);
    }
  }

  void await(std::size_t reader) { reads_[reader].wait(loop_.wait_scope()); }

  Loop loop_;
  std::deque<kj::TwoWayPipe> pipes_;
  std::deque<kj::Promise<void>> reads_;
  std::vector<std::size_t> read_;
};

TEST_F(CrowdTest, Member_IsReadFirst_AndClientsInOrderOfArrival) {
  await(kClients - 1);
  ASSERT_EQ(read_.size(), kClients + 1);
  EXPECT_EQ(read_.front(), kMember);
  EXPECT_TRUE(std::is_sorted(read_.begin() + 1, read_.end()));
}

TEST_F(CrowdTest, Clients_AreSpreadOverTurns) {
  const auto turns_before = loop_.take_stats().turns;
  await(kClients - 1);
  EXPECT_EQ(loop_.take_stats().turns - turns_before, 2u);
}

TEST_F(CrowdTest, WorkOfTheFirstClient_Ends_BeforeTheCrowdIsRead) {
  auto working = reads_[0].then([this] { return kj::evalLast([this] { return read_.size(); }); });
  EXPECT_LT(working.wait(loop_.wait_scope()), 100u);
}

TEST_F(CrowdTest, Hooks_RunOnceForAllClientsOfATurn) {
  await(kMember);
  std::vector<std::size_t> read_at_hook;
  const auto hook = loop_.on_turn_end([&] { read_at_hook.push_back(read_.size()); });
  await(kClients - 1);
  ASSERT_FALSE(read_at_hook.empty());
  EXPECT_GT(read_at_hook.front(), 100u);
}

TEST_F(CrowdTest, TimerThatAStallDelayed_FiresAfterTheClientsInput) {
  auto late = loop_.timer().atTime(loop_.timer().now() - 1 * kj::SECONDS);
  EXPECT_GT(late.then([this] { return read_.size(); }).wait(loop_.wait_scope()), 100u);
}

TEST_F(CrowdTest, Output_LeavesWhileOthersWrite_AndAtMostTwiceInATurn) {
  const auto first = [this]() -> Stream& { return dynamic_cast<Stream&>(*pipes_[0].ends[0]); };
  const auto write_to_all = [this] {
    const kj::ArrayPtr<const kj::byte> pieces[] = {kj::StringPtr("x").asBytes()};
    for (kj::TwoWayPipe& pipe : pipes_) {
      ASSERT_TRUE(dynamic_cast<Stream&>(*pipe.ends[0]).post(pieces, true) == nullptr);
    }
  };
  for (int i = 0; i < 3; ++i) write_to_all();
  EXPECT_EQ(first().sent_bytes(), 1u);
  loop_.wait_scope().poll();
  EXPECT_EQ(first().sent_bytes(), 3u);
}

TEST_F(CrowdTest, Output_OfAClosedStream_IsSkipped) {
  const kj::ArrayPtr<const kj::byte> pieces[] = {kj::StringPtr("x").asBytes()};
  for (std::size_t i = 0; i < 100; ++i) {
    ASSERT_TRUE(dynamic_cast<Stream&>(*pipes_[i].ends[0]).post(pieces, true) == nullptr);
    if (i == 0) pipes_[0].ends[0] = nullptr;
  }
  EXPECT_EQ(dynamic_cast<Stream&>(*pipes_[1].ends[0]).sent_bytes(), 1u);
}

TEST_F(CrowdTest, InputThatTakesSeveralReads_QueuesOnlyOnce) {
  // The first read stops before the end of the input.
  ASSERT_EQ(::shutdown(pipes_[0].ends[1]->getFd().orDefault(-1), SHUT_WR), 0);
  await(0);
  auto& stream = dynamic_cast<Stream&>(*pipes_[0].ends[0]);
  stream.consume(1);
  EXPECT_FALSE(stream.fill().wait(loop_.wait_scope()));
  EXPECT_LT(read_.size(), kClients);
}

TEST_F(CrowdTest, LightClient_OvertakesBusyOnes_AlsoInTheMiddleOfTheirFirstBurst) {
  constexpr std::size_t kLight = 200;
  await(kClients - 1);
  read_.clear();
  for (std::size_t i = 0; i <= kLight; ++i) {
    if (i == kLight) await(0);
    auto& stream = dynamic_cast<Stream&>(*pipes_[i].ends[0]);
    stream.consume(stream.buffered().size());
    reads_[i] =
        stream.fill().then([this, i](bool) { read_.push_back(i); }).eagerlyEvaluate(nullptr);
    const std::vector<char> input(i == kLight ? 1 : 20'000);
    ASSERT_GT(::write(pipes_[i].ends[1]->getFd().orDefault(-1), input.data(), input.size()), 0);
  }
  await(kLight);
  EXPECT_LT(read_.size(), kLight / 2);
}

TEST(LingeringOutput, ThatLeftWithOtherOutput_DoesNotWakeTheLoop) {
  Loop loop;
  kj::TwoWayPipe pipe = make_pipe(loop);
  auto& stream = dynamic_cast<Stream&>(*pipe.ends[0]);
  const kj::ArrayPtr<const kj::byte> pieces[] = {kj::StringPtr("x").asBytes()};
  for (const bool urgent : {false, true}) ASSERT_TRUE(stream.post(pieces, urgent) == nullptr);
  loop.wait_scope().poll();
  const auto turns_before = loop.take_stats().turns;
  loop.timer().afterDelay(200 * kj::MILLISECONDS).wait(loop.wait_scope());
  EXPECT_EQ(loop.take_stats().turns - turns_before, 1u);
}

TEST_F(CrowdTest, QueuedClient_IsSkipped_OnceItIsClosed) {
  constexpr std::size_t kClosed = kClients - 2;
  await(kMember);
  reads_[kClosed] = nullptr;
  pipes_[kClosed].ends[0] = nullptr;
  await(kClients - 1);
  EXPECT_EQ(read_.size(), kClients);
}

}  // namespace
}  // namespace coord::rpc
