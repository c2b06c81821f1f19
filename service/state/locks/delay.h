// The time between the end of a hold and the next grant, for locks and shards alike.
//
// It has two parts. After a break or a kill, the former holder may still be working, so the state
// waits until it lets go, for at most its TTL (feature level 10). The delay that the hold has
// requested follows. Times are State::clock_ms().
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "raft/base/hash.h"
#include "raft/base/types.h"
#include "schema/limits.h"

namespace coord::service {

// A release counts as kRevoked: both mean that the holder's work has stopped.
enum class LeaseEnd : std::uint8_t { kRevoked, kExpired, kKilled, kKilledAtOnce };

// The user who may let go, because a killed lease has no record any more. It is a hash of the name,
// so that thousands of shards stay small, and an eviction finds the waits of a removed user.
using UserHash = std::uint64_t;
inline UserHash hash_user(std::string_view name) {
  return hash64(name);
}

struct AwaitedLease {
  LeaseId lease{};
  UserHash user = 0;

  friend auto operator<=>(const AwaitedLease&, const AwaitedLease&) = default;
};

// Which parts follow the end of a hold.
struct Delay {
  bool starts = false;        // the hold's own delay
  std::uint32_t wait_ms = 0;  // the longest wait for its holder; only with `starts`
  UserHash user = 0;          // of that holder's lease

  // A holder that cannot be reached stops by itself within its TTL.
  static Delay awaiting(milliseconds ttl, std::string_view user) {
    return {.starts = true,
            .wait_ms = static_cast<std::uint32_t>(
                std::min<std::int64_t>(ttl.count(), limits::kLockDelayMsMax)),
            .user = hash_user(user)};
  }

  // The end of both parts, or zero if there is neither. One more, because the clock is rounded
  // down.
  std::uint64_t end_ms(std::uint64_t now_ms, std::uint32_t own_ms) const {
    return starts && wait_ms + own_ms != 0 ? now_ms + wait_ms + own_ms + 1 : 0;
  }

  friend bool operator==(const Delay&, const Delay&) = default;
};
inline constexpr Delay kNoDelay{};
inline constexpr Delay kOwnDelay{.starts = true};

// A former holder that the state waits for.
struct Stopping {
  std::uint64_t until_ms = 0;  // Delay::end_ms()
  std::uint32_t wait_ms = 0;
  std::uint32_t own_ms = 0;

  bool is_awaited(std::uint64_t now_ms) const { return wait_ms != 0 && now_ms + own_ms < until_ms; }

  // The new end, once the holder has let go or its lease has ended. Zero: it is over.
  std::uint64_t end_ms(LeaseEnd how, std::uint64_t now_ms) const {
    if (own_ms == 0 || how == LeaseEnd::kKilledAtOnce) return 0;
    // A holder that was not heard from gets the delay that it would have got without the break.
    const std::uint64_t end = how == LeaseEnd::kExpired
                                  ? std::min(until_ms, kOwnDelay.end_ms(now_ms, own_ms))
                                  : until_ms - wait_ms;
    return end > now_ms ? end : 0;
  }
};

}  // namespace coord::service
