// The faults of `--scenario renewals`. Each seed runs one trial: a fault that is timed against
// renewals, which random faults seldom are. The RenewalChecker judges the answers.
#pragma once

#include <memory>
#include <vector>

#include "tests/sim/cluster/nemesis.h"
#include "tests/sim/cluster/renewer.h"

namespace coord::sim::cluster {

struct TrialStage {
  Simulation& simulation;
  Network& network;
  Nemesis& nemesis;
  const Swarm& swarm;
  const std::vector<std::unique_ptr<Member>>& members;
  Renewer& renewer;
};

// May leave faults for Nemesis::heal().
void run_renewal_trial(const TrialStage& stage);

}  // namespace coord::sim::cluster
