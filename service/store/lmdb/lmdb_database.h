// Database implemented on LMDB, using only its public API.
//
// The directory holds LMDB's data.mdb and lock.mdb. The named databases in data.mdb are:
//
//   "tN"      the table with number N
//   "layers"  the remainders of long keys (layers.h)
//   "store"   the store's properties, plus "version" (kStoreVersion) and "next_layer" (layers.h)
#pragma once

#include <cstddef>

#include "service/store/database.h"

namespace coord::service {

inline constexpr const char* kDataFile = "data.mdb";
inline constexpr const char* kLockFile = "lock.mdb";
// The version of the file's layout. Increase it for any change that an older coordd would misread.
inline constexpr std::string_view kStoreVersion = "coord store 9";

// The maximum size of the file. It reserves address space, not disk space.
inline constexpr std::size_t kMapBytes = std::size_t{1} << 38;
// The same, but at most a quarter of the process's addresses, because a snapshot needs a second
// map. An arm64 kernel may have only 512 GiB of them.
std::size_t fitting_map_bytes();

Result<std::unique_ptr<Database>> open_lmdb(const std::filesystem::path& directory,
                                            std::size_t map_bytes = fitting_map_bytes());
// A member's database: LMDB, with shrinking.h and value_files.h.
Result<std::unique_ptr<Database>> open_state(const std::filesystem::path& directory);
// The same for building a state in many small transactions, which no reader may overlap. Each one
// unmaps the pages that the last has read. Nothing is durable before sync_draft().
Result<std::unique_ptr<Database>> open_draft(const std::filesystem::path& directory);
[[nodiscard]] Status sync_draft(const std::filesystem::path& directory);
// A member's database for reading, while no process writes to it. Creates and changes no file, and
// is empty if data.mdb is missing or empty. Only check_files() reports a truncated file, so read
// within guard_faults() until it has passed.
Result<std::unique_ptr<Database>> open_state_to_read(const std::filesystem::path& directory);
// For reading only.
std::unique_ptr<Database> empty_database();

// Prefixes the message with the path of data.mdb, unless it names a file in that directory.
Error name_state_file(const std::filesystem::path& directory, Error error);

}  // namespace coord::service
