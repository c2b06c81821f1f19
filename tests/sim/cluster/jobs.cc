#include "tests/sim/cluster/jobs.h"

#include <algorithm>

#include "schema/model.h"
#include "tests/sim/stage.h"

namespace coord::sim::cluster {

namespace {

// A tick is a second. The cluster has started by the first one.
constexpr std::int64_t kFirstJobTick = 6;
constexpr milliseconds kJobSkewMax{250};
constexpr milliseconds kJobWindow{600};

}  // namespace

void JobWorkload::add_host(ClientHost& host) {
  for (const char* job : {"by-id", "by-window"}) host.begin(call_at_each_tick(host, job));
}

// A host that is late catches up, and so calls old runs while newer ones are attempted.
rpc::Task<void> JobWorkload::call_at_each_tick(ClientHost& host, std::string job) {
  const auto entry = calling_.insert(&host);
  const Duration skew = up_to(host.rng(), kJobSkewMax);
  std::int64_t tick =
      std::max<std::int64_t>(kFirstJobTick, simulation_.now().time_since_epoch() / seconds(1));
  for (; seconds(tick) < simulation_.plan.with_faults && !host.stopped(); ++tick) {
    const Duration pause =
        std::max<Duration>(Instant() + seconds(tick) + skew - simulation_.now(), Duration(0));
    co_await host.timer().afterDelay(pause.count() * kj::NANOSECONDS);
    co_await call(host, job, tick);
  }
  calling_.erase(entry);
}

rpc::Task<void> JobWorkload::call(ClientHost& host, std::string job, std::int64_t tick) {
  const bool by_id = job == "by-id";
  const std::string id = std::to_string(tick);
  JobOptions options;
  if (by_id) options.id = id;
  if (!by_id) options.window = kJobWindow;
  int& attempts = attempts_by_tick_[std::pair(job, tick)];
  auto called = co_await answer<Result<std::optional<JobAttempt>>>(
      [&](auto handler) { host.client().async_attempt(job, options, std::move(handler)); });
  if (host.stopped()) co_return;
  if (!called.ok()) {
    simulation_.fail("a caller of {} gives up without an attempt: {}", job, called.error().message);
    co_return;
  }
  if (!called->has_value()) {
    if (by_id && !runs_[std::pair(job, id)].may_be_done) {
      simulation_.fail("a caller of run {} has nothing to do, but no attempt has succeeded", id);
    }
    co_return;
  }

  JobAttempt& attempt = **called;
  const LockToken token = attempt.token();
  simulation_.log_event("client {} makes attempt {} at {} {}", host.host(), attempt.number(), job,
                        attempt.run_id());
  ++attempts;
  Run& run = runs_[std::pair(job, attempt.run_id())];
  if (run.key.empty()) run.key = attempt.key();
  if (run.key != attempt.key() || !run.attempts.emplace(token, attempt.number()).second) {
    simulation_.fail("an attempt at run {} has another key, or a used token", attempt.run_id());
  }
  check(run);
  const bool has_faults = !swarm_.calm && !simulation_.healed;
  if (has_faults && host.rng().chance(1, 20)) {
    host.deschedule_until(simulation_.now() + up_to(host.rng(), seconds(6)));
  }
  co_await host.timer().afterDelay(up_to(host.rng(), kJobSkewMax).count() * kj::NANOSECONDS);
  Status outcome;
  if (has_faults && host.rng().chance(1, 4)) outcome = make_error(ErrorCode::kInternal, "it fails");
  run.may_be_done = run.may_be_done || outcome.ok();
  const Status recorded = co_await answer<Status>(
      [&](auto handler) { attempt.async_finish(outcome, std::move(handler)); });
  if (!recorded.ok() || !outcome.ok()) co_return;
  run.done_by = token;
  check(run);
}

void JobWorkload::check(const Run& run) {
  std::uint32_t previous = 0;
  for (const auto& [token, number] : run.attempts) {
    if (!run.done_by.is_zero() && token > run.done_by) {
      simulation_.fail("token {} attempts a run that token {} has done", token, run.done_by);
    }
    if (std::exchange(previous, number) >= number) {
      simulation_.fail("token {} repeats the attempt number {}", token, number);
    }
  }
}

void JobWorkload::finish() {
  const auto all_returned = [this] { return std::ranges::all_of(calling_, &ClientHost::stopped); };
  if (!simulation_.run_until(simulation_.now() + simulation_.plan.with_faults + seconds(30),
                             all_returned)) {
    violated("a caller of a job still waits in the healed cluster");
  }
  for (const auto& [tick, attempts] : attempts_by_tick_) {
    if (swarm_.calm && attempts != 1) {
      violated("without faults, tick {} of {} has run {} times", tick.second, tick.first, attempts);
    }
  }
}

}  // namespace coord::sim::cluster
