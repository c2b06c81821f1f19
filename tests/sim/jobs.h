// Runs simulations in child processes: several in parallel, and a failed CHECK fails only its own
// run.
#pragma once

#include <functional>

#include "tests/sim/run.h"

namespace coord::sim {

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

}  // namespace coord::sim
