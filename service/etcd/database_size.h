// The size and the quota of etcd's database, for its Status call and its metrics. etcd has one
// limit, so they describe the one with less room: the disk, or the quota on the bytes of all keys.
#pragma once

#include <algorithm>
#include <cstdint>

#include "service/api/endpoint.h"

namespace coord::service::etcd {

struct DatabaseSize {
  std::uint64_t bytes = 0;
  std::uint64_t in_use_bytes = 0;
  std::uint64_t quota_bytes = 0;

  std::uint64_t room() const { return quota_bytes - std::min(bytes, quota_bytes); }

  void narrow_to(const QuotaUsage& quota) {
    const DatabaseSize keys{
        .bytes = quota.used, .in_use_bytes = quota.used, .quota_bytes = quota.limit};
    if (quota.limits_all_bytes() && keys.room() < room()) *this = keys;
  }
};

}  // namespace coord::service::etcd
