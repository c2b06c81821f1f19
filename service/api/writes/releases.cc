#include "service/api/writes/releases.h"

#include <optional>
#include <vector>

#include "schema/model.h"
#include "service/api/writes/traits.h"

namespace coord::service {

namespace {

bool ends_hold(schema::Write::Reader write) {
  if (write.isGroup()) return write.getGroup().isRelease() || write.getGroup().isLeave();
  if (write.isJob()) return write.getJob().isFinish();
  return write.isLockRelease() || write.isLockCancel() || write.isLeaseRevoke();
}

// Of a delete of one key, which may have conditions.
std::optional<KeyRange> deleted_key(schema::Write::Reader write) {
  const bool is_conditional = write.isTxn() && traits_of(write).space != WriteTraits::kAdds &&
                              write.getTxn().getThen().size() == 1 &&
                              write.getTxn().getThen()[0].isDelete();
  if (!is_conditional && !write.isDelete()) return std::nullopt;
  const auto removal = is_conditional ? write.getTxn().getThen()[0].getDelete() : write.getDelete();
  if (!removal.getRange().isSingle()) return std::nullopt;
  return decode(removal.getRange());
}

}  // namespace

rpc::Task<bool> is_release(Context& api, WriteCall call, CallerPtr caller) {
  bool releases = false;
  std::vector<KeyRange> keys;
  kj::runCatchingExceptions([&] {
    const auto writes = call.getParams().getWrites();
    if (writes.size() == 0 || writes.size() > limits::kCallOperationsMax) return;
    bool all = true;
    for (const auto write : writes) {
      all = all && ends_hold(write);
      if (!caller->origin->getEtcd()) continue;
      if (const auto key = deleted_key(write)) keys.push_back(*key);
    }
    releases = all;
  });
  if (keys.empty()) co_return releases;

  // etcd's locks are keys with a lease, and this member may not have applied the key yet. One such
  // key admits its whole batch, which is at most what the rate allows in 10 ms.
  auto barrier = api.barrier.wait(api.deps.clock.now() + seconds(1));
  static_cast<void>(co_await std::move(barrier));
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  auto searching = api.scheduler.estimate(caller->author, deadline, [&] {
    const auto found = api.deps.state.range({.range = keys.back(), .keys_only = true});
    keys.pop_back();
    releases = found.ok() && !found->items.empty() && !found->items[0].lease.is_zero();
    return Scheduler::Slice{.done = releases || keys.empty(), .records = 1};
  });
  static_cast<void>(co_await std::move(searching));
  co_return releases;
}

}  // namespace coord::service
