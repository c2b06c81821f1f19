// Retries of membership changes and leadership transfers, and the outcomes that they report.
#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

constexpr MemberId kNew{4};

class ClientMembershipTest : public SimulatedClientTest {
 protected:
  ClientMembershipTest() : SimulatedClientTest({.servers = 4}) {}

  Result<MemberChanged> change(decltype(op::ChangeMembers::change) wanted) {
    return perform(op::ChangeMembers{std::move(wanted), milliseconds(2000)});
  }
  Result<MemberChanged> add() {
    return change(op::AddLearner{"n4", service::TestCluster::address_of(kNew)});
  }
  Result<MemberChanged> remove() { return change(op::RemoveMember{kNew}); }
  Result<MemberChanged> promote() { return change(op::PromoteMember{kNew}); }
  Result<MemberId> transfer(MemberId target) {
    return perform(op::TransferLeadership{target, milliseconds(2000)});
  }
  template <class T>
  void expect_outcome(const Result<T>& result, Outcome outcome) {
    ASSERT_FALSE(result.ok());
    EXPECT_EQ(result.error().outcome, outcome) << result.error().message;
  }

  raft::Configuration configuration() { return cluster.server(0).node().status().configuration; }

  Script& changes = cluster.on(kChangeMembers);
  Script& transfers = cluster.on(capnp::typeId<schema::Membership::TransferParams>());
};

TEST_F(ClientMembershipTest, Change_ReportsWhetherItChangedAnything) {
  const auto first = add();
  ASSERT_TRUE(first.ok()) << first.error().message;
  EXPECT_EQ(first->member, kNew);
  EXPECT_TRUE(first->made);
  const auto second = add();
  ASSERT_TRUE(second.ok()) << second.error().message;
  EXPECT_FALSE(second->made);
}

TEST_F(ClientMembershipTest, Change_IsRetriedAndReportedAsMade_WhenItsResponseIsLost) {
  changes.next = {kApplyThenDrop};
  const auto added = add();
  ASSERT_TRUE(added.ok()) << added.error().message;
  EXPECT_TRUE(added->made);
  EXPECT_EQ(configuration().learners, std::vector{kNew});
  changes.next = {kApplyThenDrop};
  const auto removed = remove();
  ASSERT_TRUE(removed.ok()) << removed.error().message;
  EXPECT_TRUE(removed->made);
}

TEST_F(ClientMembershipTest, RefusalAfterALostAnswer_LeavesTheOutcomeUnknown) {
  cluster.configure({1, 2, 3}, {4});
  changes.next = {kApplyThenDrop, refuse(ErrorCode::kChangeInFlight)};
  const auto promoted = promote();
  ASSERT_FALSE(promoted.ok());
  expect_outcome(promoted, Outcome::kUnknown);
  EXPECT_EQ(promoted.error().code, ErrorCode::kChangeInFlight);
  EXPECT_TRUE(configuration().is_voter(kNew));
}

TEST_F(ClientMembershipTest, ChangeThatIsNeverAnswered_HasAnUnknownOutcome) {
  changes.next = {kApplyThenStall};
  expect_outcome(add(), Outcome::kUnknown);
  changes.always = refuse(ErrorCode::kNoQuorum);
  changes.next = {kApplyThenDrop};
  expect_outcome(promote(), Outcome::kUnknown);
  EXPECT_TRUE(configuration().is_voter(kNew));
}

TEST_F(ClientMembershipTest, RefusalsAlone_AreNotApplied) {
  cluster.configure({1, 2, 3}, {4});
  changes.next = {refuse(ErrorCode::kNotLeader), refuse(ErrorCode::kChangeInFlight)};
  expect_outcome(promote(), Outcome::kNotApplied);
  changes.always = refuse(ErrorCode::kNoQuorum);
  expect_outcome(promote(), Outcome::kNotApplied);
  EXPECT_FALSE(configuration().is_voter(kNew));
}

TEST_F(ClientMembershipTest, RemovingAnUnknownMember_IsNotFound_EvenAfterARetry) {
  changes.next = {refuse(ErrorCode::kNotLeader)};
  const auto removed = remove();
  ASSERT_FALSE(removed.ok());
  expect_outcome(removed, Outcome::kNotApplied);
  EXPECT_EQ(removed.error().code, ErrorCode::kMemberNotFound);
}

TEST_F(ClientMembershipTest, TransferWithoutATarget_HappensOnce_WhenItsResponseIsLost) {
  const Term term = cluster.server(0).node().term();
  transfers.next = {kApplyThenDrop};
  const auto leader = transfer(MemberId());
  ASSERT_TRUE(leader.ok()) << leader.error().message;
  EXPECT_NE(*leader, MemberId(1));
  EXPECT_EQ(cluster.server(0).node().leader(), *leader);
  EXPECT_EQ(cluster.server(0).node().term(), term.next());
  const auto next = transfer(MemberId());
  ASSERT_TRUE(next.ok()) << next.error().message;
  EXPECT_NE(*next, *leader);
}

TEST_F(ClientMembershipTest, TransferThatIsNeverAnswered_HasAnUnknownOutcome) {
  transfers.next = {kApplyThenStall};
  expect_outcome(transfer(MemberId(2)), Outcome::kUnknown);
  transfers.always = refuse(ErrorCode::kNotLeader);
  expect_outcome(transfer(MemberId(3)), Outcome::kNotApplied);
}

}  // namespace
}  // namespace coord::scripted
