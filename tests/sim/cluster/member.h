// A simulated member: a host with disks, on which the shipped server (service/server/member.h)
// starts, crashes and restarts.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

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
    // With `config.cluster_file`, a disk may come to belong to any cluster.
    std::function<Truth&(ClusterId)> truth_of;
  };

  Member(Simulation& simulation, Network& network, Truth& truth, Options options);
  ~Member();
  Member(const Member&) = delete;
  Member& operator=(const Member&) = delete;

  static std::string client_address(Host host);
  static std::string peer_address(Host host);
  static std::string name(Host host);
  // The wall clock at that time, unless it has jumped.
  static std::uint64_t wall_ms(Instant time);

  // Before its first start: fills the disks as if it had run. A zero `cluster` is the origin.
  void inherit(ClusterId cluster, raft::HardState hard_state, std::vector<raft::Entry> entries);
  void start();
  void end(Disk::End end);
  bool has_process() const { return process_ != nullptr; }
  // It has a process, and that is no applicant.
  bool runs() const;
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
  // Called at the end of each turn, unless it is an applicant.
  std::vector<std::function<void(const Member&)>> turn_observers;

  // With a cluster file.
  void mark_damaged();
  bool is_damaged() const { return damaged_; }
  // Runs on another machine from now on, although its listed address leads to its host.
  void move_to(Host machine) { machine_ = machine; }
  // The cluster in which this disk has taken part; zero if none.
  ClusterId cluster() const { return cluster_; }
  // Called before an applicant's disk is erased.
  std::function<void(const Member&)> erasing = [](const Member&) {};
  // It does not start while this is false.
  bool attached = true;

  // These require runs().
  const service::Member& server() const;
  raft::Configuration applied_configuration() const;
  std::string backup() const;
  std::optional<raft::Entry> written_entry(Index index) const;

  MemberId id() const { return id_; }
  Host host() const { return options_.host; }
  void set_disk_mean(Duration mean) { log_disk_.mean = state_disk_.mean = mean; }
  enum class Stall : std::uint8_t { kNone, kLog, kBoth };
  void set_stall(Stall stall) {
    log_disk_.set_stalled(stall != Stall::kNone);
    state_disk_.set_stalled(stall == Stall::kBoth);
  }
  Disk& log_disk() { return log_disk_; }
  Disk& state_disk() { return state_disk_; }
  // It may then exit or fail to start, and a supervisor restarts it.
  bool has_bad_disk = false;
  // Its process gets no processor for that long.
  void deschedule(Duration time);
  void set_wall_offset(Duration offset) { wall_offset_ = offset; }
  // A suspended machine has no network, and its monotonic clock almost stops.
  void set_suspended(bool suspended);
  bool suspended() const { return suspended_; }

 private:
  class Running;

  service::ServerConfig config() const;
  service::Identity listed_identity() const;
  Result<std::unique_ptr<raft::Log>> open_log(const service::Identity& identity);
  void start_with_file();
  void apply(const service::ServerConfig& config, std::optional<Error> unusable);
  Status open(const service::ServerConfig& config, const service::Identity& identity);
  bool is_replaceable(const Error& error) const;
  Result<service::MemberParts> open_parts(Running& process, const service::Identity& identity);
  void stopped(const Error& error);
  void restart_soon();

  Simulation& simulation_;
  Network& network_;
  Truth& truth_;
  Options options_;
  Host machine_ = options_.host;
  MemberId id_{options_.host};
  ClusterId cluster_;
  bool damaged_ = false;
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
