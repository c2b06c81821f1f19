// The scenario "majority": some members get faults that stay, and the others must serve.
#pragma once

#include <filesystem>

#include "tests/sim/cluster/simulation.h"

namespace coord::sim::cluster {

// Throws a Violation.
void judge_majority(Simulation& simulation, const std::filesystem::path& directory);

}  // namespace coord::sim::cluster
