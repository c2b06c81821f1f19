#include "tests/sim/cluster/simulation.h"

#include <algorithm>

#include "raft/base/check.h"
#include "schema/rpc/sync.h"

namespace coord::sim::cluster {

namespace {

constexpr std::int64_t kMillion = 1'000'000;
// More turns than this without time advancing are a livelock.
constexpr int kTurnsMax = 100'000;

}  // namespace

// -------------------------------------------------------------------------------------------------
// Clocks

// Each clock starts at a random offset, so comparing two processes' clocks is a visible bug.
Process::Process(Simulation& simulation)
    : simulation_(simulation),
      set_at_(simulation.now()),
      shown_(simulation.now() + seconds(1000 + simulation.clock_rng.below(1000))),
      timer_(kj::heap<kj::TimerImpl>(to_kj(shown_))) {
  simulation_.processes_.push_back(this);
}

Process::~Process() {
  std::erase(simulation_.processes_, this);
  simulation_.stopped_timers_.push_back(kj::mv(timer_));
}

Instant Process::local(Instant global) const {
  const Duration since = global - set_at_;
  return shown_ + since + since / kMillion * drift_ + since % kMillion * drift_ / kMillion;
}

Instant Process::now() const {
  return local(simulation_.now());
}

void Process::set_drift(std::int64_t drift) {
  shown_ = now();
  set_at_ = simulation_.now();
  drift_ = drift;
}

// Rounded up, so that the timer is due at the returned time.
std::optional<Instant> Process::next_timer() {
  KJ_IF_MAYBE (next, timer_->nextEvent()) {
    const Duration left = std::max(from_kj(*next) - shown_, Duration(0));
    Instant global = set_at_ + left / (kMillion + drift_) * kMillion +
                     left % (kMillion + drift_) * kMillion / (kMillion + drift_);
    while (local(global) < from_kj(*next)) global += Duration(1);
    return std::max({global, runs_from_, simulation_.now()});
  }
  return std::nullopt;
}

void Process::advance() {
  if (runs_from_ <= simulation_.now()) timer_->advanceTo(to_kj(now()));
}

// -------------------------------------------------------------------------------------------------
// Events

Simulation::Simulation(const Plan& plan_in, std::size_t trace_lines)
    : plan(plan_in), trace(trace_lines) {
  Prng prng(plan.seed ^ 0xc105);
  for (Prng* rng : {&network_rng, &disk_rng, &clock_rng, &client_rng, &nemesis_rng, &seeds}) {
    *rng = prng.split();
  }
}

Simulation::~Simulation() = default;

void Simulation::after(Duration delay, Work work) {
  events_.emplace(std::pair(now_ + delay, next_event_++), kj::mv(work));
}

void Simulation::run_until(Instant end) {
  (void)run_until(end, [] { return false; });
}

bool Simulation::run_until(Instant end, const std::function<bool()>& done) {
  while (true) {
    settle();
    if (done()) return true;
    Instant next = events_.empty() ? Instant::max() : events_.begin()->first.first;
    for (Process* process : processes_) {
      if (const auto timer = process->next_timer()) next = std::min(next, *timer);
    }
    if (next > end) {
      advance(end);
      return false;
    }
    advance(next);
    while (!events_.empty() && events_.begin()->first.first <= now_) {
      auto event = events_.extract(events_.begin());
      ++this->events;
      event.mapped()();
      // Each event gets its own turn.
      settle();
    }
  }
}

void Simulation::advance(Instant to) {
  now_ = to;
  trace.mix(static_cast<std::uint64_t>(to.time_since_epoch().count()));
  for (Process* process : processes_) process->advance();
}

void Simulation::settle() {
  int turns = 0;
  do {
    scope_.poll();
    for (std::size_t i = 0; i < processes_.size(); ++i) {
      if (processes_[i]->runs_from_ <= now_) processes_[i]->end_turn();
    }
    CHECK(++turns < kTurnsMax, "the event loop never becomes idle");
  } while (loop_.isRunnable());
  if (violation_) throw Violation(*violation_);
}

}  // namespace coord::sim::cluster
