#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <string>

#include "service/api/admin/reconfigure.h"
#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {
namespace {

class EtcdMembers : public testing::Test {
 protected:
  static constexpr auto kList = "/etcdserverpb.Cluster/MemberList";
  static constexpr auto kAdd = "/etcdserverpb.Cluster/MemberAdd";
  static constexpr auto kRemove = "/etcdserverpb.Cluster/MemberRemove";
  static constexpr auto kUpdate = "/etcdserverpb.Cluster/MemberUpdate";
  static constexpr auto kPromote = "/etcdserverpb.Cluster/MemberPromote";

  ~EtcdMembers() noexcept override {}

  pb::MembersResponse list() {
    return client.call<pb::MembersResponse>(kList,
                                            parse<pb::MemberListRequest>("linearizable: true"));
  }
  static std::string peer_url(MemberId member) {
    return "http://" + TestCluster::address_of(member);
  }
  static pb::MemberAddRequest addition(const std::string& url, const std::string& more = "") {
    return parse<pb::MemberAddRequest>(fmt::format("peerURLs: '{}' {}", url, more));
  }
  static pb::MemberUpdateRequest update(std::uint64_t id, const std::string& url) {
    return parse<pb::MemberUpdateRequest>(fmt::format("ID: {} peerURLs: '{}'", id, url));
  }
  static pb::MemberRef member(std::uint64_t id) {
    return parse<pb::MemberRef>(fmt::format("ID: {}", id));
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
  first.client_url = "https://a.example:2379";
  ASSERT_TRUE(cluster.wait(cluster.member(1).api().publish_self(first)).ok());
  ASSERT_TRUE(cluster.wait(cluster.member(2).api().publish_self(second)).ok());
  const auto response =
      TestClient(cluster, cluster.member(2)).call<pb::MembersResponse>(kList, pb::Empty());
  EXPECT_EQ(response.header().member_id(), 2);
  ASSERT_EQ(response.members_size(), 3);
  EXPECT_EQ(response.members(0).ShortDebugString(),
            fmt::format(R"(ID: 1 name: "a" peerURLs: "{}" clientURLs: "https://a.example:2379")",
                        peer_url(MemberId(1))));
  EXPECT_EQ(response.members(1).clienturls(0), "https://b:1");
  EXPECT_EQ(response.members(2).clienturls_size(), 0);
}

TEST_F(EtcdMembers, List_WaitsForTheUrls_JustAfterTheFirstElection) {
  const auto call = client.open(kList);
  call->write(pb::Empty());
  call->half_close();
  for (const std::uint64_t id : {1U, 2U, 3U}) {
    cluster.run(milliseconds(200));
    EXPECT_FALSE(call->ended());
    const MemberRecord record{.id = MemberId(id),
                              .name = "a",
                              .peer_address = "x:1",
                              .client_address = "a:1",
                              .client_url = fmt::format("http://a:{}", id)};
    ASSERT_TRUE(cluster.wait(leader.api().publish_self(record)).ok());
  }
  const auto response = call->read<pb::MembersResponse>(milliseconds(200));
  ASSERT_TRUE(response.has_value());
  ASSERT_EQ(response->members_size(), 3);
  for (const pb::Member& listed : response->members()) {
    EXPECT_THAT(listed.clienturls(), testing::ElementsAre(fmt::format("http://a:{}", listed.id())));
  }
}

TEST_F(EtcdMembers, List_WaitsOnlyOnce_AndHasTheOwnUrl_WhenNoUrlIsPublished) {
  const Instant first = cluster.now();
  list();
  const Instant second = cluster.now();
  const pb::MembersResponse response = list();
  EXPECT_LT(second - first, seconds(3));
  EXPECT_LT(cluster.now() - second, milliseconds(100));
  ASSERT_EQ(response.members_size(), 3);
  for (const pb::Member& listed : response.members()) {
    if (listed.id() == follower.id().value()) {
      EXPECT_THAT(listed.clienturls(), testing::ElementsAre("http://own:1"));
    } else {
      EXPECT_THAT(listed.clienturls(), testing::IsEmpty());
    }
  }
}

TEST_F(EtcdMembers, List_StopsWaiting_WhenEveryClientHangsUpEarly) {
  bool answered = false;
  for (int attempt = 0; attempt < 6 && !answered; ++attempt) {
    const auto call = client.open(kList);
    call->write(pb::Empty());
    call->half_close();
    answered = call->read<pb::MembersResponse>(milliseconds(500)).has_value();
  }
  EXPECT_TRUE(answered);
}

TEST_F(EtcdMembers, List_StillWaits_AfterACallWithAShortDeadline) {
  const auto hurried = client.open(kList);
  hurried->deadline = cluster.now() + milliseconds(100);
  hurried->write(pb::Empty());
  hurried->half_close();
  EXPECT_TRUE(hurried->read<pb::MembersResponse>(milliseconds(100)).has_value());
  const auto patient = client.open(kList);
  patient->write(pb::Empty());
  patient->half_close();
  EXPECT_FALSE(patient->read<pb::MembersResponse>(seconds(1)).has_value());
}

TEST_F(EtcdMembers, List_NeedsAQuorum_OnlyWhenLinearizable) {
  cluster.isolate(follower.id());
  EXPECT_EQ(client.call<pb::MembersResponse>(kList, pb::Empty()).members_size(), 3);
  EXPECT_EQ(client.error_of(kList, parse<pb::MemberListRequest>("linearizable: true")),
            kNoLeader.text);
}

TEST_F(EtcdMembers, Add_MakesAVoter_UnderTheNameThatItReports) {
  const std::string url = peer_url(cluster.add_waiting().id());
  const auto response = client.call<pb::MemberAddResponse>(kAdd, addition(url));
  EXPECT_EQ(response.member().ShortDebugString(), fmt::format(R"(ID: 4 peerURLs: "{}")", url));
  ASSERT_EQ(response.members_size(), 4);
  EXPECT_EQ(response.members(3).name(), "n4");
  EXPECT_TRUE(leader.node().status().configuration.is_voter(MemberId(4)));
  EXPECT_EQ(client.error_of(kAdd, addition(url)), "etcdserver: Peer URLs already exists");
}

TEST_F(EtcdMembers, Add_AnswersInTime_AndPromotesLater_WhenTheMemberIsSlow) {
  TestMember& slow = cluster.add_waiting();
  slow.log().held = true;
  const auto response = client.call<pb::MemberAddResponse>(kAdd, addition(peer_url(slow.id())));
  EXPECT_TRUE(response.member().islearner());
  slow.log().held = false;
  cluster.run(seconds(2));
  EXPECT_FALSE(list().members(3).islearner());
}

TEST_F(EtcdMembers, Learner_IsPromotedOnlyOnRequest_WhenItHasCaughtUp) {
  TestMember& learner = cluster.add_waiting();
  learner.log().held = true;
  client.call<pb::Empty>(kAdd, addition(peer_url(learner.id()), "isLearner: true"));
  EXPECT_EQ(client.error_of(kPromote, member(4)),
            "etcdserver: can only promote a learner member which is in sync with leader");
  learner.log().held = false;
  cluster.run(milliseconds(500));
  TestClient at_learner(cluster, learner);
  EXPECT_TRUE(at_learner.call<pb::StatusResponse>("/etcdserverpb.Maintenance/Status", pb::Empty())
                  .islearner());
  EXPECT_FALSE(client.call<pb::MembersResponse>(kPromote, member(4)).members(3).islearner());
  EXPECT_EQ(client.error_of(kPromote, member(4)), "etcdserver: can only promote a learner member");
  EXPECT_EQ(client.error_of(kPromote, member(9)), "etcdserver: member not found");
}

TEST_F(EtcdMembers, Add_ReservesALearner_WhenNobodyAnswers) {
  cluster.probes_hang = true;
  const auto response = client.call<pb::MemberAddResponse>(kAdd, addition("http://127.0.0.1:99"));
  EXPECT_TRUE(response.member().islearner());
  EXPECT_EQ(client.error_of(kPromote, member(response.member().id())),
            "etcdserver: can only promote a learner member which is in sync with leader");
}

std::string reserve_place(TestCluster& cluster) {
  std::string address = TestCluster::address_of(cluster.add_waiting().id());
  auto reserve = cluster.leader().membership().changeRequest();
  reserve.initChange().setReserve(address.c_str());
  EXPECT_FALSE(cluster.wait(reserve.send()).hasFailure());
  return address;
}

TEST(ReservedPlace, IsNotGrantedAgain_ByANewLeaderThatLags_WheneverTheOldOneIsCutOff) {
  for (int turns = 0; turns < 16; ++turns) {
    TestCluster cluster(3);
    const std::string address = reserve_place(cluster);
    cluster.run(milliseconds(200));
    TestMember& old = cluster.leader();
    for (std::size_t i = 1; i <= 3; ++i) cluster.member(i).lags = &cluster.member(i) != &old;
    std::vector<kj::Promise<Result<raft::Place>>> claims;
    cluster.incarnation = Incarnation(1);
    claims.push_back(claim_place(old.api(), address, cluster.incarnation).promise());
    for (int i = 0; i < turns; ++i) cluster.step();
    cluster.isolate(old.id());
    cluster.run(seconds(3));
    cluster.incarnation = Incarnation(2);
    for (std::size_t i = 1; i <= 3; ++i)
      claims.push_back(
          claim_place(cluster.member(i).api(), address, cluster.incarnation).promise());
    cluster.run(milliseconds(20));
    for (std::size_t i = 1; i <= 3; ++i) cluster.member(i).lags = false;
    int granted = 0;
    for (auto& claim : claims) granted += cluster.wait(kj::mv(claim)).ok() ? 1 : 0;
    EXPECT_LE(granted, 1) << turns;
  }
}

TEST(ReservedPlace, GoesToOneOfManyRivals_WhileLeadersAreCutOff) {
  for (std::uint64_t seed = 0; seed < 20; ++seed) {
    Prng random(seed);
    TestCluster cluster(3);
    const std::string address = reserve_place(cluster);
    std::vector<kj::Promise<Result<raft::Place>>> claims;
    for (int round = 0; round < 6; ++round) {
      for (std::size_t asked = 0; asked < 6; ++asked) {
        cluster.incarnation = Incarnation(claims.size() + 1);
        claims.push_back(
            claim_place(cluster.member(asked % 3 + 1).api(), address, cluster.incarnation)
                .promise());
      }
      for (auto turns = random.below(8); turns > 0; --turns) cluster.step();
      cluster.heal();
      if (round < 3) cluster.isolate(MemberId(random.between(1, 3)));
      cluster.run(milliseconds(random.below(1500)));
    }
    int granted = 0;
    for (auto& claim : claims) granted += cluster.wait(kj::mv(claim)).ok() ? 1 : 0;
    EXPECT_EQ(granted, 1) << seed;
  }
}

TEST_F(EtcdMembers, MalformedUrl_IsRefused) {
  const std::string invalid = "etcdserver: given member URLs are invalid";
  for (const char* url : {"", "a:1", "http://", "http://a", "http://a:1/", "unix://a:1",
                          "http://a:x", "http://a\\n:1"}) {
    EXPECT_EQ(client.error_of(kAdd, addition(url)), invalid) << url;
    EXPECT_EQ(client.error_of(kUpdate, update(1, url)), invalid) << url;
  }
  EXPECT_EQ(client.error_of(kAdd, pb::Empty()), invalid);
  EXPECT_EQ(client.error_of(kAdd, addition("http://a:1", "peerURLs: 'http://b:1'")),
            "a member of Coord has only one peer URL");
}

TEST_F(EtcdMembers, Update_ChangesThePeerUrl_UnlessItIsTaken) {
  const auto response = client.call<pb::MembersResponse>(kUpdate, update(2, "http://127.0.0.1:99"));
  EXPECT_EQ(response.members(1).peerurls(0), "http://127.0.0.1:99");
  for (const std::string& taken : {std::string("http://127.0.0.1:99"), peer_url(MemberId(3))}) {
    EXPECT_EQ(client.error_of(kUpdate, update(1, taken)), "etcdserver: Peer URLs already exists");
  }
  EXPECT_EQ(client.error_of(kUpdate, update(9, "http://127.0.0.1:98")),
            "etcdserver: member not found");
}

TEST_F(EtcdMembers, Remove_ListsTheRest_AlsoForTheLeaderAndTheCalledMember) {
  EXPECT_EQ(client.call<pb::MembersResponse>(kRemove, member(leader.id().value())).members_size(),
            2);
  EXPECT_EQ(client.error_of(kRemove, member(leader.id().value())), "etcdserver: member not found");
  EXPECT_EQ(client.call<pb::MembersResponse>(kRemove, member(follower.id().value())).members_size(),
            1);
}

TEST_F(EtcdMembers, Remove_IsRefused_WhenTheRestHasNoQuorum) {
  cluster.isolate(MemberId(6 - leader.id().value() - follower.id().value()));
  cluster.run(seconds(2));
  EXPECT_EQ(client.error_of(kRemove, member(follower.id().value())),
            "etcdserver: re-configuration failed due to not enough started members");
}

}  // namespace
}  // namespace coord::service::etcd
