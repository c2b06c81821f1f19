// coordctl lock and elect: the supervised command, and inspecting other clients' locks.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <sstream>
#include <string>
#include <vector>

#include "tests/client/coordctl/shell.h"
#include "tests/client/coordctl/terminal.h"

namespace coord::test {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

class CoordctlLocks : public ::testing::Test {
 protected:
  CoordctlLocks() {
    cluster_.start_all();
    ::setenv("COORDCTL_TIMEOUT", "20s", 1);
    EXPECT_TRUE(eventually([&] { return has_features(ctl({"-o", "json", "status"})); }));
    ::setenv("COORDCTL_ENDPOINTS", cluster_.endpoints().c_str(), 1);
    // With an unreadable directory in PATH, a missing command is "Permission denied".
    ::setenv("PATH", "/usr/bin:/bin", 1);
  }

  RunResult ctl(std::vector<std::string> arguments) { return cluster_.ctl(std::move(arguments)); }
  std::string out(std::vector<std::string> arguments) {
    const RunResult result = ctl(std::move(arguments));
    EXPECT_EQ(result.exit_code, 0) << result.err;
    return result.out;
  }
  Process start(std::vector<std::string> arguments, const std::string& name) {
    arguments.insert(arguments.begin(), coordctl_);
    return Process(std::move(arguments), {.output_file = path(name)});
  }
  std::string path(const std::string& name) const { return directory_.path() / name; }
  std::string printed(const std::string& name) const { return file_text(path(name)); }
  bool eventually_printed(const std::string& name, const std::string& text) const {
    return eventually([&] { return printed(name).find(text) != std::string::npos; });
  }

  const std::string coordctl_ = program("coordctl");
  Cluster cluster_{lone_member()};
  TemporaryDirectory directory_;
};

TEST_F(CoordctlLocks, Elect_WithoutAValue_RunsItsCommand_AndPublishesTheHost) {
  std::array<char, 256> host{};
  ASSERT_EQ(::gethostname(host.data(), host.size() - 1), 0);
  EXPECT_EQ(out({"elect", "e", "--", "sh", "-c", "echo $COORD_ELECTION_VALUE; exit $#", "x"}),
            std::string(host.data()) + "\n");
  EXPECT_EQ(out({"elect", "e", "me", "--", "printenv", "COORD_ELECTION_VALUE"}), "me\n");
  EXPECT_EQ(out({"elect", "e", "me", "printenv", "COORD_ELECTION_VALUE"}), "me\n");
}

TEST_F(CoordctlLocks, Command_GetsItsArgumentsAsTyped) {
  const std::vector<std::string> words = {
      "-o",  "json", "--help", "-h",    "--timeout=30", "--try", "--endpoints", "nowhere", "--ttl",
      "1",   "--",   "",       "[a,b]", "[]",           "%%",    "%d",          "'q'",     "\"q\"",
      "a b", "++",   "{}",     "\n",    "--x=",         "-",     "--wait",      "get",     "\\",
  };
  std::string expected;
  for (const std::string& word : words) expected += "<" + word + ">";
  for (const auto& begin : std::vector<std::vector<std::string>>{
           {"lock", "l"},
           {"lock", "l", "--"},
           {"lock", "--ttl", "50s", "l"},
           {"lock", "l", "--ttl", "50s", "--shared"},
           {"lock", "l", "--ttl=50s", "--wait", "10s", "--"},
           {"--timeout", "10s", "lock", "l", "-o", "simple", "--"},
           {"elect", "e", "--"},
           {"elect", "e", "me"},
           {"elect", "e", "me", "--"},
           {"elect", "e", "--ttl", "50s", "me", "--try"},
           {"lock", "--", "l"},
           {"lock", "--", "-l"},
           {"lock", "--", "/tmp"},
           {"lock", "--", "env", "--"},
           {"elect", "--", "e", "me"},
           {"elect", "--", "env", "me", "--"},
       }) {
    std::vector<std::string> line = begin;
    line.insert(line.end(), {"printf", "<%s>"});
    line.insert(line.end(), words.begin(), words.end());
    EXPECT_EQ(out(line), expected) << ::testing::PrintToString(begin);
  }
}

TEST_F(CoordctlLocks, ShellSyntaxAsCommand_GetsAHint) {
  const RunResult result = ctl({"lock", "l", "--", "echo hi | wc"});
  EXPECT_EQ(result.exit_code, 127);
  EXPECT_THAT(result.err, HasSubstr("cannot run echo hi | wc: No such file"));
  EXPECT_THAT(result.err, HasSubstr("sh -c '...'"));
}

// A killed coordctl cannot terminate its command, and the command's parent-death signal is cleared.
TEST_F(CoordctlLocks, KilledHolder_HasNoCommandLeft_WhenTheNextHolderStarts) {
  Process holder =
      start({"lock", "l", "--ttl", "3s", "--", "setpriv", "--pdeathsig", "clear", "sh", "-c",
             "trap '' TERM; sleep 1000 & echo $$ $! end; while :; do sleep 1; done"},
            "holder");
  ASSERT_TRUE(eventually_printed("holder", "end"));
  holder.kill_now();
  std::string command;
  std::string its_child;
  std::istringstream(printed("holder")) >> command >> its_child;
  // An exited process has no /proc/PID/exe, even if it has not been reaped.
  const std::string look = "for p in " + command + " " + its_child +
                           "; do test -e /proc/$p/exe && echo $p is running; done; true";
  EXPECT_EQ(out({"lock", "l", "--", "sh", "-c", look}), "");
}

TEST_F(CoordctlLocks, StoppedHolder_HasNoCommandLeft_WhenTheNextHolderStarts) {
  Process holder = start({"lock", "l", "--ttl", "2s", "--", "sh", "-c",
                          "trap '' TERM; echo $$ end; while :; do sleep 1; done"},
                         "holder");
  ASSERT_TRUE(eventually_printed("holder", "end"));
  holder.signal(SIGSTOP);
  std::string command;
  std::istringstream(printed("holder")) >> command;
  EXPECT_EQ(out({"lock", "l", "--", "sh", "-c",
                 "test -e /proc/" + command + "/exe && echo is running; true"}),
            "");
  holder.signal(SIGCONT);
  EXPECT_EQ(holder.wait(Milliseconds(20'000)), 5);
  EXPECT_THAT(printed("holder"), HasSubstr("was lost; its command was terminated"));
}

TEST_F(CoordctlLocks, DaemonThatTheCommandStarts_DoesNotKeepTheLock) {
  const RunResult result =
      ctl({"lock", "l", "--", "sh", "-c", "sleep 60 > /dev/null 2>&1 & echo $!"});
  EXPECT_EQ(result.exit_code, 0);
  EXPECT_THAT(result.err, HasSubstr("still running"));
  EXPECT_EQ(ctl({"lock", "l", "--try", "--", "true"}).exit_code, 0);
  EXPECT_EQ(::kill(std::stoi(result.out), SIGKILL), 0) << "the daemon has exited";
}

TEST_F(CoordctlLocks, Lock_IsReleased_WhenStandardOutputLosesItsReader) {
  for (const std::string what : {"lock l", "elect l me"}) {
    // The reader exits after one line.
    const RunResult result =
        run({"/bin/bash", "-c", "set -o pipefail; " + coordctl_ + " " + what + " | head -n 1"});
    EXPECT_THAT(result.out, HasSubstr("token"));
    EXPECT_EQ(result.exit_code, 5);
    EXPECT_THAT(result.err, HasSubstr("has no reader"));
  }
  // Output to a file or to /dev/null never loses its reader.
  Process to_file = start({"lock", "l"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  Process to_null({coordctl_, "lock", "m"}, {});
  EXPECT_TRUE(eventually([&] { return ctl({"lock", "--show", "m"}).exit_code == 0; }));
  EXPECT_TRUE(to_file.running());
  EXPECT_TRUE(to_null.running());
}

TEST_F(CoordctlLocks, CommandInAPipeline_CanReadTheTerminal) {
  const std::string ask =
      "printf \"password? \" > /dev/tty; read -r word < /dev/tty; echo \"data $(cat), word $word\"";
  for (const std::string input : {"echo rows | ", "< <(echo rows) "}) {
    Terminal terminal(input + coordctl_ + " lock db -- bash -c '" + ask + "'; echo code $?");
    ASSERT_TRUE(terminal.shows("password?")) << terminal.screen();
    terminal.type("secret\n");
    EXPECT_TRUE(terminal.shows("data rows, word secret")) << terminal.screen();
    EXPECT_TRUE(terminal.shows("code 0")) << terminal.screen();
  }
}

// The terminal sends Ctrl-C only to the command's group, and this command exits as if by itself.
TEST_F(CoordctlLocks, CtrlC_EndsTheDescendants_BeforeTheLockIsReleased) {
  Terminal terminal(coordctl_ + R"( lock l -- sh -c 'trap "exit 3" INT
      setsid sh -c "echo \$\$ > $0; echo started; exec sleep 60" & wait' )" +
                    path("worker") + "; echo code $?");
  ASSERT_TRUE(terminal.shows("started")) << terminal.screen();
  terminal.type("\x03");
  EXPECT_EQ(out({"lock", "l", "--", "sh", "-c",
                 "test -e /proc/$(cat " + path("worker") + ")/exe && echo is running; true"}),
            "");
  EXPECT_TRUE(terminal.shows("code 3")) << terminal.screen();
}

TEST_F(CoordctlLocks, CtrlZ_StopsTheJob_AndItsDaemonStays) {
  Terminal terminal("set -m; " + coordctl_ + R"( lock l -- sh -c 'echo started; read -r word
      setsid sh -c "trap \"\" HUP; sleep 0.3; echo daemon $word" & sleep 0.1'
      echo stopped $?; fg > /dev/null; echo code $?; read -r _)");
  ASSERT_TRUE(terminal.shows("started")) << terminal.screen();
  terminal.type("\x1a");
  ASSERT_TRUE(terminal.shows("stopped 148")) << terminal.screen();
  terminal.type("stays\n");
  EXPECT_TRUE(terminal.shows("code 0")) << terminal.screen();
  EXPECT_TRUE(terminal.shows("daemon stays")) << terminal.screen();
}

TEST_F(CoordctlLocks, RestOfThePipeline_CanReadTheTerminalToo) {
  // The command runs until the rest of the pipeline has its answer.
  Terminal terminal(coordctl_ + " lock db -- sh -c 'echo rows; until test -e " + path("read") +
                    "; do sleep 0.01; done' | (read -r rows; read -r word < /dev/tty; echo " +
                    "\"$rows, word $word\"; touch " + path("read") + ")");
  terminal.type("secret\n");
  EXPECT_TRUE(terminal.shows("rows, word secret")) << terminal.screen();
}

TEST_F(CoordctlLocks, PermitsAndSets_AreShownAndNamedInARefusal) {
  Process holder = start({"lock", "a", "--and", "b", "--permits", "3", "--take", "2"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  out({"lock", "b", "--permits", "3", "--try", "--", "true"});
  Process waiter = start({"lock", "b", "--permits", "3", "--take", "3"}, "waiter");
  ASSERT_TRUE(eventually([&] {
    return out({"session", "list"}).find("\twaits for b") != std::string::npos;
  }));
  const std::string shown = out({"lock", "--show", "b"});
  EXPECT_THAT(shown, HasSubstr("1 waiting\t3 permits\n"));
  EXPECT_THAT(shown, HasSubstr("takes 2  in a set of 2 locks\n  waits"));
  const RunResult refused = ctl({"lock", "b", "--permits", "3", "--try", "--", "true"});
  EXPECT_EQ(refused.exit_code, 5);
  EXPECT_THAT(refused.err,
              ::testing::ContainsRegex("2 of 3 permits.*queued ahead.*3 of 3 permits"));
  EXPECT_THAT(ctl({"lock", "x", "y", "--", "true"}).err, HasSubstr("--and"));
  std::vector<std::string> too_many(67, "--and=b");
  too_many[0] = "lock";
  too_many[1] = "a";
  EXPECT_THAT(ctl(too_many).err, HasSubstr("fewer --and"));
}

TEST_F(CoordctlLocks, Break_StartsTheDelay_UnlessItIsSkipped) {
  Process holder = start({"lock", "l", "--delay", "10m"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  EXPECT_THAT(ctl({"lock", "--break", "l"}).err, HasSubstr("--skip-delay"));
  EXPECT_THAT(out({"lock", "--show", "l"}), HasSubstr("\n  lost by  session"));
  EXPECT_THAT(ctl({"lock", "l", "--try", "--", "true"}).err, HasSubstr("delayed for another"));
  out({"lock", "--break", "l", "--skip-delay"});
  out({"lock", "l", "--try", "--", "true"});
}

TEST_F(CoordctlLocks, SkipDelay_EndsTheRunningDelayOfAnElection) {
  Process leader = start({"elect", "e", "v", "--delay", "10m"}, "leader");
  ASSERT_TRUE(eventually_printed("leader", "token"));
  out({"elect", "--break", "e"});
  EXPECT_EQ(out({"elect", "--break", "e", "--skip-delay"}), "e\tdelay ended\n");
  out({"elect", "e", "w", "--try", "--", "true"});
  EXPECT_EQ(ctl({"elect", "--break", "e", "--skip-delay"}).exit_code, 3);
}

TEST_F(CoordctlLocks, Waiter_ShowsTheHolder_OnlyOnATerminal) {
  Process holder = start({"lock", "l"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  Terminal terminal(coordctl_ + " lock l -- echo got it");
  EXPECT_TRUE(terminal.shows(":" + std::to_string(holder.pid()) + " (coordctl), since "))
      << terminal.screen();
  EXPECT_THAT(terminal.screen(), HasSubstr("coordctl: waiting for "));
  const RunResult script = ctl({"lock", "l", "--wait", "1s", "--", "true"});
  EXPECT_EQ(script.exit_code, 5);
  EXPECT_THAT(script.err, Not(HasSubstr("waiting for")));
  holder.signal(SIGTERM);
  EXPECT_TRUE(terminal.shows("got it")) << terminal.screen();
}

TEST_F(CoordctlLocks, Waiter_IgnoresNonTerminatingSignals) {
  Process holder = start({"lock", "l"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  Process waiter = start({"lock", "l", "--", "echo", "got it"}, "waiter");
  ASSERT_TRUE(eventually([&] {
    return out({"lock", "--show", "l"}).find("waits") != std::string::npos;
  }));
  for (const int signal : {SIGHUP, SIGUSR1, SIGUSR2, SIGWINCH, SIGRTMIN}) waiter.signal(signal);
  holder.signal(SIGTERM);
  EXPECT_EQ(waiter.wait(Milliseconds(20'000)), 0);
  EXPECT_THAT(printed("waiter"), HasSubstr("got it"));
}

TEST_F(CoordctlLocks, Break_ReleasesLocksAndLeaderships) {
  Process lock = start({"lock", "l"}, "lock");
  Process leader = start({"elect", "e", "me"}, "leader");
  ASSERT_TRUE(eventually_printed("lock", "token"));
  ASSERT_TRUE(eventually_printed("leader", "token"));
  EXPECT_THAT(out({"elect", "--list"}), HasSubstr("e\tme\t0 waiting\n  token "));
  EXPECT_THAT(out({"-o", "json", "elect", "--show", "e"}), HasSubstr("\"value\":\"me\""));
  EXPECT_THAT(out({"lock", "--break", "l"}),
              HasSubstr(":" + std::to_string(lock.pid()) + " (coordctl)"));
  EXPECT_EQ(json_field(out({"-o", "json", "elect", "--break", "e"}), "broken"), "true");
  EXPECT_EQ(lock.wait(Milliseconds(20'000)), 5);
  EXPECT_EQ(leader.wait(Milliseconds(20'000)), 5);
  EXPECT_EQ(ctl({"lock", "--break", "l"}).exit_code, 3);
  EXPECT_EQ(ctl({"elect", "--break", "e"}).exit_code, 3);
}

TEST_F(CoordctlLocks, Elect_WaitsNoLongerThanAsked) {
  Process leader = start({"elect", "e", "me"}, "leader");
  ASSERT_TRUE(eventually_printed("leader", "token"));
  EXPECT_EQ(ctl({"elect", "e", "--try", "--", "true"}).exit_code, 5);
  EXPECT_EQ(ctl({"elect", "e", "you", "--wait", "100ms", "--", "true"}).exit_code, 5);
  EXPECT_EQ(out({"elect", "--leader", "e"}), "me\n");
}

TEST_F(CoordctlLocks, MissingNameOrCommand_IsAUsageError) {
  for (const char* verb : {"lock", "elect"}) {
    for (const char* command : {"env", "/bin/sh", "./missing"}) {
      EXPECT_EQ(ctl({verb, "--", command}).exit_code, 2) << command;
    }
    EXPECT_EQ(ctl({verb, "--"}).exit_code, 2);
    EXPECT_EQ(ctl({verb, "l", "--"}).exit_code, 2);
    out({verb, "--list", "--", "env"});
  }
}

TEST_F(CoordctlLocks, TerminatedCommand_StartsTheDelay_EvenIfTheMemberReturnsAtOnce) {
  const std::string member = std::to_string(cluster_.process(0).pid());
  const RunResult aborted =
      ctl({"lock", "l", "--ttl", "4s", "--delay", "10m", "--", "sh", "-c",
           "trap 'kill -CONT $0; exit' TERM; kill -STOP $0; sleep 60 & wait", member});
  cluster_.process(0).signal(SIGCONT);
  EXPECT_EQ(aborted.exit_code, 5) << aborted.err;
  EXPECT_EQ(ctl({"lock", "l", "--try", "--", "true"}).exit_code, 5);
}

TEST_F(CoordctlLocks, InterruptedStandby_LeavesAHungMember_AtASecondSignalOrAfterItsTtl) {
  Process holder = start({"lock", "l", "--ttl", "10m"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  Process twice = start({"--timeout", "10m", "lock", "l", "--ttl", "10m", "true"}, "twice");
  Process once = start({"--timeout", "10m", "lock", "l", "--ttl", "2s", "true"}, "once");
  ASSERT_TRUE(eventually([&] {
    return out({"lock", "--show", "l"}).find("2 waiting") != std::string::npos;
  }));
  cluster_.process(0).signal(SIGSTOP);
  once.signal(SIGTERM);
  // Two pending signals of one kind would count as one.
  twice.signal(SIGTERM);
  twice.signal(SIGALRM);
  EXPECT_TRUE(eventually_printed("twice", "interrupted"));
  EXPECT_EQ(once.wait(Milliseconds(30'000)), 5);
  cluster_.process(0).signal(SIGCONT);
}

TEST_F(CoordctlLocks, VerbAsAName_IsRefused_UnlessThereAreDashes) {
  for (const std::string verb : {"show", "break", "list"}) {
    const RunResult refused = ctl({"lock", verb, "echo", "ran"});
    EXPECT_EQ(refused.exit_code, 2);
    EXPECT_EQ(refused.out, "");
    EXPECT_THAT(refused.err, HasSubstr("did you mean lock --" + verb));
    EXPECT_THAT(refused.err, HasSubstr("write lock " + verb + " -- COMMAND"));
    EXPECT_EQ(ctl({"-o", "json", "lock", verb, "true"}).exit_code, 2);
    EXPECT_THAT(ctl({"elect", verb, "v", "true"}).err, HasSubstr("did you mean elect --" + verb));
    EXPECT_EQ(out({"lock", verb, "--", "echo", "ran"}), "ran\n");
    EXPECT_EQ(out({"elect", verb, "v", "--", "echo", "ran"}), "ran\n");
    out({"lock", "--list", verb});
  }
}

TEST_F(CoordctlLocks, QueryAsAName_IsRefused_UnlessThereIsAProgram) {
  using Case = std::pair<std::vector<std::string>, std::string>;
  for (const auto& [words, advice] :
       {Case({"lock", "ls"}, "lock --list? If not, write lock ls -- COMMAND"),
        Case({"lock", "list"}, "lock --list? If not, write lock -- list"),
        Case({"elect", "leader", "b"}, "elect --leader? If not, write elect -- leader VALUE"),
        Case({"elect", "observe", "b"}, "elect --observe?")}) {
    const RunResult refused = ctl(words);
    EXPECT_EQ(refused.exit_code, 2);
    EXPECT_THAT(refused.err, HasSubstr("did you mean " + advice));
  }
  EXPECT_EQ(out({"elect", "leader", "v", "echo", "ran"}), "ran\n");
  Process leader = start({"elect", "--", "leader", "b"}, "leader");
  EXPECT_TRUE(eventually_printed("leader", "token"));
}

TEST_F(CoordctlLocks, DoneRun_IsReported_OnATerminal) {
  const std::string call = coordctl_ + " job run j --id a -- true";
  Terminal terminal(call + "; " + call);
  EXPECT_TRUE(terminal.shows("already done")) << terminal.screen();
}

TEST_F(CoordctlLocks, Standby_Ends_WhenItsTerminalHangsUp) {
  Process holder = start({"lock", "l"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  {
    Terminal terminal(coordctl_ + " lock l -- true; true");
    ASSERT_TRUE(terminal.shows("waiting for")) << terminal.screen();
  }
  EXPECT_TRUE(eventually([&] {
    return out({"lock", "--show", "l"}).find("waits") == std::string::npos;
  }));
}

}  // namespace
}  // namespace coord::test
