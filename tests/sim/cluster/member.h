// A simulated member: a host with disks, on which the shipped server (service/server/member.h)
// starts, crashes and restarts.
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
    Host host = 1;                    // also the member id
    std::size_t initial_members = 3;  // hosts 1 to this; higher ones join later
    std::filesystem::path directory;  // for the few small files that are not simulated
    service::ServerConfig config;     // limits, history, timeouts
    service::DiskBudget shares;
    std::int64_t clock_drift = 0;  // in ppm
    std::uint64_t disk = 0;        // how many disks this host has had before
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
  // It was removed from the cluster, and has exited permanently.
  bool removed() const { return removed_; }

  // Flips a bit in the stored state of a stopped member. Returns false if nothing was flipped.
  bool damage(Prng& rng);
  // It has detected the damage, and stays down.
  bool damage_found() const { return damage_found_; }
  // Flips the bit back and starts a member that has found the damage.
  void repair();
  // It is running, and has not yet been accepted by enough members to join consensus.
  bool awaits_first_start() const;

  // A stopped member for the same host with an empty disk, numbered `disk`.
  std::unique_ptr<Member> with_new_disk(std::uint64_t disk, Truth& truth) const;
  bool is_initial() const { return options_.host <= options_.initial_members; }
  // Called at the end of each turn in which it has a state.
  std::function<void(const Member&)> turn_ended = [](const Member&) {};

  // Requires runs().
  const service::Member& server() const;
  MemberId id() const { return MemberId(options_.host); }
  Host host() const { return options_.host; }
  void set_disk_mean(Duration mean) { log_disk_.mean = state_disk_.mean = mean; }
  void set_wall_offset(Duration offset) { wall_offset_ = offset; }
  // A suspended machine has no network, and its monotonic clock almost stops.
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
