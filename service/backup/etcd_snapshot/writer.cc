#include "service/backup/etcd_snapshot/writer.h"

#include <openssl/evp.h>

#include <algorithm>
#include <bit>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/check.h"
#include "service/backup/etcd_snapshot/accounts.h"
#include "service/backup/etcd_snapshot/field_writer.h"
#include "service/backup/etcd_snapshot/format.h"
#include "service/state/access/accounts.h"
#include "service/state/access/tokens.h"
#include "service/state/encoding.h"
#include "service/state/records.h"
#include "service/state/state.h"
#include "service/store/stored_tables.h"

namespace coord::service::etcd {

namespace {

using format::KeyField;
using format::LeaseField;

// The id of a lease that stands in for the TTLs of keys is this plus its TTL in seconds.
constexpr std::uint64_t kStandInLeaseBase = std::uint64_t{0x74746c} << 40;

std::string revision_bytes(Revision revision, std::uint64_t position) {
  std::string bytes;
  KeyEncoder(bytes).u64(revision.value()).u8(format::kRevisionSeparator).u64(position);
  return bytes;
}

// A record from before the compaction that is still visible, and where the state has it.
struct Survivor {
  ChangeId modified;
  Table table;  // kKeys, or kChanges if a later change has replaced it
  std::string key;

  friend auto operator<=>(const Survivor&, const Survivor&) = default;
};

// Sorts survivors in bounded memory. Each round is offered all of them, and keeps the oldest that
// no earlier round has kept.
class SurvivorSorter {
 public:
  void offer(ChangeId modified, Table table, std::string_view key) {
    // Spares most of them the copy.
    if ((from_ && modified < from_->modified) || (until_ && modified > until_->modified)) return;
    Survivor survivor{modified, table, std::string(key)};
    if ((from_ && survivor < *from_) || (until_ && survivor >= *until_)) return;
    bytes_ += bytes_of(survivor);
    kept_.insert(std::move(survivor));
    while (bytes_ > kBytesMax) until_ = remove(std::prev(kept_.end()));
  }
  bool empty() const { return kept_.empty(); }
  Survivor take() { return remove(kept_.begin()); }
  // False if the last round has left none out.
  bool begin_round() {
    from_ = std::exchange(until_, std::nullopt);
    return from_.has_value();
  }

 private:
  static constexpr std::size_t kBytesMax = std::size_t{32} << 20;

  static std::size_t bytes_of(const Survivor& survivor) {
    return sizeof(Survivor) + 4 * sizeof(void*) + survivor.key.size();
  }
  Survivor remove(std::set<Survivor>::const_iterator at) {
    bytes_ -= bytes_of(*at);
    return std::move(kept_.extract(at).value());
  }

  std::set<Survivor> kept_;  // those in [from_, until_)
  std::size_t bytes_ = 0;
  std::optional<Survivor> from_;
  std::optional<Survivor> until_;
};

// One pass over the state, which turns its records into pages.
class StatePass {
 public:
  // Without a layout, the pass only measures: large values are zeros.
  StatePass(const ReadTransaction& read, std::optional<PageWriter::Layout> layout)
      : tables_(read),
        measures_(!layout),
        pages_(layout.value_or(PageWriter::Layout())),
        meta_(read_record<Meta>(Table::kMeta, kMetaKey, stored(Table::kMeta, kMetaKey))),
        cursor_(tables_.seek(Table::kLeases, {})) {
    write_accounts(tables_, pages_);
    add_own(Table::kMeta, kMetaKey, stored(Table::kMeta, kMetaKey));
  }

  // The next pages; empty at the end. Throws DatabaseFailure.
  std::string next(const std::function<bool()>& keep_going) {
    while (step_ != nullptr && !pages_.has_output()) {
      if (!keep_going()) {
        throw DatabaseFailure{make_error(ErrorCode::kCancelled, "the snapshot was cancelled")};
      }
      (this->*step_)();
    }
    return pages_.take_output();
  }
  PageWriter::Layout layout() const { return layout_; }  // at the end

 private:
  // Each step adds about one record, or selects the next step. They follow in the file's order.
  using Step = void (StatePass::*)();

  void add_lease_owner() {
    if (!cursor_->valid()) return go_to(&StatePass::add_account, Table::kAuth);
    if (!current<LeaseRecord>(Table::kLeases).owner.empty()) {
      add_own(Table::kLeases, cursor_->key(), cursor_->value());
    }
    cursor_->next();
  }

  void add_account() {
    if (!cursor_->valid()) {
      pages_.end_bucket(format::kCoordBucket);
      return go_to(&StatePass::find_unchanged_key, Table::kKeys);
    }
    if (!cursor_->key().starts_with(kTokenRecordPrefix) && cursor_->key() != kDisabledKey) {
      add_own(Table::kAuth, cursor_->key(), cursor_->value());
    }
    cursor_->next();
  }

  // These three steps add the records that have survived the compaction. Each must be filed under
  // its own revision, from which etcd builds its index; 3.7 answers `keys_only` from that alone.
  void find_unchanged_key() {
    if (!cursor_->valid()) return go_to_history(&StatePass::find_replaced_key);
    const auto record = current<KeyRecord>(Table::kKeys);
    if (!record.deleted && record.modified.revision < meta_.compacted) {
      survivors_.offer(record.modified, Table::kKeys, cursor_->key());
    }
    cursor_->next();
  }

  void find_replaced_key() {
    if (!cursor_->valid()) return go_to_history(&StatePass::add_survivor);
    const auto change = current<ChangeRecord>(Table::kChanges);
    if (change.replaced && change.previous.revision < meta_.compacted &&
        change_id(cursor_->key()).revision > meta_.compacted) {
      survivors_.offer(change.previous, Table::kChanges, cursor_->key());
    }
    cursor_->next();
  }

  void add_survivor() {
    if (survivors_.empty()) {
      if (survivors_.begin_round()) return go_to(&StatePass::find_unchanged_key, Table::kKeys);
      return go_to_history(&StatePass::add_change);
    }
    const auto [modified, table, key] = survivors_.take();
    if (table == Table::kKeys) {
      return add_put(modified.revision, key,
                     read_record<KeyRecord>(table, key, stored(table, key)));
    }
    const auto change = read_record<ChangeRecord>(table, key, stored(table, key));
    CHECK(change.replaced.has_value());
    add_put(modified.revision, change.key,
            {.create_revision = change.replaced->create_revision,
             .modified = modified,
             .version = change.replaced->version,
             .lease = change.replaced->lease,
             .value = change.replaced->value,
             .expires_ms = change.replaced->expires_ms});
  }

  // etcd derives a key's next version and create revision from the number of its records. So where
  // a transaction has merged several writes of a key, each needs a record again.
  void add_change() {
    if (!cursor_->valid()) return end_keys();
    const ChangeId id = change_id(cursor_->key());
    const auto change = current<ChangeRecord>(Table::kChanges);
    if (change.deleted) {
      add_delete(id.revision, change.key);
      return cursor_->next();
    }
    if (version_ == 0) {
      version_ = change.version;
      // A key's first record in the file may have any version.
      if (id.revision > meta_.compacted && change.create_revision == id.revision) {
        if (change.replaced) add_delete(id.revision, change.key);
        version_ = 1;
      } else if (id.revision > meta_.compacted && change.replaced) {
        version_ = std::min(version_, change.replaced->version + 1);
      }
    }
    add_put(id.revision, change.key,
            {.create_revision = change.create_revision,
             .modified = id,
             .version = version_,
             .lease = change.lease,
             .value = change.value,
             .expires_ms = change.expires_ms});
    if (version_++ < change.version) return;
    version_ = 0;
    cursor_->next();
  }

  void end_keys() {
    // The newest revisions may have changed only locks. `etcdutl --bump-revision` leaves the same.
    if (meta_.revision > std::max(revision_, Revision(1))) pages_.add(next_key(meta_.revision), "");
    pages_.end_bucket(format::kKeyBucket);
    step_ = &StatePass::add_lease;
  }

  // A lease that has ended may still have keys, which are deleted in batches. etcd would keep them
  // forever, so it gets that lease with the shortest TTL.
  void add_lease() {
    std::optional<std::uint64_t> id;
    if (!stand_ins_.empty()) id = *stand_ins_.begin();
    for (const Table table : {Table::kLeases, Table::kLeaseKeys}) {
      const auto at = tables_.seek(table, number_key(last_lease_ + 1));
      if (!at->valid() || last_lease_ == UINT64_MAX) continue;
      id = std::min(id.value_or(UINT64_MAX), number_of_key(at->key()));
    }
    if (!id) return finish();
    last_lease_ = *id;
    const std::string key = number_key(*id);
    seconds ttl(stand_ins_.erase(*id) != 0 ? *id - kStandInLeaseBase : 1);
    if (const auto lease = tables_.get(Table::kLeases, key)) {
      ttl = std::chrono::ceil<seconds>(read_record<LeaseRecord>(Table::kLeases, key, *lease).ttl);
    }
    FieldWriter<LeaseField> fields;
    fields.number(LeaseField::kId, *id);
    fields.number(LeaseField::kTtlSeconds, static_cast<std::uint64_t>(ttl.count()));
    pages_.add(key, fields.take());
  }

  void finish() {
    pages_.end_bucket(format::kLeaseBucket);
    if (!meta_.compacted.is_zero()) {
      pages_.add(std::string(format::kFinishedCompaction), revision_bytes(meta_.compacted, 0));
      pages_.add(std::string(format::kScheduledCompaction), revision_bytes(meta_.compacted, 0));
    }
    pages_.end_bucket(format::kMetaBucket);
    layout_ = pages_.finish();
    step_ = nullptr;
  }

  void go_to(Step step, Table table, std::string_view from = {}) {
    step_ = step;
    cursor_ = tables_.seek(table, from);
  }
  void go_to_history(Step step) { go_to(step, Table::kChanges, ChangeKey({meta_.compacted, 0})); }

  template <class Record>
  Record current(Table table) const {
    return read_record<Record>(table, cursor_->key(), cursor_->value());
  }
  std::string_view stored(Table table, std::string_view key) const {
    const auto value = tables_.get(table, key);
    if (!value) unreadable_record(table, key);
    return *value;
  }

  void add_own(Table table, std::string_view key, std::string_view value) {
    pages_.add(static_cast<char>(table) + std::string(key), std::string(value));
  }
  void add_delete(Revision at, std::string_view key) {
    if (is_reserved(key)) return;
    pages_.add(next_key(at) + format::kTombstoneMark,
               FieldWriter<KeyField>().bytes(KeyField::kKey, key).take());
  }
  void add_put(Revision at, std::string_view key, const KeyRecord& record) {
    if (is_reserved(key)) return;
    FieldWriter<KeyField> fields;
    fields.bytes(KeyField::kKey, key).number(KeyField::kCreated, record.create_revision.value());
    fields.number(KeyField::kModified, record.modified.revision.value());
    fields.number(KeyField::kVersion, record.version);
    if (record.value.is_inline()) {
      fields.bytes(KeyField::kValue, record.value.inline_bytes());
    } else if (measures_) {
      fields.bytes(KeyField::kValue, std::string(record.value.size(), '\0'));
    } else {
      fields.bytes(KeyField::kValue, stored(Table::kValues, ChangeKey(record.value.id())));
    }
    pages_.add(next_key(at), fields.number(KeyField::kLease, lease_for(record)).take());
  }
  std::uint64_t lease_for(const KeyRecord& record) {
    if (record.expires_ms == 0) return record.lease.value();
    const std::uint64_t left_s =
        (std::max(record.expires_ms, meta_.clock_ms) - meta_.clock_ms) / 1000;
    // Rounded up to a second or by under 1%, so that a few thousand leases cover all TTLs.
    const std::uint64_t step_s = std::bit_floor((left_s / 128) | 1);
    return *stand_ins_.insert(kStandInLeaseBase + (left_s / step_s + 1) * step_s).first;
  }
  std::string next_key(Revision at) {
    if (std::exchange(revision_, at) != at) position_ = 0;
    return revision_bytes(at, position_++);
  }

  StoredTables tables_;
  const bool measures_;
  PageWriter pages_;
  const Meta meta_;
  Step step_ = &StatePass::add_lease_owner;
  std::unique_ptr<Cursor> cursor_;
  SurvivorSorter survivors_;
  Revision revision_;           // of the last record in the bucket of keys
  std::uint64_t position_ = 0;  // of the next record within that revision
  std::uint64_t version_ = 0;   // the next one of the cursor's change; zero: it is not begun
  std::uint64_t last_lease_ = 0;
  std::set<std::uint64_t> stand_ins_;  // those that are not yet written
  PageWriter::Layout layout_;
};

}  // namespace

struct SnapshotWriter::Progress {
  Progress(const ReadTransaction& read, PageWriter::Layout layout) : pass(read, layout) {
    CHECK(hash != nullptr && EVP_DigestInit_ex(hash.get(), EVP_sha256(), nullptr) == 1);
  }

  StatePass pass;
  const std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> hash{EVP_MD_CTX_new(), EVP_MD_CTX_free};
  std::uint64_t offset = 0;
  std::string unread;  // the bytes from `offset` on
};

Result<SnapshotWriter> SnapshotWriter::open(PinnedState state, std::function<bool()> keep_going) {
  SnapshotWriter writer;
  try {
    writer.position_ = position_in(*state.transaction).complete;
    StatePass pass(*state.transaction, std::nullopt);
    while (!pass.next(keep_going).empty()) continue;
    writer.layout_ = pass.layout();
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
  writer.state_ = std::move(state);
  writer.keep_going_ = std::move(keep_going);
  return writer;
}

std::uint64_t SnapshotWriter::size() const {
  return layout_.pages * PageWriter::kPageBytes + format::kHashBytes;
}

Result<Bytes> SnapshotWriter::read(std::uint64_t offset, std::size_t bytes_max) {
  if (offset != (progress_ ? progress_->offset : 0)) {
    return make_error(ErrorCode::kInvalidArgument, "this snapshot must be read in order");
  }
  try {
    if (!progress_) progress_ = std::make_shared<Progress>(*state_.transaction, layout_);
    std::string& unread = progress_->unread;
    EVP_MD_CTX* const hash = progress_->hash.get();
    while (unread.size() < bytes_max && offset + unread.size() < size()) {
      std::string pages = progress_->pass.next(keep_going_);
      if (pages.empty()) {
        CHECK(progress_->pass.layout() == layout_);
        pages.resize(format::kHashBytes);
        CHECK(EVP_DigestFinal_ex(hash, reinterpret_cast<unsigned char*>(pages.data()), nullptr) ==
              1);
      } else {
        CHECK(EVP_DigestUpdate(hash, pages.data(), pages.size()) == 1);
      }
      unread += pages;
    }
    Bytes piece = Bytes::copy_of(std::string_view(unread).substr(0, bytes_max));
    unread.erase(0, piece.size());
    progress_->offset += piece.size();
    return piece;
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

}  // namespace coord::service::etcd
