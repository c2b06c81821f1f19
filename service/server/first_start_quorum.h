// The first-start quorum: an initial member with an empty disk stays out of consensus until enough
// peers have accepted its handshake.
//
// A member cannot distinguish its first start from a start after losing its disk: in both cases
// the flags name it and the disk is empty. In the second case its previous incarnation may have
// voted, and acknowledged entries that were committed as a result. Peers record incarnations
// (incarnations.h), but a peer that never saw the previous one would accept the new one.
//
// So in a cluster of n, a member with an empty disk sends and receives no Raft messages until g
// peers have accepted its handshake, where g is the smallest number with 2 g > n - 1. The previous
// incarnation had to do the same. Any two sets of g among the n - 1 peers intersect, so at least
// one peer has recorded the previous incarnation and rejects the new one. A previous incarnation
// that never reached its quorum never voted or acknowledged anything.
//
//   n  2  3  4  5  7
//   g  1  2  2  3  4   = n - majority + 1
//
// The cost: a cluster's first start needs more than a majority. Reaching the quorum is persisted
// (DataDirectory::mark_participated()), so a restart does not wait again. The start order does not
// matter, because a member accepts handshakes before it has been accepted itself.
//
// Limitation: the peer that holds the record must not lose its disk at the same time. Two members
// that both return empty are rejected as long as each is known to one of the peers that it needs,
// which holds for members that have ever been connected to each other.
//
// A member that joins later gets a new id with no history, so it does not wait. Neither does a
// cluster of one: only its clients rely on it, and emptying its disk empties the cluster.
#pragma once

#include <fmt/format.h>

#include <cstddef>
#include <functional>
#include <set>
#include <string>

#include "raft/core/core.h"
#include "service/server/data_directory.h"

namespace coord::service {

class FirstStartQuorum {
 public:
  // `has_participated`: the quorum was already reached with this disk.
  FirstStartQuorum(const Identity& identity, const raft::Restored& restored,
                   bool has_participated) {
    const bool new_disk = restored.hard_state == raft::HardState{} && restored.entries.empty() &&
                          restored.applied == raft::LogId{};
    if (has_participated || !new_disk || identity.initial.size() < 2) return;
    for (const auto& [id, member] : identity.initial) {
      if (id != identity.member) others_.insert(id);
    }
    needed_ = others_.size() / 2 + 1;
  }

  bool reached() const { return accepted_.size() >= needed_; }
  // Returns true if this acceptance counts and is new.
  bool accepted_by(MemberId member) {
    return !reached() && others_.contains(member) && accepted_.insert(member).second;
  }
  // A message that lists the missing peers. `describe` returns a peer's name, with the cause if it
  // is unreachable.
  std::string text(const std::function<std::string(MemberId)>& describe) const {
    std::string missing;
    for (const MemberId other : others_) {
      if (accepted_.contains(other)) continue;
      missing += (missing.empty() ? "" : "; ") + describe(other);
    }
    const std::size_t left = needed_ - accepted_.size();
    const std::size_t candidates = others_.size() - accepted_.size();
    if (left == candidates) return "the first start waits for " + missing;
    return fmt::format("the first start waits for {} of these {}: {}", left, candidates, missing);
  }

 private:
  std::set<MemberId> others_;
  std::size_t needed_ = 0;
  std::set<MemberId> accepted_;
};

}  // namespace coord::service
