#include "service/disk/disk_space.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <spdlog/spdlog.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>
#include <system_error>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/text.h"

namespace coord::service {

namespace {

// Once the file system has less free space than both this and an eighth of the reserve, the rest is
// left to the log and to records that do not fit inside the state file.
constexpr std::uint64_t kLogHeadroom = 2 * limits::kSegmentBytes;
// Well above twice the largest default reserve, where the first warning comes.
constexpr std::uint64_t kMapRoomShown = 2048 * limits::kMiB;

std::uint64_t fraction_of(std::uint64_t disk_bytes, std::uint64_t part, std::uint64_t least,
                          std::uint64_t most) {
  return std::clamp<std::uint64_t>(disk_bytes / part / limits::kMiB * limits::kMiB, least, most);
}

// How much more free space it takes to leave a level than to enter it.
std::uint64_t hysteresis(std::uint64_t reserve) {
  return reserve / 8;
}

std::uint64_t log_headroom_for(std::uint64_t reserve) {
  return std::min(reserve / 8, kLogHeadroom);
}

SpaceStatus::Amount amount_at(DiskLevel level) {
  if (level >= DiskLevel::kFull) return SpaceStatus::Amount::kNone;
  return level == DiskLevel::kShort ? SpaceStatus::Amount::kShort : SpaceStatus::Amount::kEnough;
}

// The limit that the file system's free space does not show, if there is one.
std::string hidden_limit(const DiskUsage& usage) {
  if (usage.lacks_inodes) return "; the file system has no free inodes: remove other files from it";
  if (usage.map_bytes != 0) {
    return fmt::format("; data.mdb can grow to only {}: delete keys, or raise any ulimit -v",
                       format_size(usage.map_bytes));
  }
  if (usage.quota != 0) {
    return fmt::format("; a disk quota limits this member to about {}: raise it, or delete keys",
                       format_size(usage.quota));
  }
  const bool is_blocked = usage.checkpoint_blocked || usage.log_blocked;
  return is_blocked && usage.available >= usage.ballast + kAmpleBytes
             ? "; the file system refuses writes nevertheless: check for a disk quota"
             : "";
}

}  // namespace

Result<DiskUsage> read_disk_usage(const std::filesystem::path& directory) {
  struct statvfs system = {};
  int code = 0;
  do {
    code = ::statvfs(directory.c_str(), &system);
  } while (code != 0 && errno == EINTR);
  if (code != 0) {
    return make_error(ErrorCode::kIo, "cannot get the free space in {}: {}", directory.string(),
                      std::generic_category().message(errno));
  }
  return DiskUsage{.total = std::uint64_t{system.f_blocks} * system.f_frsize,
                   .available = std::uint64_t{system.f_bavail} * system.f_frsize,
                   .lacks_inodes = system.f_files != 0 && system.f_favail == 0};
}

DiskBudget disk_budget(std::uint64_t disk_bytes) {
  // A file system that does not report its size is treated as unlimited.
  if (disk_bytes == 0) return {.log_bytes_kept = UINT64_MAX};
  constexpr std::uint64_t kLeast = 4 * limits::kMiB;
  constexpr std::uint64_t kWanted = 4 * kCheckpointBytes + 2 * limits::kSegmentBytes;
  return {.checkpoint_bytes = fraction_of(disk_bytes, 32, kLeast, kCheckpointBytes),
          .segment_bytes = fraction_of(disk_bytes, 64, kLeast, limits::kSegmentBytes),
          .uncommitted_bytes = fraction_of(disk_bytes, 64, kLeast, limits::kUncommittedBytesMax),
          .log_tail_bytes = fraction_of(disk_bytes, 64, kLeast, limits::kLogTailBytesMax),
          .log_bytes_kept = std::max(disk_bytes / 16, kLeast),
          .reserve = std::min(disk_bytes / 4, kWanted)};
}

DiskLevel disk_level(const DiskUsage& usage, std::uint64_t reserve, bool has_history_to_compact,
                     DiskLevel before) {
  const std::uint64_t free = usage.free();
  const std::uint64_t step = hysteresis(reserve);
  const auto is_below = [&](std::uint64_t limit, DiskLevel level, std::uint64_t more) {
    return free < limit + (before >= level ? more : 0);
  };
  const std::uint64_t log_headroom = log_headroom_for(reserve);
  const auto is_used_up = [&](std::uint64_t bytes, DiskLevel level) {
    return bytes < (before >= level ? 2 * log_headroom : log_headroom);
  };
  if (is_used_up(usage.available + usage.log_room, DiskLevel::kExhausted) ||
      is_used_up(excess(free, usage.pending + log_headroom), DiskLevel::kExhausted)) {
    return DiskLevel::kExhausted;
  }
  const bool starts_refusing =
      free < reserve - 2 * step || (free < reserve && !has_history_to_compact);
  const bool keeps_refusing =
      (before >= DiskLevel::kFull && is_below(reserve, DiskLevel::kFull, step)) ||
      is_used_up(usage.available, DiskLevel::kFull) || usage.checkpoint_blocked ||
      usage.log_blocked;
  if (starts_refusing || keeps_refusing) return DiskLevel::kFull;
  // Hysteresis, so that history is not compacted again every few seconds.
  if (is_below(reserve, DiskLevel::kShort, reserve / 2)) return DiskLevel::kShort;
  return is_below(2 * reserve, DiskLevel::kLow, step) ? DiskLevel::kLow : DiskLevel::kEnough;
}

std::string room_to_resume(const DiskUsage& usage, std::uint64_t reserve) {
  const std::uint64_t free = reserve + hysteresis(reserve);
  const std::uint64_t outside = 2 * log_headroom_for(reserve);
  std::vector<std::string> conditions;
  if (usage.free() < free) conditions.push_back(format_size(free) + " are free");
  if (usage.available < outside) {
    conditions.push_back(format_size(outside) + " are free outside the state file");
  }
  if (usage.checkpoint_blocked) conditions.emplace_back("the pending checkpoint fits");
  if (usage.log_blocked) conditions.emplace_back("the log can be written");
  return fmt::format("{}", fmt::join(conditions, " and "));
}

DiskSpace::DiskSpace(std::filesystem::path directory, std::string member,
                     std::optional<std::uint64_t> reserve)
    : directory_(std::move(directory)), member_(std::move(member)), configured_reserve_(reserve) {}

void DiskSpace::poll(const DiskUsage& inside, bool has_history_to_compact) {
  const auto usage = read_disk_usage(directory_);
  if (!usage.ok() || usage->total == 0) return;  // keep the last known values
  usage_ = inside;
  usage_.total = usage->total;
  usage_.available = usage->available + inside.ballast;
  usage_.lacks_inodes = usage->lacks_inodes;
  if (inside.quota != 0) {
    usage_.total = std::min(usage_.total, inside.quota);
    usage_.available =
        std::min(usage_.available, excess(inside.quota, inside.state_bytes + inside.log_bytes));
  }
  reserve_ = configured_reserve_.value_or(disk_budget(usage_.total).reserve);
  for_files_ = usage_.available;
  follow_map(has_history_to_compact);
  const DiskLevel before =
      std::exchange(level_, disk_level(usage_, reserve_, has_history_to_compact, level_));
  space_status_ = {.amount = amount_at(level_), .reason = {}};
  if (level_ >= DiskLevel::kLow) {
    space_status_.reason =
        fmt::format("the disk of {} {} full: {}", member_,
                    level_ >= DiskLevel::kFull ? "is" : "is almost", describe_space());
    space_status_.deletes_wait = usage_.free() < reserve_ / 2 && has_history_to_compact;
  }
  space_status_.delete_bytes_max =
      std::max(SpaceStatus::kDeleteBytesMin, usage_.free() / (level_ >= DiskLevel::kLow ? 8 : 4));
  if (level_ != before) log_change(before);
}

// A map that is nearly used up stands in for the disk, unless the disk is worse off.
void DiskSpace::follow_map(bool has_history_to_compact) {
  DiskUsage map = usage_;
  usage_.map_bytes = 0;
  if (map.map_bytes == 0 || map.map_room >= std::min(usage_.free(), kMapRoomShown)) return;
  map.total = std::min(map.total, map.map_bytes);
  map.available = std::min(map.available, map.map_room);
  map.reusable = map.map_room - map.available;
  const std::uint64_t reserve = std::min(reserve_, disk_budget(map.total).reserve);
  if (disk_level(map, reserve, has_history_to_compact, level_) <
      disk_level(usage_, reserve_, has_history_to_compact, level_)) {
    return;
  }
  usage_ = map;
  reserve_ = reserve;
}

bool DiskSpace::log_has_room() const {
  return usage_.available + usage_.log_room >= log_headroom_for(reserve_);
}

bool fits_log(const DiskUsage& usage, const raft::Message& message) {
  const auto* append = std::get_if<raft::AppendRequest>(&message.body);
  if (append == nullptr) return true;
  // The limit shrinks with the free space. Commands that free space are small, and so is a new
  // leader's first entry.
  constexpr std::uint64_t kFreeSpaceDivisor = 64;
  std::uint64_t bytes = 0;
  for (const raft::Entry& entry : append->entries) bytes += entry.payload.size();
  return bytes <= (usage.available + usage.log_room) / kFreeSpaceDivisor;
}

std::uint64_t DiskSpace::working_bytes() const {
  return std::min(reserve_, disk_budget(usage_.total).reserve) / 2;
}

std::uint64_t DiskSpace::temporary_bytes_max() const {
  if (usage_.total == 0) return UINT64_MAX;  // unknown
  return excess(for_files_, working_bytes());
}

// It may borrow from the reserve what the replaced state gives back.
std::uint64_t DiskSpace::snapshot_bytes_max() const {
  if (usage_.total == 0) return UINT64_MAX;
  return std::min(state_bytes_max(), excess(for_files_, working_bytes() / 16));
}

std::uint64_t DiskSpace::state_bytes_max() const {
  return excess(for_files_ + usage_.state_bytes, working_bytes());
}

std::string DiskSpace::describe_space() const {
  const std::string resume = level_ >= DiskLevel::kFull ? room_to_resume(usage_, reserve_) : "";
  return fmt::format(
      "{} are free in {} ({} of them inside the state file), and {} are kept in reserve{}{}{}{}",
      format_size(usage_.free()), directory_.string(), format_size(usage_.reusable),
      format_size(reserve_), hidden_limit(usage_), resume.empty() ? "" : "; writes resume once ",
      resume,
      usage_.pinned ? "; a snapshot or backup is being sent, and space returns only after it" : "");
}

void DiskSpace::log_change(DiskLevel before) const {
  const std::string space = describe_space();
  const auto begins = [&](DiskLevel level) { return before < level && level_ >= level; };
  const auto ends = [&](DiskLevel level) { return before >= level && level_ < level; };
  if (begins(DiskLevel::kExhausted)) {
    spdlog::error("the disk is full: this member stops appending data to its log; {}", space);
  } else if (begins(DiskLevel::kFull)) {
    spdlog::error("the disk is full: this member has no room for new data; {}", space);
  } else if (begins(DiskLevel::kShort)) {
    spdlog::warn(
        "disk space is below the reserve: history is compacted if that holds for the leader or a "
        "majority; {}",
        space);
  } else if (begins(DiskLevel::kLow)) {
    spdlog::warn("disk space is low; {}", space);
  } else if (ends(DiskLevel::kFull)) {
    spdlog::info("there is room for new data again; {}", space);
  } else if (ends(DiskLevel::kExhausted)) {
    spdlog::info("this member resumes appending data to its log; {}", space);
  } else if (ends(DiskLevel::kShort)) {
    spdlog::info("disk space is above the reserve again: no more early compaction; {}", space);
  } else if (ends(DiskLevel::kLow)) {
    spdlog::info("there is enough disk space again; {}", space);
  }
}

}  // namespace coord::service
