#include "service/state/keys/history.h"

#include <algorithm>
#include <deque>
#include <utility>
#include <vector>

namespace coord::service {

namespace {

// Far more than the distance between two landmarks.
constexpr std::size_t kChainStepsMax = 1024;
// See PastKeys. Part of what a log entry means, because a transaction's scans are limited.
constexpr std::size_t kRecentDeletesMax = 512;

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
                   .value = change.replaced->value,
                   .expires_ms = change.replaced->expires_ms};
}

// The key's record before the change, possibly a tombstone; nothing if it is no longer known.
std::optional<KeyRecord> before(const Keyspace& keys, ChangeId id, const ChangeRecord& change) {
  if (change.replaced && !change.replaced->value.is_inline() && keys.has_released(id.revision)) {
    return std::nullopt;
  }
  if (change.replaced || change.previous.revision.is_zero()) return replaced_by(change);
  return KeyRecord{.deleted = true, .modified = change.previous};
}

// Collects the changes of one revision for a visitor.
class RevisionChanges {
 public:
  using Visit = std::function<void(Revision, std::span<const Change>)>;
  RevisionChanges(const Keyspace& keys, const Visit& visit, WantsValue wants_value = {})
      : keys_(keys), visit_(visit), wants_value_(std::move(wants_value)) {}

  // Decodes the cursor's change, and delivers the previous revision if it ends there. Returns the
  // bytes that were offered so far.
  std::size_t offer(const Cursor& cursor) {
    id_ = change_id(cursor.key());
    if (!changes_.empty() && changes_.front().mod_revision != id_.revision) deliver();
    record_ = read_record<ChangeRecord>(Table::kChanges, cursor.key(), cursor.value());
    must_read_ = !record_.value.is_inline() && (!wants_value_ || wants_value_(record_.key));
    return bytes_ +=
           cursor.key().size() + cursor.value().size() + (must_read_ ? record_.value.size() : 0);
  }
  // Takes the change that was offered last.
  void add() {
    changes_.push_back(
        {.deleted = record_.deleted,
         .key = record_.key,
         .value = !must_read_ ? record_.value.inline_bytes()
                              : values_.emplace_back(keys_.read(record_.value)),
         .create_revision = record_.create_revision,
         .mod_revision = id_.revision,
         .number = id_.number,
         .version = record_.version,
         .lease = record_.lease,
         .previous_mod_revision = record_.replaced ? record_.previous.revision : Revision(),
         .previous_value_bytes = record_.replaced ? record_.replaced->value.size() : 0});
  }
  void deliver() {
    if (changes_.empty()) return;
    visit_(changes_.front().mod_revision, changes_);
    changes_.clear();
    values_.clear();
    delivered_ = true;
  }

  bool empty() const { return changes_.empty(); }
  bool delivered() const { return delivered_; }
  ChangeId offered() const { return id_; }
  ChangeId first_undelivered() const {
    return empty() ? id_ : ChangeId{id_.revision, changes_.front().number};
  }

 private:
  const Keyspace& keys_;
  const Visit& visit_;
  const WantsValue wants_value_;
  ChangeId id_;
  ChangeRecord record_;
  bool must_read_ = false;  // its value
  std::vector<Change> changes_;
  std::deque<std::string> values_;  // the large ones of `changes_`
  std::size_t bytes_ = 0;
  bool delivered_ = false;
};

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

PastKeys::PastKeys(const Keyspace& keys, const KeyRange& range, Options options, PastSearch& search)
    : tables_(keys.tables()),
      range_(range),
      skip_reserved_(options.skip_reserved),
      live_(tables_.seek(Table::kKeys, options.from)) {
  if (search.revision < keys.revision() && keys.level() >= kLargeStateLevel) {
    deleted_ = tables_.seek(Table::kTombstones, options.from);
    if (!settle(Table::kTombstones, deleted_)) {
      deleted_.reset();
    } else if (list_recent_deletes(options.from, search)) {
      current_ = deleted_.get();
      next();
      return;
    }
  }
  choose();
}

// Returns false if there are too many.
bool PastKeys::list_recent_deletes(std::string_view from, PastSearch& search) {
  std::vector<std::string> keys;
  const auto at = tables_.seek(Table::kDeletes, ChangeKey({search.revision.next(), 0}));
  std::size_t deletes = 0;
  for (; at->valid() && deletes < kRecentDeletesMax; at->next(), ++deletes) {
    const std::string_view key = at->value();
    if (key >= from && !is_past(range_, key)) keys.emplace_back(key);
  }
  search.steps += deletes / 4;  // nothing was decoded
  if (at->valid()) return false;
  std::ranges::sort(keys, std::greater());
  keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
  recent_ = std::move(keys);
  return true;
}

void PastKeys::next() {
  if (current_ == live_.get() || !recent_) {
    current_->next();
    return choose();
  }
  deleted_.reset();
  for (; deleted_ == nullptr && !recent_->empty(); recent_->pop_back()) {
    const std::string& key = recent_->back();
    // The key may have been recreated.
    if ((skip_reserved_ && is_reserved(key)) || !tables_.get(Table::kTombstones, key)) continue;
    deleted_ = tables_.seek(Table::kTombstones, key);
  }
  choose();
}

// Returns true if the cursor is then within the range.
bool PastKeys::settle(Table table, std::unique_ptr<Cursor>& cursor) const {
  if (skip_reserved_) skip_reserved_keys(tables_, table, cursor);
  return cursor->valid() && !is_past(range_, cursor->key());
}

void PastKeys::choose() {
  current_ = settle(Table::kKeys, live_) ? live_.get() : nullptr;
  if (deleted_ == nullptr || !settle(Table::kTombstones, deleted_)) return;
  if (current_ == nullptr || deleted_->key() < current_->key()) current_ = deleted_.get();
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
  // All of a revision's previous values or none, so that a watch fails before it sends a part.
  const bool is_gone = keys.level() >= kLargeStateLevel ? keys.has_released(change.mod_revision)
                                                        : change.mod_revision < keys.compacted();
  if (change.previous_mod_revision.is_zero() || is_gone) return std::nullopt;
  const ChangeId id{change.mod_revision, change.number};
  const ChangeRecord record = change_at(keys, id);
  CHECK(record.replaced, "the change {}.{} replaced nothing", id.revision, id.number);
  const auto replaced = before(keys, id, record);
  return replaced ? std::optional(keys.key_value(change.key, *replaced)) : std::nullopt;
}

Result<Revision> changes_since(
    const Keyspace& keys, Revision from, std::size_t bytes_max,
    const std::function<void(Revision, std::span<const Change>)>& visit) {
  if (from < keys.compacted()) return compacted_error(from, keys.compacted());
  RevisionChanges changes(keys, visit);
  const auto cursor = keys.tables().seek(Table::kChanges, ChangeKey({from, 0}));
  for (; cursor->valid(); cursor->next()) {
    // No change of this revision has been delivered, and none will be in this call.
    if (changes.offer(*cursor) > bytes_max && changes.delivered())
      return changes.offered().revision;
    changes.add();
  }
  changes.deliver();
  return std::max(from, keys.next_revision());
}

Result<ChangeId> changes_since(const Keyspace& keys, ChangeId from, std::size_t bytes_max,
                               const std::function<void(Revision, std::span<const Change>)>& visit,
                               const WantsValue& wants_value) {
  if (from.revision < keys.compacted()) return compacted_error(from.revision, keys.compacted());
  RevisionChanges changes(keys, visit, wants_value);
  const auto cursor = keys.tables().seek(Table::kChanges, ChangeKey(from));
  for (; cursor->valid(); cursor->next()) {
    if (changes.offer(*cursor) > bytes_max && (changes.delivered() || !changes.empty())) {
      // A partly read revision is left for the next call, where it may fit whole.
      if (!changes.delivered()) changes.deliver();
      return changes.first_undelivered();
    }
    changes.add();
  }
  changes.deliver();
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

KeyVersion to_version(const Keyspace& keys, const KeyRecord& record, std::string_view author) {
  return {.revision = record.modified.revision,
          .deleted = record.deleted,
          .value = std::string(keys.read(record.value)),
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
    record = before(keys, *last, change_at(keys, *last));
  }
  ChangeId shown = query.cursor.empty() ? ChangeId() : change_id(query.cursor);
  std::size_t bytes = query.bytes_taken;
  while (record) {
    const bool kept = record->modified.revision >= keys.compacted();
    if (!kept && record->deleted) break;
    bytes += query.key.size() + record->value.size();
    const bool full = result.items.size() == limit || bytes > limits::kResponseBytesMax;
    const bool late = query.timer != nullptr && query.timer->is_over();
    if (result.items.empty() ? full && query.bytes_taken > 0 : full || late) {
      result.cursor = std::string_view(ChangeKey(shown));
      break;
    }
    shown = record->modified;
    if (!kept) {
      result.items.push_back(to_version(keys, *record, {}));
      break;
    }
    const ChangeRecord change = change_at(keys, shown);
    record->time_ms = change.time_ms;
    result.items.push_back(to_version(keys, *record, change.author));
    record = before(keys, shown, change);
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
