#include <fmt/format.h>
#include <gtest/gtest.h>

#include <string>

#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdMaintenance : public testing::Test {
 protected:
  ~EtcdMaintenance() noexcept override {}

  pb::StatusResponse status() {
    return client.call<pb::StatusResponse>("/etcdserverpb.Maintenance/Status", pb::Empty());
  }

  TestCluster cluster{3};
  TestMember& leader = cluster.leader();
  TestMember& follower = cluster.follower();
  TestClient client{cluster, follower};
};

TEST_F(EtcdMaintenance, Status_DescribesTheCalledMember) {
  cluster.run(milliseconds(100));
  const pb::StatusResponse response = status();
  EXPECT_EQ(response.header().member_id(), follower.id().value());
  EXPECT_EQ(response.version(), kEtcdVersion);
  EXPECT_GT(response.dbsize(), 0);
  EXPECT_EQ(response.leader(), leader.id().value());
  EXPECT_EQ(response.raftterm(), leader.node().term().value());
  EXPECT_EQ(response.raftindex(), leader.node().applied().value());
  EXPECT_EQ(response.raftappliedindex(), response.raftindex());
  EXPECT_EQ(response.errors_size(), 0);
  EXPECT_FALSE(response.islearner());
}

TEST_F(EtcdMaintenance, Status_ListsAnError_WhenThereIsNoLeader) {
  cluster.isolate(follower.id());
  cluster.run(seconds(2));
  const pb::StatusResponse response = status();
  EXPECT_EQ(response.leader(), 0u);
  ASSERT_EQ(response.errors_size(), 1);
  EXPECT_EQ(response.errors(0), "etcdserver: no leader");
}

TEST_F(EtcdMaintenance, HealthCheck_KnowsOnlyTheWholeServer_AndIgnoresTheToken) {
  constexpr auto kCheck = "/grpc.health.v1.Health/Check";
  client.token = "expired";
  EXPECT_EQ(client.call<pb::HealthResponse>(kCheck, pb::Empty()).status(),
            pb::HealthResponse::SERVING);
  EXPECT_EQ(client.error_of(kCheck, parse<pb::HealthRequest>("service: 'x'")), "unknown service");
}

TEST_F(EtcdMaintenance, HealthWatch_ReportsOnce_AndStaysOpen) {
  for (const std::string service : {"", "x"}) {
    const auto stream = client.open("/grpc.health.v1.Health/Watch");
    stream->write(parse<pb::HealthRequest>(fmt::format("service: '{}'", service)));
    stream->half_close();
    EXPECT_EQ(stream->read<pb::HealthResponse>().value().status(),
              service.empty() ? pb::HealthResponse::SERVING : pb::HealthResponse::SERVICE_UNKNOWN);
    EXPECT_FALSE(stream->read<pb::HealthResponse>(milliseconds(100)));
    EXPECT_FALSE(stream->ended());
  }
}

}  // namespace
}  // namespace coord::service::etcd
