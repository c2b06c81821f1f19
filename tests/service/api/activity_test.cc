// Maintenance.activity, in virtual time.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstring>

#include "service/api/activity/client_activity.h"
#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

auto ask_activity(TestCluster& cluster, TestClient& client,
                  schema::ActivityQuery::Subject subject) {
  auto request = client.services().getMaintenance().activityRequest();
  request.initQuery().setSubject(subject);
  return cluster.wait(request.send());
}
constexpr auto kTopSubject = schema::ActivityQuery::Subject::TOP;

TEST(Activity, HotKey_IsFoundAndEstimated_AmongManyLongKeysAndHosts_AndIsForgotten) {
  TestCluster cluster(1);
  TestClient client(cluster, cluster.leader());
  ASSERT_EQ(client.log_in(), "ok");
  ClientActivity& activity = *cluster.leader().api().activity;
  capnp::MallocMessageBuilder message;
  auto read = message.initRoot<schema::Read>();
  auto key = read.initRange().initBegin(8192);
  for (std::uint32_t i = 0; i < 200'000; ++i) {
    const std::uint32_t number = i % 10 == 0 ? 0 : i;
    std::memcpy(&key[8188], &number, sizeof(number));
    const ClientPeer peer{.address = fmt::format("host{}:{}", number, i % 60'000)};
    Caller caller{.address = peer.address, .link = activity.make_link(peer)};
    activity.count_read(std::make_shared<Caller>(std::move(caller)), read, 10);
  }
  const double seconds_counted = 1 / per_second(activity.now(), activity.started());
  const auto top = ask_activity(cluster, client, kTopSubject);
  for (const auto table : top.getTables()) {
    EXPECT_NEAR(table[0].getRates().getReads() * seconds_counted, 20'000, 3'000);
    EXPECT_LT(table[1].getRates().getReads() * seconds_counted, 1'000);
  }
  EXPECT_EQ(view(top.getTables()[2][0].getHost()), "host0");
  EXPECT_EQ(top.getTables()[2][0].getKeyBytes(), 8192u);
  cluster.run(2 * kLoadPeriod);
  EXPECT_EQ(ask_activity(cluster, client, kTopSubject).getTables()[1].size(), 0u);
}

TEST(Activity, User_SeesOnlyOwnRows_AndAForwardedWriteOnce_WithoutAQuorum) {
  SecuredCluster secured(3);
  secured.enable();
  TestCluster& cluster = secured.cluster;
  TestMember& follower = cluster.follower();
  TestClient worker = secured.connect(follower, "worker");
  const std::vector watches = {worker.watch("app/"), secured.root.watch("secret/")};
  ASSERT_EQ(secured.root.write(commands::put("secret/a", "v")), "ok");
  ASSERT_EQ(secured.root.write(commands::put("app/a", "v")), "ok");
  ASSERT_EQ(worker.write(commands::put("app/a", "v")), "ok");
  const auto all = ask_activity(cluster, secured.root, kTopSubject);
  const auto own = ask_activity(cluster, worker, kTopSubject);
  EXPECT_EQ(all.getTables()[2].size(), 3u);
  for (const auto table : own.getTables()) EXPECT_EQ(table.size(), 1u);
  EXPECT_NEAR(
      all.getTables()[1][0].getRates().getWrites() / own.getTables()[1][0].getRates().getWrites(),
      2, 0.1);
  const auto watched = ask_activity(cluster, worker, schema::ActivityQuery::Subject::WATCHES);
  ASSERT_EQ(watched.getTotal(), 1u);
  EXPECT_EQ(view(watched.getTables()[0][0].getKey()), "app/");

  cluster.isolate(follower.id());
  const auto alone = ask_activity(cluster, worker, kTopSubject);
  EXPECT_EQ(alone.getTables()[2].size(), 1u);
  EXPECT_EQ(alone.getMissing().size(), 2u);
}

TEST(Activity, Watches_AreAllCounted_AcrossSlices_AndTheBusiestIsFirst) {
  TestCluster cluster(1);
  TestClient client(cluster, cluster.leader());
  ASSERT_EQ(client.log_in(), "ok");
  std::vector<std::shared_ptr<Watched>> watches;
  for (int i = 0; i < 1100; ++i) watches.push_back(client.watch(fmt::format("{}/", i)));
  ASSERT_EQ(client.write(commands::put("1050/a", "v")), "ok");
  const auto listed = ask_activity(cluster, client, schema::ActivityQuery::Subject::WATCHES);
  EXPECT_EQ(listed.getTotal(), 1100u);
  ASSERT_EQ(listed.getTables()[0].size(), 100u);
  EXPECT_EQ(view(listed.getTables()[0][0].getKey()), "1050/");
}

}  // namespace
}  // namespace coord::service
