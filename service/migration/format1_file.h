// The layout of a format 1 state file, which is an LMDB file with these databases:
//
//   "t0" ... "t13"  the tables
//   "layers"        the remainders of long keys (service/store/layers.h)
//   "store"         records by name: "version"; "front of tN", before which the queue N is empty;
//                   "installed": term u64 and index u64, big-endian, of the last entry in the
//                   snapshot that this file was installed from
//
// Maps have one LMDB record per key. Queues are stored in blocks of records. A block's key is that
// of its first record, and its value is
//
//   values of all records | their keys | where each one's value and key end (2 * u32) | count (u32)
//
// with numbers in the machine's byte order.
//
// The keys table is a special case. Under scattered writes, new records were appended to queue 13,
// the journal (up to 128 MiB), and moved into the table later, in batches. If a key is in the
// journal, so is its latest write, so the journal takes precedence over the table. A journal record
// is one byte (1: deleted), key size u64, key, value.
//
// Everything here throws LmdbFailure or Damage if the file is unreadable.
#pragma once

#include <lmdb.h>

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/btree_map.h"
#include "raft/core/types.h"
#include "service/store/layers.h"

namespace coord::service::format1 {

inline constexpr int kReplacedTable = 3;
inline constexpr int kJournalTable = 13;
inline constexpr int kTables = 14;

// The file contains something that no coordd writes.
struct Damage {
  const char* where;
};
[[noreturn]] inline void damaged(const char* where) {
  throw Damage{where};
}

// A read transaction on a file without writers. Views into it are valid for its lifetime.
class File {
 public:
  explicit File(const std::filesystem::path& path);
  ~File();
  File(const File&) = delete;
  File& operator=(const File&) = delete;

  bool is_format1() const;
  raft::LogId installed() const;

  MDB_txn* txn() const { return txn_; }
  MDB_dbi database(const std::string& name) const;
  LayeredTable map(int table) const;
  // A record of the database "store"; empty if there is none.
  std::string_view property(std::string_view name) const;
  // Bounds-checks bytes that LMDB returned. LMDB trusts the sizes in the file, so a corrupt record
  // may extend past the end, where reading would crash. Throws Damage in that case.
  std::string_view checked(std::string_view bytes) const;

 private:
  void open();
  void close();

  const std::filesystem::path path_;
  MDB_env* env_ = nullptr;
  MDB_txn* txn_ = nullptr;
  std::uint64_t lmdb_bytes_ = 0;  // of the file's pages
  // The lowest address returned so far: an upper bound for the start of the mapping, which LMDB
  // does not expose.
  mutable std::uintptr_t lowest_ = UINTPTR_MAX;
};

// Iterates over a queue. Must be destroyed before its file.
class QueueCursor {
 public:
  // At the first record that is not less than `from`, nor before the queue's front.
  QueueCursor(const File& file, int queue, std::string_view from);
  ~QueueCursor() { mdb_cursor_close(cursor_); }
  QueueCursor(const QueueCursor&) = delete;
  QueueCursor& operator=(const QueueCursor&) = delete;

  // Moves forwards or backwards to the first record that is not less than `from`.
  void seek(std::string_view from);
  void next();
  bool valid() const { return record_ < count_; }
  std::string_view key() const { return part(keys_, 1, record_); }
  std::string_view value() const { return part(values_, 0, record_); }

 private:
  bool move(MDB_cursor_op op);
  // Parses the block at the LMDB cursor.
  void enter();
  std::uint32_t end(int kind, std::size_t records) const;
  std::string_view part(std::string_view all, int kind, std::size_t record) const;

  const File& file_;
  const std::string_view front_;
  MDB_cursor* cursor_ = nullptr;
  MDB_val block_key_{};
  MDB_val block_{};
  // The current block.
  std::string_view values_;
  std::string_view keys_;
  const char* ends_ = nullptr;
  std::size_t count_ = 0;
  std::size_t record_ = 0;
};

// The journal's latest record for each key; nothing if the key was deleted.
using JournaledKeys = absl::btree_map<std::string_view, std::optional<std::string_view>>;
JournaledKeys read_journaled_keys(const File& file);

}  // namespace coord::service::format1
