#include "service/state/keys/keyspace.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "service/state/keys/history.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

bool is_live(const std::optional<KeyRecord>& record) {
  return record && !record->deleted;
}

}  // namespace

std::optional<KeyRecord> Keyspace::record_in(Table table, std::string_view key) const {
  const auto bytes = tables().get(table, key);
  if (!bytes) return std::nullopt;
  return read_record<KeyRecord>(table, key, *bytes);
}

std::optional<KeyRecord> Keyspace::newest(std::string_view key) const {
  auto record = record_in(Table::kKeys, key);
  if (!record && level() >= kLargeStateLevel) record = record_in(Table::kTombstones, key);
  return record;
}

std::optional<KeyRecord> Keyspace::find(std::string_view key) const {
  auto record = record_in(Table::kKeys, key);
  if (!is_live(record)) record.reset();
  return record;
}

std::string_view Keyspace::read(const ValueRef& value) const {
  if (value.is_inline()) return value.inline_bytes();
  const ChangeKey key(value.id());
  const auto bytes = tables().get(Table::kValues, key);
  if (!bytes || bytes->size() != value.size()) unreadable_record(Table::kValues, key);
  return *bytes;
}

ItemView Keyspace::item(std::string_view key, const KeyRecord& record) const {
  return {.key = key,
          .value = read(record.value),
          .create_revision = record.create_revision,
          .mod_revision = record.modified.revision,
          .version = record.version,
          .lease = record.lease,
          .remaining_ms = remaining_ms(record)};
}

void Keyspace::put(std::string_view key, const ValueRef& value, LeaseId lease,
                   const std::optional<KeyRecord>& newest, std::uint64_t expires_ms) {
  const bool live = is_live(newest);
  change(key,
         {.create_revision = live ? newest->create_revision : next_revision(),
          .version = live ? newest->version + 1 : 1,
          .lease = lease,
          .value = value,
          .expires_ms = expires_ms},
         newest);
}

void Keyspace::recreate(std::string_view key, std::string_view value, LeaseId lease) {
  change(key, {.create_revision = next_revision(), .version = 1, .lease = lease, .value = value},
         newest(key));
}

void Keyspace::erase(std::string_view key) {
  if (const auto old = find(key)) change(key, {.deleted = true}, old);
}

void Keyspace::set(std::string_view key, const KeyRecord& record) {
  const auto old = newest(key);
  if (!record.deleted || is_live(old)) change(key, record, old);
}

std::optional<std::uint64_t> Keyspace::due_ms() const {
  constexpr std::uint64_t kBatchDelayMs = 20;  // so that keys with close deadlines share an entry
  const auto first = level() >= kKeyTtlLevel ? expiries_.first() : std::nullopt;
  return first ? std::optional(first->expires_ms + kBatchDelayMs) : std::nullopt;
}

void Keyspace::expire(Sweep sweep) {
  if (level() < kKeyTtlLevel || sweep.bytes == 0) return;
  std::deque<std::string> keys;  // `changes_` has views of them
  for (limit_bytes(sweep.bytes); changes_left() > 0;) {
    const auto first = expiries_.first();
    if (!first || first->expires_ms + sweep.lag_ms > clock_ms()) break;
    const auto record = find(keys.emplace_back(first->key));
    CHECK(record && record->expires_ms == first->expires_ms, "the index of TTLs has a stale entry");
    change(keys.back(), {.deleted = true}, record);
  }
  finish();
}

void Keyspace::change(std::string_view key, KeyRecord record,
                      const std::optional<KeyRecord>& newest) {
  record.modified = {next_revision(), static_cast<std::uint32_t>(changes_.size())};
  record.time_ms = origin_.time_ms;
  const std::string_view value = record.value.is_inline()
                                     ? record.value.inline_bytes()
                                     : kept_values_.emplace_back(read(record.value));
  const ChangeRecord change = write_change(key, record, value, newest);
  changes_.push_back(
      {.deleted = record.deleted,
       .key = key,
       .value = value,
       .create_revision = record.create_revision,
       .mod_revision = record.modified.revision,
       .number = record.modified.number,
       .version = record.version,
       .lease = record.lease,
       .previous_mod_revision = change.replaced ? change.previous.revision : Revision(),
       .previous_value_bytes = change.replaced ? change.replaced->value.size() : 0});
}

void Keyspace::load(ChangeId id, std::string_view key, KeyRecord record) {
  const auto old = newest(key);
  const std::string_view value = record.value.inline_bytes();
  if (id.revision >= compacted_) {
    write_change(key, record, value, old);
    return;
  }
  if (value.size() > limits::kInlineValueBytesMax) {
    record.value = {id, static_cast<std::uint32_t>(value.size())};
    writer_.put(Table::kValues, ChangeKey(id), value);
  }
  if (old && !old->value.is_inline()) writer_.erase(Table::kValues, ChangeKey(old->value.id()));
  move_attachment(key, old ? old->lease : LeaseId(), record.lease);
  if (record.deleted) return writer_.erase(Table::kKeys, key);
  encode(record, key_buffer_);
  writer_.put(Table::kKeys, key, key_buffer_);
}

// `value` has the bytes of `record.value`. Only the numbers and sizes of the result are valid.
ChangeRecord Keyspace::write_change(std::string_view key, KeyRecord record, std::string_view value,
                                    const std::optional<KeyRecord>& newest) {
  if (level() >= kLargeStateLevel &&
      record.value.inline_bytes().size() > limits::kInlineValueBytesMax) {
    record.value = {record.modified, static_cast<std::uint32_t>(value.size())};
  }
  ChangeRecord change{.deleted = record.deleted,
                      .offset = change_bytes_,
                      .clock_ms = origin_.clock_ms,
                      .time_ms = origin_.time_ms,
                      .create_revision = record.create_revision,
                      .previous = newest ? newest->modified : ChangeId(),
                      .version = record.version,
                      .lease = record.lease,
                      .author = origin_.author,
                      .key = key,
                      .value = record.value,
                      .expires_ms = record.expires_ms};
  if (is_live(newest)) {
    change.replaced = {.create_revision = newest->create_revision,
                       .version = newest->version,
                       .lease = newest->lease,
                       .time_ms = newest->time_ms,
                       .value = newest->value,
                       .expires_ms = newest->expires_ms};
  }
  if (origin_.level >= 2) count_change(record, change, newest);
  ++changes_in_command_;
  if (counts_bytes()) {
    bytes_left_ -=
        std::min(bytes_left_, change_cost(key, newest.value_or(KeyRecord())) + value.size());
  }
  change_bytes_ += change_size(change, origin_.level);
  encode(change, change_buffer_);
  encode(record, key_buffer_);
  // The writes below invalidate `newest->value`, which is a view. Its numbers stay valid.
  const ChangeKey id(record.modified);
  writer_.append(Table::kChanges, id, change_buffer_);
  if (record.value.id() == record.modified) writer_.put(Table::kValues, id, value);
  store(key, record, newest);
  move_attachment(key, change.replaced ? change.replaced->lease : LeaseId(), record.lease);
  if (const std::uint64_t old_ms = newest ? newest->expires_ms : 0; old_ms != record.expires_ms) {
    expiries_.remove(old_ms, key);
    expiries_.add(record.expires_ms, key);
    if (record.expires_ms != 0) expiring_bytes_ += change_cost(key, record);
  }
  return change;
}

// Writes the key's record, which is in `key_buffer_`, and notes what compaction must erase later.
void Keyspace::store(std::string_view key, const KeyRecord& record,
                     const std::optional<KeyRecord>& newest) {
  const ChangeKey id(record.modified);
  if (record.deleted) writer_.append(Table::kDeletes, id, key);
  if (level() < kLargeStateLevel) return writer_.put(Table::kKeys, key, key_buffer_);
  writer_.put(record.deleted ? Table::kTombstones : Table::kKeys, key, key_buffer_);
  if (!newest) return;
  if (record.deleted) writer_.erase(Table::kKeys, key);
  if (newest->deleted) writer_.erase(Table::kTombstones, key);
  if (!newest->value.is_inline() && newest->value.id() != record.value.id()) {
    writer_.append(Table::kReleased, id, ChangeKey(newest->value.id()));
  }
}

// Updates the key's change count and landmarks.
void Keyspace::count_change(KeyRecord& record, ChangeRecord& change,
                            const std::optional<KeyRecord>& newest) {
  record.changes = newest ? newest->changes + 1 : 1;
  record.landmarks = newest ? newest->landmarks : Landmarks();
  std::uint32_t rest = record.changes;
  for (ChangeId& landmark : record.landmarks.levels) {
    if (rest % Landmarks::kDistance != 0) return;
    rest /= Landmarks::kDistance;
    change.landmarks.levels[change.landmark_levels++] = std::exchange(landmark, record.modified);
  }
}

void Keyspace::move_attachment(std::string_view key, LeaseId from, LeaseId to) {
  // A mirror key names its holder's lease for display only. It goes with the lock, not the lease.
  if (from == to || (is_reserved(key) && !is_node_key(key))) return;
  leases_.detach(from, key);
  leases_.attach(to, key);
}

Status Keyspace::check_atomic_bytes(std::size_t bytes) const {
  if (!counts_bytes() || bytes <= transaction_bytes_max_) return Status::success();
  const bool by_disk = transaction_bytes_max_ < limits::kTransactionBytesMax;
  return make_error(by_disk ? ErrorCode::kStorageFull : ErrorCode::kTooManyOperations,
                    "this write would add more than {} bytes to the history{}; a delete outside of "
                    "a transaction and without previous values may be of any size",
                    transaction_bytes_max_, by_disk ? ", too much for the free disk space" : "");
}

void Keyspace::finish() {
  if (changes_.empty()) return;
  revision_ = next_revision();
  CHECK_LE(revision_.value(), limits::kRevisionMax);
  observer_.on_changes(revision_, changes_);
  changes_.clear();
  kept_values_.clear();
}

void Keyspace::skip_to(Revision revision) {
  CHECK_LT(revision_, revision);
  revision_ = compacted_ = revision;
  observer_.on_changes(revision_, {});
  observer_.on_compacted(compacted_);
}

void Keyspace::skip_revision_zero() {
  if (!revision_.is_zero()) return;
  revision_ = revision_.next();
  observer_.on_changes(revision_, {});
}

void skip_reserved_keys(const Tables& tables, Table table, std::unique_ptr<Cursor>& cursor) {
  if (cursor->valid() && is_reserved(cursor->key())) cursor = tables.seek(table, kReservedEnd);
}

LiveKeys::LiveKeys(const Tables& tables, const KeyRange& range, Options options)
    : tables_(tables),
      range_(range),
      cursor_(tables.seek(Table::kKeys, std::max(range.begin, options.from))),
      scan_max_(options.scan_max),
      skip_reserved_(options.skip_reserved) {
  skip_tombstones();
}

void LiveKeys::next() {
  cursor_->next();
  skip_tombstones();
}

void LiveKeys::skip_tombstones() {
  valid_ = false;
  for (;; cursor_->next()) {
    if (skip_reserved_) skip_reserved_keys(tables_, Table::kKeys, cursor_);
    if (!cursor_->valid() || is_past(range_, cursor_->key())) return;
    if (scanned_ == scan_max_) {
      hit_limit_ = true;
      return;
    }
    ++scanned_;
    record_ = read_record<KeyRecord>(Table::kKeys, cursor_->key(), cursor_->value());
    if (!record_.deleted) {
      valid_ = true;
      return;
    }
  }
}

CompactionStep Keyspace::compaction_step(Revision from, Revision target, std::size_t deletes_max,
                                         std::uint64_t bytes_max) const {
  const Revision first = std::max(from, compacted_);
  if (target <= first) return {target, 0};
  // The compaction revision never splits a revision, and advances by at least one.
  const Revision least = first.next();
  const auto bytes_from = change_from(*this, first);
  if (!bytes_from) return {target, 0};  // an import may end with revisions that have no changes
  const Revision within_bytes = last_revision_where(*this, first, [&](const ChangeRecord& change) {
    return change.offset - bytes_from->offset <= bytes_max;
  });
  const Revision compact_to = std::min(target, std::max(least, within_bytes));
  const auto deleted = tables().seek(Table::kDeletes, ChangeKey({first, 0}));
  for (std::size_t deletes = 0;; deleted->next(), ++deletes) {
    const Revision revision = deleted->valid() ? change_id(deleted->key()).revision : compact_to;
    if (revision >= compact_to) return {compact_to, deletes};
    if (deletes == deletes_max) return {std::max(revision, least), deletes};
  }
}

void Keyspace::compact(Revision target) {
  const bool moves = target > compacted_ && target <= revision_;
  if (!moves && !(bounded_ && compacting())) return;
  if (moves) compacted_ = target;
  const ChangeKey front(erase_tombstones());
  writer_.erase_before(Table::kDeletes, front);
  writer_.erase_before(Table::kChanges, front);
  if (level() >= kLargeStateLevel) erase_released_values();
  if (moves) observer_.on_compacted(target);
}

bool Keyspace::compacting() const {
  const auto deleted = tables().seek(Table::kDeletes, {});
  if (deleted->valid() && change_id(deleted->key()).revision < compacted_) return true;
  if (level() < kLargeStateLevel) return false;
  const auto released = tables().seek(Table::kReleased, {});
  return released->valid() && has_released(change_id(released->key()).revision);
}

bool Keyspace::has_released(Revision revision) const {
  if (revision != compacted_) return revision < compacted_;
  const auto offset_of = [this](Revision at) {
    const auto change = change_from(*this, at);
    return change ? change->offset : change_bytes_;
  };
  return offset_of(revision.next()) - offset_of(revision) > limits::kOldestRevisionBytesMax;
}

void Keyspace::erase_released_values() {
  const ChangeKey end({has_released(compacted_) ? compacted_.next() : compacted_, 0});
  std::vector<ChangeId> values;
  ChangeId last;
  for (const auto at = tables().seek(Table::kReleased, {});
       at->valid() && at->key() < std::string_view(end) &&
       values.size() < limits::kCompactValuesMax;
       at->next()) {
    values.push_back(change_id(at->value()));
    last = change_id(at->key());
  }
  if (values.empty()) return;
  for (const ChangeId value : values) writer_.erase(Table::kValues, ChangeKey(value));
  writer_.erase_before(Table::kReleased, ChangeKey({last.revision, last.number + 1}));
}

// Erases the tombstones from before the compaction revision, which no read can need any more.
// Returns the first change that must stay for now.
ChangeId Keyspace::erase_tombstones() {
  struct Deleted {
    std::string key;
    ChangeId by;
  };
  // In batches, because a write to a table invalidates every view into it.
  std::vector<Deleted> batch;
  ChangeId from;
  bool more = false;
  do {
    batch.clear();
    more = false;
    const auto cursor = tables().seek(Table::kDeletes, ChangeKey(from));
    for (; cursor->valid(); cursor->next()) {
      const ChangeId id = change_id(cursor->key());
      if (id.revision >= compacted_) break;
      more = batch.size() == limits::kCompactDeletesMax;
      if (more) break;
      batch.push_back({std::string(cursor->value()), id});
    }
    for (const Deleted& deleted : batch) {
      const bool apart =
          level() >= kLargeStateLevel && tables().get(Table::kTombstones, deleted.key);
      const Table table = apart ? Table::kTombstones : Table::kKeys;
      const auto record = record_in(table, deleted.key);
      // The key may have been recreated since, or deleted again.
      if (record && record->modified == deleted.by) writer_.erase(table, deleted.key);
      from = {deleted.by.revision, deleted.by.number + 1};
    }
  } while (more && !bounded_);
  return more ? from : ChangeId{compacted_, 0};
}

}  // namespace coord::service
