#include "service/watch/watch_hub.h"

#include <capnp/message.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <kj/debug.h>

#include <algorithm>

#include "tests/service/watch/harness.h"

namespace coord::service {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using testing::Pair;

std::vector<std::string> keys_of(const Received& received) {
  std::vector<std::string> keys;
  for (const Received::Event& event : received.events) keys.push_back(event.key);
  return keys;
}

std::vector<std::uint64_t> revisions_of(const Received& received) {
  std::vector<std::uint64_t> revisions;
  for (const Received::Event& event : received.events) revisions.push_back(event.mod_revision);
  return revisions;
}

class DefaultHub : public testing::Test {
 protected:
  // KJ's destructors may throw, GoogleTest's must not.
  ~DefaultHub() noexcept override {}

  Harness h;
};

TEST_F(DefaultHub, Watch_FromNow_SeesLaterChangesOfItsKeysOnly) {
  h.put("a", "0");
  Client& c = h.watch({.intervals = {single("a"), from_to("m", "p")}});
  h.run();
  EXPECT_EQ(c.start, 2u);
  h.change({{"a", "1"}, {"b", "1"}, {"m", "1"}});
  h.change({{"p", "2"}});
  h.change({{"a", std::nullopt}});
  h.run();
  ASSERT_THAT(keys_of(c.received), ElementsAre("a", "m", "a"));
  EXPECT_EQ(c.received.events[0], (Received::Event{false, "a", "1", 2, 1, 2, std::nullopt}));
  EXPECT_EQ(c.received.events[2], (Received::Event{true, "a", "", 4, 0, 0, std::nullopt}));
}

TEST_F(DefaultHub, Watch_FromThePast_SeesHistoryThenTheLiveChanges) {
  for (int i = 0; i < 100; ++i) h.put("k" + std::to_string(i % 10), std::to_string(i));
  Client& c = h.watch({.intervals = {everything()}, .from = 51});
  h.run();
  for (int i = 100; i < 110; ++i) h.put("k", std::to_string(i));
  h.run();
  ASSERT_EQ(c.received.events.size(), 60u);
  for (int i = 0; i < 60; ++i) EXPECT_EQ(c.received.events[i].mod_revision, 51u + i);
}

TEST_F(DefaultHub, PreviousValue_IsSent_WhenThereIsOne) {
  h.put("a", "1");
  Client& c = h.watch({.intervals = {single("a")}, .from = 1, .want_previous = true});
  h.put("a", "2");
  h.change({{"a", std::nullopt}});
  h.put("a", "3");
  h.run();
  ASSERT_EQ(c.received.events.size(), 4u);
  EXPECT_EQ(c.received.events[0].previous, std::nullopt);
  EXPECT_EQ(c.received.events[1].previous, "1");
  EXPECT_EQ(c.received.events[2].previous, "2");
  EXPECT_EQ(c.received.events[3].previous, std::nullopt);
}

TEST_F(DefaultHub, PreviousValue_IsReadOnce_ForAllLiveWatches) {
  h.put("a", "1");
  for (int i = 0; i < 3; ++i) h.watch({.intervals = {everything()}, .want_previous = true});
  h.run();
  h.put("a", "2");
  h.run();
  for (const auto& client : h.clients) EXPECT_EQ(client->received.events.at(0).previous, "1");
  EXPECT_EQ(h.source.previous_read, 1u);
}

// These lookups are slow, and block other requests.
TEST_F(DefaultHub, OldPreviousValues_AreLookedUpAFewAtATime) {
  for (int i = 0; i <= 200; ++i) h.put("a", std::to_string(i));
  Client& c = h.watch({.intervals = {everything()}, .from = 2, .want_previous = true});
  h.run();
  ASSERT_EQ(c.received.events.size(), 200u);
  for (int i = 0; i < 200; ++i) EXPECT_EQ(c.received.events[i].previous, std::to_string(i));
  EXPECT_GE(c.received.batches, 200u / 40);
}

TEST_F(DefaultHub, Filters_LeaveOutPutsOrDeletes) {
  Client& puts = h.watch({.intervals = {everything()}, .no_delete = true});
  Client& deletes = h.watch({.intervals = {everything()}, .no_put = true});
  h.run();
  h.put("a", "1");
  h.change({{"a", std::nullopt}, {"b", "1"}});
  h.run();
  EXPECT_THAT(keys_of(puts.received), ElementsAre("a", "b"));
  EXPECT_THAT(keys_of(deletes.received), ElementsAre("a"));
}

TEST(WatchHub, ChangesOfOneKeyInOneRevision_AreNotTakenForEachOther) {
  Harness h;
  h.change({{"k", "imported"}, {"k", std::nullopt}});
  const Received& puts =
      h.watch({.intervals = {single("k")}, .from = 1, .no_delete = true, .direct = true}).received;
  const Received& deletes =
      h.watch({.intervals = {single("k")}, .from = 1, .no_put = true, .direct = true}).received;
  h.run();
  ASSERT_EQ(puts.direct.size() + deletes.direct.size(), 2u);
  EXPECT_FALSE(puts.events.at(0).deleted);
  EXPECT_TRUE(deletes.events.at(0).deleted);
}

TEST(WatchHub, DirectSinks_ShareOneMessage_AndASlowOneCatchesUp) {
  Harness h;
  const WatchWish wish{.intervals = {single("k")}, .direct = true};
  const Received& first = h.watch(wish).received;
  const Received& second = h.watch(wish).received;
  Client& slow = h.watch(wish);
  h.run();
  slow.sink->set_slow(true);
  for (const char* value : {"1", "2", "3"}) {
    h.put("k", value);
    h.run();
  }
  EXPECT_EQ(first.direct.size(), 3u);
  EXPECT_EQ(first.direct, second.direct);
  EXPECT_EQ(slow.received.events.size(), 1u);
  slow.sink->set_slow(false);
  h.run();
  EXPECT_EQ(slow.received.events, first.events);
}

TEST(WatchHub, ListThenWatch_GivesTheStateOnce_AndThenEverythingAfterIt) {
  Harness h({.batch_bytes_max = 20});
  for (const char* key : {"d", "b", "a", "c", "x"}) h.put(key, "old");
  Client& c = h.watch({.intervals = {from_to("b", "d"), single("d"), single("a")}, .list = true});
  // Between the request and the list.
  h.put("b", "new");
  h.run();
  h.put("c", "new");
  h.run();
  ASSERT_TRUE(c.received.list_end);
  EXPECT_EQ(*c.received.list_end + 1, c.start);
  if (c.start == 6) {
    EXPECT_THAT(c.received.listed, ElementsAre(Pair("a", "old"), Pair("b", "old"), Pair("c", "old"),
                                               Pair("d", "old")));
    EXPECT_THAT(keys_of(c.received), ElementsAre("b", "c"));
  } else {
    EXPECT_THAT(c.received.listed, ElementsAre(Pair("a", "old"), Pair("b", "new"), Pair("c", "old"),
                                               Pair("d", "old")));
    EXPECT_THAT(keys_of(c.received), ElementsAre("c"));
  }
}

TEST_F(DefaultHub, List_OfTheEmptyState_EndsAtOnce) {
  Client& c = h.watch({.intervals = {everything()}, .list = true});
  h.run();
  EXPECT_EQ(c.received.list_end, 0u);
  h.put("a", "1");
  Client& from_one = h.watch({.intervals = {everything()}, .from = 1, .list = true});
  h.run();
  EXPECT_THAT(keys_of(c.received), ElementsAre("a"));
  EXPECT_EQ(from_one.received.list_end, 0u);
  EXPECT_THAT(from_one.received.listed, IsEmpty());
  EXPECT_THAT(keys_of(from_one.received), ElementsAre("a"));
}

TEST(WatchHub, SlowWatch_HasOneBatchInFlight_AndMissesNothing) {
  Harness h({.ring_bytes_max = 2000, .batch_bytes_max = 1000});
  Client& slow = h.watch({.intervals = {everything()}});
  Client& fast = h.watch({.intervals = {everything()}});
  h.run();
  slow.sink->set_slow(true);
  for (int i = 0; i < 1000; ++i) {
    h.put("key", std::to_string(i));
    h.run();
    ASSERT_LE(slow.sink->outstanding(), 1u);
    ASSERT_LE(h.hub->stats().ring_bytes, 2000u);
  }
  EXPECT_EQ(fast.received.events.size(), 1000u);
  EXPECT_LT(slow.received.events.size(), 20u);
  EXPECT_EQ(h.hub->stats().behind, 1u);
  slow.sink->set_slow(false);
  h.run();
  ASSERT_EQ(slow.received.events.size(), 1000u);
  EXPECT_EQ(slow.received.events, fast.received.events);
  EXPECT_EQ(h.hub->stats().behind, 0u);
}

TEST(WatchHub, RevisionLargerThanABatch_IsSentInPartialBatches) {
  Harness h({.batch_bytes_max = 1000});
  Client& c = h.watch({.intervals = {everything()}});
  h.run();
  std::vector<TwinSource::Edit> edits;
  for (int i = 0; i < 100; ++i) edits.push_back({"key" + std::to_string(1000 + i), "value"});
  h.put("before", "x");
  h.change(edits);
  h.put("after", "x");
  h.run();
  EXPECT_EQ(c.received.events.size(), 102u);
  EXPECT_GT(c.received.batches, 10u);
  EXPECT_FALSE(c.received.partial);
}

// The work is linear in the number of changes, and bounded per turn.
TEST(WatchHub, RevisionTooLargeForTheRing_IsReadOnce_InSteps) {
  const auto work = [](int size) {
    Harness h({.ring_bytes_max = 1000});
    Client& all = h.watch({.intervals = {everything()}});
    Client& last = h.watch({.intervals = {single("z")}});
    h.run();
    std::vector<TwinSource::Edit> edits;
    for (int i = 0; i < size; ++i) edits.push_back({"key" + std::to_string(i), "value"});
    edits.push_back({"z", "value"});
    h.change(edits);
    h.source.changes_read = 0;
    h.scope.poll();
    EXPECT_LT(h.source.changes_read, 25'000u) << "in one turn";
    h.run();
    EXPECT_EQ(all.received.events.size(), edits.size());
    EXPECT_EQ(last.received.events.size(), 1u);
    EXPECT_FALSE(all.received.partial);
    EXPECT_FALSE(last.received.partial);
    return h.source.changes_read;
  };
  const std::size_t usual = work(20'000);
  EXPECT_LT(usual, 20'000u * 2 * 2);
  EXPECT_LT(work(200'000), 12 * usual);
}

TEST_F(DefaultHub, IdleWatch_GetsProgressNotifications) {
  Client& c = h.watch({.intervals = {single("a")}, .progress_ms = 500});
  Client& by_default = h.watch({.intervals = {single("a")}});
  Client& filtered = h.watch({.intervals = {everything()}, .no_put = true, .progress_ms = 500});
  h.run();
  for (int i = 0; i < 20; ++i) h.put("b", std::to_string(i));
  h.run();
  h.advance(milliseconds(499));
  EXPECT_THAT(c.received.progress, IsEmpty());
  h.advance(milliseconds(1));
  EXPECT_THAT(c.received.progress, ElementsAre(20));
  EXPECT_THAT(filtered.received.progress, ElementsAre(20));
  h.advance(milliseconds(400));
  h.put("a", "1");
  h.run();
  h.advance(milliseconds(400));
  EXPECT_THAT(c.received.progress, ElementsAre(20)) << "it has just received another batch";
  h.advance(milliseconds(100));
  EXPECT_THAT(c.received.progress, ElementsAre(20, 21));
  EXPECT_THAT(by_default.received.progress, IsEmpty());
  h.advance(seconds(10));
  EXPECT_EQ(by_default.received.progress.size(), 1u);
}

TEST_F(DefaultHub, IdleWatch_GetsProgressAtLeastOnceAMinute) {
  h.put("b", "1");
  Client& c = h.watch({.intervals = {single("a")}, .progress_ms = UINT32_MAX});
  h.run();
  h.advance(seconds(59));
  EXPECT_THAT(c.received.progress, IsEmpty());
  h.advance(seconds(1));
  EXPECT_THAT(c.received.progress, ElementsAre(1));
}

TEST_F(DefaultHub, CompactedStart_IsRefused_WithTheOldestRevisionKept) {
  for (int i = 0; i < 10; ++i) h.put("a", std::to_string(i));
  h.source.compact(Revision(5));
  Client& c = h.watch({.intervals = {single("a")}, .from = 4});
  Client& edge = h.watch({.intervals = {single("a")}, .from = 5});
  h.run();
  EXPECT_EQ(c.refused, ErrorCode::kCompacted);
  EXPECT_EQ(c.refused_revision, 5u);
  EXPECT_EQ(edge.received.events.size(), 6u);
}

TEST(WatchHub, WatchOvertakenByCompaction_Fails_AfterTheEventsAlreadyFound) {
  Harness h({.ring_bytes_max = 500, .batch_bytes_max = 500});
  Client& c = h.watch({.intervals = {everything()}});
  h.run();
  c.sink->set_slow(true);
  for (int i = 0; i < 100; ++i) h.put("a", std::to_string(i));
  h.run();
  h.source.compact(Revision(90));
  c.sink->set_slow(false);
  h.run();
  EXPECT_EQ(c.received.failure, ErrorCode::kCompacted);
  EXPECT_TRUE(c.received.done);
  EXPECT_EQ(h.hub->stats().watches, 0u);
  for (std::size_t i = 0; i < c.received.events.size(); ++i) {
    EXPECT_EQ(c.received.events[i].mod_revision, i + 1);
  }
}

TEST_F(DefaultHub, NextRevision_CanBeWatched_AndALaterOneTimesOut) {
  h.put("a", "1");
  Client& next = h.watch({.intervals = {single("a")}, .from = 2});
  Client& beyond = h.watch({.intervals = {single("a")}, .from = 5});
  h.run();
  EXPECT_EQ(next.start, 2u);
  EXPECT_FALSE(beyond.answered);
  h.advance(seconds(1));
  EXPECT_EQ(beyond.refused, ErrorCode::kFutureRevision);
  EXPECT_EQ(beyond.refused_revision, 1u);
}

TEST_F(DefaultHub, WatchAheadOfThisMember_Starts_WhenTheMemberCatchesUp) {
  h.put("a", "1");
  Client& ahead = h.watch({.intervals = {single("a")}, .from = 4});
  h.run();
  for (int i = 2; i < 6; ++i) h.put("a", std::to_string(i));
  h.run();
  EXPECT_EQ(ahead.start, 4u);
  ASSERT_EQ(ahead.received.events.size(), 2u);
  EXPECT_EQ(ahead.received.events[0].mod_revision, 4u);
}

TEST_F(DefaultHub, InvalidRequests_GetSpecificErrors) {
  Client& nothing = h.watch({});
  Client& empty = h.watch({.intervals = {single("")}});
  Client& reversed = h.watch({.intervals = {from_to("b", "a")}});
  h.run();
  EXPECT_EQ(nothing.refused, ErrorCode::kInvalidArgument);
  EXPECT_EQ(empty.refused, ErrorCode::kEmptyKey);
  EXPECT_EQ(reversed.refused, ErrorCode::kReversedRange);
}

TEST_F(DefaultHub, DroppingTheHandle_EndsTheWatch) {
  Client& c = h.watch({.intervals = {everything()}});
  h.run();
  EXPECT_EQ(h.hub->stats().watches, 1u);
  c.handle = nullptr;
  h.run();
  EXPECT_EQ(h.hub->stats().watches, 0u);
  h.put("a", "1");
  h.run();
  EXPECT_THAT(c.received.events, IsEmpty());
}

TEST(WatchHub, ClientThatFails_LosesItsWatch) {
  class Broken final : public schema::WatchSink::Server {
    kj::Promise<void> deliver(DeliverContext) override {
      return KJ_EXCEPTION(DISCONNECTED, "the client is gone");
    }
  };
  Harness h;
  auto request = h.hub->service().watchRequest();
  request.initRequest().initRanges(1)[0].setToEnd();
  request.setSink(kj::heap<Broken>());
  auto response = request.send().wait(h.scope);
  EXPECT_EQ(h.hub->stats().watches, 1u);
  h.put("a", "1");
  h.run();
  EXPECT_EQ(h.hub->stats().watches, 0u);
}

TEST_F(DefaultHub, ShutDown_FailsEveryWatch_AndRejectsNewOnes) {
  Client& idle = h.watch({.intervals = {single("a")}});
  Client& slow = h.watch({.intervals = {single("a")}});
  Client& waiting = h.watch({.intervals = {single("a")}, .from = 100});
  h.run();
  slow.sink->set_slow(true);
  h.put("a", "1");
  h.run();
  h.hub->shut_down();
  // The client first accepts the batch that was in flight.
  slow.sink->set_slow(false);
  h.run();
  for (const Client* c : {&idle, &slow}) {
    EXPECT_EQ(c->received.failure, ErrorCode::kShuttingDown);
    EXPECT_EQ(c->received.events.size(), 1u);
  }
  EXPECT_EQ(waiting.refused, ErrorCode::kShuttingDown);
  Client& late = h.watch({.intervals = {single("a")}});
  h.run();
  EXPECT_EQ(late.refused, ErrorCode::kShuttingDown);
}

TEST_F(DefaultHub, CapabilitiesMayOutliveTheHub) {
  Client& c = h.watch({.intervals = {single("a")}});
  h.run();
  auto service = h.hub->service();
  h.hub.reset();
  c.handle = nullptr;
  auto request = service.watchRequest();
  request.initRequest().initRanges(1)[0].setToEnd();
  KJ_IF_MAYBE (sink, c.sink_capability) request.setSink(*sink);
  auto response = request.send().wait(h.scope);
  EXPECT_EQ(response.getFailure().getCode(), static_cast<int>(ErrorCode::kShuttingDown));
}

TEST_F(DefaultHub, WatchThatWaitsForItsRevision_DoesNotKeepTheHub) {
  auto request = h.hub->service().watchRequest();
  request.initRequest().initRanges(1)[0].setToEnd();
  request.getRequest().setFromRevision(5);
  KJ_IF_MAYBE (sink, h.watch({.intervals = {single("a")}}).sink_capability) request.setSink(*sink);
  auto response = request.send();
  ASSERT_FALSE(response.poll(h.scope));
  h.hub.reset();
  EXPECT_TRUE(response.poll(h.scope));
}

// Unwatched changes are not copied, and cost watches of other keys nothing.
TEST_F(DefaultHub, UnwatchedChanges_UseNoMemory) {
  Client& c = h.watch({.intervals = {single("a"), from_to("m", "n")}});
  h.run();
  for (int i = 0; i < 100; ++i) h.put("b" + std::to_string(i), "x");
  EXPECT_EQ(h.hub->stats().ring_bytes, 0u);
  h.put("m1", "x");
  EXPECT_GT(h.hub->stats().ring_bytes, 0u);
  h.run();
  EXPECT_THAT(keys_of(c.received), ElementsAre("m1"));
}

TEST(WatchHub, WorkOfATurn_IsBounded) {
  Harness h({.batch_bytes_max = 1000});
  for (int i = 0; i < 50'000; ++i) h.put("b", "x");
  h.watch({.intervals = {single("a")}, .from = 1});
  // Runs everything that can run without advancing time.
  h.scope.poll();
  EXPECT_EQ(h.hub->stats().behind, 1u);
  h.run();
  EXPECT_EQ(h.hub->stats().behind, 0u);
}

// The events that 20 watches deliver in five turns, each of which has 200 writes. Every reading of
// the clock takes 1 us.
std::size_t delivered_in_a_flood(bool begin_in_the_past) {
  Instant now;
  Harness h({.timer = SliceTimer([&now] { return now += microseconds(1); })});
  const auto write = [&h](int count) {
    for (int i = 0; i < count; ++i) h.put("a", std::string(1000, 'x'));
  };
  if (begin_in_the_past) write(2000);
  for (int i = 0; i < 20; ++i) h.watch({.intervals = {single("a")}, .from = 1});
  h.scope.poll();
  for (int turn = 0; turn < 5; ++turn) {
    h.timer.advanceTo(h.timer.now() + 1 * kj::MILLISECONDS);
    write(200);
    h.scope.poll();
  }
  std::size_t events = 0;
  for (const auto& client : h.clients) events += client->received.events.size();
  return events;
}

TEST(WatchHub, ShareOfATurn_KeepsPaceWithAFloodOfWrites_ButDoesNotGrowForPastEvents) {
  constexpr std::size_t kNewEvents = 20 * 5 * 200;
  EXPECT_EQ(delivered_in_a_flood(/*begin_in_the_past=*/false), kNewEvents);
  EXPECT_LT(3 * delivered_in_a_flood(/*begin_in_the_past=*/true), kNewEvents);
}

// Every other request of the member takes a few turns.
TEST(WatchHub, ShareOfATurn_StaysSmall_WhenFewWritesHaveManyWatches) {
  Instant now;
  Harness h({.timer = SliceTimer([&now] { return now += microseconds(10); })});
  for (int i = 0; i < 1000; ++i) h.watch({.intervals = {single("a")}});
  h.run();
  for (int turn = 0; turn < 40; ++turn) {
    const Instant began = now;
    h.timer.advanceTo(h.timer.now() + 1 * kj::MILLISECONDS);
    h.put("a", std::string(1000, 'x'));
    h.scope.poll();
    ASSERT_LT(now - began, 3 * SliceTimer::kSliceTime) << "turn " << turn;
    ASSERT_GT(h.hub->stats().lag_max, 0u);
  }
}

TEST_F(DefaultHub, UpkeepOfManyWatches_IsSpreadOverTurns) {
  for (int i = 0; i < 2000; ++i) h.watch({.intervals = {single("a")}, .progress_ms = 100});
  h.run();
  const auto expect_slices = [&](const auto& done) {
    h.scope.poll();
    EXPECT_LT(done(), 1000);
    h.run();
    EXPECT_EQ(done(), 1000);
  };
  const auto count = [&](const auto& is_done) {
    return std::count_if(h.clients.begin(), h.clients.begin() + 1000, is_done);
  };
  h.timer.advanceTo(h.timer.now() + 100 * kj::MILLISECONDS);
  expect_slices([&] { return count([](auto& c) { return !c->received.progress.empty(); }); });

  for (int i = 1000; i < 2000; ++i) h.clients[i]->handle = nullptr;
  expect_slices([&] { return 2000 - static_cast<int>(h.hub->stats().watches); });

  h.read_index = [](Duration) { return Result<Index>(make_error(ErrorCode::kNoQuorum, "lost")); };
  h.timer.advanceTo(h.timer.now() + 1 * kj::SECONDS);
  expect_slices([&] { return count([](auto& c) { return c->received.failure.has_value(); }); });
}

using WatchQuorum = DefaultHub;

// --- Contact with the majority ------------------------------------------------------------------

TEST_F(WatchQuorum, IsolatedMember_FailsItsWatches_AndRejectsNewOnes) {
  Client& idle = h.watch({.intervals = {single("a")}, .progress_ms = 100});
  Client& busy = h.watch({.intervals = {single("b")}});
  h.run();
  h.put("b", "1");
  h.run();
  h.advance(milliseconds(200));
  const auto received = idle.received.progress.size();
  EXPECT_GT(received, 0u);

  const auto reachable = h.read_index;
  h.cut_off();
  h.put("b", "2");
  for (int i = 0; i < 35; ++i) h.advance(milliseconds(100));
  EXPECT_EQ(idle.received.failure, ErrorCode::kNoQuorum);
  EXPECT_EQ(busy.received.failure, ErrorCode::kNoQuorum);
  EXPECT_THAT(revisions_of(busy.received), ElementsAre(1, 2));
  EXPECT_EQ(idle.received.progress.size(), received)
      << "no majority confirmed that this was the newest revision";
  EXPECT_EQ(h.hub->stats().watches, 0u);

  Client& from_now = h.watch({.intervals = {single("a")}});
  Client& resumed = h.watch({.intervals = {single("a")}, .from = 2});
  for (int i = 0; i < 11; ++i) h.advance(milliseconds(100));
  EXPECT_EQ(from_now.refused, ErrorCode::kNoQuorum);
  EXPECT_EQ(resumed.refused, ErrorCode::kNoQuorum);

  h.read_index = reachable;
  Client& healed = h.watch({.intervals = {single("b")}, .from = 2});
  h.run();
  EXPECT_THAT(revisions_of(healed.received), ElementsAre(2));
  for (int i = 0; i < 100; ++i) h.advance(milliseconds(100));
  EXPECT_FALSE(healed.received.failure);
}

TEST_F(WatchQuorum, ShortInterruption_FailsNoWatch) {
  Client& c = h.watch({.intervals = {single("a")}, .progress_ms = 100});
  h.run();
  const auto reachable = h.read_index;
  h.read_index = [&](Duration) {
    return h.timer.afterDelay(2 * kj::SECONDS).then([]() -> Result<Index> { return Index(1); });
  };
  h.advance(milliseconds(300));
  const auto received = c.received.progress.size();
  h.read_index = reachable;
  h.advance(milliseconds(1000));
  EXPECT_EQ(c.received.progress.size(), received);
  h.put("b", "1");
  h.advance(milliseconds(1000));
  EXPECT_FALSE(c.received.failure);
  ASSERT_GT(c.received.progress.size(), received);
  EXPECT_EQ(c.received.progress.back(), 1u);
}

// Changes that a lagging member has yet to apply are in the past for a new watch.
TEST_F(WatchQuorum, FromNow_StartsAtTheClustersRevision) {
  h.put("a", "1");
  std::vector<kj::Own<kj::PromiseFulfiller<Result<Index>>>> gates;
  h.read_index = [&](Duration) {
    auto pair = kj::newPromiseAndFulfiller<Result<Index>>();
    gates.push_back(kj::mv(pair.fulfiller));
    return kj::mv(pair.promise);
  };
  Client& c = h.watch({.intervals = {everything()}});
  Client& list = h.watch({.intervals = {everything()}, .list = true});
  h.scope.poll();
  for (int i = 2; i <= 5; ++i) h.put("a", std::to_string(i));
  h.run();
  EXPECT_FALSE(c.answered);
  ASSERT_EQ(gates.size(), 2u);
  gates[0]->fulfill(Index(1));
  gates[1]->fulfill(Index(3));
  h.run();
  EXPECT_EQ(c.start, 2u);
  EXPECT_THAT(revisions_of(c.received), ElementsAre(2, 3, 4, 5));
  EXPECT_EQ(list.start, 4u);
  EXPECT_THAT(list.received.listed, ElementsAre(Pair("a", "3")));
  EXPECT_THAT(revisions_of(list.received), ElementsAre(4, 5));
}

TEST_F(WatchQuorum, FromNow_IncludesWritesDuringTheReadBarrier) {
  h.put("a", "1");
  Client* c = nullptr;
  h.read_index = [&](Duration) {
    return h.timer.afterDelay(10 * kj::MILLISECONDS).then([]() -> Result<Index> {
      return Index(1);
    });
  };
  c = &h.watch({.intervals = {everything()}});
  h.run();
  h.put("a", "2");
  h.advance(milliseconds(10));
  EXPECT_EQ(c->start, 2u);
  EXPECT_THAT(revisions_of(c->received), ElementsAre(2));
}

TEST_F(WatchQuorum, FromNow_DoesNotStartBeforeASnapshotInstalledMeanwhile) {
  h.put("a", "1");
  h.read_index = [&](Duration) {
    return h.timer.afterDelay(10 * kj::MILLISECONDS).then([]() -> Result<Index> {
      return Index(4);
    });
  };
  Client& c = h.watch({.intervals = {everything()}});
  h.run();
  for (int i = 2; i <= 5; ++i) h.source.apply({{"a", "untold"}});
  h.source.compact(Revision(5));
  h.hub->on_reloaded();
  h.advance(milliseconds(10));
  EXPECT_FALSE(c.refused);
  EXPECT_EQ(c.start, 6u);
}

// --- Watches that share a sink ------------------------------------------------------------------

// One line per message: "1 2: a@3 b@3" is for watches 1 and 2.
class SharedSink final : public schema::WatchSink::Server {
 public:
  explicit SharedSink(std::vector<std::string>& received) : received_(received) {}
  kj::Promise<void> deliver(DeliverContext context) override {
    const auto batch = context.getParams().getBatch();
    std::string line;
    for (const std::uint32_t number : batch.getWatches()) line += std::to_string(number) + " ";
    if (line.empty()) line = "all ";
    line.back() = ':';
    if (batch.isProgress()) line += " progress " + std::to_string(batch.getProgress());
    if (batch.isListEnd()) line += " list " + std::to_string(batch.getListEnd());
    if (batch.isFailure()) line += " failure " + std::to_string(batch.getFailure().getCode());
    if (batch.isEvents()) {
      for (const auto event : batch.getEvents()) {
        const auto key = event.getCurrent().getKey();
        line += " " + std::string(key.asChars().begin(), key.size()) + "@" +
                std::to_string(event.getCurrent().getModRevision());
      }
    }
    received_.push_back(std::move(line));
    return kj::READY_NOW;
  }

 private:
  std::vector<std::string>& received_;
};

class WatchesThatShare : public testing::Test {
 protected:
  WatchesThatShare() {
    auto request = h.hub->service().shareRequest();
    request.setSink(kj::heap<SharedSink>(received));
    service = request.send().wait(h.scope).getWatch();
  }
  ~WatchesThatShare() noexcept override {}
  schema::WatchHandle::Client watch(std::uint32_t number, const KeyInterval& keys,
                                    std::uint64_t from = 0) {
    auto request = service->watchRequest();
    auto wanted = request.initRequest();
    wanted.setNumber(number);
    wanted.setFromRevision(from);
    wanted.setProgressMs(1000);
    auto range = wanted.initRanges(1)[0];
    range.setBegin(HubHarness::data(keys.begin));
    if (keys.is_single()) {
      range.setSingle();
    } else {
      range.setToEnd();
    }
    auto answer = request.send().wait(h.scope);
    EXPECT_FALSE(answer.hasFailure());
    return answer.getHandle();
  }
  std::vector<std::string> take() { return std::exchange(received, {}); }

  std::vector<std::string> received;
  Harness h;
  std::optional<schema::Watch::Client> service;
};

TEST_F(WatchesThatShare, IdenticalBatches_AreSentAsOneMessage) {
  const auto first = watch(1, single("a"));
  const auto second = watch(2, single("a"));
  const auto all = watch(3, everything());
  const auto other = watch(4, single("b"));
  h.put("a", "1");
  h.run();
  EXPECT_THAT(take(), ElementsAre("1 2 3: a@1"));
  h.change({{"a", "2"}, {"b", "2"}});
  h.run();
  EXPECT_THAT(take(), testing::UnorderedElementsAre("1 2: a@2", "3: a@2 b@2", "4: b@2"));
  h.advance(milliseconds(1000));
  EXPECT_THAT(take(), ElementsAre("1 2 3 4: progress 2"));
  EXPECT_EQ(h.hub->stats().watches, 4u);
}

TEST_F(WatchesThatShare, RequestedProgress_IsSentOnce_WhenAllHaveCaughtUp) {
  auto first = watch(1, single("a"));
  auto second = watch(2, single("b"));
  const auto hold = [&](bool held) {
    auto request = second.holdRequest();
    request.setHeld(held);
    request.send().wait(h.scope);
    h.run();
  };
  hold(true);
  h.put("b", "1");
  h.put("c", "1");
  first.requestProgressRequest().send().wait(h.scope);
  h.run();
  EXPECT_THAT(take(), IsEmpty());
  hold(false);
  EXPECT_THAT(take(), ElementsAre("2: b@1", "all: progress 2"));
}

TEST_F(WatchesThatShare, Cancel_EndsNoWatchOfAnotherSink) {
  auto handle = watch(1, single("a"));
  h.watch({.intervals = {single("a")}});
  h.run();
  auto request = handle.cancelRequest();
  request.setId(2);
  request.send().wait(h.scope);
  EXPECT_EQ(h.hub->stats().watches, 2u);
}

TEST(WatchHub, WatchesOpenedTogether_ShareABarrier_AndFailAndEndIndividually) {
  std::vector<std::string> received;
  Harness h;
  h.put("a", "1");
  auto share = h.hub->service().shareRequest();
  share.setSink(kj::heap<SharedSink>(received));
  share.setOneHandle(true);
  const auto shared = share.send().wait(h.scope);
  auto service = shared.getWatch();
  SharedWatches& watches = *h.hub->shared_watches(service).wait(h.scope);
  auto single_request = service.watchRequest();
  single_request.initRequest().initRanges(1)[0].setToEnd();
  auto cancel = shared.getHandle().cancelRequest();
  cancel.setId(single_request.send().wait(h.scope).getId());
  cancel.send().wait(h.scope);

  capnp::MallocMessageBuilder message;
  auto header = message.initRoot<schema::Header>();
  auto requests = message.getOrphanage().newOrphan<capnp::List<schema::WatchRequest>>(4);
  for (unsigned i = 1; i < 4; ++i) {
    requests.get()[i].initRanges(1)[0].setToEnd();
    requests.get()[i].setNumber(i);
    requests.get()[i].setAwaitStart(true);
  }
  int barriers = 0;
  h.read_index = [&barriers, real = h.read_index](Duration timeout) {
    ++barriers;
    return real(timeout);
  };
  const auto opened = watches.open(requests.getReader(), header).wait(h.scope);
  EXPECT_EQ(barriers, 1);
  EXPECT_EQ(header.getMemberId(), 7u);
  EXPECT_EQ(opened[0].error().code, ErrorCode::kInvalidArgument);
  EXPECT_EQ(opened[1]->start, Revision(2));
  watches.cancel(opened[2]->id);
  h.put("a", "2");
  h.run();
  EXPECT_THAT(received, ElementsAre("1 3: a@2"));
}

TEST(WatchHub, SerialSinks_FinishTheirRevisions_BeforeManyOthersBegin) {
  constexpr std::size_t kSinks = 20;
  Harness h;
  std::vector<std::vector<std::string>> received(kSinks);
  std::vector<schema::WatchHandle::Client> handles;
  for (auto& lines : received) {
    auto share = h.hub->service({}, {.serial = true}).shareRequest();
    share.setSink(kj::heap<SharedSink>(lines));
    auto request = share.send().wait(h.scope).getWatch().watchRequest();
    request.initRequest().initRanges(1)[0].setToEnd();
    handles.push_back(request.send().wait(h.scope).getHandle());
  }
  h.run();
  const std::string value(kWatchBatchBytesMax, 'v');
  h.change({{"a", value}, {"b", value}, {"c", value}});
  for (std::size_t turn = 0; turn < kSinks * 3; ++turn) {
    h.scope.poll();
    EXPECT_LE(
        std::ranges::count_if(received, [](const auto& lines) { return lines.size() % 3 != 0; }),
        4);
    h.timer.advanceTo(h.timer.now());
  }
  EXPECT_THAT(received, testing::Each(ElementsAre("0: a@1", "0: b@1", "0: c@1")));
}

TEST_F(WatchesThatShare, LaggingWatch_JoinsTheOthers_OnceCaughtUp) {
  const auto first = watch(1, single("a"));
  for (int i = 1; i <= 3; ++i) h.put("a", "x");
  h.run();
  take();
  const auto second = watch(2, single("a"), 2);
  h.run();
  EXPECT_THAT(take(), ElementsAre("2: a@2 a@3"));
  h.put("a", "x");
  h.run();
  EXPECT_THAT(take(), ElementsAre("1 2: a@4"));
}

TEST_F(WatchesThatShare, HeldWatch_BlocksNoOthers_AndMissesNothing) {
  const auto first = watch(1, single("a"));
  auto second = watch(2, single("a"));
  const auto hold = [&](bool held) {
    auto request = second.holdRequest();
    request.setHeld(held);
    request.send().wait(h.scope);
  };
  hold(true);
  for (int i = 1; i <= 100; ++i) {
    h.put("a", "x");
    h.run();
  }
  const auto lines = take();
  ASSERT_EQ(lines.size(), 100u);
  EXPECT_EQ(lines.back(), "1: a@100");
  hold(false);
  h.run();
  const auto late = take();
  ASSERT_EQ(late.size(), 1u);
  EXPECT_TRUE(late[0].starts_with("2: a@1 a@2 ")) << late[0];
  EXPECT_TRUE(late[0].ends_with(" a@100")) << late[0];
}

TEST_F(WatchesThatShare, Watches_CanEndIndividuallyOrTogether) {
  const auto first = watch(1, single("a"));
  {
    const auto second = watch(2, single("a"));
    h.put("a", "1");
    h.run();
    EXPECT_THAT(take(), ElementsAre("1 2: a@1"));
  }
  const auto third = watch(3, everything());
  h.put("a", "2");
  h.run();
  EXPECT_THAT(take(), ElementsAre("1 3: a@2"));
  h.hub->shut_down();
  h.run();
  EXPECT_THAT(take(), ElementsAre(testing::StartsWith("1 3: failure")));
}

using WatchHubReloaded = DefaultHub;

// --- After installing a snapshot ----------------------------------------------------------------

TEST_F(WatchHubReloaded, LiveWatch_SeesTheSnapshotsChanges_Once) {
  Client& all = h.watch({.intervals = {everything()}});
  Client& b = h.watch({.intervals = {single("b")}});
  h.run();
  h.put("a", "1");
  h.run();
  for (const char* key : {"b", "c", "b"}) h.source.apply({{key, "untold"}});
  h.hub->on_reloaded();
  h.run();
  h.put("b", "5");
  h.run();
  EXPECT_THAT(revisions_of(all.received), ElementsAre(1, 2, 3, 4, 5));
  EXPECT_THAT(revisions_of(b.received), ElementsAre(2, 4, 5));
}

TEST_F(WatchHubReloaded, ManyWatches_AreSwitchedOverSeveralTurns_AndMissNothingMeanwhile) {
  for (int i = 0; i < 1200; ++i) h.watch({.intervals = {single("a")}});
  h.run();
  for (int snapshots = 0; snapshots < 2; ++snapshots) {
    h.timer.advanceTo(h.timer.now() + 1 * kj::MILLISECONDS);
    h.source.apply({{"a", "untold"}});
    h.hub->on_reloaded();
    h.scope.poll();
    EXPECT_GT(h.hub->stats().behind, 0u);
    EXPECT_LT(h.hub->stats().behind, 1200u);
    h.put("a", "meanwhile");
  }
  h.run();
  h.put("a", "afterwards");
  h.run();
  for (const auto& client : h.clients) {
    ASSERT_THAT(revisions_of(client->received), ElementsAre(1, 2, 3, 4, 5));
  }
}

TEST_F(WatchHubReloaded, WatchWithABatchInFlight_ContinuesAfterIt) {
  Client& c = h.watch({.intervals = {everything()}});
  h.run();
  c.sink->set_slow(true);
  for (int i = 1; i <= 600; ++i) h.put("k", std::string(4000, 'x'));
  h.run();
  const std::size_t before = c.received.events.size();
  EXPECT_GT(before, 0u);
  EXPECT_LT(before, 600u);
  h.source.apply({{"untold", "601"}});
  h.hub->on_reloaded();
  h.put("k", "602");
  h.run();
  c.sink->set_slow(false);
  h.run();
  ASSERT_EQ(c.received.events.size(), 602u);
  for (std::size_t i = 0; i < 602; ++i) EXPECT_EQ(c.received.events[i].mod_revision, i + 1);
}

// The watch has unread offers. The snapshot's changes must not displace them.
TEST_F(WatchHubReloaded, WatchWithPendingRevisions_ReadsThemAll) {
  Client& c = h.watch({.intervals = {everything()}});
  h.run();
  c.sink->set_slow(true);
  for (int i = 1; i <= 20; ++i) {
    h.put("k", std::string(50'000, 'x'));
    h.run();
  }
  EXPECT_LT(c.received.events.size(), 20u);
  EXPECT_EQ(h.hub->stats().behind, 0u);
  h.source.apply({{"untold", "21"}});
  h.hub->on_reloaded();
  c.sink->set_slow(false);
  h.run();
  ASSERT_EQ(c.received.events.size(), 21u);
  for (std::size_t i = 0; i < 21; ++i) EXPECT_EQ(c.received.events[i].mod_revision, i + 1);
}

// Changes that were not yet offered when the snapshot was installed must not be skipped.
TEST_F(WatchHubReloaded, UndeliveredChanges_AreDelivered) {
  Client& c = h.watch({.intervals = {everything()}});
  h.run();
  h.put("a", "1");
  h.put("a", "2");
  h.source.apply({{"untold", "3"}});
  h.hub->on_reloaded();
  h.run();
  EXPECT_THAT(revisions_of(c.received), ElementsAre(1, 2, 3));
}

TEST_F(WatchHubReloaded, WatchAtACompactedPosition_Fails) {
  Client& live = h.watch({.intervals = {everything()}});
  Client& ahead = h.watch({.intervals = {everything()}, .progress_ms = 1000});
  h.run();
  h.put("a", "1");
  h.run();
  for (int i = 0; i < 10; ++i) h.source.apply({{"untold", "x"}});
  h.source.compact(Revision(5));
  h.hub->on_reloaded();
  h.run();
  EXPECT_EQ(live.received.failure, ErrorCode::kCompacted);
  EXPECT_TRUE(live.received.done);
  EXPECT_EQ(ahead.received.failure, ErrorCode::kCompacted);
  EXPECT_EQ(h.hub->stats().watches, 0u);
}

TEST_F(WatchHubReloaded, WatchOfAFutureRevision_Starts_WhenTheSnapshotReachesIt) {
  Client& c = h.watch({.intervals = {everything()}, .from = 4});
  h.run();
  EXPECT_FALSE(c.answered);
  for (int i = 0; i < 5; ++i) h.source.apply({{"untold", "x"}});
  h.hub->on_reloaded();
  h.run();
  EXPECT_TRUE(c.answered);
  EXPECT_THAT(revisions_of(c.received), ElementsAre(4, 5));
}

TEST_F(WatchHubReloaded, Progress_ReflectsTheNewState) {
  Client& c = h.watch({.intervals = {single("a")}, .progress_ms = 1000});
  h.run();
  for (int i = 0; i < 5; ++i) h.source.apply({{"untold", "x"}});
  h.hub->on_reloaded();
  h.run();
  h.advance(milliseconds(1000));
  EXPECT_THAT(c.received.progress, ElementsAre(5));
}

}  // namespace
}  // namespace coord::service
