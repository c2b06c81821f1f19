// The guards that blocking holds, and the work of loops and jobs, imply for their thread.
#include <gtest/gtest.h>

#include <asio/use_future.hpp>
#include <functional>
#include <future>
#include <stop_token>
#include <thread>

#include "coord/client.h"
#include "tests/client/loopback_cluster.h"
#include "tests/eventually.h"

namespace coord::scripted {
namespace {

using test::eventually;

class ImpliedGuardTest : public ::testing::Test {
 protected:
  // Only the cluster then knows of a break.
  void hide_breaks() {
    members.with([](Cluster& cluster) {
      cluster.on(capnp::typeId<schema::Lock::AwaitParams>()).always = kStall;
    });
  }
  void take_away(const Guard& guard) {
    const Status broken = guard.shard ? other.group_break(guard.lock.name, *guard.shard,
                                                          guard.token, {.skip_delay = true})
                                      : other.lock_break_now(guard.lock, guard.token);
    EXPECT_TRUE(broken.ok()) << broken.error().message;
  }
  void lose(const Lock& lock) {
    take_away(lock.guard());
    EXPECT_TRUE(eventually([&] { return !lock.held(); }));
  }
  static bool is_stale(const auto& result) {
    return !result.ok() && result.error().code == ErrorCode::kStaleToken;
  }
  bool is_refused() { return is_stale(client.put("k", "late")); }
  bool writes() { return client.put("k", "v").ok(); }

  // Returns while the write is on its way, and slow enough for any later call to overtake it.
  std::future<Result<PutResult>> start_slow_write() {
    EXPECT_TRUE(writes());  // opens the session
    members.with([](Cluster& cluster) {
      cluster.on(kWrite).next = {Fault{.request_delay = milliseconds(300)}};
    });
    auto write = client.async_put("slow", "v", asio::use_future);
    EXPECT_TRUE(eventually([&] {
      bool arrived = false;
      members.with([&](Cluster& cluster) { arrived = cluster.on(kWrite).next.empty(); });
      return arrived;
    }));
    return write;
  }

  // Runs `work` once under each kind of hold that has work.
  void in_each_work(bool unguarded, const std::function<void(const Guard&)>& work) {
    std::stop_source stop;
    const auto once = [&](const auto& hold) {
      work(hold.guard());
      stop.request_stop();
      return Status();
    };
    (void)client.lead("e", "", once, {.stop = stop.get_token(), .unguarded = unguarded});
    ASSERT_TRUE(stop.stop_requested());
    stop = {};
    (void)client.join("g", "", once,
                      {.shards = 1, .stop = stop.get_token(), .unguarded = unguarded});
    ASSERT_TRUE(stop.stop_requested());
    stop = {};
    (void)client.run_once("j", once, {.id = "1", .unguarded = unguarded});
    ASSERT_TRUE(stop.stop_requested());
  }

  LoopbackCluster members;
  ClientOptions options{
      .endpoints = members.endpoints(), .timeout = seconds(30), .session_ttl = seconds(600)};
  Client client{options};
  Client other{options};
};

TEST_F(ImpliedGuardTest, EveryWriteToKeys_IsRefused_AfterALossThatTheHolderHasNotNoticed) {
  hide_breaks();
  Lock lock = client.lock("l").value();
  EXPECT_TRUE(writes());
  take_away(lock.guard());
  ASSERT_TRUE(lock.held());
  EXPECT_TRUE(is_refused());
  EXPECT_TRUE(is_stale(client.async_put("k", "late", asio::use_future).get()));
  EXPECT_TRUE(is_stale(client.del("k")));
  EXPECT_TRUE(is_stale(client.cas("k", Expect::value("v"), "late")));
  EXPECT_TRUE(is_stale(client.txn(Txn().otherwise(txn::increment("n")))));
  EXPECT_EQ(client.get("k")->value(), "v");

  EXPECT_TRUE(client.txn(Txn().then(txn::get("k"))).ok());
  EXPECT_TRUE(client.lease_grant(seconds(60)).ok());
  EXPECT_TRUE(client.put("report", "lost", {.guard = Guard::unguarded()}).ok());
  const Lock theirs = other.async_lock("m", asio::use_future).get().value();
  EXPECT_TRUE(client.put("k", "v", {.guard = theirs.guard()}).ok());
  EXPECT_TRUE(other.put("k", "v").ok());
  EXPECT_FALSE(lock.release().ok());
  EXPECT_TRUE(writes());
}

TEST_F(ImpliedGuardTest, SetOfLocksAndCampaign_GuardToo) {
  {
    const Lock both = client.lock_all({"a", "b"}).value();
    take_away(both.guard());
    EXPECT_TRUE(is_refused());
  }
  const Leadership leadership = client.campaign("e", "").value();
  EXPECT_TRUE(writes());
  take_away(leadership.guard());
  EXPECT_TRUE(is_refused());
}

TEST_F(ImpliedGuardTest, SharedAsynchronousAndUnguardedHolds_ImplyNothing) {
  const Lock holds[] = {client.lock("shared", {.mode = LockMode::kShared}).value(),
                        client.lock("permit", {.permits = 2}).value(),
                        client.lock("opted out", {.unguarded = true}).value(),
                        client.async_lock("asynchronous", asio::use_future).get().value()};
  for (const Lock& hold : holds) lose(hold);
  const Leadership leadership = client.campaign("e", "", {.unguarded = true}).value();
  take_away(leadership.guard());
  EXPECT_TRUE(writes());
}

TEST_F(ImpliedGuardTest, SharedLock_LeavesTheExclusiveOneAroundItInForce) {
  hide_breaks();
  const Lock outer = client.lock("outer").value();
  const Lock inner = client.lock("inner", {.mode = LockMode::kShared}).value();
  take_away(outer.guard());
  EXPECT_TRUE(is_refused());
}

TEST_F(ImpliedGuardTest, InnerLock_HidesNoLossOfTheOuterOne) {
  Lock outer = client.lock("outer").value();
  const Lock inner = client.lock("inner").value();
  lose(outer);
  EXPECT_TRUE(is_refused());
  outer = Lock();
  EXPECT_TRUE(writes());
  take_away(inner.guard());
  EXPECT_TRUE(is_refused());
}

TEST_F(ImpliedGuardTest, MovedLock_GuardsItsFirstThread_UntilTheOtherOneEndsIt) {
  for (const bool destroys : {false, true}) {
    Lock lock = client.lock("l").value();
    Lock moved = std::move(lock);
    lose(moved);
    EXPECT_TRUE(is_refused());
    std::jthread([&] {
      EXPECT_TRUE(writes());
      if (destroys) moved = Lock();
      EXPECT_FALSE(moved.release().ok());
    }).join();
    EXPECT_TRUE(writes());
  }
}

TEST_F(ImpliedGuardTest, LostLockThatIsNeverReleased_Guards_UntilItsThreadHasTheNameAgain) {
  const Lock lost = client.lock("l").value();
  lose(lost);
  std::jthread([&] {
    const Lock successor = client.lock("l").value();
    EXPECT_TRUE(writes());
  }).join();
  EXPECT_TRUE(is_refused());
  EXPECT_TRUE(client.lock("l").ok());
  EXPECT_TRUE(writes());
}

TEST_F(ImpliedGuardTest, ClosingTheSession_IsALoss_OnlyForOtherThreads) {
  Session own = client.open_session().value();
  const Lock first = client.lock("l", {.session = own}).value();
  auto write = start_slow_write();
  EXPECT_TRUE(own.close().ok());
  EXPECT_TRUE(write.get().ok());
  EXPECT_TRUE(writes());

  const Lock second = client.lock("l").value();
  std::jthread([&] { EXPECT_TRUE(second.session().close().ok()); }).join();
  EXPECT_TRUE(is_refused());
}

TEST_F(ImpliedGuardTest, UnawaitedWrite_Applies_BeforeTheReleaseOfALock) {
  Lock lock = client.lock("l").value();
  auto write = start_slow_write();
  EXPECT_TRUE(lock.release().ok());
  EXPECT_TRUE(write.get().ok());

  // Destroying it also closes its session.
  lock = client.lock("l", {.session = client.open_session().value()}).value();
  write = start_slow_write();
  lock = Lock();
  const Lock next = other.lock("l").value();
  EXPECT_LT(write.get().value().revision.value(), next.token().value());
}

TEST_F(ImpliedGuardTest, UnawaitedWrite_Applies_BeforeTheEndOfEachWork) {
  std::vector<std::future<Result<PutResult>>> started;
  in_each_work(false, [&](const Guard&) { started.push_back(start_slow_write()); });
  for (auto& write : started) EXPECT_TRUE(write.get().ok());
}

TEST_F(ImpliedGuardTest, Writes_NeverFail_WhileAnotherThreadReleases) {
  for (int round = 0; round < 30; ++round) {
    Lock lock = client.lock("l").value();
    const auto released = std::async([&] { return lock.release(); });
    std::vector<std::future<Result<PutResult>>> started;
    for (int i = 0; i < 50; ++i) started.push_back(client.async_put("k", "v", asio::use_future));
    for (auto& write : started) ASSERT_TRUE(write.get().ok());
  }
}

TEST_F(ImpliedGuardTest, Work_GuardsItsOwnThread_AndOnlyWhileItRuns) {
  in_each_work(false, [&](const Guard& guard) {
    EXPECT_TRUE(writes());
    take_away(guard);
    EXPECT_TRUE(is_refused()) << guard.lock.name;
    std::jthread([&] { EXPECT_TRUE(writes()) << "a pool that the work has started"; }).join();
  });
  EXPECT_TRUE(writes());
}

TEST_F(ImpliedGuardTest, UnguardedWork_WritesAfterItsLoss) {
  in_each_work(true, [&](const Guard& guard) {
    take_away(guard);
    EXPECT_TRUE(writes()) << guard.lock.name;
  });
}

}  // namespace
}  // namespace coord::scripted
