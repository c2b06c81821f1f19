#include "service/backup/stopped_state.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <string>

#include "service/state/records.h"
#include "service/store/lmdb/fault_guard.h"
#include "service/store/lmdb/lmdb_database.h"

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

Result<std::unique_ptr<StateView>> open_with_one_header(const std::filesystem::path& directory) {
  namespace fs = std::filesystem;
  const Error no_copy = make_error(ErrorCode::kIo,
                                   "{} cannot be opened, and a copy is needed to mend it: set "
                                   "TMPDIR to a folder with room for that",
                                   (directory / kDataFile).string());
  std::error_code error;
  std::string copy = fs::temp_directory_path(error) / "coord-state-XXXXXX";
  if (error || ::mkdtemp(copy.data()) == nullptr) return no_copy;
  for (const auto& file : fs::directory_iterator(fs::absolute(directory), error)) {
    const fs::path own = copy / file.path().filename();
    if (own.filename() != kDataFile) fs::create_symlink(file, own, error);
  }
  std::unique_ptr<StateView> found;
  std::ifstream original(directory / kDataFile, std::ios::binary);
  std::ofstream mended(fs::path(copy) / kDataFile, std::ios::binary);
  const std::streamsize page_bytes = ::sysconf(_SC_PAGESIZE);
  std::string page(static_cast<std::size_t>(page_bytes), '\0');
  while (mended && original.read(page.data(), page_bytes)) mended << page;
  original.clear();
  for (original.seekg(0); !found && original.tellg() < 2 * page_bytes;) {
    if (!original.read(page.data(), page_bytes)) break;
    if (!(mended.seekp(0) << page << page << std::flush)) break;
    if (auto state = open_stopped_state(copy); state.ok()) found = std::move(*state);
  }
  fs::remove_all(copy, error);  // the view keeps its files open
  if (!mended) return no_copy;
  return found;
}

}  // namespace coord::service
