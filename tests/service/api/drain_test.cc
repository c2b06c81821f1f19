// Draining and leader priorities, in virtual time.
#include <gtest/gtest.h>

#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

TEST(Drain, WaitsForAForwardedWrite_AndHandsOver) {
  TestCluster cluster(3);
  TestMember& leader = cluster.leader();
  for (std::size_t i = 1; i <= 3; ++i) cluster.member(i).log().held = true;
  auto writing = send_writes(cluster.follower().kv(), {commands::put("k", "v")});
  cluster.run(milliseconds(5));
  auto draining = leader.api().drain.begin(Drain::Until::kStop);
  cluster.run(milliseconds(100));
  EXPECT_FALSE(draining.poll(cluster.scope()));
  for (std::size_t i = 1; i <= 3; ++i) cluster.member(i).log().held = false;
  cluster.wait(kj::mv(draining));
  leader.api().shut_down();
  EXPECT_EQ(cluster.wait(kj::mv(writing)).getResults()[0].getRevision(), 2u);
  EXPECT_NE(leader.node().leader(), leader.id());
}

TEST(Drain, DrainedMember_IsNotElected_WhileAnotherCanBe) {
  TestCluster cluster(3);
  TestMember& drained = cluster.follower();
  cluster.wait(drained.api().drain.begin(Drain::Until::kUndone));
  const std::uint64_t campaigns = drained.node().counts().campaigns;
  for (int i = 0; i < 10; ++i) {
    cluster.isolate(cluster.leader().id());
    cluster.run(seconds(2));
    cluster.heal();
    cluster.run(seconds(2));
  }
  EXPECT_EQ(drained.node().counts().campaigns, campaigns);
}

TEST(Drain, DrainedMember_WithTheLongestLog_IsElectedAndHandsOver) {
  TestCluster cluster(3);
  TestMember& leader = cluster.leader();
  TestMember& drained = cluster.follower();
  TestMember& other = cluster.member(6 - leader.id().value() - drained.id().value());
  cluster.wait(drained.api().drain.begin(Drain::Until::kUndone));
  cluster.isolate(other.id());
  cluster.wait(send_writes(leader.kv(), {commands::put("k", "v")}));
  cluster.heal();
  cluster.isolate(leader.id());
  cluster.run(milliseconds(1500));
  EXPECT_TRUE(other.node().confirmed_leader());
}

class RollingRestart : public testing::Test {
 protected:
  ~RollingRestart() noexcept override {}

  void connect(int clients) {
    for (int i = 0; i < clients; ++i) {
      ClientPeer peer{.address = "test:1"};
      connections_.add(stopping_.api().endpoint.list_connection(peer));
    }
    cluster_.run(seconds(1));
  }
  void restart_other() {
    other_.started = cluster_.now();
    cluster_.run(seconds(1));
  }
  int stop_seconds() {
    const Instant began = cluster_.now();
    cluster_.wait(stopping_.api().drain.begin(Drain::Until::kStop));
    return static_cast<int>((cluster_.now() - began + milliseconds(500)) / seconds(1));
  }

  TestCluster cluster_{3};
  TestMember& stopping_ = cluster_.leader();
  TestMember& other_ = cluster_.follower();
  kj::Vector<kj::Promise<void>> connections_;
};

TEST_F(RollingRestart, Stop_KeepsAFleet_UntilTheRestartedMemberHasRunForFiveSeconds) {
  connect(101);
  restart_other();
  auto stopped = stopping_.api().drain.begin(Drain::Until::kStop);
  cluster_.run(milliseconds(3800));
  EXPECT_FALSE(stopping_.api().leader.is_local());
  EXPECT_FALSE(stopping_.api().drain.sends_clients_away());
  cluster_.run(milliseconds(400));
  EXPECT_TRUE(stopped.poll(cluster_.scope()));
}

TEST_F(RollingRestart, Stop_DoesNotWait_ForFewClientsOrForThoseThatCameLater) {
  connect(100);
  restart_other();
  connect(100);
  EXPECT_EQ(stop_seconds(), 0);
}

TEST_F(RollingRestart, Stop_DoesNotWait_ForAMemberThatStopsToo) {
  connect(101);
  restart_other();
  cluster_.wait(other_.api().drain.begin(Drain::Until::kStop));
  EXPECT_EQ(stop_seconds(), 0);
}

TEST(FitFollowers, AreReportedByTheLeader_OnlyWhileAllOtherVotersServe) {
  TestCluster cluster(3);
  Endpoint& leader = cluster.leader().api().endpoint;
  TestMember& follower = cluster.follower();
  const auto settles_at = [&] {
    cluster.run(seconds(3));
    return leader.term_with_fit_followers().has_value();
  };
  EXPECT_TRUE(settles_at());
  EXPECT_FALSE(follower.api().endpoint.term_with_fit_followers());
  cluster.isolate(follower.id());
  EXPECT_FALSE(settles_at());
  cluster.heal();
  EXPECT_TRUE(settles_at());
  cluster.wait(follower.api().drain.begin(Drain::Until::kUndone));
  EXPECT_FALSE(settles_at());
  follower.api().drain.undo();
  EXPECT_TRUE(settles_at());

  raft::Node& node = cluster.leader().node();
  raft::Configuration smaller = node.status().configuration;
  std::erase(smaller.voters, follower.id());
  smaller.addresses.erase(follower.id());
  ASSERT_TRUE(node.change_configuration(smaller).ok());
  EXPECT_FALSE(settles_at()) << "a client may still have its address";
}

class Priority : public testing::Test {
 protected:
  // Member 3 has the highest.
  TestCluster cluster_{3, {}, {}, [](ApiOptions& options) {
                         options.leader_priority = static_cast<std::uint32_t>(options.self.value());
                       }};
  TestMember& best_ = cluster_.member(3);
};

TEST_F(Priority, LeadershipReturns_AfterATransfer_UnlessTheMemberIsDraining) {
  cluster_.run(seconds(6));
  ASSERT_EQ(&cluster_.leader(), &best_);
  auto request = best_.membership().transferRequest();
  EXPECT_EQ(cluster_.wait(request.send()).getLeader(), 2u);
  cluster_.run(seconds(2));
  EXPECT_NE(&cluster_.leader(), &best_);
  cluster_.run(seconds(6));
  EXPECT_EQ(&cluster_.leader(), &best_);
  cluster_.wait(best_.api().drain.begin(Drain::Until::kUndone));
  const Term term = best_.node().term();
  cluster_.run(seconds(30));
  EXPECT_EQ(cluster_.leader().id(), MemberId(2));
  EXPECT_EQ(best_.node().term(), term);
}

TEST_F(Priority, LeaderThatWasCutOff_RestsAndThenSettles_BeforeItLeadsAgain) {
  cluster_.run(seconds(6));
  for (const bool begins_transfer : {false, true}) {
    ASSERT_EQ(&cluster_.leader(), &best_);
    cluster_.isolate(best_.id());
    cluster_.run(milliseconds(200));
    ASSERT_TRUE(!begins_transfer || best_.node().transfer_leadership(MemberId(2)).ok());
    cluster_.run(seconds(2));
    cluster_.heal();
    cluster_.run(seconds(30));
    EXPECT_NE(&cluster_.leader(), &best_) << begins_transfer;
    cluster_.run(seconds(15));
  }
  EXPECT_EQ(&cluster_.leader(), &best_);
}

TEST_F(Priority, UnstableMember_StopsGettingLeadership) {
  int led = 0;
  for (int i = 0; i < 12; ++i) {
    cluster_.run(seconds(6));
    if (&cluster_.leader() == &best_) {
      if (i >= 8) ++led;
      cluster_.wait(best_.membership().transferRequest().send());  // so that it does not rest
    }
    cluster_.isolate(best_.id());
    cluster_.run(seconds(2));
    cluster_.heal();
  }
  EXPECT_EQ(led, 0);
}

}  // namespace
}  // namespace coord::service
