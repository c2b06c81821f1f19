// LMDB writes its lock file through a mapping, even for a reader. If the file system has no room
// for that write, the process gets SIGBUS. These two steps around mdb_env_open() prevent that. The
// caller must be the only user of the database.
#pragma once

#include <filesystem>

#include "raft/base/result.h"

namespace coord::service {

// Before: gives the file its blocks. Errors: kStorageFull, kIo.
[[nodiscard]] Status allocate_lock_file(const std::filesystem::path& path);
// After: btrfs needs room again after each writeback, so there the mapping is replaced by memory
// with the same content. No other thread may use the database yet.
void detach_lock_file(const std::filesystem::path& path);

}  // namespace coord::service
