// Writes under faults: retries, exactly-once semantics, and the outcome of a failed write.
#include "schema/limits.h"
#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

class WriteTest : public SimulatedClientTest {
 protected:
  std::size_t write_calls() { return cluster.on(kWrite).calls; }
  // The size of the replies that the cluster keeps for retries.
  std::size_t kept_bytes() {
    cluster.state().save();
    std::size_t bytes = 0;
    constexpr auto kTable = static_cast<std::size_t>(service::Table::kSessions);
    for (const auto& [key, value] : cluster.newest().tables().contents()[kTable]) {
      bytes += value.size();
    }
    return bytes;
  }
  const Fault apply_then_lose_leadership =
      apply_then_unknown(ErrorCode::kNotLeader, "not the leader any more");
  using Applied = std::vector<std::string>;
};

TEST_F(WriteTest, Put_IsAcknowledged_AndReadBack) {
  auto result = put("a", "1");
  ASSERT_TRUE(result.ok()) << result.error().message;
  EXPECT_EQ(result->revision, cluster.state().revision());
  std::optional<Result<GetResult>> got;
  client().async_get("a", {}, into(got));
  auto record = wait(got);
  ASSERT_TRUE(record.ok());
  ASSERT_TRUE(record->found());
  EXPECT_EQ(record->record->value, "1");
  EXPECT_EQ(record->record->version, 1u);
}

TEST_F(WriteTest, OperationsOfOneTurn_AreBatched) {
  ASSERT_TRUE(put("first", "").ok());
  const std::size_t before = write_calls();
  std::size_t answered = 0;
  for (int i = 0; i < 256; ++i) {
    client().async_put("k" + std::to_string(i), "v", {},
                       [&](Result<PutResult> result) { answered += result.ok(); });
  }
  EXPECT_TRUE(pass_until([&] { return answered == 256; }));
  EXPECT_EQ(write_calls() - before, 4u);
}

TEST_F(WriteTest, Batches_StayBelowTheServersSizeLimit) {
  std::size_t answered = 0;
  for (int i = 0; i < 8; ++i) {
    client().async_put("k" + std::to_string(i), std::string(600'000, 'x'), {},
                       [&](Result<PutResult> result) { answered += result.ok(); });
  }
  EXPECT_TRUE(pass_until([&] { return answered == 8; }));
  EXPECT_EQ(write_calls(), 1 + 8u);  // one for the session, then one per put
}

// After a first write that succeeded.
class SecondWriteTest : public WriteTest {
 protected:
  void SetUp() override { ASSERT_TRUE(put("a", "1").ok()); }
};

TEST_F(SecondWriteTest, OversizedRequest_IsRejected_WithoutBeingSent) {
  const std::size_t before = write_calls();
  auto result = put("a", std::string(limits::kConfigurableRequestBytesMax, 'x'));
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kRequestTooLarge);
  EXPECT_EQ(result.error().outcome, Outcome::kNotApplied);
  EXPECT_EQ(write_calls(), before);
  EXPECT_TRUE(put("a", "2").ok());
}

TEST_F(SecondWriteTest, RetriedWrite_AppliesOnce_WhenItsResponseWasLost) {
  member(0).on(kWrite).next = {kApplyThenDrop};
  auto result = put("a", "2");
  ASSERT_TRUE(result.ok()) << result.error().message;
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2"}));
}

TEST_F(SecondWriteTest, RetriedWrite_AppliesOnce_AfterAnUnknownOutcome) {
  member(0).on(kWrite).next = {apply_then_lose_leadership};
  ASSERT_TRUE(put("a", "2").ok());
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2"}));
}

TEST_F(SecondWriteTest, LostConnection_CostsNoTimeout_WhenAnotherMemberLeads) {
  member(0).on(kWrite).next = {kDropBefore};
  std::optional<Result<PutResult>> answer;
  client().async_put("a", "2", {}, into(answer));
  member(0).up = false;
  cluster.elect(1);
  const Instant begin = now();
  ASSERT_TRUE(wait(answer).ok());
  EXPECT_LT(now() - begin, std::chrono::milliseconds(30));
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2"}));
}

TEST_F(SecondWriteTest, Write_SucceedsPromptly_AfterAnElection) {
  member(0).on(kWrite).next = {kDropBefore};
  member(0).up = false;
  cluster.lose_quorum();
  std::optional<Result<PutResult>> answer;
  client().async_put("a", "2", {}, into(answer));
  pass(std::chrono::milliseconds(200));
  EXPECT_FALSE(answer.has_value());
  cluster.elect(2);
  const Instant elected = now();
  ASSERT_TRUE(wait(answer).ok());
  EXPECT_LE(now() - elected, std::chrono::milliseconds(60));
}

TEST_F(SecondWriteTest, Refusal_WithAHint_GoesToTheLeaderAtOnce) {
  cluster.elect(2);
  member(0).on(kWrite).always =
      refuse({.code = ErrorCode::kNotLeader, .message = "moved", .leader_hint = "member3:1"});
  const Instant begin = now();
  ASSERT_TRUE(put("a", "2").ok());
  EXPECT_EQ(now(), begin);
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2"}));
}

TEST_F(SecondWriteTest, Client_SwitchesToTheLeader_AfterAForwardedResponse) {
  cluster.elect(2);
  ASSERT_TRUE(put("a", "2").ok());  // answered by the new leader, through the old one
  pass(std::chrono::milliseconds(10));
  const std::size_t before = member(0).on(kWrite).calls;
  ASSERT_TRUE(put("a", "3").ok());
  EXPECT_EQ(member(0).on(kWrite).calls, before);
  EXPECT_GE(member(2).on(kWrite).calls, 1u);
}

TEST_F(SecondWriteTest, StoppedLeader_IsDropped_WhenANewOneIsElected) {
  member(0).stopped = true;
  std::optional<Result<PutResult>> answer;
  client().async_put("a", "2", {}, into(answer));
  pass(std::chrono::milliseconds(600));
  EXPECT_FALSE(answer.has_value());
  cluster.elect(1);
  const Instant elected = now();
  ASSERT_TRUE(wait(answer).ok());
  EXPECT_LE(now() - elected, std::chrono::milliseconds(300));
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2"}));
}

TEST_F(SecondWriteTest, UnresponsiveLeader_IsDropped_ForAForwardingFollower) {
  // Only the client's link to the leader is dead; the other members still reach it.
  member(0).stopped = true;
  const Instant begin = now();
  auto result = put("a", "2");
  ASSERT_TRUE(result.ok()) << result.error().message;
  EXPECT_LT(now() - begin, seconds(2));
  ASSERT_TRUE(put("a", "3").ok());
  EXPECT_LT(now() - begin, seconds(2));
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2", "a=3"}));
  // The client returns to the leader once it is reachable.
  member(0).stopped = false;
  pass(seconds(15));
  ASSERT_TRUE(put("a", "4").ok());
  pass(seconds(1));
  const std::size_t before = member(0).on(kWrite).calls;
  ASSERT_TRUE(put("a", "5").ok());
  EXPECT_EQ(member(0).on(kWrite).calls, before + 1);
}

TEST_F(WriteTest, Client_Reconnects_WhenTheOnlyMemberIsUnresponsive) {
  cluster.configure({1});
  options.endpoints = {"member1:1"};
  ASSERT_TRUE(put("a", "1").ok());
  // Neither the write nor the probes sent meanwhile are ever answered.
  member(0).stopped = true;
  std::optional<Result<PutResult>> answer;
  client().async_put("a", "2", {}, into(answer));
  pass(milliseconds(1600));
  member(0).stopped = false;
  auto result = wait(answer);
  ASSERT_TRUE(result.ok()) << result.error().message;
  EXPECT_EQ(member(0).connections, 2u);
}

TEST_F(SecondWriteTest, SlowLeader_IsKept_WhileItAnswersProbes) {
  const std::size_t connections = member(0).connections;
  member(0).on(kWrite).next = {kStall};
  auto result = put("a", "2", {.timeout = seconds(20)});
  EXPECT_EQ(result.error().outcome, Outcome::kUnknown);
  EXPECT_EQ(member(0).connections, connections);
}

TEST_F(WriteTest, SessionlessWrite_IsUnknown_WhenItsResponseWasLost) {
  options.exactly_once = false;
  ASSERT_TRUE(put("a", "1").ok());
  EXPECT_TRUE(sessions().empty());
  for (const Fault& fault : {kApplyThenDrop, kDropBefore, apply_then_lose_leadership}) {
    cluster.on(kWrite).next = {fault};
    auto result = put("a", "2");
    ASSERT_FALSE(result.ok());
    EXPECT_EQ(result.error().outcome, Outcome::kUnknown);
    pass(std::chrono::milliseconds(100));
  }
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2", "a=2"}));
}

TEST_F(WriteTest, SessionlessWrite_IsRetried_WhenItWasRejected) {
  options.exactly_once = false;
  member(0).on(kWrite).next = {refuse(ErrorCode::kNotLeader), refuse(ErrorCode::kNoQuorum)};
  ASSERT_TRUE(put("a", "1").ok());
  EXPECT_EQ(applied(), (Applied{"a=1"}));
}

TEST_F(SecondWriteTest, NoQuorum_IsRefusedAtTheTimeout_AsNotApplied) {
  cluster.lose_quorum();
  const Instant begin = now();
  auto result = put("a", "2", {.timeout = milliseconds(700)});
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kNoQuorum);
  EXPECT_EQ(result.error().outcome, Outcome::kNotApplied);
  EXPECT_LE(now() - begin, std::chrono::milliseconds(700));
  EXPECT_GE(now() - begin, std::chrono::milliseconds(600));
}

TEST_F(WriteTest, NoQuorum_IsReported_BeforeASessionExists) {
  cluster.lose_quorum();
  auto result = put("a", "2", {.timeout = milliseconds(700)});
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kNoQuorum);
  EXPECT_EQ(result.error().outcome, Outcome::kNotApplied);
}

TEST_F(WriteTest, Write_IsUnreachableAndNotApplied_WhenAllMembersAreDown) {
  for (std::size_t i = 0; i < 3; ++i) member(i).up = false;
  auto result = put("a", "1");
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kUnreachable);
  EXPECT_EQ(result.error().outcome, Outcome::kNotApplied);
}

TEST_F(SecondWriteTest, TimeoutAfterAnAttemptInDoubt_IsUnknown) {
  member(0).on(kWrite).next = {kApplyThenStall};
  std::optional<Result<PutResult>> answer;
  client().async_put("a", "2", {.timeout = milliseconds(500)}, into(answer));
  settle();
  cluster.lose_quorum();
  member(0).cut();
  auto result = wait(answer);
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().outcome, Outcome::kUnknown);
}

// Members can differ in limits or version, so one may reject a write that another has applied.
TEST_F(WriteTest, ValidationError_IsUnknown_AfterAnAttemptInDoubt) {
  using enum ErrorCode;
  for (const ErrorCode code :
       {kInvalidArgument, kEmptyKey, kReversedRange, kZeroTtl, kKeyTooLarge, kValueTooLarge,
        kRequestTooLarge, kTooManyOperations, kReservedKey, kUnsupported, kStorageFull,
        kPermissionDenied, kFutureRevision, kCompacted}) {
    SCOPED_TRACE(to_string(code));
    cluster.on(kWrite).always.reset();
    ASSERT_TRUE(put("a", "1").ok());
    cluster.on(kWrite).next = {kApplyThenDrop};
    cluster.on(kWrite).always = refuse_each_write(code);
    auto result = put("a", "2");
    EXPECT_EQ(applied().back(), "a=2");
    ASSERT_FALSE(result.ok());
    EXPECT_EQ(result.error().code, code);
    EXPECT_EQ(result.error().outcome, Outcome::kUnknown);
    // Without an earlier attempt nothing is in doubt.
    auto other = put("a", "3");
    ASSERT_FALSE(other.ok());
    EXPECT_EQ(other.error().outcome, Outcome::kNotApplied);
  }
}

TEST_F(SecondWriteTest, StateMachineError_IsDefinitive_AfterAnAttemptInDoubt) {
  member(0).on(kWrite).next = {kApplyThenDrop};
  auto result = put("a", "2", {.guard = Guard{LockName{"job"}, LockToken(7)}});
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kStaleToken);
  EXPECT_EQ(result.error().outcome, Outcome::kNotApplied);
}

TEST_F(SecondWriteTest, Timeout_IsUnknown_WhenTheWriteIsInFlight) {
  member(0).on(kWrite).next = {kStall};
  auto result = put("a", "2", {.timeout = milliseconds(300)});
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kDeadlineExceeded);
  EXPECT_EQ(result.error().outcome, Outcome::kUnknown);
}

TEST_F(WriteTest, InvalidRequest_IsNotRetried) {
  auto result = put("", "1");
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kEmptyKey);
  EXPECT_EQ(result.error().outcome, Outcome::kNotApplied);
  EXPECT_EQ(write_calls(), 2u);  // the session, and the put
}

TEST_F(SecondWriteTest, ExpiredSession_IsReplaced_WhenNoWriteIsInDoubt) {
  ASSERT_EQ(sessions().size(), 1u);
  const LeaseId old = sessions()[0].id;
  end_session(old);
  ASSERT_TRUE(put("a", "2").ok());
  ASSERT_EQ(sessions().size(), 1u);
  EXPECT_NE(sessions()[0].id, old);
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2"}));
}

TEST_F(SecondWriteTest, ExpiredSession_MakesAWriteInDoubtUnknown_AndIsNotReplaced) {
  member(0).on(kWrite).next = {kApplyThenStall};
  std::optional<Result<PutResult>> answer;
  client().async_put("a", "2", {}, into(answer));
  settle();
  // The stored response is lost with the session.
  end_session(sessions()[0].id);
  member(0).cut();
  auto result = wait(answer);
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kSessionExpired);
  EXPECT_EQ(result.error().outcome, Outcome::kUnknown);
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2"}));
}

TEST_F(SecondWriteTest, LocallyExpiredSession_IsRevoked_OnlyAfterItsWritesAreAnswered) {
  const LeaseId id = sessions()[0].id;
  member(0).on(kWrite).next = {kApplyThenStall};
  std::optional<Result<PutResult>> answer;
  client().async_put("a", "2", {.timeout = seconds(60)}, into(answer));
  settle();
  suspend(seconds(20));
  pass(milliseconds(500));
  member(0).cut();
  auto result = wait(answer);
  ASSERT_TRUE(result.ok()) << result.error().message;
  EXPECT_EQ(applied(), (Applied{"a=1", "a=2"}));
  pass(seconds(1));
  EXPECT_FALSE(cluster.state().lease(id).has_value());
}

TEST_F(WriteTest, IdleClient_AcknowledgesLargeReplies) {
  ASSERT_TRUE(put("a", std::string(200'000, 'x')).ok());
  std::optional<Result<CasResult>> swapped;
  client().async_cas("a", Expect::absent(), "b", {}, into(swapped));
  EXPECT_FALSE(wait(swapped)->succeeded);
  EXPECT_GT(kept_bytes(), 200'000u);
  pass(seconds(10));
  EXPECT_LT(kept_bytes(), 1000u);
  // The acknowledgement is not repeated.
  const std::size_t before = write_calls();
  pass(seconds(60));
  EXPECT_EQ(write_calls(), before);
}

TEST_F(WriteTest, Responses_AreAcknowledged_SoTheServerCanDiscardThem) {
  ASSERT_TRUE(put("a", "").ok());
  const std::size_t one_reply = kept_bytes();
  for (int i = 0; i < 50; ++i) ASSERT_TRUE(put("a", std::to_string(i)).ok());
  EXPECT_EQ(kept_bytes(), one_reply);
}

TEST_F(WriteTest, SessionOpening_NeverRepeatsAnId) {
  // The first grant is applied but its response is lost. That session must stay unused.
  member(0).on(kWrite).next = {kApplyThenDrop};
  ASSERT_TRUE(put("a", "1").ok());
  EXPECT_EQ(sessions().size(), 2u);
  std::size_t used = 0;
  for (const auto& session : sessions())
    used += cluster.state().was_answered(session.id, Sequence(1));
  EXPECT_EQ(used, 1u);
}

TEST_F(WriteTest, Session_IsReplaced_WhenGrantedTooLate) {
  options.session_ttl = milliseconds(100);
  member(0).on(kWrite).next = {kServeLate};
  auto result = put("a", "1");
  ASSERT_TRUE(result.ok()) << result.error().message;
  EXPECT_TRUE(put("a", "2").ok());
  // The first session is revoked, not left to expire.
  settle();
  EXPECT_EQ(sessions().size(), 1u);
}

TEST_F(WriteTest, Error_NamesTheCause_WhenEverySessionIsGrantedTooLate) {
  options.session_ttl = milliseconds(100);
  member(0).on(kWrite).always = kServeLate;
  auto result = put("a", "1", {.timeout = milliseconds(700)});
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kDeadlineExceeded);
  EXPECT_EQ(result.error().outcome, Outcome::kNotApplied);
  EXPECT_NE(result.error().message.find("too late"), std::string::npos) << result.error().message;
  // open_session() does not return an already expired session either.
  const auto session =
      perform(op::OpenSession{{.ttl = milliseconds(100), .timeout = milliseconds(500)}});
  ASSERT_FALSE(session.ok());
  EXPECT_EQ(session.error().code, ErrorCode::kDeadlineExceeded);
}

TEST_F(WriteTest, DeleteOfEveryKey_IsRefusedUnsent_UnlessTheRangeIsAll) {
  ASSERT_TRUE(put("a", "1").ok());
  const std::size_t before = write_calls();
  const auto refused = [](const auto& result) {
    return !result.ok() && result.error().code == ErrorCode::kInvalidArgument &&
           result.error().outcome == Outcome::kNotApplied;
  };
  for (const KeyRange& range :
       {KeyRange::prefix(""), KeyRange::from(""), TxnOperation::Delete().range}) {
    const Txn in_else = Txn().otherwise(txn::put("b", "1"), txn::del_range(range));
    EXPECT_TRUE(refused(perform(op::Delete{range, {}})));
    for (const Txn& each :
         {Txn().then(txn::del_range(range)), in_else, Txn().then(txn::nested(in_else))}) {
      EXPECT_TRUE(refused(perform(op::Transact{each, {}})));
    }
  }
  EXPECT_EQ(write_calls(), before);

  EXPECT_EQ(perform(op::Range{KeyRange::prefix(""), {}})->items.size(), 1u);
  EXPECT_TRUE(refused(perform(op::Delete{KeyRange::between("", "z"), {}})));
  EXPECT_EQ(perform(op::Delete{KeyRange::between(std::string(1, '\0'), "a"), {}})->deleted, 0u);
  EXPECT_EQ(perform(op::Delete{KeyRange::all(), {}})->deleted, 1u);
  ASSERT_TRUE(put("a", "2").ok());
  ASSERT_TRUE(perform(op::Transact{Txn().then(txn::del_range(KeyRange::all())), {}}).ok());
  EXPECT_FALSE(perform(op::Get{"a", {}})->found());
}

TEST_F(SecondWriteTest, ClosedClient_CancelsOutstandingWrites) {
  member(0).on(kWrite).next = {kStall};
  std::optional<Result<PutResult>> sent;
  std::optional<Result<PutResult>> unsent;
  client().async_put("a", "2", {}, into(sent));
  settle();
  client().async_put("a", "3", {}, into(unsent));
  destroy_client();
  ASSERT_TRUE(sent.has_value() && unsent.has_value());
  EXPECT_EQ(sent->error().code, ErrorCode::kCancelled);
  EXPECT_EQ(sent->error().outcome, Outcome::kUnknown);
  EXPECT_EQ(unsent->error().code, ErrorCode::kCancelled);
  EXPECT_EQ(unsent->error().outcome, Outcome::kNotApplied);
}

TEST_F(SecondWriteTest, StaleReads_AreServed_WithoutAQuorum) {
  cluster.lose_quorum();
  std::optional<Result<GetResult>> got;
  client().async_get("a", {.consistency = Consistency::local()}, into(got));
  auto stale = wait(got);
  ASSERT_TRUE(stale.ok());
  EXPECT_EQ(stale->record->value, "1");
  EXPECT_EQ(stale->got.kind(), Consistency::Kind::kLocal);

  got.reset();
  client().async_get("a", {.timeout = milliseconds(300)}, into(got));
  auto fresh = wait(got);
  ASSERT_FALSE(fresh.ok());
  EXPECT_EQ(fresh.error().code, ErrorCode::kNoQuorum);
  EXPECT_EQ(fresh.error().outcome, Outcome::kNotApplied);
}

}  // namespace
}  // namespace coord::scripted
