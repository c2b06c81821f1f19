#include "service/store/overlay.h"

#include <cstring>
#include <limits>
#include <new>

#include "raft/base/check.h"

namespace coord::service {

namespace {
constexpr std::size_t kArenaBlockBytes = std::size_t{1} << 20;
// The memory that the two sets use per record.
constexpr std::size_t kRecordOverhead = 32;
}  // namespace

Overlay::Overlay(const Overlay* before) {
  for (std::size_t i = 0; before != nullptr && i < kTableCount; ++i) {
    by_key_[i].reserve(before->by_key_[i].size());
  }
}

const Overlay::Record* Overlay::find(Table table, std::string_view key) const {
  if (is_queue(table)) {
    const auto found = records(table).find(key);
    return found == records(table).end() ? nullptr : *found;
  }
  const auto& by_key = by_key_[static_cast<std::size_t>(table)];
  const auto found = by_key.find(key);
  return found == by_key.end() ? nullptr : *found;
}

void Overlay::put(Table table, std::string_view key, std::string_view value) {
  set(table, key, value, false);
}

void Overlay::erase(Table table, std::string_view key) {
  set(table, key, {}, true);
}

void Overlay::forget(Table table, std::string_view key) {
  by_key_[static_cast<std::size_t>(table)].erase(key);
  tables_[static_cast<std::size_t>(table)].erase(key);
}

void Overlay::set(Table table, std::string_view key, std::string_view value, bool erased) {
  auto& by_key = by_key_[static_cast<std::size_t>(table)];
  const auto found = by_key.find(key);
  Record* record = found == by_key.end() ? nullptr : *found;
  if (record == nullptr || record->value_capacity < value.size()) {
    Record* larger = make_record(key, value.size());
    if (record != nullptr) {
      // The sets are ordered by the key's bytes, which stay the same.
      const auto place = tables_[static_cast<std::size_t>(table)].find(record);
      const_cast<Record*&>(*place) = larger;
      const_cast<Record*&>(*found) = larger;
    } else {
      tables_[static_cast<std::size_t>(table)].insert(larger);
      by_key.insert(larger);
    }
    record = larger;
  }
  // Overwrite in place, so that a hot key takes memory once. `value` may overlap the old value.
  if (!value.empty()) std::memmove(record->bytes() + record->key_size, value.data(), value.size());
  record->value_size = static_cast<std::uint32_t>(value.size());
  record->erased = erased;
}

void Overlay::append(Table queue, std::string_view key, std::string_view value) {
  Records& records = tables_[static_cast<std::size_t>(queue)];
  CHECK(records.empty() || (*records.rbegin())->key() < key,
        "keys must be appended to a queue in order");
  Record* record = make_record(key, value.size());
  if (!value.empty()) std::memcpy(record->bytes() + key.size(), value.data(), value.size());
  record->value_size = static_cast<std::uint32_t>(value.size());
  records.insert(records.end(), record);
}

void Overlay::erase_before(Table queue, std::string_view key) {
  Records& records = tables_[static_cast<std::size_t>(queue)];
  records.erase(records.begin(), records.lower_bound(key));
  fronts_[static_cast<std::size_t>(queue)] = key;
  bytes_ += key.size();
}

std::size_t Overlay::size() const {
  std::size_t size = 0;
  for (const Records& records : tables_) size += records.size();
  return size;
}

Overlay::Record* Overlay::make_record(std::string_view key, std::size_t value_capacity) {
  constexpr std::size_t kMax = std::numeric_limits<std::uint32_t>::max() - 8;
  CHECK(key.size() < kMax && value_capacity < kMax, "{} + {} bytes", key.size(), value_capacity);
  const std::size_t bytes = (key.size() + value_capacity + 7) & ~std::size_t{7};
  auto* record = new (allocate(sizeof(Record) + bytes))
      Record{.key_size = static_cast<std::uint32_t>(key.size()),
             .value_size = 0,
             .value_capacity = static_cast<std::uint32_t>(bytes - key.size()),
             .erased = false};
  if (!key.empty()) std::memcpy(record->bytes(), key.data(), key.size());
  bytes_ += sizeof(Record) + bytes + kRecordOverhead;
  return record;
}

char* Overlay::allocate(std::size_t bytes) {
  if (bytes > kArenaBlockBytes / 8) {
    blocks_.emplace_back(new char[bytes]);
    return blocks_.back().get();
  }
  if (bytes > free_bytes_) {
    blocks_.emplace_back(new char[kArenaBlockBytes]);
    free_ = blocks_.back().get();
    free_bytes_ = kArenaBlockBytes;
  }
  char* place = free_;
  free_ += bytes;
  free_bytes_ -= bytes;
  return place;
}

MergeCursor::MergeCursor(const Overlay& active, const Overlay* frozen,
                         std::unique_ptr<Cursor> stored, Table table, std::string_view from,
                         const std::uint64_t& generation, std::uint64_t& skipped)
    : stored_(std::move(stored)),
      generation_(generation),
      generation_at_seek_(generation),
      skipped_(skipped) {
  const auto source_in = [&](const Overlay& overlay) {
    const Overlay::Records& records = overlay.records(table);
    return Source{records.lower_bound(from), records.end()};
  };
  active_ = source_in(active);
  if (frozen != nullptr) frozen_ = source_in(*frozen);
  settle();
}

const MergeCursor::Current& MergeCursor::current() const {
  CHECK(generation_ == generation_at_seek_, "a cursor was used after a write to the store");
  CHECK(valid_, "a cursor was read past its end");
  return current_;
}

void MergeCursor::next() {
  current();
  if (is_stored_) stored_->next();
  settle();
}

// Takes the smallest remaining key from the newest source that has it, and moves all sources past
// it. If the record is the database's, that cursor moves only in next(): moving invalidates views.
void MergeCursor::settle() {
  while (true) {
    const Overlay::Record* found = active_.valid() ? &active_.record() : nullptr;
    if (frozen_.valid() && (found == nullptr || frozen_.record().key() < found->key())) {
      found = &frozen_.record();
    }
    is_stored_ = stored_->valid() && (found == nullptr || stored_->key() < found->key());
    valid_ = is_stored_ || found != nullptr;
    if (is_stored_) current_ = {stored_->key(), stored_->value()};
    if (is_stored_ || !valid_) return;
    current_ = {found->key(), found->value()};
    if (active_.valid() && active_.record().key() == current_.key) ++active_.at;
    if (frozen_.valid() && frozen_.record().key() == current_.key) ++frozen_.at;
    if (stored_->valid() && stored_->key() == current_.key) stored_->next();
    if (!found->erased) return;
    ++skipped_;
  }
}

}  // namespace coord::service
