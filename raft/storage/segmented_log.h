// The log as a list of segments. See log.h for the contract, format.h for the on-disk format, and
// recovery.md for what happens at open().
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/storage/log.h"
#include "raft/storage/segment.h"
#include "raft/storage/spare_segments.h"

namespace coord::raft {

class SegmentedLog final : public Log {
 public:
  SegmentedLog(FileSystem& file_system, LogOptions options);

  // Call once, before anything else.
  [[nodiscard]] Status recover();

  RecoveredLog recovered() const override { return recovered_; }
  Status repair() override;
  Status write(std::span<const Durable> batches) override;
  bool begin_write(std::span<const Durable> batches, std::function<void(Status)> done) override;
  Result<Slice> read(Index from, Index through, std::size_t bytes_max) override;
  Result<Index> cut(Index through) override;
  Status scrub(std::size_t bytes) override;
  std::uint64_t disk_bytes() const override;
  std::uint64_t room_bytes() const override;

 private:
  // A group is buffered in memory before it is written; larger ones are split. Only a group of a
  // single record can exceed this.
  static constexpr std::size_t kGroupBytesMax = 1 * limits::kMiB;
  static_assert(kGroupBytesMax <= UINT32_MAX);
  // Larger writes take too long to submit asynchronously.
  static constexpr std::size_t kAsyncWriteBytesMax = 64 * limits::kKiB;

  // --- recovery (segmented_log_recovery.cc) ---
  Status open_segments(const std::vector<std::uint64_t>& numbers);
  Status open_segment(std::uint64_t number, bool newest);
  // Checks that the segment continues the last one opened.
  Status check_continuity(const std::filesystem::path& path, const SegmentHeader& header) const;
  // Replays a record of the last segment opened; returns a description if it is invalid.
  std::optional<std::string> replay(const Record& record, std::uint64_t position);
  Status repair_end(Segment& segment, std::vector<std::byte> last_group);
  static Status erase_tail(Segment& segment);
  // Prepares to append after the segment's last record.
  Status resume(Segment& segment);

  // --- writing ---
  Status write_batches(std::span<const Durable> batches);
  Status put_batches(std::span<const Durable> batches);
  Status put_hard_state(const HardState& state);
  Status put_truncation(Index from);
  Status put_reset(LogId last);
  Status put_entry(const Entry& entry);
  Status put(Record record);
  Status flush();
  // Copies the group into the blocks to write.
  std::span<const Block> fill_blocks();
  void end_group();
  // Ensures that a file is ready for the next segment when this one is full.
  void prepare_next();
  // Starts a segment that has room for a record of that size.
  Status begin_segment(std::size_t record_bytes);
  // The file is smaller than `wanted` if the disk is nearly full, but never smaller than `needed`.
  Result<std::filesystem::path> new_file(std::uint64_t wanted, std::uint64_t needed);
  Status allocate(const std::filesystem::path& path, std::uint64_t file_bytes);
  Segment& active() { return *segments_.back(); }

  // --- bookkeeping, as records are written or recovered ---
  void note_entry(LogId id, std::uint64_t position);
  void note_truncation(LogId last);
  void note_reset(LogId last);
  // The entry before the first one retained.
  LogId base() const { return segments_.front()->previous(); }
  Term term_at(Index index) const;

  template <class T>
  T latch_error(T result);

  FileSystem& file_system_;
  const LogOptions options_;
  SpareSegments spares_;
  RecoveredLog recovered_;

  // What recover() has found for repair() to do.
  struct Repairs {
    std::vector<std::string> names;  // in the directory
    std::vector<std::byte> last_group = {};
    bool has_torn_tail = false;
  };
  std::optional<Repairs> repairs_;

  Index scrubbed_;                 // the last entry that scrub() has read
  std::int64_t scrub_credit_ = 0;  // in bytes; a large entry leaves a debt

  // Never empty after repair().
  std::deque<std::unique_ptr<Segment>> segments_;
  HardState hard_state_;
  LogId last_;
  // The first live entry of every term.
  std::deque<LogId> terms_;
  // The group being buffered; starts at group_start_ in the active segment.
  std::vector<std::byte> group_;
  std::uint64_t group_start_ = 0;
  std::size_t usual_group_bytes_ = 0;  // a moving average
  // The blocks being written. Between writes, the block in which the next group starts, because
  // that block is rewritten with the group.
  std::vector<Block> blocks_;
  // The active segment, for writing. Declared after blocks_, which must outlive a write in flight.
  std::unique_ptr<BlockFile> output_;
  // The first error since open(); every later call returns it.
  std::optional<Error> failed_;
};

}  // namespace coord::raft
