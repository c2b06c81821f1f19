#include "raft/node/durable_log.h"

#include <utility>

#include "raft/base/check.h"

namespace coord::raft {

namespace {

constexpr std::size_t kRestoreSliceBytes = 8 * limits::kMiB;

constexpr const char* kMixed = "they come from different members or points in time";

}  // namespace

WriterLog::WriterLog(std::unique_ptr<Log> log, LogWriter::Post post,
                     std::function<void(Error)> failed, LogWriter::Run run)
    : writer_(std::make_unique<LogWriter>(
          std::move(log), std::move(post),
          LogWriter::Handlers{.persisted =
                                  [this](Ticket ticket) {
                                    CHECK(node_ != nullptr, "a completion before attach()");
                                    node_->persisted(ticket);
                                  },
                              .failed = std::move(failed)},
          std::move(run))) {}

void WriterLog::submit(Durable batch) {
  if (writer_) writer_->submit(std::move(batch));
}

void WriterLog::load(Load request) {
  if (!writer_) return;
  writer_->read(request.from, request.through, request.bytes_max,
                [this, peer = request.peer](Result<Log::Slice> slice) {
                  if (!slice.ok()) return node_->loaded(peer, std::move(slice).error());
                  node_->loaded(peer, Loaded{.peer = peer,
                                             .previous = slice->previous,
                                             .entries = std::move(slice->entries)});
                });
}

void WriterLog::cut(Index through) {
  if (!writer_) return;
  writer_->cut(through, [this](Index first_kept) { node_->log_cut(first_kept); });
}

namespace {

// Whether the log contains the state's last entry, or starts right after it.
Result<bool> continues(Log& log, LogId applied) {
  const RecoveredLog recovered = log.recovered();
  if (recovered.last.index <= applied.index) return recovered.last == applied;
  if (applied.index.next() < recovered.first_index) return true;  // no snapshot explains a gap
  const auto slice = log.read(applied.index.next(), applied.index.next(), 1);
  if (!slice.ok()) return slice.error();
  return slice->previous == applied;
}

Status reset_log(Log& log, RecoveredLog& recovered, LogId last) {
  // The current term must never be lower than the term of the log's last entry.
  if (recovered.hard_state.term < last.term) recovered.hard_state = {.term = last.term, .vote = {}};
  recovered.first_index = last.index.next();
  recovered.last = last;
  recovered.terms.clear();
  Durable batch;
  batch.reset_to = last;
  batch.hard_state = recovered.hard_state;
  return log.write(std::span(&batch, 1));
}

}  // namespace

Result<Restored> restore(Log& log, LogId applied, Configuration configuration, LogId installed) {
  RecoveredLog recovered = log.recovered();
  if (applied == installed && !applied.index.is_zero()) {
    const Result<bool> matches = continues(log, applied);
    if (!matches.ok()) return matches.error();
    if (!*matches) {
      if (Status done = reset_log(log, recovered, applied); !done.ok()) return done.error();
    }
  }
  if (applied.index.next() < recovered.first_index) {
    return make_error(ErrorCode::kCorrupt,
                      "the state ends with entry {}, but the log begins with entry {}; {}", applied,
                      recovered.first_index, kMixed);
  }
  if (recovered.last.index < applied.index) {
    return make_error(ErrorCode::kCorrupt,
                      "the state ends with entry {}, but the log ends earlier, with entry {}; {}",
                      applied, recovered.last, kMixed);
  }
  if (recovered.hard_state.term < recovered.last.term) {
    return make_error(ErrorCode::kCorrupt,
                      "the log ends with entry {}, but this member's current term is only "
                      "{}; {}",
                      recovered.last, recovered.hard_state.term, kMixed);
  }
  Restored restored{.hard_state = recovered.hard_state,
                    .applied = applied,
                    .configuration = std::move(configuration),
                    .entries = {},
                    .first_index = recovered.first_index,
                    .terms = std::move(recovered.terms)};
  LogId at_applied = recovered.last;
  while (applied.index + restored.entries.size() < recovered.last.index) {
    const Index from = applied.index + restored.entries.size() + 1;
    auto slice = log.read(from, recovered.last.index, kRestoreSliceBytes);
    if (!slice.ok()) return slice.error();
    if (restored.entries.empty()) at_applied = slice->previous;
    for (Entry& entry : slice->entries) restored.entries.push_back(std::move(entry));
  }
  if (at_applied != applied) {
    return make_error(ErrorCode::kCorrupt,
                      "the state ends with entry {}, but the log has entry {} at that index; {}",
                      applied, at_applied, kMixed);
  }
  return restored;
}

}  // namespace coord::raft
