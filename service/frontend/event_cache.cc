#include "service/frontend/event_cache.h"

#include <algorithm>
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

}  // namespace

std::size_t EventCache::Entry::cost() const {
  constexpr std::size_t kNodeBytes = 176;
  return kNodeBytes + key.size() + encoded.capacity();
}

EventCache::Encoded EventCache::get(schema::WatchEvent::Reader event, bool with_previous,
                                    Encode& encode) {
  const auto current = event.getCurrent();
  Id id{.revision = current.getModRevision(),
        .version = current.getVersion(),
        .previous_revision = event.hasPrevious() ? event.getPrevious().getModRevision() : 0,
        .with_previous = with_previous,
        .key = view(current.getKey())};
  // A lone watch asks only for new events, and should not pay for a search.
  const bool is_new = events_.empty() || events_.rbegin()->first < id;
  if (const auto found = is_new ? events_.end() : events_.find(id); found != events_.end()) {
    return {found->second, &found->second->encoded};
  }
  const auto entry =
      std::make_shared<const Entry>(Entry{std::string(id.key), encode(event, with_previous)});
  id.key = entry->key;
  keep(id, entry);
  return {entry, &entry->encoded};
}

void EventCache::keep(Id id, std::shared_ptr<const Entry> entry) {
  const std::size_t cost = entry->cost();
  const std::size_t share = budget_.bytes_max() / kBudgetDivisor;
  if (cost > share) return;
  const std::size_t bytes_max = std::max(cost, std::min(share, kCachedBytesMax));
  shrink_to(bytes_max - cost);
  events_.emplace_hint(events_.end(), id, std::move(entry));
  memory_.hold(bytes_ += cost, MemoryBudget::WaitsFor::kMember);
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
    bytes_ -= events_.begin()->second->cost();
    events_.erase(events_.begin());
  }
}

}  // namespace coord::frontend
