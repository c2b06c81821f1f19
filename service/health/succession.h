// Chooses the voter that takes over leadership.
//
// The leader also hands over by itself to a voter of higher priority that has been fit for the
// settle time. That time doubles with each such transfer, so an unstable voter causes few.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "raft/node/node.h"
#include "schema/rpc/task.h"
#include "service/health/peer_table.h"
#include "service/replica/clock.h"

namespace coord::service {

class Succession final {
 public:
  struct Dependencies {
    raft::Node& node;
    Clock clock;
    PeerTable& peers;
    // Called when a transfer begins because of priorities.
    std::function<void(MemberId)> yielding;
    // A transfer to a voter that takes longer to answer would time out.
    Duration election_timeout;
  };

  Succession(Dependencies dependencies, std::uint32_t priority, Duration settle_time)
      : deps_(std::move(dependencies)), priority_(priority), settle_time_(settle_time) {
    deps_.peers.observe([this](MemberId id, const PeerReport* previous) { note(id, previous); });
  }
  Succession(const Succession&) = delete;

  // Polls the voters now. Returns false if one that seemed active did not answer in time.
  rpc::Task<bool> refresh();

  // The best successor of this leader. Draining voters come after the others, and last those with a
  // full disk, which as leaders would refuse all new data. Zero if no voter can take over.
  MemberId choose() const { return choose(deps_.node.status().configuration.voters); }
  MemberId choose(const std::vector<MemberId>& among) const;
  // The leader must call this between polls.
  void follow_priority();

  // As of the last poll.
  bool is_draining(MemberId member) const;
  bool is_full(MemberId member) const;
  // Whether another voter is connected and not draining.
  bool others_serve() const;
  // Whether there are other voters, all are fit to take over, and every member that this process
  // has known is active. Clients may still have the address of one that was removed. Leader only.
  bool others_are_fit() const;
  // When the youngest of the other voters that are not draining was started.
  std::optional<Instant> latest_start() const;
  // Whether a voter still takes `leader` for the leader, and so may forward requests to it.
  bool is_followed(MemberId leader) const;

  void on_fact(const raft::Fact& fact);

 private:
  // Outlasts this member's terms as the leader.
  struct Transfers {
    int doublings = 0;  // of the settle time
    Instant last_for_priority = {};
    Instant avoid_until = {};  // after one that failed: each attempt blocks writes
  };

  void note(MemberId member, const PeerReport* previous);
  bool can_take_over(const raft::CoreStatus& core, MemberId member) const;

  const Dependencies deps_;
  const std::uint32_t priority_;
  const Duration settle_time_;
  // Since when each voter has been running, caught up, connected and not draining, with room on its
  // disk. The end of a rest resets this time.
  std::map<MemberId, Instant> fit_since_;
  std::map<MemberId, Transfers> transfers_;
  std::set<MemberId> known_;  // the members of all configurations so far
};

}  // namespace coord::service
