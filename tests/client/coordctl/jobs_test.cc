// coordctl job, and Client::run_once() against the same member.
#include <signal.h>

#include <stdexcept>
#include <stop_token>
#include <string>

#include "coord/client.h"
#include "tests/client/coordctl/shell.h"

namespace coord::test {
namespace {

class CoordctlJobs : public ShellTest {
 protected:
  CoordctlJobs() { serve(); }

  Process call(const std::string& work) const {
    return Process(
        {"/bin/sh", "-c",
         script("exec coordctl job run j --window 1h --ttl 60s -- sh -c '" + work + "'")},
        {.output_file = path("log")});
  }
  bool prints(const std::string& line, const std::string& text) const {
    return eventually([&] { return sh(line).out.find(text) != std::string::npos; });
  }

  static constexpr Milliseconds kExitWait{30'000};
};

TEST_F(CoordctlJobs, Waiters_TakeOverAfterAFailure_AndAreSilent) {
  const std::string note = "echo $COORD_JOB_ATTEMPT >>attempts; echo $COORD_JOB_KEY >>keys; ";
  Process first = call(note + "until test -e go; do sleep 0.05; done; exit 9");
  ASSERT_TRUE(prints("coordctl job list", "j\trunning\t"));
  Process second = call(note + "coordctl put k v --guard lock >/dev/null");
  ASSERT_TRUE(prints("coordctl lock --show j", "1 waiting"));
  Process third = call(note);
  ASSERT_TRUE(prints("coordctl lock --show j", "2 waiting"));
  expect_error("coordctl job run j --window 1h --try -- true", 5, "held by");
  out("touch go");
  EXPECT_EQ(first.wait(kExitWait), 9);
  EXPECT_EQ(second.wait(kExitWait), 0);
  EXPECT_EQ(third.wait(kExitWait), 0);
  EXPECT_EQ(out("coordctl job run j --window 1h --try -- false 2>&1; cat log"), "");
  EXPECT_EQ(out("cat attempts; uniq keys | wc -c"), "1\n2\n33\n");
}

TEST_F(CoordctlJobs, CommandThatExitsWithZero_IsNotDone_AfterASignalOrABreak) {
  Process stopped = call("trap \"exit 0\" TERM; echo ready; while :; do sleep 0.05; done");
  ASSERT_TRUE(prints("cat log", "ready"));
  stopped.signal(SIGTERM);
  EXPECT_EQ(stopped.wait(kExitWait), 5);
  EXPECT_THAT(out("coordctl job show j"), ::testing::ContainsRegex(" 1 +failed"));
  EXPECT_EQ(call("coordctl lock --break j").wait(kExitWait), 5);
  EXPECT_THAT(out("coordctl job show j"), ::testing::ContainsRegex(" 2 +lost"));
}

TEST_F(CoordctlJobs, DescendantsOfAFailedAttempt_EndBeforeTheNextOne) {
  out("cat >part", "trap 'sleep 0.3; echo ended; exit' TERM; echo ready; sleep 60 & wait");
  Process first = call("setsid sh part >>steps & until test -e go; do sleep 0.05; done; exit 9");
  ASSERT_TRUE(prints("cat steps", "ready"));
  Process second = call("echo next >>steps");
  ASSERT_TRUE(prints("coordctl lock --show j", "1 waiting"));
  out("touch go");
  EXPECT_EQ(first.wait(kExitWait), 9);
  EXPECT_EQ(second.wait(kExitWait), 0);
  EXPECT_EQ(out("cat steps"), "ready\nended\nnext\n");
}

TEST_F(CoordctlJobs, FailedAttempt_NamesTheProcessesThatItEnds) {
  out("ln -s /bin/sleep \"$(printf 'ser\\033vice')\"");
  out("cat >work",
      "setsid ./ser*vice 60 & echo $! >pid; until grep -q vice /proc/$!/comm; do :; done; exit 9");
  const RunResult result = sh("coordctl job run j --id a --ttl 60s -- sh work");
  EXPECT_EQ(result.exit_code, 9);
  EXPECT_THAT(result.err, ::testing::EndsWith("terminated: " + out("tr -d '\\n' <pid") +
                                              " \"ser\\x1bvice\"\n"));
  EXPECT_EQ(sh("coordctl job run j --id a --ttl 60s -- false").err, "");
  expect_error("coordctl job run j --id a --ttl 60s --grace 0s -- sh work", 9, "vice");
}

TEST_F(CoordctlJobs, List_NamesUndoneRuns_InAnyOrderOfAttempts) {
  out("for id in a b c; do ! coordctl job run j --id $id -- false; done");
  out("coordctl job run j --id a -- true");
  EXPECT_EQ(out("coordctl job list | cut -f 2,5"), "failed\tundone: c, b\n");
  out("coordctl job run j --id c -- true");
  EXPECT_EQ(out("coordctl job list | cut -f 2,5"), "ok\tundone: b\n");
  out("coordctl job run j --id b -- true");
  EXPECT_EQ(out("coordctl job list | cut -f 2,5"), "ok\n");
}

TEST_F(CoordctlJobs, Holder_HasItsCommandsName_ButNotItsArguments) {
  out("cat >work", "coordctl lock --show j; coordctl session list");
  const std::string shown = out("coordctl job run j --id a -- /bin/sh work secret");
  EXPECT_THAT(shown, ::testing::HasSubstr("coordctl: sh"));
  EXPECT_THAT(shown, ::testing::Not(::testing::HasSubstr("secret")));
  for (const std::string word : {"'db -p/secret'", "db=/secret"}) {
    out("mkdir -p \"$(dirname " + word + ")\"; ln -s /bin/sh " + word);
    EXPECT_THAT(out("coordctl lock j -- " + word + " work"),
                ::testing::AllOf(::testing::HasSubstr("coordctl: db"),
                                 ::testing::Not(::testing::HasSubstr("secret"))));
  }
  const std::string cut_in_a_character = std::string(39, 'a') + "\xc3\xa9";
  out("ln -s /bin/sh " + cut_in_a_character);
  EXPECT_THAT(out("coordctl lock j -- ./" + cut_in_a_character + " work"),
              ::testing::HasSubstr(std::string(39, 'a') + ")"));
}

TEST_F(CoordctlJobs, Grace_EndsADescendant_WithAMessage) {
  out("cat >work", "trap '' TERM; (sleep 4; touch survived) & kill -KILL $$");
  for (const std::string command : {"lock l", "elect e", "job run j --id a"}) {
    expect_error("coordctl " + command + " --grace 1s -- sh work", 128 + SIGKILL,
                 "--grace was over");
  }
  out("test ! -e survived");
}

TEST_F(CoordctlJobs, LongGrace_OutlastsTheTtl_ButNotALoss) {
  out("cat >drain", "trap 'sleep 8; touch drained; exit' TERM; sleep 60 & wait");
  expect_error("coordctl job run j --id a --ttl 6s --max-time 1s --grace 1h -- sh drain", 5,
               "--max-time");
  out("rm drained");
  out("cat >broken", "trap '' TERM; coordctl lock --break l; sleep 9; touch survived");
  expect_error("coordctl lock l --ttl 60s --grace 1h -- sh broken", 5, "was lost");
  out("cat >orphan", "trap '' TERM; kill -KILL $1; sleep 7; touch survived");
  out("sh -c 'exec coordctl lock o --ttl 60s --grace 1h -- sh orphan $$' & sleep 9");
  // Without a cluster, the grace ends with the TTL.
  out("cat >cut", "trap '' TERM; echo ready; sleep 9; touch survived");
  Process cut({"/bin/sh", "-c", script("exec coordctl lock c --ttl 4s --grace 1h -- sh cut")},
              {.output_file = path("log")});
  ASSERT_TRUE(prints("cat log", "ready"));
  cluster_.reset();
  EXPECT_EQ(cut.wait(kExitWait), 5);
  out("test ! -e survived");
}

TEST_F(CoordctlJobs, FailedAttempt_WaitsForADescendantThatItCannotSignal) {
  if (::geteuid() != 0) GTEST_SKIP() << "needs root";
  out("cat >work", "setsid setpriv --reuid=65534 sh -c 'sleep 9; echo ended' >>steps & exit 9");
  out("setpriv --bounding-set=-kill coordctl job run j --id a --max-time 3s -- sh work 2>said || "
      "echo $? >>steps");
  EXPECT_EQ(out("cat steps"), "ended\n9\n");
  EXPECT_THAT(out("cat said"), ::testing::HasSubstr("cannot be killed"));
}

TEST_F(CoordctlJobs, CommandPastItsMaxTime_Fails_AndHoldsTheLockUntilItEnds) {
  out("cat >work", "trap 'coordctl put k held --guard lock; exit 0' TERM; sleep 60 & wait");
  expect_error("coordctl job run j --id a --ttl 60s --max-time 1s -- sh work", 5, "--max-time");
  EXPECT_EQ(out("coordctl get k"), "held\n");
  EXPECT_THAT(out("coordctl job show j"), ::testing::ContainsRegex(" 1 +failed.*took more than"));
  out("coordctl job run j --id a --try --max-time 1h -- true");
  expect_error("coordctl job run j --id b --max-time 0s -- true", 2, "above 0");
}

TEST_F(CoordctlJobs, RunOnce_Fails_AfterItsMaxTime) {
  Client client(
      {.endpoints = {cluster_->endpoints()}, .timeout = seconds(20), .session_ttl = seconds(60)});
  const auto hanging = [](const JobAttempt& attempt) {
    EXPECT_TRUE(eventually([&] { return attempt.stop_token().stop_requested(); }));
    return Status();
  };
  EXPECT_EQ(client.run_once("j", hanging, {.id = "a", .max_time = milliseconds(50)}).error().code,
            ErrorCode::kDeadlineExceeded);
  EXPECT_THAT(client.job_show("j")->runs.at(0).reason, ::testing::HasSubstr("more than 50 ms"));
}

TEST_F(CoordctlJobs, RunWithoutRetry_StaysFailed_UntilItIsForgotten) {
  EXPECT_EQ(sh("coordctl job run j --id a --no-retry -- false").exit_code, 1);
  expect_error("coordctl job run j --id a -- true", 5, "no second attempt");
  EXPECT_EQ(out("coordctl job list"), "j\tfailed\t1 runs\tnever done\tundone: a\n");
  out("coordctl job forget j --id a");
  EXPECT_EQ(out("coordctl job run j --id a -- printenv COORD_JOB_ID"), "a\n");
  out("coordctl job forget j --all");
  expect_error("coordctl job show j", 3, "no job");
}

TEST_F(CoordctlJobs, CronLineOfTheHelp_KeepsTheDump_AtTheNextCall) {
  out("cat >dump", "echo rows of $1");
  // Cron drops the schedule and the backslash. The date is fixed, in case midnight passes.
  out(R"(coordctl job run --help | sed -n 's/\\%F/day/; s|/backup/||; s/^ *0 \* \* \* \* //p' >line)");
  out("sed -i 's/pg_dump/sh dump/' line; grep -q 'sh dump' line");
  ASSERT_FALSE(HasFailure());
  EXPECT_EQ(out("sh line; sh line; cat shop-day.sql"), "rows of shop\n");
}

TEST_F(CoordctlJobs, RunOnce_InsideLead_StopsAtItsBreak_AndKeepsItsLockUntilItEnds) {
  Client client(
      {.endpoints = {cluster_->endpoints()}, .timeout = seconds(20), .session_ttl = seconds(60)});
  int attempts = 0;
  const auto work = [&](const JobAttempt& attempt) {
    if (++attempts > 1) return Status();
    const Lock inner = client.lock("inner", {.stop = attempt.stop_token()}).value();
    out("coordctl elect --break e");
    EXPECT_TRUE(eventually([&] { return attempt.stop_token().stop_requested(); }));
    expect_error("coordctl lock j --try -- true", 5, "held by");
    expect_error("coordctl lock inner --try -- true", 5, "held by");
    return Status();
  };
  const auto lead = [&](Leadership& leadership) {
    const auto ran = client.run_once("j", work, {.id = "a", .stop = leadership.stop_token()});
    return ran ? Status() : ran.error();
  };
  EXPECT_TRUE(client.lead("e", "me", lead).ok());
  EXPECT_EQ(attempts, 2) << "the stopped attempt must not make the run done";
}

TEST_F(CoordctlJobs, UnsetVariables_AreRefused) {
  for (const std::string words :
       {"run j --id '' -- true", "run j --id -- true", "run j --id --try -- true", "run j -- true",
        "run j --window 0 -- true", "run j --id a --window 1h -- true", "run j --id a",
        "run j --id a --", "run '' --id a -- true", "forget j", "forget j --id ''"}) {
    EXPECT_EQ(sh("coordctl job " + words).exit_code, 2) << words;
  }
  EXPECT_EQ(out("coordctl job list"), "");
}

TEST_F(CoordctlJobs, RunOnce_IsNotDone_AfterAnExceptionOrAStop) {
  Client client(
      {.endpoints = {cluster_->endpoints()}, .timeout = seconds(20), .session_ttl = seconds(60)});
  const auto throwing = [](const JobAttempt&) -> Status { throw std::runtime_error("declined"); };
  EXPECT_THROW((void)client.run_once("j", throwing, {.id = "a"}), std::runtime_error);
  EXPECT_EQ(client.job_show("j")->runs.at(0).reason, "declined");
  std::stop_source stop;
  const auto stopping = [&stop](const JobAttempt& attempt) {
    stop.request_stop();
    EXPECT_EQ(attempt.stop_token().stop_requested(), attempt.number() == 2);
    return Status();
  };
  EXPECT_EQ(client.run_once("j", stopping, {.id = "a", .stop = stop.get_token()}).error().code,
            ErrorCode::kCancelled);
  EXPECT_TRUE(client.run_once("j", stopping, {.id = "a"}).value());
  EXPECT_FALSE(client.run_once("j", throwing, {.id = "a"}).value());
  EXPECT_EQ(client.run_once("j", throwing, {}).error().code, ErrorCode::kInvalidArgument);
}

}  // namespace
}  // namespace coord::test
