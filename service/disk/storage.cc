#include "service/disk/storage.h"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <fstream>
#include <functional>
#include <future>
#include <system_error>
#include <thread>
#include <utility>
#include "raft/base/limits.h"
#include "service/backup/stopped_state.h"
#include "service/directory/data_directory.h"
#include "service/migration/format1.h"
#include "service/state/records.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/scrub.h"
#include "service/store/snapshot.h"

namespace coord::service {

namespace {

// A failure to write the new database. A separate type, so that the reader of the old file does not
// catch it as its own.
struct CannotWrite {
  Error error;
};

// Builds a database from the records of a file of format 1.
Result<std::unique_ptr<Database>> build_from_format1(const std::filesystem::path& file,
                                                     const std::filesystem::path& directory) {
  auto builder = StateBuilder::begin(open_state, directory);
  if (!builder.ok()) return builder.error();
  Meta meta;
  const PutRecord put = [&](Table table, std::string_view key, std::string_view value) {
    if (table == Table::kMeta && key == kMetaKey) meta = read_record<Meta>(table, key, value);
    try {
      (*builder)->put(table, key, value);
    } catch (const DatabaseFailure& failure) {
      throw CannotWrite{failure.error};
    }
  };
  try {
    const auto state = read_format1(file, put);
    if (!state.ok()) return state.error();
    return (*builder)->finish(meta.applied, state->installed);
  } catch (const CannotWrite& failure) {
    return failure.error;
  }
}

// Fails unless the log continues the state that has that position.
using MatchLog = std::function<Status(raft::LogId applied, raft::LogId installed)>;

constexpr const char* kMigrating = "migrating";

// Converts a state of format 1. Atomic: a crash leaves either the old state or the new one.
Status migrate_state(const std::filesystem::path& directory, const MatchLog& match_log) {
  const std::filesystem::path building = directory / kMigrating;
  std::error_code error;
  std::filesystem::remove_all(building, error);  // of a migration that was interrupted
  const auto database = build_from_format1(directory / kDataFile, building);
  Status status;
  if (database.ok()) {
    const StoredPosition position = position_in(*(*database)->read());
    status = match_log(position.complete, position.installed);
  } else {
    status = make_error(database.error().code, "cannot convert the state in {} to this version: {}",
                        directory.string(), database.error().message);
  }
  if (status.ok()) status = (*database)->move_to(directory);
  std::filesystem::remove_all(building, error);
  if (status.ok()) std::filesystem::remove(directory / "lock", error);  // of format 1
  return status;
}

Status check_state(const std::filesystem::path& directory, std::uint64_t scrub_bytes_max,
                   const MatchLog& match_log) {
  const auto state = open_stopped_state(directory);
  if (!state.ok()) return state.error();
  auto logged = std::chrono::steady_clock::now();
  const auto progress = [&](std::string_view step, double done) {
    const auto now = std::chrono::steady_clock::now();
    if (now - logged < seconds(2)) return;
    logged = now;
    spdlog::info("checking the state: {} {:.0f}%", step, 100 * done);
  };
  if (Status intact = (*state)->check(scrub_bytes_max, progress); !intact.ok()) return intact;
  return match_log((*state)->applied(), (*state)->installed());
}

// A missing database looks like a new one, except for the files that are created after it.
Status check_data_file_exists(const MemberStorage& parts) {
  const bool has_log = parts.log->disk_bytes() > 0;
  const std::filesystem::path file = parts.state_directory / kDataFile;
  std::error_code error;
  if (std::filesystem::file_size(file, error) > 0 && !error) return {};
  const auto names = raft::list_if_exists(*parts.state_files, parts.state_directory);
  if (!names.ok()) return names.error();
  const auto is_later = [&](const std::string& name) {
    return name.ends_with(".values") || (name == kLockFile && !has_log);
  };
  if (parts.log->recovered().first_index <= Index(1) && std::ranges::none_of(*names, is_later))
    return {};
  return make_error(ErrorCode::kCorrupt, "{} is missing or empty", file.string());
}

}  // namespace

Status open_storage(rpc::Loop& loop, ClusterId cluster, MemberId self,
                    std::function<void(const Error&)> die, MemberStorage& parts) {
  const auto disk = read_disk_usage(parts.data_directory);
  parts.shares = disk_budget(disk.ok() ? disk->total : 0);
  parts.files = std::make_unique<LogFiles>(loop);
  parts.state_files = std::make_unique<raft::PosixFileSystem>();
  parts.open_state = open_state;
  if (const std::size_t bytes = fitting_map_bytes(); bytes < kMapBytes) {
    if (disk.ok() && bytes < disk->total) parts.shares = disk_budget(bytes);
    spdlog::warn("{} can grow to only {} MiB: the kernel or ulimit -v limits the address space",
                 kDataFile, bytes / limits::kMiB);
  }
  // Open the log and the state in parallel, to shorten startup.
  auto opening = std::async([&] {
    return raft::Log::open(
        parts.files->file_system(),
        {.directory = parts.log_directory,
         .cluster = cluster,
         .member = self,
         .segment_bytes = parts.shares.segment_bytes,
         .wait_for_space = [files = parts.files.get()] { return files->wait_for_space(); },
         .defer_repair = true});
  });
  // No file changes before this has passed, so putting the right file back undoes a mistake.
  const MatchLog match_log = [&](raft::LogId applied, raft::LogId installed) -> Status {
    auto log = opening.get();
    if (!log) return log.error();
    parts.log = std::move(*log);
    if (Status exists = check_data_file_exists(parts); !exists.ok()) return exists;
    auto restored = raft::restore(*parts.log, applied, {}, installed);
    if (!restored) {
      return make_error(restored.error().code, "{} does not match {}: {}",
                        (parts.state_directory / kDataFile).string(), parts.log_directory.string(),
                        restored.error().message);
    }
    parts.restored = std::move(*restored);
    return parts.log->repair();
  };
  std::error_code ignored;
  const std::filesystem::path suspect = parts.data_directory / kSuspectMarker;
  const std::uint64_t scrub_bytes_max =
      std::filesystem::exists(suspect, ignored) ? UINT64_MAX : kScrubFirstBytes;
  if (scrub_bytes_max == UINT64_MAX) {
    spdlog::info("checking the whole state first, because the last run crashed or found damage");
  }
  Status matches = is_format1(parts.state_directory / kDataFile)
                       ? migrate_state(parts.state_directory, match_log)
                       : check_state(parts.state_directory, scrub_bytes_max, match_log);
  if (!matches.ok()) {
    // The log's error comes first: it may say that the files are another member's.
    if (!opening.valid()) return matches;
    const auto log = opening.get();
    return log.ok() ? matches.error() : log.error();
  }
  std::filesystem::remove(suspect, ignored);
  std::filesystem::remove_all(parts.state_directory / kMigrating, ignored);
  auto store = Store::open(
      {.directory = parts.state_directory,
       .open = open_state,
       .checkpoint_bytes = parts.shares.checkpoint_bytes,
       .is_checked = true},
      *parts.state_files, [&loop](std::function<void()> work) { loop.post(std::move(work)); },
      [suspect, die = std::move(die)](const Error& error) {
        // Not synced, because a broken disk may hang.
        if (error.code == ErrorCode::kCorrupt) std::ofstream(suspect).close();
        die(error);
      });
  if (!store) return store.error();
  parts.store = std::move(*store);
  return Status::success();
}

LogFiles::LogFiles(rpc::Loop& loop)
    : background_(raft::BackgroundWrite::open()), file_system_(background_.get()) {
  if (!background_) return;
  finished_.emplace(loop.io(), background_->descriptor());
  listen();
}

LogFiles::~LogFiles() {
  if (finished_) finished_->release();
}

bool LogFiles::wait_for_space() {
  constexpr milliseconds kPause{50};
  ++waits_;
  if (may_wait_) std::this_thread::sleep_for(kPause);
  return may_wait_;
}

void LogFiles::listen() {
  finished_->async_wait(asio::posix::stream_descriptor::wait_read,
                        [this](const asio::error_code& error) {
                          if (error) return;  // `this` was destroyed
                          background_->report();
                          listen();
                        });
}

}  // namespace coord::service
