// Locks and sessions: acquiring, releasing, and when a holder detects a loss.
#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
namespace commands = service::commands;

const service::LockName kL{.name = "l"};

class LockTest : public SimulatedClientTest {
 protected:
  LockTest() {
    options.session_ttl = seconds(3);
    cluster.on(kWrite).observe = [this](Reader request, Reader) {
      for (const auto write : request.as<schema::Kv::WriteParams>().getWrites()) {
        if (write.isLeaseRevoke()) revoked_.insert(write.getLeaseRevoke());
      }
    };
  }

  void refuse_renewals() { renewals.always = refuse(ErrorCode::kPermissionDenied); }
  // By the client, rather than expired.
  bool is_revoked(const Session& session) const { return revoked_.contains(session.id().value()); }
  service::LockRecord record(const service::LockName& name) {
    return cluster.state().lock(name).value_or(service::LockRecord());
  }
  // The holders and waiters of the lock "l".
  std::size_t claims() { return record(kL).holders.size() + record(kL).waiters.size(); }
  void break_lock(const service::LockName& name) {
    cluster.write(commands::break_hold(name, record(name).holders.at(0).token.value()));
  }

  Script& renewals = cluster.on(kRenew);

 private:
  std::set<std::uint64_t> revoked_;
};

TEST_F(LockTest, Lock_IsReleased_WhenDestroyed) {
  {
    auto held = lock("l");
    ASSERT_TRUE(held.ok()) << held.error().message;
    EXPECT_TRUE(held->held());
    EXPECT_EQ(held->token(), record(kL).holders.at(0).token);
    EXPECT_EQ(claims(), 1u);
  }
  settle();
  EXPECT_EQ(claims(), 0u);
}

TEST_F(LockTest, SecondAcquireInOneClient_WaitsForTheFirst) {
  auto first = lock("l");
  ASSERT_TRUE(first.ok());
  std::optional<Result<Lock>> second;
  client().async_lock("l", {}, into(second));
  pass(seconds(8));
  EXPECT_FALSE(second.has_value());
  const LockToken before = first->token();
  std::optional<Status> released;
  first->async_release(into(released));
  ASSERT_TRUE(pass_until([&] { return second.has_value(); }, milliseconds(10)));
  ASSERT_TRUE(second->ok());
  EXPECT_GT((*second)->token(), before);
  EXPECT_FALSE(first->held());
  EXPECT_TRUE((*second)->held());
}

TEST_F(LockTest, Permits_AdmitSeveralHoldersOfOneClient_AndARefusalNamesThem) {
  const auto two = lock("l", {.permits = 3, .take = 2});
  const auto one = lock("l", {.permits = 3});
  ASSERT_TRUE(two.ok() && one.ok());
  for (const milliseconds limit : {milliseconds(0), milliseconds(50)}) {
    const auto refused = lock("l", {.wait = limit, .permits = 3});
    ASSERT_FALSE(refused.ok());
    EXPECT_EQ(refused.error().code, ErrorCode::kLockBusy);
    const std::string holder = fmt::format("2 of 3 permits, session {}", two->session().id());
    EXPECT_NE(refused.error().message.find(holder), std::string::npos) << refused.error().message;
  }
  EXPECT_EQ(lock("l").error().code, ErrorCode::kLockModeMismatch);
  EXPECT_EQ(lock("m", {.permits = 0}).error().code, ErrorCode::kInvalidArgument);
}

TEST_F(LockTest, SetOfNames_WaitsForAnOverlappingLock_AndIsLostAsAWhole) {
  std::optional<Result<Lock>> single = lock("l");
  const LeaseId first_session = (*single)->session().id();
  std::optional<Result<Lock>> set;
  std::string blockers;
  client().async_lock_all(
      {"k", "l", "k"}, {.on_wait = [&](const std::string& text) { blockers = text; }}, into(set));
  pass(seconds(1));
  EXPECT_FALSE(set.has_value());
  EXPECT_TRUE(blockers.starts_with("the lock \"l\" is taken: held by")) << blockers;
  single.reset();
  const auto held = wait(set);
  ASSERT_TRUE(held.ok()) << held.error().message;
  EXPECT_TRUE(put("a", "1", {.guard = Guard{{"l"}, held->token()}}).ok());
  break_lock(kL);
  EXPECT_TRUE(pass_until([&] { return !held->held(); }, milliseconds(200)));
  // Neither session keeps a name reserved.
  const auto again = lock("l");
  EXPECT_EQ(again->session().id(), first_session);
  EXPECT_TRUE(lock("k", {.session = held->session()}).ok());
}

TEST_F(LockTest, LostSessionWithADelay_IsLeftToExpire) {
  std::optional<Result<Lock>> held = lock("l", {.delay = seconds(30)});
  const Session session = (*held)->session();
  refuse_renewals();
  ASSERT_TRUE(pass_until([&] { return !session.alive(); }));
  held.reset();
  renewals.always.reset();
  pass(seconds(5));
  EXPECT_FALSE(is_revoked(session));
  EXPECT_EQ(lock("l", {.wait = seconds(20)}).error().code, ErrorCode::kLockBusy);
  EXPECT_TRUE(lock("l", {.wait = seconds(20)}).ok());
}

class HeldLockTest : public LockTest {
 protected:
  void SetUp() override { ASSERT_TRUE(held.ok()); }

  Result<Lock> held = lock("l");
};

TEST_F(HeldLockTest, TryAndTimedAcquire_ReturnBusy_AndLeaveTheQueue) {
  auto tried = lock("l", {.wait = milliseconds(0)});
  ASSERT_FALSE(tried.ok());
  EXPECT_EQ(tried.error().code, ErrorCode::kLockBusy);
  const Instant begin = now();
  auto timed = lock("l", {.wait = milliseconds(1500)});
  ASSERT_FALSE(timed.ok());
  EXPECT_EQ(timed.error().code, ErrorCode::kLockBusy);
  EXPECT_EQ(now() - begin, milliseconds(1500));
  EXPECT_EQ(claims(), 1u);
}

TEST_F(HeldLockTest, Lock_StaysHeld_WhileRenewalsSucceed) {
  pass(seconds(60));
  EXPECT_TRUE(held->held());
  EXPECT_FALSE(held->stop_token().stop_requested());
  EXPECT_GE(renewals.calls, 75u);
}

TEST_F(HeldLockTest, SessionRemaining_CountsDown_WithoutRenewals) {
  renewals.always = kStall;
  const milliseconds remaining = held->session().remaining();
  EXPECT_GT(remaining, seconds(2));
  EXPECT_LT(remaining, seconds(3));
  pass(milliseconds(500));
  EXPECT_EQ(held->session().remaining(), remaining - milliseconds(500));
  pass(remaining);
  EXPECT_EQ(held->session().remaining(), milliseconds(0));
  EXPECT_EQ(Session().remaining(), milliseconds(0));
}

TEST_F(HeldLockTest, Loss_IsReported_BeforeTheLeaseCanExpire) {
  ASSERT_TRUE(pass_until([&] { return renewals.calls == 3; }));
  // On the server the lease lasts at least one TTL from now.
  const Instant last_sent = now();
  renewals.always = kStall;
  pass_until([&] { return held->stop_token().stop_requested(); });
  EXPECT_EQ(now(), last_sent + milliseconds(2500));
  EXPECT_FALSE(held->held());
  EXPECT_FALSE(held->session().alive());
}

// The leader expires the lease by its own clock and grants the lock to the next waiter. Test time
// is the client's clock. A rate of 13/11 means that the server's is 1/12 fast and ours 1/12 slow.
TEST_F(LockTest, Loss_IsReportedBeforeTheNextGrant_DespiteClockDrift) {
  struct Rate {
    int there;
    int here;
  };
  for (const Rate rate : {Rate{13, 11}, Rate{12, 11}, Rate{13, 12}, Rate{1, 1}, Rate{11, 13}}) {
    SCOPED_TRACE(rate.there);
    auto held = lock("l");
    ASSERT_TRUE(held.ok()) << held.error().message;
    const std::size_t before = renewals.calls;
    ASSERT_TRUE(pass_until([&] { return renewals.calls > before + 2; }));
    const Instant renewed = now();
    renewals.always = kStall;
    pass(Duration(seconds(3)) * rate.here / rate.there);
    EXPECT_GE((now() - renewed) * rate.there / rate.here, seconds(3) - nanoseconds(2));
    // held() reads the clock itself and does not depend on the I/O thread.
    EXPECT_FALSE(held->held());
    EXPECT_TRUE(held->stop_token().stop_requested());
    end_session(held->session().id());
    renewals.always.reset();
  }
}

TEST_F(LockTest, Lock_SurvivesALostRenewal_EvenWithAShortTtl) {
  for (const int ttl_ms : {300, 1'000, 10'000}) {
    SCOPED_TRACE(ttl_ms);
    settle();
    destroy_client();
    options.session_ttl = milliseconds(ttl_ms);
    auto held = lock("l");
    ASSERT_TRUE(held.ok()) << held.error().message;
    for (int i = 0; i < 10; ++i) {
      renewals.next = {kStall};
      pass(options.session_ttl);
    }
    EXPECT_TRUE(held->held());
  }
}

TEST_F(HeldLockTest, Lock_IsLost_AfterALongSuspend) {
  pass(milliseconds(100));
  suspend(seconds(15));
  EXPECT_FALSE(held->held());
  // Timers do not count the time in suspend.
  pass(milliseconds(100));
  EXPECT_TRUE(held->stop_token().stop_requested());
}

TEST_F(HeldLockTest, Lock_SurvivesAnUnreachableLeader_WhenAFollowerForwards) {
  pass(milliseconds(2500));
  member(0).stopped = true;
  pass(seconds(30));
  EXPECT_TRUE(held->held());
  EXPECT_FALSE(held->stop_token().stop_requested());
}

TEST_F(HeldLockTest, Lock_IsLostImmediately_WhenAStoppedProcessResumes) {
  freeze(milliseconds(2990));
  // The event loop has not run yet; held() reads the clock itself.
  EXPECT_FALSE(held->held());
  settle();
  EXPECT_TRUE(held->stop_token().stop_requested());
}

TEST_F(HeldLockTest, LostLock_IsNotResurrected_ByALateRenewal) {
  pass(milliseconds(900));
  freeze(milliseconds(4000));  // the lease has not expired by the cluster's clock
  pass(seconds(10));
  EXPECT_FALSE(held->held());
  EXPECT_TRUE(held->stop_token().stop_requested());
}

TEST_F(HeldLockTest, Lock_IsLost_WhenAServerReportsExpiry) {
  end_session(held->session().id());
  ASSERT_TRUE(pass_until([&] { return held->stop_token().stop_requested(); }, milliseconds(1001)));
  EXPECT_FALSE(held->held());
  // The next lock is in a new session.
  auto again = lock("l");
  ASSERT_TRUE(again.ok()) << again.error().message;
  EXPECT_TRUE(again->held());
}

TEST_F(LockTest, RefusedSession_IsRevoked_OnlyWhenAllItsHoldersHaveStopped) {
  auto released = lock("released");
  auto destroyed = lock("destroyed");
  ASSERT_TRUE(released.ok() && destroyed.ok());
  const Session session = released->session();
  refuse_renewals();
  ASSERT_TRUE(pass_until([&] { return released->stop_token().stop_requested(); }, seconds(1)));
  std::optional<Status> answer;
  released->async_release(into(answer));
  EXPECT_EQ(wait(answer).error().code, ErrorCode::kPermissionDenied);
  pass(seconds(2));
  EXPECT_FALSE(is_revoked(session));
  *destroyed = Lock();
  pass(milliseconds(200));
  EXPECT_TRUE(is_revoked(session));
}

TEST_F(LockTest, RefusedSession_KeepsItsKeys_ForTheTimeThatItReported) {
  const auto session = perform(op::OpenSession{{.ttl = seconds(3)}});
  ASSERT_TRUE(session.ok());
  const milliseconds remaining = session->remaining();
  refuse_renewals();
  pass(remaining - milliseconds(1));
  EXPECT_FALSE(session->alive());
  EXPECT_FALSE(is_revoked(*session));
  pass(milliseconds(200));
  EXPECT_TRUE(is_revoked(*session));
}

TEST_F(HeldLockTest, SessionLostByTheClock_IsLeftToExpire_WhileItsHolderRuns) {
  renewals.always = kStall;
  pass(seconds(60));
  EXPECT_FALSE(held->held());
  EXPECT_FALSE(is_revoked(held->session()));
}

TEST_F(HeldLockTest, ClosedClient_RevokesItsRefusedSession) {
  refuse_renewals();
  ASSERT_TRUE(pass_until([&] { return !held->held(); }, seconds(1)));
  EXPECT_FALSE(is_revoked(held->session()));
  const Session session = held->session();
  *held = Lock();
  destroy_client();
  settle();
  EXPECT_TRUE(is_revoked(session));
}

TEST_F(HeldLockTest, ClosedClient_LeavesARefusedSession_WhileItsLockIsInUse) {
  refuse_renewals();
  ASSERT_TRUE(pass_until([&] { return !held->held(); }, seconds(1)));
  destroy_client();
  settle();
  EXPECT_FALSE(is_revoked(held->session()));
}

TEST_F(HeldLockTest, ClosedClient_LeavesOnlySessionsWithALiveHoldToExpire) {
  const Session idle = perform(op::OpenSession{}).value();
  const Session done = perform(op::OpenSession{}).value();
  ASSERT_TRUE(lock("done", {.session = done}).ok());  // its release is not sent yet
  destroy_client();
  settle();
  for (const Session& session : {idle, done}) EXPECT_TRUE(is_revoked(session));
  pass(seconds(1));
  EXPECT_EQ(claims(), 1u);
  EXPECT_TRUE(pass_until([&] { return claims() == 0; }, seconds(3)));
}

TEST_F(HeldLockTest, OuterBreak_StaysVisible_WhileANestedLockIsKept) {
  const std::stop_token outer = held->stop_token();
  Lock inner = lock("inner", {.stop = outer}).value();
  break_lock(kL);
  ASSERT_TRUE(pass_until([&] { return outer.stop_requested(); }));
  pass(seconds(10));
  EXPECT_TRUE(inner.held());
  EXPECT_FALSE(inner.stop_token().stop_requested()) << "that would report a loss";
  EXPECT_EQ(lock("inner", {.stop = outer}).error().code, ErrorCode::kCancelled) << "a wait";
}

TEST_F(LockTest, Session_CanCampaignAgain_WhenProclaimNoticedTheBreak) {
  const auto session = perform(op::OpenSession{});
  ASSERT_TRUE(session.ok());
  auto first = perform(op::Campaign{"e", "me", {.session = *session}});
  ASSERT_TRUE(first.ok());
  break_lock(commands::election("e"));
  std::optional<Status> answer;
  first->async_proclaim("still me", into(answer));
  EXPECT_FALSE(wait(answer).ok());
  EXPECT_FALSE(first->held());
  const auto second = perform(op::Campaign{"e", "me", {.session = *session}});
  EXPECT_TRUE(second.ok()) << second.error().message;
}

TEST_F(LockTest, BrokenLock_IsNoticedAtOnce) {
  for (const milliseconds age : {milliseconds(0), milliseconds(300), milliseconds(5300)}) {
    auto held = lock("l");
    ASSERT_TRUE(held.ok());
    pass(age);
    break_lock(kL);
    ASSERT_TRUE(pass_until([&] { return held->stop_token().stop_requested(); }, milliseconds(110)));
  }
}

TEST_F(HeldLockTest, RevokedSession_LosesItsLock_AndTheNextLockUsesANewSession) {
  pass(milliseconds(300));
  end_session(held->session().id());
  ASSERT_TRUE(pass_until([&] { return !held->held(); }, milliseconds(10)));
  auto again = lock("l");
  ASSERT_TRUE(again.ok()) << again.error().message;
  EXPECT_NE(again->session().id(), held->session().id());
}

TEST_F(LockTest, Polls_DoNotSpin_AndNoticeABreak_WhenTheyAreAnsweredAtOnce) {
  Script& polls = cluster.on(capnp::typeId<schema::Lock::AwaitParams>());
  polls.always = Fault{.edit_request = [](Builder request) { request.clear("heldToken"); }};
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  pass(seconds(3));
  EXPECT_LE(polls.calls, 5u);
  break_lock(kL);
  ASSERT_TRUE(pass_until([&] { return held->stop_token().stop_requested(); }, milliseconds(1001)));
  EXPECT_FALSE(held->held());
  EXPECT_TRUE(held->session().alive());
}

TEST_F(LockTest, AcquireInDoubt_IsRolledBack) {
  ASSERT_TRUE(put("a", "1").ok());
  // The lock is granted, but the response is lost and there is no leader until the call times out.
  member(0).on(kWrite).next = {kApplyThenStall};
  std::optional<Result<Lock>> answer;
  client().async_lock("l", {.wait = milliseconds(0), .timeout = milliseconds(500)}, into(answer));
  settle();
  cluster.lose_quorum();
  member(0).cut();
  auto result = wait(answer);
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().outcome, Outcome::kUnknown);
  cluster.elect(1);
  ASSERT_TRUE(pass_until([&] { return claims() == 0; }, seconds(8)));
  EXPECT_TRUE(lock("l").ok());
}

TEST_F(HeldLockTest, ReleaseInDoubt_IsRetried) {
  cluster.lose_quorum();
  std::optional<Status> answer;
  held->async_release(into(answer));
  pass_until([&] { return answer.has_value(); });
  cluster.elect(1);
  ASSERT_TRUE(pass_until([&] { return claims() == 0; }, seconds(8)));
}

TEST_F(HeldLockTest, GuardedWrite_WithAnOldToken_IsRefused) {
  const Guard guard = held->guard();
  EXPECT_TRUE(put("a", "1", {.guard = guard}).ok());
  break_lock(kL);
  auto result = put("a", "2", {.guard = guard});
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, ErrorCode::kStaleToken);
}

TEST_F(LockTest, Guard_RejectsEveryWrite_WhenNoLockIsHeld) {
  auto released = lock("released");
  auto moved = lock("moved");
  auto lost = lock("lost");
  ASSERT_TRUE(released.ok() && moved.ok() && lost.ok());
  const Lock taken = std::move(*moved);
  std::optional<Status> answer;
  released->async_release(into(answer));
  ASSERT_TRUE(wait(answer).ok());
  break_lock(commands::lock("lost"));
  ASSERT_TRUE(pass_until([&] { return lost->stop_token().stop_requested(); }));
  EXPECT_TRUE(put("a", "1", {.guard = taken.guard()}).ok());

  const std::size_t writes = member(0).on(kWrite).calls;
  for (const Guard& guard : {Lock().guard(), Leadership().guard(), released->guard(),
                             moved->guard(), lost->guard(), Guard{.lock = {.name = "l"}}}) {
    SCOPED_TRACE(guard.lock.name);
    const auto refused = [](const auto& result) {
      return !result.ok() && result.error().code == ErrorCode::kStaleToken &&
             result.error().outcome == Outcome::kNotApplied;
    };
    EXPECT_TRUE(refused(put("a", "2", {.guard = guard})));
    EXPECT_TRUE(refused(perform(op::Delete{KeyRange::all(), {.guard = guard}})));
    EXPECT_TRUE(refused(perform(op::Cas{"a", Expect::value("1"), "2", {.guard = guard}})));
    EXPECT_TRUE(refused(perform(op::Transact{Txn(), {.guard = guard}})));
  }
  EXPECT_EQ(member(0).on(kWrite).calls, writes);
}

TEST_F(HeldLockTest, Guard_IsNeverDropped_WhenItIsUnsetOrMovedFrom) {
  const std::size_t writes = cluster.on(kWrite).calls;
  const auto refused = [](const auto& result) {
    return !result.ok() && result.error().code == ErrorCode::kInvalidArgument;
  };
  const Guard unset;
  EXPECT_TRUE(refused(put("a", "1", {.guard = unset})));
  EXPECT_TRUE(refused(perform(op::Delete{KeyRange::key("a"), {.guard = unset}})));
  EXPECT_TRUE(refused(perform(op::Cas{"a", Expect::absent(), "1", {.guard = unset}})));
  EXPECT_TRUE(refused(perform(op::Transact{Txn(), {.guard = unset}})));
  EXPECT_EQ(cluster.on(kWrite).calls, writes);

  std::vector<Guard> guards = {held->guard(), Guard::none()};
  const Guard taken = std::move(guards[0]);
  guards[1].lock = taken.lock;
  for (const Guard& guard : guards) EXPECT_FALSE(put("a", "1", {.guard = guard}).ok());
  EXPECT_TRUE(applied().empty());
  EXPECT_TRUE(put("a", "2", {.guard = Guard::none()}).ok());
  EXPECT_TRUE(put("a", "3", {.guard = {}}).ok());
}

TEST_F(LockTest, WaitingAcquire_SurvivesTheLossOfItsMember) {
  auto first = lock("l");
  ASSERT_TRUE(first.ok());
  std::optional<Result<Lock>> second;
  client().async_lock("l", {}, into(second));
  pass(milliseconds(100));
  member(0).up = false;
  member(0).cut();
  cluster.elect(1);
  pass(milliseconds(100));
  EXPECT_FALSE(second.has_value());
  std::optional<Status> released;
  first->async_release(into(released));
  ASSERT_TRUE(pass_until([&] { return second.has_value(); }, milliseconds(100)));
  EXPECT_TRUE(second->ok());
}

TEST_F(LockTest, Wait_IsCancelled_WhenStopIsRequested) {
  auto first = lock("l");
  ASSERT_TRUE(first.ok());
  std::stop_source stop;
  std::optional<Result<Lock>> second;
  client().async_lock("l", {.stop = stop.get_token()}, into(second));
  pass(seconds(5));
  EXPECT_FALSE(second.has_value());
  stop.request_stop();
  settle();
  ASSERT_TRUE(second.has_value());
  EXPECT_EQ(second->error().code, ErrorCode::kCancelled);
  EXPECT_EQ(claims(), 1u);
}

TEST_F(HeldLockTest, ClosedClient_LosesItsLocks) {
  const auto token = held->stop_token();
  destroy_client();
  EXPECT_TRUE(token.stop_requested());
  EXPECT_FALSE(held->held());
}

TEST_F(LockTest, EmptyHandles_HoldNothing) {
  Lock none;
  EXPECT_FALSE(none.held());
  EXPECT_TRUE(none.token().is_zero());
  EXPECT_FALSE(none.release().ok());
  EXPECT_FALSE(Session().alive());
}

TEST_F(LockTest, Observer_RetriesTheLeaderLookup_AfterItFailed) {
  auto observer = client().observe("e");
  std::optional<Result<std::optional<LeaderInfo>>> next;
  observer.async_next(into(next));
  auto first = wait(next);
  ASSERT_TRUE(first.ok()) << first.error().message;
  EXPECT_FALSE(first->has_value());
  next.reset();
  observer.async_next(into(next));
  Script& lookups = cluster.on(capnp::typeId<schema::Lock::ShowParams>());
  lookups.always = refuse(ErrorCode::kNoQuorum);
  cluster.write(commands::grant(7, {.ttl_ms = 60'000}));
  cluster.write(commands::acquire(commands::election("e"), 7));
  const auto failed = wait(next);
  ASSERT_FALSE(failed.ok());
  EXPECT_EQ(failed.error().code, ErrorCode::kNoQuorum);
  lookups.always.reset();
  next.reset();
  observer.async_next(into(next));
  const auto received = wait(next);
  ASSERT_TRUE(received.ok()) << received.error().message;
  ASSERT_TRUE(received->has_value());
  EXPECT_EQ((*received)->token, record(commands::election("e")).holders.at(0).token);
}

TEST_F(LockTest, Observer_CancelsAPendingNext_WhenDestroyed) {
  std::optional<Result<std::optional<LeaderInfo>>> next;
  {
    auto observer = client().observe("e");
    observer.async_next(into(next));
    ASSERT_TRUE(wait(next).ok());
    next.reset();
    observer.async_next(into(next));
    pass(seconds(1));
    ASSERT_FALSE(next.has_value());
  }
  settle();
  ASSERT_TRUE(next.has_value());
  EXPECT_EQ(next->error().code, ErrorCode::kCancelled);

  auto replaced = client().observe("e");
  next.reset();
  replaced.async_next(into(next));
  ASSERT_TRUE(wait(next).ok());
  next.reset();
  replaced.async_next(into(next));
  settle();
  replaced = client().observe("f");
  settle();
  ASSERT_TRUE(next.has_value());
  EXPECT_EQ(next->error().code, ErrorCode::kCancelled);
}

// ---- Outages

class OutageTest : public LockTest {
 protected:
  OutageTest() { options.session_ttl = seconds(10); }

  // Another client takes the lock "l", until end_session(kOther).
  static constexpr LeaseId kOther{7};
  void let_another_hold() {
    cluster.write(commands::grant(kOther.value(), {.ttl_ms = 600'000}));
    cluster.write(commands::acquire(kL, kOther.value()));
  }
  void start_waiting(LockOptions lock_options = {}) {
    client().async_lock("l", std::move(lock_options), into(waiter));
    pass(milliseconds(100));
  }
  void end_outage_after(Duration time) {
    pass(time);
    cluster.elect(1);
  }
  void hang_members(bool hang) {
    for (std::size_t i = 0; i < 3; ++i) member(i).stopped = hang;
  }
  void TearDown() override {
    destroy_client();
    settle();
  }

  std::optional<Result<Lock>> waiter;
};

TEST_F(OutageTest, Waiter_QueuesAgain_AndNotBehindItsDeadClaim) {
  // This lock keeps the lost session from being revoked.
  const auto other = lock("other", {.delay = seconds(60)});
  let_another_hold();
  start_waiting({.delay = seconds(60)});
  cluster.lose_quorum();
  end_outage_after(seconds(40));
  end_session(kOther);
  ASSERT_TRUE(pass_until([&] { return waiter.has_value(); }, seconds(2)));
  EXPECT_TRUE(waiter->ok()) << waiter->error().message;
}

TEST_F(OutageTest, Waiter_OutlastsAnOutage_ThatSwallowsItsFirstResponse) {
  ASSERT_TRUE(put("a", "1").ok());
  cluster.on(kWrite).next = {kApplyThenStall};
  start_waiting();
  cluster.lose_quorum();
  end_outage_after(seconds(12));
  EXPECT_TRUE(wait(waiter).ok());
}

TEST_F(OutageTest, Waiter_QueuesAgain_WhenItsSessionIsRevoked_AndWritesNothingWhileIdle) {
  let_another_hold();
  start_waiting();
  end_session(perform(op::DefaultSession{})->id());
  pass(seconds(1));
  const std::size_t writes = cluster.on(kWrite).calls;
  pass(seconds(10));
  EXPECT_EQ(cluster.on(kWrite).calls, writes);
  end_session(kOther);
  EXPECT_TRUE(wait(waiter).ok());
}

TEST_F(OutageTest, HolderAndWaiter_PollRarely_AndStillLeaveAHungMember) {
  Script& polls = cluster.on(capnp::typeId<schema::Lock::AwaitParams>());
  const auto held = lock("other");
  let_another_hold();
  start_waiting();
  pass(seconds(30));
  EXPECT_LE(polls.calls, 10u);
  // The next long polls get no response, and then neither do the renewals.
  member(0).on(capnp::typeId<schema::Lock::AwaitParams>()).always = kStall;
  pass(seconds(60));
  member(0).stopped = true;
  end_session(kOther);
  break_lock(commands::lock("other"));
  ASSERT_TRUE(pass_until([&] { return waiter.has_value() && !held->held(); }, seconds(6)));
  EXPECT_TRUE(waiter->ok());
}

TEST_F(OutageTest, WaitCallback_KeepsItsInterval_DuringALongWait) {
  const auto reports = std::make_shared<int>(0);
  let_another_hold();
  start_waiting({.on_wait = [reports](const std::string&) { ++*reports; }});
  pass(seconds(30));
  EXPECT_GE(*reports, 12);
  end_session(kOther);
  EXPECT_TRUE(wait(waiter).ok());
}

TEST_F(OutageTest, Grant_IsNotReturned_WhileTheRenewalIsOverdue) {
  let_another_hold();
  start_waiting();
  renewals.always = refuse(ErrorCode::kNoQuorum);
  pass(seconds(7));
  end_session(kOther);
  renewals.always.reset();
  const auto held = wait(waiter);
  ASSERT_TRUE(held.ok());
  EXPECT_GT(held->session().remaining(), seconds(5));
}

TEST_F(OutageTest, LimitOfAWait_IsKept_WhenMembersHang) {
  let_another_hold();
  start_waiting({.wait = seconds(1)});
  hang_members(true);
  ASSERT_TRUE(pass_until([&] { return waiter.has_value(); }, milliseconds(1500)));
  EXPECT_EQ(waiter->error().code, ErrorCode::kLockBusy);
  hang_members(false);
  EXPECT_TRUE(pass_until([&] { return claims() == 1; }, seconds(8)));
}

TEST_F(OutageTest, Grant_IsReleased_WhenItArrivesAfterACancellation) {
  ASSERT_TRUE(put("a", "1").ok());
  cluster.on(kWrite).next = {Fault{.response_delay = seconds(3)}};
  std::stop_source stop;
  start_waiting({.stop = stop.get_token()});
  stop.request_stop();
  ASSERT_TRUE(pass_until([&] { return waiter.has_value(); }, seconds(1)));
  EXPECT_EQ(waiter->error().code, ErrorCode::kCancelled);
  EXPECT_EQ(claims(), 1u);
  EXPECT_TRUE(pass_until([&] { return claims() == 0; }, seconds(3)));
}

TEST_F(OutageTest, ReleaseAndClose_ArriveAfterALongOutage_AndStartNoDelay) {
  const auto lost = lock("lost", {.delay = seconds(60)});
  auto released = lock("l", {.delay = seconds(60)});
  auto session = perform(op::OpenSession{});
  cluster.lose_quorum();
  released->async_release([](Status) {});
  session->async_close([](Status) {});
  end_outage_after(seconds(40));
  EXPECT_TRUE(lock("l", {.wait = seconds(2)}).ok());
  EXPECT_TRUE(pass_until([&] { return !cluster.state().lease(session->id()); }, seconds(2)));
  EXPECT_FALSE(lock("lost", {.wait = seconds(15)}).ok());
}

TEST_F(OutageTest, Close_Arrives_WhenTheClientIsDestroyedBeforeItsRetry) {
  auto session = perform(op::OpenSession{});
  cluster.on(kWrite).next = {refuse(ErrorCode::kNoQuorum)};
  bool completed = false;
  session->async_close([&](Status) { completed = true; });
  settle();
  destroy_client();
  EXPECT_TRUE(pass_until([&] { return !cluster.state().lease(session->id()); }, seconds(2)));
  EXPECT_TRUE(pass_until([&] { return completed; }));  // until then it keeps the engine alive
}

TEST_F(OutageTest, Renewals_UseASecondConnection_WhileALargeWriteIsInFlight) {
  const auto held = lock("l");
  cluster.on(kWrite).next = {Fault{.request_delay = seconds(10)}};
  EXPECT_TRUE(put("k", std::string(100'000, 'v'), {.timeout = seconds(20)}).ok());
  EXPECT_TRUE(held->held());
  EXPECT_EQ(member(0).connections, 2u);
}

}  // namespace
}  // namespace coord::scripted
