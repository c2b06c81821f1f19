// The pauses between the attempts of one request. Loop thread.
//
//   for (Retry retry(context, backoff, deadline);;) {
//     ...attempt, and return if it succeeds, fails for good, or retry.expired()...
//     co_await retry.pause();
//   }
#pragma once

#include <kj/async.h>

#include "raft/base/backoff.h"
#include "schema/rpc/task.h"
#include "service/frontend/context.h"

namespace coord::frontend {

class Retry final {
 public:
  Retry(const Context& context, Backoff backoff, Instant deadline = Instant::max())
      : context_(context), backoff_(backoff), deadline_(deadline) {}
  // With a constant pause.
  Retry(const Context& context, Duration pause, Instant deadline = Instant::max())
      : Retry(context, Backoff(pause, pause), deadline) {}

  bool expired() const { return context_.now() >= deadline_; }
  // The next pause. It ends early at the deadline, and at a change of leadership.
  kj::Promise<void> pause();

 private:
  const Context& context_;
  Backoff backoff_;
  const Instant deadline_;
};

// If `error` is kOverloaded and names a time to retry after, waits that long. False at once for any
// other error, or if the deadline would pass.
rpc::Task<bool> await_quota(const Context& context, const Error& error, Instant deadline);

// Waits until this member knows a leader. False if it knows none by the deadline.
rpc::Task<bool> await_leader(const Context& context, Instant deadline);

}  // namespace coord::frontend
