// Blocking operations: start the asynchronous form and wait for its response.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "client/lib/engine.h"
#include "coord/async.h"

namespace coord::internal {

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
