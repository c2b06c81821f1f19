// Triggers the stop token of a hold whose session has run out while the I/O thread is blocked.
//
// The I/O thread runs callbacks, handlers and every std::stop_callback. They must not block, but if
// one does, renewals stop, and the holders must still learn of their loss before the next grant.
// Thread-safe.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "raft/base/types.h"

namespace coord::internal {

class LiveLock;

class DeadlineWatchdog final {
 public:
  // Starts the thread at the first call. No effect after stop().
  void watch(const std::shared_ptr<LiveLock>& hold);
  void stop();

 private:
  void run();
  // Requires mutex_. Forgets the holds that need no signal, and lowers `next_check_` for the rest.
  std::vector<std::shared_ptr<LiveLock>> take_overdue(Instant now);

  std::mutex mutex_;  // guards the rest
  std::condition_variable changed_;
  std::vector<std::weak_ptr<LiveLock>> holds_;
  Instant next_check_ = Instant::max();
  bool stopped_ = false;
  std::thread thread_;
};

}  // namespace coord::internal
