// LMDB writes its lock file through a mapping, even for a reader. If the file system has no room
// for that write, the process gets SIGBUS.
#pragma once

#include <filesystem>
#include <functional>

namespace coord::service {

// Runs `open`, which returns the result of mdb_env_open(), so that neither it nor a transaction
// ends the process that way. The caller must be the only user of the lock file at `path`.
// Throws DatabaseFailure, with kStorageFull if there is no room.
void open_with_lock_file(const std::filesystem::path& path, const std::function<int()>& open);

}  // namespace coord::service
