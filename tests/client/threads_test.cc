// The library as users see it: its I/O thread, real loopback sockets, many calling threads, and
// every kind of completion token.
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <asio/bind_executor.hpp>
#include <asio/co_spawn.hpp>
#include <asio/detached.hpp>
#include <asio/io_context.hpp>
#include <asio/use_awaitable.hpp>
#include <asio/use_future.hpp>
#include <atomic>
#include <future>
#include <stdexcept>
#include <thread>

#include "coord/client.h"
#include "tests/client/loopback_cluster.h"
#include "tests/eventually.h"

namespace coord::scripted {
namespace {

using std::chrono::seconds;
using test::eventually;

class ClientThreadsTest : public ::testing::Test {
 protected:
  LoopbackCluster members;
  ClientOptions options{.endpoints = members.endpoints(), .timeout = seconds(30), .name = "test"};
};

TEST_F(ClientThreadsTest, ManyThreads_ShareAClient) {
  Client client(options);
  std::atomic<int> good = 0;
  std::vector<std::thread> callers;
  for (int t = 0; t < 8; ++t) {
    callers.emplace_back([&, t] {
      for (int i = 0; i < 50; ++i) {
        const std::string key = "k" + std::to_string(t);
        if (!client.put(key, std::to_string(i)).ok()) continue;
        auto got = client.get(key);
        if (got.ok() && got->found() && got->record->value == std::to_string(i)) ++good;
      }
    });
  }
  for (auto& caller : callers) caller.join();
  EXPECT_EQ(good, 400);
}

TEST_F(ClientThreadsTest, Increments_SumUp_WhileConnectionsAreCut) {
  Client client(options);
  std::atomic<int> added = 0;
  // Inject a fault after each increment, while other increments are in flight.
  const auto inject_fault = [&](std::size_t i) {
    members.with([i](Cluster& cluster) {
      cluster.elect(i % 3);
      if (i % 2 == 0) cluster.port(i % 3).on(kWrite).next = {kServe, kApplyThenDrop};
      if (i % 5 == 0) cluster.port((i + 1) % 3).cut();
    });
  };
  std::vector<std::thread> callers;
  for (int t = 0; t < 4; ++t) {
    callers.emplace_back([&] {
      for (int i = 0; i < 25;) {
        auto before = client.get("n");
        if (!before.ok()) continue;
        const int n = before->found() ? std::stoi(before->record->value) : 0;
        auto cas = client.cas(
            "n",
            before->found() ? Expect::mod_revision(before->record->mod_revision) : Expect::absent(),
            std::to_string(n + 1));
        ASSERT_TRUE(cas.ok()) << cas.error().message;
        if (!cas->succeeded) continue;
        ++i;
        inject_fault(static_cast<std::size_t>(++added));
      }
    });
  }
  for (auto& caller : callers) caller.join();
  EXPECT_EQ(added, 100);
  EXPECT_EQ(client.get("n")->record->value, "100");
}

TEST_F(ClientThreadsTest, Handlers_RunOnTheirExecutor_OrOnTheIoThread) {
  Client client(options);
  // Without an executor, the handler runs on the I/O thread, where blocking calls are rejected.
  std::promise<ErrorCode> nested;
  client.async_put("a", "1", {}, [&](Result<PutResult> put) {
    EXPECT_TRUE(put.ok());
    auto blocking = client.get("a");
    nested.set_value(blocking.ok() ? ErrorCode::kInternal : blocking.error().code);
  });
  EXPECT_EQ(nested.get_future().get(), ErrorCode::kInvalidArgument);

  // With an executor, the handler runs there, and run() waits for it.
  asio::io_context io;
  std::thread::id ran_on;
  client.async_get("a", {}, asio::bind_executor(io.get_executor(), [&](Result<GetResult> got) {
                     EXPECT_EQ(got->record->value, "1");
                     ran_on = std::this_thread::get_id();
                   }));
  io.run();
  EXPECT_EQ(ran_on, std::this_thread::get_id());

  auto future = client.async_put("a", "2", {}, asio::use_future);
  EXPECT_TRUE(future.get().ok());
}

asio::awaitable<void> use(Client& client, std::string& seen) {
  auto put = co_await client.async_put("a", "1", {}, asio::use_awaitable);
  if (!put.ok()) co_return;
  auto lock = co_await client.async_lock("l", {}, asio::use_awaitable);
  if (!lock.ok()) co_return;
  auto guarded = co_await client.async_put("a", "2", {.guard = lock->guard()}, asio::use_awaitable);
  if (!guarded.ok()) co_return;
  auto released = co_await lock->async_release(asio::use_awaitable);
  if (!released.ok()) co_return;
  auto got = co_await client.async_get("a", {}, asio::use_awaitable);
  seen = got->record->value;
}

TEST_F(ClientThreadsTest, Coroutines_AwaitOperations) {
  Client client(options);
  asio::io_context io;
  std::string seen;
  asio::co_spawn(io, use(client, seen), asio::detached);
  io.run();
  EXPECT_EQ(seen, "2");
}

TEST_F(ClientThreadsTest, DestroyedClient_CancelsAllOutstandingOperations) {
  std::optional<Client> client(std::in_place, options);
  ASSERT_TRUE(client->put("a", "1").ok());
  members.with([](Cluster& cluster) {
    for (std::size_t i = 0; i < 3; ++i) cluster.port(i).stopped = true;
  });
  std::vector<std::future<Result<PutResult>>> outstanding;
  for (int i = 0; i < 100; ++i) {
    outstanding.push_back(client->async_put("a", "2", {}, asio::use_future));
  }
  client.reset();
  for (auto& answer : outstanding) {
    auto result = answer.get();
    ASSERT_FALSE(result.ok());
    EXPECT_EQ(result.error().code, ErrorCode::kCancelled);
  }
}

TEST_F(ClientThreadsTest, Client_MayBeDestroyedByItsOwnHandler) {
  auto client = std::make_shared<Client>(options);
  Client& again = *client;
  std::promise<void> done;
  again.async_put("a", "1", {}, [client = std::move(client), &done](Result<PutResult> put) mutable {
    EXPECT_TRUE(put.ok());
    client.reset();
    done.set_value();
  });
  done.get_future().wait();
}

TEST_F(ClientThreadsTest, Lock_IsLostButNotReleased_WhenItOutlivesTheClient) {
  options.session_ttl = std::chrono::seconds(60);
  Lock lock;
  {
    Client client(options);
    auto acquired = client.lock("l");
    ASSERT_TRUE(acquired.ok());
    lock = std::move(acquired).value();
    EXPECT_TRUE(lock.held());
  }
  EXPECT_FALSE(lock.held());
  EXPECT_TRUE(lock.stop_token().stop_requested());
  EXPECT_FALSE(lock.release().ok());
  members.with([](Cluster& cluster) { EXPECT_EQ(cluster.state().lock_counts().locks, 1u); });
}

// A short-lived object that its watch callback writes to.
class Follower {
 public:
  explicit Follower(Client& client)
      : watcher_(client.watch(KeyRange::prefix("w"), {}, [this](Result<WatchUpdate> update) {
          seen_.push_back(update.ok());
        })) {}
  ~Follower() { watcher_ = {}; }

 private:
  std::vector<bool> seen_;
  Watcher watcher_;
};

TEST_F(ClientThreadsTest, Callback_IsNotCalled_AfterTheWatcherIsDestroyed) {
  Client client(options);
  std::atomic<bool> done = false;
  std::thread writer([&] {
    while (!done) ASSERT_TRUE(client.put("w", "").ok());
  });
  for (int i = 0; i < 200; ++i) {
    auto follower = std::make_unique<Follower>(client);
    ASSERT_TRUE(client.put("w", "").ok());
  }
  done = true;
  writer.join();
}

TEST_F(ClientThreadsTest, WatcherDestructor_WaitsForARunningCallback) {
  Client client(options);
  std::promise<void> entered;
  std::promise<void> release;
  std::atomic<bool> returned = false;
  auto watcher =
      client.watch(KeyRange::all(), {.from = Revision(1)}, [&](Result<WatchUpdate> update) {
        if (!update.ok()) return;
        entered.set_value();
        release.get_future().wait();
        returned = true;
      });
  client.async_put("w", "", [](Result<PutResult>) {});
  entered.get_future().wait();
  std::atomic<bool> going = false;
  std::thread owner([&] {
    going = true;
    watcher = {};
    EXPECT_TRUE(returned);
  });
  // Long enough for a destructor that does not wait to return.
  while (!going) std::this_thread::yield();
  std::this_thread::sleep_for(milliseconds(20));
  release.set_value();
  owner.join();
}

TEST_F(ClientThreadsTest, ClientAndWatchers_MayBeDestroyedInACallback) {
  auto client = std::make_shared<Client>(options);
  Client& again = *client;
  std::promise<void> gone;
  std::atomic<int> late = 0;
  std::optional<Watcher> own;
  auto other = again.watch(KeyRange::all(), {.from = Revision(1)},
                           [&](Result<WatchUpdate> update) { late += !update.ok(); });
  own = again.watch(KeyRange::key("last"), {.from = Revision(1)},
                    [&, client = std::move(client)](Result<WatchUpdate>) mutable {
                      own.reset();
                      client.reset();
                      gone.set_value();
                    });
  again.async_put("last", "", [](Result<PutResult>) {});
  gone.get_future().wait();
  std::this_thread::sleep_for(milliseconds(20));
  other = {};
  EXPECT_EQ(late, 0);
}

#if !defined(__SANITIZE_THREAD__)
TEST_F(ClientThreadsTest, ForkedChild_CannotUseTheClient_ButCanCreateANewOne) {
  std::optional<Client> client(std::in_place, options);
  auto lock = client->lock("l");
  auto watcher = client->watch(KeyRange::all(), {}, [](Result<WatchUpdate>) {});
  ASSERT_TRUE(lock.ok());
  const pid_t child = ::fork();
  if (child == 0) {
    ::alarm(60);  // fail instead of hanging
    const auto refused = [](const auto& result) {
      return !result.ok() && result.error().message.find("fork()") != std::string::npos;
    };
    bool good = refused(client->put("a", "1")) && refused(client->get("a")) &&
                refused(client->lock("m")) && refused(lock->release()) && !lock->held();
    good &= refused(client->watch(KeyRange::all()).next());
    good &= refused(client->async_put("a", "1", asio::use_future).get());
    watcher = {};
    client.reset();
    good &= Client(options).put("child", "1").ok();
    ::_exit(good ? 0 : 1);
  }
  int status = -1;
  ASSERT_EQ(::waitpid(child, &status, 0), child);
  EXPECT_EQ(status, 0);
  EXPECT_TRUE(lock->held());
  EXPECT_TRUE(client->put("parent", "1", {.guard = lock->guard()}).ok());
}

TEST_F(ClientThreadsTest, CallbackThatThrows_IsNamed) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  EXPECT_DEATH(
      {
        Client client(options);
        client.async_put("a", "1", [](Result<PutResult>) { throw std::runtime_error("oh"); });
        client.async_get("a", asio::use_future).wait();
      },
      "(CallbackThatThrows|threads_test.cc).*threw an exception.*: oh");
  EXPECT_DEATH(
      {
        Client client(options);
        auto watcher = client.watch(KeyRange::prefix("config/"), {.list = true},
                                    [](Result<WatchUpdate>) { throw std::runtime_error("oh"); });
        std::promise<void>().get_future().wait();
      },
      "the watch on \"config/\" threw an exception.*: oh");
}
#endif

TEST_F(ClientThreadsTest, Watcher_IsPulledFromAnyThread) {
  Client client(options);
  auto watcher = client.watch(KeyRange::prefix("w"), {.list = true});
  while (true) {
    auto update = watcher.next();
    ASSERT_TRUE(update.ok());
    if (update->kind == WatchUpdate::Kind::kListEnd) break;
  }
  std::thread writer([&] {
    for (int i = 0; i < 20; ++i) ASSERT_TRUE(client.put("w", std::to_string(i)).ok());
  });
  int expected = 0;
  while (expected < 20) {
    auto update = watcher.next(seconds(20));
    ASSERT_TRUE(update.ok()) << update.error().message;
    for (const WatchEvent& event : update->events) {
      EXPECT_EQ(event.current.value, std::to_string(expected++));
    }
  }
  writer.join();
  EXPECT_EQ(watcher.next(milliseconds(1)).error().code, ErrorCode::kDeadlineExceeded);
}

TEST_F(ClientThreadsTest, FailureOfOneShard_StaysThere_WithAHandler) {
  Client client(options);
  std::array<std::atomic<int>, 3> starts{};
  const auto work = [&](Shard& shard) -> Status {
    if (++starts.at(shard.number()) == 1 && shard.number() == 0) throw std::range_error("thrown");
    if (shard.number() == 0) return make_error(ErrorCode::kIo, "returned");
    EXPECT_TRUE(eventually([&] { return shard.stop_token().stop_requested(); }));
    return {};
  };
  std::vector<std::string> reported;
  const auto report = [&](const Shard& shard, const Error& error) {
    reported.push_back(std::to_string(shard.number()) + " " + error.message);
    EXPECT_TRUE(
        eventually([&] { return client.group_show("g")->shards[0].reason == error.message; }));
    if (reported.size() == 2) throw std::domain_error("enough");
  };
  EXPECT_THROW((void)client.join("g", "", work, {.shards = 3, .on_error = report}),
               std::domain_error);
  EXPECT_EQ(reported, (std::vector<std::string>{"0 thrown", "0 returned"}));
  EXPECT_EQ(starts[1] + starts[2], 2);
}

TEST_F(ClientThreadsTest, FailureOfALeader_IsReportedAfterItHasResigned_WithAHandler) {
  Client client(options);
  int runs = 0;
  int reports = 0;
  const auto work = [&](Leadership&) -> Status {
    if (++runs < 3) throw std::range_error("mine");
    return {};
  };
  const auto report = [&](const Error&) { reports += client.leader("e").ok() ? 0 : 1; };
  EXPECT_TRUE(client.lead("e", "", work, {.on_error = report}).ok());
  EXPECT_EQ(reports, 2);
}

TEST_F(ClientThreadsTest, BlockedCallback_DelaysNoOtherStopToken) {
  options.session_ttl = seconds(2);
  Client client(options);
  Lock first = client.lock("first").value();
  const Lock second = client.lock("second").value();
  const std::stop_token lost = second.stop_token();
  std::promise<void> unblock;
  const auto block = [blocked = unblock.get_future().share()] { blocked.wait(); };
  const std::stop_callback blocking(first.stop_token(), block);
  client.async_get("k", {}, [block](const Result<GetResult>&) { block(); });
  EXPECT_TRUE(eventually([&] { return lost.stop_requested(); }));
  unblock.set_value();
}

}  // namespace
}  // namespace coord::scripted
