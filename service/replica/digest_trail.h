// What the state's running digest was at some places of the log: every member remembers the same
// places, so that any two can compare what the same log has made of their states.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>

#include "service/state/digest.h"
#include "service/state/state.h"

namespace coord::service {

// The state's running digest at recent log indexes. All members sample the same indexes, so any two
// can compare their states.
class DigestTrail {
 public:
  // Every 64th entry, and further back every 4096th. That covers a member that lags by a few
  // hundred thousand entries, and gives a sample every few minutes in a cluster with few writes.
  static constexpr std::uint64_t kInterval = 64;
  static constexpr std::uint64_t kLongInterval = 4096;
  static constexpr std::size_t kKept = 64;  // samples per interval

  // Call after every entry.
  void note(const StatePosition& position) {
    const std::uint64_t index = position.applied.index.value();
    if (index % kInterval != 0) return;
    keep(recent_, position);
    if (index % kLongInterval == 0) keep(older_, position);
  }

  std::optional<std::uint64_t> at(Index index) const {
    for (const Digests* digests : {&recent_, &older_}) {
      if (const auto found = digests->find(index); found != digests->end()) return found->second;
    }
    return std::nullopt;
  }

  // Ordered by index.
  std::map<Index, std::uint64_t> all() const {
    Digests digests = older_;
    digests.insert(recent_.begin(), recent_.end());
    return digests;
  }

 private:
  using Digests = std::map<Index, std::uint64_t>;

  static void keep(Digests& digests, const StatePosition& position) {
    digests.emplace(position.applied.index, position.digest);
    if (digests.size() > kKept) digests.erase(digests.begin());
  }

  Digests recent_;
  Digests older_;
};

}  // namespace coord::service
