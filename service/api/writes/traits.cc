#include "service/api/writes/traits.h"

#include "service/state/groups/groups.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

WriteTraits::Space space_of(schema::GroupWrite::Reader write) {
  const bool adds = write.isMark() ? write.getMark().getTrouble() != schema::ShardTrouble::NONE
                                   : join_of(write).has_value();
  return adds ? WriteTraits::kAdds : WriteTraits::kNeutral;
}

// Adds what either branch may do.
WriteTraits with_txn(WriteTraits traits, schema::Txn::Reader txn) {
  for (const auto branch : {txn.getThen(), txn.getElse()}) {
    for (const auto operation : branch) {
      if (operation.isTxn()) {
        traits = with_txn(traits, operation.getTxn());
      } else if (operation.isDelete()) {
        if (!operation.getDelete().getRange().isSingle()) traits.reach = WriteTraits::kManyKeys;
      } else if (!operation.isGet()) {
        traits.space = WriteTraits::kAdds;
        if (operation.isExpiring()) traits.sets_ttl = true;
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

}  // namespace

WriteTraits traits_of(schema::Write::Reader write) {
  using enum WriteTraits::Space;
  using enum WriteTraits::Reach;
  using enum WriteTraits::Senders;
  switch (write.which()) {
    case schema::Write::PUT:
      return {Operation::kPut, kAdds, kFewKeys, kAnyClient};
    case schema::Write::DELETE: {
      const auto reach = write.getDelete().getRange().isSingle() ? kFewKeys : kManyKeys;
      return {Operation::kDelete, kDeletes, reach, kAnyClient};
    }
    case schema::Write::COMPARE_AND_SWAP:
      return {Operation::kCompareAndSwap, kAdds, kFewKeys, kAnyClient};
    case schema::Write::TXN:
      return with_txn({Operation::kTxn, kNeutral, kFewKeys, kAnyClient}, write.getTxn());
    case schema::Write::LEASE_GRANT: {
      // A client needs a session even to delete, and it expires by itself.
      const auto space = write.getLeaseGrant().getSession() ? kNeutral : kAdds;
      if (write.getLeaseGrant().hasPasswordHash())
        return {Operation::kLeaseGrant, space, kFewKeys, kTreeClients};
      return {Operation::kLeaseGrant, space, kFewKeys, kAnyClient};
    }
    case schema::Write::LEASE_REVOKE:
      return {Operation::kLeaseRevoke, kNeutral, kManyKeys, kAnyClient};
    case schema::Write::LOCK_ACQUIRE:
      return {Operation::kLockAcquire, kAdds, kFewKeys, kAnyClient};
    case schema::Write::LOCK_ACQUIRE_WITH:
      return {Operation::kLockAcquire, kAdds, kManyLocks, kAnyClient};
    case schema::Write::LOCK_RELEASE:
    case schema::Write::LOCK_CANCEL:
    case schema::Write::LOCK_BREAK:
      return {Operation::kLockRelease, kNeutral, kManyLocks, kAnyClient};
    case schema::Write::PROCLAIM:
      return {Operation::kProclaim, kAdds, kFewKeys, kAnyClient};
    case schema::Write::JOB:
      return {Operation::kLockAcquire, write.getJob().isCall() ? kAdds : kNeutral,
              write.getJob().isForgetJob() ? kOwnEntry : kManyLocks, kAnyClient};
    case schema::Write::GROUP:
      return {Operation::kGroup, space_of(write.getGroup()), kManyLocks, kAnyClient};
    case schema::Write::TREE:
      if (writes_nodes(write.getTree())) return {Operation::kTxn, kAdds, kFewKeys, kTreeClients};
      return {Operation::kTxn, kDeletes, kManyKeys, kTreeClients};
    case schema::Write::SESSION_ATTACH:
      return {Operation::kLeaseRenew, kNeutral, kFewKeys, kTreeClients};
  }
  return {std::nullopt, kAdds, kFewKeys, kAnyClient};  // a newer client's; validation refuses it
}

}  // namespace coord::service
