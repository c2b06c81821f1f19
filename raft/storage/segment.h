// One file of the log: its index, buffered reads, and the validation of its bytes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/result.h"
#include "raft/storage/file_system.h"
#include "raft/storage/format.h"

namespace coord::raft {

// The error for a corrupt log; names the file and the offset.
Error corrupt_log(const std::filesystem::path& path, std::uint64_t offset, std::string_view what);

// A segment's header, the end of its records, and a sparse index of its live entries. Owned by the
// log; one thread at a time.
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

// Buffered, mostly sequential reads of a segment file, so that small records do not cost a system
// call each. The window is small enough to stay in the CPU cache: reading a whole segment into
// fresh memory takes several times as long.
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

// --- Validation during recovery (see recovery.md) ------------------------------------------------

// Decodes and validates the header block of a segment.
Result<SegmentHeader> check_segment_header(const std::filesystem::path& path,
                                           std::span<const std::byte> content, ClusterId cluster,
                                           MemberId member, std::uint64_t number);

// Passes every record to `visit`, with its position and bytes, up to the first bytes that are not a
// record. If `visit` returns a description of a problem, the scan fails with kCorrupt. Returns the
// position after the last record.
using RecordVisitor = std::function<std::optional<std::string>(
    const Record& record, std::uint64_t position, std::span<const std::byte> bytes)>;
Result<std::uint64_t> scan_records(const std::filesystem::path& path, SegmentReader& content,
                                   std::uint64_t seed, const RecordVisitor& visit);

// Whether all bytes from `position` on are zero.
Result<bool> is_zero_from(SegmentReader& content, std::uint64_t position);

// Checks the bytes after the last record of the newest segment. Succeeds if they are the end of the
// log, or a torn write that was never reported durable. Returns kCorrupt if they contain a group
// that was written after the bytes at `end` were durable.
Status check_tail(const std::filesystem::path& path, SegmentReader& content, std::uint64_t seed,
                  std::uint64_t end);

}  // namespace coord::raft
