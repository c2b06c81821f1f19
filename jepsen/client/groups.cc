// The workload on a group. The work only waits for its stop, so that no slow call delays its end.
// The worker's own thread writes, with guards of which some are stale.
#include <fmt/format.h>

#include <chrono>
#include <deque>
#include <latch>
#include <mutex>
#include <stop_token>
#include <thread>

#include "jepsen/client/worker.h"

namespace coord::jepsen {

namespace {

constexpr const char* kGroup = "g";
constexpr std::uint32_t kShards = 40;
constexpr std::size_t kRecentGuards = 4;
constexpr milliseconds kReturnWithin{1'000};
// After this, a worker with the shared id leaves and joins again, so that another process inherits.
constexpr milliseconds kTurn{3'000};

// A process's first worker has no id. The second has its node's, as does the process that replaces
// it after a kill. The others have one id in all processes.
std::string id_of(const Worker& worker) {
  const std::string& process = worker.plan().client;
  if (worker.number() == 1) return process.substr(0, process.find('.'));
  return worker.number() == 0 ? "" : "shared";
}

class GroupLoad {
 public:
  explicit GroupLoad(Worker& worker)
      : worker_(worker), history_(worker.history()), value_(worker.unique()), id_(id_of(worker)) {}

  void run(std::uint64_t leaves_per_mille) {
    const Group group = worker_.client().group(kGroup).value();
    std::jthread joined = join();
    for (auto joined_at = Clock::now(); worker_.time_left(); worker_.rest()) {
      write();
      const bool had_its_turn = id_ == "shared" && Clock::now() > joined_at + kTurn;
      if (worker_.random(1000) >= leaves_per_mille && !had_its_turn) continue;
      joined = std::jthread();  // leaves, and waits for that
      joined = join();
      joined_at = Clock::now();
    }
    settle(group);
  }

 private:
  using Clock = std::chrono::steady_clock;

  std::jthread join() {
    return std::jthread([this](const std::stop_token& stop) {
      const auto id = history_.begin("join", Json().text("value", value_));
      const Status left =
          worker_.client().join(kGroup, value_, [this](Shard& shard) { return work(shard); },
                                {.shards = kShards,
                                 .stop = stop,
                                 .worker_id = id_,
                                 .return_within = id_.empty() ? milliseconds(0) : kReturnWithin});
      left ? history_.succeed(id, {}) : history_.fail(id, left.error());
    });
  }

  Status work(const Shard& shard) {
    const std::uint64_t token = shard.token().value();
    const std::string key = fmt::format("g/{}", shard.number());
    const auto id = history_.begin("work", Json()
                                               .text("name", key)
                                               .number("token", token)
                                               .text("value", value_)
                                               .text("worker_id", id_));
    {
      const std::scoped_lock lock(mutex_);
      recent_.emplace_back(key, shard.guard());
      if (recent_.size() > kRecentGuards) recent_.pop_front();
    }
    std::latch stopped(1);
    const std::stop_callback on_stop(shard.stop_token(), [&] { stopped.count_down(); });
    stopped.wait();
    worker_.sleep(milliseconds(token % 100));  // the next owner must wait for this
    history_.succeed(id, {});
    return Status::success();
  }

  void write() {
    std::unique_lock lock(mutex_);
    if (recent_.empty()) return;
    const auto [key, guard] = recent_[worker_.random(recent_.size())];
    lock.unlock();
    worker_.put(key, worker_.unique(), {.guard = guard});
  }

  void settle(const Group& group) {
    worker_.sleep(milliseconds(3'000));  // for the last hand-overs
    Json routes;
    for (int i = 0; i < 10; ++i) {
      const std::string key = worker_.unique();
      const auto owner = group.owner_of(key);
      owner ? routes.text(key, owner->value) : routes.nothing(key);
    }
    const Json seen = Json()
                          .text("value", value_)
                          .text("worker_id", id_)
                          .number("shards", kShards)
                          .object("routes", routes);
    history_.succeed(history_.begin("settled", seen), {});
    worker_.sleep(milliseconds(2'000));  // until the other workers have done the same
  }

  Worker& worker_;
  History& history_;
  const std::string value_;
  const std::string id_;  // empty: none
  std::mutex mutex_;
  std::deque<std::pair<std::string, Guard>> recent_;  // the newest grants, each with its key
};

}  // namespace

void stay_in_group(Worker& worker) {
  GroupLoad(worker).run(/*leaves_per_mille=*/0);
}

void join_and_leave(Worker& worker) {
  GroupLoad(worker).run(/*leaves_per_mille=*/5);
}

}  // namespace coord::jepsen
