#include "service/api/writes/changed_keys.h"

#include <algorithm>

#include "schema/tree.h"
#include "service/state/keys/expiries.h"
#include "service/state/limits.h"
#include "service/state/records.h"
#include "service/state/removals.h"
#include "service/state/tree/node_records.h"

namespace coord::service {

namespace {

// No key has a smaller change_cost().
constexpr std::size_t kChangeCostMin = 256;
// A write that sets a TTL expires overdue keys of the same cost, which may be this many small ones.
constexpr std::size_t kExpiredPerKey = 1 + limits::kInlineValueBytesMax / kChangeCostMin;
constexpr std::uint64_t kDueSoonMs = 1000;

}  // namespace

ChangedKeys::ChangedKeys(const State& state, const SliceTimer& timer)
    : state_(state), timer_(timer), expired_{.next = std::string(kExpiryPrefix)} {}

void ChangedKeys::begin(schema::Command::Reader command, const CallPlan& plan) {
  begin(plan.accesses());
  ending_.clear();
  clock_ms_ = command.getClockMs();
  removed_.left = expired_.left = tombstones_.left = 0;
  if (command.isWrites()) {
    for (const WritePlan& write : plan.writes()) {
      if (write.release == WritePlan::Release::kLease)
        ending_.emplace_back(write.message.getLeaseRevoke());
    }
    if (std::ranges::any_of(plan.writes(), &WritePlan::sets_ttl) &&
        state_.locks_due_ms().value_or(clock_ms_) < clock_ms_) {
      expired_.left = kExpiredPerKey * named_.size();
    }
  } else if (command.isExpire()) {
    for (const auto expiry : command.getExpire()) ending_.emplace_back(expiry.getLease());
  } else if (command.isGoOn()) {
    const auto removal = stored_removal(state_.tables(), command.getGoOn());
    if (removal && !removal->lease.is_zero())
      removed_ = keys_of(removal->lease, removal->next, kRemovalKeysMax);
  } else if (command.isAdvanceLocks()) {
    expired_.left = limits::kExpiredBytesMax / kChangeCostMin;
  } else if (command.isCompact()) {
    tombstones_.end = ChangeKey({std::max(Revision(command.getCompact()), state_.compacted()), 0});
    tombstones_.left = limits::kCompactDeletesMax;
  }
}

void ChangedKeys::begin(std::span<const Access> accesses) {
  named_.clear();
  for (const Access& access : accesses) {
    const bool has_keys =
        access.action == Access::Action::kReadKeys || access.action == Access::Action::kWriteKeys;
    // StoredReads covers ranges.
    if (!has_keys || !(access.nodes || access.range.kind == KeyRange::Kind::kSingle)) continue;
    if (named_.empty() || named_.back().range.begin != access.range.begin) named_.push_back(access);
  }
}

ChangedKeys::Listing ChangedKeys::keys_of(LeaseId lease, std::string_view from, std::size_t count) {
  return {Table::kLeaseKeys, holding_key(lease, HoldingKind::kKey, from),
          holding_key(lease, HoldingKind::kLock, {}), count};
}

bool ChangedKeys::fetch() {
  // Renewals that overtake the command advance the clock, so more keys become due meanwhile.
  if (expired_.left > 0)
    expired_.end = expiry_key(std::max(clock_ms_, state_.clock_ms()) + kDueSoonMs, {});
  while (!named_.empty()) {
    const std::string_view name = named_.back().range.begin;
    named_.back().nodes ? fetch_key(node_key(name)) : fetch_key(name);
    named_.pop_back();
    if (!named_.empty() && timer_.is_over()) return false;
  }
  while (fetch(removed_)) {
    if (ending_.empty()) return fetch(expired_) && fetch(tombstones_);
    if (const auto lease = state_.lease_without_locks(ending_.back()))
      removed_ = keys_of(lease->id, {}, std::min(lease->attached_keys, limits::kWriteKeysMax));
    ending_.pop_back();
    if (timer_.is_over()) break;
  }
  return false;
}

bool ChangedKeys::fetch(Listing& listing) {
  if (listing.left == 0) return true;
  const auto at = state_.tables().seek(listing.table, listing.next);
  for (; at->valid() && at->key() < listing.end; at->next()) {
    listing.next.assign(at->key()).push_back('\0');
    if (listing.table == Table::kDeletes) {
      state_.tables().get(Table::kTombstones, at->value());
    } else {
      const std::size_t deadline_bytes =
          at->key().starts_with(kExpiryPrefix) ? sizeof(std::uint64_t) : 0;
      fetch_key(holding_name(at->key()).substr(deadline_bytes));
    }
    if (--listing.left == 0) break;  // before next(), which may walk over many erased records
    if (timer_.is_over()) return false;
  }
  listing.left = 0;
  return true;
}

// Makes the lookups of Keyspace::put() and erase(), and for a node those of TreeWriter.
void ChangedKeys::fetch_key(std::string_view key) const {
  if (key.empty()) return;
  const Tables& tables = state_.tables();
  if (is_node_key(key)) {
    tables.get(Table::kNodes, node_record_key(node_path(key)));
    tables.get(Table::kNodes, node_record_key(parent_path(node_path(key))));
  }
  if (const auto bytes = tables.get(Table::kKeys, key)) {
    const LeaseId lease = read_record<KeyRecord>(Table::kKeys, key, *bytes).lease;
    if (!lease.is_zero()) tables.get(Table::kLeaseKeys, holding_key(lease, HoldingKind::kKey, key));
  } else {
    tables.get(Table::kTombstones, key);
  }
}

}  // namespace coord::service
