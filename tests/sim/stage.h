// State shared by all parts of a simulation: virtual time, the event queue, the swarm, one random
// generator per concern, and the trace. Owned by the World.
#pragma once

#include <stdexcept>
#include <string>
#include <utility>

#include "raft/base/prng.h"
#include "tests/sim/coverage.h"
#include "tests/sim/dice.h"
#include "tests/sim/plan.h"
#include "tests/sim/schedule.h"
#include "tests/sim/swarm.h"
#include "tests/sim/trace.h"

namespace coord::sim {

inline constexpr ClusterId kCluster{77};
inline constexpr std::size_t kMembersMax = 10;  // ids are below this

// A broken invariant.
class Violation : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};
template <class... Args>
[[noreturn]] void violated(fmt::format_string<Args...> format, Args&&... args) {
  throw Violation(fmt::format(format, std::forward<Args>(args)...));
}

struct Stage {
  Stage(const Plan& plan_, std::size_t trace_lines)
      : plan(plan_), swarm(draw_swarm(plan_)), trace(trace_lines) {
    Prng prng(plan.seed ^ 0x5eed);
    for (Prng* rng : {&network_rng, &disk_rng, &clock_rng, &client_rng, &nemesis_rng}) {
      *rng = prng.split();
    }
  }

  void after(Duration delay, Action action) { schedule.add(now + delay, action); }
  // A random duration with that mean; exactly the mean in lockstep runs.
  Duration about(Prng& rng, Duration mean) const {
    return swarm.lockstep ? mean : exponential(rng, mean);
  }
  void reached(Situation situation) { coverage.reached(situation); }
  template <class... Args>
  void tell(fmt::format_string<Args...> format, Args&&... args) {
    if (trace.has_words()) [[unlikely]]
      trace.add(now, fmt::format(format, std::forward<Args>(args)...));
  }

  const Plan plan;
  Swarm swarm;
  Schedule schedule;
  Instant now{};
  // No more faults are injected once this is set.
  bool healed = false;

  Prng network_rng{0};
  Prng disk_rng{0};
  Prng clock_rng{0};
  Prng client_rng{0};
  Prng nemesis_rng{0};

  Trace trace;
  Coverage coverage;
  // Decisions that came up so far; the plan may leave some out.
  std::uint32_t troubles = 0;
  std::uint32_t operations = 0;
  std::uint64_t events = 0;    // stepped into cores
  std::uint64_t messages = 0;  // sent by members
};

}  // namespace coord::sim
