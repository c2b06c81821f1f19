// Running plans: in this process, in child processes, and repeatedly to shrink a failure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "tests/sim/coverage.h"
#include "tests/sim/plan.h"
#include "tests/sim/trace.h"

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
void show_when_aborted(const Trace* trace);
// Prints the newest trace lines of the current run to standard error, for use when the process
// aborts.
void print_current_trace();

}  // namespace coord::sim
