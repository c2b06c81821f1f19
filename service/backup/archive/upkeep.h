// When an archive needs a new backup, and which of its files are dispensable. Both are decided from
// the folder as it is, and not from what its writer remembers. Any thread; blocks on the disk.
#pragma once

#include <cstdint>
#include <filesystem>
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

}  // namespace coord::service::archive
