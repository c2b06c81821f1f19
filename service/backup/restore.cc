#include "service/backup/restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <optional>
#include <queue>
#include <system_error>
#include <utility>

#include "raft/base/hash.h"
#include "raft/node/durable_log.h"
#include "raft/storage/files.h"
#include "raft/storage/posix_file_system.h"
#include "service/backup/built_tables.h"
#include "service/directory/anchor.h"
#include "service/directory/data_directory.h"
#include "service/directory/member_files.h"
#include "service/directory/random.h"
#include "service/state/access/accounts.h"
#include "service/state/access/tokens.h"
#include "service/state/lease_time.h"
#include "service/state/records.h"
#include "service/state/restored.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/snapshot.h"

namespace coord::service {

namespace fs = std::filesystem;

namespace {

// The root of a new file system already has this directory.
constexpr const char* kLostAndFound = "lost+found";

Status check_empty(const fs::path& directory) {
  std::error_code error;
  if (!fs::exists(directory, error) && !error) return Status::success();
  for (fs::directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    if (entry->path().filename() == kLostAndFound) continue;
    return make_error(
        ErrorCode::kInUse,
        "{} is not empty ({} is there): a backup is restored into a new data directory",
        directory.string(), entry->path().filename().string());
  }
  if (error) {
    return make_error(ErrorCode::kIo, "cannot list {}: {}", directory.string(), error.message());
  }
  return Status::success();
}

// Deterministic, so that all members compute the same id. A single member gets a random id: it need
// not agree with anyone, and a later restore in its place must not be mistaken for it.
ClusterId new_cluster(const BackupLabel& label, const RestoreOptions& options) {
  if (options.initial_cluster.size() == 1) return random_id<ClusterId>();
  // The level keeps out a member that an older coordctl restored, whose state would differ.
  std::string canonical = fmt::format("{:016x} {:016x} {} {} ", label.cluster.value(), label.id,
                                      options.attempt, kRestoreLevel);
  for (const auto& [name, address] : options.initial_cluster)
    canonical += name + "=" + address + ",";
  return ClusterId(std::max<std::uint64_t>(hash64(canonical), 1));  // zero means none
}

Identity identity_of(const BackupLabel& label, const RestoreOptions& options) {
  Identity identity{.cluster = new_cluster(label, options),
                    .member = {},
                    .name = options.name,
                    .incarnation = random_id<Incarnation>()};
  std::uint64_t id = 0;
  for (const auto& [name, address] : options.initial_cluster) {
    identity.add_initial(MemberId(++id), name, address);
    if (name == options.name) identity.member = MemberId(id);
  }
  return identity;
}

// The revision or sequential number until the cluster starts. One that the clock has set must not
// move ahead of the clock, or a later restore would start below it.
std::uint64_t provisional_number(std::uint64_t last, std::uint64_t attempt) {
  const std::uint64_t skipped = last + attempt * kRevisionsSkipped;
  return skipped <= (kAttemptsMax + 1) * kRevisionsSkipped ? skipped : last + 1;
}

Meta meta_of_new_cluster(Meta meta, std::uint64_t attempt, bool continues) {
  meta.epoch += attempt;
  if (continues) return meta;
  meta.level = std::max(meta.level, kRestoreLevel);
  meta.revision = Revision(provisional_number(meta.revision.value(), attempt));
  meta.compacted = meta.revision;
  meta.last_sequential = provisional_number(meta.last_sequential, attempt);
  // The history is dropped, so reads by time can go back no further than this.
  if (meta.raised_ms != 0) meta.raised_ms = std::max<std::uint64_t>(meta.time_ms, 1);
  return meta;
}

// Converts the backup's records into the state of the new cluster.
class NewState {
 public:
  NewState(const BackupSource& backup, StateBuilder& builder, std::uint64_t attempt)
      : backup_(backup), builder_(builder), attempt_(attempt) {}

  void take(Table table, std::string_view key, std::string_view value) {
    // Such a state never ran, so it has nothing of an old cluster.
    if (continues_ && table != Table::kMeta) return builder_.put(table, key, value);
    switch (table) {
      case Table::kMeta:
        return take_meta(key, value);
      case Table::kKeys:
        // Tombstones belong to the history.
        if (read_record<KeyRecord>(table, key, value).deleted) return;
        break;
      case Table::kReleased:
        released_.push(change_id(value));
        return;
      case Table::kValues:
        if (released_.empty() || released_.top() != change_id(key)) break;
        released_.pop();
        return;
      case Table::kTombstones:
      case Table::kChanges:
      case Table::kDeletes:
      case Table::kMembers:
      case Table::kRemoved:
        return;
      case Table::kAuth:
        // Access control has been on since any salvage. Table::kMeta precedes this one.
        if (key == kEnabledKey || key == kDisabledKey) builder_.erase(Table::kMeta, kAdminLostKey);
        // In a new cluster without access control, first-admin applies again.
        if (key.starts_with(kTokenRecordPrefix) || key == kDisabledKey) return;
        break;
      case Table::kLeases:
        return take_lease(key, value);
      case Table::kLeaseKeys:
      case Table::kLocks:
      case Table::kNodes:
      case Table::kSessions:
        break;
    }
    builder_.put(table, key, value);
  }

 private:
  // The locks that the lease was granted after the backup are lost.
  void take_lease(std::string_view key, std::string_view value) {
    auto lease = read_record<LeaseRecord>(Table::kLeases, key, value);
    lease.lost_at.reset();
    // A client that attached again would not notice that its later writes are gone. A state that
    // never ran, such as an imported tree, has no later writes.
    if (!backup_level_) lease.password_hash.clear();
    std::string record;
    encode(lease, record);
    builder_.put(Table::kLeases, key, record);
  }

  void take_meta(std::string_view key, std::string_view value) {
    std::string record;
    if (key == kRestoredKey) {
      // The backup is an imported tree, or of a restored member that never started.
      if (RestoredRecord earlier; decode(value, earlier)) backup_level_ = earlier.level;
      continues_ = continues_revisions(backup_, value);
      return;
    }
    if (key == kMetaKey) {
      if (!continues_ && backup_.import.jump == false) throw DatabaseFailure{cannot_continue()};
      const Meta meta = read_record<Meta>(Table::kMeta, key, value);
      saved_at_ = {.wall_ms = meta.time_ms, .clock_ms = meta.clock_ms};
      encode(RestoredRecord{.level = backup_level_.value_or(meta.level),
                            .skip = continues_ ? 0 : attempt_ * kRevisionsSkipped},
             record);
      builder_.put(Table::kMeta, kRestoredKey, record);
      encode(meta_of_new_cluster(meta, attempt_, continues_), record);
    } else if (key == kLeaseTimeKey) {
      // The old cluster may have acknowledged renewals after the backup, so every TTL starts again.
      encode(LeaseTime::starting_at(saved_at_), record);
    } else if (MembersRecord members; key == kMembersKey && decode(value, members)) {
      encode(MembersRecord{members.at.next()}, record);  // the members have changed
    } else if (key == kConfigurationKey || key == kAlarmsKey || key == kBackupKey) {
      return;  // all are about the old cluster
    } else {
      record = value;
    }
    builder_.put(Table::kMeta, key, record);
  }

  const BackupSource& backup_;
  StateBuilder& builder_;
  const std::uint64_t attempt_;
  bool continues_ = false;
  LeaseTime::Reading saved_at_;
  std::optional<std::uint16_t> backup_level_;  // set if the backup's state never ran
  // The large values that only the history refers to. They follow in ascending order.
  std::priority_queue<ChangeId, std::vector<ChangeId>, std::greater<>> released_;
};

Result<BackupSummary> import_state(const BackupSource& backup, std::uint64_t attempt,
                                   StateBuilder& builder) {
  BuiltTables tables(builder);
  auto summary = read_import(backup, &tables);
  if (!summary.ok()) return summary;
  if (Status lossless = check_losses(backup, *summary); !lossless.ok()) return lossless.error();
  const bool continues = summary->continues;
  const Meta meta =
      read_record<Meta>(Table::kMeta, kMetaKey, tables.get(Table::kMeta, kMetaKey).value());
  std::string record;
  encode(meta_of_new_cluster(meta, attempt, continues), record);
  builder.put(Table::kMeta, kMetaKey, record);
  // As at level 1, the changes have no times. The first command starts the clocks and the digest.
  encode(RestoredRecord{.level = 1, .skip = continues ? 0 : attempt * kRevisionsSkipped}, record);
  builder.put(Table::kMeta, kRestoredKey, record);
  return summary;
}

Result<BackupSummary> build_state(const BackupSource& backup, std::uint64_t attempt,
                                  const fs::path& directory, const OpenDatabase& open) {
  const bool imports = backup.import.read != nullptr;
  auto builder = StateBuilder::begin(imports ? open_draft : open, directory);
  if (!builder.ok()) return builder.error();
  try {
    NewState state(backup, **builder, attempt);
    const auto read = imports ? import_state(backup, attempt, **builder)
                              : read_backup(backup, std::bind_front(&NewState::take, &state));
    if (!read.ok()) return read.error();
    if (read->epoch + attempt > limits::kEpochMax ||
        read->revision.value() + attempt * kRevisionsSkipped >= limits::kRevisionMax) {
      return make_error(ErrorCode::kUnsupported, "{} was restored too often: its epoch is {}",
                        backup.name, read->epoch);
    }
    auto database = (*builder)->finish(read->position, read->position);
    if (!database.ok()) return database.error();
    if (Status synced = imports ? sync_draft(directory) : Status(); !synced.ok())
      return synced.error();
    return *read;
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

// Without a log that starts after it, a lost state would be taken for that of a new member.
Status begin_log(const fs::path& directory, const Identity& identity, raft::LogId position) {
  raft::PosixFileSystem files;
  const auto log = raft::Log::open(files, {.directory = directory,
                                           .cluster = identity.cluster,
                                           .member = identity.member,
                                           .prepare_in_background = false});
  if (!log.ok()) return log.error();
  const auto reset = raft::restore(**log, position, {}, position);
  return reset.ok() ? Status() : Status(reset.error());
}

}  // namespace

Result<BackupSummary> restore_state(const BackupSource& backup, std::uint64_t attempt,
                                    const fs::path& state_directory, const OpenDatabase& open) {
  auto summary = build_state(backup, attempt, state_directory, open);
  if (!summary.ok()) return summary;
  if (Status synced = sync_directory(state_directory); !synced.ok()) return synced.error();
  return summary;
}

Result<RestoreResult> restore_member(const BackupSource& backup, const RestoreOptions& given) {
  std::error_code error;
  RestoreOptions options = given;
  options.data_directory = fs::absolute(given.data_directory, error);
  if (!options.initial_cluster.contains(options.name)) {
    return make_error(ErrorCode::kInvalidArgument, "the member list does not contain {}",
                      options.name);
  }
  if (options.attempt == 0 || options.attempt > kAttemptsMax) {
    return make_error(ErrorCode::kInvalidArgument, "the attempt number must be from 1 to {}",
                      kAttemptsMax);
  }
  if (Status empty = check_empty(options.data_directory); !empty.ok()) return empty.error();
  const bool created = fs::create_directories(options.data_directory, error);
  if (error) {
    return make_error(ErrorCode::kIo, "cannot create {}: {}", options.data_directory.string(),
                      error.message());
  }
  const auto anchor = Anchor::open(options.data_directory);
  if (!anchor) return anchor.error();
  const auto shown = [](Error failure) {
    failure.message = with_given_paths(failure.message);
    return failure;
  };
  const fs::path state = anchor->path() / "state";
  // Claims the directory, so that a failure cannot remove the state of a concurrent restore.
  if (!fs::create_directory(state, error) && !error) {
    return make_error(ErrorCode::kInUse, "another restore is writing {}",
                      options.data_directory.string());
  }
  make_private(created ? anchor->path() : state);  // a failure leaves an existing one as it was
  auto summary = restore_state(backup, options.attempt, state, open_state);
  if (!anchor->is_in_place()) {
    summary = make_error(ErrorCode::kIo,
                         "{} was moved or mounted over during the restore: check that the right "
                         "directory is in place, and restore again",
                         options.data_directory.string());
  }
  const auto undo = [&](const Error& failure) {
    for (const char* name : {"log", "state"}) fs::remove_all(anchor->path() / name, error);
    if (created && anchor->is_in_place()) fs::remove(options.data_directory, error);
    return shown(failure);
  };
  if (!summary.ok()) return undo(summary.error());
  const Identity identity = identity_of(summary->label, options);
  const Status begun = begin_log(anchor->path() / "log", identity, summary->position);
  if (!begun.ok()) return undo(begun.error());
  make_private(anchor->path());
  for (const fs::path& directory : {anchor->path(), options.data_directory.parent_path()}) {
    if (Status synced = sync_directory(directory); !synced.ok()) return shown(synced.error());
  }
  // Written last, because coordd refuses a directory that has no identity.
  Status written = replace_file(anchor->path() / "identity", to_text(identity, summary->level));
  if (!written.ok()) return shown(written.error());
  return RestoreResult{
      .cluster = identity.cluster,
      .member = identity.member,
      .epoch = summary->epoch + options.attempt,
      .revision = summary->continues
                      ? summary->revision
                      : Revision(provisional_number(summary->revision.value(), options.attempt)),
      .keys = summary->keys,
      .continues = summary->continues,
      .is_import = summary->label.cluster.is_zero()};
}

}  // namespace coord::service
