// Locks and elections: holders, wait queues and fencing tokens. An election is an exclusive lock
// whose holder publishes a value.
//
// - Strictly FIFO: a shared request behind a waiting exclusive one waits too. The write that
//   unblocks a waiter (a release, the end of a lease, a cancellation) also grants it the lock.
//   Shared requests at the head of the queue are granted together.
// - Every grant takes its own revision, even if one release admits many shared holders. That
//   revision is the fencing token, so tokens are unique and increase across all locks.
// - A grant changes the lock's mirror key, _coord/lock/NAME or _coord/election/NAME, which clients
//   can read and watch. The key exists only while the lock has a holder. It is recreated for each
//   sole holder, so an exclusive holder's token is its create revision. It names the lease of an
//   exclusive holder, without being attached to it, and no lease for shared holders. When a lock
//   passes to the next holder, the key changes only once.
// - A lease has at most one claim on a lock: a hold or a position in the queue. A lock without a
//   holder does not exist, and has no queue.
// - An operation of one lease is at most logarithmic in the length of the queue. The numbers of
//   queue positions are internal.
//
// These functions change the keyspace and call finish(). An Error means that nothing changed.
#pragma once

#include <cstdint>
#include <ext/pb_ds/assoc_container.hpp>
#include <ext/pb_ds/tree_policy.hpp>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "service/state/digest.h"
#include "service/state/keyspace.h"
#include "service/state/leases.h"
#include "service/state/results.h"
#include "service/state/state.h"

namespace coord::service {

struct LockRequest {
  LockName name;
  LeaseId lease;
  LockMode mode = LockMode::kExclusive;
  bool wait = false;
  std::string_view value;  // elections
};

class Locks {
 public:
  Locks(TableWriter& writer, Keyspace& keys, LeaseTable& leases, StateObserver& observer)
      : writer_(writer), keys_(keys), leases_(leases), observer_(observer) {
    load();
  }

  // Errors: kLeaseNotFound, kInvalidArgument (a shared election), kLockBusy (the lock is taken and
  // `wait` is false), kLockModeMismatch, kOverloaded (the queue is full).
  Result<LockStanding> acquire(const LockRequest& request, std::uint64_t now_ms);
  // A token of zero matches any hold of the lease. Errors: kLockNotHeld, kStaleToken.
  Status release(const LockName& name, LeaseId lease, LockToken token, std::uint64_t now_ms);
  // Leaves the queue. A grant that came first stays, and is returned.
  LockStanding cancel(const LockName& name, LeaseId lease, std::uint64_t now_ms);
  // Errors: kLockNotFound, kStaleToken.
  Status break_hold(const LockName& name, LockToken token, std::uint64_t now_ms);
  // Errors: kLockNotHeld, kStaleToken.
  Status proclaim(const std::string& election, LeaseId lease, LockToken token,
                  std::string_view value);
  // Drops the lease's claim, if it has one.
  void leave(const LockName& name, LeaseId lease, std::uint64_t now_ms);

  // Errors: kStaleToken, unless a current holder has that token.
  Status check_guard(const LockName& name, LockToken token) const;

  std::optional<LockRecord> show(const LockName& name) const;
  std::optional<LockRecord> show_holders(const LockName& name) const;
  LockStanding standing(const LockName& name, LeaseId lease) const;
  std::vector<LockRecord> list(bool elections, std::string_view prefix, std::string_view cursor,
                               std::size_t limit) const;
  const LockCounts& counts() const { return counts_; }

  // Renumbers every queue from 1, which closes the gaps of waiters that left.
  void renumber();

 private:
  // The numbers of a lock's waiters, in an order-statistics tree, to count those ahead of one.
  using Queue =
      __gnu_pbds::tree<std::uint64_t, __gnu_pbds::null_type, std::less<std::uint64_t>,
                       __gnu_pbds::rb_tree_tag, __gnu_pbds::tree_order_statistics_node_update>;

  void load();
  std::size_t& held_count(const LockName& name) {
    return name.election ? counts_.elections : counts_.locks;
  }
  std::size_t& waiter_count(const LockName& name) {
    return name.election ? counts_.election_waiters : counts_.lock_waiters;
  }
  std::size_t waiters(const LockName& name) const;
  void for_each_waiter(const LockName& name,
                       const std::function<void(const LockWaiter&)>& visit) const;
  LockStanding standing(const LockName& name, ClaimId claim) const;

  std::optional<StoredLock> find(const LockName& name) const;
  StoredLock existing(const LockName& name) const;
  LockWaiter read_waiter(const LockName& name, std::uint64_t number) const;
  void enqueue(const LockName& name, const LockWaiter& waiter);
  void dequeue(const LockName& name, std::uint64_t number, LeaseId lease);

  void grant(const LockName& name, StoredLock& lock, const LockWaiter& next, std::uint64_t now_ms);
  void grant_next(const LockName& name, StoredLock& lock, std::uint64_t now_ms);
  void remove(const LockName& name, LeaseId lease, ClaimId claim, std::uint64_t now_ms);
  void remove_holder(const LockName& name, StoredLock& lock, LeaseId lease);
  void save(const LockName& name, const StoredLock& lock);
  std::string mirror_value(const LockName& name, const StoredLock& lock) const;

  TableWriter& writer_;
  Keyspace& keys_;
  LeaseTable& leases_;
  StateObserver& observer_;
  // Only locks that have waiters. Rebuilt from the tables by load().
  std::map<LockName, Queue> queues_;
  LockCounts counts_;  // also rebuilt by load()
  std::string buffer_;
};

}  // namespace coord::service
