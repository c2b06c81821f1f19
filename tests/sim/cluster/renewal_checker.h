// Checks promise P6 against what holders were told, in real time and whatever the members stored.
//
//   - A lease lasts its TTL from the sending of its last acknowledged renewal, clock drift aside.
//   - It also lasts as long as any response has promised a client that counts from its arrival.
//   - No renewal succeeds that was sent after any member had applied the lease's end.
//   - A renewal reports every break that any member had applied when it was sent.
//   - A lease that nobody renews ends within its TTL and a grace period, or two after outages.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "tests/sim/cluster/member.h"

namespace coord::sim::cluster {

class RenewalChecker {
 public:
  // `drift_max` is that of the members' clocks, in ppm.
  RenewalChecker(Simulation& simulation, const Truth& truth,
                 const std::vector<std::unique_ptr<Member>>& members, std::int64_t drift_max)
      : simulation_(simulation), truth_(truth), members_(members), drift_max_(drift_max) {}

  // Samples the members from now on.
  void start();

  // The lock that a lease takes with its grant.
  static std::string lock_of(LeaseId lease) { return fmt::format("held/{}", lease); }
  struct Grant {
    milliseconds ttl{0};
    std::uint64_t token = 0;  // of its lock
    Instant sent;
  };
  void granted(LeaseId lease, const Grant& grant);
  std::uint64_t token_of(LeaseId lease) const { return leases_.at(lease).token; }
  // Call before a revocation is sent.
  void revoking(LeaseId lease) { leases_.at(lease).may_end = true; }

  // What was true when a renewal was sent.
  struct Sent {
    LeaseId lease;
    Instant at;
    bool had_ended = false;
    bool was_broken = false;
    Index renewed_at;  // the newest applied entry that had renewed the lease
  };
  Sent sending(LeaseId lease);
  // The answer is RenewResult.lostAt, or the reason for having none.
  void answered(const Sent& sent, const Result<std::uint64_t>& answer);
  // A response has just arrived, by which its client relies on the lease for that long.
  void promised(LeaseId lease, milliseconds time, std::string_view response);

  // Except leases with a longer TTL than this, for which a run does not wait.
  static constexpr milliseconds kAwaitedTtlMax{30'000};
  bool all_ended(milliseconds ttl_max = kAwaitedTtlMax) const;

 private:
  struct Lease {
    milliseconds ttl{0};
    std::uint64_t token = 0;
    Instant acknowledged;  // when the newest acknowledged grant or renewal was sent
    Instant promised_until = {};
    std::string promised_by = {};
    bool may_end = false;
    bool is_checked = false;  // its end
    Index renewed_at = {};
    // The cluster clock when the lease was last seen to be renewed, or a renewal returned.
    std::uint64_t touched_ms = 0;
    // An acknowledged renewal has not been applied.
    bool is_ahead = false;
  };

  // Of the running member that has applied most; null if none runs.
  const service::State* newest_state() const;
  void sample(LeaseId id, Lease& lease);
  void check_overdue(LeaseId id, const Lease& lease, const service::State& state);
  microseconds shortest(milliseconds time) const;
  void check_end(LeaseId id, const Lease& lease);
  void renewed(const Sent& sent, Lease& lease, std::uint64_t lost_at);

  Simulation& simulation_;
  const Truth& truth_;
  const std::vector<std::unique_ptr<Member>>& members_;
  const std::int64_t drift_max_;
  std::map<LeaseId, Lease> leases_;
  std::uint64_t clock_ms_ = 0;    // the highest applied cluster clock that was sampled
  Instant clock_moved_;           // when it was first sampled
  std::uint64_t resumed_ms_ = 0;  // its value after the last outage
};

}  // namespace coord::sim::cluster
