#include "raft/node/fact_log.h"

#include <spdlog/spdlog.h>

#include <utility>
#include <variant>

#include "raft/core/inspect/describe.h"

namespace coord::raft {

namespace {

std::string_view name_of(MessageRefused::Reason reason) {
  switch (reason) {
    case MessageRefused::Reason::kWrongCluster:
      return "it is for another cluster";
    case MessageRefused::Reason::kWrongMember:
      return "it is for another member";
    case MessageRefused::Reason::kUnknownSender:
      return "its sender is not a member";
    case MessageRefused::Reason::kMalformed:
      return "it is malformed";
  }
  return "?";
}

}  // namespace

FactLog::FactLog(MemberId self, spdlog::logger* logger,
                 std::function<std::string(MemberId)> why_leader_changed)
    : self_(self),
      logger_(logger != nullptr ? *logger : *spdlog::default_logger_raw()),
      why_leader_changed_(std::move(why_leader_changed)) {}

void FactLog::note(const Fact& fact) {
  std::visit([this](const auto& alternative) { on(alternative); }, fact);
}

void FactLog::note_receive_failure(const Error& error) {
  ++counts_.snapshot_receive_failures;
  const bool persistent = error.code == ErrorCode::kStorageFull;
  if (std::exchange(logged_receive_failure_, persistent) && persistent) return;
  logger_.warn("discarding a snapshot from the leader: {}", error.message);
}

void FactLog::note_send_failure(MemberId peer, const Error& error) {
  ++counts_.snapshot_send_failures;
  const bool persistent = error.code == ErrorCode::kStorageFull;
  if (persistent && !logged_send_failures_.insert(peer).second) return;
  if (!persistent) logged_send_failures_.erase(peer);
  logger_.warn("snapshot transfer to member {} failed, restarting it: {}", peer, error.message);
}

void FactLog::log_leader(Term term, MemberId leader) {
  if (term == logged_term_) return;
  logged_term_ = term;
  ++counts_.leader_changes;
  logged_send_failures_.clear();
  logged_receive_failure_ = false;
  const std::string why = why_leader_changed_ ? why_leader_changed_(leader) : "";
  logger_.info("term {}: {} {} leads{}{}", term, leader == self_ ? "this member" : "member", leader,
               why.empty() ? "" : ": ", why);
}

void FactLog::on(const BecameFollower& fact) {
  if (!fact.leader.is_zero()) log_leader(fact.term, fact.leader);
}

void FactLog::on(const BecamePreCandidate& fact) {
  logger_.debug("term {}: starting a pre-vote", fact.term);
}

void FactLog::on(const BecameCandidate& fact) {
  ++counts_.campaigns;
  logger_.debug("term {}: campaigning", fact.term);
}

void FactLog::on(const BecameLeader& fact) {
  log_leader(fact.term, self_);
}

void FactLog::on(const LeadershipConfirmed& fact) {
  logger_.debug("term {}: the first entry of the term is committed", fact.term);
}

void FactLog::on(const SteppedDown& fact) {
  logger_.warn("term {}: this member no longer leads{}", fact.term,
               fact.quorum_lost ? ": it lost contact with a majority" : "");
}

void FactLog::on(const LeaderLearned& fact) {
  log_leader(fact.term, fact.leader);
}

void FactLog::on(const Truncated& fact) {
  logger_.debug("entries from {} on conflict with the leader's and were truncated", fact.from);
}

void FactLog::on(const MessageRefused& fact) {
  // Anyone who can connect can send such messages, so log them only at debug level.
  logger_.debug("message from {} refused: {}", fact.from, name_of(fact.reason));
}

void FactLog::on(const PeerNeedsSnapshot& fact) {
  ++counts_.snapshots_needed;
  if (logged_send_failures_.contains(fact.peer)) return;
  logger_.info("member {} cannot catch up by the log: sending a snapshot", fact.peer);
}

void FactLog::on(const ConfigurationChanged& fact) {
  logger_.info("entry {}: the members are {}", fact.index, describe(fact.configuration));
}

void FactLog::on(const Removed& fact) {
  logger_.warn("entry {}: this member was removed from the cluster", fact.index);
}

void FactLog::on(const TransferStarted& fact) {
  logger_.info("transferring leadership to member {}", fact.target);
}

void FactLog::on(const TransferFailed& fact) {
  logger_.warn("leadership transfer to member {} failed; this member remains leader", fact.target);
}

void FactLog::on(const EntriesForgotten& fact) {
  logger_.debug("the log ends with entry {}, but entries up to {} were acknowledged", fact.last,
                fact.acknowledged);
}

void FactLog::on(const StateContradicted& fact) {
  logger_.debug("the leader has entry {} that conflicts with the state, which ends with {}",
                fact.theirs, fact.committed);
}

void FactLog::on(const SnapshotRestored& fact) {
  ++counts_.snapshots_installed;
  logger_.info("installed the leader's snapshot at entry {}{}", fact.last,
               fact.kept ? "; later log entries are kept" : "");
}

}  // namespace coord::raft
