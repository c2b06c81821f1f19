// etcd's calls before the cluster has reached the feature level that they need.
#include <gmock/gmock.h>

#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {
namespace {

TEST(EtcdCallLevel, FirstCall_SeesRevisionOne_BeforeANewClusterHasALeader) {
  TestCluster cluster(3);
  TestClient client(cluster, cluster.member(1));
  const auto found = client.call<pb::RangeResponse>(
      "/etcdserverpb.KV/Range", parse<pb::RangeRequest>("key: 'a' serializable: true revision: 1"));
  EXPECT_EQ(found.header().revision(), 1);
  const auto put =
      client.call<pb::PutResponse>("/etcdserverpb.KV/Put", parse<pb::PutRequest>("key: 'a'"));
  EXPECT_EQ(put.header().revision(), 2);
}

TEST(EtcdCallLevel, Call_IsRefused_UntilTheLastMemberIsUpgraded) {
  TestCluster cluster(3);
  // Two, so that any leader sees one.
  cluster.make_old(MemberId(2));
  cluster.make_old(MemberId(3));
  TestClient client(cluster, cluster.member(1));
  const auto request = parse<pb::PutRequest>("key: 'a'");
  EXPECT_THAT(client.error_of("/etcdserverpb.KV/Put", request),
              ::testing::HasSubstr("etcd's protocol needs feature level 3 on all members"));
  cluster.upgrade(MemberId(2));
  cluster.upgrade(MemberId(3));
  EXPECT_EQ(client.error_of("/etcdserverpb.KV/Put", request), "");
}

}  // namespace
}  // namespace coord::service::etcd
