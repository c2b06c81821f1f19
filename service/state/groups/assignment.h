// The workers and shards of a group, and the pure function that decides which shards move.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <span>
#include <vector>

#include "raft/base/types.h"

namespace coord::service {

// A shard is owned, in the delay of its former owner, or free. Times are State::clock_ms().
struct ShardRecord {
  LeaseId owner{};    // zero: none
  LockToken token{};  // during a delay, that of the former owner
  std::uint64_t wanted_at_ms = 0;
  std::uint64_t until_ms = 0;  // the end of its delay; zero: there is none
  bool wanted = false;         // stays set until the hold ends, because the work may have stopped
  bool mirrored = false;       // its mirror key exists, possibly still for a former owner

  bool is_delayed() const { return until_ms != 0; }
  bool is_free() const { return owner.is_zero() && !is_delayed(); }
};

struct WorkerRecord {
  std::uint32_t delay_ms = 0;
  bool leaving = false;
  // Derived from the shards.
  std::set<std::uint32_t> shards{};  // those that it owns
  std::size_t wanted = 0;            // how many of those are wanted back

  std::size_t kept() const { return shards.size() - wanted; }
};
using WorkerRecords = std::map<LeaseId, WorkerRecord>;

struct ShardMoves {
  struct Grant {
    std::uint32_t number = 0;
    LeaseId worker{};
  };
  std::vector<std::uint32_t> wanted;  // newly wanted back
  std::vector<Grant> granted;         // the first `grants_max` free shards, if a worker stays
};

// The next step towards counts that differ by at most one among the workers that stay:
// - A worker must give back what it keeps beyond its share. The larger shares go to workers that
//   already fill them, so no balanced assignment is fewer moves away.
// - A free shard goes to a worker that keeps the fewest, which never exceeds that worker's share.
// Rendezvous hashing picks the shards and that worker. The result is part of what a log entry
// means.
ShardMoves assign_shards(const WorkerRecords& workers, std::span<const ShardRecord> shards,
                         std::size_t grants_max);

}  // namespace coord::service
