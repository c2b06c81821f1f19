// A leader that is partitioned away together with some clients: the results that they get, and how
// soon the cluster recovers. COORD_PARTITION_SECONDS sets the partition's length (default: 3).
#include <coord/client.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "tests/support/cluster.h"
#include "tests/support/proxy.h"

namespace coord::test {
namespace {

using Clock = std::chrono::steady_clock;
constexpr Milliseconds kRecoveryTimeMax{3000};

std::chrono::seconds partition_time() {
  const char* wanted = ::getenv("COORD_PARTITION_SECONDS");
  return std::chrono::seconds(wanted != nullptr ? std::atoi(wanted) : 3);
}

class Partition : public testing::Test {
 protected:
  Partition()
      // Advertise a dead address, so that clients stay on their configured endpoints.
      : cluster_({.members = 3, .extra_flags = {"--advertise-client", "127.0.0.1:1"}}),
        network_({cluster_.peer_port(0), cluster_.peer_port(1), cluster_.peer_port(2)},
                 [this](int member) { return cluster_.process(member).pid(); }) {
    for (int member = 0; member < 3; ++member) {
      cluster_.advertise_peer(member, network_.address(member));
    }
    cluster_.start_all();
    cluster_.wait_until_serving();
  }

  Client client_of(std::vector<int> members) {
    std::vector<std::string> endpoints;
    for (const int member : members) endpoints.push_back(cluster_.endpoint(member));
    return Client({.endpoints = std::move(endpoints), .timeout = milliseconds(1000)});
  }

  // The leader, if all three members agree on one.
  std::optional<int> leader_of_all(Client& client) {
    std::optional<MemberId> leader;
    for (int member = 0; member < 3; ++member) {
      const auto status = client.status(cluster_.endpoint(member), milliseconds(300));
      if (!status || status->leader.is_zero()) return std::nullopt;
      if (leader && *leader != status->leader) return std::nullopt;
      leader = status->leader;
    }
    return static_cast<int>(leader->value()) - 1;
  }

  Cluster cluster_;
  Proxy network_;
};

TEST_F(Partition, IsolatedLeader_ServesNoStaleReadAndReportsNoWrongOutcome) {
  Client everywhere = client_of({0, 1, 2});
  std::optional<int> found;
  ASSERT_TRUE(eventually([&] { return (found = leader_of_all(everywhere)).has_value(); }));
  const int leader = *found;
  const int follower = (leader + 1) % 3;
  const int other = (leader + 2) % 3;
  Client inside = client_of({leader});
  Client outside = client_of({follower, other});
  ASSERT_TRUE(inside.put("x", "0").ok());
  ASSERT_TRUE(outside.put("y", "0").ok());

  network_.isolate({leader});
  const auto isolated = Clock::now();
  std::map<std::string, Outcome> written;  // by those inside
  std::uint64_t newest = 0;                // acknowledged outside
  std::atomic<bool> over{false};
  std::thread writer([&] {
    Client mine = client_of({leader});
    for (int i = 0; !over; ++i) {
      const std::string key = "inside/" + std::to_string(i);
      const auto put = mine.put(key, "x", {.timeout = milliseconds(300)});
      written[key] = put.ok() ? Outcome::kApplied : put.error().outcome;
    }
  });
  bool elected_outside = false;
  while (Clock::now() - isolated < partition_time()) {
    const auto put = outside.put("x", std::to_string(newest + 1), {.timeout = milliseconds(1000)});
    if (put.ok()) {
      ++newest;
      elected_outside = true;
    }
    const auto get = inside.get("x", {.timeout = milliseconds(100)});
    if (get.ok() && newest > 0) {
      ADD_FAILURE() << "the isolated leader answered a linearizable read with "
                    << get->record->value << " when " << newest << " had been acknowledged";
    }
  }
  over = true;
  writer.join();
  EXPECT_TRUE(elected_outside);

  network_.heal();
  const auto healed = Clock::now();
  // Recovered: all members follow one leader, and the isolated clients can write again.
  EXPECT_TRUE(eventually([&] {
    return leader_of_all(everywhere).has_value() &&
           inside.put("z", "1", {.timeout = milliseconds(500)}).ok();
  }));
  const auto recovery = std::chrono::duration_cast<Milliseconds>(Clock::now() - healed);
  std::printf(
      "recovered %lld ms after a partition of %lld s; %llu writes outside, %zu tried inside\n",
      static_cast<long long>(recovery.count()), static_cast<long long>(partition_time().count()),
      static_cast<unsigned long long>(newest), written.size());
  EXPECT_LT(recovery, kRecoveryTimeMax);

  const auto x = outside.get("x");
  ASSERT_TRUE(x.ok() && x->found());
  EXPECT_GE(std::stoull(x->record->value), newest);
  for (const auto& [key, outcome] : written) {
    const auto there = outside.get(key);
    ASSERT_TRUE(there.ok()) << there.error().message;
    if (outcome != Outcome::kUnknown) {
      EXPECT_EQ(there->found(), outcome == Outcome::kApplied) << key;
    }
  }
  EXPECT_FALSE(written.empty());
}

// Watchers that can reach all members must see the majority's writes, even if they were connected
// to the isolated member or connect to it during the partition.
class PartitionWatched : public Partition, public testing::WithParamInterface<bool> {};

TEST_P(PartitionWatched, EveryWatcherGetsEachEventOnce_WithinFiveSeconds) {
  Client everywhere = client_of({0, 1, 2});
  std::optional<int> found;
  ASSERT_TRUE(eventually([&] { return (found = leader_of_all(everywhere)).has_value(); }));
  const int isolated = GetParam() ? *found : (*found + 1) % 3;
  Client outside = client_of({(isolated + 1) % 3, (isolated + 2) % 3});
  ASSERT_TRUE(outside.put("config", "0").ok());

  // Consecutive watches of a client go to different members.
  std::vector<Watcher> watchers;
  for (int i = 0; i < 3; ++i) watchers.push_back(everywhere.watch(KeyRange::key("config")));
  const auto next_value = [](Watcher& watcher, Milliseconds timeout) -> std::string {
    const auto until = Clock::now() + timeout;
    while (Clock::now() < until) {
      const auto update = watcher.next(milliseconds(100));
      if (!update.ok() && update.error().code != ErrorCode::kDeadlineExceeded) {
        return update.error().message;
      }
      if (!update.ok() || update->kind != WatchUpdate::Kind::kEvents) continue;
      return update->events.size() == 1 ? update->events[0].current.value : "several";
    }
    return "nothing";
  };
  // Wait until all watches have started.
  ASSERT_TRUE(eventually([&] {
    std::uint64_t watches = 0;
    for (int member = 0; member < 3; ++member) {
      const auto status = everywhere.status(cluster_.endpoint(member), milliseconds(300));
      if (status.ok()) watches += status->watches;
    }
    return watches == 3;
  }));
  ASSERT_TRUE(outside.put("config", "1").ok());
  for (Watcher& watcher : watchers) EXPECT_EQ(next_value(watcher, Milliseconds(5000)), "1");

  network_.isolate({isolated});
  for (int i = 2; i < 5; ++i) {
    const std::string value = std::to_string(i);
    ASSERT_TRUE(eventually(
        [&] { return outside.put("config", value, {.timeout = milliseconds(2000)}).ok(); }));
    const auto put = Clock::now();
    for (Watcher& watcher : watchers) EXPECT_EQ(next_value(watcher, Milliseconds(5000)), value);
    const auto took = std::chrono::duration_cast<Milliseconds>(Clock::now() - put);
    std::printf("event %d after %lld ms\n", i, static_cast<long long>(took.count()));
    EXPECT_LT(took, Milliseconds(5000));
    // A new watch must list the current value, on any member.
    watchers.push_back(everywhere.watch(KeyRange::key("config"), {.list = true}));
    bool listed = false;
    while (!listed) {
      const auto update = watchers.back().next(milliseconds(5000));
      ASSERT_TRUE(update.ok()) << update.error().message;
      for (const KeyValue& item : update->listed) EXPECT_EQ(item.value, value);
      listed = update->kind == WatchUpdate::Kind::kListEnd;
    }
  }
  network_.heal();
  ASSERT_TRUE(eventually([&] { return outside.put("config", "healed").ok(); }));
  for (Watcher& watcher : watchers) EXPECT_EQ(next_value(watcher, Milliseconds(5000)), "healed");
}

INSTANTIATE_TEST_SUITE_P(Partition, PartitionWatched, testing::Values(false, true),
                         [](const auto& isolated) {
                           return isolated.param ? "Leader" : "Follower";
                         });

}  // namespace
}  // namespace coord::test
