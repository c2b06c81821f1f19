// Chooses the voter that takes over leadership, from the conditions that the members report.
//
// The leader also hands over by itself to a voter of higher priority that has been fit for the
// settle time. That time doubles with each such transfer, so an unstable voter causes few.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>
#include <kj/async.h>

#include <cstdint>
#include <functional>
#include <map>
#include <optional>

#include "raft/node/node.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"

namespace coord::service {

class Succession final {
 public:
  struct Dependencies {
    raft::Node& node;
    Clock clock;
    // Returns a peer's Forward capability, or null while the peer is unreachable.
    std::function<kj::Maybe<capnp::Capability::Client>(MemberId)> peer_service;
    // Called when a transfer begins because of priorities.
    std::function<void(MemberId)> yielding;
    // A transfer to a voter that takes longer to answer would time out.
    Duration election_timeout;
  };

  Succession(Dependencies dependencies, std::uint32_t priority, Duration settle_time)
      : deps_(std::move(dependencies)), priority_(priority), settle_time_(settle_time) {}

  // Records a member's answer to a poll. Nullopt: it did not answer.
  void note(MemberId member, std::optional<schema::MemberCondition::Reader> condition);
  // Polls the voters now. Returns false if one that seemed active did not answer in time.
  rpc::Task<bool> refresh();

  // The best successor of this leader. Draining voters come after the others, and last those with a
  // full disk, which as leaders would refuse all new data. Zero if no voter can take over.
  MemberId choose() const;
  // Must be called after each of the leader's polls.
  void follow_priority();

  // As of the last poll.
  bool is_draining(MemberId member) const;
  bool is_full(MemberId member) const;
  // Whether another voter is connected and not draining.
  bool others_serve() const;
  // Whether there are other voters, and all are fit to take over. Leader only.
  bool others_are_fit() const;
  // When the youngest of the other voters that are not draining was started.
  std::optional<Instant> latest_start() const;
  // Whether a voter still takes `leader` for the leader, and so may forward requests to it.
  bool is_followed(MemberId leader) const;

  void on_fact(const raft::Fact& fact);

 private:
  struct Report {
    std::uint32_t priority = 0;
    bool draining = false;
    bool stopping = false;
    bool full = false;
    MemberId leader = {};
    std::optional<Instant> started = {};  // version 0.2 does not report it
    // Since when it has been running, caught up, connected and not draining, with room on its disk.
    std::optional<Instant> fit_since = {};
  };
  // Outlasts this member's terms as the leader.
  struct Transfers {
    int doublings = 0;  // of the settle time
    Instant last_for_priority = {};
    Instant avoid_until = {};  // after one that failed: each attempt blocks writes
  };

  bool can_take_over(const raft::CoreStatus& core, MemberId member) const;

  const Dependencies deps_;
  const std::uint32_t priority_;
  const Duration settle_time_;
  std::map<MemberId, Report> reports_;  // of the voters that answered the last poll
  std::map<MemberId, Transfers> transfers_;
};

}  // namespace coord::service
