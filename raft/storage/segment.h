// One file of the log: its header, the end of its records, and a sparse index of its live entries.
// Owned by the log; one thread at a time.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "raft/base/result.h"
#include "raft/storage/file_system.h"
#include "raft/storage/format.h"

namespace coord::raft {

// The error for a corrupt log; names the file and the offset.
Error corrupt_log(const std::filesystem::path& path, std::uint64_t offset, std::string_view what);

class Segment {
 public:
  Segment(std::filesystem::path path, std::unique_ptr<File> file, const SegmentHeader& header,
          std::uint64_t file_bytes);

  const std::filesystem::path& path() const { return path_; }
  const SegmentHeader& header() const { return header_; }
  // Where the next record goes.
  std::uint64_t end() const { return end_; }
  std::uint64_t file_bytes() const { return file_bytes_; }
  // The last live entry before this segment: the header's, unless it has been truncated since.
  const LogId& previous() const { return previous_; }

  // The seed that the next segment must have.
  std::uint64_t seed_of_next() const { return next_seed(header_.seed, end_, last_checksum_); }

  // --- Bookkeeping, called as records are written or recovered --------------------------------

  void note_entry(Index index, std::uint64_t position);
  // Entries after `last` were truncated, in this or any other segment.
  void note_truncation(LogId last);
  // All entries so far are invalid, in any segment; the log restarts after `last`.
  void note_reset(LogId last);
  // A record with that checksum ends at `end`.
  void note_record(std::uint64_t end, std::uint64_t checksum);

  // --- The file -------------------------------------------------------------------------------

  // Appends the entries from `from`, which is in this segment, to at most `through` to `entries`.
  // Stops before exceeding the budget `bytes`, unless `entries` is empty. Decrements `bytes`, to
  // zero if the budget stopped the read.
  [[nodiscard]] Status read(Index from, Index through, std::size_t& bytes,
                            std::vector<Entry>& entries);

  [[nodiscard]] Status sync() { return file_->sync(); }
  File& file() { return *file_; }

 private:
  // The position of a live entry's record. Marked are the segment's first entry, the first entry
  // after a truncation, and then one entry every kMarkDistance bytes. From a mark on, live entries
  // are consecutive up to the index of the next mark.
  struct Mark {
    Index index;
    std::uint64_t position;
  };
  static constexpr std::uint64_t kMarkDistance = 32 * 1024;

  const std::filesystem::path path_;
  std::unique_ptr<File> file_;
  const SegmentHeader header_;
  const std::uint64_t file_bytes_;
  std::uint64_t end_ = kBlockBytes;
  std::uint64_t last_checksum_;
  LogId previous_;
  std::vector<Mark> marks_;
  bool mark_next_ = true;
};

}  // namespace coord::raft
