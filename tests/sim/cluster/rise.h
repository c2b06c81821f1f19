// The rise to the newest feature level: the logs that an older version has left, faults that are
// timed against the rise, and the checks that a leader proposes and confirms nothing before it.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "tests/sim/cluster/client.h"
#include "tests/sim/cluster/member.h"
#include "tests/sim/cluster/nemesis.h"

namespace coord::sim::cluster {

class Rise {
 public:
  Rise(Simulation& simulation, const Truth& truth, Nemesis& nemesis)
      : simulation_(simulation), truth_(truth), nemesis_(nemesis) {}

  // Gives members that have never run the disks of a cluster that was killed at that level. The
  // first one led. Of the others, a minority lags, or has entries of a deposed leader.
  void leave_old_logs(std::uint16_t level, const std::vector<std::unique_ptr<Member>>& members);
  // Call it at the end of each of the member's turns.
  void observe(const Member& member);
  // Checks what has become of the old entries. Call it when every member has applied everything.
  void finish() const;

 private:
  struct Proposals {
    raft::LogId last;
    std::deque<Index> unchecked;  // they are read from the log, once they are written
    bool is_joint = false;        // a change of the voters that an earlier leader has begun
  };
  void check_proposals(const Member& member, Proposals& proposals);

  Simulation& simulation_;
  const Truth& truth_;
  Nemesis& nemesis_;
  std::vector<std::string> committed_values_;
  std::map<Host, Proposals> proposals_;  // of leaders that do not serve yet
  Term disturbed_;                       // the last term in which a fault was due
  int faults_left_ = 3;
};

// Finishes the upgrade at a random moment, sometimes with a fault just after the request.
rpc::Task<void> finish_upgrade(ClientHost& host, Duration within, Nemesis& nemesis);
// Keeps a linearizable read waiting until the rise. None may succeed before it.
rpc::Task<void> read_until_risen(ClientHost& host);

}  // namespace coord::sim::cluster
