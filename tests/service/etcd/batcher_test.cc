#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "tests/service/etcd/kv_fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdBatcher : public testing::Test {
 protected:
  using Sizes = std::vector<unsigned>;
  using Calls = std::vector<std::unique_ptr<TestCall>>;

  TestCluster cluster{3};
  TestMember& leader = cluster.leader();
  KvClient kv{cluster, cluster.follower()};
};

TEST_F(EtcdBatcher, LaterWrites_ShareOneCallAndKeepTheirOutcomes) {
  const auto first = kv.start_put("a", "1");
  const auto refused = kv.start("Put", parse<pb::PutRequest>("key: 'b' lease: 7"));
  const auto last = kv.start("DeleteRange", parse<pb::DeleteRequest>("key: 'a' prev_kv: true"));

  EXPECT_EQ(kv.response_of<pb::PutResponse>(first).header().revision(), 2);
  EXPECT_EQ(refused->finish(), CallStatus(kLeaseNotFound));
  const auto deleted = kv.response_of<pb::DeleteResponse>(last);
  EXPECT_EQ(deleted.header().revision(), 3);
  EXPECT_EQ(deleted.header().member_id(), cluster.follower().id().value());
  ASSERT_EQ(deleted.prev_kvs_size(), 1);
  EXPECT_EQ(deleted.prev_kvs(0).value(), "1");
  EXPECT_EQ(kv.seen.writes, (Sizes{1, 2}));
}

TEST_F(EtcdBatcher, LoneWrite_IsSentAtOnce_AndTheNextBeforeTimePasses) {
  const auto call = kv.start_put("a", "1");
  const auto next = kv.start_put("b", "2");
  cluster.scope().poll();
  EXPECT_EQ(kv.seen.writes, (Sizes{1, 1}));
}

TEST_F(EtcdBatcher, SmallWrites_Succeed_WhenNeighboursAreLarge) {
  const auto lone = kv.start_put("0", "0");
  Calls good;
  good.push_back(kv.start_put("a", "1"));
  const auto too_large = kv.start_put("b", std::string(2 * limits::kMiB, 'x'));
  for (const char* key : {"c", "d"}) {
    good.push_back(kv.start_put(key, std::string(limits::kEtcdValueBytesMax, 'x')));
  }
  good.push_back(kv.start_put("e", "1"));

  EXPECT_EQ(too_large->finish(), CallStatus(kRequestTooLarge));
  for (const auto& call : good) EXPECT_TRUE(call->finish().ok());
}

TEST_F(EtcdBatcher, Writes_AllGetTheirResults_WhenPreviousValuesAreLarge) {
  kv.put_many(12, std::string(limits::kEtcdValueBytesMax, 'x'));
  Calls calls;
  for (int i = 0; i < 12; ++i) {
    calls.push_back(
        kv.start("Put", parse<pb::PutRequest>("prev_kv: true key: '" + kv.key(i) + "'")));
  }
  for (const auto& call : calls) {
    EXPECT_EQ(kv.response_of<pb::PutResponse>(call).prev_kv().value().size(),
              limits::kEtcdValueBytesMax);
  }
}

TEST_F(EtcdBatcher, Write_IsNotDisturbed_WhenNeighboursAreCancelled) {
  const auto lone = kv.start_put("0", "0");
  auto before_sending = kv.start_put("a", "1");
  auto after_sending = kv.start_put("b", "2");
  const auto kept = kv.start_put("c", "3");
  before_sending = nullptr;
  cluster.scope().poll();
  after_sending = nullptr;

  EXPECT_EQ(kv.response_of<pb::PutResponse>(kept).header().revision(), 4);
  EXPECT_EQ(keys_of(kv.range("key: 'a' range_end: 'z'")), "b c");
}

TEST_F(EtcdBatcher, Write_Succeeds_WhenNeighboursHaveShortDeadlines) {
  const auto lone = kv.start_put("0", "0");
  const auto hasty = kv.start_put("a", "1", milliseconds(1));
  const auto patient = kv.start_put("b", "2", seconds(10));
  const auto hasty_too = kv.start_put("c", "3", milliseconds(1));
  const auto without_deadline = kv.start_put("d", "4");
  leader.lags = true;
  cluster.run(milliseconds(100));
  leader.lags = false;

  EXPECT_TRUE(patient->finish().ok());
  EXPECT_TRUE(without_deadline->finish().ok());
}

TEST_F(EtcdBatcher, Writes_TimeOut_WhenTheirOutcomeIsUnknown) {
  const auto lone = kv.start_put("0", "0");
  const auto first = kv.start_put("a", "1");
  const auto second = kv.start_put("b", "2");
  leader.lags = true;
  EXPECT_EQ(first->finish(), CallStatus(kTimedOut));
  EXPECT_EQ(second->finish(), CallStatus(kTimedOut));
}

TEST_F(EtcdBatcher, Reads_ShareACallOnlyWithTheSameTurnAndConsistency) {
  Calls calls;
  for (int i = 0; i < 3; ++i) calls.push_back(kv.start_range("key: 'a'"));
  cluster.scope().poll();
  calls.push_back(kv.start_range("key: 'a'"));
  calls.push_back(kv.start_range("key: 'a' serializable: true"));

  for (const auto& call : calls) EXPECT_TRUE(call->finish().ok());
  EXPECT_EQ(kv.seen.reads, (Sizes{1, 2, 1, 1}));
}

TEST_F(EtcdBatcher, SerializableRead_SeesOwnWrite_UnlessTheMemberStaysBehind) {
  const std::string stale = "key: 'a' serializable: true";
  cluster.follower().lags = true;
  kv.put("a", "1");
  const auto read = kv.start_range(stale);
  cluster.run(milliseconds(50));
  cluster.follower().lags = false;
  EXPECT_EQ(keys_of(kv.response_of<pb::RangeResponse>(read)), "a");

  cluster.follower().lags = true;
  const std::int64_t unapplied = kv.put("a", "2");
  EXPECT_EQ(kv.range(stale).header().revision(), unapplied - 1);
  const Instant before = cluster.now();
  kv.range(stale);
  EXPECT_EQ(cluster.now(), before);
}

TEST_F(EtcdBatcher, Reads_Succeed_WhenNeighboursFillTheResponse) {
  kv.put("a", std::string(limits::kMiB, 'x'));
  Calls calls;
  for (int i = 0; i < 5; ++i) calls.push_back(kv.start_range("key: 'a'"));
  for (const auto& call : calls) EXPECT_EQ(keys_of(kv.response_of<pb::RangeResponse>(call)), "a");
}

TEST(EtcdBatcherWithQuota, Burst_DoesNotBlockLaterCalls) {
  TestCluster cluster(1, {.clients = {.client_operations_per_second = 10}});
  KvClient kv(cluster, cluster.leader());
  cluster.run(seconds(1));
  std::vector<std::unique_ptr<TestCall>> calls;
  for (int i = 0; i < 100; ++i) calls.push_back(kv.start_put("a", "1"));
  int admitted = 0;
  for (const auto& call : calls) admitted += call->finish().ok();
  EXPECT_EQ(admitted, 10);

  cluster.run(milliseconds(110));
  EXPECT_TRUE(kv.start_put("a", "2")->finish().ok());
}

}  // namespace
}  // namespace coord::service::etcd
