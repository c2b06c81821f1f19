// jepsen-client: one client process of a run, under the load of one workload. Its history goes to
// standard output; the load lasts until standard input ends.
#include <coord/client.h>

#include <CLI/CLI.hpp>
#include <cstdio>
#include <functional>
#include <map>
#include <string>
#include <thread>
#include <vector>

#include "jepsen/client/worker.h"

namespace {

using namespace coord::jepsen;
using Task = std::function<void(Worker&)>;

struct Workload {
  Task regular;
  Task last = {};   // run by one more worker after the others have finished
  Task first = {};  // what the first worker does instead
};

Task read_all(const char* prefix) {
  return [prefix](Worker& worker) { worker.read_at_the_end(prefix); };
}

const std::map<std::string, Workload>& workloads() {
  static const std::map<std::string, Workload> all = {
      {"registers", {registers, read_all("r/")}},
      {"set", {set, read_set}},
      {"bank", {bank, read_all("b/")}},
      {"exactly-once", {exactly_once, read_all("n/")}},
      {"watch", {watched_writes, read_all("w/"), watch}},
      {"lock", {lock, read_all("l/")}},
      {"election", {election, read_all("e/"), observe}},
      {"group", {join_and_leave, read_all("g/"), stay_in_group}},
      {"lease", {lease}},
  };
  return all;
}

}  // namespace

int main(int argc, char** argv) {
  std::string workload;
  std::string endpoints;
  int workers = 3;
  int pause_ms = 20;
  int ttl_ms = 3'000;
  Plan plan;
  CLI::App app("One client process of a run of jepsen/run");
  std::vector<std::string> names;
  for (const auto& [name, unused] : workloads()) names.push_back(name);
  app.add_option("WORKLOAD", workload, "What the workers do")
      ->required()
      ->check(CLI::IsMember(names));
  app.add_option("--endpoints", endpoints, "HOST:PORT,... of the members")->required();
  app.add_option("--client", plan.client, "Name of this process in the history");
  app.add_option("--workers", workers, "Number of threads")->check(CLI::Range(1, 100));
  app.add_option("--pause-ms", pause_ms, "Mean time between two operations of a worker");
  app.add_option("--ttl-ms", ttl_ms, "TTL of the sessions");
  app.add_option("--seed", plan.seed, "Random seed of the workers");
  CLI11_PARSE(app, argc, argv);

  auto parsed = coord::parse_endpoints(endpoints);
  if (!parsed) {
    std::fprintf(stderr, "jepsen-client: %s\n", parsed.error().message.c_str());
    return 2;
  }
  plan.pause = coord::milliseconds(pause_ms);
  History history(plan.client);
  coord::Client client({.endpoints = std::move(parsed).value(),
                        .timeout = coord::milliseconds(3'000),
                        .name = plan.client,
                        .session_ttl = coord::milliseconds(ttl_ms)});
  const Workload& chosen = workloads().at(workload);
  std::vector<std::jthread> threads;
  for (int number = 0; number < workers; ++number) {
    threads.emplace_back([&, number] {
      Worker worker(client, history, plan, number);
      (number == 0 && chosen.first ? chosen.first : chosen.regular)(worker);
    });
  }
  while (std::getchar() != EOF) {
  }
  plan.over = true;
  threads.clear();  // waits for them
  if (chosen.last) {
    Worker worker(client, history, plan, workers);
    chosen.last(worker);
  }
}
