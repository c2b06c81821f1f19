// Membership changes (Raft §4).
#include "raft/core/inspect/describe.h"
#include "tests/raft/core/cluster.h"

namespace coord::raft {
namespace {

using Strings = std::vector<std::string>;

// Adds joining members as learners and lets them catch up.
void add_learners(Cluster& cluster, int leader, std::vector<int> learners) {
  Configuration target = cluster.configuration(leader);
  for (const int learner : learners) target.learners.push_back(Cluster::id(learner));
  ASSERT_TRUE(cluster.change(leader, target));
  cluster.run(milliseconds(300));
}

TEST(Membership, ChangeOfVoters_EntersAndLeavesAJointConfiguration) {
  Cluster cluster = with_new_leader();
  const LogId place = cluster.change(1, voters({1, 2})).value();
  EXPECT_EQ(describe(cluster.configuration(1)), "voters 1 2, outgoing 1 2 3");
  EXPECT_LT(cluster.core(1).commit(), place.index) << "in effect when appended";
  cluster.deliver();
  for (const int member : {1, 2, 3}) {
    EXPECT_EQ(describe(cluster.configuration(member)), "voters 1 2") << member;
  }
  EXPECT_EQ(cluster.core(1).commit(), place.index + 1);
}

TEST(Membership, ChangeOfLearnersOnly_NeedsNoJointConfiguration) {
  Cluster cluster = with_new_leader({.joining = 1});
  const LogId place = cluster.change(1, voters({1, 2, 3}, {4})).value();
  EXPECT_EQ(describe(cluster.configuration(1)), "voters 1 2 3, learners 4");
  cluster.run(milliseconds(100));
  EXPECT_EQ(cluster.core(1).status().last, place);
  EXPECT_EQ(cluster.core(4).commit(), place.index);
}

TEST(Membership, FromOneToThree_AndBackToOne_KeepsEverything) {
  Cluster cluster({.members = 1, .joining = 2});
  cluster.run(milliseconds(10));
  cluster.propose(1, "a");
  add_learners(cluster, 1, {2, 3});
  EXPECT_EQ(cluster.commands(3), Strings{"a"});
  ASSERT_TRUE(cluster.change(1, voters({1, 2, 3})));
  cluster.run(milliseconds(100));
  cluster.propose(1, "b");
  cluster.run(milliseconds(100));
  ASSERT_TRUE(cluster.change(1, voters({1})));
  cluster.run(milliseconds(100));
  cluster.propose(1, "c");
  EXPECT_EQ(cluster.commands(1), (Strings{"a", "b", "c"})) << "the quorum is one again";
  EXPECT_EQ(cluster.count<Removed>(2), 1);
  EXPECT_EQ(cluster.count<Removed>(3), 1);
}

TEST(Membership, Learner_ReceivesEntries_ButCountsInNoQuorum) {
  Cluster cluster = with_new_leader({.members = 2, .learners = 2});
  cluster.isolate(2);
  const Index before = cluster.core(1).commit();
  cluster.propose(1, "a");
  cluster.deliver();
  EXPECT_EQ(cluster.core(1).commit(), before) << "one of two voters; learners do not count";
  EXPECT_EQ(cluster.terms(3), cluster.terms(1));
  cluster.run(milliseconds(600));
  EXPECT_NE(cluster.core(1).role(), RoleName::kLeader) << "learners do not count for CheckQuorum";
  EXPECT_EQ(cluster.core(3).deadline(), Instant::max()) << "they do not campaign";
  cluster.run(seconds(5));
  EXPECT_NE(cluster.core(1).role(), RoleName::kLeader) << "nor do they elect one";
}

TEST(Membership, Learner_ForgetsASilentLeader_UntilItsNextMessage) {
  Cluster cluster = with_new_leader({.members = 3, .learners = 1});
  const auto leader_after = [&](Duration time) {
    cluster.run(time);
    cluster.step(4, Tick{});
    return cluster.core(4).leader();
  };
  cluster.isolate(4);
  EXPECT_EQ(leader_after(milliseconds(200)), MemberId(1));
  EXPECT_EQ(leader_after(seconds(5)), MemberId());
  EXPECT_EQ(cluster.core(4).role(), RoleName::kFollower);
  cluster.heal();
  EXPECT_EQ(leader_after(seconds(1)), MemberId(1));
}

TEST(Membership, Learner_ServesReads_AtTheLeadersIndex) {
  Cluster cluster = with_new_leader({.members = 3, .learners = 1});
  const Index place = cluster.propose(1, "a").value().index;
  cluster.deliver();
  cluster.step(4, Read{ReadId(1)});
  cluster.deliver();
  ASSERT_EQ(cluster.reads(4).size(), 1u);
  EXPECT_EQ(std::get<Index>(cluster.reads(4)[0].answer), place);
}

// --- Refusals ------------------------------------------------------------------------------------

TEST(Membership, Change_IsRefused_UntilTheLeaderHasCommittedInItsTerm) {
  Cluster cluster({.members = 3, .core = {}, .fast_disk = false});
  cluster.pass(seconds(2));
  cluster.step(1, Tick{});
  cluster.deliver();
  for (const int member : {1, 2, 3}) cluster.persist(member), cluster.deliver();
  ASSERT_EQ(cluster.core(1).role(), RoleName::kLeader);
  ASSERT_FALSE(cluster.core(1).confirmed());
  EXPECT_FALSE(cluster.change(1, voters({1, 2})));
  EXPECT_EQ(cluster.refusal(1), Refusal::kNotReady);
}

TEST(Membership, SecondChange_IsRefused_UntilTheFirstIsFinished) {
  Cluster cluster = with_new_leader();
  ASSERT_TRUE(cluster.change(1, voters({1, 2})));
  EXPECT_FALSE(cluster.change(1, voters({1, 3})));
  EXPECT_EQ(cluster.refusal(1), Refusal::kChangeInFlight);
  // The joint configuration is committed, the one after it is not.
  for (const int from : {2, 3}) cluster.deliver(1, from), cluster.deliver(from, 1);
  ASSERT_FALSE(cluster.configuration(1).is_joint());
  EXPECT_FALSE(cluster.change(1, voters({1, 3})));
  EXPECT_EQ(cluster.refusal(1), Refusal::kChangeInFlight);
  cluster.deliver();
  EXPECT_TRUE(cluster.change(1, voters({1})));
}

TEST(Membership, Change_IsRefused_WhileThePreviousLeadersChangeIsUnfinished) {
  Cluster cluster = with_new_leader({.members = 4});
  ASSERT_TRUE(cluster.change(1, voters({1, 2, 3})));
  for (const int member : {2, 3, 4}) cluster.deliver(1, member);
  cluster.crash(1);
  for (const int member : {2, 3, 4}) cluster.drop(member, 1);
  while (cluster.core(2).role() != RoleName::kLeader) {
    if (cluster.in_flight().empty()) cluster.fire(2);
    for (const int member : {3, 4}) cluster.deliver(2, member);
    for (const int member : {3, 4}) cluster.deliver(member, 2);
  }
  EXPECT_FALSE(cluster.change(2, voters({2, 3})));
  EXPECT_EQ(cluster.refusal(2), Refusal::kNotReady);
  for (const int member : {3, 4}) cluster.deliver(2, member);
  for (const int member : {3, 4}) cluster.deliver(member, 2);
  ASSERT_EQ(describe(cluster.configuration(2)), "voters 1 2 3") << "left by the new leader";
  EXPECT_FALSE(cluster.change(2, voters({2, 3})));
  EXPECT_EQ(cluster.refusal(2), Refusal::kChangeInFlight);
  cluster.deliver();
  EXPECT_TRUE(cluster.change(2, voters({2, 3})));
}

TEST(Membership, BadConfigurations_AreRefused) {
  Cluster cluster = with_new_leader();
  Configuration joint = voters({1, 2});
  joint.outgoing = {Cluster::id(3)};
  Configuration twice = voters({1, 2}, {2});
  Configuration stranger = voters({1, 2});
  stranger.addresses[Cluster::id(9)] = "a:1";
  for (const Configuration& bad : {Configuration{}, joint, twice, stranger, voters({2, 1}),
                                   voters({0, 1}), voters({1, 1}), voters({1, 2, 3})}) {
    EXPECT_FALSE(cluster.change(1, bad)) << describe(bad);
    EXPECT_EQ(cluster.refusal(1), Refusal::kBadConfiguration) << describe(bad);
  }
  EXPECT_FALSE(cluster.change(2, voters({1, 2})));
  EXPECT_EQ(cluster.refusal(2), Refusal::kNotLeader);
}

TEST(Membership, NewVoter_IsRefused_UnlessItIsALearnerThatHasCaughtUp) {
  Cluster cluster = with_new_leader({.joining = 1});
  EXPECT_FALSE(cluster.change(1, voters({1, 2, 3, 4})));
  EXPECT_EQ(cluster.refusal(1), Refusal::kNotCaughtUp) << "it is no learner";
  cluster.isolate(4);
  ASSERT_TRUE(cluster.change(1, voters({1, 2, 3}, {4})));
  cluster.run(milliseconds(100));
  EXPECT_FALSE(cluster.change(1, voters({1, 2, 3, 4})));
  EXPECT_EQ(cluster.refusal(1), Refusal::kNotCaughtUp) << "it has nothing";
  cluster.heal();
  cluster.run(milliseconds(300));
  EXPECT_TRUE(cluster.core(1).status().peers.at(Cluster::id(4)).caught_up);
  EXPECT_TRUE(cluster.change(1, voters({1, 2, 3, 4})));
}

// No further append is sent that could end the probing.
TEST(Membership, Learner_IsCaughtUpAfterAReconnect_WithoutAWrite) {
  Cluster cluster = with_new_leader({.members = 3, .learners = 1});
  cluster.run(milliseconds(300));
  for (const bool restarted : {false, true}) {
    if (restarted) {
      cluster.crash(4);
      cluster.run(seconds(1));
      cluster.restart(4);
    }
    cluster.step(1, PeerUnreachable{Cluster::id(4)});
    cluster.run(milliseconds(500));
    EXPECT_TRUE(cluster.core(1).status().peers.at(Cluster::id(4)).caught_up) << restarted;
  }
  EXPECT_TRUE(cluster.change(1, voters({1, 2, 3, 4})));
}

TEST(Membership, LearnerThatIsSilent_IsNoLongerCaughtUp) {
  Cluster cluster = with_new_leader({.members = 3, .learners = 1});
  cluster.run(milliseconds(300));
  ASSERT_TRUE(cluster.core(1).status().peers.at(Cluster::id(4)).caught_up);
  cluster.isolate(4);
  cluster.run(milliseconds(600));
  EXPECT_FALSE(cluster.change(1, voters({1, 2, 3, 4})));
  EXPECT_EQ(cluster.refusal(1), Refusal::kNotCaughtUp);
}

TEST(Membership, RemovedMember_MustRejoinAsALearner) {
  Cluster cluster = with_new_leader();
  cluster.run(milliseconds(300));
  ASSERT_TRUE(cluster.change(1, voters({1, 2})));
  cluster.run(milliseconds(100));
  EXPECT_FALSE(cluster.change(1, voters({1, 2, 3}))) << "though the leader still replicates to it";
  EXPECT_EQ(cluster.refusal(1), Refusal::kNotCaughtUp);
}

TEST(Membership, Change_IsRefused_WhenNewVotersHaveNotRepliedToThisLeader) {
  Cluster cluster = with_new_leader();
  cluster.isolate(3);
  cluster.run(milliseconds(600));
  ASSERT_TRUE(cluster.transfer(1, 2));
  cluster.run(milliseconds(20));
  ASSERT_EQ(cluster.core(2).role(), RoleName::kLeader);
  ASSERT_TRUE(cluster.core(2).status().confirmed);
  EXPECT_FALSE(cluster.core(2).status().peers.at(Cluster::id(3)).recently_active);
  EXPECT_FALSE(cluster.change(2, voters({2, 3}))) << "nothing could be committed any more";
  EXPECT_EQ(cluster.refusal(2), Refusal::kNotReady) << "3 may just not have answered yet";
  cluster.run(milliseconds(600));
  EXPECT_FALSE(cluster.change(2, voters({2, 3})));
  EXPECT_EQ(cluster.refusal(2), Refusal::kWouldLoseQuorum);
  EXPECT_TRUE(cluster.change(2, voters({1, 2})));
}

TEST(Membership, ChangeThatWouldLoseTheQuorum_IsRefused) {
  Cluster cluster = with_new_leader();
  cluster.isolate(3);
  cluster.run(milliseconds(600));
  ASSERT_EQ(cluster.core(1).role(), RoleName::kLeader);
  EXPECT_FALSE(cluster.change(1, voters({1, 3})));
  EXPECT_EQ(cluster.refusal(1), Refusal::kWouldLoseQuorum) << "3 is unreachable";
  EXPECT_FALSE(cluster.change(1, voters({3})));
  EXPECT_EQ(cluster.refusal(1), Refusal::kWouldLoseQuorum);
  EXPECT_TRUE(cluster.change(1, voters({1, 2}))) << "removing the one that is gone";
  cluster.run(milliseconds(100));
  EXPECT_EQ(describe(cluster.configuration(1)), "voters 1 2");
}

TEST(Membership, ConfigurationEntries_AreExemptFromTheUncommittedLimit) {
  Cluster::Options options;
  options.core.uncommitted_bytes_max = 100;
  Cluster cluster = with_new_leader(options);
  ASSERT_TRUE(cluster.propose(1, std::string(90, 'x')));
  ASSERT_FALSE(cluster.propose(1, std::string(90, 'x')));
  EXPECT_TRUE(cluster.change(1, voters({1, 2})));
  cluster.deliver();
  EXPECT_FALSE(cluster.configuration(1).is_joint()) << "left although the limit is reached";
}

// --- Joint consensus -----------------------------------------------------------------------------

// Voters {4, 5, 6} replace {1, 2, 3}; only the leader has the joint configuration.
Cluster joint_cluster() {
  Cluster cluster = with_new_leader({.members = 3, .learners = 3});
  cluster.run(milliseconds(300));
  EXPECT_TRUE(cluster.change(1, voters({4, 5, 6})));
  return cluster;
}

TEST(Membership, JointEntry_NeedsAMajorityOfEach_NotOfTheUnion) {
  for (const bool old_half : {true, false}) {
    Cluster cluster = joint_cluster();
    const Index joint = cluster.core(1).status().last.index;
    // Deliver to all of one half. Of the other half at most the leader has the entry.
    for (const int member : {2, 3, 4, 5, 6}) {
      const bool is_old = member <= 3;
      if (is_old != old_half) continue;
      cluster.deliver(1, member), cluster.deliver(member, 1);
    }
    EXPECT_LT(cluster.core(1).commit(), joint);
    const int missing = old_half ? 4 : 2;
    cluster.deliver(1, missing), cluster.deliver(missing, 1);
    EXPECT_EQ(cluster.core(1).commit() >= joint, !old_half) << "one of three new ones is too few";
  }
}

TEST(Membership, ElectionInAJointConfiguration_NeedsAMajorityOfEach) {
  Cluster cluster = joint_cluster();
  for (const int member : {2, 3, 4, 5, 6}) cluster.deliver(1, member);
  cluster.crash(1);
  for (const int member : {2, 3, 4, 5, 6}) cluster.drop(member, 1);
  // 2 reaches the remaining old voters and one of the new.
  cluster.isolate(5), cluster.isolate(6);
  cluster.pass(seconds(2));
  for (int tries = 0; tries < 3; ++tries) cluster.fire(2), cluster.deliver();
  EXPECT_NE(cluster.core(2).role(), RoleName::kLeader);
  cluster.heal();
  cluster.run(seconds(4));
  EXPECT_EQ(describe(cluster.configuration(5)), "voters 4 5 6");
}

TEST(Membership, CheckQuorumInAJointConfiguration_NeedsAMajorityOfEach) {
  for (const std::vector<int>& silent : {std::vector{4, 5}, std::vector{2, 3}}) {
    Cluster cluster = with_new_leader({.members = 3, .learners = 3});
    cluster.run(milliseconds(300));
    // The joint configuration cannot be committed either way, and so is not left.
    for (const int member : silent) cluster.isolate(member);
    ASSERT_TRUE(cluster.change(1, voters({4, 5, 6})));
    cluster.run(milliseconds(700));
    EXPECT_NE(cluster.core(1).role(), RoleName::kLeader);
  }
}

TEST(Membership, ReadInAJointConfiguration_NeedsAMajorityOfEach) {
  Cluster cluster = joint_cluster();
  for (const int member : {2, 3, 4, 5, 6}) cluster.drop(1, member);
  cluster.step(1, Read{ReadId(1)});
  for (const int member : {2, 3, 4}) cluster.deliver(1, member), cluster.deliver(member, 1);
  EXPECT_TRUE(cluster.reads(1).empty()) << "one of the new three";
  cluster.deliver(1, 5), cluster.deliver(5, 1);
  EXPECT_EQ(cluster.reads(1).size(), 1u);
}

TEST(Membership, JointConfiguration_IsLeftByTheNextLeader) {
  Cluster cluster = joint_cluster();
  for (const int member : {2, 3, 4, 5, 6}) cluster.deliver(1, member);
  cluster.crash(1);
  cluster.run(seconds(4));
  ASSERT_TRUE(cluster.leader());
  EXPECT_GE(*cluster.leader(), 4) << "the old ones have left";
  EXPECT_EQ(describe(cluster.configuration(*cluster.leader())), "voters 4 5 6");
  EXPECT_TRUE(cluster.propose(*cluster.leader(), "a"));
}

TEST(Membership, TruncatedConfiguration_RevertsToThePreviousOne) {
  Cluster cluster = with_settled_leader();
  cluster.isolate(1);
  ASSERT_TRUE(cluster.change(1, voters({1, 2})));
  EXPECT_TRUE(cluster.configuration(1).is_joint());
  cluster.elect(2);
  cluster.heal();
  cluster.run(seconds(1));
  EXPECT_GE(cluster.count<Truncated>(1), 1);
  EXPECT_EQ(describe(cluster.configuration(1)), "voters 1 2 3");
  EXPECT_EQ(cluster.count<ConfigurationChanged>(1), 2) << "the change and its rollback";
}

TEST(Membership, TruncatedConfiguration_RevertsToThePreviousOne_AfterACutAndARestart) {
  Cluster cluster = with_new_leader();
  ASSERT_TRUE(cluster.change(1, voters({1, 2, 3}, {4})));
  cluster.deliver();
  cluster.compact(1);
  cluster.isolate(1);
  ASSERT_TRUE(cluster.change(1, voters({1, 2})));
  cluster.crash(1);
  cluster.restart(1);
  EXPECT_TRUE(cluster.configuration(1).is_joint()) << "in effect, though uncommitted";
  cluster.elect(2);
  cluster.heal();
  cluster.run(seconds(1));
  EXPECT_EQ(describe(cluster.configuration(1)), "voters 1 2 3, learners 4");
}

TEST(Membership, PromotedPeer_KeepsItsProgress) {
  Cluster cluster = with_new_leader({.members = 3, .learners = 1});
  cluster.propose(1, "a");
  cluster.run(milliseconds(300));
  const Index match = cluster.core(1).status().peers.at(Cluster::id(4)).match;
  ASSERT_GT(match, Index(0));
  ASSERT_TRUE(cluster.change(1, voters({1, 2, 3, 4})));
  EXPECT_EQ(cluster.core(1).status().peers.at(Cluster::id(4)).match, match);
}

TEST(Membership, Vote_DependsOnTheLog_NotOnTheVotersConfiguration) {
  // 4 does not know yet that it is a voter, but it is one in the candidate's log.
  Cluster cluster = with_new_leader({.members = 3, .learners = 1});
  cluster.run(milliseconds(300));
  cluster.cut(1, 4);
  ASSERT_TRUE(cluster.change(1, voters({1, 2, 3, 4})));
  cluster.deliver(1, 2), cluster.deliver(1, 3);
  cluster.crash(1);
  ASSERT_EQ(describe(cluster.configuration(4)), "voters 1 2 3, learners 4");
  cluster.elect(2);
  EXPECT_EQ(describe(cluster.configuration(4)), "voters 1 2 3 4");
}

}  // namespace
}  // namespace coord::raft
