#include "service/upkeep/lease_keeper.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>

#include "service/upkeep/lease_deadlines.h"
#include "tests/service/state/machine.h"
#include "tests/service/upkeep/harness.h"

namespace coord::service {
namespace {

// Expiry may be this late, because the keeper samples the clock at this interval.
constexpr milliseconds kLate(60);

class LeaseKeeperTest : public testing::Test {
 protected:
  LeaseKeeperTest() : member(time.timer) { member.commit_at_once = true; }
  // KJ's destructors may throw, GoogleTest's must not.
  ~LeaseKeeperTest() noexcept override {}

  void grant(std::uint64_t lease, milliseconds ttl, std::uint64_t attached_keys = 0) {
    member.apply(Grant{LeaseId(lease), ttl, attached_keys, member.stamp()});
  }
  // Applied without this keeper having proposed it.
  void renewed(std::uint64_t lease) {
    member.apply(encode_renew(std::vector{LeaseId(lease)}, member.stamp()));
  }
  void lead() {
    member.confirm();
    time.advance(milliseconds(250));
  }
  void go_without_leader(milliseconds gap) {
    member.step_down();
    time.advance(gap);
    member.confirm();
  }
  milliseconds remaining(std::uint64_t lease) {
    return member.keeper->remaining(LeaseId(lease)).value();
  }
  void expect_end_after(milliseconds left) {
    time.advance(left);
    EXPECT_TRUE(member.leases.has(1));
    time.advance(kLate);
    EXPECT_FALSE(member.leases.has(1));
  }

  VirtualTime time;
  LeaseMember member;
};

class LeadingKeeper : public LeaseKeeperTest {
 protected:
  LeadingKeeper() { lead(); }
};

// --- Expiry --------------------------------------------------------------------------------------

TEST_F(LeadingKeeper, Lease_ExpiresOneTtlAfterTheGrant_AndNotBefore) {
  grant(1, milliseconds(1000));
  expect_end_after(milliseconds(999));
}

TEST_F(LeadingKeeper, Renewal_ExtendsByAFullTtl_FromWhenItWasApplied) {
  grant(1, milliseconds(1000));
  time.advance(milliseconds(900));
  renewed(1);
  expect_end_after(milliseconds(999));
}

TEST_F(LeaseKeeperTest, Follower_ProposesNothing) {
  grant(1, milliseconds(100));
  time.advance(seconds(100));
  EXPECT_TRUE(member.leases.has(1));
}

TEST_F(LeaseKeeperTest, Leader_ProposesNothing_BeforeItsLeadershipIsConfirmed) {
  grant(1, milliseconds(100));
  member.keeper->on_fact(raft::BecameLeader{Term(2)});
  time.advance(seconds(10));
  EXPECT_TRUE(member.leases.has(1));
  member.confirm();
  expect_end_after(milliseconds(100));
}

TEST_F(LeadingKeeper, RestartedLeader_ContinuesTheTtl_PlusOneGracePeriod) {
  grant(1, seconds(20));
  time.advance(seconds(17));
  member.restart();
  member.confirm();
  EXPECT_GE(remaining(1), seconds(13));
  EXPECT_LE(remaining(1), milliseconds(13'500)) << "only the unrecorded time is lost";
  expect_end_after(remaining(1));
}

TEST_F(LeadingKeeper, AbandonedLease_Ends_ThoughEveryLeadershipIsShort) {
  grant(1, seconds(300));
  for (int i = 0; i < 200; ++i) {
    member.restart();
    member.confirm();
    time.advance(seconds(3));
  }
  EXPECT_FALSE(member.leases.has(1));
}

TEST_F(LeadingKeeper, LeaseWithoutARecordedTime_CountsFromTheStartOfLeaseTime) {
  grant(1, seconds(30));
  time.advance(seconds(25));
  member.leases.start_ttls_again();
  member.restart();
  member.confirm();
  expect_end_after(seconds(30));
}

TEST_F(LeadingKeeper, IdleLeader_RecordsTheClockRarely_AndOnlyForLeases) {
  time.advance(seconds(60));
  EXPECT_EQ(member.clock_commands, 0u);
  grant(1, std::chrono::hours(1));
  time.advance(seconds(61));
  EXPECT_EQ(member.clock_commands, 6u);
}

TEST_F(LeadingKeeper, LeaderWithoutAQuorum_ProposesNoExpiry) {
  grant(1, milliseconds(100));
  member.commit_at_once = member.record_clock_at_once = false;
  time.advance(seconds(1));
  ASSERT_EQ(member.proposals.size(), 1u);
  EXPECT_TRUE(CommandReader(member.proposals.front().command).get().isCompact());
}

TEST_F(LeadingKeeper, RenewalEarlierInTheLog_OverridesAProposedExpiry) {
  member.commit_at_once = false;
  grant(1, milliseconds(1000));
  time.advance(milliseconds(1050));
  ASSERT_EQ(member.proposals.size(), 1u);
  renewed(1);
  member.commit_one();
  time.advance(milliseconds(999));
  EXPECT_TRUE(member.leases.has(1));
  EXPECT_TRUE(member.proposals.empty()) << "not before a TTL after that renewal";
  time.advance(kLate);
  ASSERT_EQ(member.proposals.size(), 1u);
  member.commit_one();
  EXPECT_FALSE(member.leases.has(1));
}

TEST_F(LeadingKeeper, Expiry_IsProposedOnce_WhileItIsPending) {
  member.commit_at_once = false;
  grant(1, milliseconds(100));
  grant(2, seconds(5));
  time.advance(seconds(4));
  ASSERT_EQ(member.proposals.size(), 1u);
  member.commit_one();
  time.advance(milliseconds(100));
  EXPECT_LE(member.keeper->remaining(LeaseId(2)).value(), seconds(1))
      << "waiting for a commit is not a stall";
}

TEST_F(LeadingKeeper, RefusedExpiry_IsProposedAgain) {
  member.commit_at_once = false;
  grant(1, milliseconds(100));
  time.advance(milliseconds(200));
  member.refuse_one(ErrorCode::kOverloaded);
  time.advance(milliseconds(20));
  EXPECT_TRUE(member.proposals.empty()) << "not at once";
  time.advance(milliseconds(200));
  member.commit_one();
  EXPECT_FALSE(member.leases.has(1));
}

TEST_F(LeadingKeeper, RevokedLease_IsForgotten_AndItsIdCanBeReused) {
  grant(1, milliseconds(1000));
  time.advance(milliseconds(900));
  member.keeper->on_lease_ended(LeaseId(1));
  grant(1, milliseconds(1000));
  expect_end_after(milliseconds(999));
}

TEST(LeaseDeadlines, ShortLivedLeases_DoNotLeakMemory) {
  LeaseDeadlines deadlines;
  deadlines.begin(Instant());
  deadlines.add(LeaseId(1), seconds(3600), Instant());
  for (int i = 0; i < 100'000; ++i) {
    deadlines.add(LeaseId(2), seconds(3600), Instant(milliseconds(i)));
    deadlines.remove(LeaseId(2));
  }
  EXPECT_LT(deadlines.queued(), 2000u);
  LeaseDeadlines::Search search{.now = Instant(seconds(9000)), .later = Instant()};
  EXPECT_EQ(deadlines.take_due(search), LeaseId(1));
  EXPECT_EQ(deadlines.take_due(search), std::nullopt);
}

TEST(LeaseDeadlines, OutageThatWasNone_DelaysNoLease_AndReturnsNoTakenOne) {
  LeaseDeadlines deadlines;
  deadlines.add(LeaseId(1), seconds(5), Instant());
  deadlines.add(LeaseId(2), seconds(1), Instant());
  deadlines.set_lease_time({.resumed_ms = 4000});
  deadlines.begin(Instant(seconds(4)));
  LeaseDeadlines::Search search{.now = Instant(seconds(6)), .later = Instant()};
  EXPECT_EQ(deadlines.take_due(search), LeaseId(2));
  EXPECT_FALSE(deadlines.any_due(search));
  deadlines.set_lease_time({});
  EXPECT_EQ(deadlines.take_due(search), LeaseId(1));
  EXPECT_FALSE(deadlines.any_due(search));
}

TEST(LeaseDeadlines, ManyMovedDeadlines_AreRequeuedOverSeveralSearches) {
  LeaseDeadlines deadlines;
  deadlines.begin(Instant());
  for (std::uint64_t i = 1; i <= 10'000; ++i) {
    deadlines.add(LeaseId(i), seconds(60), Instant());
    if (i % 2000 != 0) deadlines.renew(LeaseId(i), Instant(seconds(20)));
  }
  for (const int expected : {2, 2, 1, 0}) {
    LeaseDeadlines::Search search{.now = Instant(seconds(61)), .later = Instant::max()};
    int found = 0;
    while (deadlines.take_due(search)) ++found;
    EXPECT_EQ(found, expected);
  }
}

TEST_F(LeadingKeeper, AbandonedLease_ExpiresOnTime_BehindManyThatWereRenewed) {
  std::vector<LeaseId> others;
  for (std::uint64_t i = 2; i <= 20'000; ++i) grant(others.emplace_back(i).value(), seconds(1));
  time.advance(milliseconds(1));
  grant(1, seconds(1));
  time.advance(milliseconds(500));
  member.apply(encode_renew(others, member.stamp()));
  expect_end_after(milliseconds(499));
  EXPECT_EQ(member.leases.size(), others.size());
}

TEST_F(LeadingKeeper, MassExpiry_ComesInBoundedBatches_SeveralInFlight) {
  for (std::uint64_t i = 1; i <= 3 * kExpiringMax; ++i) grant(i, milliseconds(500));
  member.commit_at_once = false;
  while (member.proposals.empty()) time.advance(milliseconds(1));
  EXPECT_LE(member.proposals.size(), 2u) << "other requests run in between";
  for (int round_trip = 0; round_trip < 3; ++round_trip) {
    time.advance(milliseconds(50));
    ASSERT_EQ(member.proposals.size(), kExpiringMax / kExpireBatchMax);
    for (const auto& proposal : member.proposals) {
      EXPECT_EQ(CommandReader(proposal.command).get().getExpire().size(), kExpireBatchMax);
    }
    for (std::size_t i = 0; i < kExpiringMax / kExpireBatchMax; ++i) member.commit_one();
  }
  EXPECT_EQ(member.leases.size(), 0u);
}

TEST_F(LeadingKeeper, LeasesWithVeryManyKeys_ExpireOneAtATime) {
  for (std::uint64_t i = 1; i <= 3; ++i) grant(i, milliseconds(500), 10'000);
  member.commit_at_once = false;
  time.advance(milliseconds(600));
  EXPECT_EQ(member.proposals.size(), 1u);
}

TEST_F(LeadingKeeper, AttachedKeys_CountInABatch) {
  for (std::uint64_t i = 1; i <= 10; ++i) grant(i, milliseconds(500), 100);
  member.commit_at_once = false;
  time.advance(milliseconds(600));
  ASSERT_EQ(member.proposals.size(), 4u);
  CommandReader reader(member.proposals.front().command);
  EXPECT_EQ(reader.get().getExpire().size(), 3u);
}

// --- Outages -------------------------------------------------------------------------------------

TEST_F(LeadingKeeper, ShortGapWithoutALeader_DoesNotCount_AndAddsOnlyTheRestart) {
  grant(1, seconds(5));
  for (int i = 0; i < 2; ++i) {
    time.advance(seconds(4));
    renewed(2);  // records the clock
    go_without_leader(seconds(1));
  }
  expect_end_after(seconds(2));
}

TEST_F(LeadingKeeper, Outage_LeavesEveryLeaseItsTtl_OrTenSeconds) {
  grant(2, seconds(60));
  grant(3, seconds(15));
  time.advance(seconds(10));
  grant(1, seconds(5));
  time.advance(seconds(4));
  renewed(4);  // records the clock
  go_without_leader(milliseconds(2001));
  EXPECT_EQ(remaining(1), seconds(5));
  EXPECT_EQ(remaining(2), seconds(56)) << "the new leader has added a grace period";
  time.advance(milliseconds(50));
  expect_end_after(milliseconds(4950));
  renewed(4);
  go_without_leader(milliseconds(2001));
  EXPECT_EQ(remaining(3), seconds(10));
}

TEST_F(LeadingKeeper, RepeatedOutages_ExtendALeaseByTwoGracePeriods_UntilItIsRenewed) {
  grant(1, seconds(5));
  grant(2, seconds(5));
  for (int i = 0; i < 4; ++i) {
    ASSERT_TRUE(member.leases.has(1));
    time.advance(seconds(4));
    if (i == 2) renewed(2);
    go_without_leader(seconds(3));
  }
  time.advance(seconds(1));
  EXPECT_FALSE(member.leases.has(1));
  EXPECT_TRUE(member.leases.has(2));
}

TEST(ClusterClock, StandsStill_WhileNothingCommits) {
  ClusterClock clock;
  Instant now{};
  const auto run = [&](int ms) {
    for (int i = 0; i < ms; i += 50) clock.read(now += milliseconds(50), 0);
    return clock.read(now, 0);
  };
  EXPECT_EQ(clock.read(now, 1000), 1000u);
  clock.on_proposed(now, Index(1));
  clock.on_proposed(now, Index(2));
  EXPECT_EQ(run(5000), 1250u);
  clock.on_applied(now, Index(1));
  EXPECT_EQ(run(5000), 1500u);
  clock.on_applied(now, Index(2));
  EXPECT_EQ(run(5000), 6500u);
}

// --- Stalls --------------------------------------------------------------------------------------

TEST_F(LeadingKeeper, StoppedProcess_ExpiresNothing_WhenItResumes) {
  grant(1, milliseconds(1000));
  time.advance(milliseconds(300));
  time.stall(seconds(60));
  EXPECT_TRUE(member.leases.has(1));
  // The renewal that was waiting in the socket.
  RenewCall call(member, {1});
  time.advance(milliseconds(900));
  EXPECT_TRUE(call.answered());
  EXPECT_TRUE(member.leases.has(1));
}

TEST_F(LeadingKeeper, NearlyExpiredLease_SurvivesALongStall_ForTheGracePeriod) {
  grant(1, milliseconds(1000));
  time.advance(milliseconds(999));
  time.stall(seconds(5));
  time.advance(milliseconds(950));
  expect_end_after(remaining(1));
}

TEST_F(LeadingKeeper, StalledTime_DoesNotCount_AndTheRestDoes) {
  grant(1, milliseconds(1000));
  time.advance(milliseconds(400));
  time.stall(seconds(1));
  // Only the maximum gap between two clock samples counts: 150 ms of the stall.
  expect_end_after(milliseconds(449));
}

TEST_F(LeadingKeeper, PermanentlyStarvedProcess_StillExpiresLeases) {
  grant(1, milliseconds(1000));
  for (int i = 0; i < 6; ++i) time.stall(milliseconds(200));
  EXPECT_TRUE(member.leases.has(1));
  for (int i = 0; i < 8; ++i) time.stall(milliseconds(200));
  EXPECT_FALSE(member.leases.has(1));
}

// --- Renewals ------------------------------------------------------------------------------------

TEST_F(LeadingKeeper, Renewals_AreBatched_ForATenthOfTheSmallestTtl) {
  member.commit_at_once = false;
  grant(1, milliseconds(10'000));
  grant(2, milliseconds(500));
  RenewCall a(member, {1});
  time.advance(milliseconds(30));
  RenewCall b(member, {2, 1});
  time.advance(milliseconds(49));
  EXPECT_TRUE(member.proposals.empty());
  time.advance(milliseconds(1));
  ASSERT_EQ(member.proposals.size(), 1u);
  EXPECT_FALSE(a.answered()) << "not before it has committed";
  member.commit_one();
  time.scope.poll();
  ASSERT_TRUE(a.answered() && b.answered());
  ASSERT_EQ((*b.answer)->size(), 2u);
  EXPECT_EQ(*(**a.answer)[0], milliseconds(10'000));
  EXPECT_EQ(*(**b.answer)[0], milliseconds(500));
  EXPECT_EQ(*(**b.answer)[1], milliseconds(10'000));
  EXPECT_EQ(member.leases.terms(LeaseId(1))->renewed_at,
            member.leases.terms(LeaseId(2))->renewed_at)
      << "one command for both calls";
}

TEST_F(LeadingKeeper, Renewals_WaitForAHundredMillisecondsAtMost) {
  grant(1, seconds(60));
  RenewCall call(member, {1});
  time.advance(milliseconds(99));
  EXPECT_FALSE(call.answered());
  time.advance(milliseconds(1));
  EXPECT_TRUE(call.answered());
}

TEST_F(LeaseKeeperTest, UrgentRenewal_GoesAtOnce_AndOthersGatherWhileItIsInFlight) {
  constexpr auto kUrgent = LeaseKeeper::Pace::kUrgent;
  lead();
  member.commit_at_once = false;
  for (std::uint64_t i = 1; i <= 3; ++i) grant(i, seconds(60));
  RenewCall first(member, {1}, kUrgent);
  RenewCall same_turn(member, {2}, kUrgent);
  time.scope.poll();
  ASSERT_EQ(member.proposals.size(), 1u);
  RenewCall second(member, {2}, kUrgent);
  RenewCall third(member, {3}, kUrgent);
  time.advance(milliseconds(9));
  ASSERT_EQ(member.proposals.size(), 1u);
  member.commit_one();
  time.scope.poll();
  EXPECT_TRUE(first.answered() && same_turn.answered() && !second.answered());
  member.commit_one();
  time.scope.poll();
  EXPECT_TRUE(second.answered() && third.answered());
  time.advance(seconds(1));
  EXPECT_TRUE(member.proposals.empty());
}

TEST_F(LeadingKeeper, UrgentRenewal_WaitsOnlyBriefly_WhenAnEntryIsSlow) {
  member.commit_at_once = false;
  grant(1, seconds(60));
  RenewCall stuck(member, {1}, LeaseKeeper::Pace::kUrgent);
  time.scope.poll();
  RenewCall next(member, {1}, LeaseKeeper::Pace::kUrgent);
  time.advance(milliseconds(10));
  EXPECT_EQ(member.proposals.size(), 2u);
}

TEST_F(LeadingKeeper, ManySessions_CostTenEntriesASecond_AndOneForAnUrgentRenewal) {
  std::deque<RenewCall> calls;
  for (std::uint64_t i = 1; i <= 1000; ++i) {
    grant(i, seconds(60));
    calls.emplace_back(member, std::vector{i},
                       i == 450 ? LeaseKeeper::Pace::kUrgent : LeaseKeeper::Pace::kBatched);
    time.advance(milliseconds(1));
  }
  time.advance(milliseconds(100));
  EXPECT_TRUE(calls.back().answered());
  EXPECT_EQ(member.committed.size(), 11u);
}

TEST_F(LeadingKeeper, UnknownLease_GetsItsOwnError_WhichTheLogDecides) {
  grant(1, milliseconds(1000));
  RenewCall call(member, {7, 1});
  time.advance(milliseconds(100));
  ASSERT_TRUE(call.answered());
  ASSERT_EQ(member.committed.size(), 1u);
  EXPECT_EQ((**call.answer)[0].error().code, ErrorCode::kLeaseNotFound);
  EXPECT_TRUE((**call.answer)[1].ok());
}

TEST_F(LeadingKeeper, RefusedRenewals_FailAsTheCommitDid) {
  member.commit_at_once = false;
  grant(1, milliseconds(1000));
  RenewCall a(member, {1});
  RenewCall b(member, {1});
  time.advance(milliseconds(100));
  member.refuse_one(ErrorCode::kNotLeader);
  time.scope.poll();
  EXPECT_EQ(a.answer->error().code, ErrorCode::kNotLeader);
  EXPECT_EQ(b.answer->error().code, ErrorCode::kNotLeader);
}

TEST_F(LeadingKeeper, Lease_DoesNotExpire_WhileItsRenewalIsInFlight) {
  member.commit_at_once = false;
  grant(1, milliseconds(1000));
  time.advance(milliseconds(990));
  RenewCall call(member, {1});
  time.advance(milliseconds(500));
  ASSERT_EQ(member.proposals.size(), 1u) << "the renewal alone";
  member.refuse_one(ErrorCode::kOverloaded);
  time.advance(kLate);
  ASSERT_EQ(member.proposals.size(), 1u) << "now the expiry";
  member.commit_one();
  EXPECT_FALSE(member.leases.has(1));
}

TEST_F(LeadingKeeper, TooManyRenewalsForOneCommand_AreSplit) {
  std::vector<std::uint64_t> ids;
  for (std::uint64_t i = 1; i <= kRenewalsMax; ++i) ids.push_back(i);
  RenewCall a(member, ids);
  RenewCall b(member, {5000});
  time.advance(milliseconds(100));
  EXPECT_TRUE(a.answered() && b.answered());
  EXPECT_EQ(member.committed.size(), 2u);
  ids.push_back(6000);
  RenewCall c(member, ids);
  time.scope.poll();
  EXPECT_EQ(c.answer->error().code, ErrorCode::kTooManyOperations);
}

TEST_F(LeaseKeeperTest, Remaining_IsTheTimeUntilExpiry_OnTheLeader) {
  grant(1, milliseconds(1000));
  EXPECT_EQ(member.keeper->remaining(LeaseId(1)), std::nullopt) << "this is not the leader";
  lead();
  EXPECT_EQ(member.keeper->remaining(LeaseId(1)), milliseconds(750));
  renewed(1);
  time.advance(milliseconds(100));
  EXPECT_EQ(member.keeper->remaining(LeaseId(1)), milliseconds(900));
  EXPECT_EQ(member.keeper->remaining(LeaseId(2)), std::nullopt);
}

TEST_F(LeadingKeeper, ShutDown_FailsPendingRenewals_AndProposesNothing) {
  grant(1, milliseconds(1000));
  RenewCall waiting(member, {1});
  member.keeper->shut_down();
  RenewCall late(member, {1});
  time.advance(seconds(10));
  EXPECT_EQ(waiting.answer->error().code, ErrorCode::kShuttingDown);
  EXPECT_EQ(late.answer->error().code, ErrorCode::kShuttingDown);
  EXPECT_TRUE(member.leases.has(1));
}

// --- After installing a snapshot -----------------------------------------------------------------

TEST(StateLeaseSource, VisitsEveryLeaseOnce_AcrossItsPages) {
  Machine machine;
  for (std::uint64_t i = 1; i <= 2500; ++i) machine.write(commands::grant(i));
  std::uint64_t visited = 0;
  StateLeaseSource(machine.state()).each([&](LeaseId lease, milliseconds, std::uint64_t) {
    EXPECT_EQ(lease.value(), ++visited);
  });
  EXPECT_EQ(visited, 2500u);
}

TEST_F(LeadingKeeper, Reloaded_CountsFromTheRenewalsInTheSnapshot) {
  grant(1, seconds(30));
  time.advance(seconds(20));
  member.step_down();
  member.leases.apply(encode_renew(std::vector{LeaseId(1)}, member.stamp()), nullptr);
  member.keeper->on_reloaded();
  member.confirm();
  expect_end_after(seconds(30));
}

TEST_F(LeaseKeeperTest, Reloaded_KnowsTheLeasesOfTheNewState_AndNoOthers) {
  grant(1, milliseconds(1000));
  grant(2, milliseconds(1000));
  LeaseTwin received;
  received.apply(Grant{LeaseId(2), milliseconds(500), 0, member.stamp()}, nullptr);
  received.apply(Grant{LeaseId(3), milliseconds(1000), 0, member.stamp()}, nullptr);
  member.leases = received;
  member.keeper->on_reloaded();
  member.confirm();
  time.advance(milliseconds(490));
  EXPECT_EQ(member.keeper->remaining(LeaseId(1)), std::nullopt);
  EXPECT_TRUE(member.leases.has(2));
  time.advance(kLate);
  EXPECT_FALSE(member.leases.has(2));
  EXPECT_TRUE(member.leases.has(3));
}

TEST_F(LeaseKeeperTest, Reloaded_KeepsALease_WhoseRenewalIsBeingBatched) {
  grant(1, milliseconds(1000));
  member.commit_at_once = false;
  RenewCall call(member, {1});
  member.keeper->on_reloaded();
  member.confirm();
  time.advance(milliseconds(1500));
  ASSERT_EQ(member.proposals.size(), 1u) << "the renewal, and no expiry";
  member.commit_one();
  time.advance(milliseconds(10));
  ASSERT_TRUE(call.answered());
  EXPECT_TRUE(call.answer->ok());
}

}  // namespace
}  // namespace coord::service
