#include "jepsen/client/worker.h"

#include <fmt/format.h>

#include <map>

namespace coord::jepsen {

void registers(Worker& worker) {
  // A value that this worker saw last: compare-and-swap often succeeds then.
  std::map<std::string, std::optional<std::string>> seen;
  while (worker.time_left()) {
    const std::string key = fmt::format("r/{}", worker.random(6));
    const auto roll = worker.random(100);
    if (roll < 35) {
      if (const auto got = worker.get(key)) {
        seen[key] = got->found() ? std::optional(got->value()) : std::nullopt;
      }
    } else if (roll < 60) {
      const std::string value = worker.unique();
      if (worker.put(key, value)) seen[key] = value;
    } else if (roll < 92) {
      const std::string value = worker.unique();
      if (const auto swapped = worker.cas(key, seen[key], value)) {
        if (swapped->succeeded) {
          seen[key] = value;
        } else {
          seen[key] = swapped->current ? std::optional(swapped->current->value) : std::nullopt;
        }
      }
    } else if (worker.del(key)) {
      seen[key] = std::nullopt;
    }
    worker.rest();
  }
}

namespace {

constexpr int kBuckets = 100;

}  // namespace

void set(Worker& worker) {
  for (std::uint64_t round = 1; worker.time_left(); ++round) {
    const std::string bucket = fmt::format("s/{}/", worker.random(kBuckets));
    if (round % 10 == 0) {
      worker.list(bucket);
    } else {
      const std::string element = worker.unique();
      worker.put(bucket + element, element);
    }
    worker.rest();
  }
}

void read_set(Worker& worker) {
  for (int bucket = 0; bucket < kBuckets; ++bucket) {
    worker.read_at_the_end(fmt::format("s/{}/", bucket));
  }
}

namespace {

constexpr std::uint64_t kAccounts = 8;

// "BALANCE TAG": the tag makes each value unique, which identifies its writer.
std::uint64_t balance(const std::string& value) {
  return std::stoull(value);
}

}  // namespace

void bank(Worker& worker) {
  for (std::uint64_t account = 0; account < kAccounts; ++account) {
    const std::string key = fmt::format("b/{}", account);
    while (worker.time_left() && !worker.cas(key, std::nullopt, "100 " + worker.unique())) {
      worker.rest();
    }
  }
  while (worker.time_left()) {
    const auto accounts = worker.list("b/");
    if (accounts && accounts->items.size() > 1) {
      const auto& items = accounts->items;
      const std::size_t from = worker.random(items.size());
      const std::size_t to = (from + 1 + worker.random(items.size() - 1)) % items.size();
      const std::uint64_t amount = worker.random(5) + 1;
      if (balance(items[from].value) >= amount) {
        worker.change({items[from].key, items[from].value,
                       fmt::format("{} {}", balance(items[from].value) - amount, worker.unique())},
                      {items[to].key, items[to].value,
                       fmt::format("{} {}", balance(items[to].value) + amount, worker.unique())});
      }
    }
    worker.rest();
  }
}

void exactly_once(Worker& worker) {
  while (worker.time_left()) {
    const std::string key = fmt::format("n/{}", worker.random(3));
    if (worker.random(10) == 0) {
      worker.get(key);
    } else {
      worker.increment(key);
    }
    worker.rest();
  }
}

void watched_writes(Worker& worker) {
  while (worker.time_left()) {
    const std::string key = fmt::format("w/{}", worker.random(10));
    if (worker.random(5) == 0) {
      worker.del(key);
    } else {
      worker.put(key, worker.unique());
    }
    worker.rest();
  }
}

namespace {

Json event_as_json(const WatchEvent& event) {
  Json json;
  json.text("key", event.current.key).number("revision", event.current.mod_revision.value());
  return event.deleted ? json.nothing("value") : json.text("value", event.current.value);
}

void record(History& history, std::uint64_t id, const WatchUpdate& update) {
  std::vector<Json> events;
  events.reserve(update.events.size());
  for (const WatchEvent& event : update.events) events.push_back(event_as_json(event));
  history.observe(id, update.kind == WatchUpdate::Kind::kProgress ? "progress" : "events",
                  Json()
                      .number("revision", update.revision.value())
                      .flag("partial", update.partial)
                      .list("events", events));
}

}  // namespace

void watch(Worker& worker) {
  History& history = worker.history();
  const auto id = history.begin("watch", Json().text("prefix", "w/").number("from", 1));
  auto watcher = worker.client().watch(KeyRange::prefix("w/"),
                                       {.from = Revision(1), .progress = milliseconds(500)});
  // After the load has stopped, the watch must reach the revision of a linearizable read.
  constexpr std::uint64_t kCatchUpNs = 30'000'000'000;
  Revision reached;
  std::optional<Revision> last;
  std::uint64_t give_up_at = 0;
  while (!last || (reached < *last && now_ns() < give_up_at)) {
    if (!last && !worker.time_left()) {
      if (const auto got = worker.get("w/0")) {
        last = got->revision;
        give_up_at = now_ns() + kCatchUpNs;
        continue;
      }
    }
    const auto update = watcher.next(milliseconds(200));
    if (update) {
      record(history, id, *update);
      if (!update->partial) reached = update->revision;
    } else if (update.error().code != ErrorCode::kDeadlineExceeded) {
      history.fail(id, update.error());
      return;
    }
  }
  history.succeed(id, Json().number("revision", reached.value()).number("wanted", last->value()));
}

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

Status give_up(Lock& held) {
  return held.release();
}
Status give_up(Leadership& held) {
  return held.resign();
}

template <class Held>
void end_hold(History& history, const std::string& name, Held& held, std::uint64_t held_until) {
  const auto release = history.begin("release", Json()
                                                    .text("name", name)
                                                    .number("token", held.token().value())
                                                    .number("held_until", held_until));
  const Status ended = give_up(held);
  ended ? history.succeed(release, {}) : history.fail(release, ended.error());
}

// Records the outcome of the request `id`. If it was granted, works under the hold and ends it.
template <class Held>
void use_hold(Worker& worker, std::uint64_t id, const std::string& name, Result<Held>& held) {
  History& history = worker.history();
  if (!held) return history.fail(id, held.error());
  history.succeed(id, Json().number("token", held->token().value()));
  const Guard guard = held->guard();
  end_hold(history, name, *held, work_while_held(worker, *held, name));
  write_too_late(worker, guard, name);
}

}  // namespace

void lock(Worker& worker) {
  History& history = worker.history();
  while (worker.time_left()) {
    const std::string name = fmt::format("l/{}", worker.random(2));
    const auto id = history.begin("lock", Json().text("name", name));
    auto held = worker.client().lock(name, {.wait = milliseconds(4'000)});
    use_hold(worker, id, name, held);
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
    use_hold(worker, id, name, held);
    worker.rest();
  }
}

namespace {

// An observer that finds no member in time returns the error of its last attempt.
bool is_caused_by_faults(ErrorCode code) {
  return code == ErrorCode::kDeadlineExceeded || code == ErrorCode::kNoQuorum ||
         code == ErrorCode::kUnreachable || code == ErrorCode::kConnectionLost ||
         code == ErrorCode::kShuttingDown || code == ErrorCode::kNotLeader;
}

}  // namespace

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
    } else if (!is_caused_by_faults(leader.error().code)) {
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
