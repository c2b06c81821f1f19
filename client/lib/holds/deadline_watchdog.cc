#include "client/lib/holds/deadline_watchdog.h"

#include <algorithm>
#include <system_error>

#include "client/lib/locks.h"
#include "client/lib/signals_blocked.h"
#include "schema/rpc/loop.h"

namespace coord::internal {
namespace {

// The wait does not count a suspension of the machine, and released holds must not pile up.
constexpr seconds kCheckIntervalMax{1};

// The I/O thread gets a quarter of the time between the session's deadline and its expiry.
Instant due_time(const LiveLock& hold) {
  return hold.session->valid_until() + Duration(hold.session->ttl) / 24;
}

// On a thread of its own, because its callbacks may block too.
void request_stop(const std::shared_ptr<LiveLock>& hold) {
  try {
    std::thread([hold] { hold->stop.request_stop(); }).detach();
  } catch (const std::system_error&) {
    hold->stop.request_stop();
  }
}

}  // namespace

void DeadlineWatchdog::watch(const std::shared_ptr<LiveLock>& hold) {
  const std::lock_guard lock(mutex_);
  if (stopped_) return;
  holds_.push_back(hold);
  if (!thread_.joinable()) {
    const SignalsBlocked blocked;
    thread_ = std::thread([this] { run(); });
  } else if (due_time(*hold) < next_check_) {
    changed_.notify_one();
  }
}

void DeadlineWatchdog::stop() {
  std::unique_lock lock(mutex_);
  stopped_ = true;
  changed_.notify_one();
  lock.unlock();
  if (thread_.joinable()) thread_.join();
}

void DeadlineWatchdog::run() {
  std::unique_lock lock(mutex_);
  while (!stopped_) {
    const Instant now = rpc::Loop::boot_clock();
    next_check_ = holds_.empty() ? Instant::max() : now + kCheckIntervalMax;
    if (const auto overdue = take_overdue(now); !overdue.empty()) {
      lock.unlock();
      std::ranges::for_each(overdue, request_stop);
      lock.lock();
    } else if (next_check_ == Instant::max()) {
      changed_.wait(lock);
    } else {
      changed_.wait_for(lock, next_check_ - now);
    }
  }
}

std::vector<std::shared_ptr<LiveLock>> DeadlineWatchdog::take_overdue(Instant now) {
  std::vector<std::shared_ptr<LiveLock>> overdue;
  std::erase_if(holds_, [&](const std::weak_ptr<LiveLock>& weak) {
    const std::shared_ptr<LiveLock> hold = weak.lock();
    if (hold == nullptr || hold->gone.load() || hold->stop.stop_requested()) return true;
    const Instant due = due_time(*hold);
    if (due <= now) overdue.push_back(hold);
    next_check_ = std::min(next_check_, due);
    return due <= now;
  });
  return overdue;
}

}  // namespace coord::internal
