// Jobs in the state.
#include <gtest/gtest.h>

#include <map>
#include <set>
#include <string>

#include "raft/base/prng.h"
#include "schema/codec.h"
#include "service/state/limits.h"
#include "service/state/locks/jobs.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

struct JobTerms {
  std::string id = {};
  std::uint64_t window_ms = 0;
  std::string resume = {};
  std::uint64_t elapsed_ms = 0;
  std::uint64_t expect_every_ms = UINT64_MAX;
  bool no_retry = false;
  bool wait = true;
  std::uint32_t delay_ms = 0;
  std::string name = "j";
};

WriteFill call_job(std::uint64_t lease, const JobTerms& terms) {
  return [lease, terms](schema::Write::Builder write) {
    write.initJob().setName(to_data(terms.name));
    write.getJob().setLease(lease);
    auto call = write.getJob().initCall();
    call.setId(to_data(terms.id));
    call.setWindowMs(terms.window_ms);
    call.setResume(to_data(terms.resume));
    call.setElapsedMs(terms.elapsed_ms);
    call.setExpectEveryMs(terms.expect_every_ms);
    call.setNoRetry(terms.no_retry);
    call.setWait(terms.wait);
    call.setDelayMs(terms.delay_ms);
  };
}

class JobTest : public ::testing::Test {
 protected:
  static constexpr std::uint64_t kStartMs = 1'798'772'400'007;
  static constexpr JobRun::Outcome kFailed = JobRun::Outcome::kFailed;

  JobTest() {
    m.set_now(kStartMs);
    m.apply(raise_level(kJobsLevel));
    for (std::uint64_t id = 1; id <= 4; ++id) m.write(grant(id, {.session = true, .host = "h"}));
  }
  RunRecord call(std::uint64_t lease, const JobTerms& terms) {
    RunRecord answer;
    EXPECT_TRUE(decode(expect<JobCallResult>(m.write(call_job(lease, terms))).run, answer));
    return answer;
  }
  WriteResult finish(std::uint64_t lease, const RunRecord& attempt,
                     JobRun::Outcome outcome = JobRun::Outcome::kDone) {
    return m.write([&](schema::Write::Builder write) {
      write.initJob().setName(to_data(name));
      write.getJob().setLease(lease);
      auto report = write.getJob().initFinish();
      report.setId(to_data(attempt.id));
      report.setToken(attempt.token.value());
      report.setDone(outcome != kFailed);
    });
  }
  WriteResult forget(const std::string& id = {}) {
    return m.write([&](schema::Write::Builder write) {
      write.initJob().setName(to_data(name));
      id.empty() ? write.getJob().setForgetJob() : write.getJob().setForgetRun(to_data(id));
    });
  }
  const JobRecord& job() { return *m.state().jobs().find(name); }
  RunRecord run(const std::string& id) { return m.state().jobs().find_run(name, id).value(); }
  // For each of the four leases: Holds, Queued or neither.
  std::string claims() {
    std::string text;
    for (std::uint64_t id = 1; id <= 4; ++id)
      text += "HQ-"[m.state().lock_standing(lock(name), LeaseId(id)).index()];
    return text;
  }
  std::size_t records() {
    std::size_t count = 0;
    for (auto at = m.tables().seek(Table::kLocks, {}); at->valid(); at->next()) ++count;
    return count;
  }

  const std::string name = "j";
  Machine m;
};

TEST_F(JobTest, DoneRun_DismissesItsCallers_WhileAnotherIsAttempted) {
  const RunRecord first = call(1, {.id = "a"});
  call(2, {.id = "b"});
  call(3, {.id = "a"});
  m.write(acquire(lock(name), 4));
  m.restart();
  finish(1, first);
  EXPECT_TRUE(call(1, {.id = "a", .wait = false}).done());
  EXPECT_EQ(claims(), "-H-Q");
  EXPECT_EQ(error_of(m.write(call_job(1, {.id = "c", .wait = false}))), ErrorCode::kLockBusy);
  EXPECT_EQ(error_of(m.write(call_job(2, {.id = "c"}))), ErrorCode::kLockModeMismatch);
  EXPECT_EQ(error_of(m.write(call_job(4, {.id = "b"}))), ErrorCode::kLockModeMismatch);
  EXPECT_EQ(error_of(m.write(acquire(lock(name), 2))), ErrorCode::kLockModeMismatch);
  EXPECT_EQ(job().runs, 2u);
}

TEST_F(JobTest, LostAttempt_PassesOnAfterItsDelay_AndCannotFinish) {
  const RunRecord first = call(1, {.id = "a", .delay_ms = 100});
  call(2, {.id = "a"});
  call(3, {.id = "a"});
  m.apply(expire({m.expiry(1)}));
  EXPECT_EQ(claims(), "-QQ-");
  EXPECT_TRUE(job().failed());
  EXPECT_EQ(error_of(finish(1, first)), ErrorCode::kStaleToken);
  m.set_clock(101);
  m.apply(advance_locks());
  EXPECT_FALSE(job().failed());
  EXPECT_EQ(error_of(finish(3, run("a"))), ErrorCode::kLockNotHeld);
  finish(2, run("a"), kFailed);
  EXPECT_TRUE(job().failed() && job().running);
  EXPECT_EQ(run("a").attempts, 3u);
  EXPECT_EQ(run("a").key, first.key);
  EXPECT_EQ(run("a").host, "h");
}

TEST_F(JobTest, State_FollowsFromTheRuns_InAnyOrderOfAttempts) {
  const auto state = [&] {
    const auto before = std::pair(job().failed(), job().recent.undone);
    m.restart();
    EXPECT_EQ(std::pair(job().failed(), job().recent.undone), before);
    return fmt::format("{}{} undone", before.first ? "failed, " : "", before.second);
  };
  for (const char* id : {"a", "b", "c"}) finish(1, call(1, {.id = id}), kFailed);
  finish(1, call(1, {.id = "a"}));
  EXPECT_EQ(state(), "failed, 2 undone");
  finish(1, call(1, {.id = "c"}));
  EXPECT_EQ(state(), "1 undone");
  call(1, {.id = "b"});
  EXPECT_EQ(state(), "0 undone");
  finish(1, run("b"), kFailed);
  EXPECT_EQ(state(), "1 undone");
  forget("c");
  EXPECT_EQ(state(), "failed, 1 undone");
  for (int later = 1; later <= 20; ++later) {
    finish(1, call(1, {.id = std::to_string(later)}));
    EXPECT_EQ(state(), later < 20 ? "1 undone" : "0 undone");
  }
  call(1, {.id = "slow"});
  m.write_all({call_job(2, {.id = "given up"}), cancel(lock(name), 2)});
  EXPECT_EQ(state(), "0 undone");
  finish(1, run("slow"));
  EXPECT_EQ(state(), "1 undone");
}

TEST_F(JobTest, LostReplies_AreRepeated) {
  const WriteFill numbered = in_session(1, 1, call_job(1, {.id = "a"}));
  const std::string reply = expect<JobCallResult>(m.write(numbered)).run;
  finish(1, run("a"));
  m.restart();
  EXPECT_EQ(expect<JobCallResult>(m.write(numbered)).run, reply);
  m.write(revoke(1));
  EXPECT_FALSE(finish(1, run("a")).failed());
  EXPECT_EQ(error_of(finish(1, run("a"), kFailed)), ErrorCode::kStaleToken);
}

TEST_F(JobTest, NoRetry_OfAnyCaller_ForbidsASecondAttempt) {
  call(1, {.id = "a"});
  call(2, {.id = "a", .no_retry = true});
  m.write(revoke(1));
  EXPECT_TRUE(call(3, {.id = "a"}).settled());
  finish(3, call(3, {.id = "b"}), kFailed);
  EXPECT_TRUE(call(4, {.id = "b", .no_retry = true}).settled());
  EXPECT_EQ(claims(), "----");
}

TEST_F(JobTest, Caller_StaysWithItsRun_AfterTheWindow) {
  const RunRecord first = call(1, {.window_ms = 100});
  EXPECT_EQ(first.id, "2027-01-01T03:00:00.007Z");
  m.set_now(kStartMs + 99);
  call(2, {.window_ms = 100});
  m.set_now(kStartMs + 5000);
  EXPECT_EQ(call(2, {.window_ms = 100}).id, first.id);
  EXPECT_EQ(call(3, {.window_ms = 100, .elapsed_ms = 4901}).id, first.id);
  const RunRecord next = call(4, {.window_ms = 100});
  EXPECT_NE(next.key, first.key);
  m.set_now(kStartMs + 9000);
  finish(1, first);
  EXPECT_TRUE(call(2, {.window_ms = 100, .resume = first.id}).done());
  EXPECT_EQ(call(3, {.window_ms = 100}).id, next.id) << "its window began with its attempt";
}

TEST_F(JobTest, Window_EndsDuringAnOutage_AndDespiteAClockThatWasAhead) {
  m.set_now(kStartMs + 1'000'000);
  finish(1, call(1, {.window_ms = 100}));
  m.set_now(kStartMs);
  EXPECT_TRUE(call(1, {.window_ms = 100}).done());
  for (const std::uint64_t clock_ms : {100u, 200u}) {
    m.set_clock(clock_ms);
    finish(1, call(1, {.window_ms = 100}));
  }
  m.set_now(kStartMs + 100);
  call(1, {.window_ms = 100});
  EXPECT_EQ(job().runs, 4u);
}

TEST_F(JobTest, Overdue_CountsFromTheLastSuccess) {
  finish(1, call(1, {.id = "a", .expect_every_ms = 100}));
  m.set_now(kStartMs + 50);
  finish(1, call(1, {.id = "b"}), kFailed);
  EXPECT_FALSE(job().overdue({kStartMs + 100, 0}));
  EXPECT_TRUE(job().overdue({kStartMs + 101, 0}));
  finish(1, call(1, {.id = "b"}));
  EXPECT_FALSE(job().overdue({kStartMs + 101, 0}));
  call(1, {.id = "b", .expect_every_ms = 0});
  EXPECT_FALSE(job().overdue({2 * kStartMs, 0}));
}

TEST_F(JobTest, Forgetting_WaitsForCallers_AndChangesTheKey) {
  std::set<std::string> keys;
  for (const char* what : {"a", "a", "", ""}) {
    EXPECT_TRUE(keys.insert(call(1, {.id = "a"}).key).second);
    EXPECT_FALSE(job().failed());
    EXPECT_EQ(error_of(forget(what)), ErrorCode::kLockBusy);
    finish(1, run("a"), kFailed);
    EXPECT_FALSE(forget(what).failed());
    EXPECT_EQ(error_of(m.write(call_job(1, {.id = "a", .resume = "a"}))), ErrorCode::kLockNotFound);
  }
  EXPECT_EQ(records(), 0u);
}

TEST_F(JobTest, Memory_HasTheLastThousandRuns_AndThoseWithCallers) {
  const RunRecord oldest = call(1, {.id = "0"});
  for (std::size_t i = 1; i < limits::kJobRunsMax; ++i) {
    m.write_all({call_job(2, {.id = std::to_string(i)}), cancel(lock(name), 2)});
  }
  EXPECT_EQ(error_of(m.write(call_job(2, {.id = "more"}))), ErrorCode::kOverloaded);
  EXPECT_FALSE(finish(1, oldest).failed());
  for (std::size_t i = 0; i <= limits::kJobRunsKept; ++i) {
    finish(1, call(1, {.id = fmt::format("v{}", i)}));
  }
  EXPECT_TRUE(call(1, {.id = "v1"}).done());
  EXPECT_EQ(records(), 1 + limits::kJobRunsKept);
}

TEST_F(JobTest, BrokenAttempt_IsAwaited_UntilItsRefusedReport) {
  m.apply(raise_level(kBreakWaitLevel));
  const RunRecord first = call(1, {.id = "a"});
  call(2, {.id = "a"});
  m.write(break_hold(lock(name), first.token.value()));
  EXPECT_EQ(claims(), "-Q--");
  EXPECT_EQ(error_of(finish(1, first)), ErrorCode::kStaleToken);
  EXPECT_EQ(claims(), "-H--");
  EXPECT_EQ(run("a").attempts, 2u);
}

class OlderJobIds : public JobTest {
 protected:
  static constexpr std::uint64_t kDayMs = 86'400'000;

  OlderJobIds() { m.apply(raise_level(kOlderIdsLevel)); }
  // Returns how many of them ran.
  std::size_t run_all(const std::string& prefix, std::size_t count = limits::kJobRunsKept) {
    std::size_t ran = 0;
    for (std::size_t i = 0; i < count; ++i) ran += runs(prefix + std::to_string(i));
    return ran;
  }
  bool runs(const std::string& id) {
    const RunRecord attempt = call(1, {.id = id});
    return !attempt.done() && !finish(1, attempt).failed();
  }
  void sweep() {
    while (m.state().locks_due_ms()) {
      m.restart();
      m.tables().take_steps();
      m.apply(advance_locks());
      EXPECT_LE(m.tables().take_steps().writes, limits::kSweptIdsMax + 1);
    }
  }
};

TEST_F(OlderJobIds, ScriptWithMoreIdsThanTheList_RepeatsNone) {
  const RunRecord first = call(1, {.id = "first"});
  finish(1, first);
  EXPECT_EQ(run_all("c", 1500), 1500u);
  m.restart();
  EXPECT_EQ(run_all("c", 1500), 0u);
  EXPECT_EQ(std::pair(job().runs, job().older_ids()), std::pair(1000u, std::uint64_t{501}));
  const RunRecord again = call(1, {.id = "first"});
  EXPECT_EQ(std::tie(again.key, again.attempts), std::tie(first.key, first.attempts));
  EXPECT_EQ(again.ended_ms, kStartMs);
  EXPECT_FALSE(call(1, {.id = "first", .name = "other"}).done());
}

TEST_F(OlderJobIds, FailedRun_IsRetriedWithItsKey_UnlessThatIsForbidden) {
  const RunRecord failed = call(1, {.id = "failed"});
  finish(1, failed, kFailed);
  finish(1, call(1, {.id = "once", .no_retry = true}), kFailed);
  run_all("c");
  EXPECT_TRUE(call(1, {.id = "once"}).settled());
  EXPECT_TRUE(call(1, {.id = "failed", .no_retry = true}).settled());
  EXPECT_EQ(claims(), "----");
  const RunRecord retry = call(1, {.id = "failed"});
  EXPECT_EQ(std::pair(retry.key, retry.attempts), std::pair(failed.key, 2u));
  EXPECT_EQ(claims(), "H---");
  finish(1, retry);
  run_all("d");
  EXPECT_TRUE(call(1, {.id = "failed"}).done());
  EXPECT_EQ(job().older_ids(), 1002u);
}

TEST_F(OlderJobIds, ForgettingOne_RepeatsItWithANewKey) {
  const RunRecord first = call(1, {.id = "first"});
  finish(1, first);
  run_all("c");
  EXPECT_FALSE(forget("first").failed());
  EXPECT_EQ(error_of(forget("first")), ErrorCode::kLockNotFound);
  EXPECT_NE(call(1, {.id = "first"}).key, first.key);
  EXPECT_EQ(claims(), "H---");
}

TEST_F(OlderJobIds, JobThatRestartsWhileItIsForgotten_SeesNoOldId_AndKeepsItsNewOnes) {
  run_all("c", 2200);
  forget();
  m.apply(advance_locks());
  m.restart();
  EXPECT_EQ(run_all("c", 1100), 1100u);
  sweep();
  EXPECT_EQ(run_all("c", 1100), 0u);
  EXPECT_EQ(records(), 1 + 1100u);
  forget();
  sweep();
  EXPECT_EQ(records(), 0u);
}

TEST_F(OlderJobIds, LastFourHundredDaysAfterTheirLastCall_AndLevelOff) {
  runs("yearly");
  for (std::uint64_t day = 0; day < 2000; ++day) {
    m.set_clock(day * kDayMs);
    ASSERT_EQ(run_all(fmt::format("{}/", day), 3), 3u);
    if (day >= 400) {
      ASSERT_FALSE(runs(fmt::format("{}/0", day - 400))) << day;
    }
    if (day % 400 == 399) {
      ASSERT_FALSE(runs("yearly")) << day;
    }
    if (day % 100 == 0) sweep();
  }
  sweep();
  EXPECT_EQ(records(), 1 + job().runs + job().older_ids());
  EXPECT_LE(job().older_ids(), 3 * 800 + 100);
}

TEST_F(OlderJobIds, WrongWallClock_ForgetsNone_AndWindowsLeaveNone) {
  run_all("c", 1001);
  for (std::uint64_t i = 1; i <= 1500; ++i) {
    m.set_now(kStartMs + i * 500 * kDayMs / 100);
    finish(1, call(1, {.window_ms = 1}));
  }
  EXPECT_EQ(job().older_ids(), 1001u);
  EXPECT_EQ(run_all("c", 1001), 0u);
}

TEST_F(JobTest, Call_BeyondALimit_IsRefused) {
  for (const JobTerms& terms :
       {JobTerms{}, JobTerms{.id = "a", .window_ms = 1}, JobTerms{.id = std::string(257, 'x')},
        JobTerms{.window_ms = UINT64_MAX}}) {
    EXPECT_EQ(error_of(m.write(call_job(1, terms))), ErrorCode::kInvalidArgument);
  }
  std::string record;
  encode(JobRecord(), record);
  for (std::size_t i = 1; i < limits::kJobsMax; ++i) {
    m.tables().put(Table::kLocks, job_table_key(std::to_string(i)), record);
  }
  m.restart();
  call(1, {.id = "a"});
  call(2, {.id = "b"});
  EXPECT_EQ(error_of(m.write(call_job(1, {.id = "a", .name = "k"}))),
            ErrorCode::kTooManyOperations);
}

TEST_F(JobTest, ManyWaiters_AreDismissedInSteps_AndNoneIsGranted) {
  const RunRecord attempt = call(1, {.id = "a"});
  for (std::uint64_t id = 100; id < 700; ++id) m.write_all({grant(id), call_job(id, {.id = "a"})});
  call(2, {.id = "b"});
  finish(1, attempt);
  EXPECT_EQ(m.state().lock_counts().lock_waiters, 601u - 256);
  m.restart();
  m.write(revoke(699));
  EXPECT_EQ(error_of(forget("a")), ErrorCode::kLockBusy);
  m.apply(advance_locks());
  EXPECT_EQ(claims(), "-Q--");
  m.apply(advance_locks());
  EXPECT_EQ(claims(), "-H--");
  EXPECT_EQ(run("a").attempts, 1u);
  EXPECT_FALSE(m.state().locks_due_ms());
}

TEST_F(JobTest, RandomWrites_KeepTheListWhole_AndReopenNoSettledRun) {
  Prng rng(1);
  std::map<std::string, LockToken> settled;  // by key
  call(1, {.id = "0"});
  for (int step = 0; step < 3000; ++step) {
    const std::uint64_t lease = 1 + rng.below(4);
    const std::string id = std::to_string(rng.below(4));
    const auto known = m.state().jobs().find_run(name, id);
    const std::uint64_t kind = rng.below(16);
    if (kind < 5) m.write(call_job(lease, {.id = id, .no_retry = kind == 0}));
    if (kind == 5) m.write(with_terms({.others = {"other"}}, acquire(lock(name), lease)));
    if (kind == 6) m.write_all({revoke(lease), grant(lease)});
    if (kind == 7) m.write_all({cancel(lock(name), lease), release(lock(name), lease)});
    if (kind == 8) forget(id);
    if (kind == 9) m.restart();
    if (kind > 9 && known)
      finish(1 + claims().find('H'), *known, kind > 12 ? kFailed : JobRun::Outcome::kDone);

    std::string newer;
    std::uint32_t runs = 0;
    for (std::string at = job().newest; !at.empty(); ++runs) {
      const RunRecord each = run(at);
      ASSERT_EQ(each.newer, std::exchange(newer, at));
      if (each.settled()) settled.emplace(each.key, each.token);
      ASSERT_TRUE(!settled.contains(each.key) || settled[each.key] == each.token) << step;
      at = each.older;
    }
    ASSERT_EQ(std::pair(job().oldest, job().runs), std::pair(newer, runs));
    ASSERT_TRUE(claims() == "----" || claims().find('H') != std::string::npos) << step;
  }
  EXPECT_GT(settled.size(), 20u);
}

}  // namespace
}  // namespace coord::service
