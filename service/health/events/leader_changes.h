// Records each change of leader, with the cause that this member knows.
//
// A follower only sees that the leader fell silent or closed its connections. So a leader that
// gives up sends its reason to the others, which then keep it even if that leader's disk cannot.
//
// Loop thread.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "raft/node/node.h"
#include "service/health/events/event_log.h"
#include "service/replica/clock.h"

namespace coord::service {

class LeaderChanges final {
 public:
  struct Dependencies {
    const raft::Node& node;
    EventLog& events;
    Clock clock;
    std::function<std::string(MemberId)> name_of;
  };
  LeaderChanges(Dependencies dependencies, MemberId self, Duration election_timeout)
      : deps_(std::move(dependencies)), self_(self), election_timeout_(election_timeout) {}

  // Gives the reason for the transfer that the node has just accepted. The default is kTransfer.
  void hands_over(LeaderCause cause) { transfer_cause_ = cause; }
  void on_fact(const raft::Fact& fact);
  void on_peer_closed(MemberId peer);
  // A peer's account of why it gives up leadership. kUnknown withdraws an earlier one.
  void on_resigned(const ClusterEvent& account);
  // Must be called in each turn of the loop, before the node is pumped, with the boot clock.
  void on_turn(Instant now);

  // Why `leader`, who is about to be reported, has taken over. Empty if that is unknown.
  std::string reason(MemberId leader) const;

 private:
  void on_leader(Term term, MemberId leader);
  void on_stepped_down(const raft::SteppedDown& fact);
  void infer(LeaderCause cause);
  void resign(LeaderCause cause);
  std::string describe(LeaderCause cause) const;
  void record(ClusterEvent event, LeaderCause cause);

  const Dependencies deps_;
  const MemberId self_;
  const Duration election_timeout_;
  // The last leadership that this process has known, and why it is ending.
  Term term_ = {};
  MemberId leader_ = {};
  std::string leader_name_;  // the state forgets the name of a removed member
  LeaderCause cause_ = LeaderCause::kUnknown;
  LeaderCause transfer_cause_ = LeaderCause::kTransfer;
  bool asked_for_pre_votes_ = false;  // since the last contact with that leader
  std::optional<Instant> led_at_;     // the last turn with a leader, until its lack is recorded
  Instant last_turn_ = {};
  // The last gap between two turns that was long enough to cost a leadership, and its end.
  Duration pause_{0};
  Instant resumed_at_ = {};
};

}  // namespace coord::service
