// Members with a cluster file under a write load, and what an operator or an orchestrator can do to
// them: edit the file, start and stop processes, and take volumes away or bring them back.
//
// In every scenario it checks that no two clusters with one id commit, that no acknowledged write
// is lost, that a volume founds at most one cluster, that none is erased before its member's
// removal has committed, and that no member exits.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/sim/cluster/client.h"
#include "tests/sim/cluster/nemesis.h"

namespace coord::sim::cluster {

class Deployment {
 public:
  static constexpr Host kHosts = 7;

  struct File {
    Host members = 3;                          // it lists hosts 1 to this
    std::set<Host> moved = {};                 // to a second port
    std::set<Host> learners = {};              // if they are listed
    std::optional<Instant> found_before = {};  // unset: later than any run
    bool restores = false;                     // from the backup
  };

  Deployment(Simulation& simulation, std::filesystem::path directory);
  ~Deployment();
  Deployment(const Deployment&) = delete;
  Deployment& operator=(const Deployment&) = delete;

  Member& at(Host host) { return *members_[host - 1]; }
  // Gives the host the current `file`, and restarts it if that changes its address.
  void deliver(Host host);
  // The same for each host, at a random time.
  void publish(Duration within = seconds(2));
  // Starts the listed members, each at a random time.
  void start();
  // Restarts the host on an empty volume, and returns the previous one.
  Member& empty(Host host);
  void empty_all();
  // The same, on a volume that it had before.
  Member& bring_back(Member& volume);
  void isolate(Host host);
  void save_backup(const Member& from);

  void run_for(Duration time) { simulation.run_until(simulation.now() + time); }
  // Runs for longer than a replacement takes. No cluster may be founded or change its members.
  void expect_no_change(const char* when);
  // Waits until the listed members have their roles, accept writes, and have all earlier ones.
  ClusterId converge();
  void expect_writes();
  void expect_backup_restored();
  // Some member has logged these words since the last call.
  void expect_logged(const char* words);

  std::size_t clusters() const { return clusters_.size(); }
  raft::Configuration members_of(ClusterId id) const { return clusters_.at(id).members; }
  // The committed members are the listed ones, and all have their volumes.
  bool matches_file();
  // Waits for one.
  Member& leader();

  Simulation& simulation;
  Prng rng = simulation.nemesis_rng.split();
  Swarm swarm = draw_cluster_swarm(simulation.plan);
  Network network{simulation};
  Nemesis nemesis{simulation, network, swarm, members_};
  File file;

 private:
  struct Cluster {
    std::map<Index, std::pair<Term, std::uint64_t>> applied;  // with the digest
    raft::Configuration members;
  };

  std::unique_ptr<Member> new_volume(Host host);
  std::string listed_address(Host host) const;
  Truth& truth_of(ClusterId id) { return truths_.try_emplace(id, simulation).first->second; }
  void observe(const Member& member);
  void check_erasure(const Member& member);
  // Replaces the client, which stays with the first cluster id that it sees.
  void start_load();
  rpc::Task<void> write(ClientHost& host);

  const std::filesystem::path directory_;
  std::string log_;
  std::map<ClusterId, Truth> truths_;
  std::map<ClusterId, Cluster> clusters_;
  std::uint64_t changes_ = 0;          // foundings and changes of membership
  std::map<Host, std::size_t> blank_;  // how many of its volumes have founded no cluster
  std::map<Host, std::string> addresses_;
  std::set<std::string> backup_keys_;
  std::uint64_t acknowledged_ = 0;
  Truth unused_{simulation};  // the usual checkers assume one cluster
  Checker checker_{simulation, unused_};
  HolderChecker holder_checker_{simulation, unused_};
  std::vector<std::unique_ptr<Member>> members_;  // by host
  std::vector<std::unique_ptr<Member>> detached_;
  std::unique_ptr<ClientHost> client_;
  std::set<ClusterId> ids_;  // that the client may have seen
  std::size_t ids_at_login_ = 0;
};

// Plays the scenario that the plan names.
void play_scenario(Deployment& deployment);

}  // namespace coord::sim::cluster
