// Latency recording and the report, shared by all load generators.
#pragma once

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "tests/bench/options.h"

namespace coord::bench {

// A latency histogram with bounded memory and error. A bucket is 1/128 of an octave of nanoseconds
// wide, so percentiles are accurate to 0.8 %. Not thread-safe: each thread has its own, and they
// are merged at the end.
class Histogram final {
 public:
  void record(std::chrono::nanoseconds latency);
  void merge(const Histogram& other);

  std::uint64_t count() const { return count_; }
  std::chrono::nanoseconds max() const { return std::chrono::nanoseconds(max_ns_); }
  // The latency that `fraction` (0 to 1) of the operations did not exceed; zero if there were none.
  std::chrono::nanoseconds percentile(double fraction) const;

 private:
  static constexpr unsigned kSubBits = 7;
  static constexpr std::uint64_t kSubBuckets = 1u << kSubBits;
  // Latencies are capped at 2^40 ns, about 18 minutes.
  static constexpr unsigned kOctaves = 40 - kSubBits + 1;

  static std::size_t bucket_of(std::uint64_t ns);
  static std::uint64_t upper_bound_of(std::size_t bucket);

  std::array<std::uint64_t, kOctaves * kSubBuckets> buckets_{};
  std::uint64_t count_ = 0;
  std::uint64_t max_ns_ = 0;
};

using Clock = std::chrono::steady_clock;

struct Window {
  Clock::time_point begin;
  Clock::time_point end;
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

struct Measurement {
  Histogram latencies;
  std::uint64_t fails = 0;
  // Processor time for an operation, by who used it.
  std::vector<std::pair<std::string, double>> cpu_us = {};
};

void print(const Options& options, const Measurement& measurement);

}  // namespace coord::bench
