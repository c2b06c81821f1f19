// The order in which the scheduler serves senders.
#include "service/admission/scheduler.h"

#include <gtest/gtest.h>

#include <list>
#include <string>
#include <utility>
#include <vector>

namespace coord::service {
namespace {

class SchedulerTest : public testing::Test, private Committer {
 protected:
  static constexpr std::size_t kRecordsPerTurn = 1000;

  ~SchedulerTest() noexcept override {}

  // Each estimate takes a whole turn.
  void estimate(std::string name) {
    const std::string& sender = senders_.emplace_back(std::move(name));
    tasks_.push_back(scheduler_.estimate(sender, now() + seconds(60), [this, &sender] {
      served_.push_back(sender);
      return Scheduler::Slice{.records = kRecordsPerTurn};
    }));
  }

  // On a connection of its own.
  void read(std::string sender, Duration timeout = seconds(60)) {
    Flow& flow = flows_.emplace_back();
    flow.sender = std::move(sender);
    tasks_.push_back(scheduler_.read(flow, Lane::kLarge, now() + timeout, [this, &flow](Lane) {
      served_.push_back(flow.sender);
      return Scheduler::Slice{.records = kRecordsPerTurn};
    }));
  }

  void run_turns(int count) {
    for (int turn = 0; turn < count; ++turn) {
      timer_.advanceTo(timer_.now() + kj::MILLISECONDS);
      scope_.poll();
    }
  }

  void cancel_all() {
    while (!tasks_.empty()) tasks_.pop_back();
  }
  std::vector<std::string> warnings() const {
    std::vector<std::string> all;
    stats_.add_warnings(all);
    return all;
  }

  std::vector<std::string> served_;
  RequestStats stats_{{}, [this] { return now(); }};

 private:
  Stamp stamp() override { return {}; }
  kj::Promise<Result<CommandResults>> commit(Bytes, Instant) override { return kj::NEVER_DONE; }
  Instant now() const { return from_kj(timer_.now()); }

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  Scheduler scheduler_{*this, stats_,
                       Clock{.timer = timer_, .now = [this] { return now(); }, .wall_ms = {}},
                       kRecordsPerTurn};
  std::list<std::string> senders_;
  std::list<Flow> flows_;
  std::list<rpc::Task<Status>> tasks_;
};

TEST_F(SchedulerTest, Estimate_OvertakesTheBacklogOfAnotherSender) {
  for (int i = 0; i < 100; ++i) estimate("busy");
  estimate("quiet");
  run_turns(5);
  served_.resize(4);
  EXPECT_EQ(served_, (std::vector<std::string>{"busy", "busy", "busy", "quiet"}));
}

TEST_F(SchedulerTest, Read_OvertakesTheConnectionsOfAnotherSender) {
  for (int i = 0; i < 100; ++i) read("busy");
  read("quiet");
  run_turns(5);
  served_.resize(4);
  EXPECT_EQ(served_.back(), "quiet");
}

TEST_F(SchedulerTest, WaitsThatExpireOrAreCancelled_AreCounted_AndWarnedOfForAMinute) {
  const auto& counts = stats_.causes().at(ErrorCause::kLargeReads);
  for (int i = 0; i < 400; ++i) read("a");
  for (int i = 0; i < 5; ++i) read("a", milliseconds(200));
  run_turns(300);
  EXPECT_EQ(counts.timed_out, 5u);
  EXPECT_TRUE(warnings().empty());
  cancel_all();
  EXPECT_GT(counts.timed_out, 50u);
  ASSERT_EQ(warnings().size(), 1u);
  EXPECT_NE(warnings()[0].find("large_reads"), std::string::npos);
  run_turns(61'000);
  EXPECT_TRUE(warnings().empty());
}

}  // namespace
}  // namespace coord::service
