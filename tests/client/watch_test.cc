// Resumable watches: every event once and in order, or an error.
#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

using Kind = WatchUpdate::Kind;

WatchEvent event(std::uint64_t revision, std::string key) {
  WatchEvent made;
  made.current.key = std::move(key);
  made.current.mod_revision = Revision(revision);
  return made;
}

class WatchTest : public SimulatedClientTest {
 protected:
  // Destroy the client while the state that its callbacks write to still exists.
  void TearDown() override { destroy_client(); }

  // Records each update as "KEY@REVISION" or as its kind. A cluster's first write has revision 2.
  WatchCallback record() {
    return [this](Result<WatchUpdate> update) {
      if (!update.ok()) {
        received.push_back("error " + std::string(to_string(update.error().code)));
        return;
      }
      switch (update->kind) {
        case Kind::kListBegin:
          received.push_back("begin");
          break;
        case Kind::kListed:
          for (const KeyValue& listed : update->listed) received.push_back("listed " + listed.key);
          break;
        case Kind::kListEnd:
          received.push_back("end " + std::to_string(update->revision.value()));
          break;
        case Kind::kEvents:
          for (const WatchEvent& each : update->events) {
            received.push_back(each.current.key + "@" +
                               std::to_string(each.current.mod_revision.value()));
          }
          break;
        case Kind::kProgress:
          break;
      }
    };
  }
  std::size_t watch_calls() { return cluster.on(kWatch).calls; }
  std::vector<std::string> received;
  using Received = std::vector<std::string>;
};

TEST_F(WatchTest, Events_ArriveOnceAndInOrder_AcrossDisconnects) {
  auto watcher = client().watch({KeyRange::prefix("k")}, {.from = Revision(1)}, record());
  Received expected;
  for (int i = 1; i <= 30; ++i) {
    ASSERT_TRUE(put("k", std::to_string(i)).ok());
    expected.push_back("k@" + std::to_string(i + 1));
    if (i % 3 == 0) {
      // Events that happen while disconnected must arrive too.
      member(static_cast<std::size_t>(i) % 3).cut();
      member(static_cast<std::size_t>(i + 1) % 3).cut();
    }
  }
  pass(std::chrono::seconds(1));
  EXPECT_EQ(received, expected);
}

TEST_F(WatchTest, FromNow_MeansTheFirstAnswer_NotTheLatestReconnection) {
  auto watcher = client().watch({KeyRange::all()}, {}, record());
  pass(std::chrono::milliseconds(100));
  for (std::size_t i = 0; i < 3; ++i) {
    member(i).cut();
    member(i).up = false;
  }
  // This write happens while the watch is disconnected.
  cluster.write(service::commands::put("x", ""));
  pass(std::chrono::milliseconds(100));
  for (std::size_t i = 0; i < 3; ++i) member(i).up = true;
  pass(std::chrono::seconds(2));
  EXPECT_EQ(received, (Received{"x@2"}));
}

TEST_F(WatchTest, ListThenWatch_LeavesNoGap) {
  ASSERT_TRUE(put("k1", "").ok());
  ASSERT_TRUE(put("k2", "").ok());
  auto watcher = client().watch({KeyRange::prefix("k")}, {.list = true}, record());
  pass(std::chrono::milliseconds(10));
  ASSERT_TRUE(put("k3", "").ok());
  pass(std::chrono::milliseconds(10));
  EXPECT_EQ(received, (Received{"begin", "listed k1", "listed k2", "end 3", "k3@4"}));
}

TEST_F(WatchTest, Watch_Fails_WhenItsStartIsCompacted) {
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(put("k", "").ok());
  ASSERT_TRUE(perform(op::Compact{Revision(4), {}}).ok());
  auto watcher = client().watch(KeyRange::all(), {.from = Revision(2)});
  std::optional<Result<WatchUpdate>> update;
  watcher.async_next(into(update));
  auto first = wait(update);
  ASSERT_FALSE(first.ok());
  EXPECT_EQ(first.error().code, ErrorCode::kCompacted);
  EXPECT_EQ(first.error().revision, Revision(4));
  update.reset();
  watcher.async_next(into(update));
  EXPECT_EQ(wait(update).error().code, ErrorCode::kCompacted);
}

TEST_F(WatchTest, Next_RejectsConcurrentCalls_AndIsCancelledWithTheWatch) {
  auto watcher = client().watch(KeyRange::all(), {.from = Revision(1)});
  std::optional<Result<WatchUpdate>> first;
  std::optional<Result<WatchUpdate>> second;
  watcher.async_next(into(first));
  watcher.async_next(into(second));
  settle();
  ASSERT_TRUE(second.has_value());
  EXPECT_EQ(second->error().code, ErrorCode::kInvalidArgument);
  EXPECT_FALSE(first.has_value());
  watcher.cancel();
  settle();
  ASSERT_TRUE(first.has_value());
  EXPECT_EQ(first->error().code, ErrorCode::kCancelled);
}

TEST_F(WatchTest, SlowConsumer_AppliesBackpressure_AndMissesNothing) {
  auto watcher = client().watch(KeyRange::prefix("k"), {.from = Revision(1)});
  for (int i = 1; i <= 40; ++i) ASSERT_TRUE(put("k", std::string(100'000, 'x')).ok());
  pass(std::chrono::seconds(30));
  std::uint64_t expected = 2;
  while (expected <= 41) {
    std::optional<Result<WatchUpdate>> update;
    watcher.async_next(into(update));
    auto got = wait(update);
    ASSERT_TRUE(got.ok());
    for (const WatchEvent& each : got->events) {
      ASSERT_EQ(each.current.mod_revision, Revision(expected++));
    }
  }
}

// A slow watch must not block other watches on the same connection.
TEST_F(WatchTest, SlowConsumer_DoesNotKeepOthersWaiting) {
  options.endpoints = {"member1:1"};
  cluster.configure({1});
  auto slow = client().watch(KeyRange::prefix("k"), {.from = Revision(1)});
  auto watcher = client().watch({KeyRange::prefix("k")}, {.from = Revision(1)}, record());
  Received expected;
  for (int i = 1; i <= 40; ++i) {
    ASSERT_TRUE(put("k", std::string(100'000, 'x')).ok());
    expected.push_back("k@" + std::to_string(i + 1));
  }
  pass(seconds(1));
  EXPECT_EQ(received, expected);
}

TEST_F(WatchTest, Subscription_DoesNotTimeOut_UnderBackpressure) {
  auto watcher = client().watch(KeyRange::prefix("k"), {.from = Revision(1)});
  for (int i = 1; i <= 11; ++i) ASSERT_TRUE(put("k", std::string(100'000, 'x')).ok());
  std::uint64_t seen = 0;
  const auto pull = [&] {
    std::optional<Result<WatchUpdate>> update;
    watcher.async_next(into(update));
    const auto got = wait(update);
    ASSERT_TRUE(got.ok());
    for (const WatchEvent& each : got->events) {
      ASSERT_EQ(each.current.mod_revision, Revision(++seen + 1));
    }
  };
  // The buffer is below its limit, but not low enough to lift backpressure.
  while (seen < 2) pull();
  const std::size_t calls = watch_calls();
  pass(seconds(30));
  EXPECT_EQ(watch_calls(), calls);
  // The idle timeout restarts when backpressure is lifted.
  while (seen < 11) pull();
  pass(milliseconds(6500));
  EXPECT_EQ(watch_calls(), calls);
}

TEST_F(WatchTest, LateBatches_AreIgnored_AfterTheWatchHasMoved) {
  ASSERT_TRUE(put("k1", "").ok());
  Script& batches = cluster.on(capnp::typeId<schema::WatchSink::DeliverParams>());
  batches.always = Fault{.request_delay = seconds(8)};
  auto watcher = client().watch({KeyRange::prefix("k")}, {.list = true}, record());
  // The subscription times out and the watch is reopened.
  pass(seconds(9));
  EXPECT_EQ(watch_calls(), 2u);
  EXPECT_EQ(received, Received());
  batches.always.reset();
  pass(seconds(10));
  EXPECT_EQ(watch_calls(), 3u);
  EXPECT_EQ(received, (Received{"begin", "listed k1", "end 2"}));
}

TEST_F(WatchTest, Watch_MovesToAnotherMember_WhenItsMemberLags) {
  cluster.server(1).lags = true;
  cluster.server(2).lags = true;
  member(1).up = member(2).up = false;
  auto watcher = client().watch({KeyRange::prefix("k")}, {.from = Revision(1)}, record());
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(put("k", "").ok());
  pass(std::chrono::milliseconds(100));
  ASSERT_EQ(received, (Received{"k@2", "k@3", "k@4"}));
  // Every member that can be reached now lags behind the watch's position.
  member(1).up = member(2).up = true;
  member(0).up = false;
  member(0).cut();
  pass(std::chrono::seconds(2));
  EXPECT_LT(watch_calls(), 40u);
  cluster.server(1).lags = false;
  cluster.write(service::commands::put("k", ""));
  pass(std::chrono::seconds(5));
  EXPECT_EQ(received, (Received{"k@2", "k@3", "k@4", "k@5"}));
}

TEST_F(WatchTest, Watch_StartsElsewhere_WhenTheFirstMemberLags) {
  cluster.server(1).lags = true;
  cluster.server(2).lags = true;
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(put("k", "").ok());
  destroy_client();
  options.endpoints = {"member2:1"};
  auto watcher = client().watch({KeyRange::prefix("k")}, {.from = Revision(6)}, record());
  pass(std::chrono::seconds(10));
  EXPECT_EQ(received, (Received{"k@6"}));
}

TEST_F(WatchTest, Watch_LeavesAnIsolatedMember_WhenOtherEndpointsAreDead) {
  ASSERT_TRUE(put("k", "").ok());
  destroy_client();
  options.endpoints.insert(options.endpoints.end(), {"gone1:1", "gone2:1"});
  cluster.isolate(0);
  member(0).on(kWatch).always = Fault{.response_delay = seconds(1)};
  member(1).up = member(2).up = false;
  auto watcher = client().watch({KeyRange::prefix("k")}, {.from = Revision(1)}, record());
  ASSERT_TRUE(pass_until([&] { return member(0).on(kWatch).calls == 1; }));
  member(1).up = member(2).up = true;
  ASSERT_TRUE(pass_until([&] { return !received.empty(); }));
  EXPECT_EQ(received, (Received{"k@2"}));
  EXPECT_EQ(member(0).on(kWatch).calls, 1u);
}

TEST_F(WatchTest, Watch_Fails_WhenItsStartIsInTheFuture) {
  ASSERT_TRUE(put("k", "").ok());
  auto watcher = client().watch({KeyRange::prefix("k")}, {.from = Revision(4)}, record());
  pass(std::chrono::seconds(1));
  EXPECT_EQ(received, (Received{"error futureRevision"}));
}

TEST_F(WatchTest, Learner_IsNotAsked_WhileOthersCanBeReached) {
  ASSERT_TRUE(put("k", "").ok());
  destroy_client();
  cluster.configure({1, 2}, {3});
  options.endpoints = {"member3:1"};
  auto watcher = client().watch({KeyRange::prefix("k")}, {.list = true}, record());
  pass(std::chrono::seconds(1));
  EXPECT_EQ(received, (Received{"begin", "listed k", "end 2"}));
  // Also when the one that serves the watch is lost.
  for (std::size_t i = 0; i < 2; ++i) {
    member(i).cut();
    pass(std::chrono::seconds(1));
  }
  EXPECT_EQ(member(2).on(kWatch).calls, 0u);
}

TEST_F(WatchTest, Learner_IsAsked_WhenNobodyElseCanBeReached) {
  cluster.configure({1, 2}, {3});
  member(0).up = false;
  member(1).up = false;
  auto watcher = client().watch({KeyRange::prefix("k")}, {.list = true}, record());
  pass(std::chrono::seconds(2));
  EXPECT_EQ(received, (Received{"begin", "end 1"}));
}

TEST_F(WatchTest, Callback_IsNotCalled_AfterTheWatcherIsDestroyed) {
  {
    auto watcher = client().watch(KeyRange::all(), {}, record());
    ASSERT_TRUE(put("a", "").ok());
    pass(milliseconds(10));
    ASSERT_EQ(received, (Received{"a@2"}));
    ASSERT_TRUE(put("b", "").ok());
  }
  received.clear();
  ASSERT_TRUE(put("c", "").ok());
  pass(seconds(1));
  EXPECT_EQ(received, Received());
}

TEST_F(WatchTest, Callback_IsNotCalledAgain_AfterDestroyingItsWatcher) {
  Watcher watcher;
  int calls = 0;
  // The callback's captures are destroyed with the watch, and may own the Watcher.
  const auto held = std::make_shared<int>();
  watcher = client().watch(KeyRange::all(), {.from = Revision(1)}, [&, held](Result<WatchUpdate>) {
    ++calls;
    watcher = {};
  });
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(put("a", "").ok());
  pass(seconds(1));
  EXPECT_EQ(calls, 1);
  EXPECT_EQ(held.use_count(), 1);
}

TEST_F(WatchTest, CancelledWatch_ReportsCancelled_AsItsLastUpdate) {
  auto watcher = client().watch(KeyRange::all(), {}, record());
  pass(milliseconds(10));
  watcher.cancel();
  ASSERT_TRUE(put("a", "").ok());
  pass(seconds(1));
  EXPECT_EQ(received, (Received{"error cancelled"}));
}

// Position tracking in isolation, fed with batches that a member may send.
class LiveWatchTest : public WatchTest {
 protected:
  internal::LiveWatch watch{{KeyRange::all()}, {.from = Revision(5)}, record()};

  void deliver(std::vector<WatchEvent> events, bool partial = false) {
    watch.on_events(std::move(events), partial);
  }
};

TEST_F(LiveWatchTest, Watch_ResumesWithinARevision_AfterAPartialBatch) {
  watch.begin_generation();
  deliver({event(5, "a"), event(6, "b"), event(6, "c")}, true);
  EXPECT_EQ(watch.next_revision(), Revision(6));
  watch.begin_generation();  // lost; opened again from revision 6
  deliver({event(6, "b")}, true);
  deliver({event(6, "c"), event(6, "d")}, true);
  deliver({event(6, "e"), event(7, "f")});
  EXPECT_EQ(watch.next_revision(), Revision(8));
  EXPECT_EQ(received, (Received{"a@5", "b@6", "c@6", "d@6", "e@6", "f@7"}));
}

TEST_F(LiveWatchTest, EventsThatWereDeliveredBefore_AreSkipped) {
  watch.begin_generation();
  deliver({event(5, "a"), event(7, "b")});
  watch.begin_generation();
  deliver({event(5, "a"), event(7, "b"), event(9, "c")});
  EXPECT_EQ(received, (Received{"a@5", "b@7", "c@9"}));
}

TEST_F(LiveWatchTest, Progress_MovesThePosition_AndNeverBack) {
  watch.begin_generation();
  watch.on_progress(Revision(20));
  EXPECT_EQ(watch.next_revision(), Revision(21));
  watch.on_progress(Revision(10));
  EXPECT_EQ(watch.next_revision(), Revision(21));
}

TEST_F(LiveWatchTest, Backpressure_IsLifted_WhenTheSubscriptionEnds) {
  internal::LiveWatch slow{{KeyRange::all()}, {.from = Revision(1)}, nullptr};
  slow.begin_generation();
  WatchEvent large = event(1, "a");
  large.current.value = std::string(2'000'000, 'x');
  slow.on_events({large}, false);
  bool waits = true;
  auto room = slow.wait_for_space().then([&] { waits = false; }).eagerlyEvaluate(nullptr);
  settle();
  EXPECT_TRUE(waits && slow.is_blocking_sender());
  slow.end_generation();
  settle();
  EXPECT_FALSE(waits || slow.is_blocking_sender());
}

}  // namespace
}  // namespace coord::scripted
