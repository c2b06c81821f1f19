#include "service/state/leases.h"

#include <algorithm>
#include <utility>

#include "schema/limits.h"
#include "service/state/access/accounts.h"
#include "service/state/command_reader.h"
#include "service/state/keys/keyspace.h"
#include "service/state/removals.h"
#include "service/state/sessions.h"

namespace coord::service {

namespace {

HoldingKind kind_of(const LockName& name) {
  return name.election ? HoldingKind::kElection : HoldingKind::kLock;
}

}  // namespace

Error lease_not_found(LeaseId lease) {
  return make_error(ErrorCode::kLeaseNotFound, "there is no lease {}", lease);
}

bool LeaseTable::exists(LeaseId id) const {
  return !id.is_zero() && writer_.tables().get(Table::kLeases, number_key(id.value())).has_value();
}

std::optional<LeaseRecord> LeaseTable::find(LeaseId id) const {
  const std::string key = number_key(id.value());
  const auto bytes = writer_.tables().get(Table::kLeases, key);
  if (!bytes) return std::nullopt;
  auto record = read_record<LeaseRecord>(Table::kLeases, key, *bytes);
  record.id = id;
  return record;
}

std::vector<LeaseRecord> LeaseTable::list(const State::LeaseQuery& query) const {
  std::vector<LeaseRecord> records;
  const auto cursor = writer_.tables().seek(Table::kLeases, number_key(query.after.value()));
  for (; cursor->valid() && records.size() < query.limit; cursor->next()) {
    const LeaseId id(number_of_key(cursor->key()));
    if (id == query.after) continue;
    auto record = read_record<LeaseRecord>(Table::kLeases, cursor->key(), cursor->value());
    record.id = id;
    records.push_back(std::move(record));
  }
  return records;
}

void LeaseTable::add(const LeaseRecord& record) {
  ++count_;
  update(record);
}

void LeaseTable::update(const LeaseRecord& record) {
  encode(record, buffer_);
  writer_.put(Table::kLeases, number_key(record.id.value()), buffer_);
}

void LeaseTable::erase(LeaseId id) {
  CHECK_GT(count_, 0u);
  --count_;
  writer_.erase(Table::kLeases, number_key(id.value()));
}

Delay LeaseTable::delay_of_break(LeaseId id, std::uint16_t level) const {
  const auto lease = level >= kBreakWaitLevel ? find(id) : std::nullopt;
  return lease ? Delay::awaiting(lease->ttl, lease->owner) : kOwnDelay;
}

void LeaseTable::note_loss(LeaseId id, Revision at) {
  auto record = find(id);
  if (!record) return;
  record->lost_at = at;
  update(*record);
}

void LeaseTable::attach(LeaseId id, std::string_view key) {
  if (id.is_zero()) return;
  writer_.put(Table::kLeaseKeys, holding_key(id, HoldingKind::kKey, key), {});
  count_attached(id, 1);
}

void LeaseTable::detach(LeaseId id, std::string_view key) {
  if (id.is_zero()) return;
  const std::string holding = holding_key(id, HoldingKind::kKey, key);
  // An imported key may name a lease that it outlived, and whose id has been granted again.
  if (!writer_.tables().get(Table::kLeaseKeys, holding)) return;
  writer_.erase(Table::kLeaseKeys, holding);
  count_attached(id, -1);
}

void LeaseTable::count_attached(LeaseId id, int difference) {
  auto record = find(id);
  if (!record) return;  // the lease has ended, and its keys are being deleted
  if (difference < 0) CHECK_GT(record->attached_keys, 0u);
  record->attached_keys += static_cast<std::uint64_t>(difference);
  update(*record);
}

std::string LeaseTable::claim_key(LeaseId id, const LockName& name) {
  return holding_key(id, kind_of(name), name.name);
}

void LeaseTable::add_claim(LeaseId id, const LockName& name, ClaimId claim) {
  count_claim(id);
  writer_.put(Table::kLeaseKeys, claim_key(id, name), claim_suffix(claim));
}

std::optional<ClaimId> LeaseTable::claim(LeaseId id, const LockName& name) const {
  const auto suffix = writer_.tables().get(Table::kLeaseKeys, claim_key(id, name));
  return suffix ? std::optional(claim_id(*suffix)) : std::nullopt;
}

void LeaseTable::remove_claim(LeaseId id, const LockName& name) {
  erase_claim(id, claim_key(id, name));
}

void LeaseTable::add_group(LeaseId id, std::string_view name) {
  count_claim(id);
  writer_.put(Table::kLeaseKeys, holding_key(id, HoldingKind::kGroup, name), {});
}

void LeaseTable::remove_group(LeaseId id, std::string_view name) {
  erase_claim(id, holding_key(id, HoldingKind::kGroup, name));
}

void LeaseTable::erase_claim(LeaseId id, std::string_view table_key) {
  writer_.erase(Table::kLeaseKeys, table_key);
  const auto count = claim_counts_.find(id);
  if (--count->second.count == 0) claim_counts_.erase(count);
}

std::size_t LeaseTable::claim_count(LeaseId id) const {
  const auto count = claim_counts_.find(id);
  return count == claim_counts_.end() ? 0 : count->second.count;
}

bool LeaseTable::claims_checked(LeaseId id, Index rules_version) const {
  const auto count = claim_counts_.find(id);
  return count == claim_counts_.end() || count->second.checked_with == rules_version;
}

void LeaseTable::set_claims_checked(LeaseId id, Index rules_version) const {
  const auto count = claim_counts_.find(id);
  if (count != claim_counts_.end()) count->second.checked_with = rules_version;
}

std::optional<std::string> LeaseTable::next_claim(LeaseId id, HoldingKind kind,
                                                  std::string_view from) const {
  std::vector<std::string> names = holdings(id, kind, 1, from);
  if (names.empty()) return std::nullopt;
  return std::move(names.front());
}

std::vector<std::string> LeaseTable::keys(LeaseId id, std::size_t max,
                                          std::string_view from) const {
  return holdings(id, HoldingKind::kKey, max, from);
}

std::vector<LockName> LeaseTable::claims(LeaseId id, std::size_t max) const {
  std::vector<LockName> names;
  max = std::min(max, claim_count(id));
  for (const HoldingKind kind : {HoldingKind::kLock, HoldingKind::kElection}) {
    for (std::string& name : holdings(id, kind, max - names.size(), {})) {
      names.push_back({kind == HoldingKind::kElection, std::move(name)});
    }
  }
  return names;
}

std::vector<std::string> LeaseTable::holdings(LeaseId id, HoldingKind kind, std::size_t max,
                                              std::string_view from) const {
  std::vector<std::string> names;
  if (max == 0) return names;
  const std::string prefix = holding_key(id, kind, {});
  const auto cursor = writer_.tables().seek(Table::kLeaseKeys, prefix + std::string(from));
  while (cursor->valid() && cursor->key().starts_with(prefix)) {
    names.emplace_back(holding_name(cursor->key()));
    if (names.size() == max) break;  // before next(), which may walk over many erased records
    cursor->next();
  }
  return names;
}

Result<LeaseGrantResult> Leases::grant(schema::LeaseGrant::Reader grant, const UserRecord* owner,
                                       Index at, std::uint64_t now_ms) {
  if (grant.getTtlMs() == 0) {
    return make_error(ErrorCode::kZeroTtl, "a lease needs a TTL greater than zero");
  }
  if (grant.getTtlMs() > limits::kLeaseTtlMsMax) {
    return make_error(ErrorCode::kInvalidArgument, "the TTL of a lease must be at most {} ms",
                      limits::kLeaseTtlMsMax);
  }
  LeaseRecord record;
  record.id = LeaseId(grant.getId());
  if (record.id.is_zero()) {
    record.id = choose_id();
  } else if (const auto existing = table_.find(record.id)) {
    if (grant.getNonce() != 0 && grant.getNonce() == existing->nonce) {
      // A retry after a lost reply. Renew, because the client counts the TTL from this attempt.
      const auto ttl = renew(record.id, at);
      return LeaseGrantResult{record.id, *ttl};
    }
    return make_error(ErrorCode::kLeaseExists, "lease {} already exists", record.id);
  }
  if (removals_.has(record.id)) {
    return make_error(ErrorCode::kLeaseExists, "keys of an earlier lease {} are being deleted",
                      record.id);
  }
  record.ttl = milliseconds(grant.getTtlMs());
  record.session = grant.getSession();
  record.name = to_view(grant.getName());
  record.host = to_view(grant.getHost());
  record.pid = grant.getPid();
  record.nonce = grant.getNonce();
  record.granted_at_ms = now_ms;
  if (origin_.level >= kTreeLevel) record.password_hash = to_view(grant.getPasswordHash());
  if (origin_.level >= kLockTermsLevel) record.lost_at = Revision();
  mark_renewed(record, at);
  if (owner != nullptr) {
    record.owner = owner->name;
    record.owner_added_at = owner->added_at;
  }
  table_.add(record);
  observer_.on_lease_granted(record.id, record.ttl);
  return LeaseGrantResult{record.id, record.ttl};
}

LeaseId Leases::choose_id() {
  do {
    // Wraps around after the largest id and skips zero, which means no lease.
    last_chosen_ = last_chosen_ == LeaseId::max() ? LeaseId(1) : last_chosen_.next();
  } while (table_.exists(last_chosen_));
  return last_chosen_;
}

void Leases::mark_renewed(LeaseRecord& lease, Index at) const {
  lease.renewed_at = at;
  if (origin_.level >= kLeaseTimeLevel) lease.renewed_clock_ms = origin_.clock_ms;
  // So far its losses were not recorded, so the last one may have been just now.
  if (origin_.level >= kLockTermsLevel && !lease.lost_at) lease.lost_at = keys_.revision();
}

Result<std::optional<Unfinished>> Leases::revoke(LeaseId id, LeaseEnd how, Index at,
                                                 std::uint64_t now_ms) {
  if (const auto record = table_.find(id)) return end(*record, how, at, now_ms);
  // A holder that closes its killed session learns of the loss by the error.
  if (removals_.let_go(id, how, now_ms) && how == LeaseEnd::kKilledAtOnce)
    return std::optional<Unfinished>();
  return lease_not_found(id);
}

std::optional<milliseconds> Leases::renew(LeaseId id, Index at) {
  auto record = table_.find(id);
  if (!record) return std::nullopt;
  mark_renewed(*record, at);
  table_.update(*record);
  observer_.on_lease_renewed(id);
  return record->ttl;
}

void Leases::expire(LeaseId id, Index renewed_at, Index at, std::uint64_t now_ms) {
  const auto record = table_.find(id);
  if (!record || record->renewed_at != renewed_at) return;
  observer_.before_loss({.cause = Loss::Cause::kExpired, .leases = table_, .lease = id});
  end(*record, LeaseEnd::kExpired, at, now_ms);
}

std::optional<Unfinished> Leases::end(const LeaseRecord& lease, LeaseEnd how, Index at,
                                      std::uint64_t now_ms) {
  // Erase the record first, so that `attached_keys` need not be decremented for each key.
  table_.erase(lease.id);
  const auto left = removals_.erase(lease, how, at, now_ms);
  removals_.let_go(lease.id, how, now_ms);
  sessions_.forget(lease.id);
  observer_.on_lease_ended(lease.id);
  return left;
}

}  // namespace coord::service
