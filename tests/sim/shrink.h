// Shrinks a failing plan: fewer kinds of faults, fewer troubles and operations, fewer members and
// clients, less time. A smaller plan is kept if it fails in any way.
#pragma once

#include <functional>

#include "tests/sim/run.h"

namespace coord::sim {

struct Shrunk {
  Plan plan;
  RunResult result;
  std::uint64_t runs = 0;
};

// `run_it` runs a plan; `plan` must fail. Makes at most `runs_max` runs.
using RunIt = std::function<RunResult(const Plan&)>;
Shrunk shrink(Plan plan, const RunIt& run_it, std::uint64_t runs_max);

}  // namespace coord::sim
