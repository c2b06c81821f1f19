// The workers and shards of a group, and the pure function that decides which shards move.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <span>
#include <vector>

#include "raft/base/types.h"
#include "service/state/locks/delay.h"

namespace coord::service {

// The hash of a worker's id and its group's name. Zero: no id.
using ShareId = std::uint64_t;

// Failures of one hold's work, without a long gap between them.
struct FailureSeries {
  LockToken token{};  // of that hold; zero: there were none
  std::uint64_t first_ms = 0;
  std::uint64_t last_ms = 0;
};

// What a shard keeps of its failures, beyond their hold. From level 7 on: see loans.cc.
struct Setback {
  FailureSeries failures{};
  LeaseId lender{};     // an active worker, for which the shard counts; zero: it is not lent
  LeaseId failed_at{};  // the worker that it was last taken from; zero once an owner has ended
  std::uint8_t moves = 0;
};

// The former owner of a shard, until it has let go. From level 10 on: see locks/delay.h.
struct FormerOwner {
  LeaseId lease{};  // zero: there is no such wait
  std::uint32_t wait_ms = 0;
  std::uint32_t delay_ms = 0;
  UserHash user = 0;
};

// A shard is owned, in the delay of its former owner, or free. Times are State::clock_ms().
struct ShardRecord {
  LeaseId owner{};    // zero: none
  LockToken token{};  // during a delay, that of the former owner
  std::uint64_t wanted_at_ms = 0;
  std::uint64_t until_ms = 0;  // the end of its delay; zero: there is none
  // Set by a grant to a worker with an id, and kept beyond that hold. While it is set, only that
  // id's active worker gets the shard.
  ShareId share = 0;
  std::uint64_t waits_until_ms = 0;  // unowned, it then leaves a share that has no active worker
  bool wanted = false;    // stays set until the hold ends, because the work may have stopped
  bool mirrored = false;  // its mirror key exists, possibly still for a former owner
  Setback setback{};
  FormerOwner former{};

  bool is_kept() const { return !owner.is_zero() && !wanted; }
  bool is_lent() const { return !setback.lender.is_zero(); }  // then it has no `share`
  bool is_delayed() const { return until_ms != 0; }
  bool is_free() const { return owner.is_zero() && !is_delayed(); }
  bool is_waiting() const { return owner.is_zero() && share != 0; }
  Stopping stopping() const { return {until_ms, former.wait_ms, former.delay_ms}; }
  void end_delay() {
    token = LockToken();
    until_ms = 0;
    former = {};
  }
  void leave_share() {
    share = waits_until_ms = 0;
    setback.lender = LeaseId();
  }
};

struct WorkerRecord {
  std::uint32_t delay_ms = 0;
  bool leaving = false;
  ShareId share = 0;
  std::uint32_t return_within_ms = 0;
  // The revision of its join, while another worker of its share is active. Otherwise zero.
  std::uint64_t standby_since = 0;
  // Derived from the shards.
  std::set<std::uint32_t> shards{};  // those that it owns
  std::size_t wanted = 0;            // how many of those are wanted back

  std::size_t kept() const { return shards.size() - wanted; }
  bool is_active() const { return !leaving && standby_since == 0; }
};
using WorkerRecords = std::map<LeaseId, WorkerRecord>;

struct ShardMoves {
  struct Grant {
    std::uint32_t number = 0;
    LeaseId worker{};
  };
  std::vector<std::uint32_t> wanted;    // newly wanted back
  std::vector<std::uint32_t> unshared;  // no longer part of their share, or lent
  std::vector<Grant> granted;           // the first `grants_max` free shards that have a taker
};

// The next step towards counts that differ by at most one among the active workers:
// - A worker must give back what it keeps beyond its quota. The larger quotas go to workers that
//   already fill them, so no balanced assignment is fewer moves away.
// - A free shard goes to a worker that keeps the fewest, which never exceeds that worker's quota.
// - A worker with an id keeps all shards of its share, also those that it does not own. The shards
//   of a share without an active worker are left out of the counts.
// - If workers outnumber the shards and all have ids, those with the highest ids work. Otherwise
//   the first process to start would keep the shards of all its small groups.
// - A lent shard counts for its lender, so its moves cause no others. It goes to all active workers
//   in turn. Shards that have moved for their failures are the first to be given back.
//   But one whose owner has ended returns to its lender, and is the last to be given back.
// Rendezvous hashing picks the shards and that worker. The result is part of what a log entry
// means.
ShardMoves assign_shards(const WorkerRecords& workers, std::span<const ShardRecord> shards,
                         std::size_t grants_max);

}  // namespace coord::service
