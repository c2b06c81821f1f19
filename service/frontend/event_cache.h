// Recent watch events in one protocol's encoding, so that each is encoded once for all watches.
//
// A lookup needs the event, which the caller has received from the Watch service, which checks each
// watch's own rights. So the cache shows no client an event that it would not get otherwise.
// The cache counts towards the memory budget, and is emptied a second after it began to fill.
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <compare>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "schema/coord.capnp.h"
#include "service/frontend/memory_budget.h"

namespace coord::frontend {

class EventCache final {
 public:
  using Encode = std::string(schema::WatchEvent::Reader event, bool with_previous);
  using Encoded = std::shared_ptr<const std::string>;

  EventCache(kj::Timer& timer, MemoryBudget& budget)
      : timer_(timer), budget_(budget), memory_(budget) {}
  ~EventCache() noexcept {}

  // The result of `encode`, which must be the same function in all calls. `with_previous` must hold
  // if the event has a previous value.
  Encoded get(schema::WatchEvent::Reader event, bool with_previous, Encode& encode);

 private:
  struct Id {
    std::uint64_t revision = 0;
    // In an imported history, a key may change several times in a revision. These two differ then.
    std::uint64_t version = 0;
    std::uint64_t previous_revision = 0;
    bool with_previous = false;
    std::string_view key;

    friend auto operator<=>(const Id&, const Id&) = default;
  };
  struct Entry {
    std::string key;  // its Id points here
    std::string encoded;

    std::size_t cost() const;
  };

  void keep(Id id, std::shared_ptr<const Entry> entry);
  void shrink_to(std::size_t bytes);

  kj::Timer& timer_;
  MemoryBudget& budget_;
  MemoryBudget::Share memory_;
  std::map<Id, std::shared_ptr<const Entry>> events_;  // the oldest first
  std::size_t bytes_ = 0;                              // of events_
  bool expires_ = false;                               // expiry_ is pending
  kj::Promise<void> expiry_ = nullptr;
};

}  // namespace coord::frontend
