// Backups of a cluster under load, and restoring them into new clusters.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <set>

#include "tests/integration/write_load.h"
#include "tests/support/cluster.h"

namespace coord::test {
namespace {

using testing::HasSubstr;

// Every key with its value, one per line.
std::set<std::string> keys_of(Cluster& cluster, const std::vector<std::string>& more = {}) {
  std::vector<std::string> command = {"get", "", "--prefix"};
  command.insert(command.end(), more.begin(), more.end());
  const RunResult all = cluster.ctl(command);
  EXPECT_EQ(all.exit_code, 0) << all.err;
  const auto found = lines(all.out);
  return {found.begin(), found.end()};
}

class Backup : public ::testing::Test {
 protected:
  std::string path(const std::string& name) const { return directory_.path() / name; }

  // Creates the members' data directories and starts the members.
  void restore(Cluster& cluster, const std::string& file) {
    for (int member = 0; member < cluster.size(); ++member) {
      const RunResult made =
          cluster.ctl({"snapshot", "restore", file, "--data-dir", cluster.data_directory(member),
                       "--name", cluster.name(member), "--initial-cluster", cluster.member_list()});
      ASSERT_EQ(made.exit_code, 0) << made.err;
    }
    cluster.start_all();
    cluster.wait_until_serving();
  }

  TemporaryDirectory directory_;
};

TEST_F(Backup, TakenUnderLoad_RestoresIntoANewCluster) {
  Cluster old;
  old.start_all();
  old.wait_until_serving();
  for (int i = 0; i < 50; ++i) {
    ASSERT_EQ(old.ctl({"put", "before/" + std::to_string(i), "value"}).exit_code, 0);
  }
  std::string revision;
  {
    WriteLoad load(old.endpoint_list(), 8);
    ASSERT_TRUE(eventually([&] {
      return old.ctl({"get", "", "--prefix", "--count"}).out > "200";
    }));
    ASSERT_EQ(old.ctl({"put", "just/before", "it"}).exit_code, 0);
    const RunResult saved = old.ctl({"-o", "json", "snapshot", "save", path("backup")});
    ASSERT_EQ(saved.exit_code, 0) << saved.err;
    revision = json_field(saved.out, "revision");
    load.stop();
    EXPECT_THAT(load.failures(), testing::IsEmpty());
  }
  // The backup must contain exactly the keys at that revision.
  const std::set<std::string> expected = keys_of(old, {"--rev", revision});
  EXPECT_GT(expected.size(), 50u);
  const RunResult status = old.ctl({"-o", "json", "snapshot", "status", path("backup")});
  EXPECT_EQ(status.exit_code, 0) << status.err;
  EXPECT_EQ(json_field(status.out, "revision"), revision);
  EXPECT_EQ(json_field(status.out, "keys"), std::to_string(expected.size()));
  old.kill_all();

  Cluster restored;
  restore(restored, path("backup"));
  EXPECT_EQ(keys_of(restored), expected);
  EXPECT_EQ(restored.ctl({"get", "just/before"}).out, "it\n");
  const RunResult put = restored.ctl({"-o", "json", "put", "after", "1"});
  EXPECT_EQ(put.exit_code, 0) << put.err;
  EXPECT_GT(std::stoull(json_field(put.out, "revision")), std::stoull(revision) + (1ull << 32));
  // A watch resumed from the old cluster must report that it has missed events.
  const RunResult watch =
      restored.ctl({"watch", "before/", "--prefix", "--rev", revision, "--until-now"});
  EXPECT_EQ(watch.exit_code, kExitFailed);
  EXPECT_THAT(watch.err, HasSubstr("oldest kept is"));
  // Restored members are ordinary members: they restart, and the cluster can grow.
  restored.kill_all();
  restored.start_all();
  restored.wait_until_serving();
  EXPECT_EQ(restored.ctl({"get", "after"}).out, "1\n");
  const int fourth = restored.add_joining();
  restored.start(fourth);
  ASSERT_TRUE(eventually([&] {
    return restored.log(fourth).find("coordctl member add") != std::string::npos;
  })) << restored.log(fourth);
  const RunResult added = restored.ctl({"member", "add", "n4", "--peer", restored.peer(fourth)});
  EXPECT_EQ(added.exit_code, 0) << added.err << restored.log(fourth);
  const RunResult there =
      restored.ctl({"--endpoints", restored.endpoint(fourth), "get", "before/7", "--stale"});
  EXPECT_EQ(there.out, "value\n");
}

TEST_F(Backup, OlderOneAfterANewerOne_ReusesNoRevision) {
  const auto put = [](Cluster& cluster) {
    return std::stoull(json_field(cluster.ctl({"-o", "json", "put", "a", "1"}).out, "revision"));
  };
  Cluster old({.members = 1});
  old.start_all();
  old.wait_until_serving();
  std::uint64_t highest = 0;
  for (const char* day : {"monday", "tuesday"}) {
    highest = put(old);
    ASSERT_EQ(old.ctl({"snapshot", "save", path(day)}).exit_code, 0);
  }
  old.kill_all();
  for (const char* day : {"tuesday", "monday"}) {
    Cluster restored;
    restore(restored, path(day));
    const std::uint64_t revision = put(restored);
    EXPECT_GT(revision, highest) << day;
    highest = revision;
  }
}

TEST_F(Backup, WithoutAQuorum_SucceedsOnlyWithStale) {
  Cluster cluster;
  cluster.start_all();
  cluster.wait_until_serving();
  ASSERT_EQ(cluster.ctl({"put", "a", "1"}).exit_code, 0);
  const std::string left = cluster.endpoint(0);
  ASSERT_TRUE(eventually([&] {
    return cluster.ctl({"--endpoints", left, "get", "a", "--stale"}).out == "1\n";
  }));
  cluster.kill(1);
  cluster.kill(2);
  EXPECT_EQ(cluster.ctl({"--endpoints", left, "--timeout", "1s", "snapshot", "save", path("no")})
                .exit_code,
            7);
  EXPECT_TRUE(std::filesystem::is_empty(directory_.path()));
  const RunResult saved =
      cluster.ctl({"--endpoints", left, "snapshot", "save", path("backup"), "--stale"});
  EXPECT_EQ(saved.exit_code, 0) << saved.err;
  EXPECT_EQ(cluster.ctl({"snapshot", "status", path("backup")}).exit_code, 0);
}

TEST_F(Backup, Recover_RestoresTheDataOfOneSurvivingDisk) {
  Cluster old;
  old.start_all();
  old.wait_until_serving();
  for (int i = 0; i < 30; ++i) {
    ASSERT_EQ(old.ctl({"put", "k/" + std::to_string(i), std::to_string(i)}).exit_code, 0);
  }
  // The next checkpoint is then 10 s away, so the last write is only in the log.
  old.kill(1);
  old.start(1);
  old.wait_until_serving();
  ASSERT_EQ(old.ctl({"put", "k/last", "30"}).exit_code, 0);
  const std::set<std::string> expected = keys_of(old);
  ASSERT_TRUE(eventually([&] {
    return old.ctl({"--endpoints", old.endpoint(1), "get", "k/last", "--stale"}).out == "30\n";
  }));
  const std::vector<std::string> recover = {"snapshot", "recover", path("backup"), "--data-dir",
                                            old.data_directory(1)};
  const auto agreed = [&] {
    std::vector<std::string> command = recover;
    command.push_back("--yes");
    return old.ctl(command);
  };
  const RunResult running = agreed();
  EXPECT_EQ(running.exit_code, kExitFailed);
  EXPECT_THAT(running.err, HasSubstr("in use by another process"));
  old.kill_all();
  old.wipe(0);
  old.wipe(2);

  const RunResult unasked = old.ctl(recover);
  EXPECT_EQ(unasked.exit_code, kExitUsage);
  EXPECT_THAT(unasked.err, HasSubstr("--yes"));
  EXPECT_FALSE(std::filesystem::exists(path("backup")));
  const RunResult recovered = agreed();
  ASSERT_EQ(recovered.exit_code, 0) << recovered.err;
  EXPECT_THAT(recovered.err, HasSubstr("n2 has revision"));
  EXPECT_THAT(recovered.err, HasSubstr("may not have been committed"));

  Cluster restored;
  restore(restored, path("backup"));
  EXPECT_EQ(keys_of(restored), expected);
  EXPECT_EQ(restored.ctl({"put", "k/0", "again"}).exit_code, 0);
  // Recovery does not modify the disk, so it can be repeated.
  EXPECT_EQ(agreed().exit_code, 0);
}

TEST_F(Backup, DamagedFile_IsRejected) {
  Cluster cluster({.members = 1});
  cluster.start_all();
  cluster.wait_until_serving();
  ASSERT_EQ(cluster.ctl({"put", "a", std::string(1000, 'x')}).exit_code, 0);
  ASSERT_EQ(cluster.ctl({"snapshot", "save", path("backup")}).exit_code, 0);
  {
    std::fstream file(path("backup"), std::ios::in | std::ios::out | std::ios::binary);
    file.seekp(700);
    file.put('\x7f');
  }
  const RunResult status = cluster.ctl({"snapshot", "status", path("backup")});
  EXPECT_EQ(status.exit_code, kExitFailed);
  EXPECT_THAT(status.err, HasSubstr("is damaged near byte"));
  const RunResult restored =
      cluster.ctl({"snapshot", "restore", path("backup"), "--data-dir", path("new"), "--name", "n1",
                   "--initial-cluster", "n1=127.0.0.1:4702"});
  EXPECT_EQ(restored.exit_code, kExitFailed);
  EXPECT_FALSE(std::filesystem::exists(path("new")));
}

}  // namespace
}  // namespace coord::test
