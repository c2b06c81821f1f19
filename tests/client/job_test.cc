// The calls of a job under faults. coordctl/jobs_test.cc covers Client::run_once().
#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

class JobCallTest : public SimulatedClientTest {
 protected:
  JobAttempt attempt(JobOptions terms) {
    return perform(op::CallJob{"j", std::move(terms)}).value().value();
  }
  JobInfo shown() { return perform(op::ShowJob{"j", 20, {}}).value(); }

  std::optional<Status> finished_;
  std::optional<op::CallJob::Response> called_;
};

TEST_F(JobCallTest, Waiter_StaysWithItsRun_InANewSession) {
  JobAttempt first = attempt({.window = seconds(1)});
  client().async_attempt("j", {.window = seconds(1)}, into(called_));
  pass(seconds(5));
  std::optional<op::CallJob::Response> next_tick;
  client().async_attempt("j", {.window = seconds(1), .wait = seconds(1)}, into(next_tick));
  EXPECT_EQ(wait(next_tick).error().code, ErrorCode::kLockBusy);
  end_session(perform(op::ShowLock{{"j", false}, {}})->waiters.at(0).session);
  pass(seconds(5));
  first.async_finish({}, into(finished_));
  EXPECT_TRUE(wait(finished_).ok());
  EXPECT_FALSE(wait(called_)->has_value());
}

TEST_F(JobCallTest, DelayedCall_BelongsToTheRunOfItsStart) {
  attempt({.window = seconds(1)}).async_finish({}, into(finished_));
  ASSERT_TRUE(wait(finished_).ok());
  cluster.on(kWrite).always = refuse(ErrorCode::kNoQuorum);
  client().async_attempt("j", {.window = seconds(1)}, into(called_));
  pass(seconds(3));
  cluster.on(kWrite).always.reset();
  EXPECT_FALSE(wait(called_)->has_value());
}

TEST_F(JobCallTest, Report_OutlastsAnOutage_AndALostResponse) {
  JobAttempt held = attempt({.id = "a"});
  cluster.lose_quorum();
  held.async_finish({}, into(finished_));
  pass(seconds(40));
  EXPECT_FALSE(finished_.has_value());
  cluster.elect(1);
  cluster.on(kWrite).next = {kApplyThenDrop};
  EXPECT_TRUE(wait(finished_).ok());
  EXPECT_TRUE(shown().runs.at(0).done());
}

TEST_F(JobCallTest, UnansweredReport_HasAnUnknownOutcome_IfTheWaitIsLimited) {
  JobAttempt held = attempt({.id = "a", .wait = seconds(0)});
  cluster.on(kWrite).always = kApplyThenStall;
  held.async_finish({}, into(finished_));
  EXPECT_EQ(wait(finished_).error().outcome, Outcome::kUnknown);
}

TEST_F(JobCallTest, AttemptPastItsMaxTime_IsStopped_ButKeepsTheLockUntilItFails) {
  JobAttempt held = attempt({.id = "a", .max_time = milliseconds(2500)});
  client().async_attempt("j", {.id = "a"}, into(called_));
  pass(seconds(2));
  EXPECT_FALSE(held.stop_token().stop_requested());
  pass(seconds(1));
  EXPECT_TRUE(held.stop_token().stop_requested());
  pass(seconds(30));
  EXPECT_FALSE(called_.has_value());
  held.async_finish({}, into(finished_));
  EXPECT_EQ(wait(finished_).error().code, ErrorCode::kDeadlineExceeded);
  EXPECT_TRUE(wait(called_)->has_value());
}

TEST_F(JobCallTest, RefusedReport_IsALoss) {
  JobAttempt held = attempt({.id = "a"});
  cluster.on(kWrite).always = refuse(ErrorCode::kPermissionDenied);
  held.async_finish({}, into(finished_));
  EXPECT_EQ(wait(finished_).error().code, ErrorCode::kLockNotHeld);
}

TEST_F(JobCallTest, AttemptThatSeemsLost_IsNotDone) {
  JobAttempt held = attempt({.id = "a"});
  freeze(seconds(9));
  held.async_finish({}, into(finished_));
  EXPECT_EQ(wait(finished_).error().code, ErrorCode::kLockNotHeld);
  EXPECT_EQ(attempt({.id = "a"}).number(), 2u);
}

}  // namespace
}  // namespace coord::scripted
