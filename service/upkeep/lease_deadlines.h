// This member's record of when each lease was last renewed, and a heap of the deadlines.
//
// All times are on the cluster clock. A renewal or an outage only moves deadlines later, and leaves
// the heap alone: an entry whose deadline has moved is requeued when it reaches the top.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "raft/base/types.h"
#include "service/state/lease_time.h"

namespace coord::service {

class LeaseDeadlines {
 public:
  // `renewed`: no earlier than the clock of the entry that granted or last renewed the lease.
  void add(LeaseId lease, milliseconds ttl, Instant renewed);
  void renew(LeaseId lease, Instant now);
  // For a renewal that is answered before it is applied. Never moves the deadline back.
  void extend(LeaseId lease, Instant renewed);
  void remove(LeaseId lease);

  // Starts tracking deadlines, as leader. Renewal times after `now` become `now`: they were read
  // from the clock of an earlier leadership, beyond what it has recorded.
  void begin(Instant now);
  void end();
  // Sets the last outage, from which deadlines follow. An earlier one rebuilds the heap.
  void set_lease_time(const LeaseTime& time);
  // Restarts each TTL at `time`, within LeaseTime::restart_limit(). Holds until end().
  void restart_at(Instant time) { restarted_ = time; }

  std::size_t size() const { return records_.size(); }
  // The heap's size, which stays within a small multiple of the number of leases.
  std::size_t queued() const { return heap_.size(); }
  std::optional<milliseconds> ttl(LeaseId lease) const;
  // Nullopt for an unknown lease, and outside begin() and end().
  std::optional<Instant> deadline(LeaseId lease) const;
  // By its TTL alone, without a grace period, and so on any member. False for an unknown lease.
  bool ends_before(LeaseId lease, Instant time) const;
  // As LeaseKeeper::extra_wait().
  Duration extra_wait(LeaseId lease) const;

  // Keeps the lease from becoming due while a renewal is in flight. Calls nest.
  void hold(LeaseId lease);
  void release(LeaseId lease);

  // No lease is due before this time.
  std::optional<Instant> next() const;
  // One search for due leases. It may take several, in different turns of the loop, to find them:
  // after a restore or an outage, all entries can reach the top at once.
  struct Search {
    Instant now;
    Instant later;                  // held leases are not due, and are requeued for this time
    std::size_t skips_left = 4096;  // entries that are not due; at zero, nothing more is found
  };
  bool any_due(Search& search);
  // Pops the most overdue lease, which stays out of the heap until put_back().
  std::optional<LeaseId> take_due(Search& search);
  // Requeues the lease for its deadline, but not before `earliest`. No effect if it has ended.
  void put_back(LeaseId lease, Instant earliest);

 private:
  struct Record {
    milliseconds ttl{0};
    Instant renewed{};
    // By extend(). A later leader may lack that renewal, so no restart or grace period builds on
    // it.
    Instant extended{};
    // Renewals that are not yet applied.
    std::uint32_t held = 0;
    // The time of the lease's one valid heap entry. Its other entries are stale.
    std::optional<Instant> queued = {};
  };
  struct Due {
    Instant at;
    LeaseId lease;

    // Reversed, because std::push_heap builds a max-heap. Ties are broken by id.
    friend bool operator<(const Due& a, const Due& b) {
      return a.at != b.at ? a.at > b.at : a.lease > b.lease;
    }
  };

  Instant deadline_of(const Record& record) const;
  void queue(LeaseId lease, Record& record, Instant at);
  void requeue_all();
  void pop();
  void drop_stale_entries();

  // Flat, because a new leader visits all records in one turn of the loop.
  absl::flat_hash_map<LeaseId, Record> records_;
  std::vector<Due> heap_;
  LeaseTime time_;
  Instant restarted_{};
  bool leading_ = false;  // between begin() and end()
};

}  // namespace coord::service
