// Emptied disks: of one member, of a majority, of all. It ends a run, because the clients' checkers
// assume one cluster.
//
// Checks that no two clusters with one id commit, that no cluster is founded within reach of one
// that has the founders' addresses, and that a cluster which is founded again survives the return
// of an old disk.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "tests/sim/cluster/member.h"

namespace coord::sim::cluster {

class LostDisks {
 public:
  LostDisks(Simulation& simulation, Network& network)
      : simulation_(simulation), network_(network) {}

  // Must be called for each member, in the order of the hosts, before it starts.
  void add(Member& member);
  // Requires a healed cluster without clients.
  void run();

 private:
  void observe(Member& member);
  void check_position(const Member& member);
  void lose(std::size_t count, Prng& rng);
  void return_old_disk(Prng& rng);
  void expect_leader(const char* when);
  void run_for(Duration time) { simulation_.run_until(simulation_.now() + time); }

  Simulation& simulation_;
  Network& network_;
  std::vector<Member*> first_;    // by host, with the first disk
  std::vector<Member*> current_;  // by host
  std::deque<Truth> truths_;      // one for each new disk, which may be of any cluster
  std::vector<std::unique_ptr<Member>> replacements_;
  std::map<std::pair<ClusterId, Index>, Term> applied_;
  std::set<ClusterId> clusters_;
  // The hosts that a running cluster has been able to dial since they lost their disks.
  std::set<Host> within_reach_;
};

}  // namespace coord::sim::cluster
