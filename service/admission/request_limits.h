// The configurable limits on requests and on clients.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "raft/base/types.h"
#include "schema/limits.h"

namespace coord::service {

inline constexpr std::size_t kWatchesMax = 1'000'000;  // per member

// Zero means no limit.
struct ClientLimits {
  std::uint64_t connections = 0;
  std::uint64_t client_connections = 0;
  std::uint64_t watches = kWatchesMax;
  std::uint64_t client_watches = 0;
  std::uint64_t tree_watches = kWatchesMax;  // these count for `client_watches`, not for `watches`
  std::uint64_t client_operations_per_second = 0;
  // Rates of single clients, instead of the one above. A host's also limits the users there.
  std::map<std::string, std::uint64_t> user_rates = {};
  std::map<std::string, std::uint64_t> host_rates = {};
};

// By prefix. A key counts for every prefix that it starts with.
struct PrefixLimits {
  std::map<std::string, std::uint64_t> keys;
  std::map<std::string, std::uint64_t> bytes;
  std::map<std::string, std::uint64_t> leases = {};  // by user
};

// For the clients of the tree.
struct TreeLimits {
  // Of one request as the client sends it. Replaces the limits on values and requests.
  std::size_t packet_bytes_max = limits::kMiB - 1;
  // If they conflict, the maximum wins.
  std::uint32_t session_timeout_min_ms = 4'000;
  std::uint32_t session_timeout_max_ms = 40'000;
  std::uint32_t container_keep_ms = 60'000;  // after its last child was deleted
};

// Limits on one request. Checked where a request enters and where a write is proposed, but never
// when applying, because members may be configured differently.
struct RequestLimits {
  std::size_t key_bytes_max = limits::kKeyBytesMax;
  std::size_t value_bytes_max = limits::kValueBytesMax;
  // Total of all writes in a call, which become one log entry.
  std::size_t request_bytes_max = limits::kRequestBytesMax;
  std::size_t transaction_operations_max = limits::kTransactionOperationsMax;
  std::size_t transaction_depth_max = limits::kTransactionDepthMax;
  std::size_t call_operations_max = limits::kCallOperationsMax;
  std::size_t response_bytes_max = limits::kResponseBytesMax;
  std::size_t name_bytes_max = limits::kNameBytesMax;
  milliseconds lease_ttl_max = std::chrono::hours(24 * 366);
  // Limit on the waiting calls of each kind.
  std::size_t waiting_calls_max = 64 * 1024;
  // Keys that one slice of a scan examines before it yields to the loop.
  std::size_t scan_keys_per_slice = 2000;
  std::size_t write_window_bytes = 0;  // zero: by measurement
  ClientLimits clients = {};
  PrefixLimits prefixes = {};
  TreeLimits tree = {};
  // transaction_operations_max limits the longest of a transaction's three lists instead of their
  // sum, and a nested transaction gets what its parent leaves.
  bool count_longest_list = false;
};

inline std::size_t etcd_key_bytes_max(const RequestLimits& given) {
  return given.key_bytes_max == limits::kKeyBytesMax ? limits::kEtcdKeyBytesMax
                                                     : given.key_bytes_max;
}

// For ProtocolProfile::etcd: raises the limits that are at their defaults.
inline RequestLimits etcd_limits(RequestLimits given) {
  const auto raise = [](std::size_t& limit, std::size_t by_default, std::size_t to) {
    if (limit == by_default) limit = to;
  };
  given.key_bytes_max = etcd_key_bytes_max(given);
  raise(given.value_bytes_max, limits::kValueBytesMax, limits::kEtcdValueBytesMax);
  raise(given.request_bytes_max, limits::kRequestBytesMax, limits::kEtcdRequestBytesMax);
  raise(given.transaction_depth_max, limits::kTransactionDepthMax,
        limits::kEtcdTransactionDepthMax);
  given.count_longest_list = true;
  return given;
}

// One quota that is on, for `status` and metrics. As schema::QuotaStatus.
struct QuotaUsage {
  std::string_view name;
  std::string prefix = {};
  std::uint64_t limit = 0;
  std::uint64_t used = 0;
  std::uint64_t refused = 0;

  bool limits_all_bytes() const { return name == "max-prefix-bytes" && prefix.empty(); }
};

}  // namespace coord::service
