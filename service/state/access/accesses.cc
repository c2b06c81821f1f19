#include "service/state/access/accesses.h"

#include "service/state/command_reader.h"

namespace coord::service {

namespace {

class WriteAccesses {
 public:
  explicit WriteAccesses(AccessList& accesses) : accesses_(accesses) {}

  void add(schema::Write::Reader write) {
    const auto use_lock = [this](auto request) {
      add_lock(Action::kUseLocks, request.getLock());
      add_lease(request.getLease());
    };
    add_lease(write.getSession());
    if (write.hasGuard()) add(write.getGuard());
    switch (write.which()) {
      case schema::Write::PUT:
        return add(write.getPut());
      case schema::Write::DELETE:
        return add(write.getDelete());
      case schema::Write::COMPARE_AND_SWAP:
        return add_update(write.getCompareAndSwap());
      case schema::Write::TXN:
        return add(write.getTxn());
      case schema::Write::LEASE_GRANT:
        return accesses_.push_back(
            {.action = Action::kUseLease, .lease = LeaseId(write.getLeaseGrant().getId())});
      case schema::Write::LEASE_REVOKE:
        return add_lease(write.getLeaseRevoke());
      case schema::Write::LOCK_ACQUIRE:
        return use_lock(write.getLockAcquire());
      case schema::Write::LOCK_ACQUIRE_WITH:
        for (const auto name : write.getLockAcquireWith().getOthers()) {
          accesses_.push_back({.action = Action::kUseLocks, .range = single(name)});
        }
        return use_lock(write.getLockAcquireWith().getAcquire());
      case schema::Write::LOCK_RELEASE:
        return use_lock(write.getLockRelease());
      case schema::Write::LOCK_CANCEL:
        return use_lock(write.getLockCancel());
      case schema::Write::PROCLAIM:
        accesses_.push_back({.action = Action::kUseLocks,
                             .range = single(write.getProclaim().getElection()),
                             .elections = true});
        return add_lease(write.getProclaim().getLease());
      case schema::Write::LOCK_BREAK:
        return add_lock(Action::kAdminister, write.getLockBreak().getLock());
      case schema::Write::TREE:
        for (const auto operation : write.getTree()) add(operation);
        return;
      case schema::Write::SESSION_ATTACH:
        return;  // attaching compares the owner itself, so that its errors reveal nothing
      case schema::Write::JOB: {
        const auto job = write.getJob();
        const bool runs = job.isCall() || job.isFinish();
        accesses_.push_back({.action = runs ? Action::kUseLocks : Action::kAdminister,
                             .range = single(job.getName())});
        return add_lease(job.getLease());
      }
      case schema::Write::GROUP:
        add_group(write.getGroup().isBreakShard() ? Action::kAdminister : Action::kUseLocks,
                  write.getGroup().getName());
        return add_lease(write.getGroup().getLease());
    }
    add_unknown();
  }

  // The result of each operation reveals something about its node.
  void add(schema::TreeOperation::Reader operation) {
    KeyRange paths = single(operation.getPath());
    if (operation.getKind() == schema::TreeOperation::Kind::CREATE &&
        is_sequential(operation.getFlags())) {
      paths = {.kind = KeyRange::Kind::kPrefix,
               .begin = paths.begin.substr(0, paths.begin.rfind('/') + 1)};
    }
    accesses_.push_back({.action = Action::kReadKeys, .range = paths, .nodes = true});
    if (operation.getKind() == schema::TreeOperation::Kind::CHECK) return;
    accesses_.push_back({.action = Action::kWriteKeys, .range = paths, .nodes = true});
  }

 private:
  using Action = Access::Action;

  static KeyRange single(capnp::Data::Reader key) {
    return {.kind = KeyRange::Kind::kSingle, .begin = to_view(key)};
  }

  void add(schema::Guard::Reader guard) {
    if (names_shard(guard)) return add_group(Action::kUseLocks, guard.getShard().getGroup());
    add_lock(Action::kUseLocks, guard.getLock());
  }

  void add(schema::Txn::Reader txn) {
    for (const auto compare : txn.getCompares()) {
      if (compare.isCount()) {
        add_keys(Action::kReadKeys, compare.getCount().getRange());
      } else if (compare.hasEach()) {
        add_scan(compare.getEach(), compare.getSkipReserved());
      } else {
        add_keys(Action::kReadKeys, single(compare.getKey()));
      }
    }
    for (const auto operation : txn.getThen()) add(operation);
    for (const auto operation : txn.getElse()) add(operation);
  }

  void add(schema::Operation::Reader operation) {
    switch (operation.which()) {
      case schema::Operation::GET:
        return add_scan(operation.getGet().getRange(), operation.getGet().getSkipReserved());
      case schema::Operation::PUT:
        return add(operation.getPut());
      case schema::Operation::DELETE:
        return add(operation.getDelete());
      case schema::Operation::INCREMENT:
        return add_update(operation.getIncrement());
      case schema::Operation::SEQUENTIAL_PUT: {
        const auto put = operation.getSequentialPut();
        add_keys(Action::kWriteKeys,
                 KeyRange{.kind = KeyRange::Kind::kPrefix, .begin = to_view(put.getPrefix())});
        return add_lease(put.getLease());
      }
      case schema::Operation::TXN:
        return add(operation.getTxn());
      case schema::Operation::EXPIRING:
        return add(without_expiry(operation));
    }
    add_unknown();
  }

  void add(schema::Put::Reader put) {
    if (put.getWantPrevious()) add_keys(Action::kReadKeys, single(put.getKey()));
    add_keys(Action::kWriteKeys, single(put.getKey()));
    if (!put.getKeepLease()) add_lease(put.getLease());
  }

  void add(schema::Delete::Reader erase) {
    if (erase.getWantPrevious()) add_scan(erase.getRange(), /*skips_reserved=*/true);
    add_keys(Action::kWriteKeys, erase.getRange());
  }

  // A write whose result reveals the key's value.
  template <class Update>
  void add_update(Update update) {
    add_keys(Action::kReadKeys, single(update.getKey()));
    add_keys(Action::kWriteKeys, single(update.getKey()));
    add_lease(update.getLease());
  }

  void add_keys(Action action, const KeyRange& range) {
    accesses_.push_back({.action = action, .range = range, .in_write = true});
  }

  void add_keys(Action action, schema::KeyRange::Reader range) {
    const auto known = to_unchecked_range(range);
    return known ? add_keys(action, *known) : add_unknown();
  }

  void add_scan(schema::KeyRange::Reader range, bool skips_reserved) {
    add_keys(Action::kReadKeys, range);
    accesses_.back().skips_reserved = skips_reserved;
  }

  void add_lock(Action action, schema::LockName::Reader lock) {
    accesses_.push_back(
        {.action = action, .range = single(lock.getName()), .elections = lock.getElection()});
  }

  void add_group(Action action, capnp::Data::Reader name) {
    accesses_.push_back({.action = action, .range = single(name), .groups = true});
  }

  void add_lease(std::uint64_t lease) {
    if (lease != 0) accesses_.push_back({.action = Action::kUseLease, .lease = LeaseId(lease)});
  }

  // From a newer client. A newer leader may run it, so assume the worst.
  void add_unknown() { accesses_.push_back({.action = Action::kAdminister}); }

  AccessList& accesses_;
};

}  // namespace

void list_accesses(schema::Write::Reader write, AccessList& accesses) {
  WriteAccesses(accesses).add(write);
}

void list_accesses(schema::TreeOperation::Reader operation, AccessList& accesses) {
  WriteAccesses(accesses).add(operation);
}

}  // namespace coord::service
