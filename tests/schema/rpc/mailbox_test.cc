// Tests that posted work runs, in order, and wakes the loop.
#include "schema/rpc/mailbox.h"

#include <gtest/gtest.h>

#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <thread>
#include <vector>

namespace {
std::function<void()> before_wake;
}

// Replaces the C library's function.
extern "C" int eventfd_write(int event, eventfd_t value) {
  if (before_wake) before_wake();
  return ::write(event, &value, sizeof value) == sizeof value ? 0 : -1;
}

namespace coord::rpc {
namespace {

constexpr std::size_t kAll = 1000;

class MailboxTest : public testing::Test {
 protected:
  // Like a loop: sleeps only if the mailbox is empty, and then until work is posted.
  void sleep() {
    if (!mailbox_->begin_sleep()) return;
    io_.run_one();
    mailbox_->end_sleep();
  }

  asio::io_context io_{1};
  std::optional<Mailbox> mailbox_{io_};
};

TEST_F(MailboxTest, Loop_MaySleep_OnlyWhenEmpty) {
  EXPECT_TRUE(mailbox_->empty());
  EXPECT_TRUE(mailbox_->begin_sleep());
  mailbox_->end_sleep();
  mailbox_->post([] {});
  EXPECT_FALSE(mailbox_->empty());
  EXPECT_FALSE(mailbox_->begin_sleep());
  mailbox_->run(kAll);
  EXPECT_TRUE(mailbox_->empty());
  EXPECT_TRUE(mailbox_->begin_sleep());
}

TEST_F(MailboxTest, WorkBeyondTheLimit_StaysInOrder_AndKeepsTheLoopAwake) {
  std::vector<int> ran;
  for (int i = 0; i < 5; ++i) mailbox_->post([&ran, i] { ran.push_back(i); });
  mailbox_->run(3);
  EXPECT_EQ(ran, std::vector<int>({0, 1, 2}));
  EXPECT_FALSE(mailbox_->begin_sleep());
  mailbox_->post([&ran] { ran.push_back(5); });
  mailbox_->run(kAll);
  mailbox_->run(kAll);
  EXPECT_EQ(ran, std::vector<int>({0, 1, 2, 3, 4, 5}));
}

TEST_F(MailboxTest, RepostingWork_RunsOncePerCall) {
  int runs = 0;
  std::function<void()> again = [&] {
    ++runs;
    mailbox_->post(again);
  };
  mailbox_->post(again);
  mailbox_->run(kAll);
  EXPECT_EQ(runs, 1);
}

TEST_F(MailboxTest, EveryPost_WakesTheLoop) {
  constexpr int kPosts = 2000;
  int ran = 0;
  std::atomic<int> seen = 0;
  // Post only after the previous item has run, so that a lost wake-up hangs the test.
  std::thread poster([&] {
    for (int i = 0; i < kPosts; ++i) {
      mailbox_->post([&] { seen = ++ran; });
      while (seen <= i) std::this_thread::yield();
    }
  });
  while (ran < kPosts) {
    sleep();
    mailbox_->run(kAll);
  }
  poster.join();
}

TEST_F(MailboxTest, UnconsumedWakeUps_InterruptOnlyOneSleep) {
  for (int i = 0; i < 3; ++i) {
    ASSERT_TRUE(mailbox_->begin_sleep());
    mailbox_->post([] {});
    mailbox_->end_sleep();
    mailbox_->run(kAll);
  }
  // The last post's wake-up is still pending, once.
  sleep();
  ASSERT_TRUE(mailbox_->begin_sleep());
  EXPECT_EQ(io_.poll(), 0u);
}

TEST_F(MailboxTest, DroppedWork_MayPostMore_WhichIsDroppedToo) {
  struct Chain {
    Mailbox& mailbox;
    std::shared_ptr<int> token;
    int more;
    ~Chain() {
      if (more == 0) return;
      auto next = std::make_shared<Chain>(Chain{mailbox, token, 0});
      next->more = more - 1;
      mailbox.post([next] { ADD_FAILURE() << "ran"; });
    }
  };
  auto token = std::make_shared<int>();
  {
    auto first = std::make_shared<Chain>(Chain{*mailbox_, token, 0});
    first->more = 3;
    mailbox_->post([first] { ADD_FAILURE() << "ran"; });
  }
  mailbox_.reset();
  EXPECT_EQ(token.use_count(), 1);
}

// As when a client is closed: the loop is destroyed once the posted work has run, which may be
// before the poster wakes it.
TEST_F(MailboxTest, Destructor_WaitsForAPosterThatIsAboutToWakeIt) {
  std::atomic<bool> going = false;
  std::atomic<bool> gone = false;
  before_wake = [&] {
    while (!going) std::this_thread::yield();
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
    EXPECT_FALSE(gone);
  };
  ASSERT_TRUE(mailbox_->begin_sleep());
  std::thread poster([this] { mailbox_->post([] {}); });
  // Something else has woken the loop.
  while (mailbox_->empty()) std::this_thread::yield();
  mailbox_->end_sleep();
  mailbox_->run(kAll);
  going = true;
  mailbox_.reset();
  gone = true;
  poster.join();
  before_wake = nullptr;
}

}  // namespace
}  // namespace coord::rpc
