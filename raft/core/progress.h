// The leader's replication state and flow control for one peer (Raft §3.5, §10.2). Owned by the
// Leader role, so nothing carries over from an earlier leadership. There are three modes:
//
// - Probe: one append is in flight at a time, until one is accepted.
// - Replicate: appends are pipelined within a window of messages and bytes; `next` is optimistic.
// - Snapshot: the log no longer has what the peer needs. No entries are sent until the peer has the
//   snapshot (Raft §5.1).
//
// Invariants: match < next, and match never decreases.
#pragma once

#include <cstddef>
#include <deque>
#include <optional>

#include "raft/core/message.h"

namespace coord::raft {

class Fingerprint;

class Progress {
 public:
  struct Window {
    std::size_t appends_max;
    std::size_t bytes_max;
  };

  // A new leader assumes that every log ends where its own does (Raft §3.5).
  Progress(Index next, Window window, Instant now)
      : next_(next), window_(window), heard_at_(now), moved_at_(now) {}

  // The peer has durably stored the leader's log up to here.
  Index match() const { return match_; }
  // The next entry to send.
  Index next() const { return next_; }
  bool probing() const { return mode_ == Mode::kProbe; }
  bool in_snapshot() const { return mode_ == Mode::kSnapshot; }
  bool may_send() const;
  std::size_t inflight_appends() const { return inflight_.size(); }
  std::size_t inflight_bytes() const { return inflight_bytes_; }

  // The entries after `previous`, up to `last`, were sent.
  void sent(LogId previous, LogId last, std::size_t bytes, Instant now);
  // The peer has everything up to `match`. True if match advanced.
  bool accepted(Index match, Instant now);
  // False if the rejection of an append at `rejected` is stale. If true, call go_back() next.
  bool is_current_rejection(Index rejected) const;
  // Continues probing from `next`, which is above match.
  void go_back(Index next);
  // How much further to back up after a rejection where the terms below are unknown. Doubles with
  // each consecutive rejection, so thousands of conflicting entries take about a dozen round trips.
  std::uint64_t stride();
  // Treats all unacknowledged appends as lost, and probes once the peer responds: an immediate
  // resend to an unreachable peer would fail again at once.
  void pause();

  void begin_snapshot();
  // Resumes appending after `match`.
  void end_snapshot();
  // Record which snapshot is being sent, and how much of it the peer has stored.
  void sent_snapshot(LogId last, std::uint64_t size);
  void stored_snapshot(LogId last, std::uint64_t received);
  // Delays the next snapshot after a failed one.
  void no_snapshot_before(Instant time) { no_snapshot_before_ = time; }
  bool may_begin_snapshot(Instant now) const { return now >= no_snapshot_before_; }
  // The snapshot, if the peer has all of its chunks and so may have installed it.
  std::optional<LogId> whole_snapshot() const;
  // True if the peer already has the entries of the snapshot, so that the rest need not be sent.
  bool has_snapshot() const { return !snapshot_.index.is_zero() && match_ >= snapshot_.index; }

  // The peer replied to a heartbeat: ends pause().
  void resume() { paused_ = false; }
  // True if appends are in flight and none was acknowledged for `timeout`; then restarts the
  // timeout. The caller must find out whether they arrived.
  bool stalled(Instant now, Duration timeout);
  // The entry before next(), while appends are in flight. The log in memory may lack its term.
  LogId before_next() const { return before_next_; }

  // Measures the peer's lag in catch-up rounds (Raft §4.2.1). A round ends when the peer has the
  // entry that was last when the round began. True if the previous round took at most `limit` and
  // the current one has not exceeded it. False while the peer is being sent a snapshot.
  bool caught_up(Instant now, Duration limit) const;
  // Starts a new round up to `last`, the end of the log, if the current round is complete.
  void note_round(Index last, Instant now, Duration limit);

  // Time of the peer's last reply, or of this object's creation if there was none.
  Instant heard_at() const { return heard_at_; }
  bool heard_yet() const { return heard_yet_; }
  void heard(Instant now) {
    heard_at_ = now;
    heard_yet_ = true;
  }

  // The newest round that the peer has acknowledged.
  Round acknowledged() const { return acknowledged_; }
  void acknowledge(Round round) {
    if (round > acknowledged_) acknowledged_ = round;
  }

  // The newest commit index that a message to the peer carried.
  Index commit_told() const { return commit_told_; }
  void told_commit(Index commit) {
    if (commit > commit_told_) commit_told_ = commit;
  }

  // The peer must catch up on applying before it is sent more entries.
  bool lags = false;
  // An append was sent since the last heartbeat was due, and can replace the next one.
  bool append_sent = false;
  // Consecutive heartbeats skipped.
  int heartbeats_skipped = 0;
  // Set for a removed member, which is kept only to be notified: when the notice period began.
  std::optional<Instant> leaving_since;

  void add_to(Fingerprint& fingerprint) const;

 private:
  struct Append {
    Index last;
    std::size_t bytes;
  };

  enum class Mode : std::uint8_t { kProbe, kReplicate, kSnapshot };

  Index match_{};
  Index next_;
  Window window_;
  Mode mode_ = Mode::kProbe;
  bool paused_ = false;  // by pause()
  bool probe_in_flight_ = false;
  LogId before_next_{};
  std::uint64_t strides_ = 0;  // taken since an append was last accepted
  std::deque<Append> inflight_;
  std::size_t inflight_bytes_ = 0;
  LogId snapshot_{};  // being sent; zero: no chunk was sent yet
  std::uint64_t snapshot_size_ = 0;
  bool snapshot_whole_ = false;  // the peer has all chunks
  Instant no_snapshot_before_{};
  Round acknowledged_{};
  Index commit_told_{};
  Instant heard_at_;
  bool heard_yet_ = false;
  Instant moved_at_;                // when match last grew or a stall was last probed
  Index round_end_ = Index::max();  // of the current catch-up round; max: none yet
  Instant round_since_;
  bool round_was_short_ = false;
};

}  // namespace coord::raft
