#include "tests/sim/confirmations.h"

#include <algorithm>
#include <functional>

namespace coord::sim {

namespace {

// The latest time that a majority has reached, of each half if the configuration is joint.
template <class TimeOf>
Instant reached_by_majorities(const raft::Configuration& configuration, const TimeOf& time_of) {
  const auto reached = [&](const std::vector<MemberId>& voters) {
    std::array<Instant, kMembersMax> times{};
    const auto end = std::transform(voters.begin(), voters.end(), times.begin(), time_of);
    const auto middle = times.begin() + static_cast<std::ptrdiff_t>(voters.size() / 2);
    std::nth_element(times.begin(), middle, end, std::greater<>());
    return *middle;
  };
  const Instant incoming = reached(configuration.voters);
  return configuration.is_joint() ? std::min(incoming, reached(configuration.outgoing)) : incoming;
}

}  // namespace

void Confirmations::heard(MemberId follower, MemberId leader, Term term, Instant sent,
                          Instant clock) {
  Heard& heard = heard_[leader.value()][follower.value()];
  // Messages may overtake each other, and a member that restarts may have lost the newest term.
  if (heard.term < term || (heard.term == term && heard.sent < sent)) heard = {term, sent};
  followed_[follower.value()] = clock;
}

void Confirmations::answered(MemberId leader, MemberId follower, Term term, Instant clock) {
  answered_[leader.value()][follower.value()] = {term, clock};
}

void Confirmations::leads(MemberId leader, Term term, const raft::Configuration& configuration,
                          Instant now) {
  const Instant since = reached_by_majorities(configuration, [&](MemberId voter) {
    const Heard& heard = heard_[leader.value()][voter.value()];
    return voter == leader ? now : heard.term == term ? heard.sent : Instant{};
  });
  Instant& confirmed = confirmed_[leader.value()];
  confirmed = std::max(confirmed, since);
}

Duration Confirmations::unanswered(MemberId leader, Term term,
                                   const raft::Configuration& configuration, Instant clock,
                                   Instant without) const {
  return clock - reached_by_majorities(configuration, [&](MemberId voter) {
           const Answered& answered = answered_[leader.value()][voter.value()];
           return voter == leader         ? clock
                  : answered.term == term ? std::max(answered.clock, without)
                                          : without;
         });
}

Instant Confirmations::anyone_confirmed() const {
  return *std::max_element(confirmed_.begin(), confirmed_.end());
}

Duration Confirmations::silence(MemberId member, Instant clock) const {
  const std::optional<Instant>& followed = followed_[member.value()];
  return followed ? clock - *followed : Duration::max();
}

}  // namespace coord::sim
