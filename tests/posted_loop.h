// A stand-in event loop: runs what other threads post on the test's thread.
#pragma once

#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>

namespace coord::test {

class PostedLoop {
 public:
  std::function<void(std::function<void()>)> post() {
    return [this](std::function<void()> run) {
      const std::lock_guard lock(mutex_);
      posted_.push_back(std::move(run));
      wake_.notify_one();
    };
  }
  // Runs posted work until the condition holds; false on timeout.
  template <class Condition>
  bool run_until(Condition condition) {
    const auto give_up = std::chrono::steady_clock::now() + std::chrono::seconds(30);
    while (!condition()) {
      if (!run_one(give_up)) return false;
    }
    return true;
  }
  // Waits for one posted function and runs it.
  void run_one() {
    await_one();
    try_run_one();
  }
  // The same, but false on timeout.
  bool try_run_one() {
    return run_one(std::chrono::steady_clock::now() + std::chrono::seconds(30));
  }
  // Waits until a function is posted, without running it.
  void await_one() {
    std::unique_lock lock(mutex_);
    wake_.wait(lock, [this] { return !posted_.empty(); });
  }
  bool empty() { return waiting() == 0; }
  std::size_t waiting() {
    const std::lock_guard lock(mutex_);
    return posted_.size();
  }
  void run_all() {
    std::deque<std::function<void()>> posted;
    {
      const std::lock_guard lock(mutex_);
      posted.swap(posted_);
    }
    for (auto& run : posted) run();
  }

 private:
  bool run_one(std::chrono::steady_clock::time_point give_up) {
    std::unique_lock lock(mutex_);
    if (!wake_.wait_until(lock, give_up, [&] { return !posted_.empty(); })) return false;
    auto run = std::move(posted_.front());
    posted_.pop_front();
    lock.unlock();
    run();
    return true;
  }

  std::mutex mutex_;
  std::condition_variable wake_;
  std::deque<std::function<void()>> posted_;
};

}  // namespace coord::test
