// Exponential backoff.
#pragma once

#include <algorithm>
#include <chrono>

#include "raft/base/types.h"

namespace coord {

class Backoff {
 public:
  constexpr Backoff(Duration min, Duration max) : min_(min), max_(max), next_(min) {}

  // Returns the next delay: `min`, then doubling up to `max`.
  Duration next() {
    const Duration delay = next_;
    next_ = std::min(2 * next_, max_);
    return delay;
  }

  void reset() { next_ = min_; }

 private:
  Duration min_;
  Duration max_;
  Duration next_;
};

// A period in which to avoid something that has just failed. It grows while failures recur.
template <class Clock>
class Cooldown {
 public:
  using Time = std::chrono::time_point<Clock, Duration>;

  constexpr Cooldown(Duration min, Duration max) : backoff_(min, max) {}

  bool is_over(Time now) const { return now >= end_; }

  // Starts a cooldown for a failure that began at `since`. The length doubles, unless the previous
  // cooldown had by then been over for at least its own length.
  void begin(Time since, Time now) {
    if (since >= end_ + length_) backoff_.reset();
    length_ = backoff_.next();
    end_ = now + length_;
  }

 private:
  Backoff backoff_;
  Duration length_{0};
  Time end_{};
};

}  // namespace coord
