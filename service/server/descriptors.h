// How many files and sockets this process may have open, and how many of them others may take up.
// One that cannot be had for the log or the store is a disk that fails: it ends the process. So
// whoever connects gets what is left beside a reserve, and no more.
#pragma once

#include <algorithm>
#include <cstdint>

namespace coord::service {

// Maximum numbers of accepted connections.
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

}  // namespace coord::service
