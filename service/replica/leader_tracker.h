// Tracks where the leader is: this member, a peer to forward requests to, or unknown.
//
// A request that needs the leader waits while an election may be in progress. Once there has been
// no leader for `timeout`, or none that this member can connect to, requests fail immediately, so
// that their clients try another member.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <functional>
#include <list>
#include <optional>
#include <string>

#include "raft/node/node.h"
#include "schema/peer.capnp.h"
#include "service/replica/clock.h"

namespace coord::service {

bool changes_leadership(const raft::Fact& fact);

class LeaderTracker {
 public:
  struct Dependencies {
    raft::Node& node;
    Clock clock;
    // The service capability of a connected peer (Transport::service_of).
    std::function<kj::Maybe<capnp::Capability::Client>(MemberId)> peer_service;
    // As in HostPeers.
    std::function<std::string()> why_no_leader;
    std::function<std::string(MemberId)> describe;
  };

  LeaderTracker(Dependencies dependencies, MemberId self, Duration timeout,
                std::size_t waiting_max);
  LeaderTracker(const LeaderTracker&) = delete;
  LeaderTracker& operator=(const LeaderTracker&) = delete;

  // The leader's service, if another member leads and is connected.
  std::optional<schema::Forward::Client> service();
  // Resolves when there is that, or this member serves(). Errors: kNoQuorum, kOverloaded,
  // kShuttingDown; never applied.
  kj::Promise<Status> reachable(Instant deadline) { return wait(true, deadline); }
  // Resolves as soon as a leader is known, reachable or not. The same errors.
  kj::Promise<Status> known(Instant deadline);

  // Resolves at the next leadership event: a new leader, its confirmation, or a failed transfer.
  kj::Promise<void> changed() { return changed_.addBranch(); }

  bool is_local() const { return deps_.node.role() == raft::RoleName::kLeader; }
  // Whether this member may run a request as the leader. Until open(), requests wait as they do
  // for an election: see health/level_gate.h.
  bool serves() const { return is_open_ && is_local(); }
  bool is_open() const { return is_open_; }
  // Also for all later terms.
  void open();
  // Whether a leader is known, and has been unreachable for the timeout.
  bool is_out_of_reach() const { return has_timed_out(unreachable_since_); }
  std::size_t waiting() const { return waiting_.size(); }
  // Call when a forwarded request has lost its connection. A slow or refused one proves nothing.
  void note_lost_call();
  // Whether that has recently happened to two connections to the present leader.
  bool loses_calls() const { return deps_.clock.now() < loses_calls_until_; }

  // Must be called a few times a second.
  void poll();
  // Must be called for every fact that the node reports.
  void on_fact(const raft::Fact& fact);
  void shut_down();

 private:
  struct Waiting {
    kj::Own<kj::PromiseFulfiller<Status>> answer;
    bool reachable;  // the leader must be reachable, not just known
    Instant deadline;
  };

  kj::ForkedPromise<void> next_change();
  bool satisfied(bool reachable);
  std::optional<Error> refusal(Instant deadline);
  std::string failure_reason() const;
  kj::Promise<Status> wait(bool reachable, Instant deadline);
  void update_leaderless_since();
  bool has_timed_out(const std::optional<Instant>& since) const;
  bool sweep();

  Dependencies deps_;
  MemberId self_;
  Duration timeout_;
  std::size_t waiting_max_;
  // Unset while a leader is known.
  std::optional<Instant> leaderless_since_;
  // Set while one is known, and not connected.
  std::optional<Instant> unreachable_since_;
  Term losses_term_;  // of the next two
  std::optional<Instant> lost_call_at_;
  Instant loses_calls_until_ = {};
  std::list<Waiting> waiting_;
  kj::Own<kj::PromiseFulfiller<void>>
      change_fulfiller_;  // fulfills changed_; must be declared before it
  kj::ForkedPromise<void> changed_;
  bool is_open_ = false;
  bool shut_down_ = false;
  DeadlineSweeper sweeper_;
};

}  // namespace coord::service
