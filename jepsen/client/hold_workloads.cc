#include <fmt/format.h>

#include "jepsen/client/workloads.h"

namespace coord::jepsen {

namespace {

// Works for a while under a lock or a leadership, and writes to the resource that it guards.
// Returns the last time at which held() was true.
template <class Held>
std::uint64_t work_while_held(Worker& worker, const Held& held, const std::string& resource) {
  std::uint64_t held_until = 0;
  for (auto rounds = worker.random(6) + 1; rounds > 0; --rounds) {
    const std::uint64_t asked_at = now_ns();
    if (!held.held()) break;
    held_until = asked_at;
    worker.put(resource, worker.unique(), {.guard = held.guard()});
    worker.sleep(milliseconds(worker.random(40)));
  }
  return held_until;
}

// Imitates a holder that does not know that it has lost the lock.
void write_too_late(Worker& worker, const Guard& over, const std::string& resource) {
  if (worker.random(4) == 0) worker.put(resource, worker.unique(), {.guard = over});
}

}  // namespace

void lock(Worker& worker) {
  History& history = worker.history();
  while (worker.time_left()) {
    const std::string name = fmt::format("l/{}", worker.random(2));
    const auto id = history.begin("lock", Json().text("name", name));
    auto held = worker.client().lock(name, {.wait = milliseconds(4'000)});
    if (!held) {
      history.fail(id, held.error());
      worker.rest();
      continue;
    }
    history.succeed(id, Json().number("token", held->token().value()));
    const Guard guard = held->guard();
    const std::uint64_t held_until = work_while_held(worker, *held, name);
    const auto release = history.begin("release", Json()
                                                      .text("name", name)
                                                      .number("token", guard.token.value())
                                                      .number("held_until", held_until));
    const Status released = held->release();
    released ? history.succeed(release, {}) : history.fail(release, released.error());
    write_too_late(worker, guard, name);
    worker.rest();
  }
}

void election(Worker& worker) {
  History& history = worker.history();
  while (worker.time_left()) {
    const std::string name = "e/0";
    if (worker.random(3) > 0) {
      const auto id = history.begin("leader", Json().text("name", name));
      const auto leader = worker.client().leader(name);
      if (leader) {
        history.succeed(id,
                        Json().number("token", leader->token.value()).text("value", leader->value));
      } else if (leader.error().code == ErrorCode::kNoLeaderElected) {
        history.succeed(id, Json().nothing("token"));
      } else {
        history.fail(id, leader.error());
      }
      worker.rest();
      continue;
    }
    const std::string value = worker.unique();
    const auto id = history.begin("lock", Json().text("name", name).text("value", value));
    auto held = worker.client().campaign(name, value, {.wait = milliseconds(4'000)});
    if (!held) {
      history.fail(id, held.error());
      worker.rest();
      continue;
    }
    history.succeed(id, Json().number("token", held->token().value()));
    const Guard guard = held->guard();
    const std::uint64_t held_until = work_while_held(worker, *held, name);
    const auto release = history.begin("release", Json()
                                                      .text("name", name)
                                                      .number("token", guard.token.value())
                                                      .number("held_until", held_until));
    const Status resigned = held->resign();
    resigned ? history.succeed(release, {}) : history.fail(release, resigned.error());
    write_too_late(worker, guard, name);
    worker.rest();
  }
}

void observe(Worker& worker) {
  History& history = worker.history();
  const std::string name = "e/0";
  const auto id = history.begin("observe", Json().text("name", name));
  auto observer = worker.client().observe(name);
  while (worker.time_left()) {
    const auto leader = observer.next(milliseconds(500));
    if (leader && *leader) {
      history.observe(
          id, "leader",
          Json().number("token", (*leader)->token.value()).text("value", (*leader)->value));
    } else if (leader) {
      history.observe(id, "nobody", {});
    } else if (leader.error().code != ErrorCode::kDeadlineExceeded &&
               leader.error().code != ErrorCode::kNoQuorum &&
               leader.error().code != ErrorCode::kUnreachable) {
      history.fail(id, leader.error());
      return;
    }
  }
  history.succeed(id, {});
}

void lease(Worker& worker) {
  History& history = worker.history();
  constexpr milliseconds kTtl{2'000};
  while (worker.time_left()) {
    const auto grant =
        history.begin("grant", Json().number("ttl_ms", static_cast<std::uint64_t>(kTtl.count())));
    const auto granted = worker.client().lease_grant(kTtl);
    if (!granted) {
      history.fail(grant, granted.error());
      worker.rest();
      continue;
    }
    const std::uint64_t lease = granted->id.value();
    history.succeed(grant, Json().number("lease", lease));
    const std::string key = "t/" + worker.unique();
    const bool attached = worker.put(key, "alive", {.lease = granted->id}).has_value();
    for (auto renewals = worker.random(4); renewals > 0 && worker.time_left(); --renewals) {
      worker.sleep(kTtl / 3);
      const auto renew = history.begin("renew", Json().number("lease", lease));
      const auto renewed = worker.client().lease_renew(granted->id);
      if (renewed) {
        history.succeed(renew,
                        Json().number("ttl_ms", static_cast<std::uint64_t>(renewed->count())));
      } else {
        history.fail(renew, renewed.error());
        if (renewed.error().code == ErrorCode::kLeaseNotFound) break;
      }
    }
    // Renewals have stopped. Poll the key until the lease expires, even after the load has stopped.
    constexpr int kLooks = 1'200;
    for (int look = 0; attached && look < kLooks; ++look) {
      const auto got = worker.get(key);
      if (got && !got->found()) break;
      worker.sleep(milliseconds(50));
    }
  }
}

}  // namespace coord::jepsen
