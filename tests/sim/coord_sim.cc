// coord-sim: runs simulated clusters from seeds and reports coverage. main() prints the usage.
//
// With --seeds it runs many seeds, until --failures (default 3) have failed. With --seed it replays
// one, or with --shrink minimizes a failing one. With --cluster it simulates whole members and
// their clients (cluster/), otherwise Raft cores with their logs.
//
// A failure prints the command that replays it. --without, --troubles, --operations, --members and
// --clients leave out parts of a run (plan.h).
//
// Exit codes: 0, no violation, and enough seeds from 1 on reached every situation; 1, otherwise; 2,
// invalid arguments.
#include <sys/resource.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "tests/sim/cluster/run.h"
#include "tests/sim/cluster/swarm.h"
#include "tests/sim/run.h"

namespace {

using namespace coord::sim;

constexpr std::size_t kTraceLinesShown = 60;
constexpr std::size_t kTraceLinesAll = 100'000'000;
constexpr std::uint64_t kShrinkRuns = 3000;

struct Arguments {
  Plan plan;  // of the first seed
  std::uint64_t seeds = 100;
  std::uint64_t jobs = 1;
  std::uint64_t failures = 3;  // stop after this many
  bool single = false;
  bool trace = false;
  bool shrink = false;
  bool hashes = false;
  Level level = Level::kCores;

  Runner runner() const { return level != Level::kCores ? cluster::run : run; }
  bool counts_situations() const { return plan.scenario.empty() || level == Level::kRenewals; }
  std::string swarm() const {
    return level != Level::kCores ? cluster::describe(cluster::draw_cluster_swarm(plan))
                                  : describe(draw_swarm(plan));
  }
};

bool parse(int argc, char** argv, Arguments& arguments) {
  for (int i = 1; i < argc; ++i) {
    const std::string name = argv[i];
    if (name == "--cluster") {
      arguments.level = Level::kMembers;
      continue;
    }
    if (name == "--trace" || name == "--shrink" || name == "--hashes") {
      arguments.trace |= name == "--trace";
      arguments.shrink |= name == "--shrink";
      arguments.hashes |= name == "--hashes";
      continue;
    }
    if (i + 1 == argc) return false;
    const std::string value = argv[++i];
    if (name == "--seeds" || name == "--jobs" || name == "--failures") {
      const std::uint64_t number = std::strtoull(value.c_str(), nullptr, 10);
      if (number == 0) return false;
      if (name == "--seeds") arguments.seeds = number;
      if (name == "--jobs") arguments.jobs = number;
      if (name == "--failures") arguments.failures = number;
    } else if (name == "--first") {
      if (!parse_argument(arguments.plan, "--seed", value)) return false;
    } else {
      if (!parse_argument(arguments.plan, name, value)) return false;
      if (name == "--scenario") arguments.level = Level::kMembers;
      if (name == "--seed") {
        arguments.single = true;
        arguments.seeds = 1;
      }
    }
  }
  if (arguments.plan.scenario == "renewals") arguments.level = Level::kRenewals;
  return !(arguments.shrink || arguments.trace) || arguments.single;
}

void print_line(const std::string& line) {
  std::printf("%s\n", line.c_str());
}

void print_failure(const Plan& plan, const RunResult& result) {
  print_line(fmt::format("seed {} after {:.6f} s: {}", plan.seed,
                         std::chrono::duration<double>(result.ended_at).count(),
                         result.violation.value_or("?")));
}

void print_replay_command(const Plan& plan, Level level) {
  print_line(fmt::format("replay: coord-sim {}{} --trace",
                         level != Level::kCores ? "--cluster " : "", to_arguments(plan)));
}

// Reruns the plan to get the text of its trace.
void report_failure(const Arguments& arguments, const Plan& plan, const RunResult& result) {
  print_failure(plan, result);
  const RunResult again = run_in_child(plan, kTraceLinesShown, arguments.runner());
  for (const std::string& line : again.trace) print_line(line);
  print_replay_command(plan, arguments.level);
}

int run_single(const Arguments& arguments) {
  const RunResult result = run_in_child(
      arguments.plan, arguments.trace ? kTraceLinesAll : kTraceLinesShown, arguments.runner());
  if (arguments.trace || result.violation) {
    for (const std::string& line : result.trace) print_line(line);
  }
  print_line(arguments.swarm());
  print_line(fmt::format("trace hash {:016x} after {} events, {} troubles, {} operations",
                         result.trace_hash, result.events, result.troubles, result.operations));
  if (!result.violation) return 0;
  print_failure(arguments.plan, result);
  print_replay_command(arguments.plan, arguments.level);
  return 1;
}

int run_shrink(const Arguments& arguments) {
  const RunIt run_it = [&](const Plan& plan) { return run_in_child(plan, 0, arguments.runner()); };
  const Shrunk shrunk = shrink(arguments.plan, run_it, kShrinkRuns);
  if (!shrunk.result.violation) {
    print_line("this plan does not fail");
    return 0;
  }
  report_failure(arguments, shrunk.plan, shrunk.result);
  print_line(fmt::format("shrunk by {} runs: {} troubles and {} operations are left", shrunk.runs,
                         shrunk.plan.troubles.only ? shrunk.plan.troubles.only->size() : 0,
                         shrunk.plan.operations.only ? shrunk.plan.operations.only->size() : 0));
  return 1;
}

// CPU time of the child processes, which does not depend on the machine's load.
double processor_seconds() {
  rusage usage{};
  ::getrusage(RUSAGE_CHILDREN, &usage);
  const auto seconds_of = [](const timeval& time) {
    return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1e6;
  };
  return seconds_of(usage.ru_utime) + seconds_of(usage.ru_stime);
}

int run_seeds(const Arguments& arguments) {
  const auto begin = std::chrono::steady_clock::now();
  Coverage coverage;
  std::uint64_t seeds = 0;
  std::uint64_t events = 0;
  std::uint64_t failures = 0;
  const auto plan_of = [&](std::uint64_t i) {
    Plan plan = arguments.plan;
    plan.seed += i;
    return plan;
  };
  const auto report = [&](const Plan& plan, const RunResult& result) {
    ++seeds;
    events += result.events;
    coverage.add(result.coverage);
    if (arguments.hashes) {
      print_line(fmt::format("seed {} trace hash {:016x}", plan.seed, result.trace_hash));
    }
    if (!result.violation) return true;
    report_failure(arguments, plan, result);
    return ++failures < arguments.failures;
  };
  run_many(arguments.seeds, std::min(arguments.jobs, arguments.seeds), plan_of, report,
           arguments.runner());
  const double took =
      std::chrono::duration<double>(std::chrono::steady_clock::now() - begin).count();
  if (arguments.counts_situations()) print_line(coverage.report(arguments.level));
  print_line(
      fmt::format("{} seeds from {}, {} failed; {} events, {:.0f} per CPU second; {:.1f} s "
                  "with {} jobs",
                  seeds, arguments.plan.seed, failures, events,
                  static_cast<double>(events) / processor_seconds(), took, arguments.jobs));
  if (failures > 0) return 1;
  if (seeds < seeds_that_reach_all(arguments.level) || !arguments.counts_situations()) return 0;
  const auto missing = coverage.never_reached(arguments.level);
  for (const Situation situation : missing) {
    print_line(fmt::format("never reached: {}", to_string(situation)));
  }
  return missing.empty() || arguments.plan.seed != 1 ? 0 : 1;  // others may miss a rare one
}

}  // namespace

int main(int argc, char** argv) {
  Arguments arguments;
  if (!parse(argc, argv, arguments)) {
    std::fprintf(
        stderr,
        "usage: coord-sim [--cluster] --seeds N [--first S] [--seconds T] [--jobs J] [--hashes]\n"
        "                 [--failures F]\n"
        "       coord-sim [--cluster] --seed S [--seconds T] [--trace | --shrink]\n"
        "with [--without KINDS] [--troubles NUMBERS] [--operations NUMBERS]\n"
        "     [--members N] [--clients N] [--scenario NAME]\n");
    return 2;
  }
  if (arguments.shrink) return run_shrink(arguments);
  return arguments.single ? run_single(arguments) : run_seeds(arguments);
}
