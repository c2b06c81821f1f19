#include "service/backup/archive/replay.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/date_time.h"
#include "raft/base/text.h"
#include "service/backup/archive/times.h"
#include "service/backup/import.h"
#include "service/backup/scratch_state.h"
#include "service/state/digest.h"
#include "service/store/database.h"

namespace coord::service::archive {

namespace {

using Kind = Moment::Kind;

std::string describe(const Moment& moment) {
  if (moment.kind == Kind::kEnd) return "its end";
  if (moment.kind == Kind::kTime) return format_time(moment.value);
  return fmt::format("{} {}", moment.kind == Kind::kIndex ? "entry" : "revision", moment.value);
}

// The mark as a value of that kind of moment.
std::uint64_t value_of(const Mark& mark, Kind kind) {
  if (kind == Kind::kTime) return mark.time_ms;
  return kind == Kind::kRevision ? mark.revision.value() : mark.entry.index.value();
}

// Applies entries to a loaded backup. Throws DatabaseFailure.
class Replayer {
 public:
  Replayer(const Contents& archive, const ReplayOptions& options, ScratchState& scratch, Mark start,
           StateObserver& observer, VisitState visit = {})
      : archive_(archive),
        options_(options),
        scratch_(scratch),
        visit_(std::move(visit)),
        state_(scratch.tables(), observer),
        reached_(start),
        last_{start.time_ms, state_.clock_ms()} {}

  // Goes to the moment, or as far as the files allow. Their problems are added to `problems`.
  Status run(std::vector<std::string>& problems) {
    if (visit_) visit_(state_, reached_.time_ms);
    for (const EntriesFile& file : archive_.entries) {
      if (has_arrived() || file.after > reached_.entry.index) break;
      if (file.last < reached_.entry.index) continue;
      Status applied;
      const Status read =
          read_blocks(archive_, file, [&](const FileHeader& header, const Block& block) {
            applied = check_history(header.previous);
            if (applied.ok()) applied = apply(block);
            return applied.ok() && !has_arrived();
          });
      if (!applied.ok()) return applied;
      if (!read.ok()) problems.push_back(read.error().message);
    }
    return archive_.end ? take(*archive_.end) : Status();
  }

  bool has_moment() const {
    const Moment& moment = options_.moment;
    if (moment.kind == Kind::kEnd) return reached_.entry.index >= archive_.newest();
    if (moment.kind == Kind::kTime) return next_is_later_ || reached_.time_ms >= moment.value;
    return value_of(reached_, moment.kind) == moment.value;
  }
  const Mark& reached() const { return reached_; }

  Status save(const ByteSink& sink) {
    // A user who wants the deleted keys must not get a part of them. At the archive's end or at an
    // entry, the backup is like any other, and a restored cluster finishes the delete.
    const Kind kind = options_.moment.kind;
    const auto removals = state_.removals();
    if (!removals.empty() && (kind == Kind::kTime || kind == Kind::kRevision)) {
      return make_error(ErrorCode::kCompacted,
                        "{} is inside a large delete, which takes several revisions: replay "
                        "revision {}, the last before it",
                        describe(options_.moment), removals.front().began_after);
    }
    if (kind == Kind::kTime) {
      if (Status sure = check_time(archive_, options_, reached_, last_); !sure.ok()) return sure;
    }
    state_.save();
    // Not a random id, so that replays of one moment on several machines can found one cluster.
    const BackupLabel label{
        .cluster = archive_.cluster,
        .id = state_.position().digest,
        .saved_ms = kind == Kind::kTime ? options_.moment.value : reached_.time_ms};
    std::uint64_t written = 0;
    return scratch_.save(reached_.entry, label, [&](std::string_view bytes) {
      options_.progress("writing the backup: " + format_size(written += bytes.size()));
      return sink(bytes);
    });
  }

 private:
  bool has_arrived() const {
    const Kind kind = options_.moment.kind;
    return kind == Kind::kRevision || kind == Kind::kIndex ? has_moment() : next_is_later_;
  }

  Status apply(const Block& block) {
    for (const raft::Entry& entry : block.entries) {
      const bool is_new = entry.id.index > reached_.entry.index;
      if (Status done = is_new ? apply(entry) : check_history(entry.id); !done.ok()) return done;
      if (has_arrived()) return {};
    }
    options_.progress(fmt::format("replaying: revision {}, of {}", reached_.revision,
                                  format_time(reached_.time_ms)));
    return take(block.mark);
  }

  Status apply(const raft::Entry& entry) {
    const Moment& moment = options_.moment;
    const auto clocks = clocks_of(entry);
    if (!clocks.ok()) return clocks.error();
    next_is_later_ = moment.kind == Kind::kTime && clocks->wall_ms > moment.value;
    if (next_is_later_) return {};
    const Revision stop = moment.kind == Kind::kRevision ? Revision(moment.value) : Revision::max();
    state_.apply_until(entry, stop);
    scratch_.spill();
    if (state_.revision() > stop) {
      return make_error(ErrorCode::kCompacted,
                        "revision {} is inside one write, which makes the revisions up to {}: "
                        "replay that one, or an earlier one",
                        stop, state_.revision());
    }
    // The last time and not the highest, which may be from a clock that was ahead.
    const bool has_time = clocks->wall_ms != 0 && clocks->clock_ms >= last_.clock_ms;
    if (has_time) last_ = *clocks;
    reached_ = {entry.id, state_.revision(), has_time ? last_.wall_ms : reached_.time_ms};
    if (visit_) visit_(state_, reached_.time_ms);
    return {};
  }

  Status check_history(raft::LogId id) const {
    if (id.index != reached_.entry.index || id == reached_.entry) return {};
    return other_history();
  }

  Status take(const Mark& mark) {
    // After arriving at a revision, the last entry may be applied only in part.
    if (has_arrived() || mark.entry.index != reached_.entry.index) return {};
    reached_.time_ms = std::max(reached_.time_ms, mark.time_ms);
    const bool compares = mark.digest_format == kDigestFormat;
    return compares && mark.digest != state_.position().digest ? other_history() : Status();
  }

  Error other_history() const {
    return make_error(ErrorCode::kCorrupt,
                      "the replay differs from the cluster's state at entry {}: {} mixes files of "
                      "two histories, as after the cluster's disks were put back to an older copy",
                      reached_.entry.index, archive_.directory.string());
  }

  const Contents& archive_;
  const ReplayOptions& options_;
  ScratchState& scratch_;
  const VisitState visit_;
  State state_;
  Mark reached_;
  ClockReading last_;           // of the last command
  bool next_is_later_ = false;  // than the moment's time
};

Result<std::unique_ptr<ScratchState>> load(const BackupFile& file, const ReplayOptions& options) {
  auto source = file.open();
  if (!source.ok()) return source.error();
  std::uint64_t bytes = 0;
  source->read = [&, read = source->read](std::span<char> buffer) {
    options.progress("loading a backup: " + format_size(bytes += buffer.size()));
    return read(buffer);
  };
  std::error_code ignored;
  std::filesystem::remove_all(options.scratch / "state", ignored);  // that of another backup
  auto state = ScratchState::load(*source, options.scratch / "state");
  if (!state.ok()) return state;
  if (Status fits = file.check((*state)->summary()); !fits.ok()) return fits.error();
  return state;
}

// `before`: how far the replay came, if there was a backup to begin with.
Error lacking(const Contents& archive, const Moment& moment, const std::optional<Mark>& before,
              std::vector<std::string> problems) {
  std::vector<std::string> nearest;
  const auto add = [&](const Mark& mark) {
    nearest.push_back(fmt::format("{} (revision {}, entry {})", format_time(mark.time_ms),
                                  mark.revision, mark.entry.index));
  };
  if (before) add(*before);
  for (const BackupFile& file : archive.backups) {
    if (before && file.index <= before->entry.index) continue;
    const auto mark = peek_backup(file);
    if (!mark.ok() || !file.verify().ok()) continue;
    add(*mark);
    break;
  }
  if (problems.empty() && before && before->entry.index < archive.newest()) {
    problems.push_back(
        fmt::format("it has a gap, or lacks a file, after entry {}", before->entry.index));
  }
  if (nearest.empty()) problems.emplace_back("it has no intact backup");
  std::string text =
      fmt::format("{} cannot be replayed to {}", archive.directory.string(), describe(moment));
  if (!problems.empty()) text += fmt::format(": {}", fmt::join(problems, "; "));
  if (!nearest.empty()) {
    text +=
        fmt::format(". The nearest {} {}: pass the entry to --index",
                    nearest.size() == 1 ? "moment is" : "moments are", fmt::join(nearest, " and "));
  }
  return make_error(ErrorCode::kCompacted, "{}", text);
}

}  // namespace

Status replay(const Contents& archive, const ReplayOptions& options, const ByteSink& sink) try {
  const Moment& moment = options.moment;
  std::vector<std::string> problems;
  for (auto file = archive.backups.rbegin(); file != archive.backups.rend(); ++file) {
    const auto start = peek_backup(*file);
    if (start.ok() && moment.kind != Kind::kEnd && value_of(*start, moment.kind) > moment.value) {
      continue;
    }
    const auto state = start.ok() ? load(*file, options) : start.error();
    if (!state.ok()) {
      if (state.error().code == ErrorCode::kStorageFull) return state.error();
      // An older backup and its entries give the same result.
      problems.push_back(state.error().message);
      continue;
    }
    NoObserver observer;
    Replayer replayer(archive, options, **state, *start, observer);
    if (Status ran = replayer.run(problems); !ran.ok()) return ran;
    if (!replayer.has_moment()) return lacking(archive, moment, replayer.reached(), problems);
    for (const std::string& problem : problems) options.note("not needed: " + problem);
    return replayer.save(sink);
  }
  return lacking(archive, moment, std::nullopt, problems);
} catch (const DatabaseFailure& failure) {
  return failure.error;
}

Result<Mark> visit_states(const Contents& archive, const BackupFile& backup,
                          const ReplayOptions& options, StateObserver& observer,
                          const VisitState& visit) try {
  const auto start = peek_backup(backup);
  const auto state = start.ok() ? load(backup, options) : start.error();
  if (!state.ok()) return state.error();
  Replayer replayer(archive, options, **state, *start, observer, visit);
  std::vector<std::string> problems;
  if (Status ran = replayer.run(problems); !ran.ok()) return ran.error();
  for (const std::string& problem : problems) options.note(problem);
  return replayer.reached();
} catch (const DatabaseFailure& failure) {
  return failure.error;
}

}  // namespace coord::service::archive
