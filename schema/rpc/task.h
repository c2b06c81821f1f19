// Task<T>: a coroutine on KJ's event loop.
//
// A function that returns Task<T> may co_await any kj::Promise or Task, and a Task converts to a
// kj::Promise<T>. It runs eagerly, up to its first suspension. The Task (or the Promise made from
// it) owns the coroutine: dropping it destroys the frame and cancels what the coroutine was
// awaiting. A coroutine that drops its own owner runs to its next co_await and is destroyed there.
//
// Parameters: a coroutine outlives the call that created it. Take by value anything used after the
// first co_await, or make sure that the coroutine is dropped first (as when an object owns the
// tasks of its own member functions). Never make a capturing lambda a coroutine, unless the lambda
// object outlives it.
//
// In an expression that awaits, GCC 16 constructs the temporaries of an operand that &&, || or ?:
// skips: `co_await f(p && g(p->copy()))` calls copy() on null. Compute such a value beforehand.
//
// The return type is not kj::Promise because KJ 0.9 has no coroutine support. Loop thread only.
#pragma once

#include <kj/async.h>
#include <kj/exception.h>

#include <coroutine>
#include <utility>

#include "schema/rpc/kj_compat.h"

namespace coord::rpc {

template <class T>
class Task;

namespace internal {

template <class T>
class [[nodiscard]] Awaiter {
 public:
  Awaiter(CoroutineNode& waiter, kj::Promise<T>&& promise)
      : waiter_(waiter), node_(to_node(kj::mv(promise))) {}
  Awaiter(Awaiter&&) = delete;
  ~Awaiter() noexcept {}

  bool await_ready() noexcept { return false; }
  void await_suspend(std::coroutine_handle<>) noexcept { waiter_.resume_after(node_); }
  T await_resume() { return take_result<T>(node_); }

 private:
  CoroutineNode& waiter_;
  OwnNode node_;
};

template <class T>
class TaskPromise;

// Takes the result from the task's frame. A finished task does not go through the event queue.
template <class T>
class [[nodiscard]] TaskAwaiter {
 public:
  TaskAwaiter(CoroutineNode& waiter, Task<T>&& task) : waiter_(waiter), task_(std::move(task)) {}
  TaskAwaiter(TaskAwaiter&&) = delete;

  bool await_ready() noexcept { return task_.done(); }
  void await_suspend(std::coroutine_handle<>) noexcept { waiter_.resume_after(task_.node_); }
  T await_resume() {
    Task<T> finished = std::move(task_);
    return static_cast<TaskPromise<T>&>(*finished.node_).take();
  }

 private:
  CoroutineNode& waiter_;
  Task<T> task_;
};

// The part of a coroutine's promise that does not depend on its result.
class TaskNode : public CoroutineNode {
 public:
  bool done() const { return done_; }

  // Safe to run eagerly: the frame has no owner until the creating call returns.
  std::suspend_never initial_suspend() noexcept { return {}; }

  struct FinalAwaiter {
    bool await_ready() noexcept { return false; }
    template <class P>
    void await_suspend(std::coroutine_handle<P> frame) noexcept {
      TaskNode& node = frame.promise();
      node.done_ = true;
      node.set_ready();
    }
    void await_resume() noexcept {}
  };
  FinalAwaiter final_suspend() noexcept { return {}; }

  template <class U>
  Awaiter<U> await_transform(kj::Promise<U>&& promise) {
    return Awaiter<U>(*this, kj::mv(promise));
  }
  template <class U>
  TaskAwaiter<U> await_transform(Task<U>&& task) {
    return TaskAwaiter<U>(*this, std::move(task));
  }

 private:
  bool done_ = false;
};

template <class T>
class TaskResult {
 public:
  void return_value(T value) { outcome_.succeed(kj::mv(value)); }

 protected:
  Outcome<T> outcome_;
};

template <>
class TaskResult<void> {
 public:
  void return_void() { outcome_.succeed(); }

 protected:
  Outcome<void> outcome_;
};

template <class T>
class TaskPromise final : public TaskNode, public TaskResult<T> {
 public:
  TaskPromise() = default;
  ~TaskPromise() noexcept {}

  Task<T> get_return_object() noexcept {
    return Task<T>(start(std::coroutine_handle<TaskPromise>::from_promise(*this)));
  }

  void unhandled_exception() noexcept {
    KJ_IF_MAYBE (exception, kj::runCatchingExceptions([] { throw; })) {
      this->outcome_.fail(kj::mv(*exception));
    }
  }

  void get(Output& output) noexcept override { this->outcome_.move_to(output); }
  T take() { return this->outcome_.take(); }
};

}  // namespace internal

template <class T>
class [[nodiscard]] Task {
 public:
  using promise_type = internal::TaskPromise<T>;

  Task(Task&& other) noexcept = default;
  Task& operator=(Task&& other) noexcept {
    auto dropped = kj::mv(node_);
    node_ = kj::mv(other.node_);
    return *this;
  }
  ~Task() noexcept {}

  // Whether the task has finished, so that awaiting it will not suspend.
  bool done() const { return static_cast<const internal::TaskNode&>(*node_).done(); }

  operator kj::Promise<T>() && { return internal::to_promise<T>(kj::mv(node_)); }
  kj::Promise<T> promise() && { return std::move(*this); }
  // From top level code only, as kj::Promise::wait().
  T wait(kj::WaitScope& scope) && { return std::move(*this).promise().wait(scope); }

 private:
  friend promise_type;
  friend class internal::TaskAwaiter<T>;

  explicit Task(internal::OwnNode&& node) noexcept : node_(kj::mv(node)) {}

  internal::OwnNode node_;
};

}  // namespace coord::rpc
