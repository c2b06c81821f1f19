#include "tests/sim/cluster/client.h"
#include "tests/sim/cluster/expected_events.h"

namespace coord::sim::cluster {

namespace {

bool same_list(const std::vector<KeyValue>& listed, const std::vector<Truth::Change>& all) {
  return std::equal(listed.begin(), listed.end(), all.begin(), all.end(),
                    [](const KeyValue& item, const Truth::Change& change) {
                      return item.key == change.key && item.value == change.value;
                    });
}

// Follows one watch until it fails or is cancelled.
rpc::Task<void> follow(ClientHost& host, std::string prefix, Revision seen, bool with_list) {
  ExpectedEvents expected(host.simulation(), host.truth(), prefix);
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
    const auto update = co_await answer<Result<WatchUpdate>>(
        [&](auto handler) { watcher.async_next(std::move(handler)); });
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
    co_await follow(host, prefix, host.checker().seen(), with_list);
    (void)co_await host.think(milliseconds(100));
  }
}

}  // namespace coord::sim::cluster
