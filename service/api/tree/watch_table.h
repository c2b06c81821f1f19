// The watches on nodes of the tree: who watches which path, within the quotas.
//
// No operation takes longer for the size of the table than a lookup in an ordered map. The watches
// of a closed connection are erased in slices.
//
// Loop thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "service/admission/client_quotas.h"
#include "service/api/tree/feed.h"
#include "service/replica/clock.h"

namespace coord::service {

class TreeConnection;

class WatchTable final {
 public:
  // The first two end with their first event.
  enum Kind : std::uint8_t { kData, kChildren, kPersistent, kRecursive, kKinds };
  // On average, a watch may have a path of this length. That makes the quota a bound on memory.
  static constexpr std::size_t kPathBytesEach = 256;

  struct Watcher;

 private:
  using Key = std::pair<std::string, std::uint64_t>;  // the path, and Watcher::number
  using KeyView = std::pair<std::string_view, std::uint64_t>;
  struct Less {
    using is_transparent = void;
    bool operator()(const KeyView& a, const KeyView& b) const { return a < b; }
  };
  struct Watch {
    Watcher* watcher;
    ClientQuotas::OwnSlot slot;
    std::uint32_t place;  // in Watcher::watches
    Kind kind;
  };
  using Map = std::map<Key, Watch, Less>;

 public:
  // One connection's watches.
  struct Watcher {
    std::uint64_t number = 0;
    TreeConnection* connection = nullptr;  // null once it is closed
    std::vector<Map::iterator> watches = {};
    std::uint64_t* shown = nullptr;  // a count for operators, kept until it is closed
    std::uint64_t last_event = 0;    // it gets an event once, however many of its watches match
    PoolHolder* holder = nullptr;
    std::optional<PoolClaim> claim = {};  // from TreeConnection::bind() until it is closed
  };

  // `limit` may change. Zero: none.
  WatchTable(const std::uint64_t& limit, ClientQuotas& quotas, kj::Timer& timer);

  // False if a quota refuses. An existing watch is kept. `account` is as in Caller. The quotas
  // count `factor` times.
  bool add(Watcher& watcher, Kind kind, std::string_view path, const std::string& account,
           std::uint64_t factor);
  bool contains(const Watcher& watcher, Kind kind, std::string_view path) const;
  void remove(const Watcher& watcher, Kind kind, std::string_view path);
  // Its watches match nothing from now on. May be called from `deliver`.
  void close(std::unique_ptr<Watcher> watcher);

  // Calls `deliver` once for each connection that watches for the event. If that returns false, the
  // connection's watches stay: their end would show the event to a client that may not see it.
  using Deliver = std::function<bool(TreeConnection&)>;
  void fire(TreeEvent::Type type, std::string_view path, const Deliver& deliver);

  std::uint64_t size() const { return size_; }
  // Once for each kind of watch. Includes those of closed connections for a moment.
  std::uint64_t paths() const { return paths_; }
  std::uint64_t watchers() const { return watchers_; }
  std::uint64_t refused() const { return refused_; }

 private:
  void fire(Kind kind, std::string_view path, const Deliver& deliver);
  bool make_room(PoolHolder* holder, std::uint64_t factor) const;
  bool is_alone(Map::const_iterator watch) const;
  void erase(Map::iterator watch);
  // Returns whether any are left.
  bool erase_closed(std::size_t max);

  const std::uint64_t& limit_;
  ClientQuotas& quotas_;
  std::array<Map, kKinds> maps_;
  std::deque<std::unique_ptr<Watcher>> closed_;
  std::uint64_t size_ = 0;  // these two are of open connections
  std::uint64_t watchers_ = 0;
  std::uint64_t paths_ = 0;
  std::uint64_t path_bytes_ = 0;
  std::uint64_t refused_ = 0;
  std::uint64_t events_ = 0;
  DeadlineSweeper erasing_;
};

}  // namespace coord::service
