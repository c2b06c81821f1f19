#include "service/api/writes/traits.h"

#include "service/state/groups/groups.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

constexpr NeededLevel kNeedsEtcd{kEtcdLevel, "etcd's protocol"};
constexpr NeededLevel kNeedsTree{kTreeLevel, "ZooKeeper's protocol"};
constexpr NeededLevel kNeedsGroups{kGroupsLevel, "a group"};
constexpr NeededLevel kNeedsJobs{kJobsLevel, "a job"};
constexpr NeededLevel kNeedsLockTerms{kLockTermsLevel,
                                      "a lock with permits, several names or a delay"};
constexpr NeededLevel kNeedsKeyTtl{kKeyTtlLevel, "a key's TTL or a counter that keeps its lease"};

void require_level(WriteTraits& traits, NeededLevel needed) {
  if (needed.level > traits.needed.level) traits.needed = needed;
}

NeededLevel level_of(schema::Put::Reader put) {
  return put.getKeepValue() || put.getKeepLease() ? kNeedsEtcd : NeededLevel();
}

NeededLevel level_of(schema::GroupWrite::Reader write) {
  if (write.which() <= schema::GroupWrite::BREAK_SHARD) return kNeedsGroups;
  return {kWorkerIdsLevel, write.isMark() ? "marking a shard" : "a worker's id"};
}

WriteTraits::Space space_of(schema::GroupWrite::Reader write) {
  const bool adds = write.isMark() ? write.getMark().getTrouble() != schema::ShardTrouble::NONE
                                   : join_of(write).has_value();
  return adds ? WriteTraits::kAdds : WriteTraits::kNeutral;
}

// Adds what either branch may do.
WriteTraits with_txn(WriteTraits traits, schema::Txn::Reader txn) {
  if (txn.getComparesFirst()) require_level(traits, kNeedsEtcd);
  for (const auto compare : txn.getCompares()) {
    if (compare.hasEach() || compare.getValueNeedsKey()) require_level(traits, kNeedsEtcd);
  }
  for (const auto branch : {txn.getThen(), txn.getElse()}) {
    for (const auto operation : branch) {
      if (operation.isTxn()) {
        traits = with_txn(traits, operation.getTxn());
      } else if (operation.isGet()) {
        const auto get = operation.getGet();
        if (get.getRevision() != 0 || get.getSkipReserved() || get.hasSelection())
          require_level(traits, kNeedsEtcd);
      } else if (operation.isDelete()) {
        if (!operation.getDelete().getRange().isSingle()) traits.reach = WriteTraits::kManyKeys;
      } else {
        traits.space = WriteTraits::kAdds;
        if (operation.isPut()) require_level(traits, level_of(operation.getPut()));
        if (operation.isExpiring()) require_level(traits, kNeedsKeyTtl);
      }
    }
  }
  return traits;
}

bool writes_nodes(capnp::List<schema::TreeOperation>::Reader operations) {
  using Kind = schema::TreeOperation::Kind;
  for (const auto operation : operations) {
    if (operation.getKind() != Kind::DELETE && operation.getKind() != Kind::CHECK) return true;
  }
  return false;
}

WriteTraits traits_of_kind(schema::Write::Reader write) {
  using enum WriteTraits::Space;
  using enum WriteTraits::Reach;
  using enum WriteTraits::Senders;
  switch (write.which()) {
    case schema::Write::PUT:
      return {Operation::kPut, kAdds, kFewKeys, kAnyClient, level_of(write.getPut())};
    case schema::Write::DELETE: {
      const auto reach = write.getDelete().getRange().isSingle() ? kFewKeys : kManyKeys;
      return {Operation::kDelete, kDeletes, reach, kAnyClient, {}};
    }
    case schema::Write::COMPARE_AND_SWAP:
      return {Operation::kCompareAndSwap, kAdds, kFewKeys, kAnyClient, {}};
    case schema::Write::TXN:
      return with_txn({Operation::kTxn, kNeutral, kFewKeys, kAnyClient, {}}, write.getTxn());
    case schema::Write::LEASE_GRANT: {
      // A client needs a session even to delete, and it expires by itself.
      const auto space = write.getLeaseGrant().getSession() ? kNeutral : kAdds;
      if (write.getLeaseGrant().hasPasswordHash())
        return {Operation::kLeaseGrant, space, kFewKeys, kTreeClients, kNeedsTree};
      return {Operation::kLeaseGrant, space, kFewKeys, kAnyClient, {}};
    }
    case schema::Write::LEASE_REVOKE:
      return {Operation::kLeaseRevoke, kNeutral, kManyKeys, kAnyClient, {}};
    case schema::Write::LOCK_ACQUIRE:
      return {Operation::kLockAcquire, kAdds, kFewKeys, kAnyClient, {}};
    case schema::Write::LOCK_ACQUIRE_WITH:
      return {Operation::kLockAcquire, kAdds, kManyLocks, kAnyClient, kNeedsLockTerms};
    case schema::Write::LOCK_RELEASE:
    case schema::Write::LOCK_CANCEL:
    case schema::Write::LOCK_BREAK:
      return {Operation::kLockRelease, kNeutral, kManyLocks, kAnyClient, {}};
    case schema::Write::PROCLAIM:
      return {Operation::kProclaim, kAdds, kFewKeys, kAnyClient, {}};
    case schema::Write::JOB:
      return {Operation::kLockAcquire, write.getJob().isCall() ? kAdds : kNeutral,
              write.getJob().isForgetJob() ? kOwnEntry : kManyLocks, kAnyClient, kNeedsJobs};
    case schema::Write::GROUP:
      return {Operation::kGroup, space_of(write.getGroup()), kManyLocks, kAnyClient,
              level_of(write.getGroup())};
    case schema::Write::TREE:
      if (writes_nodes(write.getTree()))
        return {Operation::kTxn, kAdds, kFewKeys, kTreeClients, kNeedsTree};
      return {Operation::kTxn, kDeletes, kManyKeys, kTreeClients, kNeedsTree};
    case schema::Write::SESSION_ATTACH:
      return {Operation::kLeaseRenew, kNeutral, kFewKeys, kTreeClients, kNeedsTree};
  }
  return {
      std::nullopt, kAdds, kFewKeys, kAnyClient, {}};  // a newer client's; validation refuses it
}

}  // namespace

WriteTraits traits_of(schema::Write::Reader write) {
  WriteTraits traits = traits_of_kind(write);
  if (write.hasGuard() && write.getGuard().hasShard()) require_level(traits, kNeedsGroups);
  return traits;
}

}  // namespace coord::service
