#include <fmt/format.h>
#include <gtest/gtest.h>

#include <string>

#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdMembers : public testing::Test {
 protected:
  static constexpr auto kList = "/etcdserverpb.Cluster/MemberList";

  ~EtcdMembers() noexcept override {}

  pb::MembersResponse list() {
    return client.call<pb::MembersResponse>(kList,
                                            parse<pb::MemberListRequest>("linearizable: true"));
  }
  static std::string peer_url(MemberId member) {
    return "http://" + TestCluster::address_of(member);
  }

  TestCluster cluster{3};
  TestMember& leader = cluster.leader();
  TestMember& follower = cluster.follower();
  TestClient client{cluster, follower};
};

TEST_F(EtcdMembers, List_HasThePublishedUrls_OrTheClientAddress) {
  cluster.run(milliseconds(100));  // until every member is at the level that has the URL
  MemberRecord first{
      .id = MemberId(1), .name = "a", .peer_address = "x:1", .client_address = "a:1"};
  MemberRecord second = first;
  second.id = MemberId(2);
  second.client_address = "b:1";
  first.etcd_url = "https://a.example:2379";
  ASSERT_TRUE(cluster.wait(cluster.member(1).api().publish_self(first)).ok());
  ASSERT_TRUE(cluster.wait(cluster.member(2).api().publish_self(second)).ok());
  const pb::MembersResponse response = list();
  EXPECT_EQ(response.header().member_id(), follower.id().value());
  ASSERT_EQ(response.members_size(), 3);
  EXPECT_EQ(response.members(0).ShortDebugString(),
            fmt::format(R"(ID: 1 name: "a" peerURLs: "{}" clientURLs: "https://a.example:2379")",
                        peer_url(MemberId(1))));
  EXPECT_EQ(response.members(1).clienturls(0), "https://b:1");
  EXPECT_EQ(response.members(2).clienturls_size(), 0);
}

TEST_F(EtcdMembers, List_NeedsAQuorum_OnlyWhenLinearizable) {
  cluster.isolate(follower.id());
  EXPECT_EQ(client.call<pb::MembersResponse>(kList, pb::Empty()).members_size(), 3);
  EXPECT_EQ(client.error_of(kList, parse<pb::MemberListRequest>("linearizable: true")),
            kNoLeader.text);
}

}  // namespace
}  // namespace coord::service::etcd
