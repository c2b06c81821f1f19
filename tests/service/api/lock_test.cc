// Waiting for locks, leader-only lease calls, and the member list and health.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string_view>
#include <vector>

#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

class LockCalls : public testing::Test {
 protected:
  void grant(std::uint64_t lease, std::uint64_t ttl_ms = 60'000) {
    cluster_.wait(
        send_writes(cluster_.leader().kv(), {commands::grant(lease, {.ttl_ms = ttl_ms})}));
  }
  void acquire(std::uint64_t lease) {
    cluster_.wait(
        send_writes(cluster_.leader().kv(), {commands::acquire(commands::lock("l"), lease)}));
  }
  void release(std::uint64_t lease) {
    cluster_.wait(
        send_writes(cluster_.leader().kv(), {commands::release(commands::lock("l"), lease)}));
  }
  auto await(TestMember& member, std::uint64_t lease, std::uint32_t deadline_ms = 10'000) {
    auto request = member.lock().awaitRequest();
    request.initLock().setName(bytes("l"));
    request.setLease(lease);
    request.setDeadlineMs(deadline_ms);
    return request.send();
  }

  auto write(const commands::WriteFill& fill) {
    return cluster_.wait(send_writes(cluster_.follower().kv(), {fill}));
  }
  std::uint64_t lost_at(std::uint64_t lease) {
    auto request = cluster_.follower().lease().renewRequest();
    request.setIds({lease});
    return cluster_.wait(request.send()).getResults()[0].getLostAt();
  }

  TestCluster cluster_{3};
};

TEST_F(LockCalls, Waiters_AreAnsweredInQueueOrder_OnAnyMember) {
  for (const std::uint64_t lease : {1u, 2u, 3u}) grant(lease);
  for (const std::uint64_t lease : {1u, 2u, 3u}) acquire(lease);
  auto second = await(cluster_.follower(), 2);
  auto third = await(cluster_.leader(), 3);
  const auto first = cluster_.wait(await(cluster_.follower(), 1));
  ASSERT_TRUE(first.getResult().isGranted());
  release(1);
  const auto granted = cluster_.wait(kj::mv(second));
  ASSERT_TRUE(granted.getResult().isGranted());
  EXPECT_GT(granted.getResult().getGranted(), first.getResult().getGranted());
  EXPECT_FALSE(third.poll(cluster_.scope()));
  release(2);
  EXPECT_TRUE(cluster_.wait(kj::mv(third)).getResult().isGranted());
}

TEST(LockWaits, Leaked_GiveWay_ToAnotherConnection) {
  TestCluster cluster(1, {.waiting_calls_max = 20});
  const auto clients = std::make_shared<PoolHolder>();
  TestClient leaky(cluster, cluster.leader(), {.holder = clients->add_connection({})});
  TestClient quiet(cluster, cluster.leader(), {.holder = clients->add_connection({})});
  ASSERT_EQ(leaky.log_in(), "ok");
  ASSERT_EQ(quiet.log_in(), "ok");
  for (const std::uint64_t lease : {1u, 2u, 3u}) {
    quiet.write(commands::grant(lease, {.ttl_ms = 60'000}));
    quiet.write(commands::acquire(commands::lock("l"), lease));
  }
  const auto await = [&](TestClient& client, std::uint64_t lease) {
    auto request = client.services().getLock().awaitRequest();
    request.initLock().setName(bytes("l"));
    request.setLease(lease);
    auto waiting = request.send();
    cluster.run(milliseconds(10));
    return waiting;
  };
  std::vector<capnp::RemotePromise<schema::Lock::AwaitResults>> leaked;
  while (leaked.size() < 20) leaked.push_back(await(leaky, 3));
  EXPECT_EQ(verdict_of_call(cluster.wait(await(leaky, 3))), "overloaded");
  auto waiting = await(quiet, 2);
  EXPECT_EQ(verdict_of_call(cluster.wait(kj::mv(leaked.back()))), "overloaded");
  quiet.write(commands::release(commands::lock("l"), 1));
  EXPECT_TRUE(cluster.wait(kj::mv(waiting)).getResult().isGranted());
}

TEST_F(LockCalls, Waiter_IsStillQueued_AfterItsDeadline) {
  for (const std::uint64_t lease : {1u, 2u}) grant(lease);
  for (const std::uint64_t lease : {1u, 2u}) acquire(lease);
  const auto response = cluster_.wait(await(cluster_.follower(), 2, 100));
  EXPECT_TRUE(response.getResult().isQueued());
}

TEST_F(LockCalls, Holder_IsAnswered_WhenItLosesTheLock) {
  grant(1);
  acquire(1);
  auto request = cluster_.follower().lock().awaitRequest();
  request.initLock().setName(bytes("l"));
  request.setLease(1);
  request.setHeldToken(cluster_.wait(await(cluster_.leader(), 1)).getResult().getGranted());
  auto holding = request.send();
  cluster_.run(seconds(1));
  EXPECT_FALSE(holding.poll(cluster_.scope()));
  release(1);
  cluster_.run(milliseconds(200));
  ASSERT_TRUE(holding.poll(cluster_.scope()));
  EXPECT_TRUE(cluster_.wait(kj::mv(holding)).getResult().isAbsent());
}

TEST_F(LockCalls, Waiter_IsAnswered_WhenItLeavesTheQueue) {
  for (const std::uint64_t lease : {1u, 2u}) grant(lease);
  for (const std::uint64_t lease : {1u, 2u}) acquire(lease);
  auto waiting = await(cluster_.follower(), 2);
  cluster_.run(milliseconds(5));
  cluster_.wait(send_writes(cluster_.leader().kv(), {commands::revoke(2)}));
  EXPECT_TRUE(cluster_.wait(kj::mv(waiting)).getResult().isAbsent());
  EXPECT_TRUE(cluster_.wait(await(cluster_.leader(), 99)).getResult().isAbsent());
}

TEST_F(LockCalls, Show_ListsHoldersAndWaiters) {
  auto nothing = cluster_.follower().lock().showRequest();
  nothing.initLock().setName(bytes("l"));
  EXPECT_EQ(static_cast<ErrorCode>(cluster_.wait(nothing.send()).getFailure().getCode()),
            ErrorCode::kLockNotFound);
  for (const std::uint64_t lease : {1u, 2u}) grant(lease);
  for (const std::uint64_t lease : {1u, 2u}) acquire(lease);
  auto request = cluster_.follower().lock().showRequest();
  request.initLock().setName(bytes("l"));
  const auto response = cluster_.wait(request.send());
  ASSERT_EQ(response.getInfo().getHolders().size(), 1u);
  EXPECT_EQ(response.getInfo().getHolders()[0].getLease(), 1u);
  ASSERT_EQ(response.getInfo().getWaiters().size(), 1u);
  EXPECT_EQ(response.getInfo().getWaiters()[0].getLease(), 2u);
  const auto listed = cluster_.wait(cluster_.follower().lock().listRequest().send());
  EXPECT_EQ(listed.getLocks().size(), 1u);
}

TEST_F(LockCalls, Lock_GoesToTheNextWaiter_WhenTheLeaseExpires) {
  grant(1, 500);
  grant(2);
  for (const std::uint64_t lease : {1u, 2u}) acquire(lease);
  EXPECT_TRUE(cluster_.wait(await(cluster_.follower(), 2)).getResult().isGranted());
}

TEST_F(LockCalls, Lease_IsKept_WhenRenewedThroughAFollower) {
  grant(1, 1000);
  for (int i = 0; i < 5; ++i) {
    cluster_.run(milliseconds(600));
    auto request = cluster_.follower().lease().renewRequest();
    request.setIds({1, 77});
    const auto response = cluster_.wait(request.send());
    ASSERT_FALSE(response.hasFailure());
    EXPECT_EQ(response.getResults()[0].getTtlMs(), 1000u);
    EXPECT_EQ(static_cast<ErrorCode>(response.getResults()[1].getFailure().getCode()),
              ErrorCode::kLeaseNotFound);
  }
  auto request = cluster_.follower().lease().getRequest();
  request.setId(1);
  const auto info = cluster_.wait(request.send());
  ASSERT_FALSE(info.hasFailure());
  EXPECT_GT(info.getInfo().getRemainingMs(), 0u);
  EXPECT_LE(info.getInfo().getRemainingMs(), 1300u);
  const auto listed = cluster_.wait(cluster_.follower().lease().listRequest().send());
  EXPECT_EQ(listed.getLeases().size(), 1u);
}

// Each lock as "NAME: 1 shared | 2 exclusive of 7", where 7 counts the waiters.
std::string describe_blockers(capnp::List<schema::LockInfo>::Reader locks) {
  std::string text;
  for (const auto lock : locks) {
    const auto add = [&](auto claims) {
      for (const auto claim : claims) {
        text += fmt::format(" {} {}", claim.getLease(), kj::str(claim.getMode()).cStr());
      }
    };
    text += fmt::format("{}:", view(lock.getLock().getName()));
    add(lock.getHolders());
    text += " |";
    add(lock.getWaiters());
    text += fmt::format(" of {}", lock.getWaiterCount());
  }
  return text;
}

TEST_F(LockCalls, RefusedOrWaitingRequest_NamesTheHoldersAndThoseAhead) {
  namespace c = commands;
  for (std::uint64_t lease = 1; lease <= 9; ++lease) grant(lease);
  write(c::acquire(c::lock("l"), 1, {.shared = true}));
  acquire(2);
  const auto queued =
      write(c::with_terms({.others = {"l"}}, c::acquire(c::lock("a"), 3, {.shared = true})));
  const std::string expected = "l: 1 shared | 2 exclusive of 1";
  EXPECT_EQ(describe_blockers(queued.getResults()[0].getBlockedBy()), expected);
  for (std::uint64_t lease = 4; lease <= 8; ++lease) acquire(lease);
  const auto waited = cluster_.wait(await(cluster_.follower(), 3, 100));
  EXPECT_EQ(describe_blockers(waited.getBlockedBy()), expected);
  const auto refused = write(c::acquire(c::lock("l"), 9, {.wait = false}));
  EXPECT_EQ(describe_blockers(refused.getResults()[0].getBlockedBy()),
            "l: 1 shared | 2 exclusive 3 shared 4 exclusive 5 exclusive 6 exclusive of 7");
  auto get = cluster_.follower().lease().getRequest();
  get.setId(3);
  EXPECT_EQ(cluster_.wait(get.send()).getInfo().getWaitsFor().size(), 2u);
}

TEST_F(LockCalls, Delay_IsNeitherCutShortNorRestarted_ByAFailover) {
  grant(1, 500);
  grant(2);
  write(commands::with_terms({.delay_ms = 4000}, commands::acquire(commands::lock("l"), 1)));
  acquire(2);
  cluster_.run(milliseconds(3500));
  cluster_.isolate(cluster_.leader().id());
  TestMember& leader = cluster_.leader();
  const Instant elected = cluster_.now();
  ASSERT_TRUE(cluster_.wait(await(leader, 2)).getResult().isGranted());
  EXPECT_NEAR(static_cast<double>((cluster_.now() - elected) / milliseconds(1)), 1250, 300);
}

TEST_F(LockCalls, Renewal_ReportsABreak_UnderTheNextLeaderToo) {
  grant(1);
  acquire(1);
  const auto token = cluster_.wait(await(cluster_.leader(), 1)).getResult().getGranted();
  EXPECT_EQ(lost_at(1), 0u);
  write(commands::break_hold(commands::lock("l"), token));
  ASSERT_TRUE(cluster_.leader().node().transfer_leadership({}).ok());
  cluster_.run(milliseconds(50));
  EXPECT_EQ(lost_at(1), token + 1);
}

TEST(LockRights, WaitingSet_RevealsNothingOfANameThatItsUserMayNotSee) {
  namespace c = commands;
  SecuredCluster secured(1);
  TestClient worker = secured.connect(secured.leader, "worker");
  secured.root.write_all({c::grant(1, {.ttl_ms = 60'000}), c::acquire(c::lock("secret"), 1)});
  worker.write(c::grant(2, {.ttl_ms = 60'000, .session = true}));
  const auto set =
      c::in_session(2, 1, c::with_terms({.others = {"secret"}}, c::acquire(c::lock("app/l"), 2)));
  ASSERT_EQ(worker.write(set), "ok");
  secured.enable();
  const auto retried = secured.cluster.wait(send_writes(worker.services().getKv(), {set}));
  ASSERT_TRUE(retried.getResults()[0].isLockAcquire());
  EXPECT_EQ(retried.getResults()[0].getBlockedBy().size(), 0u);
  auto await = worker.services().getLock().awaitRequest();
  await.initLock().setName(bytes("app/l"));
  await.setLease(2);
  await.setDeadlineMs(50);
  const auto awaited = secured.cluster.wait(await.send());
  ASSERT_TRUE(awaited.getResult().isQueued());
  EXPECT_EQ(awaited.getBlockedBy().size(), 0u);
  auto get = worker.services().getLease().getRequest();
  get.setId(2);
  EXPECT_EQ(secured.cluster.wait(get.send()).getInfo().getWaitsFor().size(), 1u);
}

TEST(Members, List_NamesAllMembers_OnAnyMember) {
  TestCluster cluster(3);
  TestMember& follower = cluster.follower();
  MemberRecord self;
  self.id = follower.id();
  self.name = "n";
  self.client_address = "127.0.0.1:1";
  EXPECT_TRUE(cluster.wait(follower.api().publish_self(self)).ok());
  cluster.run(milliseconds(200));
  const auto response = cluster.wait(cluster.leader().cluster().membersRequest().send());
  ASSERT_EQ(response.getMembers().size(), 3u);
  EXPECT_EQ(response.getLeader(), cluster.leader().id().value());
  const auto published = response.getMembers()[static_cast<unsigned>(self.id.value() - 1)];
  EXPECT_EQ(std::string_view(published.getClientAddress().cStr()), "127.0.0.1:1");
  // A follower's errors include the leader's address once that is known.
  const auto status = cluster.wait(follower.cluster().statusRequest().send());
  EXPECT_EQ(status.getStatus().getRole(), schema::Role::FOLLOWER);
  EXPECT_EQ(status.getStatus().getLeader(), cluster.leader().id().value());
}

TEST(Health, Member_IsUnhealthyWithAReason_WithoutQuorum) {
  TestCluster cluster(3);
  TestMember& follower = cluster.follower();
  const auto ask = [&] {
    auto request = follower.cluster().healthRequest();
    request.setLinearizable(true);
    request.setDeadlineMs(300);
    return cluster.wait(request.send());
  };
  EXPECT_TRUE(ask().getHealthy());
  cluster.isolate(follower.id());
  cluster.run(seconds(2));
  const auto ill = ask();
  EXPECT_FALSE(ill.getHealthy());
  EXPECT_GT(ill.getReason().size(), 0u);
}

}  // namespace
}  // namespace coord::service
