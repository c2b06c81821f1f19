// Promise P9, with members that lag or are cut off, and what a user sees of others.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

using testing::ElementsAre;

class Revocation : public testing::Test {
 protected:
  Revocation() { secured_.enable(); }
  ~Revocation() noexcept override {}

  SecuredCluster secured_{3};
  TestCluster& cluster_ = secured_.cluster;
  TestClient& root_ = secured_.root;
  TestMember& follower_ = cluster_.follower();
  const std::string follower_name_ = follower_.api().name_of(follower_.id());
  TestClient worker_ = secured_.connect(follower_, "worker");
};

TEST_F(Revocation, Change_HoldsAtEveryMember_WhenAcknowledged) {
  ASSERT_EQ(worker_.read_local("app/a"), "ok");
  const auto watched = worker_.watch("app/");
  ASSERT_EQ(root_.write(commands::put("app/before", "1")), "ok");
  cluster_.run(milliseconds(100));
  ASSERT_EQ(root_.revoke("worker", "app"), "ok");
  EXPECT_THAT(root_.unconfirmed, ElementsAre());
  EXPECT_EQ(worker_.read_local("app/a"), "permissionDenied");
  ASSERT_EQ(root_.write(commands::put("app/after", "1")), "ok");
  cluster_.run(milliseconds(100));
  EXPECT_THAT(watched->keys, ElementsAre("app/before"));
  EXPECT_EQ(watched->verdict, "permissionDenied");
}

TEST_F(Revocation, IdleWatch_Ends_AfterLogoutOnAnotherConnection) {
  const auto watched = worker_.watch("app/");
  TestClient other(cluster_, secured_.leader);
  ASSERT_EQ(other.log_in(TestClient::token(worker_.login().getToken())), "ok");
  ASSERT_EQ(other.send(other.services().getAuth().logoutRequest()), "ok");
  EXPECT_EQ(worker_.read_local("app/a"), "unauthenticated");
  cluster_.run(milliseconds(400));
  EXPECT_EQ(watched->verdict, "unauthenticated");
}

TEST_F(Revocation, LaggingMember_ServesNothing_ThatBeganAfterwards) {
  ASSERT_EQ(root_.grant("guest", "admin"), "ok");
  TestClient admin = secured_.connect(follower_, "guest");
  ASSERT_THAT(worker_.write_all({commands::grant(7, {.ttl_ms = 60'000}),
                                 commands::acquire(commands::lock("app/l"), 7)}),
              ElementsAre("ok", "ok"));
  cluster_.run(milliseconds(100));
  follower_.api().fitness.shut_down();  // or it would send its clients away
  follower_.lags = true;
  ASSERT_EQ(root_.revoke("worker", "app"), "ok");
  EXPECT_THAT(root_.unconfirmed, ElementsAre(follower_name_));
  ASSERT_EQ(root_.revoke("guest", "admin"), "ok");
  EXPECT_EQ(worker_.write(commands::put("app/a", "1")), "permissionDenied");

  // These are admitted by the old rules, and wait for the member.
  auto read = worker_.services().getKv().readRequest();
  commands::single("app/a")(read.initReads(1)[0].initRange());
  auto reading = read.send();
  auto renew = worker_.services().getLease().renewRequest();
  renew.initIds(1).set(0, 7);
  auto renewing = renew.send();
  auto compact = admin.services().getMaintenance().compactRequest();
  compact.setRevision(2);
  auto compacting = compact.send();
  cluster_.run(milliseconds(200));
  follower_.lags = false;
  EXPECT_EQ(verdict_of(cluster_.wait(kj::mv(reading)).getResults()[0].getFailure()),
            "permissionDenied");
  const auto renewed = cluster_.wait(kj::mv(renewing));
  ASSERT_TRUE(renewed.getResults()[0].isFailure());
  EXPECT_EQ(verdict_of(renewed.getResults()[0].getFailure()), "permissionDenied");
  EXPECT_EQ(verdict_of_call(cluster_.wait(kj::mv(compacting))), "permissionDenied");
}

TEST_F(Revocation, LaggingMember_PassesRenewalsOn_ForTheLeaderToDecide) {
  follower_.api().fitness.shut_down();
  follower_.lags = true;
  ASSERT_EQ(root_.write(commands::grant(8, {.ttl_ms = 60'000})), "ok");
  ASSERT_EQ(worker_.write(commands::grant(7, {.ttl_ms = 60'000})), "ok");
  TestClient without_token = secured_.connect(follower_, "worker");
  ASSERT_FALSE(without_token.login().hasToken());
  for (TestClient* client : {&worker_, &without_token}) {
    EXPECT_THAT(client->renew_all({7, 8, 9}),
                ElementsAre("ok", "permissionDenied", "leaseNotFound"));
  }
  EXPECT_EQ(follower_.api().gate.stats().denied, 2U);
  ASSERT_EQ(root_.set_password("worker", "another"), "ok");
  for (TestClient* client : {&worker_, &without_token}) {
    EXPECT_THAT(client->renew_all({7}), ElementsAre("unauthenticated"));
  }
}

TEST_F(Revocation, LaggingMember_ForwardsTheCertificate_ForTheLeaderToRefuse) {
  const auto file = std::make_shared<LoginCertificate>(std::string(32, 'a'));
  TestClient thief(cluster_, follower_,
                   {.address = "client:1", .certificate_name = "worker", .certificate = file});
  ASSERT_EQ(thief.log_in(), "ok");
  ASSERT_EQ(thief.write(commands::grant(7, {.ttl_ms = 60'000})), "ok");
  follower_.api().fitness.shut_down();
  follower_.lags = true;
  ASSERT_EQ(root_.change([](auto out) { out.initRevokeLogins().setUser("worker"); }), "ok");
  EXPECT_EQ(thief.write(commands::put("app/a", "1")), "unauthenticated");
  EXPECT_THAT(thief.renew_all({7}), ElementsAre("unauthenticated"));
}

TEST_F(Revocation, Client_CannotRenewInTheNameOfAnother) {
  ASSERT_EQ(root_.write(commands::grant(8, {.ttl_ms = 60'000})), "ok");
  auto renew = worker_.services().getLease().renewRequest();
  renew.initUndecided().setUser("root");
  renew.getUndecided().initIds(1).set(0, 8);
  EXPECT_EQ(cluster_.wait(renew.send()).getResults().size(), 0U);
}

TEST_F(Revocation, LaggingMember_WaitsForANewTokenOrRight_RatherThanRefusing) {
  TestClient guest = secured_.connect(follower_, "guest");
  follower_.lags = true;
  ASSERT_EQ(root_.grant("guest", "app"), "ok");
  const TestClient elsewhere = secured_.connect(secured_.leader, "worker");
  auto login = TestClient(cluster_, follower_).bootstrap.loginRequest();
  login.initCredentials().setToken(elsewhere.login().getToken());
  auto logging_in = login.send();
  auto read = guest.services().getKv().readRequest();
  read.initConsistency().setLocal();
  commands::single("app/a")(read.initReads(1)[0].initRange());
  auto reading = read.send();
  cluster_.run(milliseconds(100));
  follower_.lags = false;
  EXPECT_EQ(cluster_.wait(kj::mv(logging_in)).getLogin().getUser(), "worker");
  EXPECT_TRUE(cluster_.wait(kj::mv(reading)).getResults()[0].isRange());
}

TEST_F(Revocation, WriteThatWaitsAtTheGate_IsNotOvertaken) {
  const auto file = std::make_shared<LoginCertificate>(std::string(32, 'a'));
  TestClient client(cluster_, follower_,
                    {.address = "client:1", .certificate_name = "worker", .certificate = file});
  ASSERT_EQ(client.log_in(), "ok");
  ASSERT_EQ(root_.change([](auto out) { out.initRevokeLogins().setUser("worker"); }), "ok");
  follower_.api().fitness.shut_down();
  follower_.lags = true;
  ASSERT_EQ(root_.change([](auto out) { out.setRestoreLogins("worker"); }), "ok");
  cluster_.drops = [](const raft::Message& message) {
    return std::holds_alternative<raft::ReadIndexReply>(message.body);
  };
  auto waiting = send_writes(client.services().getKv(), {commands::put("app/a", "1")});
  cluster_.run(milliseconds(20));
  follower_.lags = false;
  cluster_.run(milliseconds(20));
  auto admitted = send_writes(client.services().getKv(), {commands::put("app/a", "2")});
  cluster_.run(milliseconds(20));
  cluster_.drops = {};
  const std::uint64_t first = cluster_.wait(kj::mv(waiting)).getResults()[0].getRevision();
  EXPECT_EQ(cluster_.wait(kj::mv(admitted)).getResults()[0].getRevision(), first + 1);
}

TEST_F(Revocation, IsolatedMember_SendsTheClientElsewhere_WhenItMayHaveMissedARight) {
  TestClient guest = secured_.connect(follower_, "guest");
  cluster_.isolate(follower_.id());
  ASSERT_EQ(root_.grant("guest", "app"), "ok");
  EXPECT_EQ(guest.read_local("app/a"), "noQuorum");
}

TEST_F(Revocation, IsolatedMember_RefusesLocalReadsAndWatches_AfterFiveSeconds) {
  const auto watched = worker_.watch("app/");
  cluster_.isolate(follower_.id());
  ASSERT_EQ(root_.revoke("worker", "app"), "ok");
  EXPECT_THAT(root_.unconfirmed, ElementsAre(follower_name_));
  EXPECT_EQ(worker_.read_local("app/a"), "ok");
  cluster_.run(Gate::kRulesAgeMax);
  EXPECT_EQ(worker_.read_local("app/a"), "noQuorum");
  EXPECT_EQ(watched->verdict, "noQuorum");

  // An operator can still look at the member, but its data needs current rules.
  TestClient admin = secured_.connect(follower_, "root");
  EXPECT_EQ(admin.login().getTtlMs(), 0U);
  EXPECT_FALSE(admin.login().hasToken());
  EXPECT_EQ(admin.send(admin.services().getCluster().statusRequest()), "ok");
  EXPECT_EQ(admin.send(admin.services().getCluster().membersRequest()), "ok");
  auto snapshot = admin.services().getMaintenance().snapshotRequest();
  snapshot.setLocal(true);
  EXPECT_EQ(admin.send(kj::mv(snapshot)), "noQuorum");
  EXPECT_EQ(TestClient(cluster_, follower_).log_in(TestClient::password("root", "wrong")),
            "noQuorum");

  // That login has no token, but ends with its password all the same.
  ASSERT_EQ(root_.set_password("root", "another"), "ok");
  follower_.lags = true;
  cluster_.heal();
  while (follower_.node().leader().is_zero()) cluster_.step();
  auto writing = send_writes(admin.services().getKv(), {commands::put("a", "1")});
  cluster_.run(milliseconds(100));
  follower_.lags = false;
  EXPECT_EQ(verdict_of_call(cluster_.wait(kj::mv(writing))), "unauthenticated");
}

TEST_F(Revocation, LockWait_IsRefused_WhenItEndsAfterTheRevocation) {
  const LockName name = commands::lock("app/l");
  ASSERT_THAT(root_.write_all({commands::grant(1, {.ttl_ms = 60'000}), commands::acquire(name, 1)}),
              ElementsAre("ok", "ok"));
  ASSERT_THAT(
      worker_.write_all({commands::grant(2, {.ttl_ms = 60'000}), commands::acquire(name, 2)}),
      ElementsAre("ok", "ok"));
  auto await = worker_.services().getLock().awaitRequest();
  await.initLock().setName(bytes("app/l"));
  await.setLease(2);
  auto waiting = await.send();
  cluster_.run(milliseconds(50));
  ASSERT_EQ(root_.revoke("worker", "app"), "ok");
  ASSERT_EQ(root_.write(commands::release(name, 1)), "ok");
  EXPECT_EQ(verdict_of_call(cluster_.wait(kj::mv(waiting))), "permissionDenied");
}

TEST_F(Revocation, Batch_FailsOnlyItsDeniedParts_WhichNeverReachTheLog) {
  namespace c = commands;
  EXPECT_THAT(worker_.write_all({c::put("app/a", "1"), c::put("other", "1"), c::put("app/b", "1")}),
              ElementsAre("ok", "permissionDenied", "ok"));
  EXPECT_THAT(worker_.read_all({c::prefix("app"), c::prefix("app/"), c::single("other")}),
              ElementsAre("permissionDenied", "ok", "permissionDenied"));
  const Index last = secured_.leader.node().status().last.index;
  EXPECT_EQ(worker_.write(c::put("other", "1")), "permissionDenied");
  EXPECT_EQ(secured_.leader.node().status().last.index, last);

  ASSERT_EQ(root_.write(c::grant(1, {.ttl_ms = 60'000})), "ok");
  ASSERT_EQ(worker_.write(c::grant(2, {.ttl_ms = 60'000})), "ok");
  EXPECT_THAT(worker_.renew_all({1, 2, 3}), ElementsAre("permissionDenied", "ok", "leaseNotFound"));
  EXPECT_EQ(worker_.write(c::revoke(1)), "permissionDenied");
  EXPECT_THAT(root_.renew_all({1, 2}), ElementsAre("ok", "ok"));
}

TEST_F(Revocation, ForgedOrigin_IsIgnored_OnTheClientPort) {
  auto request = worker_.services().getKv().writeRequest();
  request.initOrigin().setUser("root");
  fill_put(request.initWrites(1)[0], "other", "1");
  EXPECT_EQ(verdict_of(cluster_.wait(request.send()).getResults()[0].getFailure()),
            "permissionDenied");
}

TEST_F(Revocation, LaterLogin_LeavesEarlierWatchesUnderTheirUser) {
  const auto watched = worker_.watch("app/");
  ASSERT_EQ(worker_.log_in(TestClient::password("root")), "ok");
  ASSERT_EQ(root_.revoke("worker", "app"), "ok");
  ASSERT_EQ(worker_.write(commands::put("app/a", "1")), "ok");
  cluster_.run(milliseconds(100));
  EXPECT_THAT(watched->keys, ElementsAre());
  EXPECT_EQ(watched->verdict, "permissionDenied");
}

TEST(Enable, IsRefused_NamingTheMemberThatIsCutOff) {
  SecuredCluster secured(3);
  TestMember& follower = secured.cluster.follower();
  secured.cluster.isolate(follower.id());
  EXPECT_EQ(secured.root.enable(), "unreachable");
  EXPECT_THAT(secured.root.error.message,
              testing::HasSubstr(follower.api().name_of(follower.id())));
  EXPECT_FALSE(secured.leader.api().gate.enabled());
}

TEST(Enable, NamesTheMember_ThatARestartWouldOpenAgain) {
  for (const bool leads : {false, true}) {
    SecuredCluster secured(3);
    TestMember& member = leads ? secured.leader : secured.cluster.follower();
    member.checkpoint_lags = true;
    ASSERT_EQ(secured.root.enable(), "ok");
    ASSERT_TRUE(member.api().gate.enabled());
    EXPECT_THAT(secured.root.unconfirmed, ElementsAre(member.api().name_of(member.id())));
  }
}

TEST(Enable, HoldsAtANewMember_ThatHasAppliedNothing) {
  SecuredCluster secured(1);
  secured.enable();
  TestMember& joining = secured.cluster.add_waiting();
  joining.lags = true;
  auto add = secured.root.services().getMembership().changeRequest();
  add.initChange().initAddLearner().setName("n2");
  add.getChange().getAddLearner().setPeerAddress(TestCluster::address_of(joining.id()));
  ASSERT_EQ(secured.root.send(kj::mv(add)), "ok");
  secured.cluster.run(milliseconds(200));
  ASSERT_FALSE(joining.api().gate.enabled());
  auto remove = joining.membership().changeRequest();
  remove.initChange().setRemove(joining.id().value());
  auto removing = remove.send();
  secured.cluster.run(milliseconds(200));
  joining.lags = false;
  EXPECT_EQ(verdict_of_call(secured.cluster.wait(kj::mv(removing))), "unauthenticated");
}

TEST(Visibility, LeasesAndStatus_NameNothing_BeyondTheCallersRights) {
  namespace c = commands;
  SecuredCluster secured(1, [](ApiOptions& options) {
    options.limits.prefixes.keys = {{"app/jobs/", 10}, {"hidden/", 10}};
  });
  secured.enable();
  TestClient worker = secured.connect(secured.leader, "worker");
  // More than a page of other leases comes first.
  std::vector<c::WriteFill> grants;
  for (std::uint64_t id = 1; id <= 1001; ++id) grants.push_back(c::grant(id, {.ttl_ms = 60'000}));
  ASSERT_THAT(secured.root.write_all(grants), testing::Each("ok"));
  ASSERT_EQ(worker.write(c::grant(2000, {.ttl_ms = 60'000})), "ok");
  ASSERT_THAT(secured.root.write_all(
                  {c::put("app/a", "1", {.lease = 2000}), c::put("hidden/a", "1", {.lease = 2000}),
                   c::acquire(c::lock("app/l"), 2000), c::acquire(c::lock("hidden/l"), 2000)}),
              testing::Each("ok"));
  const auto expect_only = [](auto response, const char* shown) {
    const std::string text = kj::str(response).cStr();
    EXPECT_THAT(text, testing::HasSubstr(shown));
    EXPECT_THAT(text, testing::Not(testing::HasSubstr("hidden")));
    return response;
  };
  auto get = worker.services().getLease().getRequest();
  get.setId(2000);
  expect_only(secured.cluster.wait(get.send()), "app/a");
  const auto listed =
      expect_only(secured.cluster.wait(worker.services().getLease().listRequest().send()), "app/l");
  ASSERT_EQ(listed.getLeases().size(), 1U);
  EXPECT_EQ(listed.getLeases()[0].getOwner(), "worker");
  EXPECT_FALSE(listed.getMore());
  expect_only(secured.cluster.wait(worker.services().getCluster().statusRequest().send()),
              "app/jobs/");
  EXPECT_EQ(secured.cluster.wait(secured.root.services().getCluster().statusRequest().send())
                .getStatus()
                .getQuotas()
                .size(),
            3U);
}

TEST(StatusOf, Fails_WhenTheMemberIsCutOffOldOrUnknown) {
  TestCluster cluster(3);
  TestMember& leader = cluster.leader();
  const MemberId other = cluster.follower().id();
  const auto ask = [&](MemberId member) {
    auto request = leader.cluster().statusOfRequest();
    request.setMember(member.value());
    return cluster.wait(request.send());
  };
  EXPECT_EQ(ask(other).getStatus().getInfo().getId(), other.value());
  EXPECT_EQ(ask(leader.id()).getStatus().getRole(), schema::Role::LEADER);
  EXPECT_EQ(verdict_of_call(ask(MemberId(9))), "memberNotFound");
  cluster.isolate(other);
  EXPECT_EQ(verdict_of_call(ask(other)), "unreachable");
}

}  // namespace
}  // namespace coord::service
