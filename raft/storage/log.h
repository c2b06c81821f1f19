// The durable log of one member: append-only segments of checksummed records. Entries, hard state
// and markers share one stream, so one write makes a whole batch durable.
//
// One thread at a time uses a Log (LogWriter decides which; a simulation has only one). Any I/O
// error after open() is fatal: the file's state is unknown (a failed fsync may have lost the
// pages), and the process must stop. The exception is LogOptions::wait_for_space.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "raft/core/output.h"
#include "raft/storage/file_system.h"

namespace coord::raft {

struct LogOptions {
  std::filesystem::path directory;
  // Written into every segment; a log of another cluster or member is refused at open.
  ClusterId cluster;
  MemberId member;
  std::size_t segment_bytes = limits::kSegmentBytes;
  // A new log starts with a small segment, so that a new member need not first fill a large file
  // with zeroes.
  std::size_t first_segment_bytes = 4 * limits::kMiB;
  // Prepare the next segment on a separate thread. If false (simulations), write() prepares it.
  bool prepare_in_background = true;
  // Called on the writing thread when a write finds the disk full. It waits briefly and
  // returns true to retry. If it returns false or is null, the write fails.
  std::function<bool()> wait_for_space = {};
  // open() changes no file. The repairs wait for repair(), or for the first write().
  bool defer_repair = false;
};

// What open() found on disk.
struct RecoveredLog {
  HardState hard_state;
  Index first_index;  // of the oldest entry kept; last.index + 1 if there is none
  LogId last;         // the newest entry, or the position at which the log was cut or reset
  std::vector<LogId> terms = {};  // the first retained entry of each term
};

class Log {
 public:
  // Opens or creates the log, and makes the repairs listed in recovery.md. Any other problem is an
  // Error whose message names the file, the offset and the remedy: kWrongCluster, kWrongMember,
  // kUnsupported (written by a later version), kIo or kCorrupt.
  static Result<std::unique_ptr<Log>> open(FileSystem& file_system, LogOptions options);
  virtual ~Log() = default;

  virtual RecoveredLog recovered() const = 0;
  // See LogOptions::defer_repair. Must precede begin_write(), cut(), scrub() and room_bytes().
  [[nodiscard]] virtual Status repair() { return {}; }

  // Writes the batches in order and makes them durable with one sync (more if they do not fit into
  // one segment). A crash leaves a prefix of the records. Hard state is written first, so that no
  // entry survives without its term.
  [[nodiscard]] virtual Status write(std::span<const Durable> batches) = 0;

  // Asynchronous write(). `done` runs later, as described at BlockFile::begin_write(), and the log
  // must not be used until then. Returns false and does nothing if this write would block.
  // After kStorageFull, with LogOptions::wait_for_space, the next call must be write(), which
  // writes these batches again before its own.
  [[nodiscard]] virtual bool begin_write(std::span<const Durable> batches,
                                         std::function<void(Status)> done) = 0;

  // Reads entries from `from` to at most `through`, up to `bytes_max` but at least one, with the ID
  // of the preceding entry. Errors: kCompacted if `from` was cut, kInvalidArgument if it is past
  // the last entry.
  struct Slice {
    LogId previous;
    std::vector<Entry> entries;
  };
  [[nodiscard]] virtual Result<Slice> read(Index from, Index through, std::size_t bytes_max) = 0;

  // Removes whole segments whose entries are all at or below `through`, durably. Returns the first
  // index that is still kept.
  [[nodiscard]] virtual Result<Index> cut(Index through) = 0;

  // Checks the segments with check_file_in_use(), and verifies about that many more bytes of the
  // closed ones, starting again at their end.
  [[nodiscard]] virtual Status scrub(std::size_t /*bytes*/) { return {}; }

  // Bytes that the segments take on disk.
  virtual std::uint64_t disk_bytes() const = 0;
  // How much of disk_bytes() can still be written before the log must grow.
  virtual std::uint64_t room_bytes() const = 0;
};

}  // namespace coord::raft
