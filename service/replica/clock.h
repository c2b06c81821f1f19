// The service's time sources (the event loop's, or a simulation's), and cheap deadline checks.
#pragma once

#include <kj/timer.h>

#include <cstdint>
#include <functional>

#include "raft/base/types.h"

namespace coord::service {

inline kj::Duration to_kj(Duration duration) {
  return duration.count() * kj::NANOSECONDS;
}

struct Clock {
  kj::Timer& timer;
  // The loop's monotonic time. Deadlines use it.
  std::function<Instant()> now;
  // The wall clock, in ms since 1970. Informational only: no decision depends on it.
  std::function<std::uint64_t()> wall_ms;
  // Monotonic time that includes system suspend. Used to bound staleness.
  std::function<Instant()> boot_clock = now;
};

}  // namespace coord::service
