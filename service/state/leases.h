// Grants, renews, revokes and expires leases. The entry that ends a lease also deletes its keys,
// drops its claims on locks (which grants them to the next waiters) and discards its session's
// replies. If there are too many keys or locks for one entry, later ones continue: removals.h.
#pragma once

#include <cstdint>
#include <optional>

#include "raft/base/result.h"
#include "schema/log.capnp.h"
#include "service/state/lease_table.h"
#include "service/state/removals.h"
#include "service/state/sessions.h"
#include "service/state/state.h"

namespace coord::service {

class Leases {
 public:
  Leases(LeaseTable& table, Sessions& sessions, Removals& removals, StateObserver& observer,
         const Meta& meta)
      : table_(table),
        sessions_(sessions),
        removals_(removals),
        observer_(observer),
        last_chosen_(meta.last_lease) {}

  // `at` is the index of the current entry. Errors: kZeroTtl, kInvalidArgument (a TTL above
  // limits::kLeaseTtlMsMax), kLeaseExists. A nonce of zero never matches an existing lease. The
  // state never chooses the same id twice.
  Result<LeaseGrantResult> grant(schema::LeaseGrant::Reader grant, Index at, std::uint64_t now_ms);
  // Returns the pending removal if one entry is not enough. Errors: kLeaseNotFound.
  Result<std::optional<Unfinished>> revoke(LeaseId id, Index at, std::uint64_t now_ms);
  // Returns the TTL; nothing if there is no such lease.
  std::optional<milliseconds> renew(LeaseId id, Index at);
  // No effect unless `renewed_at` is the entry that last granted or renewed the lease.
  void expire(LeaseId id, Index renewed_at, Index at, std::uint64_t now_ms);

  LeaseId last_chosen() const { return last_chosen_; }

 private:
  std::optional<Unfinished> end(const LeaseRecord& lease, Index at, std::uint64_t now_ms);
  LeaseId choose_id();

  LeaseTable& table_;
  Sessions& sessions_;
  Removals& removals_;
  StateObserver& observer_;
  LeaseId last_chosen_;
};

}  // namespace coord::service
