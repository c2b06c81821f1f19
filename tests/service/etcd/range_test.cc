#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "service/etcd/handlers/item_parts.h"
#include "service/etcd/handlers/range_pages.h"
#include "tests/service/etcd/kv_fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdRange : public testing::Test {
 protected:
  static constexpr int kManyKeys = Pages::kKeysMax + 200;
  const std::string all = "key: 'k' range_end: 'l' ";

  // Holds back the Kv.read with that number, counted from 1, until the result is fulfilled.
  kj::Own<kj::PromiseFulfiller<void>> hold_read(std::size_t number) {
    auto pair = kj::newPromiseAndFulfiller<void>();
    auto held = std::make_shared<kj::Promise<void>>(kj::mv(pair.promise));
    kv.before_read = [this, number, held]() -> kj::Promise<void> {
      if (kv.seen.reads.size() == number) return kj::mv(*held);
      return kj::READY_NOW;
    };
    return kj::mv(pair.fulfiller);
  }

  CallStatus compact(std::int64_t revision) {
    return kv.start("Compact", parse<pb::CompactRequest>(fmt::format("revision: {}", revision)))
        ->finish();
  }

  TestCluster cluster{1};
  KvClient kv{cluster, cluster.leader()};
};

TEST_F(EtcdRange, Count_IsOfTheWholeRange_WhenThereIsALimit) {
  kv.put_many(3);
  const auto page = kv.range(all + "limit: 2");
  EXPECT_EQ(keys_of(page), "k00000 k00001");
  EXPECT_EQ(page.count(), 3);
  EXPECT_TRUE(page.more());
  EXPECT_FALSE(kv.range(all + "limit: 3").more());
  EXPECT_EQ(kv.range(all + "limit: 1 count_only: true").count(), 3);
  EXPECT_EQ(kv.range("key: 'l' range_end: 'k'").count(), 0);
}

TEST_F(EtcdRange, Header_HasTheNewestRevision_WhenThePastIsRead) {
  kv.put_many(3);
  for (const std::string& keys : {all, std::string("key: 'k00000' ")}) {
    const auto past = kv.range(keys + "revision: 2");
    EXPECT_EQ(keys_of(past), "k00000");
    EXPECT_EQ(past.header().revision(), 4);
    EXPECT_EQ(kv.start_range(keys + "revision: 5")->finish(), CallStatus(kFutureRevision));
  }
}

TEST_F(EtcdRange, Paging_ContinuesAfterTheLongestKey) {
  const std::string longest(limits::kEtcdKeyBytesMax, 'k');
  kv.put(longest);
  kv.put("kz");
  EXPECT_EQ(keys_of(kv.range("key: '" + longest + "\\0' range_end: 'l'")), "kz");
}

TEST_F(EtcdRange, DeleteThatWouldReturnTooMuch_NamesTheLimit) {
  for (int i = 0; i < 9; ++i) kv.put(kv.key(i), std::string(limits::kMiB, 'v'));
  const auto call = kv.start("DeleteRange", parse<pb::DeleteRequest>(all + "prev_kv: true"));
  EXPECT_EQ(call->finish().message, "the reply to this write would exceed 8388608 bytes");
}

TEST_F(EtcdRange, Compact_KeepsItsRevisionReadable) {
  kv.put_many(3);
  EXPECT_TRUE(compact(0).ok());
  EXPECT_EQ(compact(5), CallStatus(kFutureRevision));
  EXPECT_TRUE(compact(3).ok());
  for (const int old : {3, 0, -1}) EXPECT_EQ(compact(old), CallStatus(kCompacted));
  EXPECT_EQ(kv.range(all + "revision: 3").count(), 2);
  EXPECT_EQ(kv.start_range(all + "revision: 2")->finish(), CallStatus(kCompacted));
}

TEST_F(EtcdRange, Pages_SeeOneRevision_WhenKeysChangeBetweenThem) {
  kv.put_many(kManyKeys);
  auto second_page = hold_read(2);
  const auto call = kv.start_range(all);
  cluster.run(milliseconds(20));
  const std::int64_t changed = kv.put(kv.key(kManyKeys - 1), "new");
  second_page->fulfill();

  const auto response = kv.response_of<pb::RangeResponse>(call);
  ASSERT_EQ(response.kvs_size(), kManyKeys);
  for (int i = 0; i < kManyKeys; ++i) ASSERT_EQ(response.kvs(i).key(), kv.key(i));
  EXPECT_EQ(response.kvs().rbegin()->value(), "v");
  EXPECT_EQ(response.header().revision(), changed - 1);
}

TEST_F(EtcdRange, ReadOfTheNewest_BeginsAgain_WhenCompactionOvertakesIt) {
  kv.put_many(kManyKeys);
  auto second_page = hold_read(2);
  const auto call = kv.start_range(all);
  cluster.run(milliseconds(20));
  const std::int64_t changed = kv.put(kv.key(0), "new");
  ASSERT_TRUE(compact(changed).ok());
  second_page->fulfill();

  const auto response = kv.response_of<pb::RangeResponse>(call);
  ASSERT_EQ(response.kvs_size(), kManyKeys);
  EXPECT_EQ(response.kvs(0).value(), "new");
  EXPECT_EQ(response.header().revision(), changed);
}

TEST_F(EtcdRange, Paging_CountsTheKeysOnce) {
  kv.put_many(500);
  for (int first = 0; first < 500; first += 100) {
    const std::string begin = first == 0 ? "k" : kv.key(first - 1) + "\\000";
    const auto page =
        kv.range(fmt::format("key: '{}' range_end: 'l' limit: 100 revision: 501", begin));
    EXPECT_EQ(page.count(), 500 - first);
    EXPECT_EQ(page.more(), first < 400);
    kv.put(kv.key(1000 + first));
  }
  EXPECT_EQ(kv.seen.counts, 1u);

  // The count holds for neither another revision nor another end.
  EXPECT_EQ(kv.range("key: 'k00099' range_end: 'l' limit: 1 revision: 501").count(), 401);
  EXPECT_EQ(kv.range("key: 'k00099' range_end: 'l' limit: 1").count(), 406);
  EXPECT_EQ(kv.range("key: 'k00099' range_end: 'k004' limit: 1 revision: 501").count(), 301);
}

TEST_F(EtcdRange, Selection_CoversAllPages) {
  kv.put_many(kManyKeys);
  kv.put(kv.key(5), "a");
  const auto newest = kv.range(all + "sort_target: MOD sort_order: DESCEND limit: 2");
  EXPECT_EQ(keys_of(newest), "k00005 k01199");
  EXPECT_EQ(newest.count(), kManyKeys);
  EXPECT_TRUE(newest.more());

  const auto by_value = kv.range(all + "sort_target: VALUE keys_only: true limit: 2");
  EXPECT_EQ(keys_of(by_value), "k00005 k00000");
  EXPECT_EQ(by_value.kvs(0).value(), "");

  const auto filtered = kv.range(all + "min_mod_revision: 1201 limit: 2");
  EXPECT_EQ(keys_of(filtered), "k00005 k01199");
  EXPECT_FALSE(filtered.more());

  const auto reversed = kv.range(all + "sort_order: DESCEND");
  ASSERT_EQ(reversed.kvs_size(), kManyKeys);
  for (int i = 0; i < kManyKeys; ++i) ASSERT_EQ(reversed.kvs(i).key(), kv.key(kManyKeys - 1 - i));
  EXPECT_EQ(reversed.count(), kManyKeys);
}

TEST_F(EtcdRange, Response_IsRefused_WhenItExceedsTheLimit) {
  kv.put_many(10, std::string(limits::kMiB, 'x'));
  KvClient small(cluster, cluster.leader(), 16 * limits::kMiB);
  const CallStatus status = small.start_range(all)->finish();
  EXPECT_EQ(status.code, Code::kResourceExhausted);
  EXPECT_NE(status.message.find("8 MiB, half of the member's client-memory"), std::string::npos)
      << status.message;
  EXPECT_EQ(small.range(all + "limit: 7").kvs_size(), 7);
  EXPECT_EQ(small.start_range(all + "sort_order: DESCEND")->finish(), status);
  EXPECT_EQ(keys_of(small.range(all + "sort_order: DESCEND limit: 1")), "k00009");
}

TEST_F(EtcdRange, Page_IsCutShort_WhenItWouldExceedTheLimit) {
  kv.put_many(12, std::string(limits::kMiB, 'x'));
  kv.put("k00012");  // would fit
  KvClient small(cluster, cluster.leader(), 16 * limits::kMiB);
  for (const char* filter : {"", "min_mod_revision: 1"}) {
    const auto page = small.range(all + "limit: 100 " + filter);
    EXPECT_EQ(keys_of(page), "k00000 k00001 k00002 k00003 k00004 k00005 k00006");
    EXPECT_TRUE(page.more());
    EXPECT_EQ(page.count(), 13);
  }
  const std::string get = "success { request_range {" + all + "limit: 100} }";
  const auto txn =
      small.response_of<pb::TxnResponse>(small.start("Txn", parse<pb::TxnRequest>(get + get)));
  ASSERT_EQ(txn.responses_size(), 2);
  for (const auto& result : txn.responses()) {
    EXPECT_TRUE(result.response_range().more() && result.response_range().kvs_size() > 0);
  }
}

TEST_F(EtcdRange, LargeRanges_TakeTurns_WhenTheyExceedTheBudgetTogether) {
  kv.put_many(7, std::string(limits::kMiB, 'x'));
  KvClient small(cluster, cluster.leader(), 16 * limits::kMiB);
  small.before_read = [&] {
    EXPECT_LE(small.memory.bytes(), small.memory.bytes_max());
    return kj::READY_NOW;
  };
  const auto txn = parse<pb::TxnRequest>("success { request_range {" + all + "} }");
  std::vector<std::unique_ptr<TestCall>> ranges, txns;
  while (ranges.size() < 4) {
    ranges.push_back(small.start_range(all));
    txns.push_back(small.start("Txn", txn));
  }
  for (const auto& call : ranges)
    EXPECT_EQ(small.response_of<pb::RangeResponse>(call).kvs_size(), 7);
  for (const auto& call : txns) {
    EXPECT_EQ(small.response_of<pb::TxnResponse>(call).responses(0).response_range().kvs_size(), 7);
  }
}

TEST_F(EtcdRange, LargeRange_WaitsForRoom_ButNotForever) {
  kv.put_many(4, std::string(limits::kMiB, 'x'));
  frontend::MemoryBudget::Share others(kv.memory);
  others.hold(kTestMemoryBytes);
  EXPECT_EQ(kv.start_range(all)->finish().code, Code::kResourceExhausted);
  const auto waiting = kv.start_range(all);
  cluster.run(milliseconds(50));
  EXPECT_EQ(kv.range(all + "keys_only: true").kvs_size(), 4);
  EXPECT_FALSE(waiting->ended());
  EXPECT_EQ(kv.memory.bytes(), kTestMemoryBytes);
  others.hold(0);
  EXPECT_EQ(kv.response_of<pb::RangeResponse>(waiting).kvs_size(), 4);
}

TEST_F(EtcdRange, LargeValue_WaitsForRoom_ThoughItTakesOnePage) {
  kv.put("k", std::string(100'000, 'x'));
  kv.put("small");
  frontend::MemoryBudget::Share others(kv.memory);
  others.hold(kTestMemoryBytes);
  const auto key = kv.start_range("key: 'k'");
  const auto range = kv.start_range(all);
  const auto txn = kv.start("Txn", parse<pb::TxnRequest>("success { request_range { key: 'k' } }"));
  cluster.run(milliseconds(50));
  EXPECT_EQ(keys_of(kv.range("key: 'small'")), "small");
  EXPECT_FALSE(key->ended());
  EXPECT_FALSE(range->ended());
  EXPECT_FALSE(txn->ended());
  others.hold(0);
  EXPECT_EQ(keys_of(kv.response_of<pb::RangeResponse>(key)), "k");
  EXPECT_EQ(keys_of(kv.response_of<pb::RangeResponse>(range)), "k");
  EXPECT_EQ(keys_of(kv.response_of<pb::TxnResponse>(txn).responses(0).response_range()), "k");
}

TEST(EtcdRangeInSlices, ConcurrentRanges_HaveEachKeyOnce) {
  TestCluster cluster(1, {.scan_keys_per_slice = 10});
  KvClient kv(cluster, cluster.leader());
  kv.put_many(300);
  // The later ones begin as small reads, and only the last is one.
  std::vector<std::pair<int, std::unique_ptr<TestCall>>> calls;
  for (const int limit : {300, 295, 285, 25}) {
    calls.emplace_back(limit,
                       kv.start_range(fmt::format("key: 'k' range_end: 'l' limit: {}", limit)));
  }
  for (const auto& [limit, call] : calls) {
    const auto response = kv.response_of<pb::RangeResponse>(call);
    ASSERT_EQ(response.kvs_size(), limit);
    for (int i = 0; i < limit; ++i) ASSERT_EQ(response.kvs(i).key(), kv.key(i));
    EXPECT_EQ(response.count(), 300);
  }
}

TEST(EtcdRangeParts, Parts_AreWhatProtobufWrites_AndWasteLittleMemory) {
  RangeParts parts;
  pb::RangeResponse expected;
  for (const std::uint64_t n : {std::uint64_t{0}, std::uint64_t{127}, UINT64_MAX}) {
    for (const std::size_t bytes : {0u, 1u, 127u, 128u, 2048u, 200'000u}) {
      KeyValue item{"key", std::string(bytes, 'v'), Revision(n), Revision(2 * n),
                    3 * n, LeaseId(4 * n)};
      parts.add(ItemView::of(item));
      convert(std::move(item), *expected.add_kvs());
    }
  }
  std::string joined;
  std::size_t capacity = 0;
  for (const std::string& part : std::move(parts).finish()) {
    EXPECT_TRUE(pb::RangeResponse().ParseFromString(part));
    joined += part;
    capacity += part.capacity();
  }
  EXPECT_TRUE(joined == expected.SerializeAsString());
  EXPECT_LE(capacity, joined.size() + joined.size() / 8);
}

TEST(EtcdRangeAtAFollower, Compact_HasTakenEffectThere_WhenItReturns) {
  TestCluster cluster(3);
  cluster.leader();
  TestMember& follower = cluster.follower();
  KvClient kv(cluster, follower);
  for (int i = 0; i < 5; ++i) {
    const std::int64_t revision = kv.put("a");
    const auto request = parse<pb::CompactRequest>(fmt::format("revision: {}", revision));
    ASSERT_TRUE(kv.start("Compact", request)->finish().ok());
    EXPECT_EQ(follower.state().compacted().value(), revision);
  }
}

TEST(EtcdRangeWithQuota, Range_Finishes_WhenItHasMorePagesThanTheQuotaAllows) {
  TestCluster cluster(1,
                      {.response_bytes_max = 1000, .clients = {.client_operations_per_second = 5}});
  KvClient kv(cluster, cluster.leader());
  for (int i = 0; i < 8; ++i) {
    cluster.run(milliseconds(200));
    kv.put(kv.key(i), std::string(1000, 'x'));
  }
  cluster.run(milliseconds(200));
  EXPECT_EQ(kv.range("key: 'k' range_end: 'l'").kvs_size(), 8);
  EXPECT_GT(kv.seen.reads.size(), 8u);
}

}  // namespace
}  // namespace coord::service::etcd
