// Logins, tokens, and what they write to the audit log.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <deque>
#include <filesystem>
#include <string>
#include <vector>

#include "schema/peer.capnp.h"
#include "service/api/connection.h"
#include "tests/file_text.h"
#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

using testing::HasSubstr;

TEST(Login, WrongCredentials_AllGetTheSameAnswer) {
  SecuredCluster secured(1);
  ASSERT_EQ(secured.root.set_password("guest", ""), "ok");
  secured.enable();
  TestClient client = secured.connect(secured.leader, "worker");
  ASSERT_EQ(client.log_in(TestClient::password("root", "wrong")), "unauthenticated");
  const Error wrong = client.error;
  for (const auto& credentials : {TestClient::password("nobody"), TestClient::password("guest", ""),
                                  TestClient::password("root", std::string(5000, 'x'))}) {
    EXPECT_EQ(client.log_in(credentials), "unauthenticated");
    EXPECT_EQ(client.error, wrong);
  }
  EXPECT_EQ(client.log_in(TestClient::token("coord_" + std::string(64, '0'))), "unauthenticated");
  EXPECT_EQ(client.log_in(TestClient::token("nonsense")), "unauthenticated");
  EXPECT_EQ(client.read("app/a"), "ok") << "a failed login keeps the earlier one";
}

TEST(Login, WhileOff_RefusesAWrongPassword_ButNotAnUnknownUser) {
  SecuredCluster secured(1);
  TestClient client(secured.cluster, secured.leader);
  EXPECT_EQ(client.log_in(TestClient::password("worker", "wrong")), "unauthenticated");
  ASSERT_EQ(client.log_in(TestClient::password("nobody")), "ok");
  EXPECT_EQ(client.login().getUser(), "");
  ASSERT_EQ(client.log_in(TestClient::password("guest")), "ok");
  EXPECT_FALSE(client.login().getEnabled());
  ASSERT_EQ(client.write(commands::put("a", "1")), "ok");
  EXPECT_EQ(secured.leader.state().history({.key = "a"})->items.at(0).author, "guest");
}

TEST(Login, Guessing_IsThrottled_EvenForTheRightPassword) {
  SecuredCluster secured(1);
  secured.enable();
  TestClient client(secured.cluster, secured.leader, {.address = "stranger:1"});
  for (int i = 0; i < 5; ++i) {
    ASSERT_EQ(client.log_in(TestClient::password("root", std::to_string(i))), "unauthenticated");
  }
  ASSERT_EQ(client.log_in(TestClient::password("root")), "overloaded");
  secured.connect(secured.leader, "root");
  secured.cluster.run(client.error.retry_after);
  EXPECT_EQ(client.log_in(TestClient::password("root")), "ok");
  const Gate::Stats& stats = secured.leader.api().gate.stats();
  EXPECT_EQ(stats.failed_logins, 5U);
  EXPECT_EQ(stats.throttled_logins, 1U);
}

TEST(Login, OutdatedPassword_LocksNobodyOut_HoweverOftenItIsRepeated) {
  SecuredCluster secured(1);
  secured.enable();
  TestClient client(secured.cluster, secured.leader);
  for (int i = 0; i < 50; ++i) {
    ASSERT_EQ(client.log_in(TestClient::password("worker", "outdated")), "unauthenticated");
  }
  EXPECT_EQ(client.log_in(TestClient::password("worker")), "ok");
}

TEST(Login, CutOffMember_CallsNoPasswordWrong) {
  SecuredCluster secured(3);
  secured.enable();
  TestMember& follower = secured.cluster.follower();
  secured.cluster.isolate(follower.id());
  ASSERT_EQ(secured.root.set_password("worker", "new"), "ok");
  ASSERT_EQ(secured.root.add_user("newcomer"), "ok");
  TestClient client(secured.cluster, follower);
  EXPECT_EQ(client.log_in(TestClient::password("worker", "new")), "noQuorum");
  EXPECT_EQ(client.log_in(TestClient::password("newcomer")), "noQuorum");
  EXPECT_EQ(client.log_in(TestClient::password("root")), "ok");
}

TEST(Login, Fleet_GetsIn_AllAtOnce) {
  SecuredCluster secured(1);
  secured.enable();
  std::vector<capnp::RemotePromise<schema::Coord::LoginResults>> logins;
  for (int i = 0; i < 300; ++i) {
    auto request = TestClient(secured.cluster, secured.leader).bootstrap.loginRequest();
    TestClient::password("worker")(request.initCredentials());
    logins.push_back(request.send());
  }
  for (auto& login : logins) ASSERT_TRUE(secured.cluster.wait(kj::mv(login)).getLogin().hasToken());
}

TEST(Login, Certificate_StandsForItsUser_OrForAMember) {
  SecuredCluster secured(1);
  const auto showing = [&](const char* name, bool member) {
    return TestClient(
        secured.cluster, secured.leader,
        {.address = "client:1", .certificate_name = name, .member_certificate = member});
  };
  EXPECT_EQ(showing("nobody", false).log_in(), "ok");
  secured.enable();
  EXPECT_EQ(showing("nobody", false).log_in(), "unauthenticated");
  TestClient worker = showing("worker", false);
  ASSERT_EQ(worker.log_in(), "ok");
  EXPECT_EQ(worker.write(commands::put("app/a", "1")), "ok");
  ASSERT_EQ(secured.root.change([](auto out) { out.setRemoveUser("worker"); }), "ok");
  EXPECT_EQ(worker.read("app/a"), "unauthenticated");

  TestClient member = showing("n2", true);
  ASSERT_EQ(member.log_in(), "ok");
  EXPECT_EQ(member.send(member.services().getCluster().membersRequest()), "ok");
  auto remove = member.services().getMembership().changeRequest();
  remove.initChange().setRemove(9);
  EXPECT_EQ(member.send(kj::mv(remove)), "unauthenticated");
  EXPECT_EQ(member.read("app/a"), "unauthenticated");
  EXPECT_EQ(member.send(member.services().getMaintenance().snapshotRequest()), "unauthenticated");
}

TEST(Login, Strangers_TakeNoConnectionSlot_WhileAccessControlIsOn) {
  SecuredCluster secured(1, [](ApiOptions& options) { options.limits.clients.connections = 8; });
  secured.enable();
  std::deque<TestClient> strangers;
  int admitted = 0;
  for (int i = 0; i < 20; ++i) {
    ClientPeer peer{.address = "stranger:1", .logged_in = [&admitted] { ++admitted; }};
    ASSERT_EQ(strangers.emplace_back(secured.cluster, secured.leader, peer).log_in(), "ok");
  }
  EXPECT_EQ(admitted, 0);
  EXPECT_EQ(secured.connect(secured.leader, "worker").read("app/a"), "ok");
}

TEST(Login, RateLimit_CountsEachUser_WhateverTheAddress) {
  SecuredCluster secured(
      1, [](ApiOptions& options) { options.limits.clients.client_operations_per_second = 20; });
  TestClient first = secured.connect(secured.leader, "worker");
  TestClient second(secured.cluster, secured.leader, {.address = "elsewhere:1"});
  ASSERT_EQ(second.log_in(TestClient::password("worker")), "ok");
  first.read_all(std::vector(40, commands::single("app/a")));
  EXPECT_EQ(second.read("app/a"), "overloaded");
  EXPECT_EQ(secured.root.read("app/a"), "ok");
}

TEST(Login, Secret_IsWipedFromTheRequest) {
  std::string request = "hunter2";
  EXPECT_EQ(take_secret(request).view(), "hunter2");
  EXPECT_EQ(request, std::string(7, '\0'));
}

TEST(Token, Expires_UnlessRenewed_AndEndsItsWatch) {
  SecuredCluster secured(1, [](ApiOptions& options) { options.token_ttl = seconds(1); });
  secured.enable();
  TestClient worker = secured.connect(secured.leader, "worker");
  EXPECT_GT(worker.login().getTtlMs(), 900U);
  const auto watched = worker.watch("app/");
  secured.cluster.run(milliseconds(700));
  EXPECT_GT(
      secured.cluster.wait(worker.services().getAuth().renewRequest().send()).getLogin().getTtlMs(),
      900U);
  secured.cluster.run(milliseconds(700));
  EXPECT_EQ(worker.read("app/a"), "ok");
  EXPECT_EQ(watched->verdict, "ok");
  secured.cluster.run(milliseconds(700));
  EXPECT_EQ(worker.read("app/a"), "unauthenticated");
  EXPECT_EQ(worker.write(commands::put("app/a", "1")), "unauthenticated");
  EXPECT_EQ(watched->verdict, "unauthenticated");
}

TEST(Token, IsAccepted_ByAMemberThatLoadedItFromASnapshot) {
  SecuredCluster secured(3);
  secured.enable();
  TestMember& follower = secured.cluster.follower();
  secured.cluster.isolate(follower.id());
  const std::string token = secured.connect(secured.leader, "worker").login().getToken();
  follower.install_snapshot_of(secured.leader);
  TestClient client(secured.cluster, follower);
  ASSERT_EQ(client.log_in(TestClient::token(token)), "ok");
  EXPECT_EQ(client.login().getUser(), "worker");
  EXPECT_FALSE(client.login().hasToken());
}

TEST(Password, OnlyOnesOwn_CanBeChanged_WhichEndsTheLogins) {
  SecuredCluster secured(1);
  secured.enable();
  TestClient worker = secured.connect(secured.leader, "worker");
  EXPECT_EQ(worker.set_password("root", "mine"), "permissionDenied");
  EXPECT_EQ(worker.set_password("worker", std::string(1025, 'x')), "invalidArgument");
  ASSERT_EQ(worker.set_password("worker", "new"), "ok");
  EXPECT_EQ(worker.read("app/a"), "unauthenticated");
  EXPECT_EQ(worker.log_in(TestClient::password("worker")), "unauthenticated");
  EXPECT_EQ(worker.log_in(TestClient::password("worker", "new")), "ok");
}

TEST(Password, IsNotSetByACertificate_UnlessItIsAnAdministrators) {
  SecuredCluster secured(3);
  ASSERT_EQ(secured.root.set_password("guest", ""), "ok");
  secured.enable();
  for (const std::string user : {"guest", "worker", "root"}) {
    TestClient client(secured.cluster, secured.cluster.follower(),
                      {.address = "client:1", .certificate_name = user});
    ASSERT_EQ(client.log_in(), "ok");
    EXPECT_EQ(client.set_password(user, "mine"), user == "root" ? "ok" : "permissionDenied");
  }
}

TEST(Password, IsNotSetByALimitedToken_ButByAFullOne) {
  SecuredCluster secured(3);
  secured.enable();
  for (const bool limited : {true, false}) {
    TestClient lender(secured.cluster, secured.leader);
    const auto credentials = [limited](schema::Credentials::Builder out) {
      TestClient::password("worker")(out);
      out.setLimited(limited);
    };
    ASSERT_EQ(lender.log_in(credentials), "ok");
    TestClient borrower(secured.cluster, secured.cluster.follower());
    ASSERT_EQ(borrower.log_in(TestClient::token(lender.login().getToken())), "ok");
    EXPECT_EQ(borrower.write(commands::put("app/a", "1")), "ok");
    EXPECT_EQ(borrower.set_password("worker", "mine"), limited ? "permissionDenied" : "ok");
  }
}

TEST(Audit, NamesLoginsRefusalsAndAdministration_ButNoSecrets) {
  const auto path =
      std::filesystem::path(testing::TempDir()) / fmt::format("coord-audit-{}.log", ::getpid());
  SecuredCluster secured(1, [&](ApiOptions& options) { options.audit_log = path; });
  secured.enable();
  TestClient worker = secured.connect(secured.leader, "worker");
  EXPECT_EQ(worker.write(commands::put("other", "secret value")), "permissionDenied");
  EXPECT_EQ(worker.log_in(TestClient::password("root", "secret guess")), "unauthenticated");
  auto compact = secured.root.services().getMaintenance().compactRequest();
  compact.setRevision(99);
  EXPECT_EQ(secured.root.send(kj::mv(compact)), "futureRevision");
  const auto join = [](schema::Write::Builder out) {
    out.initGroup().setName(bytes("g"));
    out.getGroup().setLease(1);
    out.getGroup().initJoin().setValue(bytes("secret address"));
  };
  const auto break_shard = [](schema::Write::Builder out) {
    out.initGroup().setName(bytes("g"));
    out.getGroup().initBreakShard().setNumber(3);
  };
  secured.root.write_all({commands::grant(1, {.ttl_ms = 60'000}), join, break_shard});
  const std::string log = test::file_text(path);
  std::filesystem::remove(path);
  for (
      const char* line :
      {R"x("event":"admin","user":"","address":"client:1","what":"Auth.change (addUser = (user = \"root\"))","outcome":"ok")x",
       R"("event":"login","user":"worker","address":"client:1","what":"password","outcome":"ok")",
       R"("user":"root","address":"client:1","what":"password","outcome":"unauthenticated")",
       R"("user":"worker","address":"client:1","what":"Kv.write","outcome":"permissionDenied")",
       R"("user":"root","address":"client:1","what":"Maintenance.compact (revision = 99)",
       "breakShard = (number = 3", R"("outcome":"futureRevision")"}) {
    EXPECT_THAT(log, HasSubstr(line));
  }
  for (const char* secret : {"secret", "argon2", "coord_"}) {
    EXPECT_THAT(log, testing::Not(HasSubstr(secret)));
  }
}

}  // namespace
}  // namespace coord::service
