// The commands under lock, elect, job run and group join: their implied guard, and how coordctl
// lets go after a break or a kill.
#include <signal.h>

#include <string>

#include "tests/client/coordctl/shell.h"

namespace coord::test {
namespace {

using ::testing::HasSubstr;

class CoordctlGuards : public ShellTest {
 protected:
  struct Kind {
    std::string holds;
    std::string breaks;
  };

  CoordctlGuards() {
    serve();
    out("cat >await", "until test -e $1; do sleep 0.02; done");
  }

  Process start(const std::string& line) const {
    return Process({"/bin/sh", "-c", script("exec " + line)}, {.output_file = path("log")});
  }
  bool appears(const std::string& file) const {
    return eventually([&] { return std::filesystem::exists(path(file)); });
  }
  // Runs `late` under `holds`, after `breaks` has taken a hold from the outermost coordctl. That
  // one is stopped, and so cannot notice. Returns the output.
  std::string after_a_loss(const Kind& kind, const std::string& late) const {
    out("rm -f ready go done; cat >work",
        "touch ready; sh await go; { " + late + "\n} >said 2>errors; touch done; exec sleep 100");
    Process holder = start(kind.holds + " sh work");
    EXPECT_TRUE(appears("ready")) << file_text(path("log"));
    holder.signal(SIGSTOP);
    out(kind.breaks + " --skip-delay; touch go");
    EXPECT_TRUE(appears("done"));
    holder.signal(SIGTERM);
    holder.signal(SIGCONT);
    EXPECT_TRUE(holder.wait(kExitWait));
    return file_text(path("said"));
  }
  static std::vector<Kind> kinds(const std::string& flags) {
    const std::string end = " --ttl 10m " + flags + " --";
    return {{"coordctl lock l" + end, "coordctl lock --break l"},
            {"coordctl elect e" + end, "coordctl elect --break e"},
            {"coordctl job run j --id a" + end, "coordctl lock --break j"},
            {"coordctl group join g --shards 1" + end, "coordctl group break g 0"}};
  }

  static constexpr Milliseconds kExitWait{30'000};
  static constexpr const char* kPut = "coordctl put k late >/dev/null; echo $?";
  const Kind lock_ = kinds("").front();
};

TEST_F(CoordctlGuards, LateWrite_IsRefused_UnderEachHold_UnlessThatIsUnguarded) {
  for (const Kind& kind : kinds("")) {
    EXPECT_EQ(after_a_loss(kind, kPut), "5\n") << kind.holds;
    EXPECT_THAT(file_text(path("errors")), HasSubstr("--unguarded"));
  }
  for (const Kind& kind : kinds("--unguarded"))
    EXPECT_EQ(after_a_loss(kind, kPut), "0\n") << kind.holds;
}

TEST_F(CoordctlGuards, EveryCommandThatWrites_IsGuarded_ButNoRead) {
  out("coordctl put k 1; coordctl export k >exported");
  out("cat >writes", "then\nput k 2\n");
  out("cat >reads", "then\nget k\n");
  const std::string each =
      "for words in 'put k 2' 'del k' 'del k --expect 1' 'del k --prefix' 'cas k --set 2 --expect "
      "1' "
      "'increment k' 'cp k c' 'mv k m' 'import <exported' 'txn <writes' "
      "'txn <reads' 'get k' 'put report lost --unguarded'; "
      "do sh -c \"coordctl $words\" >/dev/null; printf $?; done";
  EXPECT_EQ(after_a_loss(lock_, each), "5555555555000") << file_text(path("errors"));
  EXPECT_EQ(out("coordctl get '' --prefix"), "k\t1\nreport\tlost\n");
  expect_error("coordctl put k v --unguarded --guard lock:l:1", 2, "--guard");
}

TEST_F(CoordctlGuards, SharedLockAndPermit_ImplyNoGuard_ButKeepTheOuterOne) {
  for (const std::string flags : {"--shared", "--permits 2"}) {
    EXPECT_EQ(after_a_loss(kinds(flags).front(), kPut), "0\n") << flags;
    const std::string nested = lock_.holds + " coordctl lock inner " + flags + " --";
    EXPECT_EQ(after_a_loss({nested, lock_.breaks}, kPut), "5\n") << flags;
  }
}

TEST_F(CoordctlGuards, InnerLock_HidesNoLossOfTheOuterOne) {
  const std::string nested = lock_.holds + " coordctl lock inner --";
  out(nested + " coordctl put k v");
  EXPECT_EQ(after_a_loss({nested, lock_.breaks}, kPut), "5\n");
}

TEST_F(CoordctlGuards, CommandForAnotherCluster_IsUnguarded) {
  Cluster second(lone_member());
  second.start_all();
  second.wait_until_serving();
  const std::string there = second.endpoints();
  out("coordctl lock l -- coordctl --endpoints " + there + " put a 1");
  out("coordctl lock l -- env COORDCTL_ENDPOINTS=" + there + " coordctl put b 1");
  // The hold in between is in that cluster.
  const std::string here = cluster_->endpoints();
  const std::string nested = lock_.holds + " coordctl --endpoints " + there + " lock inner --";
  EXPECT_EQ(after_a_loss({nested, lock_.breaks},
                         std::string(kPut) + "; export COORDCTL_ENDPOINTS=" + here + "; " + kPut),
            "0\n5\n");
}

TEST_F(CoordctlGuards, CommandWithAnotherLogin_IsUnguarded) {
  out("echo a-password >password; for user in root ann; do "
      "coordctl user add $user --role admin --password-stdin <password; done");
  const std::string as = "coordctl --password-file password --user ";
  out(as + "root auth enable");
  const std::string put = " put k v >/dev/null; echo $?; ";
  EXPECT_EQ(after_a_loss({as + "root lock l --ttl 10m --", as + "root lock --break l"},
                         "coordctl" + put + as + "root" + put + as + "ann" + put +
                             "COORDCTL_USER=ann COORDCTL_PASSWORD=a-password coordctl" + put),
            "5\n5\n0\n0\n");
}

TEST_F(CoordctlGuards, Daemon_WritesAcrossTheRelease) {
  out("cat >daemon",
      "until test -e stop; do coordctl increment n || touch failed; touch $1; done; touch ended");
  for (int round = 0; round < 5; ++round) {
    out("rm -f stop ended ready; coordctl lock l -- sh -c "
        "'setsid sh daemon ready >/dev/null 2>&1 & sh await ready'");
    out("rm ready; sh await ready; touch stop; sh await ended");
  }
  EXPECT_FALSE(std::filesystem::exists(path("failed")));
}

// The write has taken its guard, but the stopped member keeps it from being sent.
TEST_F(CoordctlGuards, WriteThatTheReleaseOvertakes_IsSentAgain) {
  out("cat >work",
      "touch ready; sh await go\n"
      "setsid sh -c 'coordctl put k v & echo $! >pid; wait $!; echo $? >code; touch done' &\n"
      "until ls -l /proc/$(cat pid)/fd | grep -q socket; do sleep 0.02; done\n"
      "kill -STOP $(cat pid); touch stopped");
  Process holder = start("coordctl lock l --ttl 10m -- sh work");
  ASSERT_TRUE(appears("ready"));
  cluster_->pause(0);
  out("touch go");
  EXPECT_TRUE(appears("stopped"));
  cluster_->resume(0);
  EXPECT_EQ(holder.wait(kExitWait), 0);
  out("kill -CONT $(cat pid)");
  ASSERT_TRUE(appears("done"));
  EXPECT_EQ(out("cat code; coordctl get k"), "0\nv\n");
}

TEST_F(CoordctlGuards, Trap_IsStillGuarded_AfterCoordctlIsKilled) {
  out("cat >work",
      "trap 'coordctl put k late; echo $? >code; touch done; exit' TERM\n"
      "touch ready; sleep 100 & wait");
  Process holder = start("coordctl lock l --ttl 10m -- sh work");
  ASSERT_TRUE(appears("ready"));
  holder.signal(SIGSTOP);
  out("coordctl lock --break l --skip-delay");
  holder.signal(SIGKILL);
  ASSERT_TRUE(appears("done"));
  EXPECT_EQ(out("cat code"), "5\n");
}

TEST_F(CoordctlGuards, WatchdogWithAnotherStartTime_ImpliesNoGuard) {
  const std::string changed =
      R"(COORDCTL_HOLDS=$(printf %s "$COORDCTL_HOLDS" | sed 's/ [0-9]/&0/') )";
  EXPECT_EQ(after_a_loss(lock_, changed + kPut), "0\n");
}

// As for another user, the kernel denies a new user namespace the files of the watchdog.
TEST_F(CoordctlGuards, CommandWithoutTheRightsOfCoordctl_IsGuarded) {
  const std::string put = std::string("unshare --user ") + kPut;
  EXPECT_EQ(out("coordctl lock l -- " + put), "0\n");
  EXPECT_EQ(after_a_loss(lock_, put), "5\n");
}

TEST_F(CoordctlGuards, NextHolder_StartsWhenTheCommandHasEnded_AfterABreakOrAKill) {
  out("cat >work",
      "if test -e ready; then exit; fi; trap 'touch stopping; sh await go; exit' TERM\n"
      "echo ${COORD_LOCK_SESSION:-${COORD_ELECTION_SESSION:-$COORD_SHARD_SESSION}} >session\n"
      "touch ready; sleep 100 & wait");
  for (const Kind& kind : kinds("--delay 100ms")) {
    for (const std::string& blow :
         {kind.breaks, std::string("coordctl session kill $(cat session)")}) {
      SCOPED_TRACE(kind.holds + ", " + blow);
      out("rm -f ready stopping go next; coordctl job forget j --all || true");
      Process holder = start(kind.holds + " sh work");
      ASSERT_TRUE(appears("ready"));
      EXPECT_THAT(sh(blow).err, HasSubstr("has stopped"));
      ASSERT_TRUE(appears("stopping"));
      holder.signal(SIGTERM);  // or a worker would get its shard again
      Process next = start(kind.holds + " touch next");
      EXPECT_EQ(next.wait(Milliseconds(700)), std::nullopt);
      EXPECT_FALSE(std::filesystem::exists(path("next")));
      out("touch go");
      EXPECT_TRUE(appears("next"));
      next.signal(SIGTERM);
      EXPECT_TRUE(holder.wait(kExitWait) && next.wait(kExitWait));
    }
  }
}

TEST_F(CoordctlGuards, HolderThatDoesNotLetGo_IsShown_AndSkipDelayEndsTheWait) {
  out("cat >work", "echo $COORD_LOCK_SESSION $COORD_SHARD_SESSION >new; mv new session; sleep 100");
  Process holder = start("coordctl lock l --ttl 10m -- sh work");
  ASSERT_TRUE(appears("session"));
  holder.signal(SIGSTOP);
  out("coordctl session kill $(cat session)");
  EXPECT_THAT(out("coordctl lock --show l"), HasSubstr("has yet to stop; waiting at most"));
  EXPECT_THAT(out("coordctl lock --show l -o json"), HasSubstr("\"stopping\":true"));
  out("coordctl session kill $(cat session) --skip-delay; coordctl lock l --try -- rm session");

  Process worker = start("coordctl group join g --shards 1 --ttl 10m -- sh work");
  ASSERT_TRUE(appears("session"));
  worker.signal(SIGSTOP);
  out("coordctl group break g 0");
  EXPECT_THAT(out("coordctl group show g"), HasSubstr("shard 0  its former owner has yet to stop"));
  EXPECT_THAT(out("coordctl group show g -o json"), HasSubstr("\"stopping\":true"));
  out("coordctl group break g 0 --skip-delay");
  EXPECT_THAT(out("coordctl group show g -o json"), HasSubstr("\"stopping\":false"));
}

TEST_F(CoordctlGuards, Evict_WaitsForTheHolder_UnlessThatIsSkipped) {
  out("echo a-password >password; for user in root ann; do "
      "coordctl user add $user --role admin --password-stdin <password; done");
  environment_["COORDCTL_USER"] = "root";
  environment_["COORDCTL_PASSWORD"] = "a-password";
  out("coordctl auth enable");
  for (const std::string flag : {"--skip-delay", ""}) {
    out("rm -f ready");
    Process holder =
        start("coordctl --user ann lock l --ttl 10m -- sh -c 'touch ready; sleep 100'");
    ASSERT_TRUE(appears("ready"));
    holder.signal(SIGSTOP);
    out("coordctl user evict ann " + flag);
    EXPECT_EQ(sh("coordctl lock l --try -- true").exit_code, flag.empty() ? 5 : 0);
    holder.signal(SIGCONT);
    EXPECT_EQ(holder.wait(kExitWait), 5);
    out("coordctl lock l --try -- true");
  }
}

}  // namespace
}  // namespace coord::test
