// Runs the jobs of logins on a thread of its own, which starts at the first job. Loop thread.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <deque>
#include <functional>
#include <optional>
#include <utility>

#include "service/store/worker.h"

namespace coord::service {

class JobQueue final {
 public:
  // As for Worker. If `post` is null, the jobs block the loop.
  JobQueue(Worker::Post post, Worker::Run run) : post_(std::move(post)), run_(std::move(run)) {}
  ~JobQueue() noexcept {}

  bool is_full() const { return queued_bytes_ >= kQueuedBytesMax; }
  // A job runs, and counts with its token until then, even if its caller has left.
  kj::Promise<void> run(std::function<void()> job, std::size_t token_bytes) {
    if (!post_) {
      job();
      return kj::READY_NOW;
    }
    if (!worker_) worker_.emplace(post_, run_);
    auto waiter = kj::newPromiseAndFulfiller<void>();
    waiters_.push_back(kj::mv(waiter.fulfiller));
    const std::size_t bytes = kJobBytes + token_bytes;
    queued_bytes_ += bytes;
    worker_->run(
        [work = std::move(job), bytes] {
          work();
          return bytes;
        },
        [this](std::size_t done) {
          queued_bytes_ -= done;
          waiters_.front()->fulfill();
          waiters_.pop_front();
        });
    return kj::mv(waiter.promise);
  }

 private:
  static constexpr std::size_t kQueuedBytesMax = std::size_t{8} << 20;  // about 4,000 usual tokens
  static constexpr std::size_t kJobBytes = 1024;

  const Worker::Post post_;
  const Worker::Run run_;
  std::deque<kj::Own<kj::PromiseFulfiller<void>>> waiters_;  // one for each job, in their order
  std::size_t queued_bytes_ = 0;
  std::optional<Worker> worker_;  // last: its callbacks use everything above
};

}  // namespace coord::service
