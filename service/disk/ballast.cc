#include "service/disk/ballast.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

namespace coord::service {

namespace {

// The unit of allocation. btrfs frees an extent only as a whole.
constexpr std::uint64_t kBallastStepBytes = 4 * limits::kMiB;
// Never released while the member runs: a start or a rebuild must write a few small files.
constexpr std::uint64_t kBallastBytesMin = 256 * limits::kKiB;
// A measurement briefly takes all that is left of the quota, so it is rare unless writes fail.
constexpr seconds kMeasureIntervalFull{2};
constexpr seconds kMeasureIntervalLow{30};

std::uint64_t whole_steps(std::uint64_t bytes) {
  return bytes - bytes % kBallastStepBytes;
}

// How far a measurement goes. A quota that leaves more has no effect on the level.
std::uint64_t probe_bytes(const std::filesystem::path& directory) {
  const auto disk = read_disk_usage(directory);
  if (!disk.ok()) return 0;
  return std::min(3 * disk_budget(disk->total).reserve, excess(disk->available, kAmpleBytes));
}

// Beyond this the kernel sends SIGXFSZ.
std::uint64_t file_size_limit() {
  rlimit limit{};
  return ::getrlimit(RLIMIT_FSIZE, &limit) == 0 ? limit.rlim_cur : UINT64_MAX;
}

}  // namespace

Ballast::Ballast(std::filesystem::path directory)
    : directory_(std::move(directory)),
      file_(::open((directory_ / kFile).c_str(), O_RDWR | O_NOFOLLOW | O_CLOEXEC)) {
  struct stat status = {};
  if (!file_.valid() || ::fstat(file_.get(), &status) != 0) return;
  // A copy of the file may be sparse.
  bytes_ = static_cast<std::uint64_t>(std::min<off_t>(status.st_size, status.st_blocks * 512));
}

bool Ballast::remove(const std::filesystem::path& directory) {
  return ::unlink((directory / kFile).c_str()) == 0;
}

bool Ballast::is_spent() const {
  return bytes_ <= kBallastBytesMin;
}

void Ballast::poll(const DiskSpace& space, Demand demand, Worker& worker, Instant now) {
  if (resizing_) return;
  const std::uint64_t wanted = std::max(target(space, demand), std::min(bytes(), kBallastBytesMin));
  if (std::exchange(failed_writes_, demand.failed_writes) != demand.failed_writes) {
    suspects_quota_ = space.reserve() > 0;
  }
  const auto is_due = [&](DiskLevel level, Duration interval) {
    return (suspects_quota_ || (quota_ != 0 && !demand.snapshot && space.level() >= level)) &&
           now - measured_at_ >= interval;
  };
  const bool measures = is_due(DiskLevel::kFull, kMeasureIntervalFull) ||
                        is_due(DiskLevel::kLow, kMeasureIntervalLow);
  if (!measures && wanted == bytes_) return;
  if (measures) {
    measured_at_ = now;
    suspects_quota_ = false;
  }
  resizing_ = true;
  worker.run(
      [this, wanted, measures] {
        const auto stopped_at = resize(measures ? bytes_ + probe_bytes(directory_) : wanted);
        // At a quota, leave the writers some room at once.
        const bool grew_to_quota = stopped_at && wanted > *stopped_at;
        resize(grew_to_quota ? std::max(whole_steps(*stopped_at / 2), kBallastBytesMin) : wanted);
        return stopped_at;
      },
      [this, &space, measures](std::optional<std::uint64_t> stopped_at) {
        resizing_ = false;
        if (stopped_at) {
          quota_ = space.usage().state_bytes + space.usage().log_bytes + *stopped_at;
        } else if (measures) {
          quota_ = 0;
        }
      });
}

std::uint64_t Ballast::target(const DiskSpace& space, Demand demand) const {
  const DiskUsage& usage = space.usage();
  const std::uint64_t held = bytes_;
  const std::uint64_t most = whole_steps(space.working_bytes());
  const std::uint64_t outside = excess(usage.available, held);
  if (demand.snapshot && outside < most) return 0;
  // In parts, because a file that keeps growing takes whatever is released and not used.
  if (demand.failed_writes != failed_writes_) return std::min(most, whole_steps(held / 4 * 3));
  // A member with little data has little to free. Pending changes may be written twice.
  const std::uint64_t useful = whole_steps(usage.state_bytes + 2 * usage.pending);
  if (held >= std::min(most, useful)) return std::min({held, most, 2 * useful});
  if (usage.checkpoint_blocked || usage.log_blocked || demand.snapshot) return held;
  const std::uint64_t affordable = whole_steps(held + excess(outside, usage.pending + most / 2));
  return std::max(held, std::min({most, useful, affordable}));
}

std::optional<std::uint64_t> Ballast::resize(std::uint64_t bytes) {
  bytes = std::min(bytes, file_size_limit());
  int failure = 0;
  if (!file_.valid()) {
    const int file =
        ::open((directory_ / kFile).c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (file < 0) failure = errno;
    file_ = FileDescriptor(file);
  }
  while (failure == 0 && bytes_ < bytes) {
    const std::uint64_t unit = bytes_ < kBallastBytesMin ? kBallastBytesMin : kBallastStepBytes;
    const std::uint64_t step = std::min(bytes - bytes_, unit - bytes_ % unit);
    // Not posix_fallocate(), which falls back to writing.
    if (::fallocate(file_.get(), 0, static_cast<off_t>(bytes_), static_cast<off_t>(step)) == 0) {
      bytes_ += step;
    } else {
      failure = errno;
    }
  }
  // Also undoes a partial allocation.
  bytes = std::min<std::uint64_t>(bytes, bytes_);
  if (file_.valid() && ::ftruncate(file_.get(), static_cast<off_t>(bytes)) == 0) {
    bytes_ = bytes;
  } else if (bytes < bytes_) {
    // At its quota btrfs refuses to truncate a file, but not to remove it.
    remove(directory_);
    file_ = FileDescriptor();
    bytes_ = 0;
  }
  if (failure == ENOSPC) {
    const auto disk = read_disk_usage(directory_);
    if (disk.ok() && disk->available >= kAmpleBytes && !disk->lacks_inodes) failure = EDQUOT;
  }
  return failure == EDQUOT ? std::optional(bytes) : std::nullopt;
}

}  // namespace coord::service
