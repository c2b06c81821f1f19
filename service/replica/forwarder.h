// Runs a leader-only operation, locally or by forwarding it to the leader, and retries it if the
// leader changes.
//
// Loop thread.
#pragma once

#include <algorithm>
#include <functional>
#include <utility>

#include "raft/base/backoff.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/leader_tracker.h"

namespace coord::service {

// A request that was forwarded once is not forwarded again: it would loop while members disagree
// about the leader.
enum class Forwarding { kAllowed, kRefused };

class Forwarder final {
 public:
  // `not_leader` builds the error for a request that must not be forwarded.
  Forwarder(LeaderTracker& leader, Clock clock, std::function<Error()> not_leader)
      : leader_(leader), clock_(std::move(clock)), not_leader_(std::move(not_leader)) {}

  // An attempt that fails with kNotLeader and had no effect is retried until the deadline.
  // Passing `local` and `remote` by std::ref saves their allocation.
  rpc::Task<Status> run_on_leader(
      Instant deadline, Forwarding forwarding, std::function<rpc::Task<Status>()> local,
      std::function<rpc::Task<Status>(schema::Forward::Client)> remote) {
    const Job job{deadline, forwarding, std::move(local), std::move(remote)};
    const Status status = co_await attempt(job);
    co_return co_await retry(job, status);
  }

  // The two halves of run_on_leader(). A caller that awaits them itself saves a coroutine for each
  // request in flight. The job must outlive the tasks.
  struct Job {
    Instant deadline;
    Forwarding forwarding;
    std::function<rpc::Task<Status>()> local;
    std::function<rpc::Task<Status>(schema::Forward::Client)> remote;
  };
  rpc::Task<Status> attempt(const Job& job) {
    if (leader_.serves()) return job.local();
    auto service = leader_.service();
    if (service && job.forwarding == Forwarding::kAllowed) return job.remote(kj::mv(*service));
    return attempt_when_reachable(job);
  }
  // `status` is that of the first attempt.
  rpc::Task<Status> retry(const Job& job, Status status) {
    Backoff backoff(kBackoffMin, kBackoffMax);
    while (may_retry(status) && job.forwarding == Forwarding::kAllowed &&
           clock_.now() < job.deadline) {
      co_await pause(backoff, job.deadline);
      status = co_await attempt(job);
    }
    if (!status.ok() && status.error().code == ErrorCode::kConnectionLost) leader_.note_lost_call();
    co_return status;
  }

 private:
  // Short enough for a leadership transfer; longer during an election, when many requests wait.
  static constexpr milliseconds kBackoffMin{2};
  static constexpr milliseconds kBackoffMax{50};

  static bool may_retry(const Status& status) {
    return !status.ok() && status.error().code == ErrorCode::kNotLeader &&
           status.error().outcome == Outcome::kNotApplied;
  }

  rpc::Task<Status> attempt_when_reachable(const Job& job) {
    if (job.forwarding == Forwarding::kRefused) co_return not_leader_();
    const Status found = co_await leader_.reachable(job.deadline);
    if (!found.ok()) co_return found;
    // The leader disconnected in the turn in which it was found.
    if (!leader_.serves() && !leader_.service()) {
      co_return make_error(ErrorCode::kNotLeader, "the leader changed during the request");
    }
    co_return co_await attempt(job);
  }

  // Ends early, and resets the backoff, when leadership changes.
  kj::Promise<void> pause(Backoff& backoff, Instant deadline) {
    const Duration length = std::min(backoff.next(), deadline - clock_.now());
    return clock_.timer.afterDelay(to_kj(length)).exclusiveJoin(leader_.changed().then([&backoff] {
      backoff.reset();
    }));
  }

  LeaderTracker& leader_;
  const Clock clock_;
  const std::function<Error()> not_leader_;
};

}  // namespace coord::service
