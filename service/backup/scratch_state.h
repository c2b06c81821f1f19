// A backup's state in a temporary directory, where it can be read and changed in bounded memory.
//
// One thread; blocks on the disk.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "service/backup/backup_file.h"

namespace coord::service {

class ScratchState final {
 public:
  // `directory` must be empty or missing; the caller removes it. Errors: as read_backup(), and
  // kStorageFull.
  static Result<std::unique_ptr<ScratchState>> load(const BackupSource& backup,
                                                    const std::filesystem::path& directory);
  ~ScratchState();
  ScratchState(const ScratchState&) = delete;
  ScratchState& operator=(const ScratchState&) = delete;

  const BackupSummary& summary() const;  // as loaded

  // These two throw DatabaseFailure (service/store/database.h).
  Tables& tables();
  // Moves the changes from memory to the disk, once there are enough. Call it between writes. It
  // ends all views and cursors.
  void spill();

  // Visits the keys with that prefix as of a revision, and returns it. Errors: kCompacted,
  // kFutureRevision, kInvalidArgument, kIo, and those of `visit`.
  struct Point {
    Revision revision;           // zero: the newest
    bool whole_deletes = false;  // as Read.wholeDeletes
  };
  using VisitKey = std::function<Status(std::string key, std::string value, LeaseId lease,
                                        milliseconds remaining)>;
  Result<Revision> for_each_key(std::string_view prefix, Point point, const VisitKey& visit);

  // Writes the tables as a backup. `position` must be that of their Meta record.
  Status save(raft::LogId position, const BackupLabel& label, const ByteSink& sink);

 private:
  struct Impl;
  explicit ScratchState(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service
