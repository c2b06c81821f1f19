// Locks and elections: who holds, who waits, and who is next. An election is an exclusive lock
// whose holder publishes a value.
//
// - First come, first served, and nobody overtakes: a shared request behind a waiting exclusive one
//   waits too. Whatever lets a waiter in grants it in the same write: a release, the end of a
//   lease, a cancelled request that was in the way. Shared requests at the head are granted
//   together.
// - Every grant takes a revision of its own, which is its token: the revision of the change that
//   mirrors it at mirror_key(). So tokens grow, over all locks, and no two are equal.
// - The mirror exists only while there is a holder. For every holder that enters alone it is made
//   anew, so that an exclusive holder's token is its create revision; its lease is then that
//   holder's (without being attached to it), and none for shared holders.
// - A lease has one hold or one place in the queue of a lock. A lock that nobody holds does not
//   exist, and has no queue.
// - What one lease does costs the logarithm of the queue's length at most. Which numbers the places
//   have is nobody's business outside.
//
// Functions here make changes in the keyspace and finish them; an Error means that nothing changed.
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
#include "service/state/keyspace.h"
#include "service/state/lease_table.h"
#include "service/state/results.h"
#include "service/state/state.h"
#include "service/state/table_writer.h"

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

  // kLeaseNotFound, kInvalidArgument (a shared election), kLockBusy (it would have to wait and does
  // not want to), kLockModeMismatch, kOverloaded (the queue is full).
  Result<LockStanding> acquire(const LockRequest& request, std::uint64_t now_ms);
  // kLockNotHeld, kStaleToken. A token of zero: whatever the lease holds.
  Status release(const LockName& name, LeaseId lease, LockToken token, std::uint64_t now_ms);
  // What is left of the place: a grant that came first stays.
  LockStanding cancel(const LockName& name, LeaseId lease, std::uint64_t now_ms);
  // kLockNotFound, kStaleToken.
  Status break_hold(const LockName& name, LockToken token, std::uint64_t now_ms);
  // kLockNotHeld, kStaleToken.
  Status proclaim(const std::string& election, LeaseId lease, LockToken token,
                  std::string_view value);
  // Gives up the lease's hold or place, if it has one.
  void leave(const LockName& name, LeaseId lease, std::uint64_t now_ms);

  // kStaleToken if that is not the token of a holder.
  Status check_guard(const LockName& name, LockToken token) const;

  std::optional<LockRecord> show(const LockName& name) const;
  std::optional<LockRecord> show_holders(const LockName& name) const;
  LockStanding standing(const LockName& name, LeaseId lease) const;
  std::vector<LockRecord> list(bool elections, std::string_view prefix, std::string_view cursor,
                               std::size_t limit) const;

  // Numbers every queue from 1 on: afterwards it does not show who has left it.
  void renumber();

 private:
  // The numbers of those who wait for a lock, to tell how many are ahead of one.
  using Queue =
      __gnu_pbds::tree<std::uint64_t, __gnu_pbds::null_type, std::less<std::uint64_t>,
                       __gnu_pbds::rb_tree_tag, __gnu_pbds::tree_order_statistics_node_update>;

  void load();
  std::size_t waiters(const LockName& name) const;
  void for_each_waiter(const LockName& name,
                       const std::function<void(const LockWaiter&)>& visit) const;
  LockStanding standing(const LockName& name, PlaceId place) const;

  std::optional<StoredLock> find(const LockName& name) const;
  StoredLock existing(const LockName& name) const;
  LockWaiter read_waiter(const LockName& name, std::uint64_t number) const;
  void enqueue(const LockName& name, const LockWaiter& waiter);
  void dequeue(const LockName& name, std::uint64_t number, LeaseId lease);

  void grant(const LockName& name, StoredLock& lock, const LockWaiter& next, std::uint64_t now_ms);
  void grant_next(const LockName& name, StoredLock& lock, std::uint64_t now_ms);
  void remove(const LockName& name, LeaseId lease, PlaceId place, std::uint64_t now_ms);
  void remove_holder(const LockName& name, StoredLock& lock, LeaseId lease);
  void save(const LockName& name, const StoredLock& lock);
  std::string mirror_value(const LockName& name, const StoredLock& lock) const;

  TableWriter& writer_;
  Keyspace& keys_;
  LeaseTable& leases_;
  StateObserver& observer_;
  // Of locks that somebody waits for. All of it is in the tables too.
  std::map<LockName, Queue> queues_;
  std::string buffer_;
};

}  // namespace coord::service
