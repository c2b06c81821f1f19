// Measures processor and disk stalls of the test machine. Real-time bounds assume that runnable
// threads run and that small syncs complete promptly. On a shared machine either can stall for
// seconds, so tests extend their bounds by the measured stall.
#pragma once

#include <atomic>
#include <chrono>
#include <filesystem>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "tests/support/process.h"

namespace coord::test {

class StallMonitor {
 public:
  using Clock = std::chrono::steady_clock;
  // A healthy machine stays below this, even under the test's own load.
  static constexpr Milliseconds kNotable{100};

  // Repeatedly writes and syncs a small file in `directory`.
  explicit StallMonitor(const std::filesystem::path& directory);
  ~StallMonitor();
  StallMonitor(const StallMonitor&) = delete;
  StallMonitor& operator=(const StallMonitor&) = delete;

  // The longest scheduling delay or disk sync that overlaps the interval. A stall in progress
  // counts up to now.
  Milliseconds longest_stall(Clock::time_point from, Clock::time_point to) const;

 private:
  struct Stall {
    Clock::time_point begun;
    Clock::time_point ended;
  };

  void watch_processor(std::size_t watcher, int processor);
  void watch_disk(std::size_t watcher, const std::filesystem::path& file);
  // expect() sets the time at which a watcher's operation is due; note() records its completion.
  void expect(std::size_t watcher, Clock::time_point due);
  void note(std::size_t watcher);

  std::atomic<bool> stopping_{false};
  mutable std::mutex mutex_;
  std::vector<Clock::time_point> due_;  // guarded by mutex_; by watcher
  std::vector<Stall> stalls_;           // guarded by mutex_; only those above a threshold
  std::vector<std::thread> threads_;
};

}  // namespace coord::test
