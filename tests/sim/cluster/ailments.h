// Faults that stay: what can be wrong with one member for the rest of a run.
#pragma once

#include <span>
#include <string_view>
#include <vector>

#include "tests/sim/cluster/member.h"

namespace coord::sim::cluster {

struct Patient {
  Simulation& simulation;
  Network& network;
  Member& member;
  std::vector<Host> others;  // the other members
};

struct Ailment {
  std::string_view name;
  void (*inflict)(const Patient& patient, Prng rng);
};

std::span<const Ailment> all_ailments();

}  // namespace coord::sim::cluster
