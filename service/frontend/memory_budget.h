// A limit on the memory that all connections together hold for slow clients.
//
// When it is exceeded, connections that have held their memory for seconds are closed, oldest
// first, so that slow clients cannot lock out the others. Streams cannot be refused and go on
// beyond the limit; at twice the limit, the oldest are closed whatever their age. Loop thread.
#pragma once

#include <kj/timer.h>

#include <cstddef>
#include <functional>
#include <list>

namespace coord::frontend {

class MemoryBudget final {
 public:
  // A share up to this size is not counted, and never refused.
  static constexpr std::size_t kFreeBytes = std::size_t{16} << 10;
  static constexpr kj::Duration kEvictableAfter = 2 * kj::SECONDS;

  MemoryBudget(kj::Timer& timer, std::size_t bytes_max) : timer_(timer), bytes_max_(bytes_max) {}

  // One connection's part. Must not outlive the budget.
  class Share final {
   public:
    // `evict` must make the owner free the memory soon, but not destroy the share at once.
    Share(MemoryBudget& budget, std::function<void()> evict);
    ~Share();
    Share(const Share&) = delete;
    Share& operator=(const Share&) = delete;

    // Records that the owner holds `bytes`. False if the budget is exceeded even after evictions.
    bool resize(std::size_t bytes);
    // Exempts the share from eviction until it is emptied: the client is not the one who is slow.
    void pin();

   private:
    MemoryBudget& budget_;
    const std::function<void()> evict_;
    std::size_t bytes_ = 0;
    bool evictable_ = false;  // if so, place_ and since_ are valid
    std::list<Share*>::iterator place_;
    kj::TimePoint since_ = kj::origin<kj::TimePoint>();
  };

 private:
  kj::Timer& timer_;
  const std::size_t bytes_max_;
  std::size_t bytes_ = 0;
  std::list<Share*> evictable_;  // oldest first
};

}  // namespace coord::frontend
