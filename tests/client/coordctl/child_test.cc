#include "client/coordctl/process/child.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <functional>
#include <thread>
#include <vector>

#include "tests/eventually.h"
#include "tests/temporary_directory.h"

namespace coord::ctl {
namespace {

class Child : public ::testing::Test {
 protected:
  ChildResult run(const std::string& script, milliseconds grace = milliseconds(5000)) {
    const Result<ChildResult> result =
        run_child(signals_, {.command = {"/bin/sh", "-c", script},
                             .environment = {{"COORD_LOCK_TOKEN", "17"}, {"PATH", "/usr/bin:/bin"}},
                             .lost = lost_.get_token(),
                             .grace = grace});
    EXPECT_TRUE(result.ok());
    return result ? *result : ChildResult();
  }
  // Calls `then` once the script has signalled that it is ready, by writing to a pipe.
  template <class Then>
  ChildResult run_and_when_ready(const std::string& script, milliseconds grace, Then then) {
    int ready[2];
    EXPECT_EQ(::pipe(ready), 0);
    std::jthread helper([&] {
      char byte;
      if (::read(ready[0], &byte, 1) == 1) then();
    });
    ChildResult result =
        run("say_ready() { echo >&" + std::to_string(ready[1]) + "; }; " + script, grace);
    ::close(ready[1]);
    helper.join();
    ::close(ready[0]);
    return result;
  }

  // Runs `work` in a child with its own process group, like a shell job. Returns the child's pid.
  static pid_t start_job(const std::function<int()>& work) {
    const pid_t job = ::fork();
    if (job == 0) {
      ::setpgid(0, 0);
      ::_exit(work());
    }
    return job;
  }
  // True if the group has no processes left, not even zombies.
  static bool is_empty(pid_t group) {
    while (::waitpid(-1, nullptr, WNOHANG) > 0) {
    }
    return ::kill(-group, 0) != 0;
  }
  // A file for the command's output.
  std::string path(const std::string& name) const { return directory_.path() / name; }
  pid_t number_in(const std::string& name) const {
    std::ifstream file(path(name));
    pid_t number = 0;
    std::string end;
    file >> number >> end;
    return end == "end" ? number : 0;
  }

  // A script that starts a descendant in the command's group, one in another group, and an orphan
  // in another session whose name imitates the fields of /proc/PID/stat. All three ignore SIGTERM.
  std::string start_descendants() const {
    return "cd " + path("") + R"sh(; ln -s /bin/sleep 'a) Z 1 1 (b'
      work='trap "" TERM; echo $$ end > $0; exec ./a*b 60'
      sh -c "$work" group & timeout 60 sh -c "$work" timeout & (setsid sh -c "$work" orphan &)
      until test -s group -a -s timeout -a -s orphan; do sleep 0.01; done; )sh";
  }
  // Those of start_descendants() that exist.
  std::string survivors() const {
    std::string names;
    for (const char* name : {"group", "timeout", "orphan"}) {
      if (::kill(number_in(name), 0) == 0) names += std::string(name) + " ";
    }
    return names;
  }

  test::TemporaryDirectory directory_;
  SignalWaiter signals_{SignalWaiter::Signals::kAll};
  std::stop_source lost_;
};

TEST_F(Child, ExitCode_IsReturned) {
  EXPECT_EQ(run("exit 0").exit_code, 0);
  EXPECT_EQ(run("exit 42").exit_code, 42);
}

TEST_F(Child, ExitCode_Is128PlusTheSignal_WhenKilled) {
  EXPECT_EQ(run("kill -9 $$").exit_code, 128 + SIGKILL);
}

TEST_F(Child, Environment_IsAddedAndReplaced) {
  EXPECT_EQ(run("test \"$COORD_LOCK_TOKEN\" = 17 && test \"$PATH\" = /usr/bin:/bin").exit_code, 0);
}

TEST_F(Child, MissingCommand_IsExitCode127) {
  const Result<ChildResult> result =
      run_child(signals_, {.command = {"/no/such/command"}, .environment = {}, .lost = {}});
  ASSERT_TRUE(result.ok());
  EXPECT_EQ(result->exit_code, 127);
  EXPECT_EQ(result->failure, "No such file or directory");
}

TEST_F(Child, LostLock_TerminatesTheGroup) {
  const ChildResult result = run_and_when_ready("sleep 100 & say_ready; wait", milliseconds(5000),
                                                [&] { lost_.request_stop(); });
  EXPECT_TRUE(result.lost);
  EXPECT_EQ(result.exit_code, 128 + SIGTERM);
}

TEST_F(Child, LostLock_KillsTheCommand_WhenItIgnoresSigterm) {
  const ChildResult result =
      run_and_when_ready("trap '' TERM; say_ready; while :; do sleep 100; done", milliseconds(50),
                         [&] { lost_.request_stop(); });
  EXPECT_TRUE(result.lost);
  EXPECT_EQ(result.exit_code, 128 + SIGKILL);
}

TEST_F(Child, Command_IsNotStarted_WhenTheLockIsAlreadyLost) {
  lost_.request_stop();
  const auto result =
      run_child(signals_, {.command = {"/no/such/command"}, .lost = lost_.get_token()});
  ASSERT_TRUE(result.ok());
  EXPECT_TRUE(result->lost);
  EXPECT_EQ(result->failure, "");
}

TEST_F(Child, Signal_IsForwarded) {
  const ChildResult result =
      run_and_when_ready("trap 'exit 7' INT; say_ready; while :; do sleep 0.01; done",
                         milliseconds(5000), [] { ::kill(::getpid(), SIGINT); });
  EXPECT_FALSE(result.lost);
  EXPECT_EQ(result.exit_code, 7);
  EXPECT_EQ(result.signal, SIGINT);
}

TEST_F(Child, Sigterm_TerminatesAStoppedCommand) {
  const ChildResult result =
      run_and_when_ready("(kill -STOP $$; say_ready) & wait; exit 7", milliseconds(5000),
                         [] { ::kill(::getpid(), SIGTERM); });
  EXPECT_FALSE(result.lost);
  EXPECT_EQ(result.exit_code, 128 + SIGTERM);
}

TEST_F(Child, EveryCatchableSignal_IsForwarded_WithoutKillingTheParent) {
  for (int signal = 1; signal <= SIGRTMAX; ++signal) {
    const bool uncatchable = signal == SIGKILL || signal == SIGSTOP;
    // ThreadSanitizer's own thread takes SIGSYS.
    const bool reserved = signal >= SIGSYS && signal < SIGRTMIN;
    // A shell's trap cannot distinguish a forwarded SIGCHLD from one for its own children.
    if (uncatchable || reserved || signal == SIGCHLD) continue;
    const std::string number = std::to_string(signal);
    const ChildResult result = run_and_when_ready(
        "trap 'exit 7' " + number + "; say_ready; while :; do :; done", milliseconds(5000), [&] {
          // Send it from another process: a SIGPIPE from this process is not forwarded.
          if (::fork() == 0) ::_exit(::kill(::getppid(), signal));
        });
    EXPECT_EQ(result.exit_code, 7) << ::strsignal(signal);
  }
}

TEST_F(Child, UserSignalAndReload_GoOnlyToTheCommand) {
  // Had the signal gone to the group, `sleep` would die of it and not of the later SIGTERM.
  for (const int signal : {SIGUSR1, SIGHUP}) {
    const ChildResult result = run_and_when_ready(
        "sleep 100 & trap 'kill $!; wait $!; test $? = 143 && exit 7; exit 8' USR1 HUP; say_ready; "
        "while :; do wait; done",
        milliseconds(5000), [signal] { ::kill(::getpid(), signal); });
    EXPECT_EQ(result.exit_code, 7);
  }
}

TEST_F(Child, SignalFromBeforeTheStart_IsForwarded_OnlyIfItTerminates) {
  for (const int signal : {SIGHUP, SIGUSR1, SIGUSR2, SIGRTMAX}) ::kill(::getpid(), signal);
  // The command lasts long enough for a forwarded signal to end it.
  const ChildResult result = run("sleep 0.1; exit 7");
  EXPECT_EQ(result.exit_code, 7);
  EXPECT_EQ(result.signal, SIGHUP) << "which ends a watch";

  ::kill(::getpid(), SIGTERM);
  EXPECT_EQ(run("exec sleep 20").exit_code, 128 + SIGTERM);

  siginfo_t hangup{};
  hangup.si_code = SI_KERNEL;
  ASSERT_EQ(::syscall(SYS_rt_sigqueueinfo, ::getpid(), SIGHUP, &hangup), 0);
  EXPECT_EQ(run("exec sleep 20").exit_code, 128 + SIGHUP);
}

TEST_F(Child, SignalBetweenTwoStarts_ReachesOnlyTheFirstCommand) {
  std::vector<int> codes;
  const auto done = [&](const Result<ChildResult>& child) { codes.push_back(child->exit_code); };
  Children children(signals_);
  children.start({.command = {"sleep", "20"}}, done);
  ::kill(::getpid(), SIGUSR1);
  children.start({.command = {"true"}}, done);
  for (; codes.size() < 2; children.supervise()) signals_.wait(children.poll_timeout());
  EXPECT_EQ(std::min(codes[0], codes[1]), 0);
  EXPECT_EQ(std::max(codes[0], codes[1]), 128 + SIGUSR1);
}

TEST_F(Child, UnreadReload_DoesNotReplaceTheExitCode) {
  const pid_t job = start_job([&] {
    signals_.restore();
    const SignalWaiter signals(SignalWaiter::Signals::kAll);
    return ::kill(::getpid(), SIGHUP);
  });
  int status = 0;
  ASSERT_EQ(::waitpid(job, &status, 0), job);
  EXPECT_EQ(status, 0);
}

TEST_F(Child, SignalsIgnoredAtTheStart_StayIgnored) {
  const pid_t job = start_job([&] {
    signals_.restore();
    for (const int signal : {SIGHUP, SIGCHLD}) ::signal(signal, SIG_IGN);
    SignalWaiter signals(SignalWaiter::Signals::kAll);
    ::kill(::getpid(), SIGHUP);
    if (signals.wait(milliseconds(0)) != 0) return 1;
    const auto result = run_child(signals, {.command = {"/bin/sh", "-c", "kill -HUP $$; exit 7"}});
    return result ? result->exit_code : 2;
  });
  int status = 0;
  ASSERT_EQ(::waitpid(job, &status, 0), job);
  ASSERT_TRUE(WIFEXITED(status));
  EXPECT_EQ(WEXITSTATUS(status), 7);
}

TEST_F(Child, DaemonThatTheCommandStarts_IsNotWaitedFor) {
  const ChildResult result = run("sh -c 'echo $$ end > " + path("daemon") +
                                 "; exec sleep 60' > /dev/null 2>&1 & "
                                 "while ! grep -qs end " +
                                 path("daemon") + "; do sleep 0.01; done; exit 3");
  EXPECT_EQ(result.exit_code, 3);
  EXPECT_FALSE(result.lost);
  EXPECT_EQ(::kill(number_in("daemon"), SIGKILL), 0) << "the daemon has exited";
}

TEST_F(Child, Sigterm_AlsoKillsLeftoverProcesses) {
  // This process ignores SIGTERM before the signal is sent.
  const std::string leftover =
      "trap '' TERM; echo $$ end > " + path("leftover") + "; exec sleep 60";
  const Result<ChildResult> result = run_child(
      signals_,
      {.command = {"/bin/sh", "-c",
                   "sh -c \"$1\" & while ! grep -qs end " + path("leftover") +
                       "; do sleep 0.01; done; kill -TERM " + std::to_string(::getpid()) + "; wait",
                   "sh", leftover},
       .lost = lost_.get_token(),
       .grace = milliseconds(200)});
  ASSERT_TRUE(result.ok());
  EXPECT_EQ(result->exit_code, 128 + SIGTERM);
  EXPECT_FALSE(result->lost);
  ASSERT_NE(number_in("leftover"), 0);
  EXPECT_NE(::kill(number_in("leftover"), 0), 0) << "the process is still running";
}

TEST_F(Child, Deadline_SendsSigtermThenSigkill) {
  const auto end = std::chrono::steady_clock::now() + milliseconds(600);
  const Result<ChildResult> result = run_child(
      signals_,
      {.command = {"/bin/sh", "-c",
                   "trap 'echo 1 end > " + path("asked") + "' TERM; while :; do sleep 0.01; done"},
       .lost = lost_.get_token(),
       .remaining =
           [&] { return std::chrono::floor<milliseconds>(end - std::chrono::steady_clock::now()); },
       .notice = milliseconds(400)});
  ASSERT_TRUE(result.ok());
  EXPECT_TRUE(result->lost);
  EXPECT_EQ(result->exit_code, 128 + SIGKILL);
  EXPECT_EQ(number_in("asked"), 1);
}

TEST_F(Child, Command_KeepsRunning_WhenTheDeadlineIsExtended) {
  const Result<ChildResult> result =
      run_child(signals_, {.command = {"/bin/sh", "-c", "sleep 0.5; exit 7"},
                           .remaining = [] { return milliseconds(300); },
                           .notice = milliseconds(100)});
  ASSERT_TRUE(result.ok());
  EXPECT_FALSE(result->lost);
  EXPECT_EQ(result->exit_code, 7);
}

// A ChildOptions::remaining that runs out after `end`, but for a renewal after `renewal`.
std::function<milliseconds()> renewed_after(milliseconds renewal, milliseconds end) {
  return [=, start = std::chrono::steady_clock::now()] {
    const auto age = std::chrono::ceil<milliseconds>(std::chrono::steady_clock::now() - start);
    return age < renewal ? end - age : end;
  };
}

TEST_F(Child, Command_GetsNoSigterm_WhenTheDeadlineIsExtendedLate) {
  const Result<ChildResult> result =
      run_child(signals_, {.command = {"/bin/sh", "-c", "sleep 2.2; exit 7"},
                           .remaining = renewed_after(milliseconds(500), milliseconds(5'900)),
                           .notice = seconds(4)});
  ASSERT_TRUE(result.ok());
  EXPECT_FALSE(result->lost);
  EXPECT_EQ(result->exit_code, 7);
}

TEST_F(Child, HandOver_GetsNoSigkill_WhenTheDeadlineIsExtendedLate) {
  std::vector<int> codes;
  const auto done = [&](const Result<ChildResult>& child) { codes.push_back(child->exit_code); };
  Children children(signals_);
  // The first command's deadline is far away.
  children.start(
      {.command = {"sleep", "6.2"}, .remaining = [] { return seconds(60); }, .notice = seconds(4)},
      done);
  children.start(
      {.command = {"/bin/sh", "-c", "trap '' TERM; echo 1 end > " + path("ready") + "; sleep 6.2"},
       .lost = lost_.get_token(),
       .grace = seconds(60),
       .remaining = renewed_after(milliseconds(4'600), milliseconds(5'900)),
       .notice = seconds(4)},
      done);
  ASSERT_TRUE(test::eventually([&] { return number_in("ready") != 0; }));
  lost_.request_stop();
  for (; codes.size() < 2; children.supervise()) signals_.wait(children.poll_timeout());
  EXPECT_EQ(codes, std::vector({0, 0}));
}

// A command that ignores SIGTERM and its parent's death, and has a child of its own.
std::string stubborn(const std::string& file) {
  return "trap '' TERM; sleep 1000 & echo $$ end > " + file + "; while :; do sleep 1; done";
}

TEST_F(Child, Group_IsKilled_WhenTheParentDies) {
  const pid_t job =
      start_job([&] { return run(stubborn(path("pid")), milliseconds(100)).exit_code; });
  ASSERT_TRUE(test::eventually([&] { return number_in("pid") != 0; }));
  ::kill(job, SIGKILL);
  EXPECT_TRUE(test::eventually([&] { return is_empty(number_in("pid")); }));
}

TEST_F(Child, Deadline_KillsTheGroup_WhenTheParentIsStopped) {
  const pid_t job = start_job([&] {
    const auto result = run_child(signals_, {.command = {"/bin/sh", "-c", stubborn(path("pid"))},
                                             .remaining = [] { return milliseconds(500); },
                                             .notice = milliseconds(100)});
    return result && result->lost ? 7 : 0;
  });
  ASSERT_TRUE(test::eventually([&] { return number_in("pid") != 0; }));
  ::kill(job, SIGSTOP);
  EXPECT_TRUE(test::eventually([&] { return ::kill(-number_in("pid"), 0) != 0; }));
  ::kill(job, SIGCONT);
  int status = 0;
  ASSERT_EQ(::waitpid(job, &status, 0), job);
  EXPECT_EQ(WEXITSTATUS(status), 7);
}

TEST_F(Child, Descendants_AreKilled_WhenTheLockIsLost) {
  EXPECT_TRUE(run_and_when_ready(start_descendants() + "say_ready; wait", milliseconds(50), [&] {
                lost_.request_stop();
              }).lost);
  EXPECT_EQ(survivors(), "");
}

TEST_F(Child, Descendants_AreKilled_WhenTheCommandDiesOfASignal) {
  const ChildResult result = run(start_descendants() + "kill -KILL $$", milliseconds(50));
  EXPECT_EQ(result.exit_code, 128 + SIGKILL);
  EXPECT_FALSE(result.lost);
  EXPECT_EQ(survivors(), "");
}

TEST_F(Child, Descendants_AreKilled_WhenTheCommandHandlesASignalSentToItsParent) {
  const ChildResult result =
      run(start_descendants() + "trap 'exit 7' TERM; kill $PPID; wait", milliseconds(50));
  EXPECT_EQ(result.exit_code, 7);
  EXPECT_EQ(result.signal, SIGTERM);
  EXPECT_EQ(survivors(), "");
}

TEST_F(Child, Descendants_AreKilled_WhenTheParentsGroupIsKilled) {
  const pid_t job = start_job([&] {
    return run(start_descendants() + "echo $$ end > pid; wait", milliseconds(50)).exit_code;
  });
  ASSERT_TRUE(test::eventually([&] { return number_in("pid") != 0; }));
  ::kill(-job, SIGKILL);
  EXPECT_TRUE(test::eventually([&] { return survivors().empty(); })) << survivors();
}

TEST_F(Child, Descendants_AreKilled_WhenTheWatchdogIsKilled) {
  const Result<ChildResult> result = run_child(
      signals_, {.command = {"/bin/sh", "-c", start_descendants() + "kill -KILL $PPID; wait"},
                 .grace = milliseconds(50)});
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(survivors(), "");
}

TEST_F(Child, DescendantInAnotherSession_GetsSigtermFirst) {
  run("cd " + path("") + R"sh(
      setsid sh -c 'trap "echo 1 end > asked; exit" TERM; touch ready; while :; do sleep 0.01; done' &
      until test -e ready; do sleep 0.01; done; kill -KILL $$)sh");
  EXPECT_EQ(number_in("asked"), 1);
}

TEST_F(Child, Grace_EndsAtTheDeadline_WhenARenewalIsRefused) {
  const std::stop_token lost = lost_.get_token();
  const std::jthread refusal([&] {
    test::eventually([&] { return number_in("pid") != 0; });
    lost_.request_stop();
  });
  const Result<ChildResult> result = run_child(
      signals_, {.command = {"/bin/sh", "-c",
                             "trap 'echo 1 end > " + path("asked") + "' TERM; echo $$ end > " +
                                 path("pid") + "; sleep 20 & wait; sleep 20"},
                 .lost = lost,
                 .grace = milliseconds(60'000),
                 .remaining = [&] { return milliseconds(lost.stop_requested() ? 0 : 1000); }});
  ASSERT_TRUE(result.ok());
  EXPECT_EQ(result->exit_code, 128 + SIGKILL);
  EXPECT_EQ(number_in("asked"), 1);
}

// The test plays the shell's part in job control.
TEST_F(Child, Parent_StopsAndContinuesWithTheCommand) {
  const pid_t job = start_job([&] { return run("kill -TSTP $$; exit 7").exit_code; });
  int status = 0;
  ASSERT_EQ(::waitpid(job, &status, WUNTRACED), job);
  ASSERT_TRUE(WIFSTOPPED(status));
  ::kill(job, SIGCONT);
  ASSERT_EQ(::waitpid(job, &status, WUNTRACED), job);
  ASSERT_TRUE(WIFEXITED(status));
  EXPECT_EQ(WEXITSTATUS(status), 7);
}

}  // namespace
}  // namespace coord::ctl
