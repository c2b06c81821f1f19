#include "service/api/writes/releases.h"

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "schema/model.h"
#include "service/api/codec.h"

namespace coord::service {

namespace {

// Of a delete of one key. It may have conditions, and get one key if they fail.
std::optional<KeyRange> deleted_key(schema::Write::Reader write) {
  if (!write.isDelete() && !write.isTxn()) return std::nullopt;
  if (write.isTxn()) {
    const auto then = write.getTxn().getThen();
    const auto otherwise = write.getTxn().getElse();
    if (then.size() != 1 || !then[0].isDelete() || otherwise.size() > 1) return std::nullopt;
    for (const auto other : otherwise) {
      if (!other.isGet() || !other.getGet().getRange().isSingle()) return std::nullopt;
    }
  }
  const auto removal = write.isTxn() ? write.getTxn().getThen()[0].getDelete() : write.getDelete();
  if (!removal.getRange().isSingle()) return std::nullopt;
  return decode(removal.getRange());
}

bool may_release(schema::Write::Reader write, const Caller& caller) {
  if (write.isGroup()) return write.getGroup().isRelease() || write.getGroup().isLeave();
  if (write.isJob()) return write.getJob().isFinish();
  return write.isLockRelease() || write.isLockCancel() || write.isLeaseRevoke() ||
         (caller.origin->getEtcd() && deleted_key(write));
}

// Whether there is something to release. Getting it was subject to the rate, so a loop of releases
// cannot escape that.
bool finds_hold(const State& state, schema::Write::Reader write) {
  const auto stands = [&](const LockName& name, std::uint64_t lease) {
    return !std::holds_alternative<NotQueued>(state.lock_standing(name, LeaseId(lease)));
  };
  if (write.isLockRelease())
    return stands(decode(write.getLockRelease().getLock()), write.getLockRelease().getLease());
  if (write.isLockCancel())
    return stands(decode(write.getLockCancel().getLock()), write.getLockCancel().getLease());
  if (write.isJob()) {
    return stands({.election = false, .name = std::string(view(write.getJob().getName()))},
                  write.getJob().getLease());
  }
  if (write.isGroup() || write.isLeaseRevoke()) {
    const LeaseId lease(write.isGroup() ? write.getGroup().getLease() : write.getLeaseRevoke());
    return state.lease_without_locks(lease).has_value();
  }
  // etcd's locks are keys with a lease.
  const auto found = state.range({.range = deleted_key(write).value(), .keys_only = true});
  return found.ok() && !found->items.empty() && !found->items[0].lease.is_zero();
}

}  // namespace

rpc::Task<bool> is_release(Context& api, WriteCall call, CallerPtr caller) {
  std::vector<schema::Write::Reader> candidates;
  kj::runCatchingExceptions([&] {
    const auto writes = call.getParams().getWrites();
    if (writes.size() > limits::kCallOperationsMax) return;
    std::vector<schema::Write::Reader> found;
    for (const auto write : writes) {
      if (may_release(write, *caller) && api.etcd_validator.check(write).ok())
        found.push_back(write);
    }
    // One release admits a batch of etcd's calls, which is at most what the rate allows in 10 ms.
    if (caller->origin->getEtcd() || found.size() == writes.size()) candidates = std::move(found);
  });
  if (candidates.empty()) co_return false;

  // This member may not have applied the grant yet.
  auto barrier = api.barrier.wait(api.deps.clock.now() + seconds(1));
  static_cast<void>(co_await std::move(barrier));
  bool releases = false;
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  auto searching = api.scheduler.estimate(caller->author, deadline, [&] {
    kj::runCatchingExceptions([&] { releases = finds_hold(api.deps.state, candidates.back()); });
    candidates.pop_back();
    return Scheduler::Slice{.done = releases || candidates.empty(), .records = 1};
  });
  static_cast<void>(co_await std::move(searching));
  co_return releases;
}

}  // namespace coord::service
