// Ensures that the event loop runs a turn no later than a given time.
#pragma once

#include <kj/timer.h>

#include <algorithm>
#include <optional>

#include "raft/base/types.h"
#include "schema/rpc/task.h"

namespace coord::service {

class WakeupTimer {
 public:
  explicit WakeupTimer(kj::Timer& timer) : timer_(timer) {}

  // An early turn is harmless, so a pending timer is kept when the deadline moves later, as it does
  // with every heartbeat. Must not be called from within the turn's own KJ events.
  void set(Instant now, Instant when) {
    if (set_for_ && *set_for_ <= when && *set_for_ > now) return;
    set_for_ = when;
    const auto wait = std::max<std::int64_t>((when - now).count(), 0);
    pending_.emplace(wait_for(wait));
  }

 private:
  rpc::Task<void> wait_for(std::int64_t wait) {
    co_await timer_.afterDelay(wait * kj::NANOSECONDS);
    set_for_.reset();
  }

  kj::Timer& timer_;
  std::optional<Instant> set_for_;
  std::optional<rpc::Task<void>> pending_;
};

}  // namespace coord::service
