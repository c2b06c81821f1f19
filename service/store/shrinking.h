// Gives the space of a mostly empty database back to the file system. LMDB never shrinks its file,
// so reclaim() copies the records, a few thousand at a time, into a successor in the subdirectory
// "shrinking". Writes to records that it has already copied go to both databases. At the end one
// rename replaces the old one. A successor is never needed: a crash or a failure only discards it.
#pragma once

#include "service/store/database.h"

namespace coord::service {

// A database shrinks once at least half of it, and at least `free_bytes_min`, is free.
OpenDatabase shrinking(OpenDatabase inner, std::uint64_t free_bytes_min = std::uint64_t{8} << 20);

}  // namespace coord::service
