#include "service/state/history.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace coord::service {

namespace {

// Far more than the distance between two landmarks.
constexpr std::size_t kChainStepsMax = 1024;

ChangeRecord change_at(const Keyspace& keys, ChangeId id) {
  const ChangeKey key(id);
  const auto bytes = keys.tables().get(Table::kChanges, key);
  CHECK(bytes, "change {}.{} is missing from a key's chain", id.revision, id.number);
  return read_record<ChangeRecord>(Table::kChanges, key, *bytes);
}

std::optional<KeyRecord> replaced_by(const ChangeRecord& change) {
  if (!change.replaced) return std::nullopt;
  return KeyRecord{.create_revision = change.replaced->create_revision,
                   .modified = change.previous,
                   .version = change.replaced->version,
                   .lease = change.replaced->lease,
                   .time_ms = change.replaced->time_ms,
                   .value = change.replaced->value};
}

// The key's record before the change, possibly a tombstone; nothing if it is no longer known.
std::optional<KeyRecord> before(const ChangeRecord& change) {
  if (change.replaced || change.previous.revision.is_zero()) return replaced_by(change);
  return KeyRecord{.deleted = true, .modified = change.previous};
}

Change to_change(ChangeId id, const ChangeRecord& record) {
  return {.deleted = record.deleted,
          .key = record.key,
          .value = record.value,
          .create_revision = record.create_revision,
          .mod_revision = id.revision,
          .number = id.number,
          .version = record.version,
          .lease = record.lease,
          .previous_mod_revision = record.replaced ? record.previous.revision : Revision()};
}

}  // namespace

std::optional<KeyRecord> record_as_of(const Keyspace& keys, const KeyRecord& newest,
                                      PastSearch& search) {
  const Revision revision = search.revision;
  const ChangeId resume = std::exchange(search.resume, {});
  if (newest.modified.revision <= revision) {
    return newest.deleted ? std::nullopt : std::optional(newest);
  }
  // The wanted record was replaced by the oldest change after `revision`. Approach that change by
  // landmarks first, from the widest level to the narrowest.
  ChangeId id = newest.modified;
  Landmarks landmarks = newest.landmarks;
  for (std::size_t level = Landmarks::kLevels; level-- > 0;) {
    while (landmarks.levels[level].revision > revision) {
      id = landmarks.levels[level];
      landmarks = change_at(keys, id).landmarks;
      ++search.steps;
    }
  }
  if (!resume.revision.is_zero()) id = std::min(id, resume);
  for (std::size_t step = 0; step < kChainStepsMax || !search.may_suspend; ++step) {
    const ChangeRecord change = change_at(keys, id);
    ++search.steps;
    if (change.previous.revision <= revision) return replaced_by(change);
    id = change.previous;
  }
  search.resume = id;
  return std::nullopt;
}

std::optional<ChangeRecord> change_from(const Keyspace& keys, Revision revision) {
  const auto cursor = keys.tables().seek(Table::kChanges, ChangeKey({revision, 0}));
  if (!cursor->valid()) return std::nullopt;
  return read_record<ChangeRecord>(Table::kChanges, cursor->key(), cursor->value());
}

Revision last_revision_where(const Keyspace& keys, Revision first,
                             const std::function<bool(const ChangeRecord&)>& holds) {
  const auto is_true = [&](std::uint64_t revision) {
    const auto change = change_from(keys, Revision(revision));
    return change && holds(*change);
  };
  if (!is_true(first.value())) return {};
  // Invariant: true at `low`, false at `high`. Doubling steps narrow the range for a binary search.
  std::uint64_t low = first.value();
  std::uint64_t high = keys.revision().value() + 1;
  for (std::uint64_t step = 1; low + step < high; step *= 2) {
    if (!is_true(low + step)) {
      high = low + step;
      break;
    }
    low += step;
  }
  while (high - low > 1) {
    const std::uint64_t middle = low + (high - low) / 2;
    (is_true(middle) ? low : high) = middle;
  }
  return Revision(low);
}

std::optional<KeyValue> previous_of(const Keyspace& keys, const Change& change) {
  if (change.previous_mod_revision.is_zero() || change.mod_revision < keys.compacted()) {
    return std::nullopt;
  }
  const ChangeRecord record = change_at(keys, {change.mod_revision, change.number});
  const auto replaced = replaced_by(record);
  CHECK(replaced, "the change {}.{} replaced nothing", change.mod_revision, change.number);
  return to_key_value(change.key, *replaced);
}

Result<Revision> changes_since(
    const Keyspace& keys, Revision from, std::size_t bytes_max,
    const std::function<void(Revision, std::span<const Change>)>& visit) {
  if (from < keys.compacted()) return compacted_error(from, keys.compacted());
  std::vector<Change> changes;  // of one revision
  std::size_t bytes = 0;
  bool delivered = false;
  const auto deliver = [&] {
    if (changes.empty()) return;
    visit(changes.front().mod_revision, changes);
    changes.clear();
    delivered = true;
  };
  const auto cursor = keys.tables().seek(Table::kChanges, ChangeKey({from, 0}));
  for (; cursor->valid(); cursor->next()) {
    const ChangeId id = change_id(cursor->key());
    if (!changes.empty() && changes.front().mod_revision != id.revision) deliver();
    bytes += cursor->key().size() + cursor->value().size();
    if (delivered && bytes > bytes_max) {
      // No change of this revision has been delivered, and none will be in this call.
      return changes.empty() ? id.revision : changes.front().mod_revision;
    }
    changes.push_back(
        to_change(id, read_record<ChangeRecord>(Table::kChanges, cursor->key(), cursor->value())));
  }
  deliver();
  return std::max(from, keys.next_revision());
}

Result<ChangeId> changes_since(
    const Keyspace& keys, ChangeId from, std::size_t bytes_max,
    const std::function<void(Revision, std::span<const Change>)>& visit) {
  if (from.revision < keys.compacted()) return compacted_error(from.revision, keys.compacted());
  std::vector<Change> changes;  // of one revision
  std::size_t bytes = 0;
  bool delivered = false;
  const auto deliver = [&] {
    if (changes.empty()) return;
    visit(changes.front().mod_revision, changes);
    changes.clear();
    delivered = true;
  };
  const auto cursor = keys.tables().seek(Table::kChanges, ChangeKey(from));
  for (; cursor->valid(); cursor->next()) {
    const ChangeId id = change_id(cursor->key());
    if (!changes.empty() && changes.front().mod_revision != id.revision) deliver();
    bytes += cursor->key().size() + cursor->value().size();
    if (bytes > bytes_max && (delivered || !changes.empty())) {
      // A partly read revision is left for the next call, where it may fit whole.
      if (delivered && !changes.empty()) return ChangeId{id.revision, changes.front().number};
      deliver();
      return id;
    }
    changes.push_back(
        to_change(id, read_record<ChangeRecord>(Table::kChanges, cursor->key(), cursor->value())));
  }
  deliver();
  return std::max(from, ChangeId{keys.next_revision(), 0});
}

namespace {

// Returns the change with which the previous page of the key's history ended.
Result<ChangeId> decode_history_cursor(const Keyspace& keys, const HistoryQuery& query) {
  const Error error =
      make_error(ErrorCode::kInvalidArgument, "invalid cursor for this key's history");
  if (query.cursor.size() != std::string_view(ChangeKey({})).size()) return error;
  const ChangeId id = change_id(query.cursor);
  if (id.revision < keys.compacted()) return id;
  const auto change = keys.tables().get(Table::kChanges, query.cursor);
  if (!change) return error;
  const auto record = read_record<ChangeRecord>(Table::kChanges, query.cursor, *change);
  if (record.key != query.key) return error;
  return id;
}

KeyVersion to_version(const KeyRecord& record, std::string_view author) {
  return {.revision = record.modified.revision,
          .deleted = record.deleted,
          .value = std::string(record.value),
          .time_ms = record.time_ms,
          .author = std::string(author),
          .create_revision = record.create_revision,
          .version = record.version,
          .lease = record.lease};
}

}  // namespace

Result<HistoryResult> read_history(const Keyspace& keys, const HistoryQuery& query) {
  if (query.key.empty()) return make_error(ErrorCode::kEmptyKey, "a key must not be empty");
  const std::size_t limit =
      query.limit == 0 ? limits::kHistoryItemsMax : std::min(query.limit, limits::kHistoryItemsMax);
  HistoryResult result;
  result.compacted = keys.compacted();
  // The next record to return. A change before the compaction revision has been removed, but the
  // record that it wrote is still known if it is the newest, or if a later change replaced it.
  std::optional<KeyRecord> record;
  if (query.cursor.empty()) {
    record = keys.newest(query.key);
  } else {
    const auto last = decode_history_cursor(keys, query);
    if (!last.ok()) return last.error();
    if (last->revision < keys.compacted()) return result;
    record = before(change_at(keys, *last));
  }
  ChangeId shown;
  std::size_t bytes = 0;
  while (record) {
    const bool kept = record->modified.revision >= keys.compacted();
    if (!kept && record->deleted) break;
    bytes += query.key.size() + record->value.size();
    const bool full = result.items.size() == limit || bytes > limits::kResponseBytesMax;
    if (full && !result.items.empty()) {
      result.cursor = std::string_view(ChangeKey(shown));
      break;
    }
    shown = record->modified;
    if (!kept) {
      result.items.push_back(to_version(*record, {}));
      break;
    }
    const ChangeRecord change = change_at(keys, shown);
    record->time_ms = change.time_ms;
    result.items.push_back(to_version(*record, change.author));
    record = before(change);
  }
  return result;
}

Error compacted_error(Revision wanted, Revision oldest) {
  Error error = make_error(ErrorCode::kCompacted, "revision {} is compacted, the oldest kept is {}",
                           wanted, oldest);
  error.revision = oldest;
  return error;
}

}  // namespace coord::service
