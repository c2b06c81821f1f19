// Tracks the free space on the data directory's disk and classifies how full it is.
//
// Free space is what the file system offers this process plus the unused space inside the state
// file, which records of any size can use. A reserve is kept for work that must continue while
// writes are refused: deletes (which at first add to the history), compactions, checkpoints and the
// log.
//
// Loop thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>

#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "raft/core/message.h"
#include "service/health/cluster_space.h"
#include "service/store/store.h"

namespace coord::service {

// A write that fails although the file system has this much free has met another limit.
inline constexpr std::uint64_t kAmpleBytes = 16 * limits::kMiB;

// Saturating subtraction.
constexpr std::uint64_t excess(std::uint64_t bytes, std::uint64_t over) {
  return bytes > over ? bytes - over : 0;
}

struct DiskUsage {
  std::uint64_t total = 0;          // size of the file system, or the quota; 0: unknown
  std::uint64_t available = 0;      // free in it for this process, with the ballast
  std::uint64_t reusable = 0;       // free inside the state file
  std::uint64_t log_room = 0;       // free inside the log's files
  bool checkpoint_blocked = false;  // a checkpoint is blocked by lack of space
  bool pinned = false;              // a snapshot or backup keeps freed space from returning
  bool log_blocked = false;
  bool lacks_inodes = false;
  std::uint64_t pending = 0;  // committed, and not yet in the state's files
  std::uint64_t state_bytes = 0;
  std::uint64_t log_bytes = 0;
  std::uint64_t ballast = 0;
  std::uint64_t quota = 0;  // the measured limit on those three; 0: none is known
  // As in Database::Space. DiskSpace::poll() clears the first unless the map is the nearer limit.
  std::uint64_t map_bytes = 0;
  std::uint64_t map_room = 0;

  std::uint64_t free() const { return available + reusable; }
};

// Error: kIo if statvfs fails.
Result<DiskUsage> read_disk_usage(const std::filesystem::path& directory);

// Disk budgets of a member's components, scaled down on small disks.
struct DiskBudget {
  std::size_t checkpoint_bytes = kCheckpointBytes;
  std::size_t segment_bytes = limits::kSegmentBytes;
  std::size_t uncommitted_bytes = limits::kUncommittedBytesMax;
  std::uint64_t log_tail_bytes = limits::kLogTailBytesMax;
  std::uint64_t log_bytes_kept = 0;  // caps the setting of the same name
  // Two checkpoints, each as a journal and as its copy in the state, and two segments of the log;
  // at most a quarter of the disk.
  std::uint64_t reserve = 0;
};
DiskBudget disk_budget(std::uint64_t disk_bytes);

// In order of severity.
enum class DiskLevel : std::uint8_t {
  kEnough,
  kLow,        // below twice the reserve: warn
  kShort,      // below the reserve: compact history
  kFull,       // compaction was not enough: refuse new data
  kExhausted,  // the reserve is nearly used up: see full_follower.h
};
// `before` is the previous level. Hysteresis: leaving a level takes somewhat more free space than
// the threshold for entering it.
DiskLevel disk_level(const DiskUsage& usage, std::uint64_t reserve, bool has_history_to_compact,
                     DiskLevel before);

// What is still missing to leave kFull, to follow "writes resume once": "36.0 MiB are free".
std::string room_to_resume(const DiskUsage& usage, std::uint64_t reserve);

// Whether to accept a message at kExhausted: it must have no entries, or only small ones.
bool fits_log(const DiskUsage& usage, const raft::Message& message);

class DiskSpace {
 public:
  // `member` is the name used in messages. `reserve`: nullopt for the default; 0 disables the
  // checks.
  DiskSpace(std::filesystem::path directory, std::string member,
            std::optional<std::uint64_t> reserve);

  // Polls the file system and logs level changes. Call it a few times per second. `inside` supplies
  // the DiskUsage fields that statvfs cannot.
  void poll(const DiskUsage& inside, bool has_history_to_compact);

  const DiskUsage& usage() const { return usage_; }
  std::uint64_t reserve() const { return reserve_; }
  DiskLevel level() const { return level_; }
  // The level in the form that the leader and this member's API use.
  const SpaceStatus& space_status() const { return space_status_; }
  bool log_has_room() const;
  // The part of the reserve that deletes and their checkpoints need.
  std::uint64_t working_bytes() const;
  // The space available for temporary files.
  std::uint64_t temporary_bytes_max() const;
  // The space for a received snapshot: beside the present state, and without it.
  std::uint64_t snapshot_bytes_max() const;
  std::uint64_t state_bytes_max() const;

 private:
  void follow_map(bool has_history_to_compact);
  std::string describe_space() const;
  void log_change(DiskLevel before) const;

  const std::filesystem::path directory_;
  const std::string member_;
  const std::optional<std::uint64_t> configured_reserve_;
  std::uint64_t reserve_ = 0;
  DiskUsage usage_;
  std::uint64_t for_files_ = 0;  // what is available whatever room the map has
  DiskLevel level_ = DiskLevel::kEnough;
  SpaceStatus space_status_;
};

}  // namespace coord::service
