// Core's external dependencies: network, timer, clock and random numbers. They are real in
// production and simulated in tests.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <functional>
#include <string>

#include "raft/base/types.h"
#include "schema/rpc/sync.h"

namespace coord::internal {

struct Environment {
  kj::Network& network;
  kj::Timer& timer;
  // Monotonic. Also called from any thread that checks whether a lock or session is still valid.
  std::function<Instant()> clock;
  // For values that must differ between clients: jitter and lease ids.
  std::function<std::uint64_t()> random;
  std::string host;
  std::uint32_t pid = 0;
  bool administrative = false;  // as in ClientOptions

  // Between half of `most` and `most`, so that clients that failed together do not retry together.
  Duration jittered(Duration most) const {
    const auto half = static_cast<std::uint64_t>(most.count() / 2);
    return Duration(static_cast<std::int64_t>(half + random() % (half + 1)));
  }
};

// Returns a nonzero lease id below 2^53, so that JSON parsers read coordctl's output exactly.
inline LeaseId random_lease_id(std::uint64_t random) {
  return LeaseId((random >> 11) | 1);
}

}  // namespace coord::internal
