// An ordered, transactional database of tables: the subset of LMDB that the store needs. The store
// runs on LMDB (lmdb_database.h); tests and simulations use an in-memory double that loses what was
// not committed.
//
// A transaction is used by one thread at a time. Any number of readers and one writer may run
// concurrently. Failures (I/O errors, corruption that the database detects) are thrown as
// DatabaseFailure and caught at the store's entry points.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "service/state/tables.h"

namespace coord::service {

struct DatabaseFailure {
  Error error;
};

// Views and cursors are valid until the transaction is renewed, written to or destroyed. A value
// of Table::kValues also ends with the next get() of that table, or when its cursor moves.
class ReadTransaction {
 public:
  virtual ~ReadTransaction() = default;
  virtual std::optional<std::string_view> get(Table table, std::string_view key) const = 0;
  virtual std::unique_ptr<Cursor> seek(Table table, std::string_view from) const = 0;
  // Visits the keys from `from` on with the sizes of their values, until `visit` returns false. A
  // database that must read a value to show it overrides this: each snapshot begins with this pass.
  using VisitSize = std::function<bool(std::string_view key, std::size_t value_bytes)>;
  virtual void visit_sizes(Table table, std::string_view from, const VisitSize& visit) const {
    const auto at = seek(table, from);
    while (at->valid() && visit(at->key(), at->value().size())) at->next();
  }
  // For errors: the path of the file with that value of Table::kValues; empty: the database's own.
  virtual std::string file_of_value(std::string_view /*key*/) const { return {}; }
  // A small metadata record of the store, by name; empty if there is none.
  virtual std::string property(std::string_view name) const = 0;
  virtual std::vector<std::string> property_names() const = 0;
  // Moves to the newest commit. Until then the database cannot reuse the space of records that
  // were replaced after the transaction began.
  virtual void renew() = 0;
};

// Aborts if it is destroyed without a commit. Of a value that it returns from Table::kValues, only
// the last 8 bytes are right: they are its checksum, and the rest need not be read.
class WriteTransaction {
 public:
  virtual ~WriteTransaction() = default;
  virtual std::optional<std::string_view> get(Table table, std::string_view key) = 0;
  // Fastest for keys in ascending order, especially past the last key.
  virtual void put(Table table, std::string_view key, std::string_view value) = 0;
  virtual void erase(Table table, std::string_view key) = 0;
  // The first and the last record of a queue, or the last of kValues; nothing if it is empty.
  using Record = std::pair<std::string, std::string_view>;
  virtual std::optional<Record> first(Table table) = 0;
  virtual std::optional<Record> last(Table table) = 0;
  virtual std::string property(std::string_view name) = 0;
  virtual void set_property(std::string_view name, std::string_view value) = 0;
  // Durable when it returns. After kStorageFull, writes may keep failing so until every reader that
  // was open has been renewed or destroyed.
  virtual void commit() = 0;
};

class Database {
 public:
  struct Space {
    std::uint64_t file_bytes = 0;  // of all files
    std::uint64_t free_bytes = 0;  // inside them, and reusable by records of any size
    std::size_t page_bytes = 0;    // LMDB takes it from the machine that created the file
    bool awaits_readers = false;   // after a failed commit: see WriteTransaction::commit()
    std::uint64_t map_bytes = 0;   // the most that LMDB's file can have; 0: no limit
    std::uint64_t map_room = 0;    // of that, what is free or not yet used
  };
  // Free space in the file system.
  struct Room {
    std::uint64_t available = UINT64_MAX;
    std::uint64_t spare = UINT64_MAX;  // the part that temporary files may take
    bool pinned = false;  // a long reader holds the present files, so a copy would free nothing
  };
  enum class Reclaimed : std::uint8_t { kSome, kAll, kNeedsRoom };

  virtual ~Database() = default;
  virtual std::unique_ptr<ReadTransaction> read() = 0;
  virtual std::unique_ptr<WriteTransaction> write() = 0;
  virtual Space space() = 0;
  // Fails if a file is missing, shorter or older than it must be: see raft::check_file_in_use(). It
  // counts as a writer.
  [[nodiscard]] virtual Status check_files() { return {}; }
  // Verifies what the records' checksums do not cover. It counts as a reader.
  virtual void check_structure() {}
  // Atomically replaces the database in that directory with this one, which stays open. A crash
  // leaves one of the two intact.
  [[nodiscard]] virtual Status move_to(const std::filesystem::path& directory) = 0;

  // Any thread.
  virtual void set_room(Room /*room*/) {}
  // One short step of giving unused space back to the file system. It counts as a writer, and
  // changes no record. A step that fails with kStorageFull can be retried.
  virtual Reclaimed reclaim() { return Reclaimed::kAll; }
};

// A read transaction that keeps its database open.
struct PinnedState {
  std::shared_ptr<Database> database;
  std::shared_ptr<ReadTransaction> transaction;  // last, to be destroyed first
};

// Opens or creates the database in that directory. Errors: kCorrupt, kUnsupported (written by
// another version), kStorageFull, kIo.
using OpenDatabase =
    std::function<Result<std::unique_ptr<Database>>(const std::filesystem::path& directory)>;

}  // namespace coord::service
