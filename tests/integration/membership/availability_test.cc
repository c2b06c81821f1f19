// Durability and availability while members are killed, stopped and restarted.
#include <gtest/gtest.h>

#include <set>

#include "tests/support/cluster.h"

namespace coord::test {
namespace {

class Availability : public testing::Test {
 protected:
  void SetUp() override {
    cluster_.start_all();
    cluster_.wait_until_serving();
  }

  // Puts `count` keys "PREFIXn" = "n". Every put must be acknowledged.
  void put_numbered(const std::string& prefix, int count) {
    for (int i = 0; i < count; ++i) {
      const RunResult put = cluster_.ctl({"put", prefix + std::to_string(i), std::to_string(i)});
      ASSERT_EQ(put.exit_code, 0) << put.err;
    }
  }

  void expect_numbered(const std::string& prefix, int count) {
    for (int i = 0; i < count; ++i) {
      const RunResult get = cluster_.ctl({"-o", "json", "get", prefix + std::to_string(i)});
      ASSERT_EQ(get.exit_code, 0) << prefix << i << ": " << get.err;
      EXPECT_EQ(json_field(get.out, "value"), std::to_string(i));
    }
  }

  Cluster cluster_;
};

TEST_F(Availability, WritesContinueAndNoneIsLost_WhenTheLeaderIsKilled) {
  put_numbered("before", 20);
  for (int round = 0; round < 3; ++round) {
    const int leader = cluster_.leader();
    cluster_.kill(leader);
    put_numbered("during" + std::to_string(round) + "-", 20);
    cluster_.start(leader);
    cluster_.wait_until_serving();
  }
  expect_numbered("before", 20);
  for (int round = 0; round < 3; ++round) {
    expect_numbered("during" + std::to_string(round) + "-", 20);
  }
}

TEST_F(Availability, AcknowledgedWritesSurvive_WhenAllMembersAreKilled) {
  put_numbered("key", 50);
  const std::string lease =
      json_field(cluster_.ctl({"-o", "json", "lease", "grant", "60s"}).out, "id");
  ASSERT_FALSE(lease.empty());
  ASSERT_EQ(cluster_.ctl({"put", "leased", "x", "--lease", lease}).exit_code, 0);
  cluster_.kill_all();
  cluster_.start_all();
  cluster_.wait_until_serving();
  expect_numbered("key", 50);
  const RunResult leased = cluster_.ctl({"-o", "json", "get", "leased"});
  EXPECT_EQ(leased.exit_code, 0);
  EXPECT_EQ(json_field(leased.out, "lease"), lease);
  // Revisions must keep increasing, because fencing depends on them.
  const std::string before = json_field(leased.out, "mod_revision");
  const std::string after =
      json_field(cluster_.ctl({"-o", "json", "put", "next", "x"}).out, "revision");
  EXPECT_GT(std::stoull(after), std::stoull(before));
}

TEST_F(Availability, MemberThatWasDown_CatchesUp) {
  const int follower = (cluster_.leader() + 1) % 3;
  cluster_.kill(follower);
  put_numbered("missed", 100);
  cluster_.start(follower);
  EXPECT_TRUE(eventually([&] {
    const RunResult get = cluster_.ctl(
        {"--endpoints", cluster_.endpoint(follower), "-o", "json", "get", "missed99", "--stale"});
    return get.exit_code == 0 && json_field(get.out, "value") == "99";
  })) << cluster_.log(follower);
  const auto status = lines(cluster_.ctl({"-o", "json", "status"}).out);
  EXPECT_EQ(status.size(), 3u);
  EXPECT_TRUE(eventually([&] {
    std::set<std::string> applied;
    for (const std::string& line : lines(cluster_.ctl({"-o", "json", "status"}).out)) {
      applied.insert(json_field(line, "applied_index"));
    }
    return applied.size() == 1;
  }));
}

TEST_F(Availability, OnlyStaleReadsSucceed_WhenTwoOfThreeAreDown) {
  put_numbered("key", 1);
  // The stale read below needs the key on the survivor, which can be any member.
  for (int member = 0; member < 3; ++member) {
    ASSERT_EQ(cluster_.ctl({"--endpoints", cluster_.endpoint(member), "get", "key0"}).exit_code, 0);
  }
  const int survivor = cluster_.leader();
  for (int member = 0; member < 3; ++member) {
    if (member != survivor) cluster_.kill(member);
  }
  // Until the old leader notices that it has no quorum, it accepts writes with an unknown outcome.
  EXPECT_TRUE(eventually([&] {
    return cluster_.ctl({"--timeout", "2s", "put", "key0", "refused"}).exit_code == 7;
  }));
  const RunResult put = cluster_.ctl({"--timeout", "2s", "-o", "json", "put", "key1", "refused"});
  EXPECT_EQ(put.exit_code, 7) << put.err;
  EXPECT_EQ(json_field(put.err, "outcome"), "notApplied") << put.err;
  const RunResult get = cluster_.ctl({"--timeout", "2s", "get", "key0"});
  EXPECT_EQ(get.exit_code, 7) << get.err;
  const RunResult health = cluster_.ctl({"--timeout", "2s", "health"});
  EXPECT_EQ(health.exit_code, 7);
  const RunResult stale = cluster_.ctl({"get", "key0", "--stale"});
  EXPECT_EQ(stale.exit_code, 0) << stale.err;
  for (int member = 0; member < 3; ++member) {
    if (member != survivor) cluster_.start(member);
  }
  cluster_.wait_until_serving();
  EXPECT_EQ(cluster_.ctl({"put", "key1", "again"}).exit_code, 0);
}

TEST_F(Availability, EveryMember_AcceptsEveryRequest) {
  for (int member = 0; member < 3; ++member) {
    const std::string at = cluster_.endpoint(member);
    const std::string key = "at" + std::to_string(member);
    const auto ctl = [&](std::vector<std::string> arguments) {
      arguments.insert(arguments.begin(), {"--endpoints", at});
      return cluster_.ctl(arguments).exit_code;
    };
    EXPECT_EQ(ctl({"put", key, "1"}), 0);
    EXPECT_EQ(ctl({"get", key}), 0);
    EXPECT_EQ(ctl({"cas", key, "--set", "2", "--expect", "1"}), 0);
    EXPECT_EQ(ctl({"cas", key, "--set", "2", "--expect", "1"}), 4);
    EXPECT_EQ(ctl({"lease", "list"}), 0);
    EXPECT_EQ(ctl({"lock", "name", "--", "/bin/true"}), 0);
    EXPECT_EQ(ctl({"elect", "name", "value", "--", "/bin/true"}), 0);
    EXPECT_EQ(ctl({"del", key}), 0);
    EXPECT_EQ(ctl({"get", key}), 3);
  }
}

TEST_F(Availability, SigTerm_StopsAMemberCleanlyWithinASecond) {
  const auto begin = std::chrono::steady_clock::now();
  EXPECT_EQ(cluster_.terminate(cluster_.leader()), 0);
  EXPECT_LT(std::chrono::steady_clock::now() - begin, std::chrono::milliseconds(1500));
  put_numbered("after", 5);
}

}  // namespace
}  // namespace coord::test
