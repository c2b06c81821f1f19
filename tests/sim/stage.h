// State shared by all parts of a simulation: virtual time, the event queue, the swarm, one random
// generator per concern, and the trace. Owned by the World.
#pragma once

#include <algorithm>
#include <deque>
#include <stdexcept>
#include <string>
#include <utility>

#include "raft/base/prng.h"
#include "raft/base/types.h"
#include "tests/sim/coverage.h"
#include "tests/sim/plan.h"
#include "tests/sim/schedule.h"
#include "tests/sim/swarm.h"

namespace coord::sim {

// Random durations, from integer arithmetic only, so they are the same on every machine and build.

// In [low, high].
inline Duration between(Prng& prng, Duration low, Duration high) {
  return Duration(static_cast<Duration::rep>(prng.between(
      static_cast<std::uint64_t>(low.count()), static_cast<std::uint64_t>(high.count()))));
}
// In [0, bound]; zero if the bound is not positive.
inline Duration up_to(Prng& prng, Duration bound) {
  return between(prng, Duration(0), std::max(bound, Duration(0)));
}

// Approximately exponential: a geometric distribution with 16 steps per mean.
inline Duration exponential(Prng& prng, Duration mean) {
  const auto step = std::max<Duration::rep>(1, mean.count() / 16);
  Duration::rep steps = 0;
  while (steps < 16 * 12) {
    // Four 16-bit trials per random number; each stops the count with probability 1/17.
    std::uint64_t bits = prng.next();
    bool ended = false;
    for (int i = 0; i < 4 && !ended; ++i, bits >>= 16) {
      ended = (bits & 0xffff) < 65536 / 17;
      if (!ended) ++steps;
    }
    if (ended) break;
  }
  return Duration(steps * step +
                  static_cast<Duration::rep>(prng.below(static_cast<std::uint64_t>(step) + 1)));
}

// The record of a run: a hash of all events and, optionally, the newest ones as text.
class Trace {
 public:
  // With `lines_max` zero, no text is kept.
  explicit Trace(std::size_t lines_max) : lines_max_(lines_max) {}

  bool keeps_text() const { return lines_max_ > 0; }
  void add(Instant now, const std::string& line) {
    if (lines_.size() == lines_max_) lines_.pop_front();
    lines_.push_back(fmt::format(
        "{:12.6f}  {}", std::chrono::duration<double>(now.time_since_epoch()).count(), line));
  }
  const std::deque<std::string>& lines() const { return lines_; }

  void mix(std::uint64_t value) {
    hash_ = (hash_ ^ value) * 0x9e3779b97f4a7c15u;
    hash_ ^= hash_ >> 29;
  }
  std::uint64_t hash() const { return hash_; }

 private:
  const std::size_t lines_max_;
  std::deque<std::string> lines_;
  std::uint64_t hash_ = 0;
};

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
  void log_event(fmt::format_string<Args...> format, Args&&... args) {
    if (trace.keeps_text()) [[unlikely]]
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
