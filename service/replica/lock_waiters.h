// Requests that wait for a lock: each is answered when its lease holds the lock, or has no place in
// the queue any more, or when its deadline has passed. A holder can wait for the end of its hold.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <map>
#include <set>
#include <utility>

#include "service/replica/clock.h"
#include "service/replica/sweeper.h"
#include "service/state/state.h"

namespace coord::service {

class LockWaiters {
 public:
  LockWaiters(const State& state, Clock clock, std::size_t waiting_max);
  ~LockWaiters();
  LockWaiters(const LockWaiters&) = delete;
  LockWaiters& operator=(const LockWaiters&) = delete;

  // What the lease's standing is: granted or absent, or queued if it still is at the deadline.
  // A hold with the token `held` is waited out like a place in the queue, if there is room.
  // Errors: kOverloaded, kShuttingDown. Whoever drops the promise waits no more.
  kj::Promise<Result<LockStanding>> wait(const LockName& name, LeaseId lease, LockToken held,
                                         Instant deadline);

  // Within apply(), see StateObserver.
  void on_lock_changed(const LockName& name, LeaseId lease);
  // Everybody's lock may have changed.
  void on_reloaded();
  // When the state may be read again.
  void after_apply();
  void shut_down();

 private:
  using Place = std::pair<LockName, LeaseId>;
  class Waiting;  // lives in the promise

  void answer(Waiting& waiting, Result<LockStanding> answer);
  void forget(Waiting& waiting);
  bool sweep();

  const State& state_;
  Clock clock_;
  std::size_t waiting_max_;
  std::multimap<Place, Waiting*> waiting_;
  std::multimap<Instant, Waiting*> deadlines_;  // of the same
  // Changed since the last look, and waited for.
  std::set<Place> changed_;
  bool shut_down_ = false;
  Sweeper sweeper_;
};

}  // namespace coord::service
