// Renewals that are answered before they commit. The rules are in service/upkeep/README.md.
#include <gtest/gtest.h>

#include "tests/service/upkeep/harness.h"

namespace coord::service {
namespace {

class EarlyRenewal : public testing::Test {
 protected:
  EarlyRenewal() : member(time.timer) {
    member.confirm();
    time.advance(milliseconds(250));
  }
  ~EarlyRenewal() noexcept override {}

  void grant(std::uint64_t lease, milliseconds ttl) {
    member.apply(Grant{LeaseId(lease), ttl, 0, member.stamp()});
  }
  std::unique_ptr<RenewCall> renew(std::vector<std::uint64_t> leases) {
    auto call = std::make_unique<RenewCall>(member, std::move(leases), LeaseKeeper::Pace::kUrgent);
    time.advance(milliseconds(10));
    return call;
  }
  void pass_barriers(bool leads = true) {
    for (auto& barrier : std::exchange(member.barriers, {})) barrier->fulfill(bool{leads});
    time.advance(milliseconds(0));
  }
  // The followers answer heartbeats.
  void run(milliseconds duration) {
    for (milliseconds passed(0); passed < duration; passed += milliseconds(10)) {
      time.advance(milliseconds(10));
      pass_barriers();
    }
  }
  void elect_again() {
    member.step_down();
    while (!member.proposals.empty()) member.refuse_one(ErrorCode::kNotLeader);
    member.confirm();
  }
  void expect_end_after(milliseconds left) {
    member.commit_at_once = true;
    time.advance(left);
    EXPECT_TRUE(member.leases.has(1));
    time.advance(ClusterClock::kReadInterval + milliseconds(10));
    EXPECT_FALSE(member.leases.has(1));
  }
  static bool renewed(const RenewCall& call, std::size_t position = 0) {
    return call.answered() && call.answer->ok() && call.answer->value().at(position).ok();
  }

  VirtualTime time;
  LeaseMember member;
};

// --- The answer ----------------------------------------------------------------------------------

TEST_F(EarlyRenewal, IsAnsweredAfterABarrier_WithoutACommit) {
  grant(1, seconds(10));
  const auto call = renew({1, 2});
  EXPECT_FALSE(call->answered());
  pass_barriers();
  ASSERT_TRUE(renewed(*call));
  EXPECT_EQ(call->answer->value()[0].value(), seconds(10));
  EXPECT_EQ(call->answer->value()[1].error().code, ErrorCode::kLeaseNotFound);
  EXPECT_EQ(member.proposals.size(), 1u);
}

TEST_F(EarlyRenewal, FailedBarrier_LeavesTheAnswerToTheCommit) {
  grant(1, seconds(10));
  const auto call = renew({1});
  pass_barriers(false);
  run(seconds(1));
  EXPECT_FALSE(call->answered());
  member.commit_one();
  run(milliseconds(10));
  EXPECT_TRUE(renewed(*call));
}

TEST_F(EarlyRenewal, RefusedProposal_FailsTheCall) {
  grant(1, seconds(10));
  member.refuses = true;
  const auto call = renew({1});
  pass_barriers();
  ASSERT_TRUE(call->answered());
  EXPECT_FALSE(call->answer->ok());
}

TEST_F(EarlyRenewal, WaitsUntilEarlierTermsAreApplied) {
  grant(1, seconds(10));
  member.current = false;
  const auto call = renew({1});
  run(seconds(1));
  EXPECT_FALSE(call->answered());
  member.current = true;
  run(milliseconds(200));
  EXPECT_TRUE(renewed(*call));
}

TEST_F(EarlyRenewal, CountsInTheRemainingTime) {
  grant(1, seconds(10));
  time.advance(seconds(6));
  const auto call = renew({1});
  pass_barriers();
  EXPECT_GT(member.keeper->remaining(LeaseId(1)), milliseconds(9900));
}

TEST_F(EarlyRenewal, LeaseChosenForExpiry_WaitsUntilARenewalIsApplied) {
  grant(1, seconds(1));
  time.advance(milliseconds(1100));
  ASSERT_EQ(member.proposals.size(), 1u);
  member.refuse_one(ErrorCode::kDeadlineExceeded);  // the entry may still commit
  member.stall_clock();
  const auto first = renew({1});
  run(seconds(3));
  EXPECT_FALSE(first->answered());
  member.commit_one();
  const auto second = renew({1});
  pass_barriers();
  EXPECT_TRUE(renewed(*second));
}

TEST_F(EarlyRenewal, EarlyAnswers_DoNotCountAsTheLastCommittedRenewal) {
  grant(1, seconds(30));
  time.advance(seconds(8));
  const auto first = renew({1});
  pass_barriers();
  EXPECT_TRUE(renewed(*first));
  time.advance(seconds(4));
  const auto second = renew({1});
  run(seconds(4));
  EXPECT_FALSE(second->answered());
}

TEST_F(EarlyRenewal, OldLease_IsAnsweredOnceTheClockHasStoodStillForTheExcess) {
  grant(1, seconds(60));
  time.advance(seconds(20));
  member.stall_clock();
  const auto call = renew({1});
  run(seconds(5));
  member.refuse_one(ErrorCode::kDeadlineExceeded);
  run(seconds(5));
  EXPECT_FALSE(call->answered());
  run(milliseconds(600));
  EXPECT_TRUE(renewed(*call));
}

TEST_F(EarlyRenewal, OldLease_HasNoMoreTimeLeft_ThanTheNextLeaderGrants) {
  grant(1, seconds(60));
  time.advance(seconds(18));
  member.apply(encode_compact(Revision(), member.stamp()));
  elect_again();
  time.advance(seconds(2));
  member.apply(encode_compact(Revision(), member.stamp()));
  member.stall_clock();
  const auto call = renew({1});
  run(seconds(11));
  ASSERT_TRUE(renewed(*call));
  const milliseconds reported = member.keeper->remaining(LeaseId(1)).value();
  member.restart();
  member.confirm();
  EXPECT_LE(reported, member.keeper->remaining(LeaseId(1)));
}

TEST_F(EarlyRenewal, OldLease_OutwaitsItsCommitsTimeout_OnlyWhileBarriersSucceed) {
  grant(1, seconds(600));
  time.advance(seconds(200));
  member.stall_clock();
  const auto call = renew({1});
  run(seconds(5));
  member.refuse_one(ErrorCode::kDeadlineExceeded);
  time.advance(seconds(1));
  pass_barriers(false);
  ASSERT_TRUE(call->answered());
  EXPECT_FALSE(call->answer->ok());
}

TEST_F(EarlyRenewal, BarrierThatHangs_DoesNotProlongTheCommitsTimeout) {
  grant(1, seconds(10));
  const auto call = renew({1});
  member.refuse_one(ErrorCode::kDeadlineExceeded);
  time.advance(milliseconds(10));
  EXPECT_TRUE(call->answered());
}

// A renewal may have been sent just before the end of a long turn.
TEST_F(EarlyRenewal, OldLease_GetsNoCreditForTheTurnOfItsProposal) {
  grant(1, seconds(60));
  time.advance(seconds(13));
  member.stall_clock();
  const RenewCall call(member, {1}, LeaseKeeper::Pace::kUrgent);
  pass_barriers();
  time.stall(seconds(2));
  run(seconds(2));
  EXPECT_FALSE(call.answered());
  run(seconds(4));
  EXPECT_TRUE(renewed(call));
}

TEST_F(EarlyRenewal, LeasesOfOneTtl_ShareTheirAnswer) {
  grant(1, seconds(60));
  time.advance(seconds(1));
  grant(2, seconds(60));
  time.advance(seconds(19));
  member.stall_clock();
  const auto call = renew({1, 2});
  run(seconds(11));
  EXPECT_TRUE(renewed(*call, 0) && renewed(*call, 1));
}

TEST_F(EarlyRenewal, ShortLease_LeavesALongOneInItsCallBehind_AfterATenthOfItsTtl) {
  grant(1, seconds(60));
  time.advance(seconds(20));
  grant(2, seconds(5));
  member.stall_clock();
  const auto both = renew({1, 2});
  run(milliseconds(450));
  EXPECT_FALSE(both->answered());
  run(milliseconds(300));
  ASSERT_TRUE(renewed(*both, 1));
  EXPECT_EQ(both->answer->value()[0].error().code, ErrorCode::kDeadlineExceeded);
}

TEST_F(EarlyRenewal, OldLease_DoesNotWaitForAMuchOlderOneInItsCall) {
  grant(1, seconds(600));
  time.advance(seconds(188));
  grant(2, seconds(35));
  time.advance(seconds(12));
  member.stall_clock();
  const auto both = renew({1, 2});
  run(seconds(6));  // its excess of 2 s, and a tenth of its TTL
  EXPECT_TRUE(renewed(*both, 1));
}

// --- The next leader -----------------------------------------------------------------------------

TEST_F(EarlyRenewal, NewLeader_RestartsTheTtl) {
  grant(1, seconds(10));
  time.advance(seconds(6));
  const auto call = renew({1});
  pass_barriers();
  ASSERT_TRUE(renewed(*call));
  member.restart();
  member.confirm();
  expect_end_after(milliseconds(9999));
}

TEST_F(EarlyRenewal, NewLeader_RestartsTheTtl_OnlyOnceEarlierTermsAreApplied) {
  grant(1, seconds(10));
  member.current = false;
  elect_again();
  time.advance(seconds(3));
  member.current = true;
  time.advance(milliseconds(1));
  member.keeper->remaining(LeaseId(1));
  expect_end_after(milliseconds(9999));
}

TEST_F(EarlyRenewal, RepeatedElections_AddOneGracePeriodInAll) {
  grant(1, seconds(30));
  for (int i = 0; i < 10; ++i) {
    time.advance(seconds(2));
    member.apply(encode_compact(Revision(), member.stamp()));
    elect_again();
  }
  expect_end_after(milliseconds(19'999));
}

}  // namespace
}  // namespace coord::service
