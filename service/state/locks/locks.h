// Locks and elections: holders, wait queues and fencing tokens. An election is an exclusive lock
// whose holder publishes a value. An exclusive lock is one with a single permit.
//
// - Strictly FIFO: a request that would fit waits behind an earlier one that does not. The write
//   that unblocks a waiter (a release, the end of a lease, a cancellation) also grants it the lock,
//   and then the following waiters as far as they fit.
// - A request for several names (a set) joins all their queues in one write, and is granted when it
//   is first in each and fits in each. All queues agree on the order of any two requests, so the
//   oldest one waits only for holders: sets cannot deadlock. A set always leaves as a whole.
// - Every grant takes its own revision, even if one release admits many holders. That revision is
//   the fencing token, so tokens are unique and increase across all locks.
// - A hold that is lost, rather than given up, keeps its room until its delay is over (delay.h).
// - A grant changes the lock's mirror key, _coord/lock/NAME or _coord/election/NAME, which clients
//   can read and watch. The key exists only while the lock has a holder. It is recreated for each
//   sole holder, so an exclusive holder's token is its create revision. It names the lease of an
//   exclusive holder, without being attached to it, and otherwise no lease. When the holder of one
//   name hands over to the next, the key changes only once.
// - A lease has at most one claim on a lock: a hold or a position in the queue. A lock without a
//   claim or a delay does not exist.
// - An operation of one lease is at most logarithmic in the length of the queue. The numbers of
//   queue positions are internal. Through sets, one release can unblock any number of locks: beyond
//   limits::kLockStepsMax they are marked as stalled, and advance() continues.
// - A claim can be for a run of a job (jobs.h). When the run is settled, its waiters are dismissed
//   within the same limit, and nothing is granted until all are gone.
//
// These functions change the keyspace and call finish(). An Error means that nothing changed,
// except that a release may have ended a wait for its sender.
// lock_queries.cc has those that only read.
#pragma once

#include <cstdint>
#include <ext/pb_ds/assoc_container.hpp>
#include <ext/pb_ds/tree_policy.hpp>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/result.h"
#include "service/state/digest.h"
#include "service/state/keys/keyspace.h"
#include "service/state/leases.h"
#include "service/state/results.h"
#include "service/state/state.h"

namespace coord::service {

class Jobs;

class Locks {
 public:
  // `origin` is kept up to date by its owner.
  Locks(TableWriter& writer, Keyspace& keys, LeaseTable& leases, Jobs& jobs,
        StateObserver& observer, const Origin& origin)
      : writer_(writer),
        keys_(keys),
        leases_(leases),
        jobs_(jobs),
        observer_(observer),
        origin_(origin) {
    load();
  }

  // Errors: kLeaseNotFound, kInvalidArgument (a shared election), kLockBusy (a lock is taken and
  // `wait` is false), kLockModeMismatch, kOverloaded (a queue is full).
  Result<LockStanding> acquire(const LockRequest& request, std::uint64_t now_ms);
  // A token of zero matches any hold of the lease. Errors: kLockNotHeld, kStaleToken.
  Status release(const LockName& name, LeaseId lease, LockToken token, std::uint64_t now_ms);
  // Leaves the queue. A grant that came first stays, and is returned.
  LockStanding cancel(const LockName& name, LeaseId lease, std::uint64_t now_ms);
  // With skipDelay, the token may also be that of a running delay, or zero for the oldest one.
  // Errors: kLockNotFound, kStaleToken.
  Status break_hold(const LockName& name, schema::LockBreak::Reader request, std::uint64_t now_ms);
  // These end the wait for a former holder, if there is one: for one hold, or for those of a lease.
  // The second returns whether there was one. Beyond limits::kLockStepsMax, the others run out.
  void let_go(const LockName& name, LeaseId lease, LockToken token, std::uint64_t now_ms);
  bool let_go(LeaseId lease, LeaseEnd how, std::uint64_t now_ms);
  // Errors: kLockNotHeld, kStaleToken.
  Status proclaim(const std::string& election, LeaseId lease, LockToken token,
                  std::string_view value);
  // Drops the lease's claim, if it has one.
  void leave(const LockName& name, LeaseId lease, Delay delay, std::uint64_t now_ms);
  // Command.advanceLocks. May leave some of the work that is due to the next call.
  void advance(std::uint64_t now_ms);

  // Errors: kStaleToken, unless a current holder has that token.
  Status check_guard(const LockName& name, LockToken token) const;

  // As in State.
  std::optional<LockRecord> show(const LockName& name) const;
  std::optional<LockRecord> show_holders(const LockName& name) const;
  LockStanding standing(const LockName& name, LeaseId lease) const;
  std::vector<LockRecord> blockers(LockRequest request) const;
  bool is_queued(const LockRequest& request) const;
  bool only_waits(LeaseId lease) const;
  std::optional<AwaitedLease> next_awaited(LeaseId from) const;
  std::vector<LockRecord> list(bool elections, std::string_view prefix, std::string_view cursor,
                               std::size_t limit) const;
  std::size_t waiters(const LockName& name) const;
  const LockCounts& counts() const { return counts_; }
  std::optional<std::uint64_t> due_ms() const;
  std::size_t count_names(const LockTerms& terms) const {
    return terms.set == 0 ? 1 : sets_.at(terms.set).size();
  }

  // The run of the lease's claim. Empty if it has none.
  std::string run_of(const LockName& name, LeaseId lease) const;
  // Whether that run, or with an empty id any run, has an attempt or a waiter.
  bool has_callers(const LockName& name, std::string_view run) const;

  // Renumbers every queue from 1, which closes the gaps of waiters that left.
  void renumber();

 private:
  // The numbers of a lock's waiters, in an order-statistics tree, to count those ahead of one.
  using Queue =
      __gnu_pbds::tree<std::uint64_t, __gnu_pbds::null_type, std::less<std::uint64_t>,
                       __gnu_pbds::rb_tree_tag, __gnu_pbds::tree_order_statistics_node_update>;
  using Names = std::vector<LockName>;

  // A lock's record while an operation works on it, so that it is read and written once.
  struct OpenLock {
    StoredLock lock;
    bool changed = false;
    // About the record in the table.
    bool stored = false;
    bool was_held = false;
    std::optional<std::uint64_t> was_due_ms;
  };

  void load();
  std::size_t& held_count(const LockName& name) {
    return name.election ? counts_.elections : counts_.locks;
  }
  std::size_t& waiter_count(const LockName& name) {
    return name.election ? counts_.election_waiters : counts_.lock_waiters;
  }
  // Visits the first `max` waiters.
  void for_each_waiter(const LockName& name, const std::function<void(const LockWaiter&)>& visit,
                       std::size_t max = SIZE_MAX) const;
  // The waiters ahead of the lease; all of them if it does not wait.
  std::size_t ahead_of(const LockName& name, LeaseId lease) const;
  // All names of the request with these terms, of which `name` is one.
  Names names_of(const LockName& name, const LockTerms& terms) const;
  static bool has_room(const StoredLock& lock, const LockTerms& terms);

  std::optional<StoredLock> find(const LockName& name) const;
  std::optional<std::uint64_t> first_caller(const LockName& name, const std::string& run) const;
  LockWaiter read_waiter(const LockName& name, std::uint64_t number) const;
  void enqueue(const LockName& name, const LockWaiter& waiter);
  void dequeue(const LockName& name, std::uint64_t number, LeaseId lease);
  std::uint64_t add_set(const Names& names);
  void erase_set(std::uint64_t set);

  // The references are valid until save(), with which every operation ends.
  OpenLock& open(const LockName& name);
  StoredLock& change(const LockName& name);
  void save();

  Result<LockStanding> try_acquire(const LockRequest& request, std::uint64_t now_ms);
  Result<LockStanding> acquire_again(const LockRequest& request, const LockName& name,
                                     ClaimId claim);
  LockTerms terms_of(const LockName& name, ClaimId claim);
  std::optional<LockWaiter> next_to_grant(const LockName& name, std::size_t& steps);
  void grant(const Names& names, const LockWaiter& next, std::uint64_t now_ms);
  void grant_waiters(Names pending, std::size_t& steps, std::uint64_t now_ms);
  void remove(const LockName& name, LeaseId lease, ClaimId claim, Delay delay,
              std::uint64_t now_ms);
  void remove_holder(const Names& names, LeaseId lease, Delay delay);
  void dismiss_callers(const LockName& name, std::size_t& steps);
  Names end_delay(const LockName& name, const LockHolder& former);
  void end_wait(const LockName& name, LockToken token, LeaseEnd how, std::size_t& steps,
                std::uint64_t now_ms);
  enum class Cause : std::uint8_t { kGrant, kRemoval };
  void update_mirrors(const Names& names, Cause cause);
  std::string mirror_value(const LockName& name, const StoredLock& lock) const;

  TableWriter& writer_;
  Keyspace& keys_;
  LeaseTable& leases_;
  Jobs& jobs_;
  StateObserver& observer_;
  const Origin& origin_;
  // These six are rebuilt from the tables by load().
  std::map<LockName, Queue> queues_;                  // only locks that have waiters
  std::map<std::uint64_t, Names> sets_;               // by LockTerms::set
  std::set<std::pair<std::uint64_t, LockName>> due_;  // StoredLock::due_ms(), where there is one
  // The runs and numbers of the waiters that call a job. No set is empty.
  std::map<LockName, std::set<std::pair<std::string, std::uint64_t>>> callers_;
  // The former holders with LockHolder::wait_ms, once for each of their names.
  std::map<std::tuple<LeaseId, LockToken, LockName>, UserHash> stopping_;
  LockCounts counts_;
  std::map<LockName, OpenLock> open_;  // empty between operations
  std::string buffer_;
};

}  // namespace coord::service
