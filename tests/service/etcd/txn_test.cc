// What a comparison with etcd cannot show: tests/etcd/kv_test.py covers the rest.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "tests/service/etcd/kv_fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdTxn : public testing::Test {
 protected:
  std::unique_ptr<TestCall> start(const std::string& text) {
    return kv.start("Txn", parse<pb::TxnRequest>(text));
  }
  pb::TxnResponse txn(const std::string& text) {
    return kv.response_of<pb::TxnResponse>(start(text));
  }
  std::string error_of(const std::string& text) { return start(text)->finish().message; }

  static std::string get(const std::string& fields) {
    return "success { request_range { " + fields + " } } ";
  }
  static std::string put(const std::string& key) {
    return "success { request_put { key: '" + key + "' } } ";
  }
  static std::string del(const std::string& key, const std::string& end = "") {
    return fmt::format("success {{ request_delete_range {{ key: '{}' range_end: '{}' }} }} ", key,
                       end);
  }
  static std::string nested(const std::string& text) {
    return "success { request_txn { " + text + " } } ";
  }

  TestCluster cluster{3};
  TestMember& leader = cluster.leader();
  TestMember& follower = cluster.follower();
  KvClient kv{cluster, follower};
};

TEST_F(EtcdTxn, Headers_HaveTheOldRevision_UntilTheFirstChange) {
  const auto response =
      txn(get("key: 'a'") + del("x") + nested(put("a")) + get("key: 'a'") + del("y"));
  ASSERT_EQ(response.responses_size(), 5);
  EXPECT_EQ(response.header().revision(), 2);
  EXPECT_EQ(response.responses(0).response_range().header().revision(), 1);
  EXPECT_EQ(response.responses(1).response_delete_range().header().revision(), 1);
  EXPECT_EQ(response.responses(2).response_txn().responses(0).response_put().header().revision(),
            2);
  EXPECT_EQ(response.responses(3).response_range().header().revision(), 2);
  EXPECT_EQ(response.responses(4).response_delete_range().header().revision(), 2);
}

TEST_F(EtcdTxn, Put_IsADuplicate_WhenAnyOfOverlappingDeletesCoversIt) {
  const std::string deletes = del("f", "h") + del("b", "d") + nested(del("c", "g")) + del("m", "k");
  for (const char* key : {"b", "e", "g"}) {
    EXPECT_EQ(error_of(deletes + put(key)), "etcdserver: duplicate key given in txn request");
  }
  for (const char* key : {"a", "h", "l"}) EXPECT_EQ(error_of(deletes + put(key)), "");
}

TEST_F(EtcdTxn, Nesting_IsRefused_BeyondItsLimit) {
  std::string text = put("a");
  for (std::size_t depth = 1; depth < limits::kEtcdTransactionDepthMax; ++depth)
    text = nested(text);
  EXPECT_EQ(error_of(text), "");
  EXPECT_EQ(error_of(nested(text)), kTooManyOperations.text);
}

TEST_F(EtcdTxn, ReadOnlyTxn_TakesOneReadAndNoWrite_WhenItHasSingleKeys) {
  kv.put_many(2);
  const auto response =
      txn("compare { key: 'k00000' target: VALUE value: 'v' } " + nested(get("key: 'k00001'")) +
          "failure { request_range { key: 'x' } }");
  EXPECT_TRUE(response.succeeded());
  EXPECT_EQ(keys_of(response.responses(0).response_txn().responses(0).response_range()), "k00001");
  EXPECT_EQ(kv.seen.reads, std::vector<unsigned>{3});
  EXPECT_TRUE(kv.seen.writes.empty());
}

TEST_F(EtcdTxn, ReadOnlyTxn_SeesOneRevision_WhenKeysChangeBetweenItsReads) {
  const std::int64_t before = kv.put("a", "old");
  kv.seen = {};
  kv.before_read = [this]() -> kj::Promise<void> {
    if (kv.seen.reads.size() == 1) return kj::READY_NOW;
    return cluster.timer().afterDelay(100 * kj::MILLISECONDS);
  };
  const auto call = start("compare { key: 'a' range_end: 'b' target: VALUE value: 'old' } " +
                          get("key: 'a' range_end: 'b'"));
  cluster.run(milliseconds(50));
  kv.put("a", "new");

  const auto response = kv.response_of<pb::TxnResponse>(call);
  ASSERT_TRUE(response.succeeded());
  EXPECT_EQ(response.responses(0).response_range().kvs(0).value(), "old");
  EXPECT_EQ(response.header().revision(), before);
}

TEST_F(EtcdTxn, ReadOnlyTxn_ReturnsEverything_WhenItExceedsOneCall) {
  kv.put("a", std::string(limits::kMiB, 'x'));
  std::string small_gets;
  for (int i = 0; i < 60; ++i) small_gets += get("key: 'b'");
  std::string text;
  for (int i = 0; i < 20; ++i) text += nested(small_gets);
  for (int i = 0; i < 4; ++i) text += get("key: 'a'");

  const auto response = txn(text);
  ASSERT_EQ(response.responses_size(), 24);
  EXPECT_EQ(response.responses(19).response_txn().responses_size(), 60);
  for (int i = 20; i < 24; ++i) EXPECT_EQ(keys_of(response.responses(i).response_range()), "a");
}

TEST_F(EtcdTxn, RevisionFilter_AppliesByItself) {
  kv.put("a");
  const std::int64_t middle = kv.put("b");
  kv.put("c");
  kv.put("a");
  const auto keys_with = [&](const char* filter) {
    const std::string fields = fmt::format("key: 'a' range_end: 'd' {}: {}", filter, middle);
    return keys_of(txn(get(fields)).responses(0).response_range());
  };
  EXPECT_EQ(keys_with("min_create_revision"), "b c");
  EXPECT_EQ(keys_with("max_create_revision"), "a b");
  EXPECT_EQ(keys_with("max_mod_revision"), "b");
}

TEST_F(EtcdTxn, CompareOfARange_Fails_ForOneKeyOnAnyPage) {
  kv.put_many(2500);
  const std::string compare = "compare { key: '!' range_end: '~' target: VALUE value: 'v' } ";
  for (const char* key : {"!first", "}last"}) {
    for (const std::string value : {"other", "v"}) {
      kv.put(key, value);
      EXPECT_EQ(txn(compare).succeeded(), value == "v") << key;
    }
  }
}

TEST_F(EtcdTxn, ReadOnlyTxn_NeedsAQuorum_UnlessAllItsGetsAreSerializable) {
  cluster.isolate(follower.id());
  const std::string stale = get("key: 'a' serializable: true");
  EXPECT_EQ(error_of("compare { key: 'a' } " + stale), "");
  EXPECT_EQ(start(stale + "failure { request_range { key: 'a' } }")->finish().code,
            Code::kUnavailable);
  EXPECT_EQ(start("compare { key: 'a' }")->finish().code, Code::kUnavailable);
}

TEST_F(EtcdTxn, Write_WaitsForALeader_AlsoLongAfterTheQuorumWasLost) {
  cluster.isolate(follower.id());
  cluster.run(seconds(10));
  const Instant began = cluster.now();
  const auto hurried = kv.start_put("a", "1", seconds(2));
  const auto read = kv.start_range("key: 'a'");
  const auto patient_put = kv.start_put("b", "1");
  const auto patient_txn = start(put("c"));
  EXPECT_EQ(read->finish(), CallStatus(kNoLeader));
  EXPECT_FALSE(hurried->ended());
  EXPECT_EQ(hurried->finish(), CallStatus(kNoLeader));
  EXPECT_LT(cluster.now() - began, seconds(2));
  cluster.heal();
  EXPECT_TRUE(patient_put->finish().ok());
  EXPECT_TRUE(patient_txn->finish().ok());
  EXPECT_EQ(keys_of(kv.range("key: 'a' range_end: 'd'")), "b c");
}

TEST_F(EtcdTxn, ReservedKeys_AreHidden_UnlessARangeBeginsAmongThem) {
  auto request = leader.kv().writeRequest();
  auto writes = request.initWrites(2);
  fill_grant(writes[0], 7, 60'000);
  fill_acquire(writes[1], "lock", 7, false);
  cluster.wait(request.send());

  const std::string everything = "key: '\\000' range_end: '\\000'";
  EXPECT_EQ(kv.range(everything).count(), 0);
  EXPECT_GT(kv.range("key: '_coord/' range_end: '_coord0'").kvs_size(), 0);
  const std::string text =
      "compare { " + everything + " target: VERSION version: 0 } " + get(everything);
  for (const auto& response : {txn(text), txn(text + put("a"))}) {
    ASSERT_TRUE(response.succeeded());
    EXPECT_EQ(response.responses(0).response_range().count(), 0);
  }
  EXPECT_EQ(error_of(put("_coord/x")), kPermissionDenied.text);
}

}  // namespace
}  // namespace coord::service::etcd
