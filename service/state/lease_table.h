// The storage of leases: their records, their attached keys, and their claims on locks. A claim is
// a hold or a position in a lock's queue.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "service/state/digest.h"
#include "service/state/records.h"
#include "service/state/state.h"

namespace coord::service {

class LeaseTable {
 public:
  LeaseTable(TableWriter& writer, const Meta& meta) : writer_(writer), count_(meta.leases) {}

  bool exists(LeaseId id) const;
  // `held` is left empty.
  std::optional<LeaseRecord> find(LeaseId id) const;
  std::vector<LeaseRecord> list(const State::LeaseQuery& query) const;

  std::uint64_t count() const { return count_; }

  void add(const LeaseRecord& record);
  void update(const LeaseRecord& record);
  void erase(LeaseId id);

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

  // Counted in memory, because a seek past the lease's last claim would walk over all erased
  // records of other leases that follow. Locks counts the existing claims when it loads.
  std::size_t claim_count(LeaseId id) const;
  void count_claim(LeaseId id) { ++claim_counts_[id]; }

 private:
  void count_attached(LeaseId id, int difference);
  std::vector<std::string> holdings(LeaseId id, HoldingKind kind, std::size_t max,
                                    std::string_view from) const;

  TableWriter& writer_;
  std::uint64_t count_;
  std::map<LeaseId, std::size_t> claim_counts_;
  std::string buffer_;
};

Error lease_not_found(LeaseId lease);

}  // namespace coord::service
