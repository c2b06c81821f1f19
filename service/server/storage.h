// Opens a member's log and state on the real file system, and converts older state formats.
#pragma once

#include <filesystem>
#include <memory>

#include "raft/storage/file_system.h"
#include "service/store/database.h"

namespace coord::service {

// Opens or creates the database in `directory`. Usable as an OpenDatabase.
Result<std::unique_ptr<Database>> open_state(const std::filesystem::path& directory);

// Builds a database in `directory` from a snapshot of the current format or of format 1.
Result<std::unique_ptr<Database>> build_state(raft::FileSystem& files,
                                              const std::filesystem::path& file,
                                              const std::filesystem::path& directory);

// Converts the state in `directory` if an older version wrote it. Atomic: a crash leaves either the
// old state or the new one.
[[nodiscard]] Status migrate_state(const std::filesystem::path& directory);

}  // namespace coord::service
