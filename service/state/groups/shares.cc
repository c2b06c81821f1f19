// Workers' ids: who may use one, which of its workers is active, and how long its shards wait.
#include <algorithm>

#include "raft/base/hash.h"
#include "raft/base/printable.h"
#include "service/state/groups/groups.h"

namespace coord::service {

// With the group's name, so that one process is not preferred in all its groups.
ShareId share_of(std::string_view group, std::string_view id) {
  return id.empty() ? 0 : hash64(id, hash64(group)) | 1;
}

std::string_view GroupRecord::id_of(ShareId share) const {
  const auto found = shares.find(share);
  return found == shares.end() ? std::string_view() : found->second.id;
}

// Leases have no owner while access control is off, and then any worker may use any id.
Status Groups::check_share(std::string_view name, LeaseId lease, std::string_view id) const {
  const GroupRecord* group = find(name);
  if (group == nullptr) return Status::success();
  const auto share = group->shares.find(share_of(name, id));
  if (share == group->shares.end()) return Status::success();
  if (share->second.id != id) {
    return make_error(ErrorCode::kInvalidArgument, "the id {} has the hash of another: change it",
                      printable(id));
  }
  const Index holder = share->second.user_added_at;
  const Index user = leases_.find(lease)->owner_added_at;
  if (holder.is_zero() || user.is_zero() || holder == user) return Status::success();
  return make_error(ErrorCode::kPermissionDenied,
                    "the id {} in the group {} belongs to another user, while that user has a "
                    "worker with it or its shards wait",
                    printable(id), printable(name));
}

// Call it after the worker's key was published, whose revision orders the standbys.
void Groups::enter_share(GroupRecord& group, LeaseId lease, std::string_view id) {
  WorkerRecord& worker = group.workers.at(lease);
  const bool has_active = std::ranges::any_of(group.workers, [&](const auto& other) {
    return other.first != lease && other.second.share == worker.share && other.second.is_active();
  });
  if (has_active) worker.standby_since = keys_.revision().value();
  group.shares[worker.share] = {std::string(id), leases_.find(lease)->owner_added_at};
  save_share(group, worker.share);
}

// The newest, because the others are probably dead: a crash loop leaves them behind.
void Groups::activate_standby(GroupRecord& group, ShareId share) {
  WorkerRecords::value_type* newest = nullptr;
  for (auto& entry : group.workers) {
    const WorkerRecord& worker = entry.second;
    if (worker.share != share || worker.leaving) continue;
    if (newest == nullptr || worker.standby_since > newest->second.standby_since) newest = &entry;
  }
  if (newest == nullptr) return;
  newest->second.standby_since = 0;
  save_worker(group, newest->first);
}

std::optional<std::uint64_t> Groups::end_waits(GroupRecord& group) {
  if (group.shares.empty()) return std::nullopt;
  std::set<ShareId> active;
  for (const auto& [lease, worker] : group.workers) {
    if (worker.is_active()) active.insert(worker.share);
  }
  std::optional<std::uint64_t> next_ms;
  for (std::uint32_t number = 0; number < group.shard_count; ++number) {
    const ShardRecord& shard = group.slots[number];
    if (shard.share == 0 || !shard.owner.is_zero() || active.contains(shard.share)) continue;
    if (shard.waits_until_ms > origin_.clock_ms) {
      next_ms = std::min(next_ms.value_or(UINT64_MAX), shard.waits_until_ms);
    } else {
      change(group, number).leave_share();
    }
  }
  return next_ms;
}

void Groups::erase_unused_shares(GroupRecord& group) {
  if (group.shares.empty()) return;
  std::set<ShareId> used;
  for (const auto& [lease, worker] : group.workers) used.insert(worker.share);
  for (const ShardRecord& shard : group.shards()) used.insert(shard.share);
  for (auto at = group.shares.begin(); at != group.shares.end();) {
    const ShareId share = (at++)->first;
    if (used.contains(share)) continue;
    group.shares.erase(share);
    save_share(group, share);
  }
}

}  // namespace coord::service
