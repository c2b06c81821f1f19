// coordctl group, elect --again, and what all standbys have in common.
#include <signal.h>

#include <map>
#include <string>

#include "tests/client/coordctl/shell.h"

namespace coord::test {
namespace {

class CoordctlServices : public ShellTest {
 protected:
  CoordctlServices() { serve(); }

  Process start(const std::string& line) const {
    return Process({"/bin/sh", "-c", script("exec coordctl " + line)},
                   {.output_file = path("log")});
  }
  // Each command holds a file lock for its shard, and records if another still does.
  Process join(const std::string& value, const std::string& flags,
               const std::string& work = "exec sleep 1000") const {
    return start("group join g " + value + " --shards 2 " + flags +
                 " -- sh -c 'exec 9>lock$COORD_SHARD_NUMBER; flock -n 9 || echo >>overlap; " +
                 "echo $PPID >watchdog; echo $COORD_SHARD_TOKEN >>" + value + "; " + work + "'");
  }
  bool reaches(const std::string& file, std::size_t count) const {
    return eventually([&] { return lines(file_text(path(file))).size() >= count; });
  }
  // Stops the process, and queues more signals than it can read while a reply reaches it.
  static void stop_with_signals_queued(Process& process) {
    process.signal(SIGSTOP);
    for (int count = 0; count < 5'000; ++count) process.signal(SIGRTMIN);
  }
  void TearDown() override { EXPECT_FALSE(std::filesystem::exists(path("overlap"))); }

  static constexpr Milliseconds kExitWait{30'000};
};

TEST_F(CoordctlServices, Workers_ShareShards_AndHandThemOverWhenOneLeaves) {
  Process a = join("a", "--ttl 60s --grace 200ms", "trap \"\" TERM; sleep 1000");
  ASSERT_TRUE(reaches("a", 2)) << file_text(path("log"));
  Process b = join("b", "--ttl 60s");
  ASSERT_TRUE(reaches("b", 1));
  EXPECT_EQ(out("coordctl group list"), "g\t2 shards\t2 workers\t0 moving\t0 unowned\n");
  EXPECT_THAT(out("coordctl group show g"),
              ::testing::ContainsRegex("\"b\"  session .* shards [01]\n"));
  EXPECT_THAT(out("coordctl group show g -o json"),
              ::testing::HasSubstr("{\"number\":1,\"session\":"));
  expect_error("coordctl group break g 2", 2, "has 2 shards");
  EXPECT_NE(sh("coordctl group join g --shards 3 -- true").exit_code, 0);

  a.signal(SIGTERM);
  EXPECT_EQ(a.wait(kExitWait), 0);
  ASSERT_TRUE(reaches("b", 2));
  out("coordctl group break g 1");
  ASSERT_TRUE(reaches("b", 3));
  out("coordctl put k v --guard shard:g:1:$(tail -n 1 b)");
  EXPECT_EQ(sh("coordctl put k v --guard shard:g:1:$(head -n 1 a)").exit_code, 5);
}

TEST_F(CoordctlServices, StoppedWorker_HasNoCommandLeft_WhenItsShardsMove_AndJoinsAgain) {
  Process a = join("a", "--ttl 3s");
  ASSERT_TRUE(reaches("a", 2));
  a.signal(SIGSTOP);
  Process b = join("b", "--ttl 60s");
  ASSERT_TRUE(reaches("b", 2));
  a.signal(SIGCONT);
  EXPECT_TRUE(reaches("a", 3));
}

TEST_F(CoordctlServices, HandOver_GivesTheWholeGrace_EvenBeyondTheTtl) {
  Process a = join("a", "--ttl 4s --grace 60s",
                   "trap \"sleep 4; echo >>saved; exit\" TERM; echo >>ready; "
                   "while :; do sleep 1; done");
  EXPECT_TRUE(reaches("ready", 2));
  a.signal(SIGTERM);
  EXPECT_EQ(a.wait(kExitWait), 0);
  EXPECT_TRUE(std::filesystem::exists(path("saved")));
}

TEST_F(CoordctlServices, CommandThatNoticesABreakFirst_DoesNotEndTheWorker) {
  Process a = join("a", "--ttl 60s",
                   "while coordctl put k v --guard shard || test $? != 5; do sleep 0.2; done; "
                   "echo >>refused; exit 5");
  ASSERT_TRUE(reaches("a", 2));
  a.signal(SIGSTOP);
  out("coordctl group break g 1");
  ASSERT_TRUE(reaches("refused", 1));
  a.signal(SIGCONT);
  EXPECT_TRUE(reaches("a", 3)) << file_text(path("log"));
  a.signal(SIGTERM);
  EXPECT_EQ(a.wait(kExitWait), 0);
}

TEST_F(CoordctlServices, KilledWatchdog_EndsAllCommands_AndTheWorker) {
  Process a = join("a", "--ttl 60s", "sleep 1000 & wait");
  ASSERT_TRUE(reaches("a", 2));
  out("kill -KILL $(head -n 1 watchdog)");
  EXPECT_EQ(a.wait(kExitWait), 1);
  out("flock -n lock0 true; flock -n lock1 true");
}

TEST_F(CoordctlServices, FailedCommand_EndsTheWorker_WithItsExitCode) {
  expect_error(
      "coordctl group join a:b --shards 2 -- sh -c 'test $COORD_SHARD_NUMBER = 1 || exec sleep "
      "1000; "
      "coordctl put k $COORD_SHARD_COUNT --guard shard; sleep 1000 & exit 42'",
      42, "shard 1 exited with 42");
  EXPECT_EQ(out("coordctl get k; coordctl group list"), "2\n");
  expect_error("coordctl group join g --shards 2 -- ./missing", 127, "cannot run ./missing");
  expect_error("coordctl group join g --shards 4097 -- true", 2, "at most 4096 shards");
  EXPECT_THAT(sh("coordctl group join g $(printf %02000d 1) --shards 0").err,
              ::testing::EndsWith("at most 1024 are allowed\n"));
  expect_error("coordctl group join g --shards 2", 2, "need a command");
  expect_error("coordctl group join g --shards 0 -- true", 2, "never run");
  expect_error("coordctl put k v --guard shard", 2, "COORD_SHARD_GROUP is not set");
  expect_error("coordctl put k v --guard shard:g:7", 2, "shard:GROUP:NUMBER:TOKEN");
}

TEST_F(CoordctlServices, FailedCommand_RunsAgainAlone_WithKeepGoing_AndItsShardWaitsForTheId) {
  Process a = join("a", "--ttl 60s --keep-going --id 'pod\t0' --return-within 10m",
                   "test $COORD_SHARD_NUMBER = 0 || exit 7; echo >>healthy; exec sleep 1000");
  ASSERT_TRUE(reaches("a", 4)) << file_text(path("log"));
  ASSERT_TRUE(
      eventually([&] { return sh("coordctl group list | grep '1 failing'").exit_code == 0; }));
  EXPECT_THAT(out("coordctl group show g"),
              ::testing::ContainsRegex("shard 1  failing in .*: \"the command exited with 7\""));
  a.signal(SIGTERM);
  EXPECT_EQ(a.wait(kExitWait), 0);
  EXPECT_EQ(file_text(path("healthy")), "\n");
  EXPECT_THAT(out("coordctl group show g"),
              ::testing::HasSubstr("shard 1  waiting for \"pod\\t0\""));
  out("coordctl group break g 0 --skip-delay; coordctl group break g 1 --skip-delay");
  EXPECT_EQ(out("coordctl group list"), "");
  expect_error("coordctl group join g --shards 0 --return-within 1s", 2, "--id");
  expect_error("coordctl group join g --shards 0 --id ''", 2, "is empty");
}

TEST_F(CoordctlServices, HungCommand_StopsNoOtherShard_WithKeepGoing) {
  Process a = join("a", "--ttl 60s --grace 1h --keep-going",
                   "test $COORD_SHARD_NUMBER = 0 || trap \"\" TERM; echo >>ready; exec sleep 1000");
  ASSERT_TRUE(reaches("ready", 2)) << file_text(path("log"));
  out("coordctl group break g 1 --skip-delay");
  EXPECT_TRUE(eventually([&] { return sh("coordctl group list | grep '1 hung'").exit_code == 0; }));
  EXPECT_EQ(sh("flock -n lock0 true").exit_code, 1) << "the command of shard 0 has ended";
}

TEST_F(CoordctlServices, FailedCommand_RunsAgain_WhileStandardErrorIsBlocked) {
  out("mkfifo full");
  Process a = start(
      "group join g --shards 1 --ttl 60s --keep-going 2<>full -- sh -c 'echo >>runs; "
      "dd if=/dev/zero of=full bs=1 oflag=nonblock 2>/dev/null; exit 7'");
  EXPECT_TRUE(reaches("runs", 3));
}

TEST_F(CoordctlServices, LockNamedLikeAProgram_NeedsItsNameBeforeTheDashes) {
  expect_error("coordctl lock -- env touch ran", 2, "write lock env -- COMMAND");
  expect_error("coordctl elect -- env nice touch ran", 2, "write elect env -- COMMAND");
  expect_error("coordctl job run --id 1 -- env touch ran", 2, "write job run env -- COMMAND");
  expect_error("coordctl group join --shards 1 -- env touch ran", 2, "write group join env --");
  out("test ! -e ran");
  for (const std::string words : {"sync --", "-- sync --", "sync"}) {
    EXPECT_EQ(out("coordctl lock " + words + " printenv COORD_LOCK_NAME 2>&1"), "sync\n");
  }
  expect_error("coordctl lock -- sync", 2, "NAME is required");
}

TEST_F(CoordctlServices, WorkerThatCannotJoin_SaysSo) {
  cluster_->kill_all();
  Process worker = join("a", "--timeout 60s");
  EXPECT_TRUE(eventually([&] { return sh("grep 'not joined yet' log").exit_code == 0; }));
  cluster_->start_all();
  EXPECT_TRUE(reaches("a", 2));
}

TEST_F(CoordctlServices, SignalsToAStandby_DoNotReachItsLaterCommand) {
  for (const auto& [claim, is_queued] : std::map<std::string, std::string>{
           {"lock l", "coordctl lock --show l | grep '1 waiting'"},
           {"elect e", "coordctl elect --show e | grep '1 waiting'"},
           {"elect e --again", "coordctl elect --show e | grep '1 waiting'"},
           {"group join g --shards 1", "coordctl group list | grep '2 workers'"},
       }) {
    SCOPED_TRACE(claim);
    std::filesystem::remove(path("held"));
    Process holder = start(claim + " --ttl 60s -- sh -c 'echo >held; exec sleep 1000'");
    ASSERT_TRUE(reaches("held", 1));
    // The command lasts long enough for a forwarded signal to end it.
    Process standby = start(claim + " --ttl 60s -- sh -c 'sleep 0.1; exit 7'");
    ASSERT_TRUE(eventually([&, &line = is_queued] { return sh(line).exit_code == 0; }));
    stop_with_signals_queued(standby);
    holder.signal(SIGTERM);
    ASSERT_TRUE(holder.wait(kExitWait));
    standby.signal(SIGCONT);
    EXPECT_EQ(standby.wait(kExitWait), 7);
  }
}

TEST_F(CoordctlServices, SignalsToAnIdleWatch_DoNotReachItsLaterCommand) {
  out("coordctl put k 3");
  // The command lasts long enough for a forwarded signal to end it.
  Process watch = start("watch k --list --count 1 --keep-going -- sh -c 'sleep 0.1; exit $(cat)'");
  ASSERT_TRUE(reaches("log", 1));  // the note that the first run has failed
  stop_with_signals_queued(watch);
  out("coordctl put k 7");
  watch.signal(SIGCONT);
  EXPECT_EQ(watch.wait(kExitWait), 7);
}

TEST_F(CoordctlServices, ElectAgain_WaitsForTheCluster_AndLeadsAfterEachLoss) {
  cluster_->kill_all();
  Process leader = start(
      "--timeout 1s elect e --again -- sh -c 'echo $COORD_ELECTION_TOKEN >>led; exec sleep 1000'");
  ASSERT_TRUE(reaches("log", 1));
  EXPECT_THAT(file_text(path("log")), ::testing::HasSubstr("waiting for the cluster: "));
  EXPECT_EQ(leader.wait(Milliseconds(1'000)), std::nullopt);
  cluster_->start_all();
  ASSERT_TRUE(reaches("led", 1));
  out("coordctl elect --break e");
  ASSERT_TRUE(reaches("led", 2));

  Process standby = start("elect e standby --again");
  ASSERT_TRUE(
      eventually([&] { return sh("coordctl elect --show e | grep waits").exit_code == 0; }));
  standby.signal(SIGTERM);
  EXPECT_EQ(standby.wait(kExitWait), 5);
  leader.signal(SIGTERM);
  EXPECT_EQ(leader.wait(kExitWait), 128 + SIGTERM);
  EXPECT_EQ(sh("coordctl elect e --again -- sh -c 'exit 42'").exit_code, 42);
}

}  // namespace
}  // namespace coord::test
