#include "service/etcd/remembered_counts.h"

#include <cstddef>
#include <utility>

namespace coord::service::etcd {

namespace {

constexpr std::size_t kCountsRemembered = 256;
// Fewer keys are cheap to count again.
constexpr std::uint64_t kCountRememberedMin = 64;

}  // namespace

void RememberedCounts::remember(Scope scope, std::string key, std::uint64_t following) {
  if (following < kCountRememberedMin || count_from(scope, key)) return;
  if (entries_.size() == kCountsRemembered) entries_.pop_back();
  entries_.push_front({std::move(scope), std::move(key), following});
}

std::optional<std::uint64_t> RememberedCounts::count_from(const Scope& scope,
                                                          std::string_view begin) const {
  for (const Entry& entry : entries_) {
    if (entry.scope != scope || !begin.starts_with(entry.key)) continue;
    if (begin.size() == entry.key.size()) return entry.following + 1;
    if (begin.size() == entry.key.size() + 1 && begin.back() == '\0') return entry.following;
  }
  return std::nullopt;
}

}  // namespace coord::service::etcd
