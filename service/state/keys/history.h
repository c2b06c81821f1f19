// Reads of the history: the record of a key at a past revision, and the changes since a revision.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "service/state/keys/keyspace.h"

namespace coord::service {

// Searches the changes of a key, from its newest record backwards, for the record that it had at a
// revision. Landmarks bound that to some hundred steps. Changes made at level 1 have none, so a
// search through them can be suspended and resumed.
struct PastSearch {
  Revision revision;  // not before the compaction revision
  bool may_suspend = false;
  ChangeId resume{};      // zero: start at the newest record. Set when the search is suspended.
  std::size_t steps = 0;  // records read, summed over all calls

  bool suspended() const { return !resume.revision.is_zero(); }
};
// Returns nothing if the key did not exist then, or if the search was suspended.
std::optional<KeyRecord> record_as_of(const Keyspace& keys, const KeyRecord& newest,
                                      PastSearch& search);

// Iterates, in order, over the keys of a range that may have existed at `search.revision`: the live
// ones, and those that were deleted since. After many deletes it visits all tombstones of the
// range instead. A write to any table invalidates it.
class PastKeys {
 public:
  struct Options {
    std::string_view from;  // skip the keys before this one
    bool skip_reserved = false;
  };
  // Adds its own cost to `search.steps`.
  PastKeys(const Keyspace& keys, const KeyRange& range, Options options, PastSearch& search);

  bool valid() const { return current_ != nullptr; }
  std::string_view key() const { return current_->key(); }
  KeyRecord newest() const {
    return read_record<KeyRecord>(Table::kKeys, key(), current_->value());
  }
  void next();

 private:
  bool list_recent_deletes(std::string_view from, PastSearch& search);
  bool settle(Table table, std::unique_ptr<Cursor>& cursor) const;
  void choose();

  const Tables& tables_;
  const KeyRange range_;
  const bool skip_reserved_;
  std::unique_ptr<Cursor> live_;
  std::unique_ptr<Cursor> deleted_;  // null: no tombstone matters
  // If the deletes are few: the keys after `deleted_` that it must visit, in descending order.
  std::optional<std::vector<std::string>> recent_;
  Cursor* current_ = nullptr;
};

// The first change of that revision, or of the next one that has any.
std::optional<ChangeRecord> change_from(const Keyspace& keys, Revision revision);
// Returns the newest revision, from `first` on, whose first change satisfies `holds`; zero if there
// is none. `holds` must be true up to some change and false after it, as comparisons of `offset`,
// `clock_ms` and `time_ms` are: those never decrease. Galloping search, starting at `first`.
Revision last_revision_where(const Keyspace& keys, Revision first,
                             const std::function<bool(const ChangeRecord&)>& holds);

// Implement State::previous_of, State::changes_since and State::history.
std::optional<KeyValue> previous_of(const Keyspace& keys, const Change& change);
Result<Revision> changes_since(const Keyspace& keys, Revision from, std::size_t bytes_max,
                               const std::function<void(Revision, std::span<const Change>)>& visit);
Result<ChangeId> changes_since(const Keyspace& keys, ChangeId from, std::size_t bytes_max,
                               const std::function<void(Revision, std::span<const Change>)>& visit,
                               const WantsValue& wants_value);
Result<HistoryResult> read_history(const Keyspace& keys, const HistoryQuery& query);

Error compacted_error(Revision wanted, Revision oldest);

}  // namespace coord::service
