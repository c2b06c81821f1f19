// The multi-version key space. These tables together serve reads and watches at every revision from
// the compaction revision on:
//
// - keys: the newest record of each live key.
// - tombstones: that of each deleted key, until the delete is compacted. Below kLargeStateLevel a
//   delete leaves it in `keys`.
// - changes: every change from the compaction revision on, with the record that it replaced and a
//   pointer to the previous change of the same key. So even the oldest change has its previous
//   value, and a read of the past needs nothing older.
// - values: from kLargeStateLevel on, the large values, to which the records above only refer.
// - deletes, released: the keys that changes deleted and the large values that they replaced, so
//   that compaction finds what to erase.
//
// `changes`, `deletes` and `released` are queues, which compaction trims at the front. A key
// changes at most once per revision. Every revision that is kept has changes, except the one that
// raising the feature level creates in an empty state.
//
// A write makes its changes (put, erase, ...) and then calls finish(). They share one revision.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "schema/item_view.h"
#include "service/state/digest.h"
#include "service/state/keys/expiries.h"
#include "service/state/leases.h"
#include "service/state/limits.h"
#include "service/state/records.h"
#include "service/state/state.h"

namespace coord::service {

// Metadata of the current command, which is recorded with its changes. At feature level 1 clock,
// time and author stay zero or empty.
struct Origin {
  std::uint16_t level = 1;  // the feature level in force
  std::uint64_t clock_ms = 0;
  std::uint64_t time_ms = 0;
  std::string_view author{};
  std::uint64_t stamp_ms = 0;  // the leader's wall clock; unlike `time_ms`, it can go back
};

class Keyspace {
 public:
  // `origin` is kept up to date by its owner.
  Keyspace(TableWriter& writer, LeaseTable& leases, StateObserver& observer, const Origin& origin,
           const Meta& meta)
      : writer_(writer),
        leases_(leases),
        expiries_(writer),
        observer_(observer),
        origin_(origin),
        revision_(meta.revision),
        compacted_(meta.compacted),
        change_bytes_(meta.change_bytes) {}

  const Tables& tables() const { return writer_.tables(); }
  Revision revision() const { return revision_; }
  Revision compacted() const { return compacted_; }
  std::uint64_t change_bytes() const { return change_bytes_; }
  std::uint16_t level() const { return origin_.level; }  // the feature level in force
  std::uint64_t clock_ms() const { return origin_.clock_ms; }
  // The revision that the current write gets if it changes anything.
  Revision next_revision() const { return revision_.next(); }

  // The newest record, possibly a tombstone. Its value is valid until the next change.
  std::optional<KeyRecord> newest(std::string_view key) const;
  // As newest(), but nothing for a deleted key.
  std::optional<KeyRecord> find(std::string_view key) const;
  // As newest(), for a key that does not exist, and was never deleted below kLargeStateLevel.
  std::optional<KeyRecord> tombstone(std::string_view key) const {
    return record_in(Table::kTombstones, key);
  }
  // The bytes of a value. Those of a reference are valid only until the next read().
  std::string_view read(const ValueRef& value) const;
  ItemView item(std::string_view key, const KeyRecord& record) const;  // calls read()
  KeyValue key_value(std::string_view key, const KeyRecord& record) const {
    return item(key, record).copy();
  }
  // Between 1 and the key's TTL; 0 if it has none.
  std::uint64_t remaining_ms(const KeyRecord& record) const {
    return record.expires_ms == 0 ? 0
                                  : std::max(record.expires_ms - 1, clock_ms() + 1) - clock_ms();
  }
  // True if the large values that this revision's changes replaced can no longer be read.
  bool has_released(Revision revision) const;

  // These make changes at next_revision(). Keys and values must stay valid until finish(), and must
  // not be views into the tables. The lease, if any, must exist. `newest` is the key's newest
  // record, for a caller that has already read it. A reference must be to the key's current value.
  void put(std::string_view key, std::string_view value, LeaseId lease) {
    put(key, value, lease, newest(key));
  }
  void put(std::string_view key, const ValueRef& value, LeaseId lease,
           const std::optional<KeyRecord>& newest, std::uint64_t expires_ms = 0);
  // Like erase() and put() in one change: version 1 and a new create revision.
  void recreate(std::string_view key, std::string_view value, LeaseId lease);
  // No effect if the key does not exist.
  void erase(std::string_view key);
  // Stores the net result of several puts and erases. `record.modified` is ignored.
  void set(std::string_view key, const KeyRecord& record);

  // The clock from which the leader should propose a command for expire().
  std::optional<std::uint64_t> due_ms() const;
  // Deletes, in one revision, the keys that are overdue by `lag_ms`, up to that change_cost().
  struct Sweep {
    std::size_t bytes = 0;
    std::uint64_t lag_ms = 0;
  };
  void expire(Sweep sweep);
  // The change_cost() of expiring the keys whose TTL the current command has set.
  std::size_t expiring_bytes() const { return expiring_bytes_; }

  // Resets the per-command limits. They apply only if `bounded`: from command version 2 on.
  // `bytes_max` is Command.deleteBytesMax.
  void begin_command(bool bounded, std::size_t bytes_max) {
    bounded_ = bounded;
    changes_in_command_ = 0;
    expiring_bytes_ = 0;
    transaction_bytes_max_ = bytes_max == 0 ? limits::kTransactionBytesMax : bytes_max;
    bytes_left_ =
        counts_bytes() ? std::min(limits::kWriteBytesMax, transaction_bytes_max_) : SIZE_MAX;
  }
  // Lowers the current command's limit of bytes.
  void limit_bytes(std::size_t bytes) {
    if (counts_bytes()) bytes_left_ = std::min(bytes_left_, bytes);
  }
  bool counts_bytes() const { return bounded_ && level() >= kLargeStateLevel; }
  bool bounded() const { return bounded_; }
  // The limit for work that can continue in a later entry. A transaction has its own limits.
  std::size_t changes_left() const {
    if (!bounded_) return SIZE_MAX;
    if (bytes_left_ == 0) return 0;
    return limits::kWriteKeysMax - std::min(limits::kWriteKeysMax, changes_in_command_);
  }
  std::size_t bytes_left() const { return bytes_left_; }
  // Errors: kTooManyOperations or kStorageFull, if several changes with that change_cost() are too
  // much for one atomic write.
  Status check_atomic_bytes(std::size_t bytes) const;
  // No delete removes reserved keys, but below kTreeLevel they count towards the scan limit.
  bool deletes_skip_reserved() const { return level() >= kTreeLevel; }
  // How many records one write may scan.
  std::size_t scan_max() const { return bounded_ ? limits::kWriteKeysScannedMax : SIZE_MAX; }

  // Completes the write. If it made changes, advances the revision and notifies the observer.
  void finish();

  // See State::compaction_step().
  CompactionStep compaction_step(Revision from, Revision target, std::size_t deletes_max,
                                 std::uint64_t bytes_max) const;
  // Advances the compaction revision, unless `target` is not ahead of it or is in the future. Also
  // erases one batch of the tombstones and large values that no read can need any more.
  void compact(Revision target);
  // True if some of those remain.
  bool compacting() const;

  // Revision 0 becomes revision 1, which has no changes.
  void skip_revision_zero();
  // Continues at a later revision, which has no changes. The history must be empty.
  void skip_to(Revision revision);

  // For an import: stores a change with the revisions and the version that `record` has, and does
  // not notify the observer. Before the compaction revision it leaves no history. `id` must grow
  // with each call, and from the compaction revision on must be `record.modified`.
  void load(ChangeId id, std::string_view key, KeyRecord record);

 private:
  void change(std::string_view key, KeyRecord record, const std::optional<KeyRecord>& newest);
  ChangeRecord write_change(std::string_view key, KeyRecord record, std::string_view value,
                            const std::optional<KeyRecord>& newest);
  static void count_change(KeyRecord& record, ChangeRecord& change,
                           const std::optional<KeyRecord>& newest);
  void store(std::string_view key, const KeyRecord& record, const std::optional<KeyRecord>& newest);
  std::optional<KeyRecord> record_in(Table table, std::string_view key) const;
  void move_attachment(std::string_view key, LeaseId from, LeaseId to);
  ChangeId erase_tombstones();
  void erase_released_values();

  TableWriter& writer_;
  LeaseTable& leases_;
  Expiries expiries_;
  StateObserver& observer_;
  const Origin& origin_;
  Revision revision_;
  Revision compacted_;
  std::uint64_t change_bytes_;
  std::vector<Change> changes_;  // of the write in progress
  bool bounded_ = false;
  std::size_t changes_in_command_ = 0;
  std::size_t expiring_bytes_ = 0;
  std::size_t bytes_left_ = SIZE_MAX;  // to the current command
  std::size_t transaction_bytes_max_ = SIZE_MAX;
  std::deque<std::string> kept_values_;  // the large values in `changes_` that puts have kept
  // Reused for every record.
  std::string change_buffer_;
  std::string key_buffer_;
};

// If the cursor of that table is at a reserved key, moves it past all of them, with one seek.
void skip_reserved_keys(const Tables& tables, Table table, std::unique_ptr<Cursor>& cursor);

// Iterates over the live keys of a range, in order. A write to any table invalidates it.
class LiveKeys {
 public:
  struct Options {
    std::string_view from = {};       // skip the keys before this one
    std::size_t scan_max = SIZE_MAX;  // records, including tombstones
    bool skip_reserved = false;
  };
  LiveKeys(const Tables& tables, const KeyRange& range) : LiveKeys(tables, range, Options()) {}
  LiveKeys(const Tables& tables, const KeyRange& range, Options options);

  bool valid() const { return valid_; }
  // The current live key or, after hit_limit(), the first key that was not scanned.
  std::string_view key() const { return cursor_->key(); }
  const KeyRecord& record() const { return record_; }
  void next();

  // True if the iteration stopped at `scan_max` before the end of the range.
  bool hit_limit() const { return hit_limit_; }
  std::size_t scanned() const { return scanned_; }

 private:
  void skip_tombstones();

  const Tables& tables_;
  KeyRange range_;
  std::unique_ptr<Cursor> cursor_;
  KeyRecord record_;
  bool valid_ = false;
  bool hit_limit_ = false;
  std::size_t scanned_ = 0;
  std::size_t scan_max_;
  bool skip_reserved_;
};

}  // namespace coord::service
