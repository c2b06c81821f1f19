// Request: one outstanding read or write, with the state of its attempts. Its Pipeline owns it
// until it completes. I/O thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "client/lib/job.h"
#include "coord/async.h"
#include "raft/base/check.h"
#include "raft/base/result.h"

namespace coord::internal {

template <class T>
struct ListHook {
  T* previous = nullptr;
  T* next = nullptr;
  bool linked = false;
};

// Intrusive doubly linked list: inserts without allocating and removes in constant time. It does
// not own its elements; remove an element before destroying it.
template <class T, ListHook<T> T::*kHook>
class List {
 public:
  bool empty() const { return first_ == nullptr; }
  std::size_t size() const { return size_; }
  T* first() const { return first_; }
  static T* after(const T& element) { return (element.*kHook).next; }

  void push_back(T& element) { insert_before(nullptr, element); }

  // A null `position` appends.
  void insert_before(T* position, T& element) {
    ListHook<T>& hook = element.*kHook;
    CHECK(!hook.linked);
    T* previous = position == nullptr ? last_ : (position->*kHook).previous;
    hook = {previous, position, true};
    (previous == nullptr ? first_ : (previous->*kHook).next) = &element;
    (position == nullptr ? last_ : (position->*kHook).previous) = &element;
    ++size_;
  }

  void remove(T& element) {
    ListHook<T>& hook = element.*kHook;
    CHECK(hook.linked);
    (hook.previous == nullptr ? first_ : (hook.previous->*kHook).next) = hook.next;
    (hook.next == nullptr ? last_ : (hook.next->*kHook).previous) = hook.previous;
    hook = {};
    --size_;
  }

  T* pop_front() {
    T* element = first_;
    if (element != nullptr) remove(*element);
    return element;
  }

 private:
  T* first_ = nullptr;
  T* last_ = nullptr;
  std::size_t size_ = 0;
};

class Pipeline;
struct Batch;

class Request : public Job {
 public:
  // Either one completes the request; call only once.
  virtual void fail(Error error) = 0;
  void abandon(const Error& reason) override { fail(reason); }
  // Estimated size on the wire.
  virtual std::size_t bytes() const = 0;
  // Zero: the client's default.
  virtual milliseconds timeout() const = 0;

  ListHook<Request> queue_hook;     // Pipeline: waiting to be sent
  ListHook<Request> deadline_hook;  // Deadlines
  Pipeline* pipeline = nullptr;
  // The batch that it is in, and its slot there; null while it is queued.
  Batch* batch = nullptr;
  std::size_t place = 0;
  // Arrival order; unchanged by retries.
  std::uint64_t number = 0;
  Instant deadline{};
  milliseconds deadline_class{0};
  // The error from the last attempt.
  std::optional<Error> last_error;
  // An earlier attempt may have reached a server and may still take effect.
  bool maybe_delivered = false;
};

}  // namespace coord::internal
