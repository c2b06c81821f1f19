#include <gtest/gtest.h>

#include "raft/base/limits.h"
#include "service/state/lease_time.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests
using Lines = std::vector<std::string>;

class LeaseTest : public ::testing::Test {
 protected:
  Machine m;
};

TEST_F(LeaseTest, Grant_UsesTheGivenIdOrChoosesOne) {
  m.set_now(1234);
  const auto results = m.write_all(
      {grant(2, {.ttl_ms = 500, .session = true, .name = "n", .host = "h", .pid = 3}), grant(0),
       grant(0), grant(7, {.ttl_ms = 0}), grant(7, {.ttl_ms = UINT64_MAX}), grant(2)});
  EXPECT_EQ(expect<LeaseGrantResult>(results[0]).ttl, milliseconds(500));
  EXPECT_EQ(expect<LeaseGrantResult>(results[1]).id, LeaseId(1));
  EXPECT_EQ(expect<LeaseGrantResult>(results[2]).id, LeaseId(3)) << "2 is taken";
  EXPECT_EQ(error_of(results[3]), ErrorCode::kZeroTtl);
  EXPECT_EQ(error_of(results[4]), ErrorCode::kInvalidArgument);
  EXPECT_EQ(error_of(results[5]), ErrorCode::kLeaseExists);
  const auto lease = m.state().lease(LeaseId(2));
  EXPECT_EQ(lease->name, "n");
  EXPECT_EQ(lease->host, "h");
  EXPECT_EQ(lease->pid, 3u);
  EXPECT_TRUE(lease->session);
  EXPECT_EQ(lease->granted_at_ms, 1234u);
  EXPECT_EQ(m.state().lease_count(), 3u);
  EXPECT_EQ(m.state().leases().size(), 3u);
  EXPECT_EQ(m.state().revision(), Revision(0));
  EXPECT_EQ(m.observer().take(),
            (Lines{"lease 2 granted 500", "lease 1 granted 1000", "lease 3 granted 1000"}));
}

TEST_F(LeaseTest, ClockOfTheRenewal_IsStored_FromLevelFourOn) {
  const auto renewed_clock = [&] { return m.state().lease(LeaseId(1))->renewed_clock_ms; };
  m.apply(raise_level(kEtcdLevel));
  m.set_clock(100);
  m.write(grant(1));
  EXPECT_EQ(renewed_clock(), 0u) << "the record is as an older member stores it";
  m.restart();
  EXPECT_EQ(m.state().lease_time().started_ms, 100u);
  m.set_clock(200);
  m.apply(raise_level(kLeaseTimeLevel));
  m.set_clock(300);
  m.write(grant(2));
  m.restart();
  EXPECT_EQ(m.state().lease_time().started_ms, 200u) << "not again at each restart";
  m.apply(renew({1}));
  m.restart();
  EXPECT_EQ(renewed_clock(), 300u);
}

TEST_F(LeaseTest, Outage_IsAStepBetweenTheWallClockAndTheClusterClock) {
  m.apply(raise_level(kLeaseTimeLevel));
  const auto resumed_after = [&](LeaseTime::Reading now) {
    m.set_now(now.wall_ms);
    m.set_clock(now.clock_ms);
    m.apply(compact(0));
    m.restart();
    return m.state().lease_time().resumed_ms;
  };
  EXPECT_EQ(resumed_after({.wall_ms = 10'000, .clock_ms = 9000}), 0u);
  EXPECT_EQ(resumed_after({.wall_ms = 12'000, .clock_ms = 10'000}), 0u) << "gaps do not add up";
  EXPECT_EQ(resumed_after({.wall_ms = 15'000, .clock_ms = 11'000}), 11'000u);
  EXPECT_EQ(resumed_after({.wall_ms = 16'000, .clock_ms = 5000}), 11'000u) << "an old stamp";
  EXPECT_EQ(resumed_after({.wall_ms = 1000, .clock_ms = 12'000}), 12'000u) << "a clock set back";
}

TEST_F(LeaseTest, Outage_Counts_IfTheLeaderKeptProposing) {
  m.apply(raise_level(kLeaseTimeLevel));
  m.set_clock(1000);
  for (std::uint64_t wall_ms = 1000; wall_ms <= 5000; wall_ms += 100) {
    m.set_now(wall_ms);
    m.apply(compact(0));
    m.restart();
  }
  m.set_now(5100);
  m.set_clock(1100);
  m.apply(compact(0));
  EXPECT_EQ(m.state().lease_time().resumed_ms, 1100u);
}

TEST_F(LeaseTest, IdOnceChosen_IsNotChosenAgain) {
  m.write_all({grant(0), revoke(1)});
  m.restart();
  EXPECT_EQ(expect<LeaseGrantResult>(m.write(grant(0))).id, LeaseId(2));
}

TEST_F(LeaseTest, GrantAgain_SucceedsWithTheSameNonceOnly) {
  m.write(grant(5, {.ttl_ms = 100, .nonce = 9}));
  const auto expiry = m.expiry(5);
  const auto again = m.write(grant(5, {.ttl_ms = 200, .nonce = 9}));
  EXPECT_EQ(expect<LeaseGrantResult>(again).ttl, milliseconds(100));
  EXPECT_EQ(error_of(m.write(grant(5, {.nonce = 8}))), ErrorCode::kLeaseExists);
  EXPECT_EQ(m.observer().take(),
            (std::vector<std::string>{"lease 5 granted 100", "lease 5 renewed"}));
  m.apply(expire({expiry}));  // decided before the retried grant renewed the lease
  EXPECT_TRUE(m.state().lease(LeaseId(5)));
  m.write(grant(6));
  EXPECT_EQ(error_of(m.write(grant(6))), ErrorCode::kLeaseExists) << "nonce zero never matches";
}

TEST_F(LeaseTest, End_DeletesItsKeysInOneRevision) {
  m.write_all({grant(7), put("c", "1"), put("b", "1", {.lease = 7}), put("a", "1", {.lease = 7})});
  m.observer().take();
  const auto result = m.write(revoke(7));
  EXPECT_EQ(result.revision, Revision(4));
  EXPECT_EQ(m.observer().take(),
            (Lines{"4: delete a prev3", "4: delete b prev2", "lease 7 ended"}));
  EXPECT_EQ(m.read(with_prefix("")), "c=1");
  EXPECT_EQ(error_of(m.write(revoke(7))), ErrorCode::kLeaseNotFound);
  EXPECT_EQ(m.tables().size(Table::kLeaseKeys), 0u);
  EXPECT_EQ(m.state().lease_count(), 0u);
}

TEST_F(LeaseTest, LastPut_DecidesTheAttachment) {
  m.write_all({grant(1), grant(2), put("a", "1", {.lease = 1}), put("b", "1", {.lease = 1}),
               put("c", "1", {.lease = 1}), put("d", "1", {.lease = 1})});
  m.write_all({put("a", "2", {.lease = 2}), put("b", "2"), erase(single("c")),
               txn({.then = {op_put("d", "2"), op_put("d", "3", {.lease = 1}),
                             op_put("e", "1", {.lease = 2})}})});
  EXPECT_EQ(m.state().lease_keys(LeaseId(1)), std::vector<std::string>{"d"});
  EXPECT_EQ(m.state().lease_keys(LeaseId(2)), (std::vector<std::string>{"a", "e"}));
  EXPECT_EQ(m.state().lease(LeaseId(1))->attached_keys, 1u);
  EXPECT_EQ(m.state().lease(LeaseId(2))->attached_keys, 2u);
  m.write(revoke(1));
  EXPECT_EQ(m.read(with_prefix("")), "a=2 b=2 e=1");
}

TEST_F(LeaseTest, Expiry_IsIgnored_WhenRenewedMeanwhile) {
  m.write_all({grant(1, {.ttl_ms = 50}), grant(2)});
  const auto first = m.expiry(1);
  const auto second = m.expiry(2);
  const CommandResults renewed = m.apply(renew({1, 9}));
  ASSERT_EQ(renewed.renewed.size(), 2u);
  EXPECT_EQ(renewed.renewed[0], milliseconds(50));
  EXPECT_EQ(renewed.renewed[1], std::nullopt);
  m.observer().take();
  m.apply(expire({first, second, {9, 1}}));
  EXPECT_EQ(m.observer().take(), Lines{"lease 2 ended"});
  m.apply(expire({m.expiry(1)}));
  EXPECT_EQ(m.observer().take(), Lines{"lease 1 ended"});
}

TEST_F(LeaseTest, GrantAfterItsEnd_CreatesANewLease) {
  m.write_all({grant(1, {.nonce = 3}), put("a", "1", {.lease = 1})});
  const auto expiry = m.expiry(1);
  m.write_all({revoke(1), grant(1, {.nonce = 3})});
  EXPECT_EQ(m.state().lease(LeaseId(1))->attached_keys, 0u);
  m.apply(expire({expiry}));
  EXPECT_TRUE(m.state().lease(LeaseId(1))) << "an expiry of the earlier lease does not apply";
}

TEST_F(LeaseTest, VeryManyKeys_AreDeletedInOneEntry) {
  m.write(grant(1));
  constexpr int kKeys = 20000;
  std::vector<WriteFill> puts;
  for (int i = 0; i < kKeys; ++i) puts.push_back(put(fmt::format("k{}", i), "v", {.lease = 1}));
  m.write_all(std::move(puts));
  EXPECT_EQ(m.state().lease(LeaseId(1))->attached_keys, std::uint64_t{kKeys});
  m.apply(expire({m.expiry(1)}));
  EXPECT_EQ(m.state().revision(), Revision(kKeys + 1));
  EXPECT_EQ(m.read(with_prefix("")), "");
}

}  // namespace
}  // namespace coord::service
