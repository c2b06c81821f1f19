// Core: all client state on the event loop, built from an Environment and independent of threads.
// Each turn runs the submitted jobs, then sends the queued requests.
#pragma once

#include <kj/async.h>

#include <memory>
#include <utility>
#include <vector>

#include "client/lib/callbacks.h"
#include "client/lib/job.h"
#include "client/lib/locks.h"
#include "client/lib/pipeline.h"
#include "client/lib/reads.h"
#include "client/lib/routing/calls.h"
#include "client/lib/routing/directory.h"
#include "client/lib/routing/environment.h"
#include "client/lib/routing/logins.h"
#include "client/lib/sessions.h"
#include "client/lib/watches.h"
#include "client/lib/writes.h"
#include "coord/client.h"

namespace coord::internal {

class Core final : private kj::TaskSet::ErrorHandler {
 public:
  // Handles returned to callers refer to `engine`.
  Core(Environment environment, ClientOptions options, std::weak_ptr<Engine> engine);
  ~Core();

  // Runs at the end of this turn.
  void submit(std::unique_ptr<Job> job);
  void submit(JobList jobs);

  // Cancels outstanding operations, revokes the sessions, logs out, and calls `done`. Later calls
  // do nothing.
  void close(std::function<void()> done);

  void spawn(rpc::Task<void> task) { tasks_.add(std::move(task)); }

  // For destroyed handles: the result is discarded.
  rpc::Task<void> close_quietly(std::shared_ptr<LiveSession> session);
  rpc::Task<void> release_quietly(std::shared_ptr<LiveLock> hold);
  kj::Promise<Result<WatchUpdate>> next(std::shared_ptr<LiveWatch> watch,
                                        std::optional<milliseconds> timeout);

  const ClientOptions& options() const { return options_; }
  Environment& environment() { return environment_; }
  Directory& directory() { return directory_; }
  Logins& logins() { return logins_; }
  Calls& calls() { return calls_; }
  Sessions& sessions() { return sessions_; }
  Locks& locks() { return locks_; }
  Watches& watches() { return watches_; }
  Writes& writes() { return writes_; }
  Reads& reads(const Consistency& consistency) {
    return consistency.kind() == Consistency::Kind::kLinearizable ? linearizable_ : relaxed_;
  }
  EnginePtr engine() const { return engine_.lock(); }

  milliseconds timeout_or_default(milliseconds timeout) const {
    return timeout.count() > 0 ? timeout : options_.timeout;
  }
  Instant deadline(milliseconds timeout) const {
    return environment_.clock() + timeout_or_default(timeout);
  }
  // For a call that would take as long at the next member: one attempt may use the whole timeout.
  Call long_call(milliseconds timeout, Call call) const {
    call.deadline = deadline(timeout);
    call.attempt_timeout = timeout_or_default(timeout);
    return call;
  }

 private:
  rpc::Task<void> shut_down();
  void schedule_turn();
  void turn();
  void monitor_batches();
  Pipeline::Parts parts();
  void taskFailed(kj::Exception&& exception) override;

  Environment environment_;
  Logins logins_;
  const ClientOptions options_;  // without the secrets, which logins_ has taken
  const std::weak_ptr<Engine> engine_;
  JobList jobs_;
  bool scheduled_ = false;
  bool monitoring_ = false;
  bool closing_ = false;

  Directory directory_;
  Calls calls_;
  Sessions sessions_;
  Deadlines deadlines_;
  Writes writes_;
  Reads linearizable_;
  Reads relaxed_;
  Locks locks_;
  Watches watches_;
  kj::TaskSet tasks_;
};

}  // namespace coord::internal
