// coord-fan-out: measures the members' CPU cost of many watchers on one key.
//
// Every watcher receives every change. The key changes at a fixed rate, or as fast as the machine
// allows. The result is the members' CPU time per change, read from /proc before and after.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <fstream>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "coord/client.h"
#include "tests/bench/program.h"
#include "tests/eventually.h"

namespace coord::bench {

namespace {

using Clock = std::chrono::steady_clock;
constexpr const char* kKey = "bench/fan-out";

struct Plan {
  std::vector<std::string> endpoints = {"127.0.0.1:4701"};
  std::vector<int> processes;  // the members' pids
  int watchers = 1000;
  int clients = 4;
  int rate = 100;
  int seconds = 10;
};

// User and system time of a process so far.
double processor_seconds(int process) {
  std::ifstream file(fmt::format("/proc/{}/stat", process));
  std::string line;
  std::getline(file, line);
  const auto name_end = line.rfind(')');
  if (name_end == std::string::npos) {
    throw std::runtime_error(fmt::format("there is no process {}", process));
  }
  unsigned long user = 0;
  unsigned long system = 0;
  std::sscanf(line.c_str() + name_end + 1, " %*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu",
              &user, &system);
  return static_cast<double>(user + system) / static_cast<double>(::sysconf(_SC_CLK_TCK));
}

// What one watcher has seen. Written by its client's thread.
struct Seen {
  std::atomic<std::uint64_t> last = 0;  // the value: changes are numbered
  std::atomic<std::uint64_t> events = 0;
  std::atomic<std::uint64_t> skipped = 0;
  Watcher watcher;

  void note(const Result<WatchUpdate>& update) {
    if (!update.ok()) return;
    for (const WatchEvent& event : update->events) {
      const std::uint64_t value = std::stoull(event.current.value);
      if (last != 0 && value != last + 1) ++skipped;
      last = value;
      ++events;
    }
  }
};

void measure(const Plan& plan) {
  std::vector<std::unique_ptr<Seen>> all;
  std::vector<std::unique_ptr<Client>> clients;
  for (int i = 0; i < plan.clients; ++i) {
    clients.push_back(std::make_unique<Client>(
        ClientOptions{.endpoints = plan.endpoints, .name = "coord-fan-out"}));
  }
  for (int i = 0; i < plan.watchers; ++i) {
    Seen& seen = *all.emplace_back(std::make_unique<Seen>());
    seen.watcher = clients[static_cast<std::size_t>(i % plan.clients)]->watch(
        KeyRange::key(kKey), {}, [&seen](const Result<WatchUpdate>& update) { seen.note(update); });
  }
  Client writer({.endpoints = plan.endpoints, .name = "coord-fan-out"});
  std::uint64_t number = 0;
  const auto change = [&] {
    const auto put = writer.put(kKey, std::to_string(++number));
    if (!put.ok()) throw std::runtime_error(put.error().message);
  };
  const auto all_have_the_newest = [&] {
    return std::all_of(all.begin(), all.end(),
                       [&](const auto& seen) { return seen->last == number; });
  };
  // Wait until every watch is established.
  const bool begun = test::eventually([&] {
    change();
    return interrupted || test::eventually(all_have_the_newest, std::chrono::milliseconds(200));
  });
  if (!begun) throw std::runtime_error("not all watches started within 30 s");

  double before = 0;
  for (const int process : plan.processes) before -= processor_seconds(process);
  std::vector<double> delays_ms;
  const auto start = Clock::now();
  const std::uint64_t changes = static_cast<std::uint64_t>(plan.rate) * plan.seconds;
  for (std::uint64_t i = 0; i < changes && !interrupted; ++i) {
    std::this_thread::sleep_until(start + i * std::chrono::seconds(1) / plan.rate);  // the pace
    change();
    if (i % 10 != 0) continue;
    const auto acknowledged = Clock::now();
    test::eventually(all_have_the_newest);
    delays_ms.push_back(
        std::chrono::duration<double, std::milli>(Clock::now() - acknowledged).count());
  }
  test::eventually(all_have_the_newest);
  const double took = std::chrono::duration<double>(Clock::now() - start).count();
  double used = before;
  for (const int process : plan.processes) used += processor_seconds(process);

  std::uint64_t missed = 0;
  for (const auto& seen : all) missed += number - seen->last + seen->skipped;
  std::sort(delays_ms.begin(), delays_ms.end());
  fmt::print(
      R"({{"watchers":{},"connections":{},"changes_s":{:.0f},"ms_a_change":{:.2f},"missed":{},)"
      R"("all_have_it_p50_ms":{:.1f},"all_have_it_max_ms":{:.1f}}})"
      "\n",
      plan.watchers, plan.clients * plan.endpoints.size(), static_cast<double>(changes) / took,
      1000 * used / static_cast<double>(changes), missed, delays_ms[delays_ms.size() / 2],
      delays_ms.back());
  if (missed > 0) throw std::runtime_error(fmt::format("{} events did not arrive", missed));
}

}  // namespace

}  // namespace coord::bench

int main(int argc, char** argv) {
  using namespace coord::bench;
  CLI::App app("Measure the members' CPU time for many watchers of one key", "coord-fan-out");
  Plan plan;
  app.add_option("--endpoints", plan.endpoints, "The members' client addresses")->delimiter(',');
  app.add_option("--processes", plan.processes, "The members' process ids")->delimiter(',');
  app.add_option("--watchers", plan.watchers, "Number of watchers, all on the same key")
      ->check(CLI::Range(1, 1'000'000))
      ->capture_default_str();
  app.add_option("--clients", plan.clients, "Number of clients, each connected to every member")
      ->check(CLI::Range(1, 1'000))
      ->capture_default_str();
  app.add_option("--rate", plan.rate, "Changes per second")
      ->check(CLI::Range(1, 10'000))
      ->capture_default_str();
  app.add_option("--seconds", plan.seconds, "Duration of the measurement")
      ->check(CLI::Range(1, 3600))
      ->capture_default_str();
  return run_program(app, argc, argv, [&] { measure(plan); });
}
