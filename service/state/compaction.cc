#include <algorithm>
#include <string>
#include <vector>

#include "service/state/history.h"
#include "service/state/keyspace.h"

namespace coord::service {

CompactionStep Keyspace::compaction_step(Revision from, Revision target, std::size_t deletes_max,
                                         std::uint64_t bytes_max) const {
  const Revision first = std::max(from, compacted_);
  if (target <= first) return {target, 0};
  // The compaction revision never splits a revision, and advances by at least one.
  const Revision least = first.next();
  const auto bytes_from = change_from(*this, first);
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
  if (moves) observer_.on_compacted(target);
}

bool Keyspace::compacting() const {
  const auto deleted = tables().seek(Table::kDeletes, {});
  return deleted->valid() && change_id(deleted->key()).revision < compacted_;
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
      const auto record = newest(deleted.key);
      // The key may have been recreated since, or deleted again.
      if (record && record->modified == deleted.by) writer_.erase(Table::kKeys, deleted.key);
      from = {deleted.by.revision, deleted.by.number + 1};
    }
  } while (more && !bounded_);
  return more ? from : ChangeId{compacted_, 0};
}

}  // namespace coord::service
