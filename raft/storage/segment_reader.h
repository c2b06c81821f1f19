// Buffered, mostly sequential reads of a segment file, so that small records do not cost a system
// call each. The window is small enough to stay in the CPU cache: reading a whole segment into
// fresh memory takes several times as long.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <span>
#include <vector>

#include "raft/storage/file_system.h"
#include "raft/storage/format.h"

namespace coord::raft {

class SegmentReader {
 public:
  // Borrows `path` and `file`, and never reads past `file_bytes`. The calls below return kCorrupt
  // if the file has become shorter than that.
  SegmentReader(const std::filesystem::path& path, File& file, std::uint64_t file_bytes)
      : path_(path), file_(file), file_bytes_(file_bytes) {}

  std::uint64_t file_bytes() const { return file_bytes_; }

  // The buffered bytes from `position` on: at least `size`, unless the file ends first. Valid until
  // the next call.
  Result<std::span<const std::byte>> at(std::uint64_t position, std::uint64_t size);

  struct Found {
    Record record;
    std::span<const std::byte> bytes;  // the encoded record
  };
  // The record at `position`, valid until the next call; nullopt if there is no valid record.
  Result<std::optional<Found>> record(std::uint64_t position, std::uint64_t seed);

 private:
  static constexpr std::uint64_t kWindowBytes = 128 * 1024;

  const std::filesystem::path& path_;
  File& file_;
  const std::uint64_t file_bytes_;
  std::uint64_t start_ = 0;
  std::vector<std::byte> window_;
};

}  // namespace coord::raft
