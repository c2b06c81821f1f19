// A loop with real sockets and virtual time.
#pragma once

#include <kj/timer.h>

#include "schema/rpc/loop.h"

namespace coord::test {

// A base class, so that the timer outlives the loop's detached tasks.
struct SteppedTime {
  kj::TimerImpl stepped{kj::origin<kj::TimePoint>()};
};

// Its timer advances by at most a millisecond per turn, so a stall of the process expires no
// timeout. It never runs ahead of the real clock, on which TCP's own timers run.
class SteppedLoop final : private SteppedTime, public rpc::Loop {
 public:
  kj::Timer& timer() { return stepped; }

 private:
  kj::Promise<void> step() {
    return Loop::timer().afterDelay(1 * kj::MILLISECONDS).then([this] {
      stepped.advanceTo(stepped.now() + 1 * kj::MILLISECONDS);
      return step();
    });
  }

  kj::Promise<void> stepping_ = step().eagerlyEvaluate(nullptr);
};

}  // namespace coord::test
