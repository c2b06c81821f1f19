// The operating system's limits on this process: file descriptors and processors.
#pragma once

#include <algorithm>
#include <cstdint>
#include <filesystem>

namespace coord::service {

// Maximum numbers of accepted connections. Running out of descriptors for the log or the store is
// fatal, like a disk failure, so connections get only what is left after a reserve.
struct ConnectionLimits {
  std::uint64_t clients;
  std::uint64_t members;
};

// For the log, the store, snapshots, outgoing connections (to peers, guests and probed addresses),
// and one extra connection per port, which is accepted only to be closed.
inline constexpr std::uint64_t kDescriptorReserve = 256;
inline constexpr std::uint64_t kClientConnectionsMax = 10'000;
// Far more than any cluster has members, so that idle connections from non-members cannot lock
// peers out until their handshakes time out.
inline constexpr std::uint64_t kMemberConnectionsMax = 1024;

constexpr ConnectionLimits connection_limits(std::uint64_t limit) {
  const std::uint64_t rest = limit - std::min(kDescriptorReserve, limit / 2);
  const std::uint64_t members = std::min(kMemberConnectionsMax, rest / 4);
  return {.clients = std::min(kClientConnectionsMax, rest - members), .members = members};
}

// The current soft limit on open files.
std::uint64_t descriptor_limit();
// Raises the soft limit to the hard limit. The default is low only for the sake of select().
void raise_descriptor_limit();

// The lowest cgroup v2 CPU quota of this process's group and its ancestors, in processors (0.5 is
// half of one). Infinity if there is no quota.
double cgroup_processors(const std::filesystem::path& root = "/sys/fs/cgroup",
                         const std::filesystem::path& membership = "/proc/self/cgroup");

// The number of processors that this process may use, given its affinity mask and cgroup quotas.
double processors_allowed();

}  // namespace coord::service
