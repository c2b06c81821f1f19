#include "service/frontend/event_cache.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "raft/base/limits.h"
#include "schema/codec.h"

namespace coord::frontend {

namespace {

// Watches that keep up are within a few batches of each other. One larger event is kept alone.
constexpr std::size_t kCachedBytesMax = 4 * limits::kMiB;
// The cache takes at most this fraction of the budget.
constexpr std::size_t kBudgetDivisor = 16;
constexpr kj::Duration kCacheLifetime = 1 * kj::SECONDS;

std::size_t cost_of(const std::string& key, const std::string& encoded) {
  constexpr std::size_t kNodeBytes = 160;
  return kNodeBytes + key.size() + encoded.capacity();
}

}  // namespace

EventCache::Encoded EventCache::get(schema::WatchEvent::Reader event, bool with_previous,
                                    Encode& encode) {
  const auto current = event.getCurrent();
  const Id<std::string_view> id(current.getModRevision(), with_previous, view(current.getKey()));
  if (const auto found = events_.find(id); found != events_.end()) return found->second;
  Encoded encoded = std::make_shared<const std::string>(encode(event, with_previous));
  keep(Id<std::string>(id), encoded);
  return encoded;
}

void EventCache::keep(Id<std::string> id, Encoded encoded) {
  const std::size_t cost = cost_of(std::get<std::string>(id), *encoded);
  const std::size_t share = budget_.bytes_max() / kBudgetDivisor;
  if (cost > share) return;
  const std::size_t bytes_max = std::max(cost, std::min(share, kCachedBytesMax));
  shrink_to(bytes_max - cost);
  events_.emplace_hint(events_.end(), std::move(id), std::move(encoded));
  memory_.hold(bytes_ += cost);
  if (std::exchange(expires_, true)) return;
  auto expire = [this] {
    expires_ = false;
    shrink_to(0);
    memory_.hold(0);
  };
  expiry_ = timer_.afterDelay(kCacheLifetime).then(std::move(expire)).eagerlyEvaluate(nullptr);
}

void EventCache::shrink_to(std::size_t bytes) {
  while (bytes_ > bytes) {
    const auto oldest = events_.extract(events_.begin());
    bytes_ -= cost_of(std::get<std::string>(oldest.key()), *oldest.mapped());
  }
}

}  // namespace coord::frontend
