// Permits, several names, delays and losses. state_property_test.cc covers their combinations.
#include <gtest/gtest.h>

#include <map>
#include <set>

#include "raft/base/prng.h"
#include "service/state/limits.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

class LockTermsTest : public ::testing::Test {
 protected:
  LockTermsTest() {
    m.apply(raise_level(kLockTermsLevel));
    for (std::uint64_t id = 1; id <= 5; ++id) m.write(grant(id));
    m.observer().take();
  }
  WriteResult take(const std::string& name, std::uint64_t lease, TermsOptions terms = {}) {
    return m.write(with_terms(std::move(terms), acquire(lock(name), lease)));
  }
  // The leases of the holders, of the delays and of the waiters: "1 2 (3) | 4", or "free".
  std::string who(const std::string& name) {
    const auto record = m.state().lock(lock(name));
    if (!record) return "free";
    std::string text;
    for (const LockHolder& holder : record->holders) text += fmt::format("{} ", holder.lease);
    for (const LockHolder& former : record->delayed) text += fmt::format("({}) ", former.lease);
    text += "|";
    for (const LockHolder& waiter : record->waiters) text += fmt::format(" {}", waiter.lease);
    return text;
  }
  void advance_to(std::uint64_t clock_ms) {
    m.set_clock(clock_ms);
    m.apply(advance_locks());
  }
  bool guards(const std::string& name, LockToken token) {
    return !m.write(guarded(lock(name), token.value(), put("k", "v"))).failed();
  }
  std::optional<Revision> lost_at(std::uint64_t id) {
    return m.state().lease(LeaseId(id))->lost_at;
  }

  Machine m;
};

TEST_F(LockTermsTest, Permits_AreGrantedInOrder_EvenIfALaterRequestWouldFit) {
  take("s", 1, {.permits = 3, .take = 2});
  take("s", 2, {.permits = 3, .take = 2});
  take("s", 3, {.permits = 3});
  take("s", 4, {.permits = 3});
  EXPECT_EQ(who("s"), "1 | 2 3 4");
  m.write(release(lock("s"), 1));
  EXPECT_EQ(who("s"), "2 3 | 4");
  EXPECT_EQ(m.get("_coord/lock/s"), "_coord/lock/s=3 2\n4 3\n");
}

TEST_F(LockTermsTest, AnotherNumberOfPermits_IsRefused_UntilTheLockIsUnused) {
  take("s", 1, {.permits = 3});
  EXPECT_EQ(error_of(take("s", 2, {.permits = 4})), ErrorCode::kLockModeMismatch);
  EXPECT_EQ(error_of(m.write(acquire(lock("s"), 2))), ErrorCode::kLockModeMismatch);
  EXPECT_EQ(error_of(m.write(acquire(lock("s"), 2, {.shared = true}))),
            ErrorCode::kLockModeMismatch);
  m.write(release(lock("s"), 1));
  take("s", 2, {.permits = 4});
  EXPECT_EQ(who("s"), "2 |");
}

TEST_F(LockTermsTest, BadTerms_AreRefused_AndLeaveNothing) {
  const auto refusal = [&](TermsOptions terms, const WriteFill& write) {
    return error_of(m.write(with_terms(std::move(terms), write)));
  };
  const WriteFill plain = acquire(lock("a"), 1);
  constexpr auto kInvalid = ErrorCode::kInvalidArgument;
  EXPECT_EQ(refusal({.permits = 2, .take = 3}, plain), kInvalid);
  EXPECT_EQ(refusal({.delay_ms = limits::kLockDelayMsMax + 1}, plain), kInvalid);
  EXPECT_EQ(refusal({.permits = 2}, acquire(lock("a"), 1, {.shared = true})), kInvalid);
  EXPECT_EQ(refusal({.permits = 2}, acquire(election("e"), 1)), kInvalid);
  EXPECT_EQ(refusal({.others = {"f"}}, acquire(election("e"), 1)), kInvalid);
  EXPECT_EQ(refusal({.others = {""}}, plain), ErrorCode::kEmptyKey);
  EXPECT_EQ(refusal({.others = std::vector<std::string>(limits::kLockNamesMax, "b")}, plain),
            ErrorCode::kTooManyOperations);
  EXPECT_EQ(m.tables().size(Table::kLocks), 0u);
}

TEST_F(LockTermsTest, Set_WaitsInEveryQueue_AndIsOneHold) {
  take("b", 1);
  take("a", 2, {.others = {"b", "a"}});
  take("a", 3);
  EXPECT_EQ(who("a"), "| 2 3");
  EXPECT_EQ(m.get("_coord/lock/a"), "");
  EXPECT_EQ(m.state().lease(LeaseId(2))->awaited, (std::vector{lock("a"), lock("b")}));
  m.observer().take();
  m.write(release(lock("b"), 1));
  EXPECT_EQ(
      m.observer().take(),
      (std::vector<std::string>{"lock b changed for 1", "3: put _coord/lock/a=3 2\n v1 c3 prev0 l2",
                                "3: put _coord/lock/b=3 2\n v1 c3 prev2 l2", "lock a changed for 2",
                                "lock b changed for 2"}));
  const LockToken token = token_of(take("b", 2, {.others = {"a"}}));
  EXPECT_TRUE(guards("a", token) && guards("b", token));
  EXPECT_EQ(error_of(take("b", 2)), ErrorCode::kLockModeMismatch);
  m.write(break_hold(lock("b"), token.value()));
  EXPECT_FALSE(guards("a", token));
  EXPECT_EQ(who("a") + ", " + who("b"), "3 |, free");
}

TEST_F(LockTermsTest, HundredClients_WithRandomSetsOfTenNames_AllFinish) {
  constexpr std::uint64_t kClients = 100;
  Prng prng(1);
  std::map<std::uint64_t, std::vector<std::string>> busy;  // the names of each lease's request
  std::map<std::uint64_t, int> rounds;
  const auto begin = [&](std::uint64_t lease) {
    std::vector<std::string> names;
    while (std::set(names.begin(), names.end()).size() < 10) {
      names.push_back(std::to_string(prng.below(60)));
    }
    ASSERT_FALSE(take(names.back(), lease, {.others = names}).failed());
    busy[lease] = names;
  };
  for (std::uint64_t lease = 11; lease < 11 + kClients; ++lease) {
    m.write(grant(lease));
    begin(lease);
  }
  while (!busy.empty()) {
    std::vector<std::uint64_t> holders;
    std::map<std::string, std::uint64_t> holder_of;
    for (const auto& [lease, names] : busy) {
      const auto record = m.state().lease(LeaseId(lease));
      ASSERT_EQ(record->held.size() + record->awaited.size(), 10u);
      if (record->held.empty()) continue;
      ASSERT_TRUE(record->awaited.empty());
      holders.push_back(lease);
      for (const std::string& name : names) {
        ASSERT_EQ(holder_of.emplace(name, lease).first->second, lease);
      }
    }
    ASSERT_FALSE(holders.empty()) << "deadlock";
    const std::uint64_t done = holders[prng.below(holders.size())];
    ASSERT_FALSE(m.write(release(lock(busy.extract(done).mapped().front()), done)).failed());
    if (++rounds[done] < 2) begin(done);
  }
  EXPECT_EQ(rounds.size(), kClients);
  EXPECT_EQ(m.tables().size(Table::kLocks) + m.tables().size(Table::kLeaseKeys), 0u);
}

TEST_F(LockTermsTest, ReleaseThatUnblocksVeryMany_ContinuesInLaterEntries) {
  TermsOptions all;
  while (all.others.size() + 1 < limits::kLockNamesMax) {
    all.others.push_back(std::to_string(all.others.size()));
  }
  take("a", 1, all);
  for (std::uint64_t lease = 11; lease <= 60; ++lease) {
    m.write_all({grant(lease), with_terms(all, acquire(lock("a"), lease, {.shared = true}))});
  }
  m.write(release(lock("a"), 1));
  EXPECT_EQ(m.state().lock(lock("a"))->holders.size(),
            limits::kLockStepsMax / limits::kLockNamesMax);
  m.restart();
  for (int i = 0; i < 5 && m.state().locks_due_ms(); ++i) advance_to(0);
  EXPECT_EQ(m.state().lock(lock("a"))->holders.size(), 50u);
  EXPECT_EQ(m.state().locks_due_ms(), std::nullopt);
}

TEST_F(LockTermsTest, ExpiredHolder_KeepsOnlyItsPermits_ForItsDelay_ThroughASnapshot) {
  const LockToken token = token_of(take("s", 1, {.permits = 2, .delay_ms = 500}));
  for (const std::uint64_t lease : {2u, 3u, 4u}) take("s", lease, {.permits = 2, .delay_ms = 500});
  m.set_clock(1000);
  m.apply(expire({m.expiry(1)}));
  EXPECT_FALSE(guards("s", token));
  m.write(revoke(2));
  EXPECT_EQ(who("s"), "3 (1) | 4");
  Machine other;
  other.become(m);
  m.become(other);
  EXPECT_EQ(m.state().locks_due_ms(), 1501u);
  advance_to(1500);
  EXPECT_EQ(who("s"), "3 (1) | 4");
  advance_to(1501);
  EXPECT_EQ(who("s"), "3 4 |");
}

TEST_F(LockTermsTest, ExpiredHolder_KeepsAllItsPermits_ForItsDelay) {
  take("s", 1, {.permits = 3, .take = 2, .delay_ms = 500});
  for (const std::uint64_t lease : {2u, 3u}) take("s", lease, {.permits = 3});
  m.set_clock(1000);
  m.apply(expire({m.expiry(1)}));
  EXPECT_EQ(who("s"), "2 (1) | 3");
  advance_to(1501);
  EXPECT_EQ(who("s"), "2 3 |");
}

TEST_F(LockTermsTest, ExpiryInSeveralEntries_DelaysEveryLock) {
  std::vector<WriteFill> all;
  for (std::size_t i = 0; i < limits::kWriteKeysMax; ++i) {
    all.push_back(put(std::to_string(i), "", {.lease = 1}));
  }
  m.write_all(std::move(all));
  take("a", 1, {.delay_ms = 5});
  m.apply(expire({m.expiry(1)}));
  ASSERT_EQ(who("a"), "1 |");
  m.restart();
  m.apply(next_batch(m.state().removals().at(0).removal.number));
  EXPECT_EQ(who("a"), "(1) |");
}

TEST_F(LockTermsTest, Break_StartsTheDelay_WhichOnlyABreakThatSaysSoEnds) {
  const LockToken token = token_of(take("a", 1, {.others = {"b"}, .delay_ms = 500}));
  take("b", 2);
  m.write(break_hold(lock("a"), token.value()));
  EXPECT_EQ(error_of(m.write(break_hold(lock("a"), token.value()))), ErrorCode::kStaleToken);
  EXPECT_EQ(who("b"), "(1) | 2");
  EXPECT_EQ(m.read(with_prefix("_coord/")), "");
  m.write(skipping_delay(break_hold(lock("a"), token.value())));
  EXPECT_EQ(who("a") + ", " + who("b"), "free, 2 |");
}

TEST_F(LockTermsTest, Lease_RecordsABreak_AndAReleaseWithoutTheToken) {
  m.write(release(lock("a"), 1, token_of(take("a", 1)).value()));
  EXPECT_EQ(lost_at(1), Revision());
  take("a", 1);
  const Revision released = m.write(release(lock("a"), 1)).revision;
  EXPECT_EQ(lost_at(1), released);
  const LockToken token = token_of(take("a", 1));
  const Revision broken = m.write(break_hold(lock("a"), token.value())).revision;
  m.apply(renew({1}));
  EXPECT_EQ(lost_at(1), broken);
  EXPECT_GT(broken.value(), token.value());
}

TEST(LockTermsBelowTheirLevel, AreRefused_AndABreakThenCountsAfterTheRaise) {
  Machine m;
  m.apply(raise_level(kLockTermsLevel - 1));
  m.write(grant(1));
  EXPECT_EQ(error_of(m.write(with_terms({.permits = 2}, acquire(lock("a"), 1)))),
            ErrorCode::kUnsupported);
  const LockToken token = token_of(m.write(acquire(lock("a"), 1)));
  m.write(break_hold(lock("a"), token.value()));
  EXPECT_EQ(m.state().lease(LeaseId(1))->lost_at, std::nullopt);
  m.apply(raise_level(kLockTermsLevel));
  m.apply(renew({1}));
  EXPECT_GT(m.state().lease(LeaseId(1))->lost_at, Revision(token.value()));
}

}  // namespace
}  // namespace coord::service
