// Very large requests against real members. An unrelated client must see no effect except some
// latency. COORD_LARGE_SCALE=10 runs the full size: a million keys, 5,000 waiters, 1,500 readers.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <sys/resource.h>

#include <algorithm>
#include <asio/use_future.hpp>
#include <atomic>
#include <cstdlib>
#include <deque>
#include <fstream>
#include <functional>
#include <future>
#include <limits>
#include <thread>

#include "client/lib/handles.h"
#include "coord/client.h"
#include "raft/base/prng.h"
#include "schema/rpc/loop.h"
#include "tests/eventually.h"
#include "tests/support/cluster.h"

namespace coord::test {
namespace {

using std::chrono::steady_clock;

std::uint64_t scaled(std::uint64_t size) {
  const char* const scale = std::getenv("COORD_LARGE_SCALE");
  return scale == nullptr ? size : size * std::stoull(scale);
}

// Holds a lock with a short session, and writes under its guard until it is destroyed.
class Bystander {
 public:
  explicit Bystander(Cluster& cluster)
      : client_({.endpoints = cluster.endpoint_list()}),
        session_(client_.open_session({.ttl = seconds(3)}).value()),
        lock_(client_.lock("bystander", {.session = session_}).value()),
        term_(term()),
        thread_([this](const std::stop_token& stop) { write(stop); }) {}

  ~Bystander() {
    thread_ = {};
    EXPECT_TRUE(lock_.held());
    EXPECT_EQ(term(), term_) << "leadership moved";
    fmt::print("{} concurrent puts, the slowest took {} ms\n", puts_, slowest_.count());
    // The full size assumes an otherwise idle machine.
    EXPECT_LE(slowest_.count(), scaled(1) > 1 ? 500 : 2000);
  }

 private:
  Term term() {
    const auto read = client_.get("bystander");
    return read.ok() ? read->header.term : Term();
  }

  void write(const std::stop_token& stop) {
    for (; !stop.stop_requested(); ++puts_) {
      const auto begun = steady_clock::now();
      const auto put = client_.put("bystander", "here", {.guard = lock_.guard()});
      ASSERT_TRUE(put.ok()) << put.error().message;
      slowest_ = std::max(slowest_, std::chrono::ceil<milliseconds>(steady_clock::now() - begun));
    }
  }

  Client client_;
  Session session_;
  Lock lock_;
  const Term term_;
  std::uint64_t puts_ = 0;
  milliseconds slowest_{0};
  std::jthread thread_;
};

// Many clients, each with its own connections and session, on one thread. With a thread each they
// would compete with the members for CPU, which clients on other machines do not.
class Fleet {
 public:
  // Returns when all are connected.
  Fleet(const Cluster& cluster, std::uint64_t size) {
    rlimit files{};
    ::getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    ::setrlimit(RLIMIT_NOFILE, &files);
    thread_ = std::jthread([this, &cluster, size] { run(cluster, size); });
    loop_.wait(nullptr);
  }
  ~Fleet() {
    loop_.load()->post([this] { loop_.load()->stop(); });
  }

  // `operation` starts an asynchronous call, whose handler must call count().
  void start_all(Duration spacing, const std::function<void(Client&)>& operation) {
    const auto begun = steady_clock::now();
    for (std::size_t i = 0; i < clients_.size(); ++i) {
      std::this_thread::sleep_until(begun + i * spacing);
      loop_.load()->post([this, operation, i] { operation(clients_[i]); });
    }
  }
  void count(bool succeeded) { ++(succeeded ? succeeded_ : failed_); }
  void expect_all_succeed() {
    EXPECT_TRUE(eventually([&] { return succeeded_ + failed_ == clients_.size(); }, seconds(60)));
    EXPECT_EQ(failed_, 0u);
  }

 private:
  void run(const Cluster& cluster, std::uint64_t size) {
    rpc::Loop loop;
    Prng random(1);
    std::vector<internal::EnginePtr> engines;
    while (engines.size() < size) {
      engines.push_back(
          internal::Engine::attach({.network = loop.network(),
                                    .timer = loop.timer(),
                                    .clock = rpc::Loop::clock,
                                    .random = [&random] { return random.next(); },
                                    .host = "fleet",
                                    .pid = 1},
                                   {.endpoints = cluster.endpoint_list(), .timeout = seconds(30)}));
      clients_.push_back(internal::Access::client(engines.back()));
      clients_.back().async_session([&loop](const Result<Session>&) { loop.stop(); });
      loop.run();
    }
    loop_ = &loop;
    loop_.notify_one();
    loop.run();
    for (const auto& engine : engines) engine->detach();
  }

  std::deque<Client> clients_;
  std::atomic<std::uint64_t> succeeded_ = 0;
  std::atomic<std::uint64_t> failed_ = 0;
  std::atomic<rpc::Loop*> loop_ = nullptr;
  std::jthread thread_;
};

class LargeRequests : public testing::Test {
 protected:
  LargeRequests() {
    cluster_.start_all();
    cluster_.wait_until_serving();
  }

  Client& connect() {
    return clients_.emplace_back(
        ClientOptions{.endpoints = cluster_.endpoint_list(), .timeout = seconds(120)});
  }

  // Some virtual machines reclaim idle pages within a minute, and then each record costs a disk
  // read.
  void warm_page_cache() const {
    for (int member = 0; member < cluster_.size(); ++member) {
      std::ifstream state(cluster_.data_directory(member) + "/state/data.mdb", std::ios::binary);
      ASSERT_TRUE(state.ignore(std::numeric_limits<std::streamsize>::max()).eof());
    }
  }

  static Revision fill(Client& client, const std::string& prefix, std::uint64_t keys) {
    Revision last;
    for (std::uint64_t next = 0; next < keys;) {
      Txn txn;
      for (int i = 0; i < 100; ++i) {
        txn.then(txn::put(fmt::format("{}{:07}", prefix, next++), std::string(256, 'v')));
      }
      last = client.txn(std::move(txn)).value().revision;
    }
    return last;
  }

  static std::uint64_t list(Client& client, const KeyRange& range, Revision revision) {
    std::uint64_t keys = 0;
    RangeResult page;
    do {
      page = client.range(range, {.revision = revision, .cursor = page.cursor}).value();
      keys += page.items.size();
    } while (page.more);
    return keys;
  }

  Cluster cluster_;
  std::deque<Client> clients_;
};

TEST_F(LargeRequests, LargeDelete_DoesNotStallOthers_WhenWatchedReadAndCompactedWithALongQueue) {
  const std::uint64_t keys = scaled(30'000);
  const std::uint64_t waiters = scaled(500);
  const KeyRange doomed = KeyRange::prefix("doomed/");
  Client& client = connect();
  fill(client, "doomed/", keys);
  const Revision filled = fill(client, "kept/", scaled(70'000));
  Lock crowded = client.lock("crowded").value();

  Fleet fleet(cluster_, waiters);
  warm_page_cache();
  const Bystander bystander(cluster_);
  // Each releases the lock as soon as it has it.
  fleet.start_all(milliseconds(1), [&](Client& waiter) {
    waiter.async_lock("crowded", [&](Result<Lock> held) { fleet.count(held.ok()); });
  });
  ASSERT_TRUE(
      eventually([&] { return client.lock_show("crowded").value().waiters.size() == waiters; }));

  Watcher watcher = connect().watch(doomed, {.from = filled.next()});
  auto deleting = client.async_del_range(doomed, asio::use_future);
  auto listing = std::async(std::launch::async, list, std::ref(connect()), doomed, filled);
  auto counting =
      client.async_range(doomed, {.revision = filled, .count_only = true}, asio::use_future);
  std::uint64_t events = 0;
  while (events < keys) events += watcher.next(seconds(60)).value().events.size();
  EXPECT_EQ(events, keys);
  EXPECT_EQ(deleting.get().value().deleted, keys);
  EXPECT_EQ(listing.get(), keys);
  EXPECT_EQ(counting.get().value().count, keys);
  EXPECT_EQ(client.range(doomed, {.count_only = true}).value().count, 0u);
  EXPECT_TRUE(client.compact(client.put("last", "").value().revision).ok());

  ASSERT_TRUE(crowded.release().ok());
  fleet.expect_all_succeed();
}

TEST_F(LargeRequests, ManyReadsOfALargeValue_DoNotStallOthers) {
  const std::string value(1'000'000, 'v');
  ASSERT_TRUE(connect().put("large", value).ok());
  Fleet fleet(cluster_, scaled(150));
  const Bystander bystander(cluster_);
  fleet.start_all(milliseconds(0), [&](Client& reader) {
    reader.async_get("large", [&](const Result<GetResult>& got) {
      fleet.count(got.ok() && got->found() && got->record->value == value);
    });
  });
  fleet.expect_all_succeed();
}

TEST_F(LargeRequests, ManyCountingTransactions_DoNotStallOthers) {
  Client& client = connect();
  fill(client, "counted/", 90'000);

  const Bystander bystander(cluster_);
  std::vector<std::future<Result<TxnResult>>> counts;
  while (counts.size() < scaled(50)) {
    Txn txn;
    txn.when(txn::count(KeyRange::prefix("counted/"), Compare::Operator::kEqual, 90'000));
    counts.push_back(client.async_txn(std::move(txn), asio::use_future));
  }
  for (auto& count : counts) EXPECT_TRUE(count.get().value().succeeded);
}

}  // namespace
}  // namespace coord::test
