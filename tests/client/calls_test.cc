// The retry loop of unbatched calls: reported outcomes, and the deadline of each attempt.
#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

class CallsTest : public SimulatedClientTest {
 protected:
  Result<Revision> compact() {
    return perform(op::Compact{.revision = Revision(1), .timeout = milliseconds(2000)});
  }
  Result<milliseconds> renew() {
    return perform(op::LeaseRenew{.id = LeaseId(7), .timeout = milliseconds(2000)});
  }
  template <class T>
  void expect_failure(const Result<T>& result, ErrorCode code, Outcome outcome) {
    ASSERT_FALSE(result.ok());
    EXPECT_EQ(result.error().code, code) << result.error().message;
    EXPECT_EQ(result.error().outcome, outcome) << result.error().message;
  }

  Script& compaction = cluster.on(capnp::typeId<schema::Maintenance::CompactParams>());
};

TEST_F(CallsTest, UnfinishedCompaction_IsUnknown_WithTheLeadersMessage) {
  compaction.next = {apply_then_unknown(ErrorCode::kDeadlineExceeded, "not committed in time"),
                     kStall};
  const auto compacted = compact();
  expect_failure(compacted, ErrorCode::kDeadlineExceeded, Outcome::kUnknown);
  EXPECT_EQ(compacted.error().message, "not committed in time");
}

TEST_F(CallsTest, ChangeThatIsNeverAnswered_IsUnknown) {
  compaction.next = {kStall};
  expect_failure(compact(), ErrorCode::kDeadlineExceeded, Outcome::kUnknown);
  compaction.always = kDropBefore;
  EXPECT_EQ(compact().error().outcome, Outcome::kUnknown);
  cluster.on(kRenew).always = kStall;
  EXPECT_EQ(renew().error().outcome, Outcome::kUnknown);
}

TEST_F(CallsTest, RefusalAfterALostAnswer_LeavesTheOutcomeUnknown) {
  compaction.always = refuse(ErrorCode::kNoQuorum);
  compaction.next = {kApplyThenDrop};
  expect_failure(compact(), ErrorCode::kNoQuorum, Outcome::kUnknown);
}

TEST_F(CallsTest, RefusalsAlone_AreNotApplied) {
  cluster.lose_quorum();
  expect_failure(compact(), ErrorCode::kNoQuorum, Outcome::kNotApplied);
  expect_failure(renew(), ErrorCode::kNoQuorum, Outcome::kNotApplied);
}

TEST_F(CallsTest, ReadOnlyCall_IsNotApplied_WhenItTimesOut) {
  for (std::size_t i = 0; i < 3; ++i) member(i).stopped = true;
  const auto members = perform(op::Members{.timeout = milliseconds(2000)});
  ASSERT_FALSE(members.ok());
  EXPECT_EQ(members.error().outcome, Outcome::kNotApplied);
}

TEST_F(CallsTest, Timeout_IsReportedAsNoQuorum_WhenThereIsNoLeader) {
  ASSERT_TRUE(put("a", "1").ok());
  compaction.always = kStall;
  compaction.next = {refuse(ErrorCode::kNoQuorum)};
  cluster.lose_quorum();
  const auto refused = compact();
  ASSERT_FALSE(refused.ok());
  EXPECT_EQ(refused.error().code, ErrorCode::kNoQuorum) << refused.error().message;
}

TEST_F(CallsTest, LockError_NamesEveryEndpoint_WhenAllAreDown) {
  for (std::size_t i = 0; i < 3; ++i) member(i).up = false;
  const auto held = lock("l");
  ASSERT_FALSE(held.ok());
  EXPECT_EQ(held.error().code, ErrorCode::kUnreachable);
  for (const std::string& endpoint : options.endpoints) {
    EXPECT_NE(held.error().message.find(endpoint), std::string::npos) << held.error().message;
  }
}

TEST_F(CallsTest, Retry_HasADeadlineShorterThanTheRemainingTime) {
  std::vector<std::uint32_t> deadlines_ms;
  compaction.observe = [&](Reader request, Reader) {
    deadlines_ms.push_back(request.get("deadlineMs").as<std::uint32_t>());
  };
  cluster.lose_quorum();
  std::optional<Result<Revision>> compacted;
  client().async_compact(Revision(1), milliseconds(2000), into(compacted));
  pass(milliseconds(1000));
  cluster.elect(0);
  ASSERT_TRUE(wait(compacted).ok());
  ASSERT_GT(deadlines_ms.size(), 1u);
  EXPECT_LE(deadlines_ms.front(), 1500u);
  EXPECT_LE(deadlines_ms.back(), 750u);
}

using RangeTest = SimulatedClientTest;

TEST_F(RangeTest, Order_IsSentToTheMember) {
  ASSERT_TRUE(put("a", "1").ok() && put("b", "2").ok());
  const op::Range backwards{KeyRange::all(), {.descending = true}};
  EXPECT_EQ(perform(backwards)->items.at(0).key, "b");
}

}  // namespace
}  // namespace coord::scripted
