// The queue through which other threads post work to a loop and wake it.
//
// Asio's own post() wakes the loop while holding the lock that the loop needs next, so the woken
// thread blocks again until the poster, which may have been preempted, releases it. This queue
// releases the lock first, and wakes the loop only if it is asleep.
//
// post() may be called from any thread; everything else only from the loop thread.
#pragma once

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/posix/stream_descriptor.hpp>
#include <atomic>
#include <cstddef>
#include <functional>
#include <mutex>
#include <vector>

namespace coord::rpc {

class Mailbox {
 public:
  using Work = std::function<void()>;

  // The loop sleeps in `io`, which must outlive the mailbox.
  explicit Mailbox(asio::io_context& io);
  // Drops pending work. `io` must not run afterwards.
  ~Mailbox();
  Mailbox(const Mailbox&) = delete;
  Mailbox& operator=(const Mailbox&) = delete;

  void post(Work work);

  bool empty() const { return next_ == taken_.size() && !filled_.load(std::memory_order_relaxed); }
  // Runs up to `most` pending items in order, but none that are posted meanwhile.
  void run(std::size_t most);
  // Drops pending work, including work that its destructors post.
  void drop();

  // After this, post() interrupts a sleep in `io`. False if work is pending and the loop must not
  // sleep.
  bool begin_sleep();
  void end_sleep();

 private:
  // Arms wake_, so that a write to it interrupts the current or next sleep.
  void await_wake();
  // Moves newly posted work into taken_; false if there is none.
  bool take();

  std::mutex mutex_;
  std::vector<Work> posted_;         // guarded by mutex_
  bool asleep_ = false;              // guarded by mutex_
  std::atomic<bool> filled_{false};  // whether posted_ is non-empty; read without the lock
  // Posters that have released the lock and are about to wake the loop. The destructor waits for
  // them, because the loop may have woken by itself and be shutting down.
  std::atomic<int> wakers_{0};

  std::vector<Work> taken_;
  std::size_t next_ = 0;  // next item of taken_ to run
  // Keeps `io` from stopping when it has no pending operations.
  asio::executor_work_guard<asio::io_context::executor_type> work_;
  asio::posix::stream_descriptor wake_;
  bool awaiting_wake_ = false;
};

}  // namespace coord::rpc
