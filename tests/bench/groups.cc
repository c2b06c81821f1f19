// coord-groups: measures how long a large group takes to settle when one more worker joins, leaves
// or is killed, how many shards that stops needlessly, and the slowest put meanwhile.
//
// Each worker has its own client. Its work has no thread, and stops at once.
#include <fmt/format.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <thread>
#include <vector>

#include "coord/client.h"
#include "tests/bench/program.h"
#include "tests/eventually.h"

namespace coord::bench {

namespace {

using Clock = std::chrono::steady_clock;
constexpr const char* kGroup = "bench";

struct Plan {
  std::vector<std::string> endpoints = {"127.0.0.1:4701"};
  std::uint32_t shards = 4096;
  std::uint32_t workers = 200;
  std::uint32_t changes = 10;
  int ttl_ms = 3000;
};

// Runs of the work in this process.
struct Runs {
  std::atomic<std::uint64_t> started = 0;
  std::atomic<std::uint64_t> stopped = 0;
};

double ms_since(Clock::time_point start) {
  return std::chrono::duration<double, std::milli>(Clock::now() - start).count();
}

void wait_until(const std::function<bool()>& settled) {
  if (!test::eventually([&] { return interrupted || settled(); })) {
    throw std::runtime_error("the group did not settle within 30 s");
  }
}

class Worker {
 public:
  Worker(const Plan& plan, Runs& runs) : client_({.endpoints = plan.endpoints}) {
    const auto start = [this, &runs](Shard shard) {
      const std::uint32_t number = shard.number();
      ++runs.started;
      works_.erase(number);
      works_.try_emplace(number, std::move(shard), runs);
    };
    const auto report = [](const Status& left) {
      if (!left && left.error().code != ErrorCode::kCancelled)
        fmt::print(stderr, "{}\n", left.error().message);
    };
    client_.async_join(
        kGroup, "10.0.0.7:8080", start,
        {.shards = plan.shards, .ttl = milliseconds(plan.ttl_ms), .stop = leave_.get_token()},
        report);
  }

  void leave() { leave_.request_stop(); }

 private:
  struct Work {
    Work(Shard granted, Runs& runs)
        : shard(std::move(granted)), on_stop(shard.stop_token(), [this, &runs] {
            ++runs.stopped;
            shard = Shard();
          }) {}
    Shard shard;
    std::stop_callback<std::function<void()>> on_stop;
  };

  std::map<std::uint32_t, Work> works_;  // of the client's thread
  std::stop_source leave_;
  Client client_;
};

// A stopped process that joins when it is continued. Call this before any thread starts.
pid_t fork_victim(const Plan& plan) {
  const pid_t child = ::fork();
  if (child < 0) throw std::runtime_error("fork failed");
  if (child > 0) {
    ::waitpid(child, nullptr, WUNTRACED);
    return child;
  }
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  std::raise(SIGSTOP);
  Runs runs;
  const Worker worker(plan, runs);
  while (true) ::pause();
}

void measure(const Plan& plan) {
  const pid_t victim = fork_victim(plan);
  Client client({.endpoints = plan.endpoints});
  Runs runs;
  const auto has_settled = [&](std::uint32_t workers) {
    const auto groups = client.group_list(kGroup);
    return groups && std::ranges::any_of(*groups, [&](const GroupInfo& group) {
             return group.worker_count == workers && group.moving + group.unowned == 0;
           });
  };
  const auto all_run = [&] { return runs.started - runs.stopped == plan.shards; };
  std::deque<Worker> workers;
  const auto begin = Clock::now();
  while (workers.size() < plan.workers) workers.emplace_back(plan, runs);
  wait_until([&] { return has_settled(plan.workers) && all_run(); });
  const double all_join_ms = ms_since(begin);

  double put_ms = 0;
  int fails = 0;
  std::jthread writer([&](const std::stop_token& stop) {
    while (!stop.stop_requested()) {
      const auto sent = Clock::now();
      if (!client.put("bench/groups", "value")) ++fails;
      put_ms = std::max(put_ms, ms_since(sent));
    }
  });
  // Each change must move the share of the additional worker, and nothing else.
  const std::uint64_t share = plan.shards / (plan.workers + 1);
  std::uint64_t stops_due = runs.stopped;
  const auto time_of = [&](const std::function<void()>& change) {
    const std::uint64_t starts_due = runs.started + share;
    stops_due += share;
    const auto changed = Clock::now();
    change();
    wait_until([&] { return runs.started >= starts_due && all_run(); });
    return ms_since(changed);
  };
  double join_ms = 0;
  double leave_ms = 0;
  for (std::uint32_t i = 0; i < plan.changes; ++i) {
    join_ms = std::max(join_ms, time_of([&] { workers.emplace_back(plan, runs); }));
    leave_ms = std::max(leave_ms, time_of([&] { workers.back().leave(); }));
  }
  // The victim has just opened its session, so nearly all of its TTL is left.
  ::kill(victim, SIGCONT);
  wait_until([&] { return has_settled(plan.workers + 1); });
  const double kill_ms = time_of([&] { ::kill(victim, SIGKILL); });
  ::waitpid(victim, nullptr, 0);
  wait_until([&] { return has_settled(plan.workers); });
  writer = std::jthread();
  fmt::print(R"({{"all_join_ms":{:.1f},"join_max_ms":{:.1f},"leave_max_ms":{:.1f},)"
             R"("kill_beyond_ttl_ms":{:.1f},"interrupted":{},"put_max_ms":{:.1f},"fails":{}}})"
             "\n",
             all_join_ms, join_ms, leave_ms, kill_ms - plan.ttl_ms, runs.stopped - stops_due,
             put_ms, fails);
}

}  // namespace

}  // namespace coord::bench

int main(int argc, char** argv) {
  using namespace coord::bench;
  CLI::App app("Measure how fast the shards of a large group move", "coord-groups");
  Plan plan;
  app.add_option("--endpoints", plan.endpoints, "The members' client addresses")->delimiter(',');
  app.option_defaults()->always_capture_default();
  app.add_option("--shards", plan.shards, "Number of shards");
  app.add_option("--workers", plan.workers, "Number of workers that stay")
      ->check(CLI::Range(1, 1023));
  app.add_option("--changes", plan.changes, "How often one more worker joins and leaves");
  app.add_option("--ttl-ms", plan.ttl_ms, "TTL of the workers' sessions")
      ->check(CLI::Range(1000, 20'000));
  return run_program(app, argc, argv, [&] {
    if (plan.shards <= plan.workers) throw std::runtime_error("--shards must exceed --workers");
    measure(plan);
  });
}
