#include "service/api/accesses.h"

namespace coord::service {

namespace {

KeyRange single_key(capnp::Data::Reader key) {
  return {.kind = KeyRange::Kind::kSingle, .begin = view(key)};
}

KeyRange key_prefix(capnp::Data::Reader prefix) {
  return {.kind = KeyRange::Kind::kPrefix, .begin = view(prefix)};
}

}  // namespace

void AccessList::add(schema::Kv::WriteParams::Reader params) {
  for (const auto write : params.getWrites()) add(write);
}

void AccessList::add(schema::Kv::ReadParams::Reader params) {
  for (const auto read : params.getReads()) add_read(decode(read.getRange()));
}

void AccessList::add(schema::Kv::HistoryParams::Reader params) {
  add_read(single_key(params.getKey()));
}

void AccessList::add(schema::WatchRequest::Reader request) {
  for (const auto range : request.getRanges()) add_read(decode(range));
}

void AccessList::add(schema::Lease::RenewParams::Reader params) {
  for (const std::uint64_t lease : params.getIds()) add_lease(lease);
}

void AccessList::add(schema::Lease::GetParams::Reader params) {
  accesses_.push_back({.action = Action::kReadLeases, .lease = LeaseId(params.getId())});
}

void AccessList::add(schema::Lock::AwaitParams::Reader params) {
  add_lock(Action::kUseLocks, params.getLock(), params.getLease());
}

void AccessList::add(schema::Lock::ShowParams::Reader params) {
  add_lock(Action::kReadLocks, params.getLock());
}

void AccessList::add(schema::Lock::ListParams::Reader params) {
  accesses_.push_back({.action = Action::kReadLocks,
                       .range = key_prefix(params.getPrefix()),
                       .elections = params.getElections()});
}

void AccessList::add(schema::Write::Reader write) {
  const auto use_lock = [this](auto request) {
    add_lock(Action::kUseLocks, request.getLock(), request.getLease());
  };
  add_lease(write.getSession());
  if (write.hasGuard()) add_lock(Action::kUseLocks, write.getGuard().getLock());
  switch (write.which()) {
    case schema::Write::PUT:
      return add(write.getPut());
    case schema::Write::DELETE:
      return add(write.getDelete());
    case schema::Write::COMPARE_AND_SWAP: {
      const auto swap = write.getCompareAndSwap();
      add_read(single_key(swap.getKey()));
      return add_write(single_key(swap.getKey()), swap.getLease());
    }
    case schema::Write::TXN:
      return add(write.getTxn());
    case schema::Write::LEASE_GRANT:
      return accesses_.push_back(
          {.action = Action::kUseLease, .lease = LeaseId(write.getLeaseGrant().getId())});
    case schema::Write::LEASE_REVOKE:
      return add_lease(write.getLeaseRevoke());
    case schema::Write::LOCK_ACQUIRE:
      return use_lock(write.getLockAcquire());
    case schema::Write::LOCK_RELEASE:
      return use_lock(write.getLockRelease());
    case schema::Write::LOCK_CANCEL:
      return use_lock(write.getLockCancel());
    case schema::Write::PROCLAIM:
      accesses_.push_back({.action = Action::kUseLocks,
                           .range = single_key(write.getProclaim().getElection()),
                           .elections = true});
      return add_lease(write.getProclaim().getLease());
    case schema::Write::LOCK_BREAK:
      return add_lock(Action::kAdminister, write.getLockBreak().getLock());
  }
  // An unknown write from a newer client, which a newer leader may run: assume the worst.
  add(Action::kAdminister);
}

void AccessList::add(schema::Txn::Reader txn) {
  for (const auto compare : txn.getCompares()) {
    add_read(compare.isCount() ? decode(compare.getCount().getRange())
                               : single_key(compare.getKey()));
  }
  for (const auto operation : txn.getThen()) add(operation);
  for (const auto operation : txn.getElse()) add(operation);
}

void AccessList::add(schema::Operation::Reader operation) {
  switch (operation.which()) {
    case schema::Operation::GET:
      return add_read(decode(operation.getGet().getRange()));
    case schema::Operation::PUT:
      return add(operation.getPut());
    case schema::Operation::DELETE:
      return add(operation.getDelete());
    case schema::Operation::INCREMENT: {
      const auto increment = operation.getIncrement();
      add_read(single_key(increment.getKey()));
      return add_write(single_key(increment.getKey()), increment.getLease());
    }
    case schema::Operation::SEQUENTIAL_PUT: {
      const auto put = operation.getSequentialPut();
      return add_write(key_prefix(put.getPrefix()), put.getLease());
    }
    case schema::Operation::TXN:
      return add(operation.getTxn());
  }
  add(Action::kAdminister);
}

void AccessList::add(schema::Put::Reader put) {
  if (put.getWantPrevious()) add_read(single_key(put.getKey()));
  add_write(single_key(put.getKey()), put.getLease());
}

void AccessList::add(schema::Delete::Reader remove) {
  if (remove.getWantPrevious()) add_read(decode(remove.getRange()));
  add_write(decode(remove.getRange()), 0);
}

void AccessList::add_read(const KeyRange& range) {
  accesses_.push_back({.action = Action::kReadKeys, .range = range});
}

void AccessList::add_write(const KeyRange& range, std::uint64_t lease) {
  accesses_.push_back({.action = Action::kWriteKeys, .range = range});
  add_lease(lease);
}

void AccessList::add_lock(Action action, schema::LockName::Reader lock, std::uint64_t lease) {
  accesses_.push_back(
      {.action = action, .range = single_key(lock.getName()), .elections = lock.getElection()});
  add_lease(lease);
}

void AccessList::add_lease(std::uint64_t lease) {
  if (lease != 0) accesses_.push_back({.action = Action::kUseLease, .lease = LeaseId(lease)});
}

}  // namespace coord::service
