// Snapshot transfer, for a follower that needs entries which were cut from the log (Raft §5.1).
//
// The core decides which peer needs a snapshot, when it may be sent and whether it is still useful.
// The driver owns the snapshot's contents and the pacing of its chunks.
//
// Deviation: a complete snapshot is installed asynchronously, not in the step that receives its
// last chunk, because replacing the state takes time. Meanwhile the follower keeps storing and
// acknowledging entries, but passes none to the state machine.
#include <algorithm>
#include <utility>

#include "raft/core/impl.h"

namespace coord::raft {

// --- The leader's side -------------------------------------------------------------------------

void Core::Impl::begin_snapshot(MemberId id, Progress& peer) {
  peer.begin_snapshot();
  report(PeerNeedsSnapshot{id});
  out_.snapshot_transfers.push_back({.peer = id, .wanted = true, .at_least = log_first_.prev()});
}

void Core::Impl::on(SnapshotRead event) {
  Progress* peer = peer_of_leader(event.peer);
  if (peer == nullptr || !peer->in_snapshot()) return;
  peer->sent_snapshot(event.chunk.last, event.chunk.size);
  send(event.peer, term(), std::move(event.chunk));
}

void Core::Impl::on(const SnapshotFailed& event) {
  Progress* peer = peer_of_leader(event.peer);
  if (peer == nullptr || !peer->in_snapshot()) return;
  peer->end_snapshot();
  // The peer's next reply would trigger another snapshot. Wait first: the cause of this failure (a
  // full disk, say) would make an immediate retry fail too.
  peer->no_snapshot_before(now_ + std::max<Duration>(options_.election_timeout_min, event.pause));
  peer->pause();
}

void Core::Impl::on(const Message& message, const SnapshotReply& reply) {
  Progress* peer = peer_of_leader(message.from);
  if (peer == nullptr) return;
  peer->heard(now_);
  // Deviation: a follower without room for the log may request a snapshot, which can be smaller.
  if (reply.last.index.is_zero()) {
    if (!peer->in_snapshot() && peer->match() < commit_ && peer->may_begin_snapshot(now_)) {
      begin_snapshot(message.from, *peer);
    }
    return;
  }
  if (!peer->in_snapshot()) return;
  peer->stored_snapshot(reply.last, reply.received);
  out_.stored.push_back({message.from, reply.last, reply.id, reply.received, reply.number});
}

// --- The follower's side -----------------------------------------------------------------------

void Core::Impl::on(const Message& message, SnapshotChunk& chunk) {
  const bool sound = !chunk.last.index.is_zero() && chunk.last.index.value() < kBeyondAllIndexes &&
                     !chunk.last.term.is_zero() && chunk.last.term <= message.term &&
                     chunk.offset <= chunk.size && chunk.data.size() <= chunk.size - chunk.offset;
  if (!sound || !follow(message)) {
    refuse(message, Reason::kMalformed);
    return;
  }
  if (is_contradicted(chunk.last)) return;
  // An older snapshot would roll the state back.
  if (chunk.last.index <= commit_) return acknowledge_snapshot(message.from, chunk.last);
  if (installing_) {
    // The leader is checking whether the install is still in progress.
    if (installing_->last == chunk.last) {
      send(message.from, term(), SnapshotReply{chunk.last, chunk.id, chunk.size, chunk.number});
    }
    return;
  }
  out_.chunks.push_back({message.from, std::move(chunk)});
}

// `last` is committed here, so it matches every leader's log.
void Core::Impl::acknowledge_snapshot(MemberId leader, LogId last) {
  // Verifying a snapshot takes time, during which this member may have become leader (Raft §3.4).
  if (leader == options_.self) return;
  send_when_durable(
      leader,
      AppendReply{.accepted = true, .match = last.index, .rejected = {}, .hint = {}, .round = {}});
}

void Core::Impl::on(const SnapshotStored& event) {
  const Follower* follower = std::get_if<Follower>(&role_);
  if (follower == nullptr || follower->leader != event.from) return;
  send(event.from, term(), SnapshotReply{event.last, event.id, event.received, event.number});
}

void Core::Impl::on(SnapshotReceived event) {
  if (installing_) return;
  if (event.last.index <= commit_) {
    if (!leader().is_zero()) acknowledge_snapshot(leader(), event.last);
    return;
  }
  out_.install = Install{event.last};
  // Chunks received in the same turn would start another snapshot in place of this one.
  out_.chunks.clear();
  installing_ = std::move(event);
}

void Core::Impl::on(const SnapshotInstalled& event) {
  CHECK(installing_ && installing_->last == event.last);
  SnapshotReceived snapshot = *std::exchange(installing_, std::nullopt);
  const LogId last = snapshot.last;
  CHECK_LT(handed_out_, last.index);
  // If our log contains the snapshot's last entry, later entries must stay: we may have
  // acknowledged them. Otherwise the whole log is discarded (Raft §5.1, figure 5.3, rules 6 and 7).
  const bool keeps = log_.matches(last);
  const bool changes = !keeps || configurations_.latest_index() <= last.index;
  configurations_.rebase(last.index, std::move(snapshot.configuration), keeps);
  if (!keeps) {
    CHECK_LE(commit_, last.index);
    log_.reset(last);
    durability_.reset(last);
    log_first_ = last.index.next();
  }
  durability_.state_holds(last.index);
  handed_out_ = applied_ = last.index;
  report(SnapshotRestored{last, keeps});
  advance_commit(last.index);
  if (changes) configuration_changed();
  if (!leader().is_zero() && !std::holds_alternative<Leader>(role_)) {
    acknowledge_snapshot(leader(), last);
  }
}

}  // namespace coord::raft
