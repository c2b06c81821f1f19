#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

namespace {

// The events that a watch must deliver next, according to the Truth.
class Expected {
 public:
  Expected(ClientHost& host, std::string prefix)
      : simulation_(host.simulation()), truth_(host.truth()), prefix_(std::move(prefix)) {}

  // Expects all changes after that revision.
  void begin(Revision after) {
    revision_ = after + 1;
    next_ = 0;
  }
  void event(const WatchEvent& event) {
    const Truth::Change* wanted = next();
    if (wanted != nullptr && wanted->key == event.current.key &&
        event.current.mod_revision == revision_ && wanted->deleted == event.deleted &&
        (event.deleted || wanted->value == event.current.value)) {
      ++next_;
      return;
    }
    simulation_.fail("a watch of '{}' delivered '{}' at revision {}, expected {}", prefix_,
                     event.current.key, event.current.mod_revision, describe(wanted));
  }
  // The watch claims to have delivered everything up to that revision.
  void reached(Revision revision) {
    const Truth::Change* left = next();
    if (left != nullptr && revision_ <= revision) {
      simulation_.fail("a watch of '{}' reported progress to revision {}, but skipped {}", prefix_,
                       revision, describe(left));
    }
    if (revision > truth_.newest()) {
      simulation_.fail("a watch of '{}' reported progress to revision {}, but the newest is {}",
                       prefix_, revision, truth_.newest());
    }
    if (revision >= revision_) begin(revision);
  }
  // The oldest revision with undelivered events.
  std::optional<Revision> undelivered() {
    return next() != nullptr ? std::optional(revision_) : std::nullopt;
  }

 private:
  const Truth::Change* next() {
    const auto& all = truth_.changes();
    for (auto at = all.lower_bound(revision_); at != all.end(); ++at) {
      if (at->first != revision_) {
        revision_ = at->first;
        next_ = 0;
      }
      for (; next_ < at->second.size(); ++next_) {
        if (at->second[next_].key.starts_with(prefix_)) return &at->second[next_];
      }
    }
    return nullptr;
  }
  std::string describe(const Truth::Change* change) const {
    if (change == nullptr) return "nothing";
    return fmt::format("'{}' at revision {}", change->key, revision_);
  }

  Simulation& simulation_;
  const Truth& truth_;
  const std::string prefix_;
  Revision revision_;
  std::size_t next_ = 0;  // index into the changes of revision_
};

bool same_list(const std::vector<KeyValue>& listed, const std::vector<Truth::Change>& all) {
  return std::equal(listed.begin(), listed.end(), all.begin(), all.end(),
                    [](const KeyValue& item, const Truth::Change& change) {
                      return item.key == change.key && item.value == change.value;
                    });
}

// Follows one watch until it fails or is cancelled.
rpc::Task<void> follow(ClientHost& host, std::string prefix, Revision seen, bool with_list) {
  Expected expected(host, prefix);
  WatchOptions options;
  options.list = with_list;
  if (!with_list) options.from = seen + 1;
  expected.begin(seen);
  auto watcher = host.client().watch(KeyRange::prefix(prefix), options);
  const auto undelivered =
      std::make_shared<ClientHost::Undelivered>([&] { return expected.undelivered(); });
  host.add_watch(undelivered);
  std::vector<KeyValue> listed;
  while (true) {
    auto answering =
        answer<Result<WatchUpdate>>([&](auto handler) { watcher.async_next(std::move(handler)); });
    const auto update = co_await kj::mv(answering);
    if (!update.ok()) {
      const ErrorCode code = update.error().code;
      if (code == ErrorCode::kCompacted) {
        host.simulation().reached(Situation::kClusterWatchCompacted);
      } else if (code != ErrorCode::kCancelled) {
        host.simulation().fail("a watch failed: {}", update.error().message);
      }
      co_return;
    }
    switch (update->kind) {
      case WatchUpdate::Kind::kListBegin:
        listed.clear();
        break;
      case WatchUpdate::Kind::kListed:
        listed.insert(listed.end(), update->listed.begin(), update->listed.end());
        break;
      case WatchUpdate::Kind::kListEnd:
        if (!same_list(listed, host.truth().range(prefix, update->revision))) {
          host.simulation().fail(
              "a watch listed {} keys for '{}' at revision {}, and the list is wrong",
              listed.size(), prefix, update->revision);
        }
        if (update->revision < seen) {
          host.simulation().fail("a watch listed '{}' at revision {}, but {} had been seen", prefix,
                                 update->revision, seen);
        }
        host.simulation().reached(Situation::kClusterListed);
        expected.begin(update->revision);
        break;
      case WatchUpdate::Kind::kEvents:
        for (const WatchEvent& event : update->events) expected.event(event);
        if (update->partial) {
          host.simulation().reached(Situation::kClusterPartialEvents);
        } else {
          expected.reached(update->revision);
        }
        host.simulation().reached(Situation::kClusterWatched);
        break;
      case WatchUpdate::Kind::kProgress:
        expected.reached(update->revision);
        host.simulation().reached(Situation::kClusterProgress);
        break;
    }
  }
}

}  // namespace

rpc::Task<void> watch_after(ClientHost& host, std::string prefix, Revision after) {
  return follow(host, std::move(prefix), after, /*with_list=*/false);
}

rpc::Task<void> use_watches(ClientHost& host, std::string prefix) {
  while (!host.stopped()) {
    const bool with_list = host.rng().chance(1, 2);
    auto following = follow(host, prefix, host.checker().seen(), with_list);
    co_await std::move(following);
    auto thinking = host.think(milliseconds(100));
    (void)co_await std::move(thinking);
  }
}

}  // namespace coord::sim::cluster
