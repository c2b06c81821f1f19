// Polls the other voters for their conditions, and chooses the one that takes over leadership.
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
#include <set>
#include <vector>

#include "raft/node/node.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/fitness.h"
#include "service/replica/peer_clocks.h"

namespace coord::service {

Vitals decode_vitals(schema::MemberCondition::Reader condition);

class Succession final : private kj::TaskSet::ErrorHandler {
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
    PeerClocks* clocks = nullptr;  // gets the voters' times
  };

  Succession(Dependencies dependencies, std::uint32_t priority, Duration settle_time)
      : deps_(std::move(dependencies)), priority_(priority), settle_time_(settle_time) {}
  ~Succession() noexcept {}

  // Polls the voters without waiting. Every member does so a few times a second.
  void poll();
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
  std::map<MemberId, Vitals> vitals() const;
  Duration shortest_round_trip() const;
  // Whether there are other voters, all are fit to take over, and every member that this process
  // has known is active. Clients may still have the address of one that was removed. Leader only.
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
    Vitals vitals = {};
    Duration round_trip{0};
    MemberId leader = {};
    std::optional<Instant> started = {};  // version 0.2 does not report it
    // Since when it has been running, caught up, connected and not draining, with room on its disk.
    // The end of a rest resets this time.
    std::optional<Instant> fit_since = {};
  };
  // Outlasts this member's terms as the leader.
  struct Transfers {
    int doublings = 0;  // of the settle time
    Instant last_for_priority = {};
    Instant avoid_until = {};  // after one that failed: each attempt blocks writes
  };

  using Failed = std::function<void(MemberId)>;
  kj::Promise<void> ask_voters(Duration timeout, const Failed& failed);
  void note(MemberId member, schema::MemberCondition::Reader condition, Instant asked);
  void taskFailed(kj::Exception&&) override {}  // a malformed answer
  bool can_take_over(const raft::CoreStatus& core, MemberId member) const;

  const Dependencies deps_;
  const std::uint32_t priority_;
  const Duration settle_time_;
  std::map<MemberId, Report> reports_;  // of the voters that answered the last poll
  std::map<MemberId, Transfers> transfers_;
  std::set<MemberId> known_;  // the members of all configurations so far
  kj::TaskSet polls_{*this};
};

}  // namespace coord::service
