// Wakeup: a condition variable for the I/O thread's coroutines, which any thread can notify.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>

#include "client/lib/handles.h"
#include "schema/rpc/sync.h"

namespace coord::internal {

// Destroying it wakes all waiters. Create it with std::make_shared.
class Wakeup final : public std::enable_shared_from_this<Wakeup> {
 public:
  explicit Wakeup(Core& core) : core_(core) {}

  kj::Promise<void> wait(Instant until = Instant::max()) {
    if (until == Instant::max()) return waiters_.wait();
    const Duration left = std::max(Duration(0), until - core_.environment().clock());
    return waiters_.wait().exclusiveJoin(core_.environment().timer.afterDelay(to_kj(left)));
  }
  void notify() { waiters_.notify(); }

  // Returns a notify() for any thread. It may outlive this object and the client.
  std::function<void()> notifier() {
    return [engine = std::weak_ptr(core_.engine()), self = weak_from_this()] {
      const EnginePtr running = engine.lock();
      if (running == nullptr) return;
      running->submit(make_lambda_job([self](Core&) {
        if (const auto wakeup = self.lock()) wakeup->notify();
      }));
    };
  }

 private:
  Core& core_;
  rpc::Broadcast waiters_;
};

}  // namespace coord::internal
