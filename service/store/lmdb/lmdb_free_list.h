// Checks of an LMDB file that read its list of free pages.
//
// One detects a truncated file. LMDB maps its file without checking the length, so reading a page
// that was cut off would raise SIGBUS.
//
// A healthy file may also end before its last page: LMDB never writes a page that one transaction
// both allocates and frees. Such pages are on the free list, and LMDB never reads a free page.
#pragma once

#include <lmdb.h>

#include <cstdint>

namespace coord::service {

struct LmdbLength {
  std::uint64_t file_bytes = 0;
  std::uint64_t allocated_bytes = 0;  // up to the end of the last page, written or not
  bool truncated = false;             // a page that is in use lies past the end of the file
};

// Call it before anything else reads the open environment. It does not change the file. Any thread.
// Throws LmdbFailure.
LmdbLength measure_lmdb(MDB_env* env);

// Throws kCorrupt if the list is malformed, or names a page twice or one that cannot exist. A
// number that damage has turned into that of a page in use passes, if it is still in order.
void check_free_list(MDB_txn* read);

}  // namespace coord::service
