// Unusable disks: put back to an older copy, damaged or lost. The member reports it and exits, and
// --rebuild restores it from the others.
#include <gtest/gtest.h>
#include <signal.h>

#include <filesystem>
#include <fstream>
#include <functional>

#include "tests/support/cluster.h"

namespace coord::test {
namespace {

namespace fs = std::filesystem;

class Disks : public testing::Test {
 protected:
  void SetUp() override {
    cluster_.start_all();
    cluster_.wait_until_serving();
  }

  void write(const std::string& value, int keys = 10) {
    for (int i = 0; i < keys; ++i) {
      ASSERT_EQ(cluster_.ctl({"put", "key" + std::to_string(i), value}).exit_code, 0);
    }
  }
  std::string read(const std::string& key) { return cluster_.ctl({"get", key}).out; }
  // Reads the member's local copy.
  std::string read_at(int member, const std::string& key) {
    return cluster_
        .ctl({"--endpoints", cluster_.endpoint(member), "--timeout", "1s", "get", key, "--stale"})
        .out;
  }

  std::string copy_of(int member) const { return cluster_.data_directory(member) + ".copy"; }
  void copy(int member) {
    fs::copy(cluster_.data_directory(member), copy_of(member), fs::copy_options::recursive);
  }
  void put_back(int member) {
    fs::remove_all(cluster_.data_directory(member));
    fs::rename(copy_of(member), cluster_.data_directory(member));
  }

  void expect_unusable(int member, const std::string& why) {
    for (int start = 0; start < 2; ++start) {
      EXPECT_EQ(cluster_.process(member).wait(Milliseconds(15000)), kExitDiskUnusable)
          << cluster_.log(member);
      const std::string log = cluster_.log(member);
      const std::string end = log.substr(log.rfind('\n', log.size() - 2) + 1);
      EXPECT_NE(end.find(why), std::string::npos) << "start " << start << ": " << end;
      EXPECT_NE(end.find(cluster_.data_directory(member)), std::string::npos) << end;
      EXPECT_NE(end.find("--rebuild"), std::string::npos) << end;
      if (start == 0) cluster_.start(member);  // refuses at once, for the same reason
    }
  }
  // Every member is a healthy voter, and there are no extra members.
  bool is_fully_healthy() {
    const std::vector<std::string> members = lines(cluster_.ctl({"-o", "json", "status"}).out);
    int voters = 0;
    for (const std::string& line : members) {
      const std::string role = json_field(line, "role");
      voters += role == "follower" || role == "leader" ? 1 : 0;
    }
    return voters == cluster_.size() && members.size() == static_cast<std::size_t>(voters) &&
           cluster_.ctl({"health", "--strict"}).exit_code == 0;
  }
  void rebuild(int member) {
    cluster_.start(member, {"--rebuild"});
    ASSERT_TRUE(eventually([&] {
      return cluster_.log(member).find("rebuild complete") != std::string::npos;
    })) << cluster_.log(member);
    EXPECT_TRUE(eventually([&] { return is_fully_healthy(); })) << cluster_.ctl({"status"}).out;
  }

  Cluster cluster_;
};

TEST_F(Disks, OlderCopy_IsDetectedAndRebuilt) {
  write("old");
  const int member = (cluster_.leader() + 1) % 3;
  cluster_.terminate(member);
  copy(member);
  cluster_.start(member);
  cluster_.wait_until_serving();
  write("new");
  ASSERT_TRUE(eventually([&] { return read_at(member, "key9") == "new\n"; }));
  cluster_.kill(member);
  put_back(member);
  cluster_.start(member);
  expect_unusable(member, "was put back to an older copy");
  write("newer");

  rebuild(member);
  EXPECT_TRUE(eventually([&] { return read_at(member, "key9") == "newer\n"; }));
  // Afterwards it restarts like any other member.
  cluster_.terminate(member);
  cluster_.start(member);
  EXPECT_TRUE(eventually([&] { return is_fully_healthy(); }));
}

TEST_F(Disks, OlderCopyOfARunningLeader_IsDetectedByTheNextLeader) {
  write("old");
  const int member = cluster_.leader();
  cluster_.pause(member);  // like a virtual machine snapshot
  copy(member);
  cluster_.resume(member);
  cluster_.wait_until_serving();
  write("new", 20);
  cluster_.kill(member);
  cluster_.wait_until_serving();
  put_back(member);
  cluster_.start(member);
  expect_unusable(member, "was put back to an older copy");
  EXPECT_EQ(read("key19"), "new\n");
}

TEST_F(Disks, OlderCopiesOfTwo_AreDetectedByTheThird_AndLaterWritesSurvive) {
  write("old");
  for (const int member : {0, 1, 2}) cluster_.terminate(member);
  copy(0);
  copy(1);
  cluster_.start_all();
  cluster_.wait_until_serving();
  write("lost");
  for (const int member : {0, 1, 2}) cluster_.terminate(member);
  put_back(0);
  put_back(1);
  cluster_.start(0);
  cluster_.start(1);
  cluster_.wait_until_serving();
  write("since", 5);
  cluster_.start(2);
  expect_unusable(2, "has entries that the cluster has lost");
  EXPECT_EQ(read("key4"), "since\n");
  EXPECT_EQ(read("key5"), "old\n");
  rebuild(2);
  EXPECT_TRUE(eventually([&] { return read_at(2, "key4") == "since\n"; }));
}

TEST_F(Disks, DamagedLog_IsRefused_AndRebuilt) {
  write("x");
  const int member = (cluster_.leader() + 1) % 3;
  cluster_.terminate(member);
  for (const auto& entry : fs::directory_iterator(cluster_.data_directory(member) + "/log")) {
    if (entry.path().extension() != ".log") continue;
    std::fstream file(entry.path(), std::ios::in | std::ios::out | std::ios::binary);
    file.write("damaged", 7);
  }
  cluster_.start(member);
  expect_unusable(member, "this member's log cannot be trusted");
  rebuild(member);
  EXPECT_TRUE(eventually([&] { return read_at(member, "key9") == "x\n"; }));
}

TEST_F(Disks, DamagedMetadata_IsRefusedWithAdvice_AndRebuilt) {
  write("x");
  const std::function<void(const fs::path&)> damages[] = {
      [](const fs::path& data) {
        std::fstream(data / "state/data.mdb", std::ios::in | std::ios::out)
            << std::string(8192, 'x');
      },
      [](const fs::path& data) { fs::resize_file(data / "met", 0); },
      [](const fs::path& data) { ASSERT_TRUE(fs::remove(data / "identity")); }};
  for (const auto& damage : damages) {
    const int member = (cluster_.leader() + 1) % 3;
    cluster_.terminate(member);
    damage(cluster_.data_directory(member));
    cluster_.start(member);
    expect_unusable(member, "");
    rebuild(member);
    EXPECT_TRUE(eventually([&] { return read_at(member, "key9") == "x\n"; }));
  }
}

TEST_F(Disks, LostDisk_IsRebuilt) {
  write("x");
  const int member = (cluster_.leader() + 1) % 3;
  cluster_.kill(member);
  cluster_.wipe(member);
  rebuild(member);
  EXPECT_TRUE(eventually([&] { return read_at(member, "key9") == "x\n"; }));
}

TEST_F(Disks, InterruptedRebuild_IsCompletedByTheNextRebuild) {
  write("x", 3);
  const int member = (cluster_.leader() + 1) % 3;
  cluster_.kill(member);
  for (int tries = 0; tries < 12; ++tries) {
    cluster_.start(member, {"--rebuild"});
    // Kill it at a different step each time.
    cluster_.process(member).wait(Milliseconds(20 + 70 * tries));
    cluster_.kill(member);
  }
  rebuild(member);
  EXPECT_TRUE(eventually([&] { return read_at(member, "key2") == "x\n"; }));
}

// The second start may come from a supervisor, without --rebuild.
TEST_F(Disks, InterruptedRebuild_IsCompletedByANormalStart) {
  const int member = (cluster_.leader() + 1) % 3;
  cluster_.kill(member);
  cluster_.start(member, {"--rebuild"});
  ASSERT_TRUE(eventually([&] {
    // The new identity is that of a joining member: it lists no initial members.
    const std::string identity = file_text(cluster_.data_directory(member) + "/identity");
    return !identity.empty() && identity.find("initial") == std::string::npos;
  }));
  cluster_.kill(member);
  cluster_.start(member);
  EXPECT_TRUE(eventually([&] { return is_fully_healthy(); })) << cluster_.log(member);
}

TEST_F(Disks, Rebuild_ChangesNothing_WhenTheOthersHaveNoQuorum) {
  write("x", 1);
  cluster_.kill_all();
  const std::size_t logged = cluster_.log(1).size();
  cluster_.start(1);
  ASSERT_TRUE(
      eventually([&] { return cluster_.log(1).find("serving", logged) != std::string::npos; }));
  cluster_.start(0, {"--rebuild"});
  EXPECT_EQ(cluster_.process(0).wait(Milliseconds(60000)), 1) << cluster_.log(0);
  EXPECT_NE(cluster_.log(0).find("nothing was changed"), std::string::npos) << cluster_.log(0);
  cluster_.start(0);
  cluster_.wait_until_serving();
  EXPECT_EQ(read("key0"), "x\n");
}

TEST_F(Disks, Rebuild_IsRefused_WhenTheMemberIsRunning) {
  const std::string directory = cluster_.data_directory(0);
  const RunResult second =
      run({program("coordd"), "--name", "n1", "--data-dir", directory, "--listen-client",
           "127.0.0.1:" + std::to_string(free_port()), "--listen-peer",
           "127.0.0.1:" + std::to_string(free_port()), "--rebuild"});
  EXPECT_EQ(second.exit_code, 1);
  EXPECT_NE(second.err.find("is in use by another process"), std::string::npos) << second.err;
  EXPECT_TRUE(eventually([&] { return is_fully_healthy(); }));
}

TEST(DiskOfOne, Rebuild_IsRefusedAndKeepsTheData) {
  Cluster cluster({.members = 1});
  cluster.start(0);
  cluster.wait_until_serving();
  ASSERT_EQ(cluster.ctl({"put", "a", "1"}).exit_code, 0);
  cluster.terminate(0);
  cluster.start(0, {"--rebuild"});
  EXPECT_EQ(cluster.process(0).wait(Milliseconds(30000)), 1);
  EXPECT_NE(cluster.log(0).find("no other member to rebuild from"), std::string::npos)
      << cluster.log(0);
  cluster.start(0);
  cluster.wait_until_serving();
  EXPECT_EQ(cluster.ctl({"get", "a"}).out, "1\n");
}

TEST(DiskOfOne, Sigbus_IsLoggedBeforeTheProcessDies) {
  Cluster cluster({.members = 1});
  cluster.start(0);
  cluster.wait_until_serving();
  cluster.process(0).signal(SIGBUS);
  EXPECT_EQ(cluster.process(0).wait(Milliseconds(5000)), 128 + SIGBUS);
  const std::string log = cluster.log(0);
  const std::string end = log.substr(log.rfind('\n', log.size() - 2) + 1);
  EXPECT_NE(end.find("memory-mapped file in " + cluster.data_directory(0)), std::string::npos)
      << end;
}

}  // namespace
}  // namespace coord::test
