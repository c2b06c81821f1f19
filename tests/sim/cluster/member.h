// A member of a simulated cluster: a host with disks, on which the member as it is shipped
// (service/server/member.h) starts, crashes and starts again.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "service/server/member.h"
#include "tests/service/store/memory_database.h"
#include "tests/sim/cluster/disk.h"
#include "tests/sim/cluster/network.h"
#include "tests/sim/cluster/simulation.h"
#include "tests/sim/cluster/truth.h"

namespace coord::sim::cluster {

class Member {
 public:
  struct Options {
    Host host = 1;                    // also the member's number
    std::size_t initial_members = 3;  // hosts 1 to that; beyond it: it joins later
    std::filesystem::path directory;  // for the few small files that are not simulated
    service::ServerConfig config;     // limits, history, timeouts
    service::DiskBudget shares;
    std::int64_t clock_drift = 0;  // in millionths
  };

  Member(Simulation& simulation, Network& network, Truth& truth, Options options);
  ~Member();
  Member(const Member&) = delete;
  Member& operator=(const Member&) = delete;

  static std::string client_address(Host host);
  static std::string peer_address(Host host);
  static std::string name(Host host);

  void start();
  void end(Disk::End end);
  bool runs() const { return process_ != nullptr; }
  // It was removed from the cluster, and has ended for good.
  bool removed() const { return removed_; }

  // Changes a bit of the state on the disk of a member that is down. False: there is none.
  bool damage(Prng& dice);
  // It has found the damage, and stays down.
  bool damage_found() const { return damage_found_; }
  // Flips the bit back and starts a member that has found the damage.
  void repair();
  // It is running, and has not yet been accepted by enough members to join consensus.
  bool awaits_first_start() const;

  // Of the process that runs.
  const service::Member& server() const;
  MemberId id() const { return MemberId(options_.host); }
  Host host() const { return options_.host; }
  void set_disk_mean(Duration mean) { log_disk_.mean = state_disk_.mean = mean; }
  void set_wall_offset(Duration offset) { wall_offset_ = offset; }
  // As a suspended machine: it has no network and its monotonic clock all but stops.
  void set_suspended(bool suspended);
  bool suspended() const { return suspended_; }

 private:
  class Running;

  Result<service::MemberParts> open_parts(Running& process, const service::Identity& identity);
  void stopped(const Error& error);

  Simulation& simulation_;
  Network& network_;
  Truth& truth_;
  Options options_;
  Disk log_disk_;
  Disk state_disk_;
  service::MemoryDisk databases_;
  std::unique_ptr<Running> process_;
  Duration wall_offset_{0};
  bool suspended_ = false;
  bool removed_ = false;
  std::function<void()> undo_damage_;  // null: not damaged
  bool damage_found_ = false;
};

}  // namespace coord::sim::cluster
