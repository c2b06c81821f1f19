#include "service/store/stored_tables.h"

#include <algorithm>
#include <cstring>
#include <string>

#include "raft/base/check.h"
#include "raft/base/hash.h"

namespace coord::service {

namespace {

constexpr std::size_t kChecksumBytes = sizeof(std::uint64_t);
constexpr std::string_view kPositionName = "position";

// Covers table and key, so that a misplaced record counts as corrupt too.
std::uint64_t checksum_of(Table table, std::string_view key, std::string_view value) {
  return hash64(value, hash64(key, static_cast<std::uint64_t>(table)));
}

// Returns zero if the value is too short to have a checksum.
std::uint64_t stored_checksum(std::string_view stored) {
  std::uint64_t checksum = 0;
  if (stored.size() >= kChecksumBytes) {
    std::memcpy(&checksum, stored.data() + stored.size() - kChecksumBytes, kChecksumBytes);
  }
  return checksum;
}

std::string_view verified(Table table, std::string_view key, std::string_view stored,
                          const ReadTransaction* read = nullptr) {
  if (stored.size() >= kChecksumBytes) {
    const std::string_view value = stored.substr(0, stored.size() - kChecksumBytes);
    if (checksum_of(table, key, value) == stored_checksum(stored)) return value;
  }
  const std::string file =
      table == Table::kValues && read != nullptr ? read->file_of_value(key) : "";
  throw DatabaseFailure{
      file.empty() ? make_error(ErrorCode::kCorrupt, "checksum mismatch in a record of table {}",
                                static_cast<int>(table))
                   : make_error(ErrorCode::kCorrupt, "{}: checksum mismatch in a value", file)};
}

std::string front_name(Table queue) {
  return fmt::format("front of t{}", static_cast<int>(queue));
}
std::string end_name(Table queue) {
  return fmt::format("end of t{}", static_cast<int>(queue));
}
std::string sum_name(Table table) {
  return fmt::format("sum of t{}", static_cast<int>(table));
}

std::uint64_t property_checksum(std::string_view name, std::string_view value) {
  return hash64(value, hash64(name));
}

// Native byte order, like LMDB's own numbers.
template <class Numbers>
std::string to_bytes(const Numbers& numbers) {
  return std::string(reinterpret_cast<const char*>(&numbers), sizeof numbers);
}
template <class Numbers>
Numbers from_bytes(const std::string& bytes) {
  Numbers numbers{};
  std::memcpy(&numbers, bytes.data(), std::min(bytes.size(), sizeof numbers));
  return numbers;
}

using PositionNumbers = std::array<std::uint64_t, 6>;

}  // namespace

std::string read_property(const std::string& stored, std::string_view name) {
  if (stored.empty()) return {};
  const std::size_t size = stored.size() - std::min(stored.size(), kChecksumBytes);
  if (stored_checksum(stored) !=
      property_checksum(name, std::string_view(stored).substr(0, size))) {
    throw DatabaseFailure{
        make_error(ErrorCode::kCorrupt, "checksum mismatch in the property \"{}\"", name)};
  }
  return stored.substr(0, size);
}

void write_property(WriteTransaction& write, std::string_view name, std::string value) {
  const std::uint64_t checksum = property_checksum(name, value);
  value.append(reinterpret_cast<const char*>(&checksum), sizeof checksum);
  write.set_property(name, value);
}

void TableSum::add(std::string_view stored) {
  ++records;
  checksums += stored_checksum(stored);
}
void TableSum::remove(std::string_view stored) {
  --records;
  checksums -= stored_checksum(stored);
}

void VerifiedCursor::verify() {
  if (cursor_->valid()) value_ = verified(table_, cursor_->key(), cursor_->value(), &read_);
}

bool VerifiedCursor::is_found_by_key() const {
  if (table_ == Table::kValues) {  // get() would read the value again
    const auto at = read_.seek(table_, key());
    return at->valid() && at->key() == key();
  }
  const auto found = read_.get(table_, key());
  return found && found->data() == stored().data();
}

StoredPosition position_in(const ReadTransaction& read) {
  const auto numbers =
      from_bytes<PositionNumbers>(read_property(read.property(kPositionName), kPositionName));
  return {.complete = {Term(numbers[0]), Index(numbers[1])},
          .copying = {Term(numbers[2]), Index(numbers[3])},
          .installed = {Term(numbers[4]), Index(numbers[5])}};
}

std::optional<std::string_view> StoredTables::get(Table table, std::string_view key) const {
  if (key < front(table)) return std::nullopt;
  const auto stored = read_.get(table, key);
  if (!stored) return std::nullopt;
  return verified(table, key, *stored, &read_);
}

std::unique_ptr<Cursor> StoredTables::seek(Table table, std::string_view from) const {
  return std::make_unique<VerifiedCursor>(read_, table, std::max(from, front(table)));
}

void StoredTables::visit_sizes(Table table, const ReadTransaction::VisitSize& visit) const {
  read_.visit_sizes(table, front(table), [&](std::string_view key, std::size_t stored_bytes) {
    return visit(key, stored_bytes - std::min(stored_bytes, kChecksumBytes));
  });
}

TableSum StoredTables::sum(Table table) const {
  const std::string name = sum_name(table);
  return from_bytes<TableSum>(read_property(read_.property(name), name));
}

std::string StoredTables::end(Table table) const {
  const std::string name = end_name(table);
  return read_property(read_.property(name), name);
}

void StoredTables::renewed() {
  for (std::size_t i = 0; i < kTableCount; ++i) {
    const Table table = static_cast<Table>(i);
    if (!is_queue(table)) continue;
    const std::string name = front_name(table);
    fronts_[i] = read_property(read_.property(name), name);
  }
}

void StoredTables::put(Table, std::string_view, std::string_view) {
  check_failed(__FILE__, __LINE__, "read only", "put() to stored tables");
}
void StoredTables::erase(Table, std::string_view) {
  check_failed(__FILE__, __LINE__, "read only", "erase() from stored tables");
}
void StoredTables::append(Table, std::string_view, std::string_view) {
  check_failed(__FILE__, __LINE__, "read only", "append() to stored tables");
}
void StoredTables::erase_before(Table, std::string_view) {
  check_failed(__FILE__, __LINE__, "read only", "erase_before() in stored tables");
}

TableSum& StoredTablesWriter::sum(Table table) {
  auto& sum = sums_[static_cast<std::size_t>(table)];
  if (!sum) {
    const std::string name = sum_name(table);
    sum = from_bytes<TableSum>(read_property(write_.property(name), name));
  }
  return *sum;
}

std::optional<std::string_view> StoredTablesWriter::get(Table table, std::string_view key) {
  const auto stored = write_.get(table, key);
  if (!stored) return std::nullopt;
  return verified(table, key, *stored);
}

void StoredTablesWriter::put(Table table, std::string_view key, std::string_view value) {
  if (const auto old = write_.get(table, key)) sum(table).remove(*old);
  const std::uint64_t checksum = checksum_of(table, key, value);
  buffer_.assign(value);
  buffer_.append(reinterpret_cast<const char*>(&checksum), sizeof checksum);
  write_.put(table, key, buffer_);
  sum(table).add(buffer_);
}

void StoredTablesWriter::erase(Table table, std::string_view key) {
  const auto old = write_.get(table, key);
  if (!old) return;
  sum(table).remove(*old);
  write_.erase(table, key);
}

std::size_t StoredTablesWriter::erase_before(Table queue, std::string_view front,
                                             std::size_t records_max) {
  for (std::size_t erased = 0; erased < records_max; ++erased) {
    const auto first = write_.first(queue);
    if (!first || first->first >= front) return erased;
    sum(queue).remove(first->second);
    write_.erase(queue, first->first);
  }
  return records_max;
}

void StoredTablesWriter::set_front(Table queue, std::string_view front) {
  write_property(write_, front_name(queue), std::string(front));
}

void StoredTablesWriter::set_position(const StoredPosition& position) {
  write_property(
      write_, kPositionName,
      to_bytes(PositionNumbers{position.complete.term.value(), position.complete.index.value(),
                               position.copying.term.value(), position.copying.index.value(),
                               position.installed.term.value(), position.installed.index.value()}));
  if (position.copying != raft::LogId()) return;
  for (const Table table : kAppended) {
    const auto last = write_.last(table);
    if (last) write_property(write_, end_name(table), last->first);
  }
}

std::size_t StoredTablesWriter::erase_past_end(Table table, std::size_t records_max) {
  const std::string name = end_name(table);
  const std::string end = read_property(write_.property(name), name);
  for (std::size_t erased = 0; erased < records_max; ++erased) {
    const auto last = write_.last(table);
    if (!last || last->first <= end) return erased;
    sum(table).remove(last->second);
    write_.erase(table, last->first);
  }
  return records_max;
}

void StoredTablesWriter::commit() {
  for (std::size_t i = 0; i < kTableCount; ++i) {
    if (sums_[i]) write_property(write_, sum_name(static_cast<Table>(i)), to_bytes(*sums_[i]));
  }
  write_.commit();
}

}  // namespace coord::service
