#include "service/backup/stopped_state.h"

#include <algorithm>

#include "service/state/records.h"
#include "service/store/fault_guard.h"
#include "service/store/lmdb_database.h"

namespace coord::service {

namespace {

// Both tables are appended in order, so their newest records suffice.
bool has_appends_of(const Overlay& journal, const Tables& state) {
  ChangeId change;
  ChangeId value;
  for (const Table table : {Table::kKeys, Table::kTombstones}) {
    for (const Overlay::Record* record : journal.records(table)) {
      KeyRecord key;
      if (record->erased || !decode(record->value(), key)) continue;
      change = std::max(change, key.modified);
      value = std::max(value, key.value.id());
    }
  }
  const ChangeKey newest(change);
  const bool is_kept =
      change != ChangeId() && std::string_view(newest) >= journal.front(Table::kChanges);
  return (!is_kept || state.get(Table::kChanges, newest)) &&
         (value == ChangeId() || state.get(Table::kValues, ChangeKey(value)));
}

}  // namespace

Result<std::unique_ptr<StateView>> open_stopped_state(const std::filesystem::path& directory) {
  auto state = StateView::open(directory);
  if (!state.ok() || (*state)->journal() == nullptr) return state;
  bool fits = true;
  // A damaged record is there, and left to the scrub.
  if (guard_faults([&] { fits = has_appends_of(*(*state)->journal(), **state); }).ok() && !fits) {
    (*state)->reject_journal(make_error(ErrorCode::kCorrupt,
                                        "{} is older than the journal beside it",
                                        (directory / kDataFile).string()));
  }
  return state;
}

}  // namespace coord::service
