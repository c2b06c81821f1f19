// Checks lease expiry against the time for which the cluster could take renewals: an outage uses up
// no TTL, and an abandoned lease ends.
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "tests/sim/cluster/client.h"
#include "tests/sim/cluster/member.h"

namespace coord::sim::cluster {

class LeaseChecker {
 public:
  LeaseChecker(Simulation& simulation, const Truth& truth,
               const std::vector<std::unique_ptr<Member>>& members)
      : simulation_(simulation), truth_(truth), members_(members) {}

  // Samples the members from now on.
  void start();
  // The total time for which some member has acted as leader.
  Duration led() const { return led_; }
  // Reports an acknowledged grant or renewal of a lease that nobody revokes. `sent` is led() from
  // when it was sent.
  void renewed(LeaseId lease, milliseconds ttl, Duration sent);
  bool all_ended() const { return leases_.empty(); }

 private:
  struct Lease {
    milliseconds ttl{0};
    Duration sent{0};  // led() at the last acknowledged renewal
    // led() at the end of an outage since then. A whole TTL is due from there.
    std::optional<Duration> resumed = {};
    // The entry of the last renewal, and the time since in which a leader has committed entries.
    Index renewed_at = {};
    Duration served{0};
  };

  void sample_leaders();
  void on_outage_over();
  void on_progress(const service::State& state);
  void check_end(LeaseId id, const Lease& lease);

  Simulation& simulation_;
  const Truth& truth_;
  const std::vector<std::unique_ptr<Member>>& members_;
  std::map<LeaseId, Lease> leases_;
  Duration led_{0};
  Duration leaderless_{0};
  raft::LogId applied_;  // the newest entry that a leader has applied
};

// Grants leases, renews each for a while through any outage, and then abandons it.
rpc::Task<void> use_leases(ClientHost& host, LeaseChecker& checker);

}  // namespace coord::sim::cluster
