// Job: a unit of work passed from a caller's thread to the I/O thread.
#pragma once

#include <memory>
#include <utility>

#include "raft/base/error.h"

namespace coord::internal {

class Core;

class Job {
 public:
  Job() = default;
  Job(const Job&) = delete;
  Job& operator=(const Job&) = delete;
  virtual ~Job() = default;

  // Called on the I/O thread. The job takes ownership of itself.
  virtual void run(std::unique_ptr<Job> self, Core& core) = 0;
  // Called instead of run(), on any thread, if there is no I/O thread.
  virtual void abandon(const Error& reason) = 0;

  std::unique_ptr<Job> next_job;
};

// The error for jobs abandoned because the client was closed.
Error client_closed();

// A FIFO queue of jobs. Not thread-safe.
class JobList {
 public:
  JobList() = default;
  JobList(JobList&& other) noexcept
      : first_(std::move(other.first_)), last_(std::exchange(other.last_, nullptr)) {}
  JobList& operator=(JobList&&) = delete;
  ~JobList() {
    while (pop() != nullptr) {
    }
  }

  bool empty() const { return first_ == nullptr; }
  void push(std::unique_ptr<Job> job) {
    Job* added = job.get();
    (last_ == nullptr ? first_ : last_->next_job) = std::move(job);
    last_ = added;
  }
  std::unique_ptr<Job> pop() {
    std::unique_ptr<Job> job = std::move(first_);
    if (job != nullptr) first_ = std::move(job->next_job);
    if (first_ == nullptr) last_ = nullptr;
    return job;
  }

 private:
  std::unique_ptr<Job> first_;
  Job* last_ = nullptr;
};

}  // namespace coord::internal
