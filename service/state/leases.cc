#include "service/state/leases.h"

#include "raft/base/limits.h"
#include "service/state/command_reader.h"

namespace coord::service {

Result<LeaseGrantResult> Leases::grant(schema::LeaseGrant::Reader grant, Index at,
                                       std::uint64_t now_ms) {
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
  record.renewed_at = at;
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

Result<std::optional<Unfinished>> Leases::revoke(LeaseId id, Index at, std::uint64_t now_ms) {
  const auto record = table_.find(id);
  if (!record) return lease_not_found(id);
  return end(*record, at, now_ms);
}

std::optional<milliseconds> Leases::renew(LeaseId id, Index at) {
  auto record = table_.find(id);
  if (!record) return std::nullopt;
  record->renewed_at = at;
  table_.update(*record);
  observer_.on_lease_renewed(id);
  return record->ttl;
}

void Leases::expire(LeaseId id, Index renewed_at, Index at, std::uint64_t now_ms) {
  const auto record = table_.find(id);
  if (record && record->renewed_at == renewed_at) end(*record, at, now_ms);
}

std::optional<Unfinished> Leases::end(const LeaseRecord& lease, Index at, std::uint64_t now_ms) {
  // Erase the record first, so that `attached_keys` need not be decremented for each key.
  table_.erase(lease.id);
  const auto left = removals_.erase(lease, at, now_ms);
  sessions_.forget(lease.id);
  observer_.on_lease_ended(lease.id);
  return left;
}

}  // namespace coord::service
