// Client::lead() and Client::join(), which run the caller's work outside the I/O thread.
#include <condition_variable>
#include <cstdio>
#include <exception>
#include <list>
#include <mutex>
#include <stop_token>
#include <thread>
#include <utility>
#include <vector>

#include "client/lib/handles.h"
#include "client/lib/holds/implied_guards.h"
#include "client/lib/loops/failures.h"
#include "coord/client.h"

namespace coord {
namespace internal {
namespace {

using ErrorCallback = std::function<void(const Error&)>;

void sleep_for(Duration pause, const std::stop_token& stop) {
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any().wait_for(lock, stop, pause, [] { return false; });
}

// For work whose failures go to an `on_error`.
template <class Work, class Grant>
Status catching(const Work& work, Grant& grant) {
  try {
    return work(grant);
  } catch (const std::exception& exception) {
    return make_error(ErrorCode::kInternal, "{}", exception.what());
  } catch (...) {
    return make_error(ErrorCode::kInternal, "the work has thrown an exception");
  }
}

bool reports_loss(ErrorCode code) {
  return code == ErrorCode::kStaleToken || code == ErrorCode::kLockNotHeld;
}

// The temporary errors of one grant's work.
struct WorkRetries {
  const ErrorCallback& on_retry;
  bool has_handler = false;
  Relapses relapses = {};
  bool logged = false;

  // Reports the error as one that is retried, or returns false if it is for the handler.
  bool accept(const Error& error, const LiveLock& hold, Instant now) {
    // No grant outlasts an outage of a whole TTL.
    const bool persists =
        relapses.add(now, is_undecided(error.code) ? hold.session->ttl : milliseconds(0));
    if (persists && has_handler) return false;
    report_retry(on_retry, error);
    if (persists && !on_retry && !logged) {
      const std::string line =
          fmt::format("coord: the work for {:?} keeps failing, and runs again: {}\n",
                      hold.lock.name, error.message);
      (void)std::fputs(line.c_str(), stderr);
    }
    logged = persists;
    return true;
  }
};

// Runs the work of one grant, and again while an outage interrupts it. Returns its error, unless
// that is retried or due to the end of the grant.
Status run_work(const EnginePtr& engine, LiveLock& hold, const Guard& guard,
                const std::function<Status()>& work, WorkRetries& retries) {
  const auto is_over = [&] { return hold.stop.stop_requested() || !hold.held(engine->now()); };
  while (!is_over()) {
    const Status status = work();
    if (status.ok()) break;
    const ErrorCode code = status.error().code;
    if (reports_loss(code)) {
      // The work can notice a break first. If its own guard holds, the error concerns another one.
      if (!is_over() && call(engine, op::Transact{Txn(), {.guard = guard}}).ok()) return status;
      hold.stop.request_stop();
    } else if (code == ErrorCode::kCancelled && !is_over()) {
      return status;
    } else if (engine->may_pass(code, /*accepted=*/is_undecided(code))) {
      // The grant proves the credentials, but kInternal and kUnsupported are the work's own.
      if (!is_over() && !retries.accept(status.error(), hold, engine->now())) return status;
      sleep_for(pause_after(status.error()), hold.stop.get_token());
    } else {
      return status;
    }
  }
  return {};
}

// Runs the work and resigns. Returns whether the work was interrupted by a loss or by `stop`.
Result<bool> lead_once(Leadership leadership, const std::function<Status(Leadership&)>& work,
                       const LeadOptions& options) {
  const std::shared_ptr<HoldState> state = Access::state(leadership);
  LiveLock& hold = *state->live;
  const std::stop_callback forward(options.stop, [&hold] { hold.stop.request_stop(); });
  const auto resign = [&state] { return call(state->engine, op::Release{state}); };
  Status status;
  try {
    const auto run = [&] {
      const GuardedWork guarded(*state->engine, state->live,
                                options.unguarded ? Guard::unguarded() : leadership.guard());
      return options.on_error ? catching(work, leadership) : work(leadership);
    };
    WorkRetries retries{.on_retry = options.on_retry, .has_handler = options.on_error != nullptr};
    status = run_work(state->engine, hold, leadership.guard(), run, retries);
  } catch (...) {
    (void)resign();
    throw;
  }
  const bool stopped = hold.stop.stop_requested();
  // The work may have resigned itself.
  const Status resigned = hold.in_use.load() ? resign() : Status();
  if (!status.ok()) return status.error();
  return stopped || (!resigned.ok() && (is_definitive(resigned.error().code) ||
                                        resigned.error().code == ErrorCode::kSessionExpired));
}

// The threads of one Client::join(). The caller's thread starts and joins them, so they inherit its
// signal mask and never delay a renewal.
class ShardThreads final {
 public:
  explicit ShardThreads(std::function<Status(Shard&)> work) : work_(std::move(work)) {}

  Status run(const EnginePtr& engine, op::Join op) {
    const std::stop_callback forward(op.options.stop, [this] { leave_.request_stop(); });
    op.options.stop = leave_.get_token();
    on_error_ = op.options.on_error;
    unguarded_ = op.options.unguarded;
    op.options.on_joined = on_this_thread(op.options.on_joined, joined_);
    op.options.on_retry = on_retry_ = on_this_thread(op.options.on_retry, retried_);
    if (work_) {
      op.on_shard = [this](Shard shard) { update([&] { granted_.push_back(std::move(shard)); }); };
    }
    async(engine, std::move(op),
          [this](const Status& status) { update([&] { ended_ = status; }); });
    while (start_and_join_threads()) {
    }
    if (exception_) std::rethrow_exception(exception_);
    return failure_.ok() ? *ended_ : failure_;
  }

 private:
  using Threads = std::list<std::jthread>;

  // Returns a callback for any thread, which makes the caller's thread call `callback`. While that
  // thread is busy, only the last call is kept.
  template <class Value>
  std::function<void(Value)> on_this_thread(const std::function<void(Value)>& callback,
                                            std::function<void()>& pending) {
    if (!callback) return {};
    return [this, callback, &pending](Value value) {
      update([&] { pending = [callback, value]() noexcept { callback(value); }; });
    };
  }

  // Returns false when the worker and all threads have ended.
  bool start_and_join_threads() {
    std::unique_lock lock(mutex_);
    const auto is_over = [this] { return ended_.has_value() && threads_.empty(); };
    changed_.wait(lock, [&] {
      return is_over() || !granted_.empty() || !finished_.empty() || joined_ || retried_;
    });
    const bool goes_on = !is_over();
    const auto callbacks = {std::exchange(joined_, {}), std::exchange(retried_, {})};
    std::vector<Shard> granted = std::exchange(granted_, {});
    const std::vector<Threads::iterator> finished = std::exchange(finished_, {});
    lock.unlock();
    for (const auto& callback : callbacks) {
      if (callback) callback();
    }
    if (!goes_on) return false;
    for (const Threads::iterator thread : finished) threads_.erase(thread);
    for (Shard& shard : granted) {
      const auto thread = threads_.emplace(threads_.end());
      try {
        *thread = std::jthread([this, thread, own = std::move(shard)]() mutable {
          work_on(std::move(own));
          update([&] { finished_.push_back(thread); });
        });
      } catch (...) {
        threads_.erase(thread);
        fail({}, std::current_exception());
      }
    }
    return true;
  }

  void work_on(Shard shard) {
    const std::shared_ptr<ShardState> state = Access::state(shard);
    try {
      const auto run = [&] {
        const GuardedWork guarded(*state->engine, state->live,
                                  unguarded_ ? Guard::unguarded() : shard.guard());
        return on_error_ ? catching(work_, shard) : work_(shard);
      };
      WorkRetries retries{.on_retry = on_retry_, .has_handler = on_error_ != nullptr};
      while (true) {
        const Status status = run_work(state->engine, *state->live, shard.guard(), run, retries);
        if (status.ok()) return;
        if (!on_error_) return fail(status, nullptr);
        const milliseconds pause = shard.report_failure(status.error().message);
        // The mark must outlast a handler that blocks.
        state->failures->set_next_run(std::nullopt);
        on_error_(shard, status.error());
        state->failures->set_next_run(state->engine->now() + pause);
        state->wake_worker();
        sleep_for(pause, state->live->stop.get_token());
      }
    } catch (...) {
      fail({}, std::current_exception());
    }
  }

  void fail(const Status& failure, const std::exception_ptr& exception) {
    update([&] {
      if (!failure_.ok() || exception_) return;
      failure_ = failure;
      exception_ = exception;
    });
    leave_.request_stop();
  }

  // Notifies under the mutex, because this object may be destroyed right after the unlock.
  void update(const std::function<void()>& change) {
    const std::lock_guard lock(mutex_);
    change();
    changed_.notify_one();
  }

  const std::function<Status(Shard&)> work_;
  std::function<void(const Shard&, const Error&)> on_error_;
  ErrorCallback on_retry_;
  bool unguarded_ = false;
  std::stop_source leave_;
  Threads threads_;  // the caller's thread only

  std::mutex mutex_;  // guards the rest
  std::condition_variable changed_;
  std::vector<Shard> granted_;               // without a thread yet
  std::vector<Threads::iterator> finished_;  // not joined yet
  std::function<void()> joined_;             // these two: see on_this_thread()
  std::function<void()> retried_;
  std::optional<Status> ended_;  // the worker's result
  // The first failure of any work is in one of these.
  Status failure_;
  std::exception_ptr exception_;
};

}  // namespace
}  // namespace internal

Status Client::lead(std::string election, std::string value,
                    std::function<Status(Leadership&)> work, LeadOptions options) {
  const internal::EnginePtr engine = engine_;
  const std::stop_token stop = options.stop;
  const op::Campaign request{std::move(election),
                             std::move(value),
                             {.stop = stop, .delay = options.delay, .on_wait = options.on_wait}};
  internal::Failures failures;
  for (bool accepted = false; !stop.stop_requested();) {
    Result<Leadership> elected = internal::call(engine, request);
    if (elected.ok()) {
      accepted = true;
      const Result<bool> interrupted =
          internal::lead_once(std::move(elected).value(), work, options);
      if (interrupted.ok() && !*interrupted) break;
      if (interrupted.ok()) continue;
      if (!options.on_error) return interrupted.error();
      options.on_error(interrupted.error());
      internal::sleep_for(failures.add({}, engine->now(), engine->random()), stop);
    } else if (engine != nullptr && engine->may_pass(elected.error().code, accepted)) {
      if (!stop.stop_requested()) internal::report_retry(options.on_retry, elected.error());
      internal::sleep_for(internal::pause_after(elected.error()), stop);
    } else {
      return elected.error();
    }
  }
  return {};
}

Status Client::join(std::string group, std::string value, std::function<Status(Shard&)> work,
                    JoinOptions options) {
  if (Status status = internal::check_may_block(engine_); !status.ok()) return status;
  return internal::ShardThreads(std::move(work))
      .run(engine_, {std::move(group), std::move(value), nullptr, std::move(options)});
}

}  // namespace coord
