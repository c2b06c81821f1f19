// The scheduler of the cluster simulation: virtual time, the event queue, each process's clock, one
// random generator per concern, and the trace. Everything runs in one thread.
//
// Time jumps from one event to the next. After each event, all runnable KJ events run and every
// process ends its turn, as in schema/rpc/loop.h.
#pragma once

#include <kj/async.h>
#include <kj/function.h>
#include <kj/timer.h>

#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/prng.h"
#include "raft/base/types.h"
#include "tests/sim/coverage.h"
#include "tests/sim/plan.h"
#include "tests/sim/stage.h"

namespace coord::sim::cluster {

class Simulation;

// A process with its own clock, which has an offset and may drift.
class Process {
 public:
  explicit Process(Simulation& simulation);
  virtual ~Process();
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;

  kj::Timer& timer() { return *timer_; }
  Instant now() const;  // on this process's clock

  // Called when all runnable events have run.
  virtual void end_turn() {}
  // Until then, its timers do not fire and its turns do not end.
  void deschedule_until(Instant global) { runs_from_ = global; }

 protected:
  // In ppm, relative to virtual time.
  void set_drift(std::int64_t drift);

 private:
  friend class Simulation;
  Instant local(Instant global) const;
  std::optional<Instant> next_timer();
  void advance();

  Simulation& simulation_;
  Instant set_at_;  // when the clock showed `shown_`
  Instant shown_;
  std::int64_t drift_ = 0;
  Instant runs_from_;
  kj::Own<kj::TimerImpl> timer_;
};

class Simulation {
 public:
  using Work = kj::Function<void()>;

  Simulation(const Plan& plan, std::size_t trace_lines);
  ~Simulation();
  Simulation(const Simulation&) = delete;
  Simulation& operator=(const Simulation&) = delete;

  Instant now() const { return now_; }
  // Runs `work` outside any KJ event. Work due at the same instant runs in the order scheduled.
  void after(Duration delay, Work work);
  // Throws a Violation if fail() was called meanwhile.
  void run_until(Instant end);
  // The same, but returns true as soon as `done` does.
  bool run_until(Instant end, const std::function<bool()>& done);

  // Records a violation. Does not throw, because a KJ event would swallow the exception.
  template <class... Args>
  void fail(fmt::format_string<Args...> format, Args&&... args) {
    if (!violation_) violation_ = fmt::format(format, std::forward<Args>(args)...);
  }
  template <class... Args>
  void log_event(fmt::format_string<Args...> format, Args&&... args) {
    if (trace.keeps_text()) [[unlikely]]
      trace.add(now_, fmt::format(format, std::forward<Args>(args)...));
  }
  void reached(Situation situation) { coverage.reached(situation); }

  const Plan plan;
  Trace trace;
  Coverage coverage;
  // No more faults are injected once this is set.
  bool healed = false;
  std::set<MemberId> leaving;  // the operator has asked for their removal
  // Decisions that came up so far; the plan may leave some out.
  std::uint32_t troubles = 0;
  std::uint32_t operations = 0;
  std::uint64_t events = 0;

  Prng network_rng{0};
  Prng disk_rng{0};
  Prng clock_rng{0};
  Prng client_rng{0};
  Prng nemesis_rng{0};
  Prng seeds{0};  // seeds the generators of members, clients and databases

 private:
  friend class Process;
  void settle();
  void advance(Instant to);

  // Timers of dead processes. Calls that other processes made to them are dropped a few turns
  // later, and may still be waiting on these timers.
  std::vector<kj::Own<kj::TimerImpl>> stopped_timers_;
  Instant now_{};
  std::uint64_t next_event_ = 0;
  std::optional<std::string> violation_;
  std::vector<Process*> processes_;
  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  std::map<std::pair<Instant, std::uint64_t>, Work> events_;  // their work may hold promises
};

}  // namespace coord::sim::cluster
