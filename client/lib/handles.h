// The state behind the public handles (Session, Lock, Watcher, ...). A handle refers to I/O-thread
// state without managing it: on destruction it submits the cleanup to the Engine.
#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "client/lib/engine.h"
#include "coord/group.h"
#include "coord/job.h"
#include "coord/lock.h"
#include "coord/session.h"
#include "coord/watch.h"

namespace coord::internal {

class Failures;

class SessionState final {
 public:
  SessionState(EnginePtr engine, std::shared_ptr<LiveSession> live)
      : engine(std::move(engine)), live(std::move(live)) {}
  ~SessionState();

  const EnginePtr engine;
  const std::shared_ptr<LiveSession> live;
  // Close the session with its last handle. False for the default session, which is shared.
  bool closes = false;
};

class HoldState final {
 public:
  HoldState(EnginePtr engine, std::shared_ptr<LiveLock> live, Session session)
      : engine(std::move(engine)), live(std::move(live)), session(std::move(session)) {}
  ~HoldState();

  const EnginePtr engine;
  const std::shared_ptr<LiveLock> live;
  const Session session;
};

class ShardState final {
 public:
  ShardState(EnginePtr engine, std::shared_ptr<LiveLock> live, std::uint32_t number,
             std::shared_ptr<Failures> failures, std::function<void()> wake_worker)
      : engine(std::move(engine)),
        live(std::move(live)),
        number(number),
        failures(std::move(failures)),
        wake_worker(std::move(wake_worker)) {}
  ~ShardState() {
    live->guards.store(false);
    live->in_use.store(false);
    wake_worker();
  }

  const EnginePtr engine;
  const std::shared_ptr<LiveLock> live;
  const std::uint32_t number;
  const std::shared_ptr<Failures> failures;
  const std::function<void()> wake_worker;
};

class WatchState final {
 public:
  WatchState(EnginePtr engine, std::shared_ptr<LiveWatch> live)
      : engine(std::move(engine)), live(std::move(live)) {}
  ~WatchState();

  void cancel();

  const EnginePtr engine;
  const std::shared_ptr<LiveWatch> live;
};

// An observer's I/O-thread state. Operations share this instead of ObserverState, because
// destroying ObserverState is what cancels the watch.
struct LiveObserver {
  const std::string election;
  const std::shared_ptr<LiveWatch> watch;
  // The last result returned, if any.
  std::optional<std::optional<LeaderInfo>> last_result = {};
  // The election has changed since the last successful leader lookup.
  bool stale = false;
};

class ObserverState final {
 public:
  ObserverState(EnginePtr engine, std::shared_ptr<LiveObserver> live, Watcher watcher)
      : engine(std::move(engine)), live(std::move(live)), watcher(std::move(watcher)) {}

  const EnginePtr engine;
  const std::shared_ptr<LiveObserver> live;
  Watcher watcher;
};

// Gives the library access to the private parts of the public classes.
struct Access {
  static Session session(std::shared_ptr<SessionState> state) { return Session(std::move(state)); }
  static Lock lock(std::shared_ptr<HoldState> state) { return Lock(std::move(state)); }
  static Leadership leadership(std::shared_ptr<HoldState> state) {
    return Leadership(std::move(state));
  }
  static JobAttempt attempt(std::shared_ptr<HoldState> state, JobRun run, JobOptions options) {
    JobAttempt made;
    made.state_ = std::move(state);
    made.run_ = std::move(run);
    made.options_ = std::move(options);
    return made;
  }
  static Watcher watcher(std::shared_ptr<WatchState> state) { return Watcher(std::move(state)); }
  static ElectionObserver observer(std::shared_ptr<ObserverState> state) {
    return ElectionObserver(std::move(state));
  }
  static Shard shard(std::shared_ptr<ShardState> state) { return Shard(std::move(state)); }
  static View view(std::shared_ptr<ViewState> state) { return View(std::move(state)); }
  static Group group(std::string name) { return Group(std::move(name)); }
  static const std::shared_ptr<ShardState>& state(const Shard& shard) { return shard.state_; }
  static const std::shared_ptr<HoldState>& state(const Lock& held) { return held.state_; }
  static const std::shared_ptr<HoldState>& state(const Leadership& held) { return held.state_; }
  static const std::shared_ptr<SessionState>& state(const Session& session) {
    return session.state_;
  }
  static const std::shared_ptr<WatchState>& state(const Watcher& watcher) { return watcher.state_; }
  static Client client(EnginePtr engine) { return Client(std::move(engine)); }
};

// A Job that runs a lambda. It is dropped if the client is closed.
template <class Work>
class LambdaJob final : public Job {
 public:
  explicit LambdaJob(Work work) : work_(std::move(work)) {}
  void run(std::unique_ptr<Job>, Core& core) override { work_(core); }
  void abandon(const Error&) override {}

 private:
  Work work_;
};
template <class Work>
std::unique_ptr<Job> make_lambda_job(Work work) {
  return std::make_unique<LambdaJob<Work>>(std::move(work));
}

// Blocks one thread until a response arrives.
template <class Response>
class Waiter {
 public:
  CompletionPtr<Response> completion() { return std::make_unique<Notify>(*this); }

  Response wait() {
    std::unique_lock lock(mutex_);
    answered_.wait(lock, [this] { return response_.has_value(); });
    return std::move(*response_);
  }

 private:
  class Notify final : public Completion<Response> {
   public:
    explicit Notify(Waiter& waiter) : waiter_(waiter) {}
    void complete(Response response) override {
      // Notify under the mutex: the Waiter is on a stack that may unwind right after the unlock.
      std::lock_guard lock(waiter_.mutex_);
      waiter_.response_.emplace(std::move(response));
      waiter_.answered_.notify_one();
    }

   private:
    Waiter& waiter_;
  };

  std::mutex mutex_;
  std::condition_variable answered_;
  std::optional<Response> response_;
};

// Fails on the I/O thread.
Status check_may_block(const EnginePtr& engine);

// Runs a blocking operation: starts the asynchronous form and waits for its response.
template <class Op>
typename Op::Response call(const EnginePtr& engine, Op op) {
  if (const Status status = check_may_block(engine); !status.ok()) return status.error();
  Waiter<typename Op::Response> waiter;
  start(engine, std::move(op), waiter.completion());
  return waiter.wait();
}

}  // namespace coord::internal
