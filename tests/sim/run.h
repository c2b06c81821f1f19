// Running plans: in this process, in child processes, and repeatedly to shrink a failure.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "tests/sim/coverage.h"
#include "tests/sim/plan.h"
#include "tests/sim/stage.h"

namespace coord::sim {

struct RunResult {
  std::uint64_t trace_hash = 0;
  std::uint64_t events = 0;  // stepped into cores
  Coverage coverage;
  // How many decisions came up that a plan could leave out.
  std::uint32_t troubles = 0;
  std::uint32_t operations = 0;
  Duration ended_at{0};
  std::optional<std::string> violation;
  std::vector<std::string> trace;  // the newest lines
};

// Runs the plan, and keeps the newest `trace_lines` lines of its trace.
RunResult run(const Plan& plan, std::size_t trace_lines = 0);

// Sets the trace that print_current_trace() prints; null for none.
void set_current_trace(const Trace* trace);
// Prints the newest trace lines of the current run to standard error, for use when the process
// aborts.
void print_current_trace();

// Runs simulations in child processes: several in parallel, and a failed CHECK fails only its own
// run.

// run(), or the cluster simulation's equivalent.
using Runner = RunResult (*)(const Plan&, std::size_t trace_lines);

// Calls `runner` in a child process. If a CHECK fails, its message and the newest trace lines
// become the violation.
RunResult run_in_child(const Plan& plan, std::size_t trace_lines = 0, Runner runner = run);

// Runs plan_of(0) to plan_of(count - 1), `jobs` at a time, and reports each result in order. Stops
// early when `report` returns false.
void run_many(std::uint64_t count, std::uint64_t jobs,
              const std::function<Plan(std::uint64_t)>& plan_of,
              const std::function<bool(const Plan&, const RunResult&)>& report,
              Runner runner = run);

// Shrinks a failing plan: fewer kinds of faults, fewer troubles and operations, fewer members and
// clients, less time. A smaller plan is kept if it fails in any way.

struct Shrunk {
  Plan plan;
  RunResult result;
  std::uint64_t runs = 0;
};

// `run_it` runs a plan; `plan` must fail. Makes at most `runs_max` runs.
using RunIt = std::function<RunResult(const Plan&)>;
Shrunk shrink(Plan plan, const RunIt& run_it, std::uint64_t runs_max);

}  // namespace coord::sim
