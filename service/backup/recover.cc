#include "service/backup/recover.h"

#include <algorithm>
#include <memory>
#include <span>
#include <utility>

#include "raft/storage/log_tail.h"
#include "raft/storage/posix_file_system.h"
#include "service/backup/backup_file.h"
#include "service/backup/import.h"
#include "service/backup/salvage.h"
#include "service/backup/stopped_state.h"
#include "service/directory/data_directory.h"
#include "service/state/records.h"
#include "service/state/state.h"
#include "service/store/lmdb/fault_guard.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/snapshot.h"

namespace coord::service {

namespace fs = std::filesystem;

namespace {

// A checkpoint, and the entries after it.
struct Remains {
  std::unique_ptr<StateView> state;
  raft::LogTail log;
  bool is_damaged = false;  // the state
};

Error beyond_salvage(const Error& error) {
  return make_error(error.code,
                    "{}. Nothing can be saved without that: put the right file back, or use "
                    "another member's directory or a backup",
                    error.message);
}

// The log's segments repeat what is needed of a lost `identity`.
Result<Identity> owner_of(const fs::path& directory) {
  const auto identity = DataDirectory::read_identity(directory);
  if (identity.ok() && *identity) return **identity;
  if (!identity.ok() && identity.error().code != ErrorCode::kCorrupt) return identity.error();
  raft::PosixFileSystem files;
  if (const auto log = raft::identify_log(files, directory / "log")) {
    return Identity{
        .cluster = log->cluster, .member = log->member, .name = "this disk", .incarnation = {}};
  }
  if (!identity.ok()) return identity.error();
  return make_error(ErrorCode::kInvalidArgument, "{} is not the data directory of a member",
                    directory.string());
}

Result<Remains> read_remains(const DataDirectory& data, const Identity& identity,
                             SurvivingState& found) {
  raft::PosixFileSystem files;
  const raft::LogOptions log{
      .directory = data.log(), .cluster = identity.cluster, .member = identity.member};
  auto state = open_stopped_state(data.state());
  if (!state.ok() && state.error().code == ErrorCode::kUnsupported) {
    return make_error(ErrorCode::kUnsupported,
                      "{}. If an older version wrote it, start the member once with this one, "
                      "which converts its data, and stop it again",
                      state.error().message);
  }
  const Status intact = state.ok() ? (*state)->check(UINT64_MAX) : Status(state.error());
  if (!intact.ok()) {
    found.damage = intact.error().message;
    // A log that was never cut can replace the state.
    auto whole = raft::read_log_tail(files, log, {}, {});
    if (whole.ok() && whole->problem.empty() && !whole->entries.empty() &&
        (!state.ok() || whole->last.index >= (*state)->applied().index)) {
      return Remains{StateView::empty(), std::move(*whole)};
    }
    if (!state.ok()) {
      auto other = open_with_one_header(data.state());
      if (!other.ok()) return other.error();
      if (*other == nullptr) return beyond_salvage(state.error());
      state = std::move(other);
    }
  }
  auto tail = raft::read_log_tail(files, log, (*state)->applied(), (*state)->installed());
  if (!tail.ok()) return tail.error();
  if (!tail->has_segments && data.has_participated()) tail->problem = "the log is missing";
  if ((*state)->applied().index.is_zero() && tail->entries.empty()) {
    return beyond_salvage(make_error(ErrorCode::kCorrupt, "{} has no state{}{}",
                                     data.state().string(), tail->problem.empty() ? "" : ", and ",
                                     tail->problem));
  }
  if (!intact.ok()) (*state)->skip_damage();
  return Remains{std::move(*state), std::move(*tail), !intact.ok()};
}

Meta meta_in(const Tables& tables) {
  const auto bytes = tables.get(Table::kMeta, kMetaKey);
  return bytes ? read_record<Meta>(Table::kMeta, kMetaKey, *bytes) : Meta();
}

// Applies the entries before the first that needs a lost record, and returns their number. That one
// could have another effect than it had, and then so could every later one.
std::size_t replay(StateView& tables, std::span<const raft::Entry> entries) {
  if (entries.empty()) return 0;
  std::size_t applied = 0;
  try {
    NoObserver observer;
    State state(tables, observer);
    for (; applied < entries.size(); ++applied) state.apply(entries[applied], nullptr);
    state.save();
    return applied;
  } catch (const StateView::Inexact&) {
    tables.discard_writes();
    return replay(tables, entries.first(std::min(applied, entries.size() - 1)));
  }
}

// Brings the state to the end of the log, or as close to it as the damage allows.
void complete_state(const Remains& remains, SurvivingState& found) {
  StateView& state = *remains.state;
  found.committed = meta_in(state).revision;
  for (std::size_t i = 0; i < kTableCount; ++i) {
    // Compaction scans the history, but that changes no key.
    const auto table = static_cast<Table>(i);
    const bool decides = table != Table::kTombstones;
    state.set_exact(table, {.gets = decides, .cursors = decides && !is_queue(table)});
  }
  found.entries_in_doubt = replay(state, remains.log.entries);
  for (std::size_t i = 0; i < kTableCount; ++i) state.set_exact(static_cast<Table>(i), {});

  const Meta meta = meta_in(state);
  found.last = meta.applied;
  found.revision = meta.revision;
  found.changed_ms = meta.level < 2 ? 0 : meta.time_ms;
  if (remains.is_damaged) {
    found.losses = salvage(state);
    found.history_dropped_from = meta.compacted;
  }
  const bool stopped = found.entries_in_doubt < remains.log.entries.size();
  if (!stopped && remains.log.problem.empty()) return;
  found.losses.push_back(fmt::format(
      "all changes after revision {} (entry {}; the log is known up to entry {}), so keys, rights "
      "and access control may have OLDER values: {}",
      meta.revision, meta.applied.index, remains.log.last.index,
      stopped ? "the next entry needs a damaged record" : remains.log.problem));
}

}  // namespace

Result<SurvivingState> recover_state(const fs::path& data_directory, const ByteSink& sink,
                                     const std::function<Status(const SurvivingState&)>& confirm) {
  const auto identity = owner_of(data_directory);
  if (!identity.ok()) return identity.error();
  const auto data = DataDirectory::lock(data_directory);
  if (!data.ok()) return data.error();
  if (const auto rescued = data->find_rescued_file()) return *rescued;
  SurvivingState found;
  found.name = identity->name;
  const auto founding = DataDirectory::read_founding(data->path());
  found.cluster = founding.ok() ? cluster_of(*identity, *founding) : identity->cluster;
  if (const auto unusable = data->why_unusable()) found.warning = unusable->message;
  const auto remains = read_remains(*data, *identity, found);
  if (!remains.ok()) return remains.error();

  Status written;
  const Status read = guard_faults([&] {
    complete_state(*remains, found);
    written = confirm(found);
    if (!written.ok()) return;
    const auto size = write_snapshot(*remains->state, found.last, sink);
    written = size.ok() ? sink(label_text(new_label(found.cluster))) : Status(size.error());
  });
  if (!read.ok()) return beyond_salvage(name_state_file(data->state(), read.error()));
  if (!written.ok()) return written.error();
  return found;
}

}  // namespace coord::service
