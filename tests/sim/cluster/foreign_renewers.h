// Holders that renew a lease over etcd's protocol, HTTP or ZooKeeper's protocol. Unlike libcoord,
// such clients count a lease's time from the arrival of a response. Each reports to the
// RenewalChecker how long a response lets it rely on the lease.
//
// No member can know how long its response travels, so the clients' links must be healthy.
#pragma once

#include <cstdint>

#include "tests/sim/cluster/renewer.h"

namespace coord::sim::cluster {

enum class Protocol : std::uint8_t { kEtcd, kHttp, kZooKeeper };

struct ForeignLease {
  Protocol protocol = Protocol::kEtcd;
  Host member = 1;
  Host members = 1;  // how many there are
  milliseconds ttl{0};
  Instant renew_at;
};

// Grants a lease and renews it, which also logs in. At `renew_at` it renews once more, and asks for
// the remaining time. Then it abandons the lease. Any failure just ends it.
rpc::Task<void> renew_late(Renewer& renewer, ForeignLease lease);

}  // namespace coord::sim::cluster
