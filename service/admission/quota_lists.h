// The settings that list a quota for each prefix, user or host: their changes and their reports.
// A list may have tens of thousands of entries.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "schema/model.h"
#include "service/admission/request_limits.h"

namespace coord::service {

inline constexpr std::string_view kPrefixKeysQuota = "max-prefix-keys";
inline constexpr std::string_view kPrefixBytesQuota = "max-prefix-bytes";
inline constexpr std::string_view kUserLeasesQuota = "max-user-leases";
inline constexpr std::string_view kUserRateQuota = "max-user-rate";
inline constexpr std::string_view kHostRateQuota = "max-host-rate";

// Replaces some entries of a list.
struct QuotaChange {
  std::string_view setting;
  std::map<std::string, std::uint64_t> before;
  std::map<std::string, std::uint64_t> after;
};

inline std::vector<QuotaChange> quota_changes(const PrefixLimits& before,
                                              const PrefixLimits& after) {
  return {{kPrefixKeysQuota, before.keys, after.keys},
          {kPrefixBytesQuota, before.bytes, after.bytes},
          {kUserLeasesQuota, before.leases, after.leases}};
}

// The entries that may concern one user.
struct QuotaScope {
  std::string user = {};
  std::vector<RuleInterval> prefixes = {{"", std::string(1, '\0')}};  // disjoint
};

struct ListedQuota {
  const QuotaUsage* shown;  // without `used`
  std::uint64_t used;
  // The quota on all keys comes first, because it is the size of etcd's database.
  double fullness = shown->prefix.empty() ? 1e30
                                          : (static_cast<double>(used) + 0.5) /
                                                (static_cast<double>(shown->limit) + 0.5);
};

// Bounds a report to the fullest entries of one list, and keeps their order.
inline void append_fullest(const std::vector<ListedQuota>& list, std::vector<QuotaUsage>& out) {
  constexpr std::size_t kListedMax = 1000;
  std::vector<std::pair<double, std::size_t>> ranks;
  for (const ListedQuota& quota : list) ranks.emplace_back(-quota.fullness, ranks.size());
  if (ranks.size() > kListedMax) {
    std::nth_element(ranks.begin(), ranks.begin() + kListedMax, ranks.end());
    ranks.resize(kListedMax);
    std::ranges::sort(ranks, {}, [](const auto& rank) { return rank.second; });
  }
  for (const auto& [rank, at] : ranks) out.emplace_back(*list[at].shown).used = list[at].used;
}

}  // namespace coord::service
