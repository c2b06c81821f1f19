// Synchronization between the coroutines of one event loop, and conversions to KJ's time types.
// Nothing here is thread-safe.
#pragma once

#include <kj/async.h>
#include <kj/time.h>
#include <kj/timer.h>

#include <cstddef>
#include <list>
#include <memory>
#include <optional>
#include <string_view>

#include "raft/base/types.h"

namespace coord {

inline kj::Duration to_kj(Duration duration) {
  return duration.count() * kj::NANOSECONDS;
}
// A loop's timer has the same epoch as Instant.
inline kj::TimePoint to_kj(Instant time) {
  return kj::origin<kj::TimePoint>() + to_kj(time.time_since_epoch());
}
inline Instant from_kj(kj::TimePoint time) {
  return Instant(nanoseconds((time - kj::origin<kj::TimePoint>()) / kj::NANOSECONDS));
}

}  // namespace coord

namespace coord::rpc {

// The next multiple of `interval`. Periodic tasks that wait for it share their wake-ups, which are
// most of what an idle member costs.
inline kj::TimePoint next_tick(kj::TimePoint now, kj::Duration interval) {
  return now + interval - (now - kj::origin<kj::TimePoint>()) % interval;
}
inline kj::Promise<void> tick(kj::Timer& timer, kj::Duration interval) {
  return timer.atTime(next_tick(timer.now(), interval));
}

// Wakes the one coroutine that waits for it, if any. A wait fails if the signal is destroyed, or if
// another wait begins.
class Signal final {
 public:
  Signal() = default;
  ~Signal() noexcept;
  Signal(const Signal&) = delete;
  Signal& operator=(const Signal&) = delete;

  kj::Promise<void> wait();
  void notify();

 private:
  class Waiter;
  Waiter* waiter_ = nullptr;
};

// Wakes every coroutine that waits for it.
class Broadcast final {
 public:
  Broadcast() = default;
  ~Broadcast() noexcept { notify(); }

  kj::Promise<void> wait();
  void notify();

 private:
  Signal signal_;
  std::optional<kj::ForkedPromise<void>> waiters_;
};

// A semaphore of bytes that grants in order of arrival.
class ByteSemaphore final {
 public:
  explicit ByteSemaphore(std::size_t bytes) : bytes_max_(bytes) {}

  // A queued or granted request. One that exceeds the semaphore's capacity is granted alone.
  class Permit final {
   public:
    Permit(ByteSemaphore& semaphore, std::size_t bytes, Signal& granted);
    ~Permit();
    Permit(const Permit&) = delete;

    bool granted() const { return granted_; }

   private:
    friend class ByteSemaphore;
    ByteSemaphore& semaphore_;
    const std::size_t bytes_;
    Signal& signal_;
    bool granted_ = false;
    std::list<Permit*>::iterator place_;  // until it is granted
  };

 private:
  void grant();

  const std::size_t bytes_max_;
  std::size_t bytes_ = 0;
  std::list<Permit*> waiting_;
};

// A first-come, first-served mutex for coroutines.
class FifoMutex final {
 public:
  // Unlocks when it is destroyed or reset. May outlive the mutex.
  using Guard = std::shared_ptr<void>;

  bool locked() const;
  std::size_t waiters() const;
  std::size_t waiters_of(std::string_view sender) const;
  // Null if it is locked.
  Guard try_lock();
  // Dropping the promise gives up the place in the queue. Different senders take turns.
  kj::Promise<Guard> lock(std::string_view sender = {});

 private:
  struct Queue;
  static Guard make_guard(const std::shared_ptr<Queue>& queue);

  std::shared_ptr<Queue> queue_;  // null until the first lock, which most never see
};

}  // namespace coord::rpc
