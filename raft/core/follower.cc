// The follower's side of log replication (Raft §3.5).
#include <algorithm>
#include <utility>

#include "raft/core/impl.h"

namespace coord::raft {

bool Core::Impl::follow(const Message& message) {
  // A term cannot have two leaders, so a message that claims otherwise is invalid.
  if (std::holds_alternative<Leader>(role_)) return false;
  Follower* follower = std::get_if<Follower>(&role_);
  if (follower != nullptr && !follower->leader.is_zero() && follower->leader != message.from) {
    return false;
  }
  election_slack_ = {};
  if (follower == nullptr) {
    become_follower(term(), message.from);
    return true;
  }
  if (follower->leader.is_zero()) {
    follower->leader = message.from;
    report(LeaderLearned{term(), message.from});
  }
  follower->heard = now_;
  follower->unreachable = false;
  follower->deadline = draw_election_deadline();
  follower->quick_retries = 0;
  return true;
}

void Core::Impl::on(const Message& message, const Heartbeat& request) {
  if (!follow(message)) {
    refuse(message, Reason::kMalformed);
    return;
  }
  // A leader sends a commit index only as far as we have acknowledged its log.
  if (has_forgotten(request.commit)) return;
  advance_commit(request.commit);
  held_by_all_ = std::max(held_by_all_, request.held_by_all);
  if (!request.round.is_zero()) reply(message, HeartbeatReply{request.round, lags()});
}

void Core::Impl::on(const Message& message, AppendRequest& request) {
  if (!is_well_formed(message, request) || !follow(message)) {
    refuse(message, Reason::kMalformed);
    return;
  }
  // Up to the commit index every log is the same.
  if (is_contradicted(request)) return;
  if (request.previous.index > commit_ && !log_.matches(request.previous)) {
    reject_append(message, request);
    return;
  }
  const Index through = request.previous.index + request.entries.size();
  // Truncate only where an entry conflicts with the leader's, never because the append ends early:
  // the append may be a delayed one (Raft §3.5).
  const auto conflict =
      std::find_if(request.entries.begin(), request.entries.end(), [&](const Entry& entry) {
        return entry.id.index > log_.last_index() ||
               (entry.id.index > log_.base().index && !log_.matches(entry.id));
      });
  if (conflict != request.entries.end()) {
    // Entries before the base could not all be compared, so a bad message could still make terms
    // decrease here.
    if (conflict->id.term < log_.term_at(conflict->id.index.prev())) {
      refuse(message, Reason::kMalformed);
      return;
    }
    store_entries(request, conflict->id.index);
  }
  // Cap the leader's commit index: our entries after this append were not compared.
  advance_commit(std::min(request.commit, through));
  send_when_durable(
      message.from,
      AppendReply{
          .accepted = true, .match = through, .rejected = {}, .hint = {}, .round = request.round});
}

void Core::Impl::send_lag_update(Follower& follower) {
  if (follower.leader.is_zero() || follower.told_lag == lags()) return;
  follower.told_lag = lags();
  send(follower.leader, term(), HeartbeatReply{.round = {}, .lags = follower.told_lag});
}

bool Core::Impl::is_well_formed(const Message& message, const AppendRequest& request) const {
  if (request.previous.index.value() >= kBeyondAllIndexes) return false;
  if (request.previous.index.is_zero() != request.previous.term.is_zero()) return false;
  LogId last = request.previous;
  for (const Entry& entry : request.entries) {
    if (entry.type == EntryType::kConfiguration && !decode_configuration(entry.payload.span())) {
      return false;
    }
    if (entry.id.index != last.index.next() || entry.id.term < last.term) return false;
    if (entry.id.term.is_zero()) return false;
    last = entry.id;
  }
  return last.term <= message.term;
}

void Core::Impl::store_entries(AppendRequest& request, Index first_new) {
  bool changed = false;
  if (first_new <= log_.last_index()) {
    log_.truncate_from(first_new);
    durability_.truncated(first_new);
    report(Truncated{first_new});
    changed = configurations_.truncate_from(first_new);
  }
  for (Entry& entry : request.entries) {
    if (entry.id.index < first_new) continue;
    if (entry.type == EntryType::kConfiguration) {
      configurations_.append(entry.id.index, *decode_configuration(entry.payload.span()));
      changed = true;
    }
    log_.append(std::move(entry));
  }
  if (changed) configuration_changed();
}

void Core::Impl::reject_append(const Message& message, const AppendRequest& request) {
  // The logs cannot match above the hint: the leader's entries up to `previous` have no term above
  // previous.term. The commit index is a lower bound, because all logs match up to there.
  LogId hint = log_.newest_not_above(request.previous.index, request.previous.term);
  if (hint.index < commit_) hint = {*log_.term_at(commit_), commit_};
  reply(message, AppendReply{.accepted = false,
                             .match = {},
                             .rejected = request.previous.index,
                             .hint = hint,
                             .round = request.round});
}

}  // namespace coord::raft
