#include "raft/node/snapshot_transfer.h"

#include <algorithm>
#include <deque>
#include <optional>
#include <utility>

namespace coord::raft {

namespace {
// One rejection may be due to a restart of the peer, or to a chunk damaged on its disk.
constexpr int kRejectionsMax = 2;
// The latency of the peer's last reply is added to the probe timeout, up to this multiple of it.
constexpr int kProbeTimeoutExtensionMax = 3;
// A busy loop sends each chunk slightly late. The rate limiter catches up by at most this much.
constexpr Duration kCatchUpMax = milliseconds(20);
// See SnapshotReply. No chunk has this number.
constexpr std::uint64_t kRefusalNumber = 0;
}  // namespace

struct SnapshotSender::State {
  struct Sent {
    std::uint64_t number;
    std::uint64_t offset;
  };

  MemberId peer;
  Index at_least;
  SnapshotSendOptions options;
  Step step;
  std::shared_ptr<Snapshot> snapshot;  // null until it is open
  bool closed = false;
  std::optional<Error> failed;
  bool reading = false;                // one chunk at a time, to keep their order
  std::uint64_t next = 0;              // next offset to read
  std::uint64_t stored = 0;            // bytes that the peer has acknowledged
  std::uint64_t number = 0;            // of the last chunk sent
  std::uint64_t answered = 0;          // number of the latest acknowledged chunk
  std::deque<Sent> in_flight;          // sent after `answered`; some may be lost
  Instant waits_since{};               // start of the wait for any reply to those
  Instant not_before{};                // the rate limit
  Instant now{};                       // of the last run()
  std::optional<Instant> progress_at;  // time of the last progress
  int rejections = 0;                  // how often the peer dropped its copy
  // If no reply arrives by then, probe the peer's progress with a chunk that it may already have.
  Instant probe_at{};
  bool probing = false;

  void fail(Error error) {
    if (!failed) failed = std::move(error);
  }
  bool whole() const { return stored == snapshot->size(); }
  void schedule_probe(Instant from) { probe_at = from + options.probe_timeout; }
  // A peer that has the whole snapshot must still confirm that it is working on it.
  bool waits_for_answer() const { return !in_flight.empty() || whole(); }
  bool wants_to_read() const {
    return probing || (next < snapshot->size() && next - stored < options.window_bytes);
  }
  bool may_read() const { return !reading && wants_to_read() && now >= not_before; }
  std::uint64_t offset_to_read() const {
    if (!probing) return next;
    return stored - (whole() ? std::min<std::uint64_t>(stored, options.chunk_bytes) : 0);
  }
  bool is_in_flight(std::uint64_t offset) const {
    return std::any_of(in_flight.begin(), in_flight.end(),
                       [&](const Sent& sent) { return sent.offset == offset; });
  }
};

SnapshotSender::SnapshotSender(MemberId peer, Index at_least, SnapshotStore& store,
                               SnapshotSendOptions options, Step step)
    : state_(std::make_shared<State>()) {
  state_->peer = peer;
  state_->at_least = at_least;
  state_->options = options;
  state_->step = std::move(step);
  store.open(at_least, [state = state_](Result<std::shared_ptr<Snapshot>> opened) {
    if (state->closed) return;
    if (opened.ok()) {
      state->snapshot = std::move(*opened);
    } else {
      state->fail(std::move(opened).error());
    }
  });
}

SnapshotSender::~SnapshotSender() {
  state_->closed = true;
}

Index SnapshotSender::needs_log_after() const {
  return state_->snapshot ? state_->snapshot->last().index : state_->at_least;
}

void SnapshotSender::stored(const StoredByPeer& report, Instant now) {
  State& state = *state_;
  if (!state.progress_at || report.last != state.snapshot->last() ||
      report.id != state.snapshot->id() || report.received > state.snapshot->size() ||
      report.number > state.number) {
    return;
  }
  if (report.number == kRefusalNumber) {
    return state.fail(make_error(ErrorCode::kStorageFull, "the member has no room for it"));
  }
  // Replies may be reordered: ignore one for an earlier chunk. The peer replies twice to a chunk
  // only if it had the whole snapshot and found it corrupt; the second reply reports zero bytes.
  if (report.number < state.answered ||
      (report.number == state.answered && report.received >= state.stored)) {
    return;
  }
  state.answered = report.number;
  // Otherwise probes would pile up on a link where each chunk takes longer than the probe timeout.
  const Duration took = now - std::exchange(state.waits_since, now);
  state.schedule_probe(now +
                       std::min(took, kProbeTimeoutExtensionMax * state.options.probe_timeout));
  state.probing = false;

  if (report.received == 0 && state.stored > 0 && ++state.rejections == kRejectionsMax) {
    state.fail(make_error(ErrorCode::kCorrupt, "the member dropped the snapshot {} times",
                          kRejectionsMax));
  }
  // Fewer bytes than before also count as progress: the peer lost its copy and starts over. So does
  // an unchanged full size: the peer is verifying and installing the snapshot.
  if (report.received != state.stored || state.whole()) state.progress_at = now;
  state.stored = report.received;
  // The peer stores chunks only in order. If the next one that it needs is not in flight, that
  // chunk was lost and the peer will drop the later ones: rewind.
  std::erase_if(state.in_flight,
                [&](const State::Sent& sent) { return sent.number <= report.number; });
  if (state.next < state.stored || !state.is_in_flight(state.stored)) state.next = state.stored;
}

Status SnapshotSender::run(Instant now) {
  State& state = *state_;
  state.now = now;
  if (state.failed) return *state.failed;
  if (!state.snapshot) return {};
  if (!state.progress_at) {
    state.progress_at = state.not_before = now;
    // Start above an earlier sender's chunk numbers: its replies for this snapshot may still
    // arrive.
    state.number = static_cast<std::uint64_t>(now.time_since_epoch().count());
    state.answered = state.number;
  }
  if (now - *state.progress_at >= state.options.progress_timeout) {
    return make_error(ErrorCode::kDeadlineExceeded, "no progress after {} of {} bytes",
                      state.stored, state.snapshot->size());
  }
  if (state.waits_for_answer() && now >= state.probe_at) {
    state.probing = true;
    state.schedule_probe(now);
  }
  read_next(state_);
  return {};
}

void SnapshotSender::read_next(const std::shared_ptr<State>& state) {
  if (!state->may_read()) return;
  state->reading = true;
  const std::uint64_t offset = state->offset_to_read();
  const Snapshot& snapshot = *state->snapshot;
  const std::uint64_t bytes =
      std::min<std::uint64_t>(state->options.chunk_bytes, snapshot.size() - offset);
  state->not_before =
      std::max(state->not_before, state->now - kCatchUpMax) +
      Duration(static_cast<Duration::rep>(bytes * 1'000'000'000 / state->options.bytes_per_second));
  state->snapshot->read(offset, bytes, [state, offset](Result<Bytes> data) {
    state->reading = false;
    if (state->closed) return;
    if (offset != state->offset_to_read()) return;  // a different offset is needed now
    if (!data.ok()) return state->fail(std::move(data).error());
    if (data->empty()) {
      return state->fail(make_error(ErrorCode::kCorrupt, "the snapshot ends after {} of {} bytes",
                                    offset, state->snapshot->size()));
    }
    if (offset == state->next) state->next += data->size();
    state->probing = false;
    if (state->in_flight.empty()) {
      state->waits_since = state->now;
      state->schedule_probe(state->now);
    }
    state->in_flight.push_back({.number = ++state->number, .offset = offset});
    state->step(SnapshotRead{.peer = state->peer,
                             .chunk = {.last = state->snapshot->last(),
                                       .size = state->snapshot->size(),
                                       .id = state->snapshot->id(),
                                       .offset = offset,
                                       .number = state->number,
                                       .data = std::move(*data)}});
  });
}

Instant SnapshotSender::deadline() const {
  const State& state = *state_;
  if (state.failed) return state.now;
  if (!state.snapshot || state.reading) return Instant::max();
  if (!state.progress_at || state.may_read()) return state.now;
  return std::min(state.waits_for_answer() ? state.probe_at : Instant::max(),
                  state.wants_to_read() ? state.not_before : Instant::max());
}

struct SnapshotReceiver::State {
  SnapshotStore& store;
  Handlers handlers;
  bool closed = false;
  // The snapshot that is being verified, with the number of its last received chunk.
  std::optional<SnapshotStored> finishing;

  // A chunk of that snapshot is already stored: the leader is probing whether this member is still
  // working on it.
  bool note_probe(const SnapshotStored& answer) {
    if (finishing->id != answer.id) return false;
    finishing->number = std::max(finishing->number, answer.number);
    return true;
  }
};

SnapshotReceiver::SnapshotReceiver(SnapshotStore& store, Handlers handlers)
    : state_(std::make_shared<State>(State{store, std::move(handlers), false, {}})) {}

SnapshotReceiver::~SnapshotReceiver() {
  state_->closed = true;
}

void SnapshotReceiver::arrived(ArrivedChunk arrived) {
  const std::uint64_t size = arrived.chunk.size;
  SnapshotStored report{.from = arrived.from,
                        .last = arrived.chunk.last,
                        .id = arrived.chunk.id,
                        .received = size,
                        .number = arrived.chunk.number};
  if (state_->finishing) {
    if (state_->note_probe(report)) state_->handlers.stored(report);
    return;
  }
  state_->store.store(std::move(arrived.chunk),
                      [state = state_, report, size](Result<std::uint64_t> stored) mutable {
                        if (state->closed) return;
                        if (!stored.ok()) {
                          if (stored.error().code == ErrorCode::kCancelled) return;
                          if (stored.error().code == ErrorCode::kStorageFull) {
                            report.received = 0;
                            report.number = kRefusalNumber;
                            state->handlers.stored(report);
                          }
                          return state->handlers.failed(stored.error());
                        }
                        report.received = *stored;
                        state->handlers.stored(report);
                        if (state->finishing) {
                          state->note_probe(report);
                        } else if (*stored == size) {
                          finish(state, report);
                        }
                      });
}

void SnapshotReceiver::finish(const std::shared_ptr<State>& state, SnapshotStored report) {
  state->finishing = report;
  state->store.finish(report.last, [state](Result<SnapshotStore::Received> received) {
    SnapshotStored report = *std::exchange(state->finishing, std::nullopt);
    if (state->closed) return;
    if (received.ok()) {
      state->handlers.received(
          {.last = received->last, .configuration = std::move(received->configuration)});
      return;
    }
    state->handlers.failed(received.error());
    report.received = 0;
    state->handlers.stored(report);
  });
}

}  // namespace coord::raft
