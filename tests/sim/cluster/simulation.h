// Virtual time for whole members and clients in one thread: what is scheduled, the clocks of the
// processes, the dice of each concern, and what is written down about the run.
//
// Nothing waits for anything real. The run goes from one event to the next; after each, everything
// that KJ has runnable runs, and every process ends its turn, as in schema/rpc/loop.h.
#pragma once

#include <kj/async.h>
#include <kj/function.h>
#include <kj/timer.h>

#include <map>
#include <optional>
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

// A process with a clock of its own. It may start late, and run fast or slow.
class Process {
 public:
  explicit Process(Simulation& simulation);
  virtual ~Process();
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;

  kj::Timer& timer() { return *timer_; }
  Instant now() const;  // by its clock

  // After everything that was runnable has run.
  virtual void end_turn() {}

 protected:
  // In millionths more or less than real time.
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
  // Runs `work` outside of all KJ events. What is due at the same moment keeps its order.
  void after(Duration delay, Work work);
  // Throws a Violation if fail() was called meanwhile.
  void run_until(Instant end);
  // The same, and ends early when `done` says so, which is the result.
  bool run_until(Instant end, const std::function<bool()>& done);

  // Something that must hold does not. May be called from within KJ events, which would swallow an
  // exception.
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
  // From then on nothing goes wrong any more.
  bool healed = false;
  // Decisions that came up so far; the plan may leave some out.
  std::uint32_t troubles = 0;
  std::uint32_t operations = 0;
  std::uint64_t events = 0;

  Prng network_dice{0};
  Prng disk_dice{0};
  Prng clock_dice{0};
  Prng client_dice{0};
  Prng nemesis_dice{0};
  Prng seeds{0};  // for what draws numbers of its own

 private:
  friend class Process;
  void settle();
  void advance(Instant to);

  // Of processes that ended: what other processes had asked of them is dropped a few turns later,
  // and may still wait for time to pass.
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
