// The time as this member's service sees it: the loop's, or a simulation's.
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
  // The loop's monotonic time; what deadlines are counted in.
  std::function<Instant()> now;
  // The wall clock, in ms since 1970. For people only: nothing is decided by it.
  std::function<std::uint64_t()> wall_ms;
  // Monotonic, and counts the time in which the machine was suspended: for the age of data.
  std::function<Instant()> boot_clock = now;
};

}  // namespace coord::service
