// A workload for one group, and its checks. Workers join and leave, write under their shards'
// guards, mark and break shards. HolderChecker finds work that overlaps.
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
#include "tests/sim/cluster/swarm.h"

namespace coord::sim::cluster {

// Must outlive the clients.
class GroupWorkload {
 public:
  GroupWorkload(Simulation& simulation, const Truth& truth, const Swarm& swarm)
      : simulation_(simulation),
        truth_(truth),
        shards_(swarm.shards),
        ids_(swarm.worker_ids),
        has_sick_worker_(swarm.sick_worker) {}

  // The worker stays once the cluster has healed, and leaves when its host stops.
  void add_worker(ClientHost& host);

  // After healing: the sick worker's shards must run at the others.
  void expect_loans();
  // Restarts the sick worker, which ends its loans.
  void recover() { has_sick_worker_ = false; }

  // After healing: every shard must get an owner that works on it, and observers must find it.
  void expect_balance();
  // After the clients have stopped: the group must vanish, and no stale guard may have applied.
  void finish();

 private:
  struct Worker {
    ClientHost& host;
    std::string value;
    milliseconds delay;
    std::string id;
    milliseconds return_within;
    std::map<std::uint32_t, LockToken> running = {};  // work that has not been stopped, by shard
    std::vector<Guard> grants = {};
    std::optional<Group> observer = {};
  };

  rpc::Task<void> observe(Worker& worker);
  rpc::Task<void> join_and_leave(Worker& worker);
  rpc::Task<void> use_guards(Worker& worker);
  rpc::Task<void> work(Worker& worker, Shard granted);
  rpc::Task<void> keep_failing(Worker& worker, const Shard& shard);
  bool is_sick(const Worker& worker) const {
    return has_sick_worker_ && &worker == &workers_.front();
  }
  std::optional<std::string> imbalance() const;
  LockToken token_at(std::uint64_t shard, Revision revision) const;

  Simulation& simulation_;
  const Truth& truth_;
  const std::uint32_t shards_;
  const std::uint32_t ids_;
  bool has_sick_worker_;                        // the first
  std::map<std::uint32_t, LockToken> started_;  // the last token whose work began, by shard
  std::list<Worker> workers_;
  std::set<std::pair<std::uint32_t, LockToken>> broken_;     // from when the break is requested
  std::set<std::pair<std::uint32_t, LockToken>> unawaited_;  // those before the upgrade finished
};

}  // namespace coord::sim::cluster
