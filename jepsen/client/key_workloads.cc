#include <fmt/format.h>

#include <map>

#include "jepsen/client/workloads.h"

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
    worker.cas(fmt::format("b/{}", account), std::nullopt, "100 " + worker.unique());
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

}  // namespace coord::jepsen
