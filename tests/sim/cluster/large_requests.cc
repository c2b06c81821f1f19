// Requests too large for one turn of a member's event loop. member.cc checks the work per turn.
#include <kj/vector.h>

#include "service/state/limits.h"
#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

namespace {

constexpr std::size_t kLargeKeys = limits::kWriteKeysMax + 500;
constexpr std::size_t kKeysPerTxn = 100;
constexpr std::size_t kBusyKeyChanges = 8000;
constexpr std::size_t kPutsAtOnce = 1000;
constexpr std::size_t kQueueLength = 250;

// Returns false if some keys may be missing or still in flight.
rpc::Task<bool> fill_prefix(ClientHost& host) {
  for (std::size_t next = 0; next < kLargeKeys && !host.stopped();) {
    Txn txn;
    for (std::size_t i = 0; i < kKeysPerTxn; ++i)
      txn.then(txn::put(fmt::format("large/{}", next++), ""));
    const auto written = co_await answer<Result<TxnResult>>(
        [&](auto handler) { host.client().async_txn(std::move(txn), {}, std::move(handler)); });
    if (!written.ok()) co_return false;
  }
  co_return !host.stopped();
}

rpc::Task<void> list_prefix(ClientHost& host) {
  const Revision seen = host.checker().seen();
  const auto all = co_await answer<Result<RangeResult>>([&](auto handler) {
    host.client().async_range(KeyRange::prefix("large/"), {}, std::move(handler));
  });
  if (all.ok()) host.checker().read_range("large/", seen, all->revision, all->items);
}

// The delete races with a list, and is watched both live and from the history.
rpc::Task<void> delete_prefix(ClientHost& host) {
  const bool filled = co_await fill_prefix(host);
  if (!filled) co_return;
  const Revision before = host.truth().newest();
  host.begin(watch_after(host, "large/", before));
  host.begin(list_prefix(host));
  const auto result = co_await answer<Result<DeleteResult>>([&](auto handler) {
    host.client().async_del_range(KeyRange::prefix("large/"), {}, std::move(handler));
  });
  if (!result.ok()) co_return;
  const std::size_t left = host.truth().range("large/", result->revision).size();
  if (result->deleted != kLargeKeys || left != 0) {
    host.simulation().fail("a delete of {} keys reports {} and leaves {}", kLargeKeys,
                           result->deleted, left);
  }
  host.simulation().reached(Situation::kClusterLargeDelete);
  host.begin(watch_after(host, "large/", before));
}

rpc::Task<void> read_far_back(ClientHost& host) {
  GetOptions options;
  for (std::size_t made = 0; made <= kBusyKeyChanges && !host.stopped(); made += kPutsAtOnce) {
    kj::Vector<kj::Promise<void>> puts;
    for (std::size_t i = 0; i < kPutsAtOnce; ++i) {
      auto putting = answer<Result<PutResult>>(
          [&](auto handler) { host.client().async_put("busy", "", {}, std::move(handler)); });
      puts.add(putting.ignoreResult());
    }
    co_await kj::joinPromises(puts.releaseAsArray());
    if (made == 0) options.revision = host.truth().newest();
  }
  const auto result = co_await answer<Result<GetResult>>(
      [&](auto handler) { host.client().async_get("busy", options, std::move(handler)); });
  if (!result.ok() || options.revision.is_zero()) co_return;
  host.checker().read_past("busy", options.revision, result->record);
  host.simulation().reached(Situation::kClusterDeepRead);
}

rpc::Task<void> pass_through_queue(ClientHost& host, std::shared_ptr<std::size_t> served) {
  LockOptions options;
  options.wait = seconds(10);
  auto lock = co_await answer<Result<Lock>>([&](auto handler) {
    host.client().async_lock("crowded", std::move(options), std::move(handler));
  });
  if (!lock.ok()) co_return;
  (void)co_await answer<Status>([&](auto handler) { lock->async_release(std::move(handler)); });
  if (++*served == kQueueLength) host.simulation().reached(Situation::kClusterLongQueue);
}

}  // namespace

rpc::Task<void> use_large_requests(ClientHost& host) {
  const bool running = co_await host.think(seconds(3));
  if (!running || !host.may_begin()) co_return;
  const std::uint64_t what = host.simulation().plan.seed % 3;
  if (what == 0) {
    host.begin(delete_prefix(host));
  } else if (what == 1) {
    host.begin(read_far_back(host));
  } else {
    const auto served = std::make_shared<std::size_t>(0);
    for (std::size_t i = 0; i < kQueueLength; ++i) host.begin(pass_through_queue(host, served));
  }
}

}  // namespace coord::sim::cluster
