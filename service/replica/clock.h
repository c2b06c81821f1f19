// The service's time sources (the event loop's, or a simulation's), and cheap deadline checks.
#pragma once

#include <kj/timer.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <utility>

#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"

namespace coord::service {

struct Clock {
  kj::Timer& timer;
  // The loop's monotonic time. Deadlines use it.
  std::function<Instant()> now;
  // The wall clock, in ms since 1970. It may jump, so no deadline is measured by it.
  std::function<std::uint64_t()> wall_ms;
  // Monotonic time that includes system suspend. Used to bound staleness.
  std::function<Instant()> boot_clock = now;
};

// The error for requests that are pending when this member shuts down.
inline Error shutting_down(Outcome outcome = Outcome::kNotApplied) {
  Error error = make_error(ErrorCode::kShuttingDown, "this member is shutting down");
  error.outcome = outcome;
  return error;
}

// Calls its owner every few milliseconds while any request is waiting, to check deadlines. This
// makes deadlines coarse but waiting cheap: a request that completes in time needs no timer.
class DeadlineSweeper {
 public:
  static constexpr milliseconds kInterval{10};

  // `sweep` returns whether anything is still waiting. What it captures must outlive this object.
  DeadlineSweeper(kj::Timer& timer, std::function<bool()> sweep)
      : timer_(timer), sweep_(std::move(sweep)) {}

  // Call when a request starts to wait.
  void wake() {
    if (awake_) return;
    awake_ = true;
    task_.emplace(run());
  }

 private:
  rpc::Task<void> run() {
    while (awake_) {
      co_await timer_.afterDelay(kInterval.count() * kj::MILLISECONDS);
      awake_ = sweep_();
    }
  }

  kj::Timer& timer_;
  std::function<bool()> sweep_;
  bool awake_ = false;
  std::optional<rpc::Task<void>> task_;
};

}  // namespace coord::service
