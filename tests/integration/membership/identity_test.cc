// A member that returns with an empty or restored disk neither takes part in its cluster nor founds
// a second one, no matter which peers are up.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "tests/support/cluster.h"

namespace coord::test {
namespace {

class WipedDisk : public testing::Test {
 protected:
  void SetUp() override {
    cluster_.start_all();
    cluster_.wait_until_serving();
    ASSERT_EQ(cluster_.ctl({"put", "a", "1"}).exit_code, 0);
  }
  bool says(int member, const std::string& text) {
    return eventually([&] { return cluster_.log(member).find(text) != std::string::npos; });
  }
  void expect_refused(int member) {
    EXPECT_EQ(cluster_.process(member).wait(Milliseconds(10000)), kExitDiskUnusable)
        << cluster_.log(member);
    EXPECT_TRUE(says(member, "its data directory was lost or replaced"));
  }

  RunResult at(int member, std::vector<std::string> command) {
    command.insert(command.begin(), {"--endpoints", cluster_.endpoint(member), "--timeout", "1s"});
    return cluster_.ctl(command);
  }
  // Offers the member writes until it exits.
  void expect_exit_without_serving(int member, Process& process) {
    ASSERT_TRUE(eventually([&] {
      return at(member, {"put", "b", "2"}).exit_code == 0 || !process.running();
    }));
    EXPECT_EQ(process.wait(Milliseconds(0)), kExitDiskUnusable) << cluster_.log(member);
  }
  void rebuild(int member, const std::vector<std::string>& flags = {"--rebuild"}) {
    cluster_.start(member, flags);
    ASSERT_TRUE(says(member, "rebuild complete")) << cluster_.log(member);
    EXPECT_EQ(cluster_.ctl({"--endpoints", cluster_.endpoint(member), "get", "a"}).out, "1\n");
  }
  std::string save(const std::string& name) {
    const std::string file = files_.path() / name;
    EXPECT_EQ(cluster_.ctl({"snapshot", "save", file}).exit_code, 0);
    return file;
  }
  // From a backup; every start of a pod with "restore if the volume is empty" does this.
  void restore(int member, const std::string& file) {
    cluster_.kill(member);
    cluster_.wipe(member);
    const RunResult restored = cluster_.ctl(
        {"snapshot", "restore", file, "--data-dir", cluster_.data_directory(member), "--name",
         cluster_.name(member), "--initial-cluster", cluster_.member_list()});
    ASSERT_EQ(restored.exit_code, 0) << restored.err;
  }
  std::string cluster_id() {
    return json_field(cluster_.ctl({"-o", "json", "snapshot", "status", save("id")}).out,
                      "cluster");
  }

  const TemporaryDirectory files_;
  Cluster cluster_;
};

TEST_F(WipedDisk, IsRejected_AndTheOthersContinue) {
  const int wiped = (cluster_.leader() + 1) % 3;
  cluster_.kill(wiped);
  cluster_.wipe(wiped);
  cluster_.start(wiped);
  expect_refused(wiped);
  EXPECT_EQ(cluster_.ctl({"get", "a"}).exit_code, 0);
  // A second attempt is rejected too.
  cluster_.start(wiped);
  expect_refused(wiped);
}

TEST_F(WipedDisk, DoesNotFormAMajorityWithOnePeer) {
  const int leader = cluster_.leader();
  const int wiped = (leader + 1) % 3;
  const int other = (leader + 2) % 3;
  cluster_.kill_all();
  cluster_.wipe(wiped);
  cluster_.start(wiped);
  cluster_.start(other);
  expect_refused(wiped);
  EXPECT_EQ(cluster_.ctl({"--timeout", "2s", "health"}).exit_code, 7);
  cluster_.start(leader);
  cluster_.wait_until_serving();
  EXPECT_EQ(cluster_.ctl({"get", "a"}).out, "1\n");
}

TEST_F(WipedDisk, FoundsNoClusterOfOne_WithoutInitialCluster) {
  cluster_.kill(1);
  cluster_.wipe(1);
  Process alone({program("coordd"), "--name", "n2", "--data-dir", cluster_.data_directory(1),
                 "--listen-client", cluster_.endpoint(1), "--listen-peer", cluster_.peer(1)},
                {});
  expect_exit_without_serving(1, alone);
  rebuild(1);
}

TEST_F(WipedDisk, OfAllFounders_FoundsNoSecondCluster_AfterTheClusterHasGrown) {
  for (int i = 3; i < 7; ++i) cluster_.start(cluster_.add_joining());
  for (int i = 3; i < 7; ++i) {
    ASSERT_TRUE(says(i, "waits to be added"));
    ASSERT_EQ(
        cluster_.ctl({"member", "add", cluster_.name(i), "--peer", cluster_.peer(i)}).exit_code, 0);
  }
  for (int i = 0; i < 3; ++i) cluster_.kill(i);
  for (int i = 0; i < 3; ++i) cluster_.wipe(i);
  for (int i = 0; i < 3; ++i) cluster_.start(i);
  for (int i = 0; i < 3; ++i) expect_exit_without_serving(i, cluster_.process(i));
  EXPECT_EQ(cluster_.ctl({"get", "a"}).out, "1\n");
  rebuild(0, {"--rebuild", "--join", cluster_.endpoint(3)});
}

TEST_F(WipedDisk, OfAll_GivesANewCluster_WhichAnOldDiskDoesNotStop) {
  const std::string first = cluster_id();
  cluster_.kill_all();
  const std::filesystem::path old_disk = files_.path() / "old";
  std::filesystem::rename(cluster_.data_directory(2), old_disk);
  for (int i = 0; i < 3; ++i) cluster_.wipe(i);
  cluster_.start_all();
  ASSERT_TRUE(eventually([&] { return cluster_.ctl({"health", "--strict"}).exit_code == 0; }));
  EXPECT_NE(cluster_id(), first);
  // Clients ignore a foreign endpoint only if their cluster lists it, which takes a moment.
  ASSERT_TRUE(eventually([&] {
    return cluster_.ctl({"member", "list"}).out.find(cluster_.endpoint(2)) != std::string::npos;
  }));

  cluster_.kill(2);
  cluster_.wipe(2);
  std::filesystem::rename(old_disk, cluster_.data_directory(2));
  cluster_.start(2);
  for (int i = 0; i < 3; ++i)
    ASSERT_TRUE(says(i, "left from an earlier cluster")) << cluster_.log(i);
  const RunResult put = cluster_.ctl({"put", "b", "2"});
  EXPECT_EQ(put.exit_code, 0) << put.err;
  EXPECT_NE(at(2, {"put", "c", "3"}).exit_code, 0);

  cluster_.kill(2);
  cluster_.start(2, {"--rebuild"});
  EXPECT_EQ(cluster_.process(2).wait(Milliseconds(30000)), kExitFailed);
  EXPECT_TRUE(says(2, "holds the data of the cluster " + first)) << cluster_.log(2);
}

TEST_F(WipedDisk, OfTwo_RestoredAgain_LosesNoWrite) {
  const std::string file = save("backup");
  for (int i = 0; i < 3; ++i) restore(i, file);
  cluster_.start_all();
  ASSERT_TRUE(eventually([&] { return cluster_.ctl({"health", "--strict"}).exit_code == 0; }));
  ASSERT_EQ(cluster_.ctl({"put", "a", "2"}).exit_code, 0);
  cluster_.pause(2);
  for (int i = 0; i < 2; ++i) restore(i, file);
  for (int i = 0; i < 2; ++i) cluster_.start(i);
  EXPECT_TRUE(says(0, "the first start waits for n3 at " + cluster_.peer(2) + ": timed out"));
  EXPECT_EQ(at(0, {"get", "a"}).exit_code, kExitUnavailable);
  cluster_.resume(2);
  for (int i = 0; i < 2; ++i) expect_refused(i);
}

TEST_F(WipedDisk, OfAll_Restored_Start_WhenTheyAdvertiseOtherNamesThanListed) {
  const std::string file = save("backup");
  for (int i = 0; i < 3; ++i) restore(i, file);
  for (int i = 0; i < 3; ++i) {
    cluster_.process(i) = Process(
        {program("coordd"), "--name", cluster_.name(i), "--data-dir", cluster_.data_directory(i),
         "--listen-client", cluster_.endpoint(i), "--listen-peer", cluster_.peer(i),
         "--advertise-peer", "localhost:" + std::to_string(cluster_.peer_port(i))},
        {});
    // One after another, so that the last still listens when the others dial it.
    if (i == 2) break;
    ASSERT_TRUE(
        eventually([&] { return at(i, {"health"}).err.find("first start") != std::string::npos; }));
  }
  ASSERT_TRUE(eventually([&] { return cluster_.ctl({"health", "--strict"}).exit_code == 0; }));
  EXPECT_EQ(cluster_.ctl({"get", "a"}).out, "1\n");
}

TEST_F(WipedDisk, OfOne_Restored_NamesTheWayOut_AndIsRebuilt) {
  restore(2, save("backup"));
  cluster_.start(2);
  EXPECT_TRUE(says(2, "was restored from a backup")) << cluster_.log(2);
  EXPECT_TRUE(says(2, "start this member once with --rebuild")) << cluster_.log(2);
  cluster_.kill(2);
  rebuild(2);
}

TEST_F(WipedDisk, OfAll_RestoredFromDifferentFiles_NamesTheCause) {
  const std::string files[] = {save("one"), save("other")};
  for (int i = 0; i < 3; ++i) restore(i, files[i / 2]);
  cluster_.start_all();
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(says(i, "not the same backup")) << cluster_.log(i);
  EXPECT_EQ(at(0, {"get", "a"}).exit_code, kExitUnavailable);
}

TEST_F(WipedDisk, Rebuild_KeepsTheOldMember_WhenItCannotSucceed) {
  const auto expect_failure = [&](const std::string& data, const std::string& advertised,
                                  const char* why) {
    const RunResult rebuilt =
        run({program("coordd"), "--name", "n3", "--data-dir", data, "--listen-client",
             cluster_.endpoint(2), "--listen-peer", cluster_.peer(2), "--advertise-peer",
             advertised, "--join", cluster_.endpoint(0), "--rebuild"});
    EXPECT_EQ(rebuilt.exit_code, kExitFailed);
    EXPECT_THAT(rebuilt.err,
                testing::AllOf(testing::HasSubstr(why), testing::HasSubstr("nothing was changed")));
    EXPECT_EQ(lines(cluster_.ctl({"-o", "json", "member", "list"}).out).size(), 3u);
  };
  cluster_.kill(2);
  const std::string data = cluster_.data_directory(2);
  expect_failure(data, "127.0.0.1:" + std::to_string(free_port()), "cannot be reached");
  expect_failure(data, cluster_.peer(1), "the member 'n2' has the peer address");
  cluster_.kill(1);
  std::filesystem::copy(cluster_.data_directory(1), files_.path() / "n2",
                        std::filesystem::copy_options::recursive);
  cluster_.start(1);
  cluster_.wait_until_serving();
  expect_failure(files_.path() / "n2", cluster_.peer(2), "belongs to the member 'n2'");
  std::filesystem::create_directories(data + "/removed/x");
  expect_failure(data, cluster_.peer(2), "removed is a directory");
}

TEST(NewDisks, WaitForTheirPeersInAnyStartOrder_AndNameTheMissingOne) {
  Cluster cluster;
  cluster.start(2);
  cluster.start(0);
  const std::string missing = "the first start waits for n2 at " + cluster.peer(1);
  EXPECT_TRUE(eventually([&] {
    return cluster.log(0).find(missing) != std::string::npos &&
           cluster.log(2).find(missing) != std::string::npos;
  })) << cluster.log(0);
  const RunResult health =
      cluster.ctl({"--endpoints", cluster.endpoint(0), "--timeout", "2s", "health"});
  EXPECT_EQ(health.exit_code, 7);
  EXPECT_NE(health.err.find(missing + ": Connection refused"), std::string::npos) << health.err;
  // Restarted before it has voted, it keeps its identity and waits again.
  cluster.kill(0);
  cluster.start(0);
  cluster.start(1);
  cluster.wait_until_serving();
  EXPECT_EQ(cluster.ctl({"put", "a", "1"}).exit_code, 0);
  // From now on a majority is enough.
  cluster.kill_all();
  cluster.start(0);
  cluster.start(2);
  cluster.wait_until_serving();
}

}  // namespace
}  // namespace coord::test
