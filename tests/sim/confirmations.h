// Tracks which messages each follower has accepted from each leader, and which replies the leader
// has received. ReadIndex and CheckQuorum depend on that (Raft §6.2, §6.4). It counts
// actual messages, not the core's round numbers: a reply to an older message may carry any number,
// and confirms nothing.
#pragma once

#include <array>
#include <optional>

#include "raft/core/configuration.h"
#include "tests/sim/stage.h"

namespace coord::sim {

class Confirmations {
 public:
  // `follower` accepted a message that `leader` sent at `sent`. `clock` is the follower's own.
  void heard(MemberId follower, MemberId leader, Term term, Instant sent, Instant clock);
  // `leader` received a reply in its term. `clock` is the leader's own.
  void answered(MemberId leader, MemberId follower, Term term, Instant clock);
  // Call after each event at a leader, with the configuration that was in force during the event.
  void leads(MemberId leader, Term term, const raft::Configuration& configuration, Instant now);

  // The leader knew everything that was committed up to this time: a quorum has accepted messages
  // that it sent then or later.
  Instant confirmed(MemberId leader) const { return confirmed_[leader.value()]; }
  Instant anyone_confirmed() const;
  // How long ago, by its own clock, the member followed a leader.
  Duration silence(MemberId member, Instant clock) const;
  // How long ago, by its own clock, the leader last had replies from a quorum. A voter that has not
  // replied in this term since `without` counts as having replied then.
  Duration unanswered(MemberId leader, Term term, const raft::Configuration& configuration,
                      Instant clock, Instant without) const;

 private:
  struct Heard {
    Term term;
    Instant sent{};
  };
  struct Answered {
    Term term;
    Instant clock{};
  };

  std::array<std::array<Heard, kMembersMax>, kMembersMax> heard_{};        // [leader][follower]
  std::array<std::array<Answered, kMembersMax>, kMembersMax> answered_{};  // likewise
  std::array<std::optional<Instant>, kMembersMax> followed_{};
  std::array<Instant, kMembersMax> confirmed_{};
};

}  // namespace coord::sim
