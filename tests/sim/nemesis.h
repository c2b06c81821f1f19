// The fault injector, configured by the swarm. Every move has a number, and a plan may skip some; a
// skipped move still draws its random numbers.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/prng.h"
#include "raft/core/core.h"
#include "tests/raft/storage/fault_file_system.h"
#include "tests/sim/member.h"
#include "tests/sim/network.h"

namespace coord::sim {

class Nemesis {
 public:
  Nemesis(Stage& stage, Network& network, Checker& checker,
          std::vector<std::unique_ptr<Member>>& members);

  void start();
  void handle(const Trouble& trouble);
  void handle(const Crash& crash);
  // The process has exited; schedules its restart.
  void ended(Member& member);
  void leads(Term term);
  // The running leader with the highest term, or null.
  Member* leader();

 private:
  void again(Trouble::What what, Duration mean);
  void crash_someone(Prng rng);
  void crash(Member& member, Prng& rng);
  void pause(Member& member, Prng& rng);
  void begin_partition(Prng rng);
  void heal_partition();
  void clog_someone(Prng rng);
  void reset_someone(Prng rng);
  void break_connections(Prng rng);
  void fill_disk(Prng rng);
  void damage_someone(Prng rng);
  void jump_wall_clock(Prng rng);
  // --- Operator actions ---
  void change_members(Prng rng);
  void change_members_once(Prng& rng, Member& leader);
  void cut_off_with_work(Prng& rng, Member& leader);
  void transfer(Prng rng);
  void unseat(Prng rng, MemberId receiver);
  std::optional<raft::Configuration> draw_target(Prng& rng, const Member& leader);
  Member& anyone(Prng& rng);
  Member& leader_or_anyone(Prng& rng);

  Stage& stage_;
  Network& network_;
  Checker& checker_;
  std::vector<std::unique_ptr<Member>>& members_;
  std::optional<Instant> leader_crashed_at_;
  // A leader stays cut off until then: no other partition begins, and healing an earlier one has no
  // effect. Cutting off another leader replaces it.
  Instant cut_off_until_{};
  Term newest_leader_term_{};
  Term transferred_from_{};
};

// Corruption at rest: damage to bytes that were already durable.
//
// Only members of a set chosen once per run are damaged. The set is a minority of every voter set,
// so a quorum always has a good copy of each committed entry. The newest group of records is never
// damaged: its loss cannot be distinguished from an incomplete write (raft/storage/recovery.md). A
// member must detect all other damage before relying on the data, and halt.

// The members whose disks may be damaged.
std::vector<MemberId> draw_damageable(Prng& rng, const raft::Configuration& configuration);

// Damages a log segment. Returns a description, or nullopt if there was nothing to damage.
std::optional<std::string> damage(raft::testing::FaultFileSystem& files, Prng& rng);

}  // namespace coord::sim
