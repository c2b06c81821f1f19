// A background thread for work that would block the event loop. Runs one job at a time, in order.
//
// Call it from the event loop thread. Jobs run on the worker's thread.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <thread>
#include <utility>

namespace coord::service {

class Worker {
 public:
  using Post = std::function<void(std::function<void()>)>;
  // Runs jobs later and in order, in place of a thread. For simulations.
  using Run = std::function<void(std::function<void()>)>;

  // `post` runs functions on the event loop, in order, and may be called from any thread. If `run`
  // is null, the worker starts a thread.
  explicit Worker(Post post, Run run = {});
  // Calls stop().
  ~Worker();
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  // Waits for the running job and drops all others, including later ones. No `done` runs after
  // this. Event loop thread only.
  void stop();

  void run(std::function<void()> job);
  // `done` receives the job's result on the event loop.
  template <class Job, class Done>
  void run(Job job, Done done) {
    run([post = post_, alive = std::weak_ptr<int>(alive_), job = std::move(job),
         done = std::move(done)]() mutable {
      post([alive = std::move(alive), done = std::move(done), result = job()]() mutable {
        if (!alive.expired()) done(std::move(result));
      });
    });
  }

 private:
  void work();

  const Post post_;
  const Run run_;
  std::shared_ptr<int> alive_ = std::make_shared<int>();

  std::mutex mutex_;
  std::condition_variable wake_;
  std::deque<std::function<void()>> jobs_;  // guarded by mutex_
  bool stopping_ = false;                   // guarded by mutex_

  std::thread thread_;  // last: it uses everything above
};

}  // namespace coord::service
