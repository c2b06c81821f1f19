#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

rpc::Task<void> write_guarded(ClientHost& host, std::string key, Guard guard) {
  Checker& checker = host.checker();
  const Revision seen = checker.seen();
  const std::string value = fmt::format("{} {}", guard.token, checker.unique_value());
  PutOptions options;
  options.guard = guard;
  const auto result = co_await answer<Result<PutResult>>([&](auto handler) {
    host.client().async_put(key, value, std::move(options), std::move(handler));
  });
  if (!result.ok()) {
    if (result.error().code == ErrorCode::kStaleToken) {
      host.simulation().reached(Situation::kClusterFenced);
    }
    checker.wrote(value, seen, result.error());
  } else {
    checker.wrote(value, seen, result->revision);
  }
}

namespace {

constexpr Duration kHold = milliseconds(150);

template <class Hold>
rpc::Task<void> use_hold(ClientHost& host, std::string name, Hold hold) {
  const LeaseId session = hold.session().id();
  host.holder_checker().granted(name, session);
  const HolderChecker::Belief belief(host.holder_checker(), name, session,
                                     [&] { return hold.held(); });
  while (hold.held()) {
    co_await write_guarded(host, "guarded/" + name, hold.guard());
    if (!co_await host.think(kHold) || host.rng().chance(1, 3)) break;
  }
  if (!hold.held()) host.simulation().reached(Situation::kClusterHoldLost);
  // A delayed write can arrive after the release.
  const Guard guard = hold.guard();
  const bool late = host.rng().chance(1, 4);
  (void)co_await answer<Status>([&](auto handler) {
    if constexpr (std::is_same_v<Hold, Lock>) {
      hold.async_release(std::move(handler));
    } else {
      hold.async_resign(std::move(handler));
    }
  });
  // The guard of a released lock must reject writes, not become unconditional.
  const Guard guards[] = {guard, hold.guard()};
  if (late) {
    co_await write_guarded(host, "guarded/" + name, guards[host.rng().below(2)]);
  }
}

// Breaks the lock as an operator would. In a run without faults, the holder must notice soon.
rpc::Task<void> break_lock(ClientHost& host, Lock lock) {
  (void)co_await host.think(kHold);
  const Guard guard = lock.guard();
  const Status broken = co_await answer<Status>([&](auto handler) {
    host.client().async_lock_break(guard.lock, guard.token, std::move(handler));
  });
  if (!broken.ok()) co_return;
  co_await host.timer().afterDelay(1 * kj::SECONDS);
  if (!lock.held()) {
    host.simulation().reached(Situation::kClusterBreakNoticed);
  } else if (host.simulation().troubles == 0) {
    host.simulation().fail("client {} did not notice within 1 s that its lock was broken",
                           host.host());
  }
  co_await write_guarded(host, "guarded/" + guard.lock.name, guard);
}

rpc::Task<void> lock_once(ClientHost& host, std::string name) {
  LockOptions options;
  options.wait = milliseconds(host.rng().below(3000));
  auto lock = co_await answer<Result<Lock>>([&](auto handler) {
    host.client().async_lock(name, std::move(options), std::move(handler));
  });
  if (!lock.ok()) co_return;
  host.simulation().reached(Situation::kClusterLocked);
  const bool broken = host.rng().chance(1, 5);
  auto using_it =
      broken ? break_lock(host, std::move(*lock)) : use_hold(host, name, std::move(*lock));
  co_await std::move(using_it);
}

rpc::Task<void> lead_once(ClientHost& host, std::string election) {
  CampaignOptions options;
  options.wait = milliseconds(host.rng().below(3000));
  auto leadership = co_await answer<Result<Leadership>>([&](auto handler) {
    host.client().async_campaign(election, fmt::format("c{}", host.host()), std::move(options),
                                 std::move(handler));
  });
  if (!leadership.ok()) co_return;
  host.simulation().reached(Situation::kClusterElected);
  co_await use_hold(host, "elected " + election, std::move(*leadership));
}

// A key that lives as long as its session.
rpc::Task<void> attach_once(ClientHost& host) {
  SessionOptions options;
  options.ttl = milliseconds(1000 + host.rng().below(2000));
  const auto session = co_await answer<Result<Session>>([&](auto handler) {
    host.client().async_open_session(std::move(options), std::move(handler));
  });
  if (!session.ok()) co_return;
  const HolderChecker::Belief belief(host.holder_checker(), "", session->id(),
                                     [&] { return session->alive(); });
  Checker& checker = host.checker();
  const Revision seen = checker.seen();
  const std::string value = checker.unique_value();
  PutOptions put;
  put.lease = session->id();
  const auto result = co_await answer<Result<PutResult>>([&](auto handler) {
    host.client().async_put(HolderChecker::attached_key(session->id()), value, std::move(put),
                            std::move(handler));
  });
  checker.wrote(value, seen, result.ok() ? Result<Revision>(result->revision) : result.error());
  (void)co_await host.think(seconds(2));
}

}  // namespace

rpc::Task<void> use_holds(ClientHost& host) {
  while (true) {
    if (!co_await host.think(milliseconds(100))) break;
    const std::uint64_t what = host.rng().below(3);
    const std::string name = fmt::format("{}", host.rng().below(2));
    if (!host.may_begin()) continue;
    auto doing = what == 0   ? lock_once(host, name)
                 : what == 1 ? lead_once(host, name)
                             : attach_once(host);
    co_await std::move(doing);
  }
}

}  // namespace coord::sim::cluster
