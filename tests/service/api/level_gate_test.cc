// The rise to the newest feature level, and peers that do not support it.
#include "service/health/level_gate.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

using testing::HasSubstr;

auto send_put(TestMember& member) {
  return send_writes(member.kv(), {commands::put("k", "v")});
}

TEST(NewCluster, WithFourOfFiveFounders_ServesItsFirstWritesAtOnce_InOrder) {
  TestCluster cluster(5);
  cluster.isolate(MemberId(5));
  while (cluster.member(1).node().leader().is_zero()) cluster.step();
  const Instant elected = cluster.now();
  TestMember& follower = cluster.member(cluster.member(1).api().leader.is_local() ? 2 : 1);
  auto first = send_put(follower);
  cluster.run(milliseconds(3));
  EXPECT_EQ(cluster.wait(send_put(follower)).getResults()[0].getRevision(), 3u);
  EXPECT_EQ(cluster.wait(kj::mv(first)).getResults()[0].getRevision(), 2u);
  EXPECT_LT(cluster.now() - elected, milliseconds(20));
  EXPECT_EQ(cluster.leader().state().level(), kFeatureLevel);
}

class Levels : public testing::Test {
 protected:
  std::uint64_t write(TestMember& member) {
    return cluster_.wait(send_put(member)).getResults()[0].getRevision();
  }
  std::string warnings(TestMember& member) {
    const auto answer = cluster_.wait(member.cluster().statusRequest().send());
    std::string all;
    for (const auto warning : answer.getStatus().getWarnings()) all += warning.cStr();
    return all;
  }
  auto upgrade(TestMember& member, schema::UpgradeStep step) {
    auto request = member.maintenance().upgradeRequest();
    request.setStep(step);
    return cluster_.wait(request.send());
  }
  // Returns the successor, as soon as it leads.
  TestMember& hand_over(TestMember& leader) {
    TestMember& next = cluster_.follower();
    EXPECT_TRUE(leader.node().transfer_leadership(next.id()).ok());
    while (!next.api().leader.is_local()) cluster_.step();
    return next;
  }

  TestCluster cluster_{3};
};

TEST_F(Levels, Follower_Serves_UnderALeaderThatLeavesTheLevelLow) {
  cluster_.leader_without_gate();
  TestMember& follower = cluster_.follower();
  EXPECT_EQ(write(follower), 1u);
  EXPECT_TRUE(cluster_.wait(follower.api().read_index(seconds(1)).promise()).ok());
  cluster_.run(seconds(3));
  EXPECT_EQ(follower.state().level(), 1);
}

TEST_F(Levels, Leader_ProposesAndConfirmsNothingElse_UntilTheRiseIsApplied) {
  TestMember& old = cluster_.leader_without_gate();
  cluster_.wait(send_writes(old.kv(), {commands::grant(7, {.ttl_ms = 1000})}));
  write(old);
  TestMember& leader = hand_over(old);
  int proposals = 0;
  leader.observes_proposals = [&](const Bytes&) {
    ++proposals;
    cluster_.stall_disks();
  };
  auto own_write = send_put(leader);
  auto forwarded = send_put(old);
  auto own_read = leader.api().read_index(seconds(5)).promise();
  auto other_read = old.api().read_index(seconds(5)).promise();
  auto finishing = leader.maintenance().upgradeRequest();
  finishing.setStep(schema::UpgradeStep::FINISH);
  auto finished = finishing.send();
  cluster_.run(seconds(2));
  EXPECT_EQ(proposals, 1);
  EXPECT_FALSE(own_read.poll(cluster_.scope()));
  EXPECT_FALSE(other_read.poll(cluster_.scope()));

  leader.observes_proposals = nullptr;
  cluster_.stall_disks(false);
  EXPECT_TRUE(cluster_.wait(kj::mv(other_read)).ok());
  EXPECT_GE(old.state().level(), kServingLevel);
  EXPECT_TRUE(cluster_.wait(kj::mv(own_read)).ok());
  EXPECT_EQ(verdict_of_call(cluster_.wait(kj::mv(own_write))), "ok");
  EXPECT_EQ(verdict_of_call(cluster_.wait(kj::mv(forwarded))), "ok");
  EXPECT_EQ(cluster_.wait(kj::mv(finished)).getLevel(), kFeatureLevel);
  EXPECT_EQ(leader.state().lease_count(), 1u);
  cluster_.run(seconds(10));
  EXPECT_EQ(leader.state().lease_count(), 0u) << "the upkeep has begun";
}

TEST_F(Levels, Rise_IsBlockedByNeitherFullDisksNorAStoredHold) {
  TestMember& old = cluster_.leader_without_gate();
  for (const Bytes& command : {encode_raise_level(4, {}), encode_setting("upgrade-hold", "on", {})})
    ASSERT_TRUE(cluster_.wait(old.applier().commit(command, cluster_.now() + seconds(1))).ok());
  for (std::size_t i = 1; i <= 3; ++i)
    cluster_.member(i).space_status = {.amount = SpaceStatus::Amount::kNone, .reason = "full"};
  cluster_.run(seconds(1));
  TestMember& leader = hand_over(old);
  cluster_.run(milliseconds(100));
  EXPECT_EQ(leader.state().level(), kServingLevel);
  EXPECT_TRUE(leader.state().settings().contains(kUpgradeHoldSetting));
  EXPECT_EQ(verdict_of_call(upgrade(old, schema::UpgradeStep::HOLD)), "unsupported");
  EXPECT_EQ(upgrade(old, schema::UpgradeStep::FINISH).getOldestVersion(), "0.10");
}

TEST_F(Levels, NewCluster_WithAFounderOfThePreviousRelease_KeepsItsLevel) {
  cluster_.report_level(MemberId(3), kServingLevel);
  cluster_.member(3).api().leader.open();
  cluster_.isolate(MemberId(3));
  TestMember& leader = cluster_.candidate();
  cluster_.heal();
  write(leader);
  cluster_.run(seconds(3));
  EXPECT_EQ(cluster_.member(3).state().level(), kServingLevel);
  EXPECT_EQ(warnings(leader), "");
}

TEST_F(Levels, Upgrade_FinishesOnlyOnRequest_AndWithEveryMember) {
  write(cluster_.leader_without_gate());
  TestMember& leader = hand_over(cluster_.leader());
  TestMember& other = cluster_.follower();
  cluster_.run(seconds(10));
  const auto refusal = [&] {
    const auto answer = upgrade(leader, schema::UpgradeStep::FINISH);
    EXPECT_EQ(leader.state().level(), kServingLevel);
    return std::string(answer.getFailure().getMessage().cStr());
  };
  // Both happen after the last regular poll.
  cluster_.report_level(other.id(), kServingLevel);
  EXPECT_THAT(refusal(), HasSubstr("runs version 0.9"));
  EXPECT_EQ(warnings(leader), "");
  cluster_.report_level(other.id(), kFeatureLevel);
  cluster_.run(seconds(1));
  cluster_.isolate(other.id());
  EXPECT_THAT(refusal(), HasSubstr("does not answer"));
  cluster_.heal();
  cluster_.run(seconds(2));
  for (int i = 0; i < 2; ++i)
    EXPECT_EQ(verdict_of_call(upgrade(other, schema::UpgradeStep::FINISH)), "ok");
  EXPECT_EQ(other.state().level(), kFeatureLevel);
  cluster_.report_level(other.id(), kServingLevel);
  cluster_.run(seconds(1));
  EXPECT_THAT(leader.api().levels.too_old(), testing::ElementsAre(other.id()));
}

TEST_F(Levels, PreviousRelease_IsNotAdded_FromTheProposalOfTheRiseOn) {
  write(cluster_.leader_without_gate());
  TestMember& leader = hand_over(cluster_.leader());
  write(leader);
  const auto may_join = [&] {
    raft::Identification found;
    found.feature_level = kServingLevel;
    return leader.api().levels.check_newcomer("n4:1", found).ok();
  };
  EXPECT_TRUE(may_join());
  leader.observes_proposals = [&](const Bytes&) { cluster_.stall_disks(); };
  auto finishing = leader.api().levels.finish(cluster_.now() + seconds(5));
  cluster_.run(milliseconds(200));
  EXPECT_EQ(leader.state().level(), kServingLevel);
  EXPECT_FALSE(may_join());
  leader.observes_proposals = nullptr;
}

TEST_F(Levels, OldMember_CountsAsDown_AndIsSentNoRise_UntilItIsUpgraded) {
  TestMember& old = cluster_.member(3);
  cluster_.report_level(old.id(), 8);
  TestMember& leader = cluster_.leader();
  EXPECT_EQ(write(leader), 2u);
  // No report arrives meanwhile.
  cluster_.isolate(old.id());
  cluster_.run(seconds(1));
  cluster_.heal();
  cluster_.run(seconds(3));
  EXPECT_EQ(old.node().status().last.index, Index());
  EXPECT_EQ(leader.down[old.id()],
            "it runs version 0.7 or older, and this cluster needs 0.10 or later");
  EXPECT_THAT(warnings(cluster_.follower()), HasSubstr("too old, and counts as down: member 3"));
  cluster_.report_level(old.id(), kFeatureLevel);
  cluster_.run(seconds(1));
  EXPECT_EQ(old.state().revision(), Revision(2));
  EXPECT_EQ(warnings(leader), "");
}

TEST_F(Levels, NewMember_BesideAnOldMajority_NeitherCampaignsNorFollows) {
  for (const int id : {2, 3}) {
    cluster_.report_level(MemberId(id), 8);
    cluster_.member(id).api().leader.open();
  }
  cluster_.run(seconds(10));
  EXPECT_EQ(cluster_.member(1).node().term(), Term());
  EXPECT_EQ(write(cluster_.leader()), 1u);
}

TEST_F(Levels, Leader_RaisesNothingWithoutReports_AndStepsDown_IfTheyShowAnOldMajority) {
  cluster_.calls_fail = true;
  TestMember& leader = cluster_.candidate();
  cluster_.run(seconds(3));
  ASSERT_TRUE(leader.node().confirmed_leader());
  for (std::size_t i = 1; i <= 3; ++i) {
    if (MemberId(i) == leader.id()) continue;
    cluster_.report_level(MemberId(i), 8);
    cluster_.member(i).api().leader.open();
  }
  cluster_.calls_fail = false;
  EXPECT_EQ(write(cluster_.leader()), 1u);
  cluster_.run(seconds(1));
  EXPECT_FALSE(leader.api().leader.is_local());
  EXPECT_EQ(cluster_.leader().state().level(), 1);
}

TEST_F(Levels, OldServer_IsNotAdded_AndAnOldLearner_CountsAsDownOnlyWhereItIsPolled) {
  TestMember& leader = cluster_.leader();
  TestMember& late = cluster_.add_waiting();
  const auto add = [&] {
    auto request = leader.membership().changeRequest();
    auto member = request.initChange().initAddLearner();
    member.setName("n4");
    member.setPeerAddress(TestCluster::address_of(late.id()));
    return cluster_.wait(request.send());
  };
  cluster_.report_level(late.id(), 7);
  EXPECT_THAT(add().getFailure().getMessage().cStr(), HasSubstr("runs version 0.6"));
  cluster_.report_level(late.id(), kFeatureLevel);
  ASSERT_FALSE(add().hasFailure());
  cluster_.report_level(late.id(), 7);
  cluster_.run(seconds(1));
  EXPECT_THAT(leader.api().levels.too_old(), testing::ElementsAre(late.id()));
  hand_over(leader);
  EXPECT_THAT(leader.api().levels.too_old(), testing::IsEmpty()) << "it would miss the upgrade";
}

TEST_F(Levels, History_IsReadableByKeyAndByTime_AfterARiseFromLevelOne) {
  TestMember& old = cluster_.leader_without_gate();
  write(old);
  TestMember& leader = hand_over(old);
  const auto revision_ago = [&](std::uint64_t ms) {
    auto request = leader.kv().revisionAtRequest();
    request.setTimeMs(ms);
    request.setAgo(true);
    return cluster_.wait(request.send());
  };
  write(leader);
  cluster_.run(seconds(10));
  write(leader);
  EXPECT_EQ(revision_ago(0).getRevision(), 3u);
  EXPECT_EQ(revision_ago(5000).getRevision(), 2u);
  EXPECT_EQ(static_cast<ErrorCode>(revision_ago(1'000'000).getFailure().getCode()),
            ErrorCode::kCompacted);

  auto request = cluster_.follower().kv().historyRequest();
  request.setKey(bytes("k"));
  request.setLimit(2);
  const auto page = cluster_.wait(request.send());
  ASSERT_EQ(page.getVersions().size(), 2u);
  EXPECT_EQ(page.getVersions()[0].getRevision(), 3u);
  EXPECT_NEAR(static_cast<double>(page.getVersions()[0].getTimeMs()) -
                  static_cast<double>(page.getVersions()[1].getTimeMs()),
              10'000, 100);
  request = cluster_.follower().kv().historyRequest();
  request.setKey(bytes("k"));
  request.setCursor(page.getCursor());
  const auto rest = cluster_.wait(request.send());
  ASSERT_EQ(rest.getVersions().size(), 1u);
  EXPECT_EQ(rest.getVersions()[0].getTimeMs(), 0u) << "made at level 1";
  EXPECT_EQ(rest.getCursor().size(), 0u);
}

// The replicated clock continues from where the previous leader left it.
TEST_F(Levels, Clock_CountsTheTimeWithALeader) {
  const auto clock = [&] { return cluster_.leader().state().clock_ms(); };
  write(cluster_.leader());
  const std::uint64_t begun = clock();
  cluster_.run(seconds(10));
  write(cluster_.leader());
  EXPECT_NEAR(static_cast<double>(clock() - begun), 10'000, 100);
  cluster_.isolate(cluster_.leader().id());
  write(cluster_.leader());
  const std::uint64_t after = clock();
  EXPECT_NEAR(static_cast<double>(after - begun), 10'000, 200) << "not from the beginning";
  cluster_.run(seconds(5));
  write(cluster_.leader());
  EXPECT_NEAR(static_cast<double>(clock() - after), 5000, 100);
}

}  // namespace
}  // namespace coord::service
