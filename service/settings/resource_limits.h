// The operating system's limits on this process: file descriptors, core dumps, processors and
// memory.
#pragma once

#include <algorithm>
#include <cstdint>
#include <filesystem>

namespace coord::service {

// Maximum numbers of accepted connections. Running out of descriptors for the log or the store is
// fatal, like a disk failure, so connections get only what is left after a reserve.
struct ConnectionLimits {
  // Clients beyond this are refused at login, with the reason.
  std::uint64_t logins;
  // Somewhat more, for those that are being refused or have not logged in yet.
  std::uint64_t clients;
  std::uint64_t members;
  std::uint64_t monitoring;
};

// For the log, the store, snapshots, outgoing connections (to peers, guests and probed addresses),
// and one extra connection per port, which is accepted only to be closed.
inline constexpr std::uint64_t kDescriptorReserve = 256;
// For 10,000 clients: over HTTP a waiter has two connections, and one more during a failover.
inline constexpr std::uint64_t kClientConnectionsMax = 30'000;
// Far more than any cluster has members, so that idle connections from non-members cannot lock
// peers out until their handshakes time out.
inline constexpr std::uint64_t kMemberConnectionsMax = 1024;

inline constexpr std::uint64_t kMonitoringConnectionsMax = 64;
inline constexpr std::uint64_t kConnectionsBeyondLoginsMax = 1024;

// `wanted` is the setting max-connections; zero selects kClientConnectionsMax.
constexpr ConnectionLimits connection_limits(std::uint64_t limit, std::uint64_t wanted = 0) {
  std::uint64_t rest = limit - std::min(kDescriptorReserve, limit / 2);
  const auto take = [&rest](std::uint64_t share) {
    rest -= share;
    return share;
  };
  const std::uint64_t members = take(std::min(kMemberConnectionsMax, rest / 4));
  const std::uint64_t monitoring = take(std::min(kMonitoringConnectionsMax, rest / 24));
  const std::uint64_t beyond = take(std::min(kConnectionsBeyondLoginsMax, rest / 12));
  const std::uint64_t logins = std::min(wanted == 0 ? kClientConnectionsMax : wanted, rest);
  return {
      .logins = logins, .clients = logins + beyond, .members = members, .monitoring = monitoring};
}

// The current soft limit on open files.
std::uint64_t descriptor_limit();
// Raises the soft limit to the hard limit. The default is low only for the sake of select().
void raise_descriptor_limit();

// Memory holds private keys, passwords and tokens, so core dumps get none of it. A filter that the
// operator has set (coredump_filter in core(5), CoredumpFilter in systemd) is left alone.
void keep_memory_out_of_core_dumps(
    const std::filesystem::path& filter = "/proc/self/coredump_filter");

// The lowest CPU quota (cgroup v1 or v2) of this process's group and its ancestors, in processors
// (0.5 is half of one). Infinity if there is no quota.
double cgroup_processors(const std::filesystem::path& root = "/sys/fs/cgroup",
                         const std::filesystem::path& membership = "/proc/self/cgroup");

// The number of processors that this process may use, given its affinity mask and cgroup quotas.
double processors_allowed();

// The same for the memory limit, in bytes. In v2 that includes memory.high, above which the kernel
// throttles the group.
double cgroup_memory(const std::filesystem::path& root = "/sys/fs/cgroup",
                     const std::filesystem::path& membership = "/proc/self/cgroup");

// The bytes that this process may use, given the machine's memory and cgroup limits.
std::uint64_t memory_allowed();

}  // namespace coord::service
