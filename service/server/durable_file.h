// Small files that are read once and replaced as a whole. Any thread; takes as long as the disk
// does.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "raft/base/result.h"

namespace coord::service {

// Returns nullopt if the file does not exist.
Result<std::optional<std::string>> read_file(const std::filesystem::path& path);

// Atomic and durable: a crash leaves the old file or the new one, and the new one after return.
Status replace_file(const std::filesystem::path& path, const std::string& text);

// Append a checksum line, and verify and strip it (kCorrupt on a mismatch).
std::string with_checksum(const std::string& text);
Result<std::string> without_checksum(const std::string& text);

}  // namespace coord::service
