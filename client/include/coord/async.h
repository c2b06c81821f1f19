// Support for asynchronous operations with any Asio completion token (use_future, use_awaitable, a
// callback). Each operation calls internal::async() with a struct from operations.h.
//
// A handler runs on its associated executor. A handler without one runs on the client's I/O thread,
// where it must not block or throw.
#pragma once

#include <asio/associated_executor.hpp>
#include <asio/async_result.hpp>
#include <asio/dispatch.hpp>
#include <asio/executor_work_guard.hpp>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <type_traits>
#include <utility>

#include "raft/base/result.h"

namespace coord::internal {

// Runs operations on the I/O thread. Opaque outside the library.
class Engine;
using EnginePtr = std::shared_ptr<Engine>;

// Receives an operation's response. `Response` is Result<T> or Status.
template <class Response>
class Completion {
 public:
  Completion() = default;
  Completion(const Completion&) = delete;
  Completion& operator=(const Completion&) = delete;
  virtual ~Completion() = default;
  // Called once, from any thread.
  virtual void complete(Response response) = 0;
  // Identifies the user's handler, if any, for the message printed when it throws.
  virtual const char* name() const { return ""; }
};
template <class Response>
using CompletionPtr = std::unique_ptr<Completion<Response>>;

// Starts an operation; instantiated in the library for every Op in operations.h. Thread-safe, never
// blocks, and completes exactly once: with kCancelled if the client was destroyed, with
// kInvalidArgument if `engine` is null.
template <class Op>
void start(const EnginePtr& engine, Op op, CompletionPtr<typename Op::Response> completion);

struct NoExecutor {};

template <class Response, class Handler>
class HandlerCompletion final : public Completion<Response> {
 public:
  explicit HandlerCompletion(Handler handler)
      : handler_(std::move(handler)), work_(work_of(handler_)) {}

  void complete(Response response) override {
    if constexpr (kHasExecutor) {
      asio::dispatch(work_.get_executor(),
                     [handler = std::move(handler_), response = std::move(response)]() mutable {
                       std::move(handler)(std::move(response));
                     });
    } else {
      std::move(handler_)(std::move(response));
    }
  }
  const char* name() const override { return __PRETTY_FUNCTION__; }

 private:
  using Executor = typename asio::associated_executor<Handler, NoExecutor>::type;
  static constexpr bool kHasExecutor = !std::is_same_v<Executor, NoExecutor>;

  // Keeps the executor running until this thread is done with it. Otherwise its run() could return,
  // and its owner destroy it, while dispatch() is still signalling it.
  static auto work_of(const Handler& handler) {
    if constexpr (kHasExecutor) {
      return asio::executor_work_guard<Executor>(
          asio::associated_executor<Handler, NoExecutor>::get(handler));
    } else {
      return NoExecutor();
    }
  }
  using Work = decltype(work_of(std::declval<const Handler&>()));

  Handler handler_;
  Work work_;
};

template <class Op, class Token>
auto async(const EnginePtr& engine, Op op, Token&& token) {
  using Response = typename Op::Response;
  // The operation is passed as an argument, not captured, because a lazy token (use_awaitable)
  // stores arguments by value.
  return asio::async_initiate<Token, void(Response)>(
      [](auto&& handler, EnginePtr engine, Op op) {
        using Handler = std::decay_t<decltype(handler)>;
        start(engine, std::move(op),
              CompletionPtr<Response>(std::make_unique<HandlerCompletion<Response, Handler>>(
                  std::forward<decltype(handler)>(handler))));
      },
      token, engine, std::move(op));
}

}  // namespace coord::internal
