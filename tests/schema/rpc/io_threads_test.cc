// Tests what is particular to a relayed stream: credit, the accounting of output, and threads that
// stall. stream_test.cc and tls_test.cc run their ordinary cases over a relay too.
#include "schema/rpc/threads/io_threads.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <kj/debug.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "schema/rpc/loop_impl.h"
#include "schema/rpc/net/acceptor.h"
#include "schema/rpc/net/stream.h"
#include "tests/schema/rpc/accounts.h"
#include "tests/schema/rpc/frozen_thread.h"

namespace coord::rpc {
namespace {

class IoThreadsTest : public testing::Test {
 protected:
  // A relayed stream, and the blocking socket at its other end.
  struct Link {
    kj::Own<kj::AsyncIoStream> own;
    kj::AutoCloseFd peer;

    Stream& stream() { return dynamic_cast<Stream&>(*own); }
    void post(std::string_view text) {
      const auto piece = kj::arrayPtr(text.data(), text.size()).asBytes();
      ASSERT_TRUE(stream().post(kj::arrayPtr(&piece, 1), true) == nullptr);
    }
    // Returns what the kernel has taken.
    std::size_t send(std::size_t bytes) {
      return static_cast<std::size_t>(
          ::send(peer, std::string(bytes, 'x').data(), bytes, MSG_DONTWAIT));
    }
    std::string read_to_end() {
      std::string text;
      std::string piece(limits::kMiB, '?');
      while (const auto got = std::max<ssize_t>(::read(peer, piece.data(), piece.size()), 0)) {
        text.append(piece, 0, static_cast<std::size_t>(got));
      }
      return text;
    }
  };

  ~IoThreadsTest() noexcept override {}

  Link pair() {
    int ends[2];
    CHECK_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
    ::fcntl(ends[0], F_SETFL, O_NONBLOCK);
    return {adopt_socket(loop_.impl(), ends[0], AF_UNIX), kj::AutoCloseFd(ends[1])};
  }
  Link& connect() {
    Link& link = links_.emplace_back(pair());
    EXPECT_TRUE(threads_->take(*link.own));
    return link;
  }
  IoThread& thread(std::size_t index = 0) { return *threads_->all().at(index); }
  // Afterwards the threads have carried out all orders, and their reports have arrived.
  void settle() { threads_->await_input().wait(scope()); }
  void pause(Duration time) { loop_.timer().afterDelay(to_kj(time)).wait(scope()); }
  template <class Condition>
  void run_until(Condition condition) {
    for (int i = 0; i < 30'000 && !condition(); ++i) pause(milliseconds(1));
    ASSERT_TRUE(condition());
  }
  kj::WaitScope& scope() { return loop_.wait_scope(); }

  Loop loop_;
  std::optional<IoThreads> threads_{std::in_place, loop_, 1};
  std::deque<Link> links_;
};

// ---- Input

TEST_F(IoThreadsTest, StreamThatIsNotRead_GetsOneRecord_AndKnowsWhatElseWaits) {
  Link& link = connect();
  const std::size_t sent = link.send(100'000);
  for (int i = 0; i < 3; ++i) settle();
  EXPECT_EQ(link.stream().unread_bytes(), sent);
  ASSERT_TRUE(link.stream().fill().wait(scope()));
  EXPECT_EQ(link.stream().buffered().size(), TlsSession::kRecordBytes);
}

TEST_F(IoThreadsTest, LargeCredit_IsCharged_UntilItsInputIsConsumed) {
  Link& link = connect();
  std::size_t charged = 0;
  link.stream().measure(std::make_unique<test::BoundlessAccount>(&charged));
  const std::size_t rest = link.send(100'000) - TlsSession::kRecordBytes;
  ASSERT_TRUE(link.stream().fill().wait(scope()));
  link.stream().consume(TlsSession::kRecordBytes);
  EXPECT_EQ(charged, 0u);
  auto filling = link.stream().fill();
  EXPECT_GE(charged, rest);
  ASSERT_TRUE(filling.wait(scope()));
  link.stream().consume(link.stream().buffered().size());
  EXPECT_EQ(charged, 0u);
}

TEST_F(IoThreadsTest, LargeCredit_IsNotKept_ForALaterBurst) {
  Link& link = connect();
  char byte = 0;
  thread().order(1, relay::Credit{kStreamReadBuffer});
  settle();
  link.send(1);
  link.own->read(&byte, 1).wait(scope());
  settle();
  link.send(100'000);
  for (int i = 0; i < 3; ++i) settle();
  ASSERT_TRUE(link.stream().fill().wait(scope()));
  EXPECT_EQ(link.stream().buffered().size(), TlsSession::kRecordBytes);
}

TEST_F(IoThreadsTest, PeersClose_IsKnownAtOnce_BehindUnreadInput) {
  Link& link = connect();
  link.send(100'000);
  settle();
  const test::FrozenThread frozen(thread());
  EXPECT_FALSE(link.stream().has_peer_closed());
  ::shutdown(link.peer, SHUT_WR);
  EXPECT_TRUE(link.stream().has_peer_closed());
}

TEST_F(IoThreadsTest, LightClient_OvertakesBusyOnes) {
  constexpr std::size_t kBusy = 200;
  std::vector<std::size_t> order;
  std::vector<kj::Promise<void>> reads;
  for (std::size_t i = 0; i <= kBusy; ++i) {
    Stream& stream = connect().stream();
    stream.measure(std::make_unique<test::BoundlessAccount>());
    auto reading = stream.fill().then([&order, i](bool) { order.push_back(i); });
    reads.push_back(reading.eagerlyEvaluate(nullptr));
  }
  settle();
  {
    const test::FrozenThread frozen(thread());
    for (std::size_t i = 0; i <= kBusy; ++i) links_[i].send(i == kBusy ? 1 : 20'000);
  }
  reads.back().wait(scope());
  EXPECT_LT(order.size(), kBusy / 2);
}

// ---- Output

TEST_F(IoThreadsTest, Output_IsUnsent_UntilTheKernelHasIt) {
  Link& link = connect();
  std::size_t charged = 0;
  link.stream().measure(std::make_unique<test::BoundlessAccount>(&charged));
  {
    const test::FrozenThread frozen(thread());
    link.post(std::string(20'000, 'x'));
    EXPECT_FALSE(link.stream().drained(0).poll(scope()));
    EXPECT_EQ(link.stream().queued_bytes(), 0u);
    EXPECT_EQ(link.stream().sent_bytes(), 0u);
    EXPECT_EQ(charged, 20'000u);
  }
  link.stream().drained(0).wait(scope());
  EXPECT_EQ(link.stream().sent_bytes(), 20'000u);
  EXPECT_EQ(charged, 0u);
}

TEST_F(IoThreadsTest, OutputForAPeerThatDoesNotRead_StaysOnTheLoop) {
  Link& link = connect();
  link.post(std::string(3 * limits::kMiB, 'x'));
  for (int i = 0; i < 5; ++i) settle();
  Stream& stream = link.stream();
  EXPECT_LE(stream.unsent_bytes() - stream.queued_bytes(), relay::kOutputBytesMax);
  EXPECT_EQ(stream.unsent_bytes() + stream.sent_bytes(), 3 * limits::kMiB);
  EXPECT_GT(stream.sent_bytes(), 0u);
}

TEST_F(IoThreadsTest, SmallOutput_OvertakesLargeOnes) {
  for (int i = 0; i < 10; ++i) connect();
  settle();
  std::optional<test::FrozenThread> frozen(std::in_place, thread());
  std::vector<std::size_t> order;
  std::vector<kj::Promise<void>> writes;
  for (std::size_t i = 0; i < links_.size(); ++i) {
    links_[i].post(std::string(i + 1 < links_.size() ? 20'000 : 1, 'x'));
    auto writing = links_[i].stream().drained(0).then([&order, i] { order.push_back(i); });
    writes.push_back(writing.eagerlyEvaluate(nullptr));
  }
  scope().poll();
  frozen.reset();
  for (kj::Promise<void>& writing : writes) writing.wait(scope());
  EXPECT_THAT(order, testing::ElementsAre(9, 0, 1, 2, 3, 4, 5, 6, 7, 8));
}

TEST_F(IoThreadsTest, Eviction_DropsTheThreadsOutputToo) {
  Link& link = connect();
  link.post(std::string(3 * limits::kMiB, 'x'));
  for (int i = 0; i < 5; ++i) settle();
  const std::uint64_t sent = link.stream().sent_bytes();
  link.stream().evict();
  EXPECT_EQ(link.stream().unsent_bytes(), 0u);
  settle();
  std::string buffer(sent, '?');
  ASSERT_EQ(::recv(link.peer, buffer.data(), sent, MSG_WAITALL), static_cast<ssize_t>(sent));
  settle();
  EXPECT_EQ(::recv(link.peer, buffer.data(), sent, MSG_DONTWAIT), -1);
}

TEST_F(IoThreadsTest, Stop_SendsTheLastOutput_WithoutATurnOfTheLoop) {
  const std::vector<std::string> texts = {"small", std::string(50'000, 'x')};
  for (const std::string& text : texts) {
    connect().post(text);
    links_.back().own = nullptr;
  }
  threads_.reset();
  for (std::size_t i = 0; i < texts.size(); ++i) EXPECT_EQ(links_[i].read_to_end(), texts[i]);
}

// ---- Threads

TEST_F(IoThreadsTest, Connection_GoesToTheThreadWithTheFewest) {
  threads_.emplace(loop_, 2);
  for (int i = 0; i < 4; ++i) connect();
  for (const std::size_t i : {1, 3}) links_[i].own = nullptr;
  connect();
  connect();
  EXPECT_EQ(thread(0).connections(), 2u);
  EXPECT_EQ(thread(1).connections(), 2u);
}

TEST_F(IoThreadsTest, Fence_ResolvesBehindTheInputOfEveryThread) {
  threads_.emplace(loop_, 2);
  connect();
  connect();
  for (std::size_t round = 1; round <= 200; ++round) {
    for (Link& link : links_) link.send(1);
    settle();
    for (Link& link : links_) ASSERT_EQ(link.stream().unread_bytes(), round);
  }
}

TEST_F(IoThreadsTest, StalledThread_HoldsTheFence_AndThenGetsTimeForItsBacklog) {
  threads_.emplace(loop_, 2);
  Link& link = connect();
  settle();
  std::optional<test::FrozenThread> frozen(std::in_place, thread(0));
  kj::Promise<void> fence = threads_->await_input();
  run_until([&] { return threads_->stall() >= milliseconds(600); });
  EXPECT_FALSE(fence.poll(scope()));
  EXPECT_TRUE(link.stream().is_input_late());
  connect();
  connect();
  EXPECT_EQ(thread(0).connections(), 1u);

  const Instant resumed = Loop::clock();
  frozen.reset();
  fence.wait(scope());
  EXPECT_GE(Loop::clock() - resumed, milliseconds(600));
  run_until([&] { return !link.stream().is_input_late() && threads_->stall() == Duration(0); });
}

TEST_F(IoThreadsTest, StalledThreadsDescriptors_CountTowardsTheLimitOnConnections) {
  constexpr std::size_t kLimit = 40;
  Acceptor acceptor(loop_.timer(),
                    {.connections_max = kLimit, .unclosed = [&] { return threads_->unclosed(); }},
                    [](Arrival) -> kj::Promise<void> { return kj::NEVER_DONE; });
  for (std::size_t i = 0; i < kLimit; ++i) connect();
  settle();
  std::optional<test::FrozenThread> frozen(std::in_place, thread());
  links_.clear();
  auto listener = listen(loop_, "127.0.0.1:0");
  auto address = loop_.network().parseAddress("127.0.0.1", listener->port).wait(scope());
  const auto listening = acceptor.listen(kj::mv(listener->receiver)).eagerlyEvaluate(nullptr);
  const auto client = address->connect().wait(scope());
  pause(milliseconds(20));
  EXPECT_EQ(acceptor.stats().accepted, 0u);

  frozen.reset();
  run_until([&] { return acceptor.connections() == 1; });
  EXPECT_EQ(acceptor.stats().refused, 0u);
}

TEST_F(IoThreadsTest, StalledThreadsConnections_CanBeEndedWithoutIt) {
  threads_.emplace(loop_, 2);
  for (int i = 0; i < 100; ++i) connect();
  settle();
  const test::FrozenThread frozen(thread(0));
  run_until(
      [&] { return thread(0).stall() >= milliseconds(600) && thread(1).stall() == Duration(0); });
  threads_->abandon_stalled();
  for (std::size_t i = 0; i < links_.size(); i += 2) {
    EXPECT_THROW(links_[i].stream().fill().wait(scope()), kj::Exception);
    EXPECT_EQ(links_[i].read_to_end(), "");
  }
  links_[1].send(1);
  EXPECT_TRUE(links_[1].stream().fill().wait(scope()));
}

}  // namespace
}  // namespace coord::rpc
