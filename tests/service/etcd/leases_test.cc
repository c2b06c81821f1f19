#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

#include "service/api/codec.h"
#include "service/state/limits.h"
#include "tests/service/api/secured.h"
#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdLeases : public testing::Test {
 protected:
  static constexpr auto kGrant = "/etcdserverpb.Lease/LeaseGrant";
  static constexpr auto kRevoke = "/etcdserverpb.Lease/LeaseRevoke";
  static constexpr auto kKeepAlive = "/etcdserverpb.Lease/LeaseKeepAlive";

  ~EtcdLeases() noexcept override {}

  static pb::LeaseRef lease(std::int64_t id) {
    pb::LeaseRef request;
    request.set_id(id);
    return request;
  }
  static pb::GrantRequest terms(std::int64_t id, std::int64_t ttl) {
    return parse<pb::GrantRequest>(fmt::format("ID: {} TTL: {}", id, ttl));
  }
  pb::LeaseResponse grant(std::int64_t id, std::int64_t ttl) {
    return client.call<pb::LeaseResponse>(kGrant, terms(id, ttl));
  }
  pb::TimeToLiveResponse time_to_live(const std::string& request) {
    return client.call<pb::TimeToLiveResponse>("/etcdserverpb.Lease/LeaseTimeToLive",
                                               parse<pb::TimeToLiveRequest>(request));
  }
  std::vector<std::int64_t> list() {
    const auto response =
        client.call<pb::LeasesResponse>("/etcdserverpb.Lease/LeaseLeases", pb::Empty());
    std::vector<std::int64_t> ids;
    for (const pb::LeaseRef& listed : response.leases()) ids.push_back(listed.id());
    return ids;
  }
  // "ID:TTL" of the stream's next answer.
  static std::string next(TestCall& stream, milliseconds patience = seconds(30)) {
    const auto answer = stream.read<pb::LeaseResponse>(patience);
    return answer ? fmt::format("{}:{}", answer->id(), answer->ttl()) : "none";
  }

  // As a native client: `fill(write, n)` for each n from 1 to `count`.
  template <class Fill>
  void write_natively(unsigned count, Fill fill) {
    for (unsigned done = 0; done < count;) {
      auto request = leader.kv().writeRequest();
      for (auto write : request.initWrites(std::min(count - done, 250u))) fill(write, ++done);
      const auto reply = cluster.wait(request.send());
      ASSERT_FALSE(reply.hasFailure());
      for (const auto result : reply.getResults()) ASSERT_FALSE(result.isFailure());
    }
  }
  static std::string key(unsigned number, std::size_t size) {
    return fmt::format("{:0{}}", number, size);
  }
  void attach_keys(std::uint64_t id, unsigned count, std::size_t key_size = 6) {
    write_natively(count, [&](schema::Write::Builder write, unsigned number) {
      fill_put(write, key(number, key_size), "");
      write.getPut().setLease(id);
    });
  }
  void grant_natively(unsigned count, std::uint64_t ttl_ms) {
    write_natively(
        count, [&](schema::Write::Builder write, unsigned id) { fill_grant(write, id, ttl_ms); });
  }

  TestCluster cluster{3};
  TestMember& leader = cluster.leader();
  TestMember& follower = cluster.follower();
  TestClient client{cluster, follower};
};

TEST_F(EtcdLeases, Grant_ChoosesAPositiveId_AndNamesTheCalledMember) {
  const pb::LeaseResponse granted = grant(0, 60);
  EXPECT_GT(granted.id(), 0);
  EXPECT_EQ(granted.ttl(), 60);
  EXPECT_EQ(granted.header().member_id(), follower.id().value());
  EXPECT_EQ(granted.header().revision(), leader.state().revision().value());
}

TEST_F(EtcdLeases, Grant_Fails_WhenTheIdIsTaken) {
  grant(7, 60);
  EXPECT_EQ(client.error_of(kGrant, terms(7, 60)), "etcdserver: lease already exists");
}

TEST_F(EtcdLeases, Grant_ClampsTheTtl_AndReportsWhatItGranted) {
  for (const std::int64_t ttl : {INT64_MIN, -1L, 0L, 1L, 2L}) EXPECT_EQ(grant(0, ttl).ttl(), 2);
  EXPECT_EQ(grant(1, 9'000'000'000).ttl(), 366 * 24 * 3600);
  EXPECT_EQ(time_to_live("ID: 1").grantedttl(), 366 * 24 * 3600);
  EXPECT_EQ(client.error_of(kGrant, terms(2, 9'000'000'001)), "etcdserver: too large lease TTL");
}

TEST_F(EtcdLeases, NegativeId_WorksInEveryCall) {
  for (const std::int64_t id : {-1L, INT64_MIN}) {
    EXPECT_EQ(grant(id, 60).id(), id);
    EXPECT_EQ(time_to_live(fmt::format("ID: {}", id)).grantedttl(), 60);
    EXPECT_EQ(list(), std::vector{id});
    EXPECT_EQ(client.call<pb::LeaseResponse>(kKeepAlive, lease(id)).ttl(), 60);
    EXPECT_EQ(client.error_of(kRevoke, lease(id)), "");
  }
}

TEST_F(EtcdLeases, Revoke_Fails_WhenTheLeaseIsUnknown) {
  EXPECT_EQ(client.error_of(kRevoke, lease(7)), kLeaseNotFound.text);
  EXPECT_EQ(client.error_of(kRevoke, lease(0)), kLeaseNotFound.text);
}

TEST_F(EtcdLeases, TimeToLive_RoundsDown_UntilTheLeaseExpires) {
  grant(1, 3);
  EXPECT_EQ(time_to_live("ID: 1").ttl(), 2);
  cluster.run(milliseconds(2500));
  EXPECT_EQ(time_to_live("ID: 1").ttl(), 0);
  cluster.run(milliseconds(600));
  pb::TimeToLiveResponse expired = time_to_live("ID: 1 keys: true");
  EXPECT_EQ(expired.header().member_id(), follower.id().value());
  expired.clear_header();
  EXPECT_EQ(expired.ShortDebugString(), "ID: 1 TTL: -1");
}

TEST_F(EtcdLeases, NativeLeaseOfUnderASecond_HasTtlOne) {
  grant_natively(1, 500);
  EXPECT_EQ(time_to_live("ID: 1").ttl(), 1);
  EXPECT_EQ(time_to_live("ID: 1").grantedttl(), 1);
  EXPECT_EQ(client.call<pb::LeaseResponse>(kKeepAlive, lease(1)).ttl(), 1);
}

TEST_F(EtcdLeases, TimeToLive_ListsAllKeys_WhenTheyExceedAResponse) {
  grant(1, 60);
  attach_keys(1, 600, 4000);
  EXPECT_EQ(time_to_live("ID: 1").keys_size(), 0);
  const auto response = time_to_live("ID: 1 keys: true");
  ASSERT_EQ(response.keys_size(), 600);
  EXPECT_EQ(response.keys(599), key(600, 4000));
}

TEST_F(EtcdLeases, LeaseWithVeryManyKeys_IsListedAndRevokedWhole) {
  constexpr unsigned kKeys = limits::kWriteKeysMax + 1;
  grant(1, 60);
  attach_keys(1, kKeys);
  const auto response = time_to_live("ID: 1 keys: true");
  ASSERT_EQ(response.keys_size(), kKeys);
  for (unsigned i = 0; i < kKeys; ++i) ASSERT_EQ(response.keys(static_cast<int>(i)), key(i + 1, 6));
  const auto revoked = client.call<pb::Done>(kRevoke, lease(1));
  EXPECT_EQ(revoked.header().revision(), leader.state().revision().value());
  EXPECT_TRUE(leader.state().lease_keys(LeaseId(1)).empty());
}

TEST_F(EtcdLeases, Leases_AreAllListed_InOrderOfExpiry) {
  grant_natively(2100, 60'000);
  grant(5000, 10);
  grant(4000, 100);
  const std::vector<std::int64_t> ids = list();
  ASSERT_EQ(ids.size(), 2102u);
  EXPECT_EQ(ids.front(), 5000);
  EXPECT_EQ(ids.back(), 4000);
}

TEST_F(EtcdLeases, KeepAlive_AnswersInOrder_WithTtlZeroForUnknownLeases) {
  grant(1, 10);
  grant(2, 20);
  const auto stream = client.open(kKeepAlive);
  for (const std::int64_t id : {2, 9, 1, 0, 2}) stream->write(lease(id));
  stream->half_close();
  for (const char* answer : {"2:20", "9:0", "1:10", "0:0", "2:20"})
    EXPECT_EQ(next(*stream), answer);
  EXPECT_TRUE(stream->finish().ok());
}

TEST_F(EtcdLeases, KeepAlive_ExtendsTheLease) {
  grant(1, 2);
  const auto stream = client.open(kKeepAlive);
  for (int i = 0; i < 3; ++i) {
    cluster.run(seconds(1));
    stream->write(lease(1));
    EXPECT_EQ(next(*stream), "1:2");
  }
}

TEST_F(EtcdLeases, KeepAlive_TakesOnlyACommit_EveryTime) {
  grant(1, 60);
  for (int i = 0; i < 20; ++i) {
    const Instant start = cluster.now();
    EXPECT_EQ(client.call<pb::LeaseResponse>(kKeepAlive, lease(1)).ttl(), 60);
    EXPECT_LT(cluster.now() - start, milliseconds(10));
  }
}

TEST_F(EtcdLeases, KeepAlive_RenewsThousandsOfLeases_InAFewEntries) {
  grant_natively(3000, 60'000);
  const Index before = leader.node().applied();
  const auto stream = client.open(kKeepAlive);
  for (int id = 1; id <= 3000; ++id) stream->write(lease(id));
  for (int id = 1; id <= 3000; ++id) ASSERT_EQ(next(*stream), fmt::format("{}:60", id));
  EXPECT_LE(leader.node().applied().value() - before.value(), 4u);
}

TEST_F(EtcdLeases, KeepAlive_SharesAnEntry_OnlyWhenItsStreamFollowsATimer) {
  grant(1, 600);
  std::vector<decltype(client.open(kKeepAlive))> streams;
  while (streams.size() < 8) {
    streams.push_back(client.open(kKeepAlive));
    for (int i = 0; i < 2; ++i) {
      streams.back()->write(lease(1));
      ASSERT_EQ(next(*streams.back(), milliseconds(50)), "1:600");
    }
  }
  cluster.run(milliseconds(500));
  const Index before = leader.node().applied();
  for (const auto& stream : streams) {
    stream->write(lease(1));
    cluster.run(milliseconds(10));
  }
  for (const auto& stream : streams) EXPECT_EQ(next(*stream), "1:600");
  EXPECT_LE(leader.node().applied().value() - before.value(), 2u) << "one renewal, and the clock";
}

TEST_F(EtcdLeases, KeepAlive_AnswersNoMore_WhileItsClientDoesNotRead) {
  grant(1, 60);
  const auto stream = client.open(kKeepAlive);
  stream->set_stalled(true);
  stream->write(lease(1));
  EXPECT_EQ(next(*stream), "1:60");
  stream->write(lease(1));
  EXPECT_EQ(next(*stream, milliseconds(300)), "none");
  stream->set_stalled(false);
  EXPECT_EQ(next(*stream), "1:60");
}

TEST_F(EtcdLeases, KeepAlive_ContinuesOnTheSameStream_WhenTheLeaderDies) {
  grant(1, 5);
  const auto stream = client.open(kKeepAlive);
  stream->write(lease(1));
  cluster.step();
  cluster.isolate(leader.id());
  EXPECT_EQ(next(*stream, seconds(3)), "1:4") << "it has waited for the election";
  EXPECT_FALSE(stream->ended());
}

TEST_F(EtcdLeases, KeepAlive_IsNotRepeated_ToASlowLeader) {
  grant(1, 600);
  cluster.run(seconds(15));  // too long for an early answer
  const auto hold_disks = [&](bool held) {
    for (std::size_t i = 1; i <= 3; ++i) {
      cluster.member(i).log().held = held && MemberId(i) != leader.id();
    }
  };
  const Index before = leader.node().applied();
  hold_disks(true);
  const auto stream = client.open(kKeepAlive);
  stream->write(lease(1));
  EXPECT_EQ(next(*stream, seconds(3)), "none");
  hold_disks(false);
  EXPECT_EQ(next(*stream), "1:596");
  cluster.run(milliseconds(20));
  EXPECT_LE(leader.node().applied().value() - before.value(), 3u) << "one renewal, and the clock";
}

TEST_F(EtcdLeases, KeepAlive_InAStall_AnswersAShortLeaseBeforeALongOne) {
  grant(1, 60);
  cluster.run(seconds(20));
  grant(2, 5);
  cluster.stall_disks();
  const auto stream = client.open(kKeepAlive);
  for (const std::int64_t id : {1, 2}) stream->write(lease(id));
  EXPECT_EQ(next(*stream, seconds(1)), "2:4") << "in the same call, after a tenth of its TTL";
  stream->write(lease(2));
  stream->half_close();
  EXPECT_EQ(next(*stream, seconds(1)), "2:5") << "in a later call";
  EXPECT_EQ(next(*stream, seconds(9)), "none");
  EXPECT_EQ(next(*stream, seconds(3)), "1:49") << "without the time that it waited";
  EXPECT_LE(time_to_live("ID: 1").ttl(), 50);
  EXPECT_TRUE(stream->finish().ok());
}

TEST_F(EtcdLeases, KeepAlive_RenewsAgain_IfTheRenewalTookTheWholeTtl) {
  grant(1, 2);
  const auto stream = client.open(kKeepAlive);
  // The barrier of an early answer waits for this entry.
  leader.api().fitness.shut_down();
  leader.lags = true;
  ASSERT_TRUE(leader.node().propose(encode_compact({}, leader.applier().stamp())).ok());
  cluster.run(milliseconds(10));
  stream->write(lease(1));
  EXPECT_EQ(next(*stream, seconds(3)), "none");
  leader.lags = false;
  EXPECT_EQ(next(*stream, seconds(1)), "1:2");
}

TEST_F(EtcdLeases, KeepAlive_ReachesTheNewLeader_WhenTheOldOneIsSilent) {
  grant(1, 5);
  leader.lags = true;
  cluster.mute(leader.id());
  const auto stream = client.open(kKeepAlive);
  stream->write(lease(1));
  EXPECT_EQ(next(*stream, seconds(3)), "1:5");
}

TEST_F(EtcdLeases, KeepAlive_EndsWithoutAnAnswer_WhenThereIsNoQuorum) {
  grant(1, 60);
  cluster.isolate(follower.id());
  const auto stream = client.open(kKeepAlive);
  stream->write(lease(1));
  EXPECT_EQ(stream->finish(), CallStatus(kNoLeader));
  EXPECT_EQ(next(*stream), "none");
}

TEST(LeaseKeyPages, HiddenKeys_AreSkipped_AndLeaveNoPageEmptyButTheLast) {
  SecuredCluster secured(3);
  secured.enable();
  auto worker = secured.connect(secured.cluster.follower(), "worker");
  ASSERT_EQ(worker.write([](auto write) { fill_grant(write, 1, 60'000); }), "ok");
  for (const char* key : {"a1", "a2", "a3", "a4", "app/1", "b1", "b2", "b3"}) {
    const auto attach = [key](schema::Write::Builder write) {
      fill_put(write, key, "");
      write.getPut().setLease(1);
    };
    ASSERT_EQ(secured.root.write(attach), "ok");
  }
  const auto page_after = [&](const char* after) {
    auto get = worker.services().getLease().getRequest();
    get.setId(1);
    get.setLimit(2);
    get.setAfter(bytes(after));
    const auto page = secured.cluster.wait(get.send());
    std::string shown = verdict_of_call(page);
    for (const auto key : page.getKeys()) shown += fmt::format(" {}", view(key));
    return page.getMore() ? shown + " ..." : shown;
  };
  EXPECT_EQ(page_after(""), "ok app/1 ...");
  EXPECT_EQ(page_after("app/1"), "ok");
}

}  // namespace
}  // namespace coord::service::etcd
