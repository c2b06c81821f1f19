// Checksummed tables on top of the database, which has no checksums itself. Each value is followed
// by a checksum, which is verified whenever the record is read or copied. Each table also has a
// record count and a sum of its checksums, so that scrub() detects missing records too.
//
// A queue's front hides the records before it. They are removed later, in batches.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/result.h"
#include "raft/core/types.h"
#include "service/store/database.h"

namespace coord::service {

inline constexpr std::array kQueues = {Table::kChanges, Table::kDeletes, Table::kReleased};
// The tables whose new records all lie past their end.
inline constexpr std::array kAppended = {Table::kChanges, Table::kDeletes, Table::kReleased,
                                         Table::kValues};

// Properties have a checksum too. An empty property was never written.
std::string read_property(const std::string& stored, std::string_view name);
void write_property(WriteTransaction& write, std::string_view name, std::string value);

// Totals over all records of a table.
struct TableSum {
  std::uint64_t records = 0;
  std::uint64_t checksums = 0;

  // `stored`: a value as the database has it, with its checksum.
  void add(std::string_view stored);
  void remove(std::string_view stored);

  friend bool operator==(const TableSum&, const TableSum&) = default;
};

// The log position of the state in the database.
struct StoredPosition {
  raft::LogId complete;   // the database holds everything up to this entry
  raft::LogId copying;    // if not zero, the journal up to this entry is being copied in
  raft::LogId installed;  // the last entry of the snapshot it was installed from; zero: none

  friend bool operator==(const StoredPosition&, const StoredPosition&) = default;
};
StoredPosition position_in(const ReadTransaction& read);

// Iterates over a table in the database and verifies each record's checksum.
class VerifiedCursor final : public Cursor {
 public:
  VerifiedCursor(const ReadTransaction& read, Table table, std::string_view from)
      : read_(read), cursor_(read.seek(table, from)), table_(table) {
    verify();
  }
  bool valid() const override { return cursor_->valid(); }
  std::string_view key() const override { return cursor_->key(); }
  std::string_view value() const override { return value_; }
  void next() override {
    cursor_->next();
    verify();
  }
  // The value with its checksum.
  std::string_view stored() const { return cursor_->value(); }
  // Branch pages may be corrupt even though iteration reaches the record.
  bool is_found_by_key() const;

 private:
  void verify();

  const ReadTransaction& read_;
  const std::unique_ptr<Cursor> cursor_;
  const Table table_;
  std::string_view value_;
};

// Read-only tables over a borrowed transaction. Corruption is thrown as DatabaseFailure (kCorrupt).
// Writing to them is a bug.
class StoredTables final : public Tables {
 public:
  explicit StoredTables(const ReadTransaction& read) : read_(read) { renewed(); }

  std::optional<std::string_view> get(Table table, std::string_view key) const override;
  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override;
  std::string_view front(Table queue) const { return fronts_[static_cast<std::size_t>(queue)]; }
  TableSum sum(Table table) const;
  // The recorded last key of one of kAppended.
  std::string end(Table table) const;
  // As ReadTransaction::visit_sizes, for the whole table. Verifies nothing.
  void visit_sizes(Table table, const ReadTransaction::VisitSize& visit) const;

  // Call after the transaction was renewed.
  void renewed();

  void put(Table, std::string_view, std::string_view) override;
  void erase(Table, std::string_view) override;
  void append(Table, std::string_view, std::string_view) override;
  void erase_before(Table, std::string_view) override;

 private:
  const ReadTransaction& read_;
  std::array<std::string, kTableCount> fronts_;
};

// Writes to the stored tables within one transaction. Repeating the same writes is idempotent.
class StoredTablesWriter {
 public:
  explicit StoredTablesWriter(WriteTransaction& write) : write_(write) {}

  // Not for Table::kValues.
  std::optional<std::string_view> get(Table table, std::string_view key);
  void put(Table table, std::string_view key, std::string_view value);
  void erase(Table table, std::string_view key);
  // Removes up to `records_max` records before the queue's front, and returns how many. A result
  // below `records_max` means that none remain.
  std::size_t erase_before(Table queue, std::string_view front, std::size_t records_max);
  void set_front(Table queue, std::string_view front);
  // If the state is complete, also records where each of kAppended ends.
  void set_position(const StoredPosition& position);
  // Removes up to `records_max` records past that recorded end, and returns how many.
  std::size_t erase_past_end(Table table, std::size_t records_max);
  // Also stores the sums of the tables that were written to.
  void commit();

 private:
  TableSum& sum(Table table);

  WriteTransaction& write_;
  std::array<std::optional<TableSum>, kTableCount> sums_;
  std::string buffer_;
};

}  // namespace coord::service
