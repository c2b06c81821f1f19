// What goes wrong in a cluster of whole members. Every move has a number, and a plan may leave some
// out; the dice are drawn all the same.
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
  // Nothing is wrong any more, and nothing goes wrong.
  void heal();
  // That runs, and leads with the others' confirmation; null: nobody does.
  Member* leader();
  // With some probability, at this very moment.
  void crash_leader_now();

 private:
  using Move = void (Nemesis::*)(Prng);
  void again(Duration mean, Move move);
  void partition(Prng dice);
  void reset(Prng dice);
  void crash(Prng dice);
  void slow_disk(Prng dice);
  void suspend(Prng dice);
  void cut_client(Prng dice);
  void jump_clock(Prng dice);
  void damage(Prng dice);
  void end(Member& member, Prng& dice);
  bool is_needed(const Member& damaged) const;
  Member& anyone(Prng& dice);
  // As often as not the leader.
  Member& somebody(Prng& dice);

  Simulation& simulation_;
  Network& network_;
  const Swarm& swarm_;
  std::vector<std::unique_ptr<Member>>& members_;
  std::uint64_t partition_ = 0;  // the newest
  Instant partition_ends_{};
  bool damaged_ = false;
};

}  // namespace coord::sim::cluster
