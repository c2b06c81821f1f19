#include "service/api/writes/releases.h"

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "schema/model.h"
#include "service/api/codec.h"
#include "service/state/groups/groups.h"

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
  const auto holds = [&](const LockName& name, std::uint64_t lease, std::uint64_t token) {
    const LockStanding standing = state.lock_standing(name, LeaseId(lease));
    const auto* granted = std::get_if<Granted>(&standing);
    return granted != nullptr && (token == 0 || granted->token == LockToken(token));
  };
  if (write.isLockRelease()) {
    const auto release = write.getLockRelease();
    return holds(decode(release.getLock()), release.getLease(), release.getToken());
  }
  if (write.isLockCancel()) {
    // A waiter that gives up learns only from its cancel that it must release a grant.
    const auto cancel = write.getLockCancel();
    return !std::holds_alternative<NotQueued>(
        state.lock_standing(decode(cancel.getLock()), LeaseId(cancel.getLease())));
  }
  if (write.isJob()) {
    const LockName name{.election = false, .name = std::string(view(write.getJob().getName()))};
    return holds(name, write.getJob().getLease(), 0);
  }
  if (write.isGroup()) {
    const GroupRecord* group = state.groups().find(view(write.getGroup().getName()));
    return group != nullptr && group->workers.contains(LeaseId(write.getGroup().getLease()));
  }
  if (write.isLeaseRevoke())
    return state.lease_without_locks(LeaseId(write.getLeaseRevoke())).has_value();
  // etcd's locks are keys with a lease.
  const auto found = state.range({.range = deleted_key(write).value(), .keys_only = true});
  return found.ok() && !found->items.empty() && !found->items[0].lease.is_zero();
}

rpc::Task<bool> any_finds_hold(Context& api, std::vector<schema::Write::Reader> writes,
                               CallerPtr caller) {
  bool found = false;
  auto searching = api.scheduler.estimate(caller->author, api.deadline(0), [&] {
    kj::runCatchingExceptions([&] { found = finds_hold(api.deps.state, writes.back()); });
    writes.pop_back();
    return Scheduler::Slice{.done = found || writes.empty(), .records = 1};
  });
  static_cast<void>(co_await std::move(searching));
  co_return found;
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
  const bool found = co_await any_finds_hold(api, candidates, caller);
  if (found) co_return true;

  // This member may not have applied the grant yet. If it lags, only etcd's deletes are in doubt.
  auto barrier = api.barrier.wait(api.deps.clock.now() + seconds(1));
  const Status current = co_await std::move(barrier);
  if (!current.ok()) co_return !caller->origin->getEtcd();
  co_return co_await any_finds_hold(api, candidates, caller);
}

}  // namespace coord::service
