// Lease time: monotonic time minus the time for which this process was stalled.
//
// When a stopped or starved process resumes, the renewals sent meanwhile are still in its sockets.
// Counting the stall would expire leases that were renewed in time. So at most `gap_max` of the gap
// between two clock samples counts, and a grace period without expiry follows. A permanently
// starved process still expires leases: lease time advances by gap_max per sample, and grace
// periods cover at most half of it.
#pragma once

#include "raft/base/types.h"

namespace coord::service {

class LeaseClock {
 public:
  struct Options {
    Duration gap_max;  // between two samples; a longer gap is a stall
    Duration grace;
  };
  explicit LeaseClock(Options options) : options_(options) {}

  // Starts stall detection. The caller must call observe() regularly from now on.
  void begin(Instant monotonic) {
    regular_ = true;
    seen_ = monotonic;
    quiet_until_ = monotonic - stalled_ + options_.grace;
  }
  void end() { regular_ = false; }

  // Takes a sample and returns the current lease time.
  Instant observe(Instant monotonic) {
    if (regular_) {
      const Duration gap = monotonic - seen_;
      seen_ = monotonic;
      if (gap > options_.gap_max) {
        stalled_ += gap - options_.gap_max;
        const Instant now = monotonic - stalled_;
        if (now >= quiet_until_ + options_.grace) quiet_until_ = now + options_.grace;
      }
    }
    return monotonic - stalled_;
  }

  // No lease may expire before this lease time.
  Instant quiet_until() const { return quiet_until_; }
  Instant monotonic(Instant lease_time) const { return lease_time + stalled_; }

 private:
  const Options options_;
  bool regular_ = false;
  Instant seen_{};
  Duration stalled_{0};
  Instant quiet_until_{};
};

}  // namespace coord::service
