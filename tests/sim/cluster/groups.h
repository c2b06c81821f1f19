// A workload for one group, and its checks. Workers join and leave, write under their shards'
// guards, and break shards. HolderChecker finds work that overlaps.
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

// Must outlive the clients.
class GroupWorkload {
 public:
  GroupWorkload(Simulation& simulation, const Truth& truth, std::uint32_t shards)
      : simulation_(simulation), truth_(truth), shards_(shards) {}

  // The worker stays once the cluster has healed, and leaves when its host stops.
  void add_worker(ClientHost& host);

  // After healing: every shard must get an owner that works on it, and observers must find it.
  void expect_balance();
  // After the clients have stopped: the group must vanish, and no stale guard may have applied.
  void finish();

 private:
  struct Worker {
    ClientHost& host;
    std::string value;
    milliseconds delay;
    std::map<std::uint32_t, LockToken> running = {};  // work that has not been stopped, by shard
    std::vector<Guard> grants = {};
    std::optional<Group> observer = {};
  };

  rpc::Task<void> observe(Worker& worker);
  rpc::Task<void> join_and_leave(Worker& worker);
  rpc::Task<void> use_guards(Worker& worker);
  rpc::Task<void> work(Worker& worker, Shard granted);
  std::optional<std::string> imbalance() const;
  LockToken token_at(std::uint64_t shard, Revision revision) const;

  Simulation& simulation_;
  const Truth& truth_;
  const std::uint32_t shards_;
  std::list<Worker> workers_;
  std::set<std::pair<std::uint32_t, LockToken>> broken_;  // from when the break is requested
};

}  // namespace coord::sim::cluster
