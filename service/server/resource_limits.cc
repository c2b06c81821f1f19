#include "service/server/resource_limits.h"

#include <sched.h>
#include <sys/resource.h>
#include <algorithm>
#include <array>
#include <fstream>
#include <limits>
#include <string>
#include <thread>

namespace coord::service {

namespace {

constexpr std::uint64_t kDefaultDescriptorLimit = 1024;
constexpr double kUnlimited = std::numeric_limits<double>::infinity();

// Without a quota the file says -1.
double v1_quota(const std::filesystem::path& group) {
  double quota = 0;
  double period = 0;
  std::ifstream(group / "cpu.cfs_quota_us") >> quota;
  std::ifstream(group / "cpu.cfs_period_us") >> period;
  return quota > 0 && period > 0 ? quota / period : kUnlimited;
}

// Without a quota the file says "max". The root group has no such file.
double v2_quota(const std::filesystem::path& group) {
  double quota = 0;
  double period = 0;
  std::ifstream(group / "cpu.max") >> quota >> period;
  return quota > 0 && period > 0 ? quota / period : kUnlimited;
}

}  // namespace

std::uint64_t descriptor_limit() {
  rlimit limit{};
  return ::getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : kDefaultDescriptorLimit;
}

void raise_descriptor_limit() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
  limit.rlim_cur = limit.rlim_max;
  // If this fails, fewer connections are accepted.
  static_cast<void>(::setrlimit(RLIMIT_NOFILE, &limit));
}

void keep_memory_out_of_core_dumps(const std::filesystem::path& filter) {
  // The second is the default of kernels that leave out ELF headers.
  constexpr std::array kKernelDefaults = {0x33u, 0x23u};
  unsigned mask = 0;
  std::ifstream(filter) >> std::hex >> mask;
  // ELF headers identify the build.
  if (std::ranges::count(kKernelDefaults, mask) > 0) std::ofstream(filter) << "0x10";
}

double cgroup_processors(const std::filesystem::path& root,
                         const std::filesystem::path& membership) {
  double least = kUnlimited;
  std::ifstream groups(membership);
  // Each line is ID:CONTROLLERS:/GROUP. The unified (v2) hierarchy lists no controllers.
  for (std::string line; std::getline(groups, line);) {
    const std::size_t begin = line.find(':') + 1;
    const std::size_t end = line.find(":/", begin);
    if (end == std::string::npos) continue;
    const std::string controllers = line.substr(begin, end - begin);
    const bool is_v1 = ("," + controllers + ",").find(",cpu,") != std::string::npos;
    if (!is_v1 && !controllers.empty()) continue;
    // A container may see its own group as the root, under the full name. So missing groups are
    // skipped. A v1 hierarchy is mounted under the names of all its controllers, or as "cpu".
    for (std::filesystem::path group = line.substr(end + 2);; group = group.parent_path()) {
      least = is_v1 ? std::min({least, v1_quota(root / controllers / group),
                                v1_quota(root / "cpu" / group)})
                    : std::min(least, v2_quota(root / group));
      if (group.empty()) break;
    }
  }
  return least;
}

double processors_allowed() {
  // std::thread::hardware_concurrency() ignores the affinity mask.
  cpu_set_t allowed;
  const bool known = ::sched_getaffinity(0, sizeof(allowed), &allowed) == 0;
  const double count = known ? CPU_COUNT(&allowed) : std::thread::hardware_concurrency();
  return std::min(count, cgroup_processors());
}

}  // namespace coord::service
