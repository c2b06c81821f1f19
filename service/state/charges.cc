#include "service/state/charges.h"

#include <algorithm>

#include "schema/tree.h"
#include "service/state/command_reader.h"
#include "service/state/encoding.h"
#include "service/state/groups/groups.h"
#include "service/state/limits.h"
#include "service/state/locks/jobs.h"
#include "service/state/tree/node_records.h"

namespace coord::service {

namespace {

// The largest that they can become, so that no mark and no new value needs room.
constexpr std::size_t kShardCharge = limits::kShardReasonBytesMax + limits::kWorkerIdBytesMax;
constexpr std::size_t kWorkerCharge = limits::kWorkerValueBytesMax + limits::kWorkerIdBytesMax;
constexpr std::size_t kJobRecordCharge = 512;  // fixed, so that finishing a run needs no room
constexpr std::size_t kFreeAclBytes = 256;

Footprint footprint_of(std::size_t count, std::size_t bytes_each) {
  return {static_cast<std::int64_t>(count), static_cast<std::int64_t>(count * bytes_each)};
}

Footprint shards_footprint(std::string_view group, std::size_t shards) {
  return footprint_of(std::max<std::size_t>(shards, 1), group.size() + kShardCharge);
}

Footprint footprint_beyond(Footprint wanted, Footprint has) {
  return {std::max<std::int64_t>(wanted.keys - has.keys, 0),
          std::max<std::int64_t>(wanted.bytes - has.bytes, 0)};
}

// An old and a new claim for each place, and for three standbys.
std::int64_t successors_left(std::size_t places, std::size_t claims) {
  return static_cast<std::int64_t>(2 * (places + 3)) - static_cast<std::int64_t>(claims);
}

Charge lock_charge(std::string_view key, std::optional<std::string_view> record) {
  const bool waits = key.front() >= kFirstClaimSpace;
  const auto [election, name] = waits ? lock_of_claim_key(key) : lock_of_key(key);
  Charge charge{.space = election ? kElectionMirrorPrefix : kLockMirrorPrefix, .name = name};
  if (!record) return charge;
  if (waits) {
    charge.further = footprint_of(1, name.size() + (election ? waiter_value_bytes(*record) : 0));
  } else if (election) {
    charge.base = footprint_of(1, name.size() + lock_value_bytes(*record));
  } else {
    const auto lock = read_record<StoredLock>(Table::kLocks, key, *record);
    const std::size_t holds = lock.holders.size() + lock.delayed.size();
    charge.base = footprint_of(std::min<std::size_t>(holds, 1), name.size());
    charge.further = footprint_beyond(footprint_of(holds, name.size()), charge.base);
  }
  return charge;
}

// See groups/group_records.cc.
Charge group_charge(std::string_view key, std::optional<std::string_view> record) {
  const std::string_view name = key.substr(1 + sizeof(std::uint64_t));
  Charge charge{.space = kGroupMirrorPrefix, .name = std::string(name)};
  if (record && key.front() == kGroupSpace) {
    const std::uint32_t slots = Decoder(record->substr(1 + sizeof(std::uint32_t))).u32();
    charge.base = shards_footprint(name, slots);
  } else if (record) {
    charge.further = footprint_of(1, name.size() + kWorkerCharge);
  }
  return charge;
}

// Runs are free: their number is bounded, and their owner could not make room for the next one.
Charge job_charge(std::string_view name) {
  return {.name = std::string(name), .base = footprint_of(1, name.size() + kJobRecordCharge)};
}

Charge acl_charge(std::string_view key, std::string_view record) {
  if (record.size() <= kFreeAclBytes) return {};
  std::string path(key);
  std::ranges::replace(path, '\0', '/');
  if (path.starts_with("//")) path.erase(0, 1);
  const std::string_view acl = read_record<NodeRecord>(Table::kNodes, key, record).acl;
  return {.name = node_key(path), .base = {.bytes = charged_acl_bytes(acl.size())}};
}

}  // namespace

Charge charge_of(Table table, std::string_view key, std::optional<std::string_view> record) {
  if (table == Table::kLocks) {
    if (key.front() < kLockSetSpace) return lock_charge(key, record);
    if (key.front() == kGroupSpace || key.front() == kWorkerSpace) return group_charge(key, record);
  }
  if (!record) return {};
  if (table == Table::kNodes) return acl_charge(key, *record);
  if (table == Table::kLocks)
    return key.front() == kJobSpace ? job_charge(key.substr(1)) : Charge();
  return {.name = read_record<LeaseRecord>(table, key, *record).owner, .base = {.keys = 1}};
}

std::int64_t charged_acl_bytes(std::size_t stored_bytes) {
  return static_cast<std::int64_t>(std::max(stored_bytes, kFreeAclBytes) - kFreeAclBytes);
}

ClaimDemand lock_demand(const State& state, const LockName& name, LeaseId lease,
                        std::size_t value_bytes) {
  const Tables& tables = state.tables();
  const std::string key = lock_key(name);
  const auto record = tables.get(Table::kLocks, key);
  const Charge now = lock_charge(key, record);
  const std::size_t permits =
      record && !name.election ? read_record<StoredLock>(Table::kLocks, key, *record).permits : 1;
  const Footprint wanted = footprint_of(1, name.name.size() + (name.election ? value_bytes : 0));
  const auto suffix = tables.get(Table::kLeaseKeys, LeaseTable::claim_key(lease, name));
  if (!suffix) {
    const std::int64_t left =
        successors_left(std::min(permits, limits::kLockHoldersMax), state.lock_waiter_count(name));
    return {wanted, wanted, now.base, left - now.base.keys - now.further.keys};
  }
  // A repeated request changes nothing, but a release may precede it in the log.
  const ClaimId claim = claim_id(*suffix);
  const std::string waiter = claim_key(name, claim);
  const Footprint own =
      claim.holds ? now.base : lock_charge(waiter, tables.get(Table::kLocks, waiter)).further;
  return {footprint_beyond(wanted, own), wanted, now.base, 1};
}

ClaimDemand group_demand(const State& state, schema::GroupWrite::Reader write) {
  const std::string_view name = to_view(write.getName());
  const std::uint32_t shards = join_of(write)->getShards();
  const std::string key = (kGroupSpace + number_key(0)).append(name);
  const GroupRecord* group = state.groups().find(name);
  ClaimDemand demand{.base = shards_footprint(name, shards),
                     .base_now = group_charge(key, state.tables().get(Table::kLocks, key)).base,
                     .successors = successors_left(shards, group ? group->workers.size() : 0)};
  demand.growth = footprint_beyond(demand.base, demand.base_now);
  if (group == nullptr || !group->workers.contains(LeaseId(write.getLease()))) {
    demand.growth.keys += 1;
    demand.growth.bytes += footprint_of(1, name.size() + kWorkerCharge).bytes;
  }
  return demand;
}

Footprint job_growth(const State& state, std::string_view name) {
  return state.jobs().find(name) == nullptr ? job_charge(name).base : Footprint();
}

}  // namespace coord::service
