// Startup and shutdown from an operator's view: a first start with a missing member, corrected or
// outdated member lists, members that leave and return, and a clean stop.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <filesystem>
#include <fstream>

#include "tests/support/cluster.h"

namespace coord::test {
namespace {

using testing::HasSubstr;
using testing::Not;

bool logs(const Cluster& cluster, int member, const std::string& text) {
  return eventually([&] { return cluster.log(member).find(text) != std::string::npos; });
}

std::size_t count(const std::string& text, const std::string& part) {
  std::size_t found = 0;
  for (auto at = text.find(part); at != std::string::npos; at = text.find(part, at + 1)) ++found;
  return found;
}

void stop_all(Cluster& cluster) {
  for (int i = 0; i < cluster.size(); ++i) cluster.process(i).signal(SIGTERM);
  for (int i = 0; i < cluster.size(); ++i) {
    EXPECT_EQ(cluster.process(i).wait(Milliseconds(20000)), 0) << cluster.log(i);
  }
}

// Every member names the missing one, even that one itself, which can reach all the others.
TEST(FirstStart, NamesTheMissingMember_UntilAMistypedAddressIsCorrected) {
  Cluster cluster;
  const std::string wrong = "127.0.0.1:" + std::to_string(free_port());
  cluster.advertise_peer(2, wrong);
  cluster.start_all();
  const std::string missing = "n3 at " + wrong + ": Connection refused";
  for (int member = 0; member < 3; ++member) {
    RunResult put;
    EXPECT_TRUE(eventually([&] {
      put = cluster.ctl(
          {"--endpoints", cluster.endpoint(member), "--timeout", "5s", "put", "a", "1"});
      return put.err.find(missing) != std::string::npos;
    })) << put.err;
    EXPECT_EQ(put.exit_code, kExitUnavailable);
    const RunResult health =
        cluster.ctl({"--endpoints", cluster.endpoint(member), "--timeout", "5s", "health"});
    EXPECT_THAT(health.err, HasSubstr(missing));
  }
  EXPECT_TRUE(logs(cluster, 0, "n3 (" + wrong + ") cannot be reached: Connection refused"));
  EXPECT_TRUE(logs(cluster, 0, "the first start waits for n3 at " + wrong));

  stop_all(cluster);
  cluster.advertise_peer(2, "localhost:" + std::to_string(cluster.peer_port(2)));
  cluster.start_all();
  cluster.wait_until_serving();
  EXPECT_EQ(cluster.ctl({"put", "a", "1"}).exit_code, 0);
}

TEST(FirstStart, ReportsTheDifference_WhenMemberListsDiffer) {
  Cluster cluster;
  cluster.start(1);
  cluster.start(2);
  cluster.advertise_peer(2, "127.0.0.1:1");
  cluster.start(0);
  const std::string difference =
      "n3=127.0.0.1:" + std::to_string(cluster.peer_port(2)) + " instead of n3=127.0.0.1:1";
  EXPECT_TRUE(logs(cluster, 0, difference)) << cluster.log(0);
  EXPECT_TRUE(logs(cluster, 1, "n3=127.0.0.1:1 instead of")) << cluster.log(1);
  const RunResult health =
      cluster.ctl({"--endpoints", cluster.endpoint(0), "--timeout", "5s", "health"});
  EXPECT_THAT(health.err, HasSubstr(difference));
}

TEST(FirstStart, ReportsAClientPortUsedAsPeerAddress) {
  Cluster cluster;
  cluster.advertise_peer(2, cluster.endpoint(2));
  cluster.start_all();
  EXPECT_TRUE(logs(cluster, 0, "is it a client port?")) << cluster.log(0);
}

TEST(Members, OutageAndRecovery_AreLoggedOnceEach) {
  Cluster cluster;
  cluster.start_all();
  cluster.wait_until_serving();
  const std::string who = "n2 (" + cluster.peer(1) + ")";
  cluster.kill(1);
  EXPECT_TRUE(logs(cluster, 0, who + " cannot be reached: Connection refused")) << cluster.log(0);
  cluster.start(1);
  EXPECT_TRUE(logs(cluster, 0, who + " is back")) << cluster.log(0);
  EXPECT_EQ(count(cluster.log(0), who + " cannot be reached"), 1u) << cluster.log(0);
  EXPECT_EQ(count(cluster.log(0), who + " is back"), 1u) << cluster.log(0);
}

// The operator edits --initial-cluster to follow membership changes.
TEST(ListsOfMembers, UpdatedListIsAccepted_AndThatOfAnotherClusterIsRejected) {
  Cluster cluster;
  cluster.start_all();
  cluster.wait_until_serving();
  const int fourth = cluster.add_joining();
  cluster.start(fourth);
  const std::string advice = "coordctl member add n4 --peer " + cluster.peer(fourth);
  ASSERT_TRUE(logs(cluster, fourth, advice)) << cluster.log(fourth);
  ASSERT_EQ(cluster.ctl({"member", "add", "n4", "--peer", cluster.peer(fourth)}).exit_code, 0);
  const std::string moved = "localhost:" + std::to_string(cluster.peer_port(2));
  ASSERT_EQ(cluster.ctl({"member", "update", "n3", "--peer", moved}).exit_code, 0);
  cluster.advertise_peer(2, moved);
  // Make sure that every member has applied the change.
  for (const std::string& endpoint : cluster.endpoint_list()) {
    EXPECT_EQ(cluster.ctl({"--endpoints", endpoint, "health"}).exit_code, 0);
  }
  cluster.set_initial_cluster(cluster.member_list());
  for (int member = 0; member < cluster.size(); ++member) {
    cluster.kill(member);
    cluster.start(member);
    cluster.wait_until_serving();
    EXPECT_TRUE(cluster.process(member).running()) << cluster.log(member);
    EXPECT_THAT(cluster.log(member), Not(HasSubstr("--initial-cluster differs")));
  }
  // A list that is ahead of the changes gives a warning with the difference.
  cluster.kill(0);
  cluster.set_initial_cluster(cluster.member_list() + ",n5=127.0.0.1:1");
  cluster.start(0);
  EXPECT_TRUE(logs(cluster, 0, "n5=127.0.0.1:1 added")) << cluster.log(0);

  cluster.kill(0);
  cluster.set_initial_cluster("n1=" + cluster.peer(0) + ",n2=127.0.0.1:1,n3=127.0.0.1:2");
  cluster.start(0);
  EXPECT_EQ(cluster.process(0).wait(Milliseconds(20000)), kExitFailed);
  EXPECT_TRUE(logs(cluster, 0, "belongs to another cluster than --initial-cluster names"));
}

TEST(CleanStop, KeepsWhatWasApplied) {
  Cluster cluster;
  cluster.start_all();
  cluster.wait_until_serving();
  for (int i = 0; i < 20; ++i) {
    ASSERT_EQ(cluster.ctl({"put", "important", std::to_string(i)}).exit_code, 0);
  }
  stop_all(cluster);
  for (int member = 0; member < 3; ++member) {
    cluster.start(member);
    RunResult get;
    EXPECT_TRUE(eventually([&] {
      get = cluster.ctl({"--endpoints", cluster.endpoint(member), "get", "important", "--stale"});
      return get.exit_code == 0;
    })) << get.err;
    EXPECT_EQ(get.out, "19\n");
    stop_all(cluster);
  }
}

TEST(CleanStop, ExitsInTime_WhenTheDiskHangs) {
  const TemporaryDirectory directory;
  const std::string hangs = directory.path() / "hangs";
  Cluster cluster({.members = 1,
                   .environment = {{"LD_PRELOAD", program("slow_disk.so")},
                                   {"COORD_TEST_SYNC_MS", "0"},
                                   {"COORD_TEST_LOOP_SYNCS", directory.path() / "syncs"},
                                   {"COORD_TEST_DISK_HANGS", hangs}}});
  cluster.start(0);
  cluster.wait_until_serving();
  ASSERT_EQ(cluster.ctl({"put", "a", "1"}).exit_code, 0);
  std::ofstream(hangs) << cluster.process(0).pid();
  cluster.process(0).signal(SIGTERM);
  EXPECT_EQ(cluster.process(0).wait(Milliseconds(20000)), 0) << cluster.log(0);
  std::filesystem::remove(hangs);
  cluster.start(0);
  cluster.wait_until_serving();
  EXPECT_EQ(cluster.ctl({"get", "a"}).out, "1\n");
}

}  // namespace
}  // namespace coord::test
