// When an archive needs a new backup, which of its files are dispensable, and whether it is
// damaged. All is decided from the folder as it is, and not from what its writer remembers. Any
// thread; blocks on the disk.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "service/backup/archive/contents.h"

namespace coord::service::archive {

// Whether the newest entries can be replayed from the newest backup, judged by the files' names.
bool looks_complete(const Contents& archive);
// The same, but reads those files.
bool is_complete(const Contents& archive);

// Whether a complete archive should get another backup: when the entries since the last one are
// larger than it, and at least daily, so that old files can be deleted. `keep_for`: zero is
// forever.
bool wants_backup(const Contents& archive, milliseconds keep_for);

// Deletes the files before the newest backup that is from `keep_for` before `now_ms` or earlier,
// once it has read that backup and found it intact. Returns how many.
Result<std::size_t> prune(const Contents& archive, milliseconds keep_for, std::uint64_t now_ms);

// Finds damage in an archive that is being written, without reading all of it each time.
class DamageMonitor final {
 public:
  // Reads the files that are new or changed. If one is damaged or gone, and twice a day, it surveys
  // the archive and returns Survey::damage.
  std::vector<std::string> check(const Contents& archive);

 private:
  using Version = std::pair<std::uint64_t, std::filesystem::file_time_type>;  // size, last write

  std::map<std::filesystem::path, Version> seen_;
  std::chrono::steady_clock::time_point survey_at_;
};

}  // namespace coord::service::archive
