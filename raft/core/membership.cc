// Membership changes (Raft §4): by joint consensus, one at a time, effective when appended.
//
// Deviation: every change of voters uses a joint configuration, even the single-server change for
// which Raft §4.1 has a shortcut. That leaves one mechanism to prove instead of two, and the
// shortcut as published is unsafe before the leader has committed an entry of its term.
#include <algorithm>
#include <utility>

#include "raft/core/impl.h"

namespace coord::raft {

void Core::Impl::on(ChangeConfiguration event) {
  if (const std::optional<Refusal> refusal = check_change(event.target)) {
    out_.proposals.push_back({event.id, *refusal});
    return;
  }
  Configuration next = std::move(event.target);
  if (!next.has_same_voters(configuration())) {
    next.outgoing = configuration().voters;
    for (const MemberId id : next.outgoing) {
      const auto address = configuration().addresses.find(id);
      if (address != configuration().addresses.end()) next.addresses.insert(*address);
    }
  }
  append_configuration(std::move(next));
  out_.proposals.push_back({event.id, log_.last()});
}

std::optional<Refusal> Core::Impl::check_change(const Configuration& target) const {
  const Leader* leader = std::get_if<Leader>(&role_);
  if (leader == nullptr || leader->voted_out) return Refusal::kNotLeader;
  if (leader->transfer) return Refusal::kTransferring;
  // An unconfirmed leader may not know the newest committed change, and two changes made from one
  // configuration can have disjoint majorities (Raft §4.1, and Ongaro's correction of July 2015).
  if (!leader->confirmed) return Refusal::kNotReady;
  if (configuration().is_joint() || configurations_.latest_index() > commit_) {
    return Refusal::kChangeInFlight;
  }
  if (!is_sound(target) || target.voters.empty() || target.is_joint() ||
      target == configuration()) {
    return Refusal::kBadConfiguration;
  }
  for (const MemberId id : target.voters) {
    if (configuration().is_voter(id)) continue;
    // A voter with an empty log would delay commitment until it catches up (Raft §4.2.1).
    const auto peer = leader->peers.find(id);
    if (!configuration().contains(id) || peer == leader->peers.end() ||
        !peer->second.caught_up(now_, options_.election_timeout_min)) {
      return Refusal::kNotCaughtUp;
    }
  }
  return check_target_quorum(*leader, target);
}

// A joint configuration without a live majority of the new voters could never be left, so that
// majority must have replied in this term. Just after an election, a peer that has long been down
// looks like one that has had no time to reply; the refusal is then kNotReady.
std::optional<Refusal> Core::Impl::check_target_quorum(const Leader& leader,
                                                       const Configuration& target) const {
  const Duration limit = options_.election_timeout_min;
  const auto heard_by_quorum = [&](bool with_benefit_of_doubt) {
    const Instant heard = reached_by_quorum(target, now_, [&](MemberId id) {
      const auto peer = leader.peers.find(id);
      if (peer == leader.peers.end()) return now_;
      const bool counts = peer->second.heard_yet() || with_benefit_of_doubt;
      return counts ? peer->second.heard_at() : now_ - limit;
    });
    return now_ - heard < limit;
  };
  if (heard_by_quorum(false)) return std::nullopt;
  return heard_by_quorum(true) ? Refusal::kNotReady : Refusal::kWouldLoseQuorum;
}

void Core::Impl::append_configuration(Configuration configuration) {
  append_as_leader(EntryType::kConfiguration, encode(configuration));
  configurations_.append(log_.last_index(), std::move(configuration));
  configuration_changed();
}

void Core::Impl::configuration_changed() {
  report(ConfigurationChanged{configurations_.latest_index(), configuration()});
  Leader* leader = std::get_if<Leader>(&role_);
  if (leader == nullptr) return;
  add_peers(*leader);
  // A round in flight may already have a quorum in the new configuration, and there may be no
  // further reply to trigger this check.
  count_acknowledgements(*leader);
}

void Core::Impl::add_peers(Leader& leader) {
  const Progress::Window window{options_.inflight_appends_max, options_.inflight_bytes_max};
  for (const MemberId member : configuration().members()) {
    if (member == options_.self) continue;
    // An existing peer keeps its progress; a new one is probed from the newest entry.
    const auto [peer, added] =
        leader.peers.emplace(member, Progress(log_.last_index(), window, now_));
    peer->second.leaving_since.reset();
  }
  for (auto& [id, peer] : leader.peers) {
    if (!configuration().contains(id) && !peer.leaving_since) peer.leaving_since = now_;
  }
}

void Core::Impl::committed_configuration(Index before) {
  // Include skipped configurations: one message can commit both the addition and the removal.
  was_member_ = was_member_ || configurations_.had_member(options_.self, before, commit_);
  if (configurations_.as_of(commit_).contains(options_.self)) {
    removed_ = false;
  } else if (was_member_ && !std::exchange(removed_, true)) {
    report(Removed{commit_});
  }
  Leader* leader = std::get_if<Leader>(&role_);
  if (leader == nullptr || configurations_.latest_index() > commit_) return;
  // The notice period starts when the removal is committed.
  for (auto& [id, peer] : leader->peers) {
    if (peer.leaving_since) peer.leaving_since = now_;
  }
}

// A former voter may campaign until its removal is committed: it may be the only member left that
// has the entry, and then no other can win an election (Raft §4.2.2).
bool Core::Impl::may_campaign() const {
  return !unfit_ && configurations_.may_be_voter(options_.self, commit_);
}

void Core::Impl::finish_change(Leader& leader) {
  // The current leader finishes the change, even if another began it. A new leader gets here when
  // it commits the first entry of its term.
  if (!leader.confirmed || leader.transfer || configurations_.latest_index() > commit_) return;
  if (configuration().is_joint()) {
    Configuration next = configuration();
    next.outgoing.clear();
    std::erase_if(next.addresses, [&](const auto& entry) { return !next.contains(entry.first); });
    append_configuration(std::move(next));
    return;
  }
  leader.voted_out = !configuration().is_voter(options_.self);
}

void Core::Impl::drop_departed_peers(Leader& leader) {
  if (configurations_.latest_index() > commit_) return;
  const Duration notice_period = options_.election_timeout_max * kRemovalNoticeTimeouts;
  std::erase_if(leader.peers, [&](const auto& entry) {
    const auto& [id, peer] = entry;
    if (!peer.leaving_since || now_ - *peer.leaving_since < notice_period) return false;
    if (peer.in_snapshot()) out_.snapshot_transfers.push_back({.peer = id, .wanted = false});
    return true;
  });
}

void Core::Impl::step_down_as_non_voter(Leader& leader) {
  // The peers that have the configuration have now been sent its commit index. Let one of them
  // campaign at once instead of waiting for an election timeout.
  if (const MemberId successor = best_transfer_target(leader); !successor.is_zero()) {
    send(successor, term(), TimeoutNow{});
  }
  become_follower(term(), {});
}

}  // namespace coord::raft
