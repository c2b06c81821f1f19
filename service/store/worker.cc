#include "service/store/worker.h"

#include <sys/resource.h>
#include <unistd.h>

namespace coord::service {

namespace {

constexpr int kWorkerNice = 2;

// Lets the event loop and the log writer run first.
void lower_thread_priority() {
  // On Linux the nice value is per thread, and inherited. A failure is harmless.
  static_cast<void>(::setpriority(PRIO_PROCESS, static_cast<id_t>(::gettid()), kWorkerNice));
}

}  // namespace

Worker::Worker(Post post, Run run)
    : post_(std::move(post)),
      run_(std::move(run)),
      thread_(run_ ? std::thread() : std::thread([this] { work(); })) {}

Worker::~Worker() {
  stop();
}

void Worker::stop() {
  alive_.reset();
  // Destroyed after the join and outside the lock: their destructors may call run().
  std::deque<std::function<void()>> dropped;
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
    dropped.swap(jobs_);
  }
  wake_.notify_one();
  if (thread_.joinable()) thread_.join();
}

void Worker::run(std::function<void()> job) {
  if (run_) {
    if (!alive_) return;
    return run_([alive = std::weak_ptr<int>(alive_), job = std::move(job)] {
      if (!alive.expired()) job();
    });
  }
  {
    const std::lock_guard lock(mutex_);
    if (stopping_) return;
    jobs_.push_back(std::move(job));
  }
  wake_.notify_one();
}

void Worker::work() {
  lower_thread_priority();
  std::unique_lock lock(mutex_);
  while (true) {
    wake_.wait(lock, [this] { return stopping_ || !jobs_.empty(); });
    if (stopping_) return;
    std::function<void()> job = std::move(jobs_.front());
    jobs_.pop_front();
    lock.unlock();
    job();
    job = nullptr;  // release its captures before waiting for the next job
    lock.lock();
  }
}

}  // namespace coord::service
