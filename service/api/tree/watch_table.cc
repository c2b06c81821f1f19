#include "service/api/tree/watch_table.h"

#include <algorithm>
#include <iterator>

namespace coord::service {

namespace {

constexpr std::size_t kErasedPerSlice = 4096;
// So that a client that reconnects finds room for the watches that it restores.
constexpr std::size_t kErasedPerAdd = 4;

std::size_t claim_for(std::string_view path) {
  return 1 + path.size() / WatchTable::kPathBytesEach;
}

}  // namespace

WatchTable::WatchTable(const std::uint64_t& limit, ClientQuotas& quotas, kj::Timer& timer)
    : limit_(limit),
      quotas_(quotas),
      erasing_(timer, [this] { return erase_closed(kErasedPerSlice); }) {}

bool WatchTable::add(Watcher& watcher, Kind kind, std::string_view path, const std::string& account,
                     std::uint64_t factor) {
  erase_closed(kErasedPerAdd);
  Map& map = maps_[kind];
  const KeyView key(path, watcher.number);
  const auto next = map.lower_bound(key);
  if (next != map.end() && KeyView(next->first) == key) return true;
  auto slot = quotas_.add_own_watch(account, factor);
  if (!slot) return false;
  if (!make_room(watcher.holder, factor)) {
    ++refused_;
    return false;
  }
  if (watcher.claim) watcher.claim->set(watcher.claim->amount() + claim_for(path));
  const auto place = static_cast<std::uint32_t>(watcher.watches.size());
  const auto added = map.emplace_hint(next, Key(path, watcher.number),
                                      Watch{&watcher, std::move(*slot), place, kind});
  watcher.watches.push_back(added);
  ++size_;
  ++*watcher.shown;
  if (place == 0) ++watchers_;
  if (is_alone(added)) ++paths_;
  path_bytes_ += path.size();
  return true;
}

// The protocol cannot end one watch, and a disconnected client restores all of its own at once. So
// a rival stays connected, and the others get the room that restored watches have anyway.
bool WatchTable::make_room(PoolHolder* holder, std::uint64_t factor) const {
  const std::uint64_t used = std::max(size_, path_bytes_ / kPathBytesEach);
  if (limit_ == 0 || used / factor < limit_) return true;
  return used / 2 < limit_ && holder != nullptr && holder->rival(Pool::kTreeWatches) != nullptr;
}

bool WatchTable::contains(const Watcher& watcher, Kind kind, std::string_view path) const {
  return maps_[kind].contains(KeyView(path, watcher.number));
}

void WatchTable::remove(const Watcher& watcher, Kind kind, std::string_view path) {
  const auto found = maps_[kind].find(KeyView(path, watcher.number));
  if (found != maps_[kind].end()) erase(found);
}

void WatchTable::close(std::unique_ptr<Watcher> watcher) {
  watcher->connection = nullptr;
  watcher->claim.reset();
  if (watcher->watches.empty()) return;
  size_ -= watcher->watches.size();
  *watcher->shown -= watcher->watches.size();
  --watchers_;
  closed_.push_back(std::move(watcher));
  erasing_.wake();
}

void WatchTable::fire(TreeEvent::Type type, std::string_view path, const Deliver& deliver) {
  using enum NodeEventType;
  events_ += 2;
  if (type != kChildrenChanged) fire(kData, path, deliver);
  if (type == kChildrenChanged || type == kDeleted) fire(kChildren, path, deliver);
  fire(kPersistent, path, deliver);
  if (type == kChildrenChanged || maps_[kRecursive].empty()) return;
  for (; path.size() > 1; path = path.substr(0, path.rfind('/'))) fire(kRecursive, path, deliver);
  fire(kRecursive, "/", deliver);
}

// Watcher::last_event is events_ if the event was refused, and one more if it was delivered.
void WatchTable::fire(Kind kind, std::string_view path, const Deliver& deliver) {
  Map& map = maps_[kind];
  for (auto next = map.lower_bound(KeyView(path, 0));
       next != map.end() && next->first.first == path;) {
    const auto watch = next++;
    Watcher& watcher = *watch->second.watcher;
    if (watcher.connection == nullptr) continue;
    if (watcher.last_event < events_) {
      watcher.last_event = events_ + (deliver(*watcher.connection) ? 1 : 0);
    }
    if (kind < kPersistent && watcher.last_event > events_) erase(watch);
  }
}

bool WatchTable::is_alone(Map::const_iterator watch) const {
  const Map& map = maps_[watch->second.kind];
  const std::string& path = watch->first.first;
  return (watch == map.begin() || std::prev(watch)->first.first != path) &&
         (std::next(watch) == map.end() || std::next(watch)->first.first != path);
}

void WatchTable::erase(Map::iterator watch) {
  Watcher& watcher = *watch->second.watcher;
  auto& all = watcher.watches;
  all.back()->second.place = watch->second.place;
  all[watch->second.place] = all.back();
  all.pop_back();
  if (all.capacity() > 4 * all.size() + 64) all.shrink_to_fit();
  if (watcher.connection != nullptr) {
    --size_;
    --*watcher.shown;
    if (all.empty()) --watchers_;
  }
  if (watcher.claim) watcher.claim->set(watcher.claim->amount() - claim_for(watch->first.first));
  if (is_alone(watch)) --paths_;
  path_bytes_ -= watch->first.first.size();
  maps_[watch->second.kind].erase(watch);
}

bool WatchTable::erase_closed(std::size_t max) {
  for (; max > 0 && !closed_.empty(); --max) {
    const auto& watches = closed_.front()->watches;
    if (!watches.empty()) erase(watches.back());
    if (watches.empty()) closed_.pop_front();
  }
  return !closed_.empty();
}

}  // namespace coord::service
