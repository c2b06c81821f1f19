// The wait for the former holder after a break or a kill. state_property_test.cc covers locks with
// all their terms, and group_test.cc restarts.
#include <gtest/gtest.h>

#include <string>

#include "service/state/groups/groups.h"
#include "service/state/limits.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

enum class Held { kLock, kElection, kShard };

// Lease 1 holds, with a TTL of 1000 ms, and lease 2 is next.
class Break : public testing::TestWithParam<Held> {
 protected:
  void hold(std::uint32_t delay_ms = 0, std::uint16_t level = kBreakWaitLevel,
            std::uint64_t ttl_ms = 1000) {
    m_.apply(raise_level(level));
    m_.write_all({grant(1, {.ttl_ms = ttl_ms, .session = true}), grant(2)});
    for (const std::uint64_t lease : {1, 2}) {
      m_.write(is_shard() ? join_group("g", lease, {.shards = 1, .delay_ms = delay_ms})
                          : with_terms({.delay_ms = delay_ms}, acquire(name(), lease)));
    }
    token_ = is_shard() ? shard().token.value() : m_.state().lock(name())->holders[0].token.value();
    // So that the shard cannot return to it.
    if (is_shard()) m_.write(leave_group("g", 1));
    m_.set_clock(100);
  }
  WriteFill breaking() const {
    return is_shard() ? break_shard("g", {0, token_}) : break_hold(name(), token_);
  }
  WriteFill releasing(std::uint64_t lease, std::uint64_t token) const {
    return is_shard() ? release_shards("g", lease, {{0, token}}) : release(name(), lease, token);
  }
  bool is_fenced() {
    return m_
        .write(is_shard() ? shard_guarded("g", {0, token_}, put("k", "v"))
                          : guarded(name(), token_, put("k", "v")))
        .failed();
  }
  bool has_passed_on() {
    if (is_shard()) return shard().owner == LeaseId(2);
    return std::holds_alternative<Granted>(m_.state().lock_standing(name(), LeaseId(2)));
  }
  // Also restarts, so every test covers the records.
  void expect_to_pass_on_after(std::uint64_t clock_ms) {
    m_.restart();
    m_.set_clock(clock_ms);
    m_.apply(advance_locks());
    EXPECT_FALSE(has_passed_on());
    EXPECT_EQ(m_.state().locks_due_ms(), clock_ms + 1);
    m_.set_clock(clock_ms + 1);
    m_.apply(advance_locks());
    EXPECT_TRUE(has_passed_on());
  }

  bool is_shard() const { return GetParam() == Held::kShard; }
  LockName name() const { return GetParam() == Held::kElection ? election("l") : lock("l"); }
  const ShardRecord& shard() { return m_.state().groups().find("g")->slots[0]; }

  Machine m_;
  std::uint64_t token_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Holds, Break, testing::Values(Held::kLock, Held::kElection, Held::kShard));

TEST_P(Break, FencesAtOnce_AndWaitsForTheTtl_OfAHolderThatKeepsRenewing) {
  hold();
  ASSERT_FALSE(m_.write(breaking()).failed());
  EXPECT_TRUE(is_fenced());
  m_.set_clock(900);
  m_.apply(renew({1}));
  expect_to_pass_on_after(1100);
}

TEST_P(Break, WaitsAtMostAnHour) {
  hold(0, kBreakWaitLevel, 100 * std::uint64_t{limits::kLockDelayMsMax});
  m_.write(breaking());
  expect_to_pass_on_after(100 + limits::kLockDelayMsMax);
}

TEST_P(Break, EndsWithTheHoldersRelease_WhichStillFails) {
  hold();
  m_.write(breaking());
  m_.restart();
  m_.write_all({releasing(2, token_), releasing(1, token_ + 1), releasing(1, 0), breaking()});
  EXPECT_FALSE(has_passed_on());
  EXPECT_EQ(m_.write(releasing(1, token_)).failed(), !is_shard());
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, EndsWhenTheSessionIsClosed) {
  hold();
  m_.write_all({breaking(), revoke(1)});
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, OfADeadHolder_TakesNoLongerThanItsExpiry) {
  hold();
  m_.write(breaking());
  m_.apply(expire({m_.expiry(1)}));
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, OwnDelay_FollowsTheWait) {
  hold(50);
  m_.write(breaking());
  expect_to_pass_on_after(1150);
}

TEST_P(Break, OwnDelay_CountsFromTheBreak_AfterARelease) {
  hold(50);
  m_.write(breaking());
  m_.set_clock(120);
  m_.write_all({releasing(1, token_), releasing(1, token_), revoke(1)});
  expect_to_pass_on_after(150);
}

TEST_P(Break, OwnDelay_CountsFromAnExpiry) {
  hold(50);
  m_.write(breaking());
  m_.set_clock(700);
  m_.apply(expire({m_.expiry(1)}));
  expect_to_pass_on_after(750);
}

TEST_P(Break, SkipDelay_StartsNoWait) {
  hold(50);
  m_.write(skipping_delay(breaking()));
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, SkipDelay_EndsTheWait_AndALaterReleaseEndsNothing) {
  hold(50);
  m_.write(breaking());
  EXPECT_FALSE(m_.write(skipping_delay(breaking())).failed());
  m_.write_all({releasing(1, token_), revoke(1)});
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, Kill_EndsTheSessionAtOnce_AndWaitsForItsTtl) {
  hold(50);
  m_.write_all({put("attached", "v", {.lease = 1}), kill(1)});
  EXPECT_EQ(m_.state().lease_count(), 1u);
  EXPECT_EQ(m_.get("attached"), "");
  EXPECT_EQ(error_of(m_.write(kill(1))), ErrorCode::kLeaseNotFound);
  expect_to_pass_on_after(1150);
}

TEST_P(Break, Kill_KeepsTheWaitOfAnEarlierBreak) {
  hold();
  m_.write_all({breaking(), kill(1)});
  expect_to_pass_on_after(1100);
}

TEST_P(Break, KilledHolder_LetsGoByClosing_WhichStillFails) {
  hold();
  m_.write(kill(1));
  m_.restart();
  EXPECT_EQ(error_of(m_.write(revoke(1))), ErrorCode::kLeaseNotFound);
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, KilledHolder_LetsGoInItsEndedSession) {
  hold();
  m_.write(kill(1));
  EXPECT_EQ(error_of(m_.write(in_session(1, 1, put("k", "v")))), ErrorCode::kSessionExpired);
  EXPECT_FALSE(has_passed_on());
  EXPECT_EQ(error_of(m_.write(in_session(1, 2, releasing(1, token_)))), ErrorCode::kSessionExpired);
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, KillAtOnce_AlsoEndsTheWaitAndTheDelayOfAKill) {
  hold(50);
  m_.write(kill(1));
  EXPECT_FALSE(m_.write(kill(1, schema::LeaseEnding::KILL_AT_ONCE)).failed());
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, BeforeItsLevel_PassesOnAtOnce) {
  hold(0, kBreakWaitLevel - 1);
  m_.write(breaking());
  EXPECT_TRUE(has_passed_on());
}

TEST_P(Break, Kill_BeforeItsLevel_IsARevoke) {
  hold(50, kBreakWaitLevel - 1);
  m_.write(kill(1));
  EXPECT_TRUE(has_passed_on());
}

TEST(Kill, OfALeaseWithVeryManyLocks_DelaysEveryOne_ThroughARestart) {
  Machine m;
  m.apply(raise_level(kBreakWaitLevel));
  m.write_all({grant(1), grant(2)});
  const std::size_t locks = limits::kWriteKeysMax + 10;
  for (std::size_t i = 0; i < locks; ++i) m.write(acquire(lock(fmt::format("{:05}", i)), 1));
  const Unfinished removal = expect<Unfinished>(m.write(kill(1)));
  m.restart();
  expect<LeaseRevokeResult>(m.apply(next_batch(removal.number)).writes.at(0));
  const LockName last = lock(fmt::format("{:05}", locks - 1));
  EXPECT_EQ(m.state().lock(last).value().delayed.at(0).until_ms, 1001u);

  m.tables().take_steps();
  m.write(revoke(1));
  EXPECT_LE(m.tables().take_steps().writes, limits::kLockStepsMax + 10);
  EXPECT_FALSE(m.state().lock(lock("00000")));
}

}  // namespace
}  // namespace coord::service
