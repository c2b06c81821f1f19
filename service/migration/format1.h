// Reads the state that coordd wrote up to 430f445 (format 1, "coord store 8") and converts it into
// the current records. It never writes to the files.
//
// Any thread, provided that no process has the file open for writing.
#pragma once

#include <filesystem>
#include <functional>
#include <string_view>

#include "raft/base/result.h"
#include "raft/core/types.h"
#include "service/state/tables.h"

namespace coord::service {

// Whether the file, a member's state/data.mdb, holds such a state. Safe to call for any path; false
// for a truncated file.
bool is_format1(const std::filesystem::path& file);

// The views are valid during the call. Exceptions propagate; it must not throw LmdbFailure.
using PutRecord = std::function<void(Table table, std::string_view key, std::string_view value)>;

struct Format1State {
  // The last entry of the snapshot that this state was installed from; zero if there was none.
  raft::LogId installed{};
};

// Calls `put` for every record, ordered by table number and then by key. Anonymous memory stays
// below 100 MiB, whatever the size of the state. Errors: kCorrupt (`put` may already have been
// called), kUnsupported, kIo.
[[nodiscard]] Result<Format1State> read_format1(const std::filesystem::path& path,
                                                const PutRecord& put);

}  // namespace coord::service
