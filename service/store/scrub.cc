#include "service/store/scrub.h"

#include <string>

#include "service/store/stored_tables.h"

namespace coord::service {

namespace {

constexpr std::uint64_t kPollEvery = 4096;

Error damaged(Table table, const char* how) {
  return make_error(ErrorCode::kCorrupt, "table {} is damaged: {}", static_cast<int>(table), how);
}

// Returns false if it was stopped early.
Result<bool> scrub_table(const ReadTransaction& read, Table table,
                         const std::function<bool()>& keep_going) {
  const StoredTables tables(read);
  const TableSum expected = tables.sum(table);
  TableSum found;
  std::string last;
  // All records, including those before a queue's front that have not been removed yet.
  for (VerifiedCursor cursor(read.seek(table, {}), table); cursor.valid(); cursor.next()) {
    const std::string_view key = cursor.key();
    if (found.records > 0 && key <= last) return damaged(table, "its keys are not in order");
    // Branch pages may be corrupt even though iteration reaches the record.
    const auto value = read.get(table, key);
    if (!value || value->data() != cursor.stored().data()) {
      return damaged(table, "a record is not found by its key");
    }
    found.add(cursor.stored());
    last = key;
    if (found.records % kPollEvery == 0 && !keep_going()) return false;
  }
  if (found != expected) return damaged(table, "records are missing or duplicated");
  return true;
}

}  // namespace

Status scrub(Database& database, const std::function<bool()>& keep_going) {
  try {
    for (std::size_t i = 0; i < kTableCount; ++i) {
      // One transaction per table, because an open one keeps freed space from being reused.
      const auto completed = scrub_table(*database.read(), static_cast<Table>(i), keep_going);
      if (!completed.ok()) return completed.error();
      if (!*completed) return Status::success();
    }
    return Status::success();
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

}  // namespace coord::service
