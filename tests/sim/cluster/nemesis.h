// Fault injection for the cluster simulation. Each injected fault has a number, and a plan may skip
// it; its random generator is split off in either case, so later faults do not change.
#pragma once

#include <memory>
#include <vector>

#include "tests/sim/cluster/member.h"
#include "tests/sim/cluster/network.h"
#include "tests/sim/cluster/swarm.h"

namespace coord::sim::cluster {

class Nemesis {
 public:
  Nemesis(Simulation& simulation, Network& network, const Swarm& swarm,
          std::vector<std::unique_ptr<Member>>& members)
      : simulation_(simulation), network_(network), swarm_(swarm), members_(members) {}

  void start();
  // Ends all faults and stops injecting new ones.
  void heal();
  // The running leader that a majority has confirmed, or null.
  Member* leader();
  // Crashes the leader at the current instant, with probability 1/2.
  void crash_leader_now();
  // A leader has just proposed the rise. Injects a fault before it is applied everywhere, with
  // probability 1/2.
  void disturb_rise();

 private:
  using Injector = void (Nemesis::*)(Prng);
  void repeat(Duration mean, Injector inject);
  void partition(Prng rng);
  void reset(Prng rng);
  void crash(Prng rng);
  void outage(Prng rng);
  void slow_disk(Prng rng);
  void stall(Prng rng);
  void elections(Prng rng);
  void suspend(Prng rng);
  void cut_client(Prng rng);
  void jump_clock(Prng rng);
  void damage(Prng rng);
  void end(Member& member, Prng& rng);
  bool is_needed(const Member& damaged) const;
  Member& random_member(Prng& rng);
  // The leader half of the time, otherwise a random member.
  Member& pick_target(Prng& rng);

  Simulation& simulation_;
  Network& network_;
  const Swarm& swarm_;
  std::vector<std::unique_ptr<Member>>& members_;
  std::uint64_t partition_ = 0;  // the number of the newest partition
  Instant partition_ends_{};
  bool started_ = false;
  bool damaged_ = false;
};

}  // namespace coord::sim::cluster
