#include "service/health/events/leader_changes.h"

#include <fmt/format.h>

#include <array>
#include <utility>

#include "raft/base/text.h"

namespace coord::service {

namespace {

// An election that takes this many timeouts has failed.
constexpr int kTimeoutsWithoutLeader = 6;

// By LeaderCause, with the old leader's name.
constexpr std::array kCauseTexts = {
    "no member in reach knows why {} stopped leading",
    "there was no leader when it started",
    "{} fell silent: its machine, its process or the network stopped",
    "{} closed its connections, as when its process ends",
    "{} stepped down because it lost contact with a majority",
    "{} was paused or blocked",
    "{} handed over on request",
    "{} handed over to a member with a higher leader-priority",
    "{} handed over because it was drained",
    "{} handed over because it was shutting down",
    "{} handed over because it is leaving the cluster",
    "{} stepped down because its disk stalled: a write to its log or its state did not finish",
    "{} handed over because its disk is much slower than the others'",
    "{} handed over because its disk is full",
    "{} stepped down because its connections with a majority fail: check its firewall and MTU",
    "{} handed over because its certificate has expired"};
static_assert(kCauseTexts.size() == static_cast<std::size_t>(LeaderCause::kCertificate) + 1);

std::string in_words(Duration duration) {
  return format_duration(std::chrono::duration_cast<milliseconds>(duration));
}

}  // namespace

void LeaderChanges::on_fact(const raft::Fact& fact) {
  if (const auto* won = std::get_if<raft::BecameLeader>(&fact)) {
    on_leader(won->term, self_);
  } else if (const auto* learned = std::get_if<raft::LeaderLearned>(&fact)) {
    on_leader(learned->term, learned->leader);
  } else if (const auto* down = std::get_if<raft::SteppedDown>(&fact)) {
    on_stepped_down(*down);
  } else if (std::holds_alternative<raft::BecamePreCandidate>(fact)) {
    asked_for_pre_votes_ = true;
    if (leader_ != self_) infer(LeaderCause::kSilence);
  } else if (std::holds_alternative<raft::BecameCandidate>(fact)) {
    // Only a transfer skips the PreVote. The leader's announcement may not arrive.
    if (!asked_for_pre_votes_) infer(LeaderCause::kTransfer);
  } else if (std::holds_alternative<raft::TransferStarted>(fact)) {
    resign(std::exchange(transfer_cause_, LeaderCause::kTransfer));
  } else if (std::holds_alternative<raft::TransferFailed>(fact)) {
    resign(LeaderCause::kUnknown);
  }
}

void LeaderChanges::on_peer_closed(MemberId peer) {
  if (peer == leader_) infer(LeaderCause::kExit);
}

void LeaderChanges::on_resigned(const ClusterEvent& account) {
  if (account.ended_term == term_) cause_ = parse_leader_cause(account.cause);
}

void LeaderChanges::on_turn(Instant now) {
  // A leader runs at least at every heartbeat, and the time of one counts towards the timeout.
  const Duration gap = now - std::exchange(last_turn_, now);
  if (leader_ == self_ && gap >= election_timeout_ * 3 / 4) {
    pause_ = gap;
    resumed_at_ = now;
  }
  if (!deps_.node.leader().is_zero()) {
    led_at_ = now;
  } else if (led_at_ && gap >= election_timeout_) {
    *led_at_ += gap - election_timeout_;  // this member has not looked for a leader meanwhile
  } else if (led_at_ && now - *led_at_ >= kTimeoutsWithoutLeader * election_timeout_) {
    record({.kind = event_kind::kNoLeader,
            .text = "no leader for " + in_words(kTimeoutsWithoutLeader * election_timeout_)},
           cause_);
    led_at_.reset();
  }
}

std::string LeaderChanges::reason(MemberId leader) const {
  if (term_.is_zero()) return leader == self_ ? describe(LeaderCause::kStart) : "";
  return cause_ == LeaderCause::kUnknown ? "" : describe(cause_);
}

void LeaderChanges::on_leader(Term term, MemberId leader) {
  asked_for_pre_votes_ = false;
  if (term == term_) {
    if (cause_ <= LeaderCause::kExit) cause_ = LeaderCause::kUnknown;  // a false alarm
    return;
  }
  std::string name = deps_.name_of(leader);
  // A member that has just started cannot know when the leader that it finds was elected.
  if (!term_.is_zero() || leader == self_) {
    record({.kind = event_kind::kLeader,
            .member = name,
            .text = name + " leads",
            .id = fmt::to_string(term),
            .term = term},
           term_.is_zero() ? LeaderCause::kStart : cause_);
  }
  term_ = term;
  leader_ = leader;
  leader_name_ = std::move(name);
  cause_ = LeaderCause::kUnknown;
  pause_ = {};
}

void LeaderChanges::on_stepped_down(const raft::SteppedDown& fact) {
  on_turn(deps_.clock.boot_clock());  // a pause may have begun in this turn
  // To the core, its own pause looks like silent peers.
  if (pause_ > Duration(0) && last_turn_ - resumed_at_ < election_timeout_) {
    if (cause_ == LeaderCause::kUnknown) resign(LeaderCause::kPause);
  } else if (fact.quorum_lost) {
    resign(LeaderCause::kMajority);
  } else if (!deps_.node.status().configuration.is_voter(self_)) {
    resign(LeaderCause::kMembership);
  }
}

// The first sign counts: a leader that has fallen silent may be killed for it.
void LeaderChanges::infer(LeaderCause cause) {
  if (cause_ == LeaderCause::kUnknown) cause_ = cause;
}

void LeaderChanges::resign(LeaderCause cause) {
  cause_ = cause;
  deps_.events.send({.kind = event_kind::kLeader, .cause = to_string(cause), .ended_term = term_});
}

std::string LeaderChanges::describe(LeaderCause cause) const {
  // A new member may have learned the name only after the election. Names have no spaces.
  std::string name = deps_.name_of(leader_);
  if (name.starts_with("member ")) name = leader_name_;
  std::string text =
      fmt::format(fmt::runtime(kCauseTexts.at(static_cast<std::size_t>(cause))), name);
  if (cause == LeaderCause::kPause && leader_ == self_ && pause_ > Duration(0)) {
    text += " for " + in_words(pause_);
  }
  return text;
}

void LeaderChanges::record(ClusterEvent event, LeaderCause cause) {
  event.cause = to_string(cause);
  event.text += ": " + describe(cause);
  event.ended_term = term_;
  event.warning = event.kind == event_kind::kNoLeader || cause >= LeaderCause::kDisk ||
                  (cause != LeaderCause::kStart && cause < LeaderCause::kTransfer);
  deps_.events.add(std::move(event));
}

}  // namespace coord::service
