// Detects that a file was deleted, moved, replaced or cut while this process has it open. Writes to
// its descriptor would go on succeeding, and be missing after a restart.
#pragma once

#include <cstdint>
#include <filesystem>
#include <shared_mutex>

#include "raft/base/result.h"

namespace coord::raft {

inline constexpr const char* kRescuedSuffix = ".rescued";

// Each series of checks shares this lock, and a failing process takes it before it exits. Otherwise
// the first thread to fail would cut off another's copies.
std::shared_timed_mutex& file_checks();

// Fails with kCorrupt if the file is shorter than `bytes_min`, and with kIo if `path` no longer
// names it. The process must then stop. A file that has no name left would end with the process, so
// it is first copied to `path` or, if that is taken, beside it. Nothing may write to it meanwhile.
// Accepts a negative descriptor, which is that of a simulated file.
[[nodiscard]] Status check_file_in_use(int descriptor, const std::filesystem::path& path,
                                       std::uint64_t bytes_min);

}  // namespace coord::raft
