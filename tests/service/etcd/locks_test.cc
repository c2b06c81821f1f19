#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdLocks : public testing::Test {
 protected:
  static constexpr auto kLock = "/v3lockpb.Lock/Lock";
  static constexpr auto kCampaign = "/v3electionpb.Election/Campaign";
  static constexpr auto kProclaim = "/v3electionpb.Election/Proclaim";
  static constexpr auto kLeader = "/v3electionpb.Election/Leader";
  static constexpr auto kResign = "/v3electionpb.Election/Resign";
  using CallPtr = std::unique_ptr<TestCall>;
  using Names = std::vector<std::string>;

  EtcdLocks() {
    for (int id = 1; id <= 3; ++id) grant(id);
  }
  ~EtcdLocks() noexcept override {}

  void grant(std::int64_t id) {
    client.call<pb::Empty>("/etcdserverpb.Lease/LeaseGrant",
                           parse<pb::GrantRequest>(fmt::format("ID: {} TTL: 600", id)));
  }
  void revoke(std::int64_t id) {
    client.call<pb::Empty>("/etcdserverpb.Lease/LeaseRevoke",
                           parse<pb::LeaseRef>(fmt::format("ID: {}", id)));
  }
  static pb::LockRequest lock_of(std::int64_t lease) {
    return parse<pb::LockRequest>(fmt::format("name: 'l' lease: {}", lease));
  }
  static pb::CampaignRequest campaign_of(std::int64_t lease, const std::string& value) {
    return parse<pb::CampaignRequest>(fmt::format("name: 'l' lease: {} value: '{}'", lease, value));
  }
  CallPtr begin(TestClient& from, const char* path, const Message& request) {
    CallPtr call = from.open(path);
    call->write(request);
    call->half_close();
    settle();
    return call;
  }
  CallPtr wait_for_lock(std::int64_t lease) { return begin(client, kLock, lock_of(lease)); }
  pb::LockResponse lock(std::int64_t lease) {
    return client.call<pb::LockResponse>(kLock, lock_of(lease));
  }
  void unlock(const std::string& key) {
    client.call<pb::Done>("/v3lockpb.Lock/Unlock",
                          parse<pb::UnlockRequest>(fmt::format("key: '{}'", key)));
  }
  void settle() { cluster.run(milliseconds(30)); }
  // The keys of the queue, oldest first.
  Names queue() {
    const auto range = client.call<pb::RangeResponse>(
        "/etcdserverpb.KV/Range",
        parse<pb::RangeRequest>("key: 'l/' range_end: 'l0' sort_target: CREATE"));
    Names keys;
    for (const pb::KeyValue& kv : range.kvs()) keys.push_back(kv.key());
    return keys;
  }
  static pb::ProclaimRequest proclamation(const pb::Candidacy& candidacy,
                                          const std::string& value) {
    pb::ProclaimRequest request;
    *request.mutable_leader() = candidacy;
    request.set_value(value);
    return request;
  }
  void resign(const pb::Candidacy& candidacy) {
    pb::ResignRequest request;
    *request.mutable_leader() = candidacy;
    client.call<pb::Done>(kResign, request);
  }
  pb::Candidacy elect(std::int64_t lease, const std::string& value) {
    return client.call<pb::CampaignResponse>(kCampaign, campaign_of(lease, value)).leader();
  }
  static std::string observed(TestCall& stream, milliseconds patience = seconds(30)) {
    const auto response = stream.read<pb::LeaderResponse>(patience);
    return response ? response->kv().value() : "nothing";
  }

  TestCluster cluster{3};
  TestMember& leader = cluster.leader();
  TestMember& follower = cluster.follower();
  TestClient client{cluster, follower};
};

TEST_F(EtcdLocks, Lock_UsesEtcdsKeys_AndIsGrantedInOrder) {
  grant(-26);
  const pb::LockResponse held = lock(-26);
  EXPECT_EQ(held.key(), "l/-1a");
  EXPECT_EQ(held.header().revision(), leader.state().revision().value());
  const CallPtr second = wait_for_lock(2);
  const CallPtr third = wait_for_lock(1);
  EXPECT_FALSE(second->ended());
  unlock(held.key());
  EXPECT_EQ(second->read<pb::LockResponse>().value().key(), "l/2");
  settle();
  EXPECT_FALSE(third->ended());
  revoke(2);
  EXPECT_EQ(third->read<pb::LockResponse>().value().key(), "l/1");
}

TEST_F(EtcdLocks, FreeLock_CostsOneWriteEachWay_AndNoRead) {
  const auto count = [&](Operation kind) { return follower.api().requests.latency(kind).count; };
  const auto reads = count(Operation::kGet);
  // A neighbour of the queue is not in it.
  client.call<pb::Empty>("/etcdserverpb.KV/Put", parse<pb::PutRequest>("key: 'l0'"));
  for (const int lease : {1, 2}) {
    const pb::LockResponse held = lock(lease);
    EXPECT_EQ(held.header().member_id(), follower.id().value());
    unlock(held.key());
  }
  settle();
  EXPECT_EQ(count(Operation::kTxn), 2u);
  EXPECT_EQ(count(Operation::kDelete), 2u);
  EXPECT_EQ(count(Operation::kGet), reads);
}

TEST_F(EtcdLocks, Lock_WaitsForAKeyThatAClientPutByItself) {
  client.call<pb::Empty>("/etcdserverpb.KV/Put", parse<pb::PutRequest>("key: 'l/zz'"));
  const CallPtr waiter = wait_for_lock(1);
  EXPECT_FALSE(waiter->ended());
  unlock("l/zz");
  EXPECT_TRUE(waiter->finish().ok());
}

TEST_F(EtcdLocks, Lock_MakesALease_WhenItIsGivenNone) {
  const std::string key = lock(0).key();
  const auto lease = leader.state().lease(LeaseId(std::stoull(key.substr(2), nullptr, 16)));
  ASSERT_TRUE(lease);
  EXPECT_EQ(lease->ttl, seconds(60));
  EXPECT_EQ(client.error_of(kLock, lock_of(99)), kLeaseNotFound.text);
}

TEST_F(EtcdLocks, Waiter_GoesOnWaiting_WhenTheOneBeforeItLeaves) {
  lock(1);
  CallPtr second = wait_for_lock(2);
  const CallPtr third = wait_for_lock(3);
  second = nullptr;
  settle();
  EXPECT_EQ(queue(), (Names{"l/1", "l/3"}));
  EXPECT_FALSE(third->ended());
}

TEST_F(EtcdLocks, CancelledCall_LeavesNoKey_AtAnyStep) {
  lock(1);
  for (int steps = 0; steps < 15; ++steps) {
    CallPtr call = client.open(kLock);
    call->write(lock_of(2));
    cluster.run(milliseconds(steps));
    call = nullptr;
    settle();
    ASSERT_EQ(queue(), Names{"l/1"}) << steps;
  }
}

TEST_F(EtcdLocks, CancelledCall_NeverReleasesALockThatItsLeaseHolds) {
  lock(1);
  for (int steps = 0; steps < 15; ++steps) {
    CallPtr again = client.open(kLock);
    again->write(lock_of(1));
    cluster.run(milliseconds(steps));
    again = nullptr;
    settle();
    ASSERT_EQ(queue(), Names{"l/1"}) << steps;
  }
}

TEST_F(EtcdLocks, CancelledRetry_LeavesNoKey_AtAnyStep) {
  lock(1);
  for (int steps = 0; steps < 15; ++steps) {
    CallPtr first = wait_for_lock(2);
    CallPtr retry = client.open(kLock);
    retry->write(lock_of(2));
    cluster.run(milliseconds(steps));
    retry = nullptr;
    first = nullptr;
    settle();
    ASSERT_EQ(queue(), Names{"l/1"}) << steps;
  }
}

TEST_F(EtcdLocks, RepeatedCall_KeepsTheLock_WhenTheFirstIsCleanedUpLate) {
  lock(1);
  CallPtr first = wait_for_lock(2);
  cluster.isolate(follower.id());
  first = nullptr;
  TestClient elsewhere(cluster, leader);
  const CallPtr again = begin(elsewhere, kLock, lock_of(2));
  elsewhere.call<pb::Done>("/v3lockpb.Lock/Unlock", parse<pb::UnlockRequest>("key: 'l/1'"));
  EXPECT_TRUE(again->finish().ok());
  cluster.heal();
  cluster.run(seconds(1));
  EXPECT_EQ(queue(), Names{"l/2"});
}

TEST_F(EtcdLocks, CancelledWait_IsRemoved_WhenTheQuorumReturns) {
  lock(1);
  CallPtr waiter = wait_for_lock(2);
  cluster.isolate(follower.id());
  waiter = nullptr;
  cluster.run(seconds(5));
  cluster.heal();
  cluster.run(seconds(1));
  EXPECT_EQ(queue(), Names{"l/1"});
}

TEST_F(EtcdLocks, Waiter_Fails_AsSoonAsItsLeaseEnds) {
  lock(1);
  const CallPtr waiter = wait_for_lock(2);
  revoke(2);
  EXPECT_EQ(waiter->finish().message, "mutex: session is expired");
}

TEST_F(EtcdLocks, Waiter_DoesNotGetTheLock_WhenItsKeyOutlivesItsLease) {
  lock(1);
  const CallPtr waiter = wait_for_lock(2);
  client.call<pb::Empty>("/etcdserverpb.KV/Put", parse<pb::PutRequest>("key: 'l/2' lease: 3"));
  revoke(2);
  unlock("l/1");
  EXPECT_EQ(waiter->finish().message, "mutex: session is expired");
}

TEST_F(EtcdLocks, Waiter_KeepsItsPlace_WhileThereIsNoQuorum_UnlessItRequiresALeader) {
  lock(1);
  const CallPtr patient = wait_for_lock(2);
  client.requires_leader = true;
  const CallPtr impatient = wait_for_lock(3);
  client.requires_leader = false;
  cluster.isolate(follower.id());
  EXPECT_EQ(impatient->finish(), CallStatus(kNoLeader));
  cluster.run(seconds(1));
  cluster.heal();
  cluster.run(seconds(1));
  EXPECT_EQ(queue(), (Names{"l/1", "l/2"}));
  unlock("l/1");
  EXPECT_TRUE(patient->finish().ok());
}

TEST_F(EtcdLocks, Release_WakesOneWaiter_HoweverLongTheQueue) {
  lock(1);
  std::vector<CallPtr> waiters;
  for (int id = 100; id < 200; ++id) {
    grant(id);
    waiters.push_back(client.open(kLock));
    waiters.back()->write(lock_of(id));
  }
  settle();
  const auto requests = [&] {
    const RequestStats& stats = follower.api().requests;
    return stats.latency(Operation::kGet).count + stats.latency(Operation::kDelete).count;
  };
  const auto before = requests();
  unlock("l/1");
  EXPECT_TRUE(waiters[0]->finish().ok());
  settle();
  EXPECT_FALSE(waiters[1]->ended());
  EXPECT_GE(requests() - before, 2u);
  EXPECT_LE(requests() - before, 5u);
}

TEST_F(EtcdLocks, Election_PassesToTheNextCandidate_WhenTheLeaderResigns) {
  const auto name = parse<pb::LeaderRequest>("name: 'l'");
  EXPECT_EQ(client.error_of(kLeader, name), "election: no leader");
  const pb::Candidacy first = elect(1, "a");
  EXPECT_EQ(first.ShortDebugString(), fmt::format(R"(name: "l" key: "l/1" rev: {} lease: 1)",
                                                  leader.state().revision().value()));
  const CallPtr second = begin(client, kCampaign, campaign_of(2, "b"));
  EXPECT_EQ(client.error_of(kProclaim, proclamation(first, "a2")), "");
  const pb::KeyValue elected = client.call<pb::LeaderResponse>(kLeader, name).kv();
  EXPECT_EQ(elected.value(), "a2");
  EXPECT_EQ(elected.lease(), 1);
  EXPECT_EQ(elect(1, "a3").rev(), first.rev());
  EXPECT_FALSE(second->ended());
  resign(first);
  EXPECT_EQ(second->read<pb::CampaignResponse>().value().leader().key(), "l/2");
  EXPECT_EQ(client.call<pb::LeaderResponse>(kLeader, name).kv().value(), "b");
}

TEST_F(EtcdLocks, EarlierCandidacy_ChangesNothing) {
  pb::Candidacy earlier = elect(1, "a");
  resign(earlier);
  elect(1, "b");
  EXPECT_EQ(client.error_of(kProclaim, proclamation(earlier, "x")), "election: not leader");
  resign(earlier);
  earlier.set_key("l/9");
  earlier.set_rev(0);
  EXPECT_EQ(client.error_of(kProclaim, proclamation(earlier, "x")), "election: not leader");
  EXPECT_EQ(queue(), Names{"l/1"});
  for (const char* path : {kProclaim, kResign}) {
    EXPECT_EQ(client.error_of(path, pb::Empty()), "\"leader\" field must be provided");
  }
}

TEST_F(EtcdLocks, Observe_ReportsEachValueOfEachLeader_EvenToASlowClient) {
  const CallPtr stream =
      begin(client, "/v3electionpb.Election/Observe", parse<pb::LeaderRequest>("name: 'l'"));
  stream->set_stalled(true);
  const pb::Candidacy first = elect(1, "a");
  const CallPtr second = begin(client, kCampaign, campaign_of(2, "b"));
  const CallPtr third = begin(client, kCampaign, campaign_of(3, "c"));
  client.call<pb::Done>(kProclaim, proclamation(first, "a2"));
  resign(first);
  revoke(2);
  revoke(3);
  elect(1, "d");
  EXPECT_EQ(observed(*stream), "a");
  EXPECT_EQ(observed(*stream, milliseconds(30)), "nothing");
  stream->set_stalled(false);
  for (const char* value : {"a2", "b", "c", "d"}) EXPECT_EQ(observed(*stream), value);
}

TEST_F(EtcdLocks, Observe_RepeatsNothing_AfterALossOfQuorum) {
  const pb::Candidacy first = elect(1, "a");
  const CallPtr stream =
      begin(client, "/v3electionpb.Election/Observe", parse<pb::LeaderRequest>("name: 'l'"));
  EXPECT_EQ(observed(*stream), "a");
  cluster.isolate(follower.id());
  cluster.run(seconds(5));
  cluster.heal();
  EXPECT_EQ(observed(*stream, seconds(1)), "nothing");
  client.call<pb::Done>(kProclaim, proclamation(first, "b"));
  EXPECT_EQ(observed(*stream), "b");
}

}  // namespace
}  // namespace coord::service::etcd
