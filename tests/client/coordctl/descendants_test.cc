// What becomes of a command's descendants after a failure, also when holds are nested.
#include <signal.h>

#include <string>

#include "tests/client/coordctl/shell.h"

namespace coord::test {
namespace {

using ::testing::HasSubstr;

class CoordctlDescendants : public ShellTest {
 protected:
  CoordctlDescendants() {
    serve();
    // `sh idle NAME` records its pid and sleeps. `sh await FILE...` waits for each file's content.
    out("cat >idle", "echo $$ >$1.pid; exec sleep 100 >/dev/null 2>&1");
    out("cat >await", "for file; do until test -s $file; do sleep 0.02; done; done");
    // An exited process has no /proc/PID/exe, even if it has not been reaped.
    out("cat >living",
        "for f in *.pid; do test ! -e /proc/$(cat $f)/exe || printf '%s ' ${f%.*}; done");
  }
  void TearDown() override { end_living(); }

  void end_living() const {
    sh("for name in $(sh living); do kill -KILL $(cat $name.pid); done; rm -f *.pid");
  }
  Process start(const std::string& line) const {
    return Process({"/bin/sh", "-c", script("exec " + line)}, {.output_file = path("log")});
  }
  bool prints(const std::string& line, const std::string& text) const {
    return eventually([&] { return sh(line).out.find(text) != std::string::npos; });
  }
  // The processes that live after `line` has run the script `work`, which must exit with `code`.
  std::string survivors(const std::string& line, int code) const {
    const RunResult result = sh(line + " sh work");
    EXPECT_EQ(result.exit_code, code) << line << '\n' << result.err;
    std::string names = out("sh living");
    end_living();
    return names;
  }
  // A plain child, one in another group, an orphan, and two daemons with a plain child each.
  void write_work(const std::string& end) const {
    out("cat >parent", "env --default-signal=HUP sh idle $1-child & exec sh idle $1");
    out("cat >work",
        "sh idle plain & timeout 100 sh idle group & (sh idle orphan &)\n"
        "setsid sh parent setsid & nohup sh parent nohup &\n"
        "sh await plain.pid group.pid orphan.pid setsid.pid setsid-child.pid nohup.pid "
        "nohup-child.pid\n" +
            end);
  }

  static constexpr Milliseconds kExitWait{30'000};
};

TEST_F(CoordctlDescendants, FailedCommand_LeavesOnlyItsDaemons) {
  write_work("exit 9");
  for (const std::string hold : {"lock l", "elect e", "elect e --again"}) {
    EXPECT_EQ(survivors("coordctl " + hold + " --ttl 60s --", 9),
              "nohup-child nohup setsid-child setsid ");
  }
}

TEST_F(CoordctlDescendants, SuccessfulCommand_LeavesAll) {
  write_work("exit 0");
  EXPECT_EQ(survivors("exec >log 2>&1; coordctl lock l --ttl 60s --", 0),
            "group nohup-child nohup orphan plain setsid-child setsid ");
}

TEST_F(CoordctlDescendants, InheritedNohup_MarksNoDaemon) {
  write_work("exit 9");
  EXPECT_EQ(survivors("nohup coordctl lock l --ttl 60s --", 9), "setsid-child setsid ");
  EXPECT_EQ(survivors("coordctl lock l --ttl 60s -- nohup", 9), "setsid-child setsid ");
}

TEST_F(CoordctlDescendants, KilledCommand_LeavesNone) {
  write_work("kill -KILL $$");
  EXPECT_EQ(survivors("coordctl lock l --ttl 60s --", 128 + SIGKILL), "");
}

TEST_F(CoordctlDescendants, FailedShard_LeavesNone) {
  write_work("exit 9");
  EXPECT_EQ(survivors("coordctl group join g --shards 1 --ttl 60s --", 9), "");
}

TEST_F(CoordctlDescendants, LockInsideAJob_LeavesNone_AndTheRunIsRepeated) {
  write_work("exit 9");
  const std::string line =
      "coordctl job run j --id a --ttl 60s -- coordctl lock l --ttl 60s --try --";
  EXPECT_EQ(survivors(line, 9), "");
  EXPECT_EQ(out(line + " printenv COORD_JOB_ATTEMPT COORD_LOCK_NAME"), "2\nl\n");
}

TEST_F(CoordctlDescendants, NextHolder_WaitsForTheCleanupOfAFailedCommand) {
  out("cat >part",
      "trap 'trap \"\" HUP; sleep 0.5; echo ended; exit' TERM; echo ready; sleep 100 & wait");
  Process first = start(
      "coordctl lock l --ttl 60s --grace 60s -- sh -c 'sh part >>steps & sh await go; exit 9'");
  out("sh await steps");
  Process second = start("coordctl lock l --ttl 60s -- sh -c 'echo next >>steps'");
  ASSERT_TRUE(prints("coordctl lock --show l", "1 waiting"));
  out("echo >go");
  EXPECT_EQ(first.wait(kExitWait), 9);
  EXPECT_EQ(second.wait(kExitWait), 0);
  EXPECT_EQ(out("cat steps"), "ready\nended\nnext\n");
}

TEST_F(CoordctlDescendants, ChildThatIgnoresSigterm_IsKilled_AndTheDaemonStays) {
  out("cat >work",
      "trap '' TERM; sh idle plain & setsid sh idle daemon & sh await plain.pid daemon.pid; exit "
      "9");
  const RunResult result = sh("coordctl lock l --ttl 60s --grace 100ms -- sh work");
  EXPECT_EQ(result.exit_code, 9);
  EXPECT_THAT(result.err, HasSubstr("are terminated: " + out("tr -d '\\n' <plain.pid") + " "));
  EXPECT_THAT(result.err, HasSubstr("--grace was over"));
  EXPECT_EQ(out("sh living"), "daemon ");
}

// The work exits with 0 as soon as it is asked to, and leaves a child that ignores the request.
constexpr const char* kHastyWork =
    "(trap '' TERM; exec sh idle child) & trap 'exit 0' TERM; sh await child.pid; echo $$ "
    ">work.pid\n"
    "while :; do :; done";

TEST_F(CoordctlDescendants, OuterBreak_EndsNestedWork_BeforeTheInnerHoldPassesOn) {
  out("cat >work", kHastyWork);
  for (const std::string inner : {"lock b", "job run b --id a"}) {
    Process holder = start("coordctl elect a --ttl 60s -- coordctl " + inner +
                           " --ttl 60s --grace 300ms -- sh work");
    out("sh await work.pid");
    Process next =
        start("coordctl " + inner + " --ttl 60s -- sh -c 'sh living >seen; echo end >>seen'");
    ASSERT_TRUE(prints("coordctl lock --show b", "1 waiting"));
    out("coordctl elect --break a");
    EXPECT_EQ(holder.wait(kExitWait), 5);
    EXPECT_EQ(next.wait(kExitWait), 0);
    EXPECT_EQ(out("cat seen; rm seen"), "end\n") << inner;
    end_living();
  }
}

// The stopped inner coordctl finds the signal and its command's exit at the same time.
TEST_F(CoordctlDescendants, SignalToCoordctlAndItsCommand_LeavesTheRunUndone) {
  out("cat >work", kHastyWork);
  Process call = start("coordctl job run j --id a --ttl 60s --grace 0s -- sh work");
  out("sh await work.pid");
  call.signal(SIGSTOP);
  out("kill $(cat work.pid)");
  ASSERT_TRUE(eventually([&] { return out("sh living") == "child "; }));
  // Lower numbers are read first.
  call.signal(SIGUSR1);
  call.signal(SIGUSR2);
  call.signal(SIGTERM);
  call.signal(SIGCONT);
  EXPECT_EQ(call.wait(kExitWait), 5);
  EXPECT_EQ(out("sh living"), "");
}

TEST_F(CoordctlDescendants, OuterExpiry_EndsNestedWork_BeforeTheOuterLockPassesOn) {
  out("cat >work", "trap '' TERM; setsid sh idle child & exec sh idle work");
  Process holder =
      start("coordctl lock a --ttl 6s -- coordctl lock b --ttl 60s --grace 60s -- sh work");
  out("sh await work.pid child.pid");
  holder.signal(SIGSTOP);
  EXPECT_EQ(out("coordctl lock a --ttl 60s -- sh living"), "");
  holder.signal(SIGCONT);
  EXPECT_EQ(holder.wait(kExitWait), 5);
}

}  // namespace
}  // namespace coord::test
