// Runs user callbacks on the I/O thread. A callback that throws aborts the process, and a watch
// callback never runs after its Watcher is destroyed.
#pragma once

#include <condition_variable>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <type_traits>
#include <utility>

#include "coord/async.h"
#include "coord/watch.h"

namespace coord::internal {

// Call in a catch block. Prints the callback and its exception, then aborts: the thread belongs to
// the library, so there is no caller to propagate to.
[[noreturn]] void abort_on_exception(std::string_view callback);
// Extracts the handler type, e.g. "main()::<lambda(...)>", from Completion::name().
std::string handler_of(const char* name);

template <class Response>
void complete(CompletionPtr<Response> completion, std::type_identity_t<Response> response) {
  try {
    completion->complete(std::move(response));
  } catch (...) {
    abort_on_exception(handler_of(completion->name()));
  }
}

// The optional callback of one watch.
class WatchPush final {
 public:
  // `name` identifies the watch if the callback throws.
  WatchPush(WatchCallback callback, std::string name)
      : exists_(callback != nullptr), name_(std::move(name)), callback_(std::move(callback)) {}

  bool exists() const { return exists_; }
  // Calls must not overlap.
  void call(Result<WatchUpdate> update);
  // Any thread. Waits for a running call, unless invoked from within it, and destroys the callback.
  // No call starts afterwards.
  void close();

 private:
  const bool exists_;
  const std::string name_;

  std::mutex mutex_;
  std::condition_variable returned_;
  WatchCallback callback_;    // guarded by mutex_, except during a call
  bool closed_ = false;       // guarded by mutex_
  std::thread::id caller_{};  // guarded by mutex_; the thread of the running call
};

}  // namespace coord::internal
