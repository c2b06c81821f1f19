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

#include <functional>
#include <map>
#include <set>
#include <vector>

#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/replica/digest_trail.h"

namespace coord::service {

class DigestWatch {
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
  DigestWatch(const DigestTrail& trail, kj::Timer& timer, Service service, Handlers handlers);
  DigestWatch(const DigestWatch&) = delete;

  // Sets the other voters. A majority is counted over them and this member.
  void set_others(const std::vector<MemberId>& others);

 private:
  rpc::Task<void> watch(MemberId other);
  void compare(MemberId other, capnp::List<schema::StateDigest>::Reader theirs);

  const DigestTrail& trail_;
  kj::Timer& timer_;
  const Service service_;
  const Handlers handlers_;
  // Peers whose state differed at the last comparison.
  std::set<MemberId> different_;
  // One polling task per peer.
  std::map<MemberId, rpc::Task<void>> watches_;
};

}  // namespace coord::service
