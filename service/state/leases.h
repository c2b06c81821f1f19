// Leases: LeaseTable stores them, and Leases implements their life cycle.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "schema/log.capnp.h"
#include "service/state/digest.h"
#include "service/state/locks/delay.h"
#include "service/state/loss.h"
#include "service/state/records.h"
#include "service/state/state.h"

namespace coord::service {

class Keyspace;
class Removals;
class Sessions;
struct Origin;
struct UserRecord;

// The storage of leases: their records, their attached keys, and their claims. A claim is a hold of
// a lock, a position in a lock's queue, or being a worker of a group.
class LeaseTable {
 public:
  LeaseTable(TableWriter& writer, const Meta& meta) : writer_(writer), count_(meta.leases) {}

  bool exists(LeaseId id) const;
  // `held` and `awaited` are left empty.
  std::optional<LeaseRecord> find(LeaseId id) const;
  std::vector<LeaseRecord> list(const State::LeaseQuery& query) const;

  std::uint64_t count() const { return count_; }

  void add(const LeaseRecord& record);
  void update(const LeaseRecord& record);
  void erase(LeaseId id);
  // Sets LeaseRecord::lost_at, if the lease exists.
  void note_loss(LeaseId id, Revision at);
  // What follows if one of the lease's holds is broken at that feature level.
  Delay delay_of_break(LeaseId id, std::uint16_t level) const;

  // These maintain LeaseRecord::attached_keys while the lease exists. No effect for id zero.
  void attach(LeaseId id, std::string_view key);
  void detach(LeaseId id, std::string_view key);
  // The attached keys, in order, starting at `from`.
  std::vector<std::string> keys(LeaseId id, std::size_t max = SIZE_MAX,
                                std::string_view from = {}) const;

  // The table key of the lease's claim on that lock.
  static std::string claim_key(LeaseId id, const LockName& name);
  void add_claim(LeaseId id, const LockName& name, ClaimId claim);
  void remove_claim(LeaseId id, const LockName& name);
  std::optional<ClaimId> claim(LeaseId id, const LockName& name) const;
  std::vector<LockName> claims(LeaseId id, std::size_t max = SIZE_MAX) const;
  // The claims on groups, which claims() leaves out.
  void add_group(LeaseId id, std::string_view name);
  void remove_group(LeaseId id, std::string_view name);
  // The first name of that kind from `from` on, on which the lease has a claim.
  std::optional<std::string> next_claim(LeaseId id, HoldingKind kind, std::string_view from) const;

  // Counted in memory, because a seek past the lease's last claim would walk over all erased
  // records of other leases that follow. Locks and Groups count their claims when they load.
  std::size_t claim_count(LeaseId id) const;
  void count_claim(LeaseId id) { ++claim_counts_[id].count; }

  // A cache for AccessControl::check_renewal(), which applying never reads: whether the lease's
  // claims, if it has any, are allowed by that version of the rules.
  bool claims_checked(LeaseId id, Index rules_version) const;
  void set_claims_checked(LeaseId id, Index rules_version) const;

 private:
  struct ClaimCount {
    std::size_t count = 0;  // never zero
    mutable Index checked_with{};
  };

  void erase_claim(LeaseId id, std::string_view table_key);
  void count_attached(LeaseId id, int difference);
  std::vector<std::string> holdings(LeaseId id, HoldingKind kind, std::size_t max,
                                    std::string_view from) const;

  TableWriter& writer_;
  std::uint64_t count_;
  std::map<LeaseId, ClaimCount> claim_counts_;
  std::string buffer_;
};

Error lease_not_found(LeaseId lease);

// Grants, renews, revokes and expires leases. The entry that ends a lease also deletes its keys,
// drops its claims on locks (which grants them to the next waiters) and discards its session's
// replies. If there are too many keys or locks for one entry, later ones continue: removals.h.
class Leases {
 public:
  // `origin` is kept up to date by its owner.
  Leases(LeaseTable& table, const Keyspace& keys, Sessions& sessions, Removals& removals,
         StateObserver& observer, const Origin& origin, const Meta& meta)
      : table_(table),
        keys_(keys),
        sessions_(sessions),
        removals_(removals),
        observer_(observer),
        origin_(origin),
        last_chosen_(meta.last_lease) {}

  // `at` is the index of the current entry. Errors: kZeroTtl, kInvalidArgument (a TTL above
  // limits::kLeaseTtlMsMax), kLeaseExists. A nonce of zero never matches an existing lease. The
  // state never chooses the same id twice. `owner` may be null; an existing lease keeps its own.
  Result<LeaseGrantResult> grant(schema::LeaseGrant::Reader grant, const UserRecord* owner,
                                 Index at, std::uint64_t now_ms);
  // Returns the pending removal if one entry is not enough. Errors: kLeaseNotFound.
  Result<std::optional<Unfinished>> revoke(LeaseId id, LeaseEnd how, Index at,
                                           std::uint64_t now_ms);
  // Returns the TTL; nothing if there is no such lease.
  std::optional<milliseconds> renew(LeaseId id, Index at);
  // No effect unless `renewed_at` is the entry that last granted or renewed the lease.
  void expire(LeaseId id, Index renewed_at, Index at, std::uint64_t now_ms);

  LeaseId last_chosen() const { return last_chosen_; }

 private:
  std::optional<Unfinished> end(const LeaseRecord& lease, LeaseEnd how, Index at,
                                std::uint64_t now_ms);
  LeaseId choose_id();
  void mark_renewed(LeaseRecord& lease, Index at) const;

  LeaseTable& table_;
  const Keyspace& keys_;
  Sessions& sessions_;
  Removals& removals_;
  StateObserver& observer_;
  const Origin& origin_;
  LeaseId last_chosen_;
};

}  // namespace coord::service
