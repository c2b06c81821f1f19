// The leader: replication (Raft §3.5), commitment (Raft §3.6), heartbeats and stepping down.
#include <algorithm>
#include <utility>

#include "raft/base/check.h"
#include "raft/core/impl.h"

namespace coord::raft {

namespace {
// An append replaces the heartbeat of its interval, but not indefinitely: only heartbeats are
// answered without waiting for the disk, and only they carry held_by_all.
constexpr int kHeartbeatsSkippedMax = 3;
}  // namespace

Progress* Core::Impl::peer_of_leader(MemberId id) {
  Leader* leader = std::get_if<Leader>(&role_);
  if (leader == nullptr) return nullptr;
  const auto peer = leader->peers.find(id);
  return peer == leader->peers.end() ? nullptr : &peer->second;
}

Index Core::Impl::match_of(const Leader& leader, MemberId id) const {
  // The leader's own entries also count only once they are durable (Raft §10.2.1).
  if (id == options_.self) return durability_.durable();
  const auto peer = leader.peers.find(id);
  return peer == leader.peers.end() ? Index{} : peer->second.match();
}

void Core::Impl::append_as_leader(EntryType type, Bytes payload) {
  log_.append({{term(), log_.last_index().next()}, type, std::move(payload)});
}

// --- Sending -----------------------------------------------------------------------------------

void Core::Impl::feed_peers(Leader& leader) {
  for (auto& [id, peer] : leader.peers) feed(leader, id, peer);
}

void Core::Impl::feed(Leader& leader, MemberId id, Progress& peer) {
  while (peer.may_send() && peer.next() <= log_.last_index()) {
    if (!send_next(leader, id, peer)) break;
  }
  // Appends carry the commit index. If none was sent, send it now: reads and watches on that member
  // must not wait for the next heartbeat.
  if (std::min(commit_, peer.match()) > peer.commit_told()) {
    send_heartbeat(leader, id, peer, Round{});
  }
}

bool Core::Impl::send_next(Leader& leader, MemberId id, Progress& peer) {
  if (!log_.holds(peer.next())) {
    load_for(id, peer);
    return false;
  }
  const Index previous = peer.next().prev();
  send_append(leader, id, peer, {*log_.term_at(previous), previous},
              log_.slice(peer.next(), log_.last_index(), options_.append_bytes_max));
  return true;
}

void Core::Impl::send_append(Leader& leader, MemberId id, Progress& peer, LogId previous,
                             std::vector<Entry> entries) {
  std::size_t bytes = 0;
  for (const Entry& entry : entries) bytes += cost_of(entry);
  const LogId last = entries.back().id;
  peer.sent(previous, last, bytes, now_);
  peer.told_commit(std::min(commit_, last.index));
  send(id, term(), AppendRequest{previous, commit_, leader.round, std::move(entries)});
}

void Core::Impl::send_heartbeat(Leader&, MemberId id, Progress& peer, Round round) {
  // Beyond its match index the follower may still have another leader's entries (Raft §3.5).
  const Index commit = std::min(commit_, peer.match());
  peer.told_commit(commit);
  send(id, term(), Heartbeat{commit, round, held_by_all_});
}

void Core::Impl::probe_stalled_window(Leader& leader, MemberId id, Progress& peer) {
  send(id, term(), AppendRequest{peer.before_next(), commit_, leader.round, {}});
}

void Core::Impl::load_for(MemberId id, Progress& peer) {
  if (peer.next() < log_first_) {
    if (!peer.may_begin_snapshot(now_)) return peer.pause();
    begin_snapshot(id, peer);
    return;
  }
  if (!loading_.insert(id).second) return;
  out_.loads.push_back({.peer = id,
                        .from = peer.next(),
                        .through = log_.base().index,
                        .bytes_max = options_.append_bytes_max});
}

void Core::Impl::on(Loaded event) {
  loading_.erase(event.peer);
  Progress* peer = peer_of_leader(event.peer);
  if (peer == nullptr) return;
  if (event.entries.empty()) {
    // The entries were cut meanwhile; a LogCut event will follow.
    peer->pause();
    return;
  }
  // The peer's progress may have changed during the disk read.
  if (event.previous.index.next() != peer->next() || !peer->may_send()) return;
  send_append(std::get<Leader>(role_), event.peer, *peer, event.previous, std::move(event.entries));
}

// --- Replies -----------------------------------------------------------------------------------

void Core::Impl::on(const Message& message, const AppendReply& reply) {
  Leader* leader = std::get_if<Leader>(&role_);
  if (leader == nullptr) return;
  Progress* peer = peer_of_leader(message.from);
  if (peer == nullptr) return;
  if (reply.round > leader->round || (reply.accepted && reply.match > log_.last_index())) {
    refuse(message, Reason::kMalformed);
    return;
  }
  peer->heard(now_);
  peer->acknowledge(reply.round);
  if (!reply.accepted) {
    report_lost_entries(*leader, message.from, reply.hint.index);
    if (peer->is_current_rejection(reply.rejected)) go_back(*peer, reply);
  } else {
    const bool news = peer->accepted(reply.match, now_);
    // After this snapshot the peer may still need entries that were cut meanwhile. The next send
    // then starts another snapshot. One that the peer has requested ends early only if its log
    // grows.
    if (peer->in_snapshot() && (peer->has_snapshot() || (news && peer->next() >= log_first_))) {
      peer->end_snapshot();
      out_.snapshot_transfers.push_back({.peer = message.from, .wanted = false});
    }
    if (news) {
      count_replicas(*leader);
      if (leader->transfer) send_timeout_now(*leader);
    }
  }
  peer->note_round(log_.last_index(), now_, options_.election_timeout_min);
  count_acknowledgements(*leader);
}

void Core::Impl::go_back(Progress& peer, const AppendReply& reply) {
  // Nothing above hint.index can match, nor can an entry with a later term than the follower's
  // (Raft §3.5). This skips a whole term per round trip.
  const Index before = reply.rejected.prev();
  Index meet = std::min(reply.hint.index, before);
  if (meet > log_.base().index) {
    meet = log_.newest_not_above(meet, reply.hint.term).index;
  } else if (meet >= log_first_) {
    // The terms here are only on disk, so back up in growing strides. Going too far only resends
    // entries. But stop at held_by_all_, below which the log may be cut at any time, and at the
    // start of the log: going further would cost a snapshot.
    const Index floor =
        meet > held_by_all_ ? std::max(log_first_.prev(), held_by_all_) : log_first_.prev();
    meet = meet - std::min(peer.stride(), meet - floor);
  }
  peer.go_back(std::max(meet, peer.match()).next());
}

void Core::Impl::on(const Message& message, const HeartbeatReply& reply) {
  Leader* leader = std::get_if<Leader>(&role_);
  Progress* peer = peer_of_leader(message.from);
  if (leader == nullptr || peer == nullptr) return;
  if (reply.round > leader->round) {
    refuse(message, Reason::kMalformed);
    return;
  }
  peer->heard(now_);
  peer->acknowledge(reply.round);
  peer->lags = reply.lags;
  // The peer is alive. Unanswered appends may be lost, or its link or its disk may be slow.
  // Instead of resending them, send an empty append in place of the next one: a follower
  // that lacks entries rejects it, which reopens the window.
  peer->resume();
  peer->note_round(log_.last_index(), now_, options_.election_timeout_min);
  if (peer->stalled(now_, options_.heartbeat_interval)) {
    probe_stalled_window(*leader, message.from, *peer);
  }
  // The peer acknowledges an installed snapshot only once, and that reply may have been lost.
  if (const std::optional<LogId> snapshot = peer->whole_snapshot()) {
    send(message.from, term(), AppendRequest{*snapshot, commit_, leader->round, {}});
  }
  count_acknowledgements(*leader);
}

void Core::Impl::count_replicas(Leader& leader) {
  // Deviation: Raft §10.2.1 lets the followers commit an entry that is not yet on the leader's
  // disk. But a member applies only what is durable, so a stall of that disk would hold up every
  // barrier.
  const Index stored = std::min(
      durability_.durable(), reached_by_quorum(configuration(), Index{},
                                               [&](MemberId id) { return match_of(leader, id); }));
  // Entries of earlier terms are never committed by counting, only by an entry of this term after
  // them (Raft §3.6.2, figure 3.7).
  if (stored <= commit_ || log_.term_at(stored) != term()) return;
  if (throttled_) return;
  if (!std::exchange(leader.confirmed, true)) report(LeadershipConfirmed{term()});
  advance_commit(stored);
}

// --- Timers ------------------------------------------------------------------------------------

void Core::Impl::leader_tick(Leader& leader) {
  if (!quorum_is_heard(leader)) {
    become_follower(term(), {}, Loss::kQuorum);
    return;
  }
  leader.heartbeat_due = now_ + options_.heartbeat_interval;
  Index held = log_.last_index();
  for (const MemberId member : configuration().members()) {
    held = std::min(held, match_of(leader, member));
  }
  held_by_all_ = std::max(held_by_all_, held);
  ++leader.round;
  drop_departed_peers(leader);
  if (leader.transfer) send_timeout_now(leader);
  for (auto& [id, peer] : leader.peers) {
    const bool heard_lately = now_ - peer.heard_at() < options_.heartbeat_interval;
    // With reads waiting, always send: this round replaces a read round that may have been lost.
    const bool may_skip =
        leader.reads.size() == 0 && heard_lately && peer.heartbeats_skipped < kHeartbeatsSkippedMax;
    if (std::exchange(peer.append_sent, false) && may_skip) {
      ++peer.heartbeats_skipped;
      continue;
    }
    peer.heartbeats_skipped = 0;
    send_heartbeat(leader, id, peer, leader.round);
  }
}

// CheckQuorum (Raft §6.2).
bool Core::Impl::quorum_is_heard(const Leader& leader) const {
  const Instant heard = reached_by_quorum(configuration(), now_, [&](MemberId id) {
    const auto peer = leader.peers.find(id);
    return peer == leader.peers.end() ? now_ : peer->second.heard_at();
  });
  return std::min(now_, received_until_) - heard < options_.election_timeout_min;
}

}  // namespace coord::raft
