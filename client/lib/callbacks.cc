#include "client/lib/callbacks.h"

#include <cstdio>
#include <cstdlib>
#include <exception>

namespace coord::internal {

void abort_on_exception(std::string_view callback) {
  std::string thrown = "(not a std::exception)";
  try {
    throw;
  } catch (const std::exception& exception) {
    thrown = exception.what();
  } catch (...) {
  }
  std::fprintf(stderr, "coord: %.*s threw an exception, but callbacks must not throw: %s\n",
               static_cast<int>(callback.size()), callback.data(), thrown.c_str());
  std::fflush(stderr);
  std::abort();
}

std::string handler_of(const char* name) {
  std::string_view handler = name;  // g++ and clang print "... [..., Handler = ...]"
  constexpr std::string_view kBefore = "Handler = ";
  if (const std::size_t begin = handler.find(kBefore); begin != std::string_view::npos) {
    handler = handler.substr(begin + kBefore.size());
    handler = handler.substr(0, handler.rfind(']'));
  }
  return "the completion handler " + std::string(handler);
}

void WatchPush::call(Result<WatchUpdate> update) {
  {
    std::lock_guard lock(mutex_);
    if (closed_ || callback_ == nullptr) return;
    caller_ = std::this_thread::get_id();
  }
  try {
    callback_(std::move(update));
  } catch (...) {
    abort_on_exception("the callback of the watch on " + name_);
  }
  // Destroy the callback after it has returned and outside the mutex: it may own the Watcher.
  WatchCallback unused;
  std::lock_guard lock(mutex_);
  caller_ = {};
  if (closed_) std::swap(unused, callback_);
  returned_.notify_all();
}

void WatchPush::close() {
  WatchCallback unused;
  std::unique_lock lock(mutex_);
  closed_ = true;
  returned_.wait(lock, [this] {
    return caller_ == std::thread::id() || caller_ == std::this_thread::get_id();
  });
  if (caller_ == std::thread::id()) std::swap(unused, callback_);
}

}  // namespace coord::internal
