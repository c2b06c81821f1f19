// The state behind the public handles (Session, Lock, Watcher, ...). A handle refers to I/O-thread
// state without managing it: on destruction it submits the cleanup to the Engine.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "client/lib/engine.h"
#include "coord/lock.h"
#include "coord/session.h"
#include "coord/watch.h"

namespace coord::internal {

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
  static Watcher watcher(std::shared_ptr<WatchState> state) { return Watcher(std::move(state)); }
  static ElectionObserver observer(std::shared_ptr<ObserverState> state) {
    return ElectionObserver(std::move(state));
  }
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

// Runs a blocking operation: starts the asynchronous form and waits for its response.
template <class Op>
typename Op::Response call(const EnginePtr& engine, Op op) {
  if (engine != nullptr && engine->on_io_thread() && !engine->forked()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a blocking call on the client's I/O thread would deadlock; use the "
                      "asynchronous form in handlers and callbacks");
  }
  Waiter<typename Op::Response> waiter;
  start(engine, std::move(op), waiter.completion());
  return waiter.wait();
}

}  // namespace coord::internal
