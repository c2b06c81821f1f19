// Keeps the bytes of Table::kValues in append-only files, beside another database that holds only
// their places. That database stays small, and space returns by deleting files.
//
//   N.values   values back to back, without headers: the stored tables' checksums cover them
//   kValues    'v', key -> file u64, offset u32, size u32, the last 8 bytes of the value
//              'p', key, part u32 -> a part of a value whose file is 0: see reusing_pages()
//   property   "value files": base u64, next file u64, and for each file its number, size and live
//              bytes as u64. File number K has the name N = base + K, in hexadecimal.
//
// A commit syncs the files before it records their new sizes, and removes a file once nothing in it
// is live. Readers keep theirs open. reclaim() appends the live rest of sparse files again.
//
//   at startup                               action
//   a file that is not in the property       remove it
//   a file that is longer than recorded      truncate it
//   a recorded file is missing or shorter    fail with kCorrupt
#pragma once

#include "raft/storage/file_system.h"
#include "service/store/database.h"

namespace coord::service {

// A file is closed at a sixteenth of the size of all, but not below `file_bytes_min`. `files` must
// outlive the databases.
OpenDatabase with_value_files(OpenDatabase inner, raft::FileSystem& files,
                              std::uint64_t file_bytes_min = std::uint64_t{2} << 20);
// The same without those actions. check_files() reports a missing or short file, and the values in
// the others can be read.
OpenDatabase with_value_files_to_read(OpenDatabase inner, raft::FileSystem& files);

}  // namespace coord::service
