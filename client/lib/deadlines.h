// Deadlines of outstanding requests. Requests with equal timeouts expire in arrival order, so one
// FIFO list per timeout avoids sorting. I/O thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <map>

#include "client/lib/environment.h"
#include "client/lib/request.h"

namespace coord::internal {

class Deadlines final : private kj::TaskSet::ErrorHandler {
 public:
  explicit Deadlines(Environment& environment) : environment_(environment), tasks_(*this) {}

  // Calls request.pipeline->expire(request) at request.deadline, unless it is removed first.
  void add(Request& request, milliseconds timeout);
  void remove(Request& request);

 private:
  using TimeoutList = List<Request, &Request::deadline_link>;

  void arm();
  void expire_due();
  void taskFailed(kj::Exception&& exception) override;

  Environment& environment_;
  std::map<milliseconds, TimeoutList> lists_;
  // The timer fires no later than this; Instant::max() if it is not armed.
  Instant armed_ = Instant::max();
  kj::TaskSet tasks_;
};

}  // namespace coord::internal
