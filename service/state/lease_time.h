// When leases are due, on the cluster clock (State::clock_ms()).
//
// The cluster clock stands still without a quorum, so an outage uses up no TTL. But clients back
// off during an outage, and need time to reconnect. So it is followed by a grace period.
//
// An outage shows as a step in the difference between a command's wall clock and its cluster clock.
// Unlike a member's own observations, that is known to every later leader. A wrong wall clock can
// add or omit a grace period, but never shortens a TTL.
//
// Applying never depends on this: the leader reads it to decide what to expire. It is stored from
// kLeaseTimeLevel on. Below, each member resets it when it loads the state.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "raft/base/types.h"

namespace coord::service {

struct LeaseTime {
  // Under 2 s, because the clock may run for a part of an outage before the leader notices it.
  static constexpr milliseconds kOutageMin{1500};
  // After an outage a lease has its TTL left, or this if it is less.
  static constexpr milliseconds kGraceMax{10'000};
  // How many whole grace periods a lease can gain without a renewal. Otherwise repeated outages
  // would keep an abandoned lease forever.
  static constexpr int kGracePeriodsMax = 2;

  // When leases are loaded, they count as renewed no earlier than this. It covers the renewals
  // whose time is not in the state: those below kLeaseTimeLevel, and those after a restored backup.
  std::uint64_t started_ms = 0;
  std::uint64_t resumed_ms = 0;  // the end of the last outage
  std::uint64_t offset_ms = 0;   // the last command's wall clock minus its cluster clock, mod 2^64

  struct Reading {
    std::uint64_t wall_ms = 0;
    std::uint64_t clock_ms = 0;
  };

  static LeaseTime starting_at(Reading now) {
    return {.started_ms = now.clock_ms, .resumed_ms = 0, .offset_ms = now.wall_ms - now.clock_ms};
  }

  // Takes the clocks of the next command.
  void advance(Reading now) {
    const std::uint64_t offset = now.wall_ms - now.clock_ms;
    // A step back hides how much time has passed, so it counts too.
    const std::uint64_t step = std::min(offset - offset_ms, offset_ms - offset);
    if (step > static_cast<std::uint64_t>(kOutageMin.count())) resumed_ms = now.clock_ms;
    offset_ms = offset;
  }

  // The time until which a lease must be kept. `renewed` and the result are on the cluster clock.
  milliseconds deadline(milliseconds renewed, milliseconds ttl) const {
    const milliseconds grace = std::min(ttl, kGraceMax);
    return std::clamp(milliseconds(resumed_ms) + grace, renewed + ttl,
                      renewed + ttl + kGracePeriodsMax * grace);
  }

  // Each new leader restarts a lease's TTL, but no later than this.
  // Otherwise repeated elections would keep an abandoned lease forever.
  static milliseconds restart_limit(milliseconds renewed, milliseconds ttl) {
    return renewed + std::min(ttl, kGraceMax);
  }

  friend bool operator==(const LeaseTime&, const LeaseTime&) = default;
};

// In Table::kMeta. Sorts after kMetaKey, which a restore relies on.
inline constexpr std::string_view kLeaseTimeKey = "ttl";

}  // namespace coord::service
