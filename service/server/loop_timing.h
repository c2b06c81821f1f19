// Timing of event loop turns: waking the loop for a deadline, and measuring stalls.
//
// Loop thread.
#pragma once

#include <kj/timer.h>
#include <algorithm>
#include <optional>
#include "raft/base/types.h"
#include "schema/rpc/task.h"

namespace coord::service {

// Ensures that the event loop runs a turn no later than a given time.
class WakeupTimer {
 public:
  explicit WakeupTimer(kj::Timer& timer) : timer_(timer) {}

  // An early turn is harmless, so a pending timer is kept when the deadline moves later, as it does
  // with every heartbeat. Must not be called from within the turn's own KJ events.
  void set(Instant now, Instant when) {
    if (set_for_ && *set_for_ <= when && *set_for_ > now) return;
    set_for_ = when;
    const auto wait = std::max<std::int64_t>((when - now).count(), 0);
    pending_.emplace(wait_for(wait));
  }

 private:
  rpc::Task<void> wait_for(std::int64_t wait) {
    co_await timer_.afterDelay(wait * kj::NANOSECONDS);
    set_for_.reset();
  }

  kj::Timer& timer_;
  std::optional<Instant> set_for_;
  std::optional<rpc::Task<void>> pending_;
};

// Tracks the longest loop turn of the last 30 to 60 seconds: the worst delay that a request saw.
class StallTracker {
 public:
  static constexpr Duration kWindow = seconds(30);

  void record(Instant now, Duration longest_turn) {
    if (now - began_ >= kWindow) {
      before_ = current_;
      current_ = Duration(0);
      began_ = now;
    }
    current_ = std::max(current_, longest_turn);
  }
  microseconds longest() const {
    return std::chrono::duration_cast<microseconds>(std::max(before_, current_));
  }

 private:
  Instant began_{};
  Duration before_{0};
  Duration current_{0};
};

}  // namespace coord::service
