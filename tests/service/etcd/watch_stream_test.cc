// The events and the progress of a watch stream.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <malloc.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "service/etcd/handlers/watch_output.h"
#include "tests/service/etcd/watch_fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdWatchEvents : public WatchFixture {
 protected:
  // Opens watches of all keys that start with "k".
  void watch_many(int count, const std::string& fields = "") {
    for (int i = 0; i < count; ++i) stream_.create("key: 'k' range_end: 'l' " + fields);
    for (int i = 0; i < count; ++i) ASSERT_THAT(stream_.next(), testing::EndsWith(" created"));
  }
};

TEST_F(EtcdWatchEvents, Events_KeepTheOrderOfTheirTransaction) {
  put({"a"}, "0");
  stream_.create("key: 'a' range_end: 'c' prev_kv: true");
  EXPECT_EQ(stream_.next(), "0@2 created");
  put({"b", "c", "a"}, "1");
  EXPECT_EQ(stream_.next(), "0@3 b=1@3 a=1@3(0)");
  delete_prefix("a");
  const auto deleted = stream_.read();
  ASSERT_TRUE(deleted);
  EXPECT_EQ(deleted->events(0).ShortDebugString(),
            "type: DELETE kv { key: \"a\" mod_revision: 4 } prev_kv { key: \"a\" "
            "create_revision: 2 mod_revision: 3 version: 2 value: \"1\" }");
  EXPECT_EQ(deleted->header().member_id(), member_.id().value());
}

TEST_F(EtcdWatchEvents, Streams_GetPreviousValues_OnlyIfTheyAskedForThem) {
  put({"k"}, "1");
  TestWatchStream other(client_);
  stream_.create("key: 'k' prev_kv: true");
  other.create("key: 'k'");
  ASSERT_TRUE(stream_.read() && other.read());
  put({"k"}, "2");
  EXPECT_EQ(stream_.next(), "0@3 k=2@3(1)");
  EXPECT_EQ(other.next(), "0@3 k=2@3");
}

TEST_F(EtcdWatchEvents, Filters_LeaveOutPutsOrDeletes) {
  put({"a"}, "1");
  delete_prefix("a");
  stream_.create("key: 'a' start_revision: 1 filters: NOPUT");
  EXPECT_EQ(stream_.next(), "0@3 created");
  EXPECT_EQ(stream_.next(), "0@3 -a@3");
  stream_.create("key: 'a' start_revision: 1 filters: NODELETE");
  EXPECT_EQ(stream_.next(), "1@3 created");
  EXPECT_EQ(stream_.next(), "1@3 a=1@2");
}

TEST_F(EtcdWatchEvents, ReservedKeys_AreSeen_OnlyByARangeThatBeginsAmongThem) {
  write([](schema::Write::Builder out) { fill_grant(out, 7, 600'000); });
  write([](schema::Write::Builder out) { fill_acquire(out, "l", 7, false); });
  put({"_coord", "_coord0", "z"}, "1");
  const auto keys_of = [&](const std::string& range) {
    TestWatchStream stream(client_);
    stream.create("start_revision: 1 " + range);
    EXPECT_THAT(stream.next(), testing::EndsWith(" created"));
    std::string keys;
    const pb::WatchResponse response = stream.read().value_or(pb::WatchResponse());
    for (const pb::Event& event : response.events()) keys += event.kv().key() + " ";
    return keys;
  };
  EXPECT_EQ(keys_of("range_end: '\\0'"), "_coord _coord0 z ");
  EXPECT_EQ(keys_of("key: '_' range_end: 'a'"), "_coord _coord0 ");
  EXPECT_EQ(keys_of("key: '_' range_end: '_coord/z'"), "_coord ");
  EXPECT_EQ(keys_of("key: 'a' range_end: '\\0'"), "z ");
  EXPECT_THAT(keys_of("key: '_coord/' range_end: '_coord0'"), testing::StartsWith("_coord/"));
}

TEST_F(EtcdWatchEvents, FutureStart_IsSilentUntilThen) {
  stream_.create("key: 'a' start_revision: 4 progress_notify: true");
  EXPECT_EQ(stream_.next(), "0@1 created");
  put({"a"}, "1");
  stream_.request_progress();
  EXPECT_EQ(stream_.next(seconds(6)), "nothing");
  put({"a"}, "2");
  stream_.request_progress();
  EXPECT_EQ(stream_.next(), "-1@3");
  put({"a"}, "3");
  EXPECT_EQ(stream_.next(), "0@4 a=3@4");
}

TEST_F(EtcdWatchEvents, WatchFromNow_BeginsAfterTheRevisionOfCreated) {
  stream_.create("key: 'a'");
  EXPECT_EQ(stream_.next(), "0@1 created");
  // An event of the first watch overtakes the answer to the second, which waits behind others.
  stream_.call->set_stalled(true);
  for (int i = 0; i < 100; ++i) stream_.cancel(99);
  stream_.create("key: 'a'");
  cluster_.run(milliseconds(10));
  put({"a"}, "1");
  stream_.call->set_stalled(false);
  EXPECT_EQ(stream_.next(), "0@2 a=1@2");
  EXPECT_EQ(stream_.next(), "1@2 created");
  EXPECT_EQ(stream_.next(), "nothing");
  stream_.cancel(0);
  EXPECT_EQ(stream_.next(), "0@2 canceled");
  put({"a"}, "2");
  EXPECT_EQ(stream_.next(), "1@3 a=2@3");
}

TEST_F(EtcdWatchEvents, LargeRevision_ArrivesWhole_AtEachWatch) {
  put_many(40, 20'000);
  delete_prefix("k");
  put({"k"}, "last");
  // Some read the history, and meet the large revision within a batch.
  stream_.create("key: 'k' range_end: 'l' prev_kv: true start_revision: 41");
  stream_.create("key: 'k' range_end: 'l' prev_kv: true start_revision: 42");
  stream_.create("key: 'k' range_end: 'l' prev_kv: true start_revision: 42 fragment: true");
  std::map<std::int64_t, int> events;
  while (const auto response = stream_.read()) {
    int deletes = 0;
    for (const pb::Event& event : response->events()) deletes += event.type() == pb::Event::DELETE;
    EXPECT_THAT(deletes, testing::AnyOf(0, 40));
    EXPECT_FALSE(response->fragment());
    events[response->watch_id()] += response->events_size();
  }
  EXPECT_EQ(events, (std::map<std::int64_t, int>{{0, 42}, {1, 41}, {2, 41}}));
}

TEST_F(EtcdWatchEvents, Fragments_AreBounded_AndNothingComesBetweenThem) {
  put_many(10, 500'000);
  watch_many(2, "prev_kv: true fragment: true");
  delete_prefix("k");
  std::map<std::int64_t, int> events;
  std::optional<std::int64_t> continued;
  int fragments = 0;
  int created = 0;
  while (const auto response = stream_.read()) {
    EXPECT_EQ(response->watch_id(), continued.value_or(response->watch_id()));
    EXPECT_LT(response->ByteSizeLong(), 2 * limits::kMiB);
    continued = response->fragment() ? std::optional(response->watch_id()) : std::nullopt;
    if (response->fragment() && ++fragments == 1) stream_.create("key: 'a'");
    created += response->created();
    events[response->watch_id()] += response->events_size();
  }
  EXPECT_EQ(fragments, 6);
  EXPECT_EQ(created, 1);
  EXPECT_EQ(events, (std::map<std::int64_t, int>{{0, 10}, {1, 10}, {2, 0}}));
}

TEST_F(EtcdWatchEvents, HugeRevision_EndsOnlyTheWatchThatCannotTakeIt) {
  constexpr int kKeys = kWatchResponseBytesMax / limits::kMiB;
  put_many(kKeys, limits::kMiB);
  watch_many(1, "prev_kv: true");
  watch_many(1);
  delete_prefix("k");
  std::map<std::int64_t, pb::WatchResponse> responses;
  while (const auto response = stream_.read()) responses[response->watch_id()] = *response;
  EXPECT_TRUE(responses[0].canceled());
  EXPECT_EQ(responses[0].compact_revision(), kKeys + 3);
  EXPECT_THAT(responses[0].cancel_reason(), testing::HasSubstr("fragment"));
  EXPECT_EQ(responses[1].events_size(), kKeys);
}

// Sanitizers replace the allocator, which then reports no memory.
TEST_F(EtcdWatchEvents, Watch_TakesAFewHundredBytes_AndEndsWithItsStream) {
  constexpr std::size_t kWatches = 10'000;
  const std::size_t before = mallinfo2().uordblks;
  for (std::size_t i = 0; i < kWatches; i += 100) {
    for (std::size_t j = i; j < i + 100; ++j) {
      const std::string key = "'/registry/pods/default/pod-" + std::to_string(j);
      stream_.create("key: " + key + (j % 2 == 0 ? "'" : "/' range_end: " + key + "0'"));
    }
    for (int j = 0; j < 100; ++j) ASSERT_TRUE(stream_.read().value().created());
  }
  EXPECT_LT(mallinfo2().uordblks, before + kWatches * 700);  // about 600 on Debian 13
  stream_.cancel(7);
  EXPECT_EQ(stream_.next(), "7@1 canceled");
  cluster_.run(milliseconds(10));
  EXPECT_EQ(hub().stats().watches, kWatches - 1);
  stream_.call = nullptr;
  cluster_.run(milliseconds(100));
  EXPECT_EQ(hub().stats().watches, 0u);
}

TEST_F(EtcdWatchEvents, StalledClient_LeavesEventsInTheHistory_AndCatchesUp) {
  constexpr int kWatches = 30;
  for (int i = 0; i < kWatches; ++i) stream_.create("key: 'k" + std::to_string(100 + i) + "'");
  for (int i = 0; i < kWatches; ++i) ASSERT_TRUE(stream_.read());
  stream_.call->set_stalled(true);
  put_many(kWatches, 100'000);
  EXPECT_EQ(stream_.next(), "nothing");
  // The first watches have a batch on its way. The last ones have not begun theirs.
  EXPECT_THAT(hub().stats().lag_max, testing::AllOf(testing::Ge(25U), testing::Lt(30U)));
  stream_.call->set_stalled(false);
  std::set<std::int64_t> served;
  while (const auto response = stream_.read()) {
    EXPECT_TRUE(served.insert(response->watch_id()).second);
  }
  EXPECT_EQ(served.size(), std::size_t{kWatches});
}

TEST_F(EtcdWatchEvents, SlowWatch_IsCanceledWithoutAGap_WhenCompactionOvertakesIt) {
  watch_many(1, "prev_kv: true");
  stream_.call->set_stalled(true);
  put_many(10, 1);
  compact(9);
  stream_.request_progress();
  stream_.call->set_stalled(false);
  EXPECT_EQ(stream_.next(), "0@2 k100=v@2");
  EXPECT_EQ(stream_.next(), "0@0 canceled compacted 9");
  EXPECT_EQ(stream_.next(), "-1@11");
}

TEST_F(EtcdWatchEvents, LiveWatch_IsNotStarved_ByOthersThatCatchUp) {
  put_many(40, 100'000);
  stream_.create("key: 'a'");
  EXPECT_EQ(stream_.next(), "0@41 created");
  watch_many(1, "start_revision: 1");
  stream_.call->set_stalled(true);
  put({"a"}, "1");
  stream_.call->set_stalled(false);
  int after = -1;
  while (const auto response = stream_.read()) {
    if (response->watch_id() == 0 || after >= 0) ++after;
  }
  EXPECT_GT(after, 20);
}

class EtcdWatchProgress : public EtcdWatchEvents {};

TEST_F(EtcdWatchProgress, Request_IsAnsweredWithTheCurrentRevision_WithOrWithoutWatches) {
  put({"other"}, "1");
  stream_.request_progress();
  EXPECT_EQ(stream_.next(), "-1@2");
  watch_many(3);
  put({"other"}, "2");
  stream_.request_progress();
  stream_.request_progress();
  EXPECT_EQ(stream_.next(milliseconds(2)), "-1@3");
  EXPECT_EQ(stream_.next(milliseconds(2)), "-1@3");
  EXPECT_EQ(stream_.next(), "nothing");
}

TEST_F(EtcdWatchProgress, Answer_FollowsAllEarlierEvents_OfAllAnnouncedWatches) {
  put_many(20, 100'000);
  watch_many(1);
  // The service answers before the second watch exists, but the client reads the answer later.
  stream_.request_progress();
  stream_.create("key: 'k' range_end: 'l' start_revision: 1");
  stream_.request_progress();
  int events = -1;
  int answers = 0;
  while (const auto response = stream_.read()) {
    events += response->created() + response->events_size();
    if (response->watch_id() != kNoWatchId) continue;
    EXPECT_THAT(events, testing::AnyOf(-1, 20));
    ++answers;
  }
  EXPECT_EQ(answers, 2);
}

TEST_F(EtcdWatchProgress, QueuedAnswer_IsNotSent_AfterAWatchThatIsBehindWasAnnounced) {
  put_many(20, 100'000);
  for (int i = 0; i < 10; ++i) stream_.create("key: 'a'");
  for (int i = 0; i < 10; ++i) ASSERT_TRUE(stream_.read());
  // The answer waits behind the event for these watches.
  stream_.call->set_stalled(true);
  put({"a"}, "1");
  stream_.request_progress();
  cluster_.run(milliseconds(10));
  stream_.create("key: 'k' range_end: 'l' start_revision: 1");
  cluster_.run(milliseconds(10));
  stream_.call->set_stalled(false);
  int events = 0;
  std::optional<pb::WatchResponse> response;
  while ((response = stream_.read()) && response->watch_id() != kNoWatchId) {
    events += response->events_size();
  }
  EXPECT_TRUE(response);
  EXPECT_EQ(events, 10 + 20);
}

TEST_F(EtcdWatchProgress, Notification_GoesToIdleWatchesThatAskedForIt_BesideABusyOne) {
  stream_.create("key: 'idle' progress_notify: true");
  stream_.create("key: 'idle'");
  stream_.create("key: 'busy' progress_notify: true");
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(stream_.read());
  const Instant start = cluster_.now();
  std::vector<std::int64_t> notified;
  while (cluster_.now() - start < seconds(6)) {
    put({"busy"}, "");
    while (const auto response = stream_.read(milliseconds(20))) {
      if (response->events().empty()) notified.push_back(response->watch_id());
    }
  }
  EXPECT_THAT(notified, testing::ElementsAre(0));
}

}  // namespace
}  // namespace coord::service::etcd
