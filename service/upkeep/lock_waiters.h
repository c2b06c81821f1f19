// Requests that wait for a lock. Each completes when its lease acquires the lock or leaves the
// queue, or at its deadline. A holder can also wait until it loses the lock, and a group's worker
// until its shards change.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <variant>

#include "service/admission/pools.h"
#include "service/replica/clock.h"
#include "service/state/state.h"

namespace coord::service {

class LockWaiters {
 public:
  using Subject = std::variant<LockName, std::string>;  // a lock, or the name of a group

  LockWaiters(const State& state, Clock clock, std::size_t waiting_max);
  ~LockWaiters();
  LockWaiters(const LockWaiters&) = delete;
  LockWaiters& operator=(const LockWaiters&) = delete;

  // Resolves when the lease is granted the lock or is not queued, or at the deadline. While the
  // lease holds the lock with token `held`, the call keeps waiting, if there is capacity.
  // Errors: kOverloaded, kShuttingDown. Dropping the promise cancels the wait.
  kj::Promise<Status> wait(const LockName& name, LeaseId lease, LockToken held, Instant deadline,
                           const PoolHolderPtr& holder);
  // The same for any condition, which is checked now and after each change of the lease's claim.
  kj::Promise<Status> wait_until(Subject subject, LeaseId lease, std::function<bool()> is_over,
                                 Instant deadline, const PoolHolderPtr& holder);

  std::size_t waiting() const { return waiting_.size(); }

  // Called during apply(); see StateObserver.
  void on_changed(Subject subject, LeaseId lease);
  // Rechecks all waiters, because any lock may have changed.
  void on_reloaded();
  // Called when the state may be read again.
  void after_apply();
  // Fails the current waiters. Their leases stay queued.
  void interrupt(const Error& error);
  void shut_down();

 private:
  using Key = std::pair<Subject, LeaseId>;
  class Waiting;  // lives in the promise

  void answer(Waiting& waiting, Status answer);
  void forget(Waiting& waiting);
  Error full() const;
  bool sweep();

  const State& state_;
  Clock clock_;
  std::size_t waiting_max_;
  std::multimap<Key, Waiting*> waiting_;
  std::multimap<Instant, Waiting*> deadlines_;  // the same waiters, by deadline
  // Keys of waiting_ that changed since the last after_apply().
  std::set<Key> changed_;
  bool shut_down_ = false;
  DeadlineSweeper sweeper_;
};

}  // namespace coord::service
