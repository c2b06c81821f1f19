// Decides who gives way when a pool that all clients of a member share is full.
//
// Holders form a tree: the member, its users, each user's hosts, each host's programs, and their
// connections. A connection without a login has an empty user and program. Each holder ranks those
// below it by what they hold, so no operation takes longer than a lookup at each level.
//
// The limit of a pool stays with its owner, which calls make_room() before it refuses. Loop thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace coord::service {

enum class Pool : std::uint8_t {
  kConnections,
  kSparedConnections,  // they count against their holder, but are never evicted
  kCalls,
  kWaits,
  kWatches,
  kTreeWatches,
  kMemory
};

class PoolHolder;
using PoolHolderPtr = std::shared_ptr<PoolHolder>;

// A part of a pool that one connection holds, until this is destroyed or evicted.
class PoolClaim final {
 public:
  // `evict` must free that part soon, and may destroy the claim. A null holder is never evicted.
  PoolClaim(PoolHolderPtr holder, Pool pool, std::size_t amount, std::function<void()> evict);
  ~PoolClaim() { set(0); }
  PoolClaim(const PoolClaim&) = delete;
  PoolClaim& operator=(const PoolClaim&) = delete;

  void set(std::size_t amount);
  std::size_t amount() const { return amount_; }

 private:
  friend class PoolHolder;

  const PoolHolderPtr holder_;
  const std::function<void()> evict_;
  PoolClaim* older_ = nullptr;  // the holder's claims on the pool, except empty ones
  PoolClaim* newer_ = nullptr;
  std::size_t amount_ = 0;
  Pool pool_;
};

class PoolHolder final : public std::enable_shared_from_this<PoolHolder> {
 public:
  struct Identity {
    std::string_view user = {};
    std::string_view host = {};
    std::string_view program = {};
  };
  ~PoolHolder();

  // For the root, which is a default-constructed holder.
  PoolHolderPtr add_connection(Identity identity);
  // Evicts the newest claim of the connection that is found by following the largest holders down.
  // False if this holder has none.
  bool evict(Pool pool);

  // The rest is for a connection. Its claims move with it.
  void identify(Identity identity);
  // The connection renews a lease, which its eviction could end.
  void spare_connection();
  // What all clients hold.
  std::size_t total(Pool pool) { return root().part(pool).amount; }
  // The user that holds far more than this connection's user; or else, within that user, such a
  // host; and so on. Null if there is none, and so this connection is the one to refuse.
  PoolHolder* rival(Pool pool);
  // Evicts one claim of the rival, if there is one.
  bool make_room(Pool pool);

  std::string sender;  // Caller::author of the connection's last login

 private:
  friend class PoolClaim;
  // By amount and number, so that of equal holders the newest gives way.
  using Ranking = std::map<std::pair<std::size_t, std::uint64_t>, PoolHolder*>;
  struct Part {
    std::size_t amount = 0;
    Ranking ranking;            // the children whose amount is not zero
    Ranking::node_type unused;  // its entry in the parent's, kept to save each call an allocation
    PoolClaim* newest = nullptr;
  };
  static constexpr std::size_t kPools = static_cast<std::size_t>(Pool::kMemory) + 1;

  Part& part(Pool pool) { return parts_[static_cast<std::size_t>(pool)]; }
  PoolHolder& root() { return parent_ == nullptr ? *this : parent_->root(); }
  PoolHolderPtr add_child();
  PoolHolderPtr child(std::string_view name);
  void set(Pool pool, std::size_t amount);

  PoolHolderPtr parent_;
  std::uint64_t number_ = 0;  // in the order of creation; the root has the last one
  std::string name_;
  std::map<std::string_view, PoolHolder*> named_;  // the children, unless they are connections
  std::array<Part, kPools> parts_;
};

}  // namespace coord::service
