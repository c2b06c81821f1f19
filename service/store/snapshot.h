// Snapshots: writing a whole state to one file, for a lagging member or a backup, and building a
// database from such records.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>

#include "raft/base/result.h"
#include "raft/storage/file_system.h"
#include "service/store/database.h"
#include "service/store/record_file.h"
#include "service/store/stored_tables.h"

namespace coord::service {

// Writes what the transaction sees into a new file, verifying each record. Returns the file's size.
// `written` is a RecordFileWriter::Written, which can throttle the writing.
Result<std::uint64_t> write_snapshot(const ReadTransaction& read, raft::FileSystem& files,
                                     const std::filesystem::path& path,
                                     std::function<Status(std::uint64_t)> written);

// As above, to a stream, for any tables, whose state is as of `position`.
Result<std::uint64_t> write_snapshot(const Tables& tables, raft::LogId position, ByteSink sink);

// Bulk-loads a new database in its own directory.
class StateBuilder {
 public:
  static Result<std::unique_ptr<StateBuilder>> begin(const OpenDatabase& open,
                                                     const std::filesystem::path& directory);

  // Fastest table by table and in key order. Throws DatabaseFailure.
  void put(Table table, std::string_view key, std::string_view value);
  // Commits the state as complete as of `position`. `installed`: see StoredPosition.
  Result<std::unique_ptr<Database>> finish(raft::LogId position, raft::LogId installed);

 private:
  explicit StateBuilder(std::unique_ptr<Database> database) : database_(std::move(database)) {}
  void begin_transaction();

  std::unique_ptr<Database> database_;
  std::unique_ptr<WriteTransaction> transaction_;
  std::unique_ptr<StoredTablesWriter> writer_;
  std::size_t bytes_ = 0;
};

// Builds a database from a snapshot file. Errors: kCorrupt, kUnsupported, kStorageFull, kIo.
Result<std::unique_ptr<Database>> load_snapshot(raft::FileSystem& files,
                                                const std::filesystem::path& file,
                                                const OpenDatabase& open,
                                                const std::filesystem::path& directory);

}  // namespace coord::service
