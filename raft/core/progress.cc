#include "raft/core/progress.h"

#include <algorithm>

#include "raft/base/check.h"

namespace coord::raft {

bool Progress::may_send() const {
  if (lags) return false;
  switch (mode_) {
    case Mode::kProbe:
      return !paused_ && !probe_in_flight_;
    case Mode::kSnapshot:
      return false;
    case Mode::kReplicate:
      break;
  }
  return inflight_.size() < window_.appends_max && inflight_bytes_ < window_.bytes_max;
}

void Progress::sent(LogId previous, LogId last, std::size_t bytes, Instant now) {
  append_sent = true;
  CHECK(!in_snapshot());
  if (inflight_.empty()) moved_at_ = now;
  if (probing()) {
    probe_in_flight_ = true;
    before_next_ = previous;
    return;
  }
  CHECK_GE(last.index, next_);
  inflight_.push_back({last.index, bytes});
  inflight_bytes_ += bytes;
  next_ = last.index.next();
  before_next_ = last;
}

bool Progress::accepted(Index match, Instant now) {
  const bool news = match > match_;
  if (news) {
    match_ = match;
    moved_at_ = now;
  }
  while (!inflight_.empty() && inflight_.front().last <= match) {
    inflight_bytes_ -= inflight_.front().bytes;
    inflight_.pop_front();
  }
  // A reply to an older append does not show whether the probed position matches.
  if (probing() && match >= next_.prev()) {
    // If the position matches but the probe's entries are missing, they were dropped, perhaps for a
    // full disk. A whole window would be dropped too, so probe again.
    if (!probe_in_flight_ || match >= next_) mode_ = Mode::kReplicate;
    paused_ = probe_in_flight_ = false;
    strides_ = 0;
  }
  if (match >= next_) next_ = match.next();
  return news;
}

bool Progress::is_current_rejection(Index rejected) const {
  if (rejected <= match_) return false;  // it has accepted more since
  switch (mode_) {
    case Mode::kProbe:
      return rejected == next_.prev();
    case Mode::kSnapshot:
      return false;  // the snapshot will cover it
    case Mode::kReplicate:
      break;
  }
  return rejected < next_;
}

void Progress::go_back(Index next) {
  CHECK_GT(next, match_);
  next_ = next;
  mode_ = Mode::kProbe;
  paused_ = probe_in_flight_ = false;
  inflight_.clear();
  inflight_bytes_ = 0;
}

std::uint64_t Progress::stride() {
  constexpr std::uint64_t kDoublings = 40;
  const std::uint64_t taken = std::min(strides_++, kDoublings);
  return taken == 0 ? 0 : std::uint64_t{1} << (taken - 1);
}

void Progress::pause() {
  append_sent = false;
  if (in_snapshot()) return;  // the snapshot transfer resumes where it stopped
  go_back(probing() ? next_ : match_.next());
  paused_ = true;
}

void Progress::begin_snapshot() {
  go_back(match_.next());
  mode_ = Mode::kSnapshot;
  snapshot_ = {};
  snapshot_whole_ = false;
}

void Progress::sent_snapshot(LogId last, std::uint64_t size) {
  if (last != snapshot_) snapshot_whole_ = false;
  snapshot_ = last;
  snapshot_size_ = size;
}

void Progress::stored_snapshot(LogId last, std::uint64_t received) {
  if (last == snapshot_) snapshot_whole_ = received >= snapshot_size_;
}

std::optional<LogId> Progress::whole_snapshot() const {
  if (!in_snapshot() || !snapshot_whole_) return std::nullopt;
  return snapshot_;
}

void Progress::end_snapshot() {
  CHECK(in_snapshot());
  go_back(match_.next());
}

bool Progress::caught_up(Instant now, Duration limit) const {
  // True while probing too: without writes, no append ends the probe after a reconnect.
  return !in_snapshot() && round_was_short_ && now - round_since_ <= limit;
}

void Progress::note_round(Index last, Instant now, Duration limit) {
  const bool begun = round_end_ != Index::max();
  if (begun && match_ < round_end_) return;
  round_was_short_ = begun && now - round_since_ <= limit;
  round_end_ = last;
  round_since_ = now;
}

bool Progress::stalled(Instant now, Duration timeout) {
  if ((inflight_.empty() && !probe_in_flight_) || now - moved_at_ < timeout) return false;
  moved_at_ = now;
  return true;
}

}  // namespace coord::raft
