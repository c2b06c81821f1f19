#include "tests/sim/cluster/swarm.h"

#include <algorithm>
#include <array>

#include "raft/base/limits.h"
#include "raft/base/prng.h"
#include "schema/model.h"
#include "tests/sim/stage.h"

namespace coord::sim::cluster {

Swarm draw_cluster_swarm(const Plan& plan) {
  Prng rng(plan.seed ^ 0x5a12);
  Swarm swarm;
  constexpr std::array<std::uint64_t, 8> kMembers = {1, 2, 3, 3, 3, 3, 4, 5};
  swarm.members = kMembers[rng.below(kMembers.size())];
  swarm.clients = 2 + rng.below(4);
  swarm.delay_mean = microseconds(50 << rng.below(8));  // to 6.4 ms
  swarm.disk_mean = microseconds(100 << rng.below(7));
  swarm.drift_max = rng.chance(1, 3) ? 80'000 : 100;
  swarm.checkpoint_bytes = (16 << rng.below(5)) * limits::kKiB;
  swarm.log_bytes_kept = (2 << rng.below(8)) * limits::kKiB;
  swarm.history_keep = seconds(2 + rng.below(8));
  // Most runs have few kinds of faults, so that one kind does not mask another.
  const auto sometimes = [&](std::uint64_t percent, Duration low, Duration high) {
    const Duration every = between(rng, low, high);
    return rng.chance(percent, 100) ? every : Duration(0);
  };
  swarm.partition_every = sometimes(60, seconds(2), seconds(8));
  swarm.reset_every = sometimes(40, milliseconds(300), seconds(5));
  swarm.crash_every = sometimes(50, seconds(2), seconds(10));
  swarm.slow_disk_every = sometimes(25, seconds(2), seconds(10));
  swarm.damage_every = sometimes(20, seconds(8), seconds(16));
  swarm.client_crash_every = sometimes(30, seconds(2), seconds(8));
  swarm.transfer_every = sometimes(25, seconds(2), seconds(8));
  swarm.change_every = sometimes(25, seconds(3), seconds(8));
  swarm.suspend_every = sometimes(25, seconds(2), seconds(8));
  swarm.client_cut_every = sometimes(25, seconds(3), seconds(10));
  swarm.clock_jump_every = sometimes(25, seconds(2), seconds(8));
  swarm.long_isolation = rng.chance(1, 3);
  swarm.crash_before_answer = rng.chance(1, 5);
  swarm.outage_every = sometimes(25, seconds(10), seconds(20));
  swarm.large = plan.seed % 16 == 3;
  swarm.access = plan.seed % 3 == 2;
  swarm.lock_terms = plan.seed % 3 == 0;
  swarm.zookeeper = plan.scenario == "zookeeper";
  swarm.etcd = plan.seed % 5 == 1 && !swarm.zookeeper;
  swarm.lost_disks = plan.seed % 2 == 0;
  if (plan.scenario == "groups") {
    // From fewer than there are workers to more than one entry grants.
    constexpr std::array<std::uint32_t, 5> kShardCounts = {1, 7, 16, 41, 300};
    swarm.shards = kShardCounts[rng.below(kShardCounts.size())];
    swarm.worker_ids = plan.seed % 3 == 0 ? 0 : 4;
    swarm.sick_worker = plan.seed % 4 == 1;
    swarm.client_crash_every = sometimes(60, seconds(3), seconds(8));
    swarm.client_cut_every = sometimes(60, seconds(3), seconds(10));
  }
  if (plan.scenario == "jobs") {
    swarm.client_crash_every = sometimes(60, seconds(5), seconds(15));
    swarm.client_cut_every = sometimes(60, seconds(5), seconds(15));
    swarm.jobs = true;
    swarm.clients = 3;
    swarm.large = swarm.etcd = swarm.lock_terms = false;
    swarm.calm = plan.seed % 4 == 0;
  }
  swarm.stall_every = sometimes(35, seconds(4), seconds(12));
  swarm.elections_every = sometimes(15, seconds(10), seconds(20));
  const auto level = static_cast<std::uint16_t>(rng.between(1, service::kFeatureLevel - 1));
  if (rng.chance(1, 2) || plan.scenario == "old") swarm.old_level = level;
  if (plan.scenario == "renewals") {
    swarm.renewals = true;
    swarm.members = rng.chance(1, 4) ? 5 : 3;
    swarm.clients = 1;
    // A state that is soon full, or one that a restart finds far behind.
    swarm.checkpoint_bytes = rng.chance(1, 2) ? 16 * limits::kKiB : limits::kMiB;
    swarm.client_crash_every = swarm.transfer_every = Duration(0);
    swarm.large = swarm.etcd = swarm.lock_terms = swarm.lost_disks = false;
    swarm.crash_before_answer = swarm.long_isolation = false;
  }
  if (swarm.calm) {
    swarm.members = 3;
    swarm.drift_max = 100;
    swarm.client_crash_every = swarm.transfer_every = swarm.change_every = Duration(0);
    swarm.crash_before_answer = swarm.access = false;
  }
  // The in-memory database copies itself for each checkpoint.
  if (swarm.large) swarm.checkpoint_bytes = 2 * limits::kMiB;
  if (plan.members) swarm.members = std::min(swarm.members, *plan.members);
  if (plan.clients) swarm.clients = std::clamp<std::uint64_t>(*plan.clients, 1, swarm.clients);
  return swarm;
}

std::string describe(const Swarm& swarm) {
  const auto ms = [](Duration time) {
    return std::chrono::duration<double, std::milli>(time).count();
  };
  return fmt::format(
      "{} members, {} clients; network {} ms, disk {} ms, clock drift {} ppm; every s: partition "
      "{}, reset {}, crash {}, slow disk {}, transfer {}, membership change {}, suspend {}, client "
      "cut {}, outage {}, stall {}, elections {}{}{}{}{}{}{}{}",
      swarm.members, swarm.clients, ms(swarm.delay_mean), ms(swarm.disk_mean), swarm.drift_max,
      ms(swarm.partition_every) / 1000, ms(swarm.reset_every) / 1000, ms(swarm.crash_every) / 1000,
      ms(swarm.slow_disk_every) / 1000, ms(swarm.transfer_every) / 1000,
      ms(swarm.change_every) / 1000, ms(swarm.suspend_every) / 1000,
      ms(swarm.client_cut_every) / 1000, ms(swarm.outage_every) / 1000,
      ms(swarm.stall_every) / 1000, ms(swarm.elections_every) / 1000,
      swarm.old_level > 0 ? fmt::format("; from level {}", swarm.old_level) : "",
      swarm.large ? "; large requests" : "", swarm.access ? "; access control" : "",
      swarm.lock_terms ? "; locks with terms" : "", swarm.etcd ? "; etcd clients" : "",
      swarm.zookeeper ? "; ZooKeeper clients" : "",
      swarm.shards > 0 ? fmt::format("; {} shards, {} ids", swarm.shards, swarm.worker_ids) : "");
}

}  // namespace coord::sim::cluster
