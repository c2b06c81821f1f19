// Detects state divergence. Each member periodically fetches its peers' state digests and compares
// them with its own at the same log indexes.
//
// A mismatch means that some member's disk, memory or build has corrupted its state. Digests cannot
// show which state is right, so the majority is assumed to be: a member that differs from a
// majority must stop serving.
//
// Digests of different formats are not compared.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>
#include <kj/async.h>
#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/state/digest.h"
#include "service/state/state.h"

namespace coord::service {

// The state's running digest at recent log indexes. All members sample the same indexes, so any two
// can compare their states.
class DigestHistory {
 public:
  // Every 64th entry, and further back every 4096th. That covers a member that lags by a few
  // hundred thousand entries, and gives a sample every few minutes in a cluster with few writes.
  static constexpr std::uint64_t kInterval = 64;
  static constexpr std::uint64_t kLongInterval = 4096;
  static constexpr std::size_t kKept = 64;  // samples per interval

  // Call after every entry.
  void record(const StatePosition& position) {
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

class DigestChecker {
 public:
  static constexpr milliseconds kInterval{1000};

  struct Handlers {
    // A peer's state differs. Called for every comparison that shows it.
    std::function<void(MemberId, const Error&)> differs;
    // A majority of the members differ, so this member's state is the wrong one.
    std::function<void(const Error&)> outvoted;
  };
  // Returns a peer's Forward capability, or null while the peer is unreachable.
  using Service = std::function<kj::Maybe<capnp::Capability::Client>(MemberId)>;

  // References must outlive this object.
  DigestChecker(const DigestHistory& history, kj::Timer& timer, Service service, Handlers handlers);
  DigestChecker(const DigestChecker&) = delete;

  // Sets the other voters. A majority is counted over them and this member.
  void set_others(const std::vector<MemberId>& others);

 private:
  rpc::Task<void> poll(MemberId other);
  void compare(MemberId other, capnp::List<schema::StateDigest>::Reader theirs);

  const DigestHistory& history_;
  kj::Timer& timer_;
  const Service service_;
  const Handlers handlers_;
  // Peers whose state differed at the last comparison.
  std::set<MemberId> different_;
  // One polling task per peer.
  std::map<MemberId, rpc::Task<void>> polls_;
};

}  // namespace coord::service
