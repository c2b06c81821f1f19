// The longest turn of the loop in the last minute or so: what every request had to wait for.
#pragma once

#include <algorithm>

#include "raft/base/types.h"

namespace coord::service {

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
