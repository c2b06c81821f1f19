// One run of the cluster simulation.
#pragma once

#include "tests/sim/run.h"

namespace coord::sim::cluster {

// Like sim::run(): injects faults, then heals everything. Clients must then make progress, and
// members must converge.
RunResult run(const Plan& plan, std::size_t trace_lines = 0);

}  // namespace coord::sim::cluster
