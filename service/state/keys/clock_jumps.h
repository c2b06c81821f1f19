// Detects when a jump of the wall clock makes a search by time unreliable.
//
// A command has its leader's wall clock and the cluster clock, which never runs faster than real
// time. With right wall clocks their difference, the *offset*, only grows, by each outage. So a
// fall proves that the clock was ahead before it, or behind after it. A reading whose offset is
// outside the range from the first to the newest counts as the wrong one. Any other may be right.
//
// A jump forward that is never taken back looks like an outage, and an outage can hide a fall.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "raft/base/types.h"
#include "service/state/lease_time.h"

namespace coord::service {

class Keyspace;
using ClockReading = LeaseTime::Reading;

// Two leaders' clocks may differ by this much without being corrected (health/peer_clocks.h).
inline constexpr std::int64_t kClockJumpMs = 5000;

inline std::int64_t clock_offset(ClockReading reading) {
  return static_cast<std::int64_t>(reading.wall_ms - reading.clock_ms);
}

// Whether `time_ms` really was between the readings `next - 1` and `next`, as their wall clocks
// say. The readings are in log order, and the last is the present. All but those two may be
// samples.
bool is_time_certain(std::span<const ClockReading> readings, std::size_t next,
                     std::uint64_t time_ms);

// The clocks that a state knows besides those of its changes.
struct HistoryEnds {
  std::uint64_t raised_ms;  // Meta::raised_ms; zero: the history is no longer whole
  ClockReading last_command;
  std::uint64_t now_ms;
};
// The same for a revision that was found by its time. Reads O(log n) changes.
bool is_time_certain(const Keyspace& keys, Revision found, std::uint64_t time_ms,
                     const HistoryEnds& ends);

}  // namespace coord::service
