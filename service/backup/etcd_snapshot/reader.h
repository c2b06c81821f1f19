// Reads etcd's snapshot file, or the database of a stopped member (format.h), as a backup.
//
// Any thread; blocks on the disk.
#pragma once

#include <cstdint>
#include <filesystem>
#include <string>

#include "raft/base/result.h"
#include "raft/storage/files.h"
#include "service/backup/backup_file.h"
#include "service/backup/etcd_snapshot/page_reader.h"

namespace coord::service::etcd {

// The database in `path` if that is a member's data directory; otherwise `path`.
std::filesystem::path find_database(const std::filesystem::path& path);

// Whether the file starts like etcd's. False for a pipe. Does not move the file's position.
bool is_snapshot(const FileDescriptor& file);

// The file must be seekable. `name` is for errors.
ReadAt read_at(FileDescriptor file, const std::string& name);

// The file must be seekable. etcd cannot open it while the source exists. Errors: kInUse, kIo.
Result<BackupSource> open_snapshot(FileDescriptor file, const std::string& name);

// Passes the contents of a file of that size to `state`. Errors: as StateImport's and `read`'s.
Status read_snapshot(const ReadAt& read, std::uint64_t size, StateImport& state);

}  // namespace coord::service::etcd
