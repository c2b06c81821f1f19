#include "service/settings/resource_limits.h"

#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>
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

// The number in a file. One that is missing, or says "max", sets no limit.
double bytes_in(const std::filesystem::path& file) {
  double bytes = 0;
  return std::ifstream(file) >> bytes && bytes >= 0 ? bytes : kUnlimited;
}

// Without a limit the numbers are near 2^63. memory.stat includes the ancestors that a container
// cannot see.
double v1_memory(const std::filesystem::path& group) {
  double least = bytes_in(group / "memory.limit_in_bytes");
  std::ifstream stat(group / "memory.stat");
  std::string name;
  for (double bytes = 0; stat >> name >> bytes;) {
    if (name == "hierarchical_memory_limit") least = std::min(least, bytes);
  }
  return least;
}

double v2_memory(const std::filesystem::path& group) {
  return std::min(bytes_in(group / "memory.max"), bytes_in(group / "memory.high"));
}

struct Controller {
  std::string name;
  // Each returns the limit of one group.
  double (*v1)(const std::filesystem::path& group);
  double (*v2)(const std::filesystem::path& group);
};

// The lowest limit of this process's group and its ancestors.
double least_limit(const std::filesystem::path& root, const std::filesystem::path& membership,
                   const Controller& controller) {
  double least = kUnlimited;
  std::ifstream groups(membership);
  // Each line is ID:CONTROLLERS:/GROUP. The unified (v2) hierarchy lists no controllers.
  for (std::string line; std::getline(groups, line);) {
    const std::size_t begin = line.find(':') + 1;
    const std::size_t end = line.find(":/", begin);
    if (end == std::string::npos) continue;
    const std::string controllers = line.substr(begin, end - begin);
    const bool is_v1 = ("," + controllers + ",").contains("," + controller.name + ",");
    if (!is_v1 && !controllers.empty()) continue;
    // A container may see its own group as the root, under the full name. So missing groups are
    // skipped. A v1 hierarchy is mounted under the names of all its controllers, or of one.
    for (std::filesystem::path group = line.substr(end + 2);; group = group.parent_path()) {
      least = is_v1 ? std::min({least, controller.v1(root / controllers / group),
                                controller.v1(root / controller.name / group)})
                    : std::min(least, controller.v2(root / group));
      if (group.empty()) break;
    }
  }
  return least;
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
  if (std::ranges::contains(kKernelDefaults, mask)) std::ofstream(filter) << "0x10";
}

double cgroup_processors(const std::filesystem::path& root,
                         const std::filesystem::path& membership) {
  return least_limit(root, membership, {.name = "cpu", .v1 = v1_quota, .v2 = v2_quota});
}

double cgroup_memory(const std::filesystem::path& root, const std::filesystem::path& membership) {
  return least_limit(root, membership, {.name = "memory", .v1 = v1_memory, .v2 = v2_memory});
}

std::uint64_t memory_allowed() {
  const double machine =
      static_cast<double>(::sysconf(_SC_PHYS_PAGES)) * static_cast<double>(::sysconf(_SC_PAGESIZE));
  return static_cast<std::uint64_t>(std::clamp(machine, 0.0, cgroup_memory()));
}

double processors_allowed() {
  // std::thread::hardware_concurrency() ignores the affinity mask.
  cpu_set_t allowed;
  const bool known = ::sched_getaffinity(0, sizeof(allowed), &allowed) == 0;
  const double count = known ? CPU_COUNT(&allowed) : std::thread::hardware_concurrency();
  return std::min(count, cgroup_processors());
}

}  // namespace coord::service
