// The cluster's feature level during a rolling upgrade.
#include "service/health/feature_levels.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

using testing::HasSubstr;

class Levels : public testing::Test {
 protected:
  auto write(TestMember& member) {
    return cluster_.wait(send_writes(member.kv(), {commands::put("k", "v")}));
  }
  std::uint64_t revision_of_a_write(TestMember& member) {
    return write(member).getResults()[0].getRevision();
  }
  auto status(TestMember& member) { return cluster_.wait(member.cluster().statusRequest().send()); }
  std::uint16_t level(std::size_t member) { return cluster_.member(member).state().level(); }

  TestCluster cluster_{3};
};

TEST_F(Levels, NewCluster_ReachesTheAutomaticLevel_BeforeItsFirstWrite) {
  // Write as soon as there is a leader.
  while (cluster_.member(1).node().leader().is_zero()) cluster_.step();
  EXPECT_EQ(revision_of_a_write(cluster_.member(1)), 2u);
  cluster_.run(milliseconds(200));
  for (std::size_t member = 1; member <= 3; ++member) EXPECT_EQ(level(member), kAutomaticLevel);
  const auto answer = status(cluster_.leader());
  EXPECT_EQ(answer.getStatus().getLevel(), kAutomaticLevel);
  EXPECT_EQ(answer.getStatus().getLevelKnown(), kFeatureLevel);
  EXPECT_EQ(answer.getStatus().getLevelWaitsFor(), "");
}

TEST_F(Levels, OldMember_BlocksTheRaise_AndIsNamed_UntilUpgraded) {
  cluster_.make_old(MemberId(3));
  while (cluster_.leader().id() == MemberId(3)) {
    cluster_.isolate(MemberId(3));
    cluster_.run(seconds(3));
    cluster_.heal();
  }
  TestMember& leader = cluster_.leader();
  EXPECT_EQ(revision_of_a_write(leader), 1u);
  cluster_.run(seconds(5));
  EXPECT_EQ(leader.state().level(), 1);
  EXPECT_EQ(status(leader).getStatus().getLevelWaitsFor(),
            "n3 supports only level 1, and cannot be sent a snapshot before its upgrade");
  cluster_.upgrade(MemberId(3));
  cluster_.run(seconds(3));
  for (std::size_t member = 1; member <= 3; ++member) EXPECT_EQ(level(member), kAutomaticLevel);
  EXPECT_EQ(revision_of_a_write(leader), 2u) << "an old cluster's revisions continue";
}

TEST_F(Levels, UnresponsiveMember_BlocksTheRaise_AndDelaysTheFirstWriteByASecond) {
  cluster_.isolate(MemberId(3));
  TestMember& leader = cluster_.leader();
  const Instant begun = cluster_.now();
  EXPECT_EQ(revision_of_a_write(leader), 1u);
  EXPECT_LT(cluster_.now() - begun, milliseconds(1100));
  EXPECT_EQ(status(leader).getStatus().getLevelWaitsFor(), "n3 does not answer");
  cluster_.run(seconds(3));
  EXPECT_EQ(leader.state().level(), 1);
  cluster_.heal();
  cluster_.run(seconds(3));
  EXPECT_EQ(leader.state().level(), kAutomaticLevel);
}

// The leader's first commit may need that follower, and the follower may need a snapshot first.
TEST_F(Levels, LeaderAtLevel1_MaySendASnapshot_BeforeItsFirstCommit) {
  cluster_.isolate(MemberId(3));
  const auto leads = [&](std::size_t member) {
    return cluster_.member(member).node().leader() == MemberId(member);
  };
  while (!leads(1) && !leads(2)) cluster_.step();
  TestMember& leader = cluster_.member(leads(1) ? 1 : 2);
  TestMember& follower = cluster_.member(leads(1) ? 2 : 1);
  follower.log().held = true;
  cluster_.run(milliseconds(100));
  ASSERT_FALSE(leader.node().confirmed_leader());
  EXPECT_TRUE(leader.api().levels.may_receive_snapshot(follower.id()).ok());
}

TEST_F(Levels, OlderNewMember_IsRejected_NamingBothVersions) {
  TestMember& leader = cluster_.leader();
  ASSERT_EQ(leader.state().level(), kAutomaticLevel);
  TestMember& late = cluster_.add_waiting();
  const auto add = [&] {
    auto request = leader.membership().changeRequest();
    auto member = request.initChange().initAddLearner();
    member.setName("n4");
    member.setPeerAddress(TestCluster::address_of(late.id()));
    return cluster_.wait(request.send());
  };
  cluster_.make_old(late.id());
  const auto refused = add();
  ASSERT_TRUE(refused.hasFailure());
  EXPECT_EQ(static_cast<ErrorCode>(refused.getFailure().getCode()), ErrorCode::kUnsupported);
  EXPECT_THAT(refused.getFailure().getMessage().cStr(),
              HasSubstr("runs version test, which supports feature level 1, and this cluster is at "
                        "level " +
                        std::to_string(kAutomaticLevel) + ": start it with version this-one"));
  cluster_.upgrade(late.id());
  EXPECT_FALSE(add().hasFailure());
}

TEST_F(Levels, History_IsReadableByKeyAndByTime_OnceAllMembersSupportIt) {
  cluster_.make_old(MemberId(3));
  while (cluster_.leader().id() == MemberId(3)) {
    cluster_.isolate(MemberId(3));
    cluster_.run(seconds(3));
    cluster_.heal();
  }
  TestMember& leader = cluster_.leader();
  write(leader);
  const auto revision_ago = [&](std::uint64_t ms) {
    auto request = leader.kv().revisionAtRequest();
    request.setTimeMs(ms);
    request.setAgo(true);
    return cluster_.wait(request.send());
  };
  const auto refused = revision_ago(0);
  EXPECT_EQ(static_cast<ErrorCode>(refused.getFailure().getCode()), ErrorCode::kUnsupported);
  EXPECT_THAT(refused.getFailure().getMessage().cStr(), HasSubstr("n3 supports only level 1"));
  cluster_.upgrade(MemberId(3));
  cluster_.run(seconds(3));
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

class LevelOnRequest : public Levels {
 protected:
  static constexpr std::uint64_t kWorker = 7;

  LevelOnRequest() {
    const auto grant = [](schema::Write::Builder out) { fill_grant(out, kWorker, 600'000); };
    cluster_.wait(send_writes(cluster_.leader().kv(), {grant}));
  }
  // A join, and a put in the same call.
  static auto send_join(TestMember& member, std::uint32_t shards = 2) {
    const auto join = [shards](schema::Write::Builder out) {
      auto group = out.initGroup();
      group.setName(bytes("g"));
      group.setLease(kWorker);
      group.initJoin().setShards(shards);
    };
    return send_writes(member.kv(), {join, commands::put("k", "v")});
  }
  static auto send_step(TestMember& member, schema::UpgradeStep step) {
    auto request = member.maintenance().upgradeRequest();
    request.setStep(step);
    return request.send();
  }
  void expect_refused(capnp::RemotePromise<schema::Kv::WriteResults> join, ErrorCode code,
                      const char* text) {
    const auto answer = cluster_.wait(kj::mv(join));
    ASSERT_EQ(answer.getResults().size(), 2u);
    ASSERT_TRUE(answer.getResults()[0].isFailure());
    const auto failure = answer.getResults()[0].getFailure();
    EXPECT_EQ(static_cast<ErrorCode>(failure.getCode()), code);
    EXPECT_THAT(failure.getMessage().cStr(), HasSubstr(text));
    EXPECT_TRUE(answer.getResults()[1].isPut());
    cluster_.run(seconds(3));
    EXPECT_EQ(cluster_.leader().state().level(), kAutomaticLevel);
  }
  void expect_raised_in_order(TestMember& member) {
    auto joining = send_join(member);
    const std::uint64_t later = revision_of_a_write(member);
    const auto joined = cluster_.wait(kj::mv(joining));
    ASSERT_EQ(joined.getResults().size(), 2u);
    EXPECT_TRUE(joined.getResults()[0].isGroup());
    EXPECT_LT(joined.getResults()[1].getRevision(), later);
    EXPECT_EQ(status(cluster_.leader()).getStatus().getOldestVersion(), "0.4");
  }
};

TEST_F(LevelOnRequest, Rises_AtTheFirstValidJoin) {
  expect_refused(send_join(cluster_.leader(), 5000), ErrorCode::kInvalidArgument, "shards");
  expect_raised_in_order(cluster_.leader());
}

TEST_F(LevelOnRequest, Raise_IsNotApplied_BeforeTheDirectoryIsMarked) {
  TestMember& follower = cluster_.follower();
  std::uint16_t marked = 0;
  follower.applier().before_raise([&](std::uint16_t wanted) { return wanted <= marked; });
  auto finishing = send_step(cluster_.leader(), schema::UpgradeStep::FINISH);
  cluster_.run(milliseconds(200));
  EXPECT_EQ(cluster_.leader().state().level(), kFeatureLevel);
  EXPECT_EQ(follower.state().level(), kAutomaticLevel);
  marked = kFeatureLevel;
  cluster_.run(milliseconds(10));
  EXPECT_EQ(follower.state().level(), kFeatureLevel);
}

TEST_F(LevelOnRequest, MemberThatHasJustGoneBack_BlocksIt) {
  cluster_.make_old(cluster_.follower().id());
  expect_refused(send_join(cluster_.leader()), ErrorCode::kUnsupported, "supports only level");
  EXPECT_TRUE(
      cluster_.wait(send_step(cluster_.leader(), schema::UpgradeStep::FINISH)).hasFailure());
}

TEST_F(LevelOnRequest, SilentMember_BlocksIt_UntilItReturns) {
  cluster_.isolate(cluster_.follower().id());
  expect_refused(send_join(cluster_.follower()), ErrorCode::kUnreachable, "does not answer");
  EXPECT_EQ(status(cluster_.leader()).getStatus().getLevelWaitsFor(), "");
  cluster_.heal();
  cluster_.run(seconds(3));
  expect_raised_in_order(cluster_.follower());
}

TEST_F(LevelOnRequest, Hold_BlocksIt_WhileStillUncommitted) {
  TestMember& leader = cluster_.leader();
  const auto hold_logs = [&](bool held) {
    for (std::size_t member = 1; member <= 3; ++member) cluster_.member(member).log().held = held;
  };
  hold_logs(true);
  auto holding = send_step(leader, schema::UpgradeStep::HOLD);
  cluster_.run(milliseconds(20));
  auto joining = send_join(leader);
  cluster_.run(milliseconds(20));
  hold_logs(false);
  EXPECT_TRUE(cluster_.wait(kj::mv(holding)).getHeld());
  expect_refused(kj::mv(joining), ErrorCode::kUnsupported, "the upgrade is held");
}

TEST_F(LevelOnRequest, Hold_OutlastsItsLeader_UntilFinish) {
  EXPECT_TRUE(cluster_.wait(send_step(cluster_.follower(), schema::UpgradeStep::HOLD)).getHeld());
  cluster_.isolate(cluster_.leader().id());
  expect_refused(send_join(cluster_.leader()), ErrorCode::kUnsupported, "the upgrade is held");
  cluster_.heal();
  cluster_.run(seconds(3));
  const auto done = cluster_.wait(send_step(cluster_.follower(), schema::UpgradeStep::FINISH));
  EXPECT_EQ(done.getLevel(), kFeatureLevel);
  EXPECT_FALSE(done.getHeld());
  for (std::size_t member = 1; member <= 3; ++member) EXPECT_EQ(level(member), kFeatureLevel);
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
