// etcd's calls before a new cluster has raised its feature level.
#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {
namespace {

TEST(EtcdCallLevel, FirstCall_SeesRevisionOne_BeforeANewClusterHasALeader) {
  TestCluster cluster(3);
  cluster.member(1).api().gate.distrust_state();  // as every member that starts empty
  TestClient client(cluster, cluster.member(1));
  const auto found = client.call<pb::RangeResponse>(
      "/etcdserverpb.KV/Range", parse<pb::RangeRequest>("key: 'a' serializable: true revision: 1"));
  EXPECT_EQ(found.header().revision(), 1);
  const auto put =
      client.call<pb::PutResponse>("/etcdserverpb.KV/Put", parse<pb::PutRequest>("key: 'a'"));
  EXPECT_EQ(put.header().revision(), 2);
}

}  // namespace
}  // namespace coord::service::etcd
