// The random parameters of a cluster run: size, latencies, and which faults occur how often.
#pragma once

#include <string>

#include "raft/base/types.h"
#include "tests/sim/plan.h"

namespace coord::sim::cluster {

struct Swarm {
  std::uint64_t members = 3;
  std::uint64_t clients = 3;
  milliseconds election{500};
  Duration delay_mean = milliseconds(1);  // of the network
  Duration disk_mean = milliseconds(1);
  std::int64_t drift_max = 0;  // of clocks, in ppm, in either direction
  std::size_t checkpoint_bytes = 0;
  std::uint64_t log_bytes_kept = 0;
  milliseconds history_keep{0};

  // Mean times between faults; zero: never.
  Duration partition_every{0};
  Duration partition_max = seconds(12);
  Duration reset_every{0};
  Duration crash_every{0};
  Duration down_max = seconds(3);
  Duration slow_disk_every{0};
  Duration damage_every{0};  // corruption at rest, in one member
  Duration client_crash_every{0};
  Duration transfer_every{0};
  Duration change_every{0};  // membership changes
  Duration suspend_every{0};
  Duration client_cut_every{0};
  Duration clock_jump_every{0};
  Duration outage_every{0};     // of the quorum, for longer than a TTL
  Duration stall_every{0};      // of disks
  Duration elections_every{0};  // several in a row

  // The feature level at which an older version has left the cluster; zero: the cluster is new.
  std::uint16_t old_level = 0;

  // Partitions isolate one member, for partition_max.
  bool long_isolation = false;
  // The leader may crash right after it has applied a large value, so that the answer is lost.
  bool crash_before_answer = false;

  // One more client makes very large requests. That is slow, so few runs have it.
  bool large = false;
  // Access control is turned on during the run, with tokens that must be renewed often.
  bool access = false;
  // One more client takes locks with permits, several names and delays. It does not log in.
  bool lock_terms = false;
  // Every second client speaks etcd's protocol.
  bool etcd = false;
  // Every second client speaks ZooKeeper's protocol instead.
  bool zookeeper = false;
  // If not zero, every client also runs two workers of a group with this many shards.
  std::uint32_t shards = 0;
  std::uint32_t worker_ids = 0;  // how many ids those workers share; zero: they have none
  bool sick_worker = false;      // all work of one worker fails
  // Clients call jobs, and use registers.
  bool jobs = false;
  bool calm = false;  // the only fault is one leader's wall clock
  // One client uses registers, and a trial of renewals replaces the random faults.
  bool renewals = false;
  // At the end, disks are emptied.
  bool lost_disks = false;
};

Swarm draw_cluster_swarm(const Plan& plan);
std::string describe(const Swarm& swarm);

}  // namespace coord::sim::cluster
