// Counts durations in fixed buckets, for metrics. Not thread-safe.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>

#include "raft/base/types.h"

namespace coord {

struct DurationHistogram {
  // The inclusive upper bound of each bucket. One more bucket counts longer durations.
  static constexpr std::array<std::int64_t, 16> kBoundsUs = {
      100,    250,     500,     1'000,   2'500,     5'000,     10'000,    25'000,
      50'000, 100'000, 250'000, 500'000, 1'000'000, 2'500'000, 5'000'000, 10'000'000};

  void record(Duration duration, std::uint32_t times = 1) {
    const std::int64_t us = std::chrono::ceil<microseconds>(duration).count();
    const auto bucket = std::ranges::lower_bound(kBoundsUs, us) - kBoundsUs.begin();
    buckets[static_cast<std::size_t>(bucket)] += times;
    count += times;
    sum += duration * times;
  }

  std::array<std::uint64_t, kBoundsUs.size() + 1> buckets = {};  // not cumulative
  std::uint64_t count = 0;
  std::chrono::duration<double> sum{0};
};

}  // namespace coord
