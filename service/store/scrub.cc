#include "service/store/scrub.h"

#include <algorithm>

namespace coord::service {

namespace {

// A record counts as this many bytes beyond its size: verifying them would take as long.
constexpr std::uint64_t kScrubRecordBytes = 4096;
constexpr std::int64_t kScrubStepBytesMax = std::int64_t{16} << 20;

[[noreturn]] void table_is_damaged(Table table, const char* how) {
  throw DatabaseFailure{
      make_error(ErrorCode::kCorrupt, "table {} is damaged: {}", static_cast<int>(table), how)};
}

double scrub_pass_bytes(Database::Space space, const StoredTables& tables) {
  std::uint64_t total = space.file_bytes - space.free_bytes;
  for (std::size_t i = 0; i < kTableCount; ++i) {
    total += kScrubRecordBytes * tables.sum(static_cast<Table>(i)).records;
  }
  return static_cast<double>(total);
}

// A small database is in the page cache, and is read every few seconds. A large one must be read
// from the disk, so the rate falls as the size grows, until a pass takes the longest time allowed.
std::int64_t scrub_bytes_per_second(Database::Space space, const StoredTables& tables,
                                    std::uint64_t pass_seconds_max) {
  constexpr double kSmallPassSeconds = 5;
  const double bytes = scrub_pass_bytes(space, tables);
  const double scale = std::max(1.0, bytes / kScrubFirstBytes);
  const double pass_seconds =
      std::min(kSmallPassSeconds * scale * scale, static_cast<double>(pass_seconds_max));
  return std::min(kScrubStepBytesMax, static_cast<std::int64_t>(bytes / pass_seconds) + 1);
}

}  // namespace

Status scrub(Database& database, const std::function<bool()>& keep_going,
             const std::function<void(double)>& progress) {
  try {
    database.check_structure();
    const double total =
        progress ? scrub_pass_bytes(database.space(), StoredTables(*database.read())) : 0;
    double done = 0;
    for (Scrub pass; pass.table_ < kTableCount; ++pass.table_) {
      // One transaction per table, because an open one keeps freed space from being reused. The
      // large values may take minutes, so they are counted first, and then read in several.
      const auto read = database.read();
      const bool is_values = static_cast<Table>(pass.table_) == Table::kValues;
      if (is_values) {
        std::uint64_t records = 0;
        read->visit_sizes(Table::kValues, {},
                          [&](std::string_view, std::size_t) { return ++records > 0; });
        if (records != StoredTables(*read).sum(Table::kValues).records) {
          table_is_damaged(Table::kValues, "records are missing or duplicated");
        }
      }
      for (bool at_end = false; !at_end;) {
        if (!keep_going()) return {};
        if (is_values) read->renew();
        pass.credit_ = kScrubStepBytesMax;
        at_end = pass.continue_table(*read);
        done += static_cast<double>(kScrubStepBytesMax - pass.credit_);
        if (done < total) progress(done / total);
      }
    }
    return {};
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

Result<bool> Scrub::step(Database& database, std::uint64_t pass_seconds_max) {
  try {
    const auto read = database.read();
    credit_ = std::min<std::int64_t>(credit_, 0) +
              scrub_bytes_per_second(database.space(), StoredTables(*read), pass_seconds_max);
    bool completed = false;
    while (!completed && credit_ > 0 && continue_table(*read)) {
      completed = table_ + 1 == kTableCount;
      if (completed) database.check_structure();
      table_ = (table_ + 1) % kTableCount;
    }
    return completed;
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

bool Scrub::continue_table(const ReadTransaction& read) {
  const auto table = static_cast<Table>(table_);
  const TableSum sum = StoredTables(read).sum(table);
  if (last_.empty()) {
    expected_ = sum;
    found_ = {};
  }
  if (expected_ != sum) expected_.reset();
  // All records, including those before a queue's front that have not been removed yet.
  for (VerifiedCursor at(read, table, last_.empty() ? last_ : last_ + '\0'); at.valid();
       at.next()) {
    if (at.key() <= last_) table_is_damaged(table, "its keys are not in order");
    if (!at.is_found_by_key()) table_is_damaged(table, "a record is not found by its key");
    found_.add(at.stored());
    last_ = at.key();
    credit_ -= static_cast<std::int64_t>(kScrubRecordBytes + last_.size() + at.stored().size());
    if (credit_ <= 0) return false;
  }
  if (expected_ && found_ != *expected_) {
    table_is_damaged(table, "records are missing or duplicated");
  }
  last_.clear();
  return true;
}

}  // namespace coord::service
