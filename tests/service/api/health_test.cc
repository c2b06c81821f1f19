// Health by results: what a cluster reports and does when its writes do not commit.
#include <gtest/gtest.h>

#include <algorithm>

#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

class HealthByResults : public ::testing::Test {
 protected:
  bool commits(TestMember& member, std::size_t bytes = 1) {
    const std::string value(bytes, 'v');
    return !cluster_.wait(send_writes(member.kv(), {commands::put("k", value)}, 100)).hasFailure();
  }
  bool is_healthy(TestMember& member) {
    return cluster_.wait(member.cluster().healthRequest().send()).getHealthy();
  }
  auto events_of(const std::string& kind) {
    return std::ranges::count(follower_.api().events.events(), kind, &ClusterEvent::kind);
  }
  void hold_logs(bool held) {
    for (std::size_t i = 1; i <= 3; ++i) cluster_.member(i).log().held = held;
  }
  void hold_back_appends() {
    cluster_.drops = [this](const raft::Message& message) {
      return message.from == leader_.id() &&
             std::holds_alternative<raft::AppendRequest>(message.body);
    };
  }
  // As the transport does when it closes a silent connection.
  void report_lost_appends() {
    for (const auto& [id, peer] : leader_.node().status().peers)
      leader_.node().peer_unreachable(id);
  }
  // At both followers.
  void fail_forwards(ErrorCode code) {
    const auto local = []() -> rpc::Task<Status> { co_return Status::success(); };
    const auto remote = [code](schema::Forward::Client) -> rpc::Task<Status> {
      co_return make_error(code, "failed");
    };
    for (std::size_t i = 1; i <= 3; ++i) {
      auto call = cluster_.member(i).api().forwarder.run_on_leader(
          cluster_.now() + seconds(1), Forwarding::kAllowed, local, remote);
      static_cast<void>(cluster_.wait(std::move(call).promise()));
    }
  }
  bool leader_stayed() {
    return leader_.node().confirmed_leader() && leader_.node().term() == term_;
  }

  TestCluster cluster_{3};
  TestMember& leader_ = cluster_.leader();
  TestMember& follower_ = cluster_.follower();
  const Term term_ = leader_.node().term();
};

TEST_F(HealthByResults, HungDisks_AreReportedAtEveryMember_AndTheLeaderStays) {
  hold_logs(true);
  ASSERT_FALSE(commits(leader_));
  report_lost_appends();
  cluster_.run(seconds(3));
  EXPECT_TRUE(is_healthy(leader_));
  cluster_.run(seconds(4));
  EXPECT_FALSE(is_healthy(leader_));
  EXPECT_FALSE(is_healthy(follower_));
  const auto progress = cluster_.wait(leader_.membership().progressRequest().send());
  EXPECT_FALSE(
      progress.getMembers()[static_cast<unsigned>(leader_.id().value() - 1)].getCaughtUp());
  EXPECT_EQ(events_of(event_kind::kNoCommits), 1);

  hold_logs(false);
  cluster_.run(seconds(1));
  EXPECT_TRUE(is_healthy(follower_));
  EXPECT_EQ(events_of(event_kind::kCommits), 1);
  EXPECT_TRUE(leader_stayed());
}

TEST_F(HealthByResults, LeaderWhoseEntriesAreLost_GivesWay_AlthoughItsHeartbeatsPass) {
  hold_back_appends();
  ASSERT_FALSE(commits(leader_));
  report_lost_appends();
  cluster_.run(milliseconds(4500));
  EXPECT_TRUE(commits(follower_));
}

TEST_F(HealthByResults, LargeEntryOnASlowLink_GetsMoreTime_AndCostsNoLeader) {
  hold_back_appends();
  ASSERT_FALSE(commits(leader_, 1'000'000));
  cluster_.run(milliseconds(5600));
  EXPECT_TRUE(is_healthy(leader_));
  cluster_.run(seconds(10));
  EXPECT_TRUE(leader_stayed());
}

TEST_F(HealthByResults, Forwards_DeposeTheLeader_OnlyIfTheirConnectionsBreakRepeatedly) {
  using enum ErrorCode;
  for (const ErrorCode code :
       {kDeadlineExceeded, kOverloaded, kDeadlineExceeded, kConnectionLost}) {
    fail_forwards(code);
    fail_forwards(code);
    cluster_.run(seconds(2));
  }
  EXPECT_TRUE(leader_stayed());
  follower_.node().peer_closed(leader_.id());
  cluster_.run(milliseconds(200));
  fail_forwards(kConnectionLost);
  cluster_.run(seconds(2));
  EXPECT_NE(cluster_.leader().id(), leader_.id());
}

TEST_F(HealthByResults, HungMember_IsNotFitAgain_WhenTheOthersHangToo) {
  follower_.log().held = true;
  ASSERT_TRUE(commits(leader_));
  cluster_.run(seconds(3));
  ASSERT_EQ(events_of(event_kind::kUnfit), 1);
  hold_logs(true);
  ASSERT_FALSE(commits(leader_));
  cluster_.run(seconds(10));
  EXPECT_EQ(events_of(event_kind::kFit), 0);
}

}  // namespace
}  // namespace coord::service
