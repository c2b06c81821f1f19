// Prints notes on a thread of its own, for a command whose main thread must not wait for the reader
// of standard error. Create it after the SignalWaiter, whose signal mask the thread inherits.
#pragma once

#include <condition_variable>
#include <deque>
#include <mutex>
#include <string>
#include <thread>
#include <utility>

#include "client/coordctl/io/console.h"

namespace coord::ctl {

class NoteQueue final {
 public:
  // The destructor waits until all notes are printed.
  explicit NoteQueue(const Printer& out)
      : thread_([this, &out](const std::stop_token& stop) { print(out, stop); }) {}

  // Drops the note if too many are waiting.
  void add(std::string note) {
    const std::lock_guard lock(mutex_);
    if (notes_.size() < kNotesMax) notes_.push_back(std::move(note));
    added_.notify_one();
  }

 private:
  static constexpr std::size_t kNotesMax = 4096;

  void print(const Printer& out, const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    while (added_.wait(lock, stop, [this] { return !notes_.empty(); })) {
      const std::deque<std::string> notes = std::exchange(notes_, {});
      lock.unlock();
      for (const std::string& note : notes) out.note(note);
      lock.lock();
    }
  }

  std::mutex mutex_;
  std::condition_variable_any added_;
  std::deque<std::string> notes_;  // guarded by mutex_
  std::jthread thread_;
};

}  // namespace coord::ctl
