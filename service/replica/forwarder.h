// Runs a leader-only operation, locally or by forwarding it to the leader, and retries it if the
// leader changes.
//
// Loop thread.
#pragma once

#include <algorithm>
#include <functional>
#include <utility>
#include <variant>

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
    Backoff backoff(kBackoffMin, kBackoffMax);
    for (;;) {
      Status status;
      if (leader_.is_local()) {
        status = co_await local();
      } else if (forwarding == Forwarding::kRefused) {
        co_return not_leader_();
      } else {
        auto found = leader_.find(deadline);
        auto location = co_await kj::mv(found);
        if (!location) {
          status = location.error();
        } else if (std::holds_alternative<LeaderTracker::Local>(*location)) {
          status = co_await local();
        } else {
          auto forwarded = remote(std::get<LeaderTracker::Remote>(*location).service);
          status = co_await std::move(forwarded);
        }
      }
      if (!may_retry(status) || forwarding == Forwarding::kRefused) co_return status;
      if (clock_.now() >= deadline) co_return status;
      auto pausing = pause(backoff, deadline);
      co_await kj::mv(pausing);
    }
  }

 private:
  // Short enough for a leadership transfer; longer during an election, when many requests wait.
  static constexpr milliseconds kBackoffMin{2};
  static constexpr milliseconds kBackoffMax{50};

  static bool may_retry(const Status& status) {
    return !status.ok() && status.error().code == ErrorCode::kNotLeader &&
           status.error().outcome == Outcome::kNotApplied;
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
