// health, status, leader show and member list on a degraded cluster, through any member.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/support/cluster.h"
#include "tests/support/proxy.h"

namespace coord::test {
namespace {

using ::testing::HasSubstr;

class DegradedCluster : public ::testing::Test {
 protected:
  DegradedCluster()
      : network_({cluster_.peer_port(0), cluster_.peer_port(1), cluster_.peer_port(2)},
                 [this](int member) { return cluster_.process(member).pid(); }) {
    for (int member = 0; member < 3; ++member) {
      cluster_.advertise_peer(member, network_.address(member));
    }
    cluster_.start_all();
    cluster_.wait_until_serving();
  }

  RunResult ask(int member, std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), {"--endpoints", cluster_.endpoint(member)});
    return cluster_.ctl(std::move(arguments));
  }
  // Waits until the leader has noticed.
  bool eventually_missing(const std::string& name) {
    return eventually([&] {
      return cluster_.ctl({"health"})
          .err.ends_with("coordctl: degraded: " + name +
                         " is unreachable: one more failure stops the cluster\n");
    });
  }

  Cluster cluster_;
  Proxy network_;
};

TEST_F(DegradedCluster, Health_NamesTheDownMember_AndSucceeds) {
  // A majority may serve before the third member has connected.
  ASSERT_TRUE(eventually([&] { return cluster_.ctl({"health", "--strict"}).exit_code == 0; }));
  EXPECT_EQ(cluster_.ctl({"health"}).err, "");
  cluster_.kill(2);
  ASSERT_TRUE(eventually_missing("n3"));
  const RunResult health = cluster_.ctl({"health"});
  EXPECT_EQ(health.exit_code, 0);
  EXPECT_EQ(health.out, "healthy\n");
  const std::string json = cluster_.ctl({"-o", "json", "health"}).out;
  EXPECT_EQ(json_field(json, "healthy"), "true");
  EXPECT_EQ(json_field(json, "failures_borne"), "0");
  EXPECT_THAT(json, HasSubstr("\"unreachable\":[\"n3\"]"));
  EXPECT_EQ(cluster_.ctl({"health", "--strict"}).exit_code, 7);
  EXPECT_THAT(cluster_.ctl({"status"}).err, HasSubstr("n3 is unreachable"));
}

TEST(StrictHealth, Fails_UntilTheThirdMemberVotes) {
  Cluster cluster(ClusterOptions{.members = 2});
  cluster.start_all();
  cluster.wait_until_serving();
  const int third = cluster.add_joining();
  cluster.start(third);
  ASSERT_TRUE(eventually([&] {
    const auto added =
        cluster.ctl({"member", "add", "n3", "--peer", cluster.peer(third), "--learner"});
    return added.exit_code == 0;
  }));
  ASSERT_TRUE(eventually([&] {
    const RunResult health = cluster.ctl({"health", "--strict"});
    return health.exit_code == 7 && health.err.find("n3 does not vote yet") != std::string::npos;
  }));
  ASSERT_TRUE(eventually([&] { return cluster.ctl({"member", "promote", "n3"}).exit_code == 0; }));
  EXPECT_TRUE(eventually([&] { return cluster.ctl({"health", "--strict"}).exit_code == 0; }));
}

TEST_F(DegradedCluster, IsolatedEndpoint_StillYieldsTheLeadersView) {
  const int cut_off = (cluster_.leader() + 1) % 3;
  // A client that has only this endpoint gets the other addresses from it.
  ASSERT_TRUE(eventually([&] {
    const std::string members = ask(cut_off, {"-o", "json", "member", "list"}).out;
    return !members.empty() && members.find("\"endpoint\":\"\"") == std::string::npos;
  }));
  network_.isolate({cut_off});
  ASSERT_TRUE(eventually_missing(cluster_.name(cut_off)));
  // Wait until the isolated member has noticed too, and knows of no leader.
  ASSERT_TRUE(eventually([&] {
    for (const std::string& line : lines(cluster_.ctl({"-o", "json", "status"}).out)) {
      if (json_field(line, "name") == cluster_.name(cut_off))
        return json_field(line, "leader") == "0";
    }
    return false;
  }));
  const RunResult health = ask(cut_off, {"health"});
  EXPECT_EQ(health.exit_code, 0) << health.err;
  EXPECT_EQ(health.out, "healthy\n");
  const std::string leader = cluster_.name(cluster_.leader());
  const RunResult shown = ask(cut_off, {"leader", "show"});
  EXPECT_EQ(shown.exit_code, 0) << shown.err;
  EXPECT_EQ(shown.out, leader + "\n");
  for (const std::string& line : lines(ask(cut_off, {"-o", "json", "member", "list"}).out)) {
    EXPECT_EQ(json_field(line, "role"), json_field(line, "name") == leader ? "leader" : "voter");
    EXPECT_NE(json_field(line, "behind"), "") << line;
  }
}

TEST_F(DegradedCluster, Health_Fails_WithoutAMajority) {
  const int alone = cluster_.leader();
  for (int member = 0; member < 3; ++member) {
    if (member != alone) cluster_.kill(member);
  }
  ASSERT_TRUE(eventually([&] {
    return cluster_.ctl({"--timeout", "1s", "health"}).exit_code == 7;
  }));
  EXPECT_THAT(cluster_.ctl({"--timeout", "1s", "status"}).err, HasSubstr("is unavailable"));
  EXPECT_EQ(cluster_.ctl({"--timeout", "1s", "leader", "show"}).exit_code, 7);
}

}  // namespace
}  // namespace coord::test
