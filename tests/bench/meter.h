#pragma once

#include <chrono>
#include <cstdint>

#include "tests/bench/histogram.h"
#include "tests/bench/options.h"

namespace coord::bench {

using Clock = std::chrono::steady_clock;

struct Window {
  Clock::time_point begin;
  Clock::time_point end;

  static Window after_warmup(const Options& options) {
    const Clock::time_point begin = Clock::now() + options.warmup;
    return {begin, begin + options.duration};
  }
};

// Records one client's operations. A run has three phases: warm-up, the measurement window, and
// the drain, in which nothing new starts. An operation counts if it completes within the window. A
// meter belongs to one thread, and is read after that thread has stopped.
class Meter final {
 public:
  // Call before the first operation.
  void open(Window window) { window_ = window; }

  bool over(Clock::time_point now) const { return now >= window_.end; }
  void succeeded(Clock::time_point started, Clock::time_point ended) {
    if (within(ended)) latencies_.record(ended - started);
  }
  void failed(Clock::time_point ended) {
    if (within(ended)) ++fails_;
  }

  const Histogram& latencies() const { return latencies_; }
  std::uint64_t fails() const { return fails_; }

 private:
  bool within(Clock::time_point ended) const {
    return ended >= window_.begin && ended < window_.end;
  }

  Window window_{};
  Histogram latencies_;
  std::uint64_t fails_ = 0;
};

}  // namespace coord::bench
