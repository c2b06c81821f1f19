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
}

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
  double least = std::numeric_limits<double>::infinity();
  std::ifstream groups(membership);
  for (std::string line; std::getline(groups, line);) {
    if (!line.starts_with("0::/")) continue;  // the unified (v2) hierarchy
    for (std::filesystem::path group = line.substr(4);; group = group.parent_path()) {
      // Without a quota the file says "max". The root group has no such file.
      std::ifstream file(root / group / "cpu.max");
      double quota = 0;
      double period = 0;
      if (file >> quota >> period && period > 0) least = std::min(least, quota / period);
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
