// etcd's calls with tokens and certificates.
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "tests/service/etcd/auth_fixture.h"

namespace coord::service::etcd {
namespace {

constexpr seconds kShortTokenTtl{2};

void shorten_tokens(ApiOptions& options) {
  options.token_ttl = kShortTokenTtl;
}

std::unique_ptr<TestCall> watch_app_key(TestClient& client) {
  auto stream = client.open("/etcdserverpb.Watch/Watch");
  stream->write(parse<pb::WatchRequest>("create_request { key: 'app/k' }"));
  const auto created = stream->read<pb::WatchResponse>();
  EXPECT_TRUE(created && created->created() && !created->canceled());
  return stream;
}

bool delivers_event(TestCall& stream) {
  const auto response = stream.read<pb::WatchResponse>(seconds(1));
  return response && response->events_size() == 1;
}

TEST(Logins, Connection_CountsOnce_AndOnlyAfterAUserLoggedIn) {
  SecuredCluster secured(
      1, [](ApiOptions& options) { options.limits.clients.client_connections = 2; });
  secured.enable();
  int admitted = 0;
  const ClientPeer peer{.address = "host:1", .logged_in = [&admitted] { ++admitted; }};
  std::vector<std::unique_ptr<TestClient>> clients;
  for (int i = 0; i < 3; ++i) {
    clients.push_back(std::make_unique<TestClient>(secured.cluster, secured.leader, peer));
    EXPECT_EQ(put_error(*clients.back(), "app/k"), kNoUser.text);
  }
  EXPECT_EQ(admitted, 0);

  for (const char* user : {"root", "worker", "root", "worker"}) {
    authenticate_as(*clients[0], user);
    EXPECT_EQ(put_error(*clients[0], "app/k"), "");
  }
  EXPECT_GT(admitted, 0);
  authenticate_as(*clients[1], "guest");
  clients[2]->token = clients[0]->token;
  EXPECT_EQ(put_error(*clients[2], "app/k"), kTooManyRequests.text);
  clients[1].reset();
  secured.cluster.run(milliseconds(1));
  EXPECT_EQ(put_error(*clients[2], "app/k"), "");
}

TEST(Logins, Stranger_IsAdmitted_OnceAccessControlIsDisabled) {
  SecuredCluster secured(1);
  secured.enable();
  bool admitted = false;
  TestClient client(secured.cluster, secured.leader,
                    {.address = "host:1", .logged_in = [&admitted] { admitted = true; }});
  EXPECT_EQ(put_error(client, "k"), kNoUser.text);
  ASSERT_EQ(secured.root.change([](auto out) { out.setDisable(); }), "ok");
  EXPECT_EQ(put_error(client, "k"), "");
  EXPECT_TRUE(admitted);
}

TEST(Logins, Token_LivesWhileItIsUsed_AlsoWithAConnectionForEachCall) {
  SecuredCluster secured(3, shorten_tokens);
  secured.enable();
  TestClient first(secured.cluster, secured.leader);
  authenticate_as(first, "worker");
  frontend::MemoryBudget memory(secured.cluster.clock().timer, kTestMemoryBytes);
  Shared shared({.limits = etcd_limits({})}, secured.cluster.follower().api().endpoint, memory);
  for (int i = 0; i < 6; ++i) {
    secured.cluster.run(milliseconds(800));
    Logins logins(shared, {.address = "test:2"});
    TestCall call(secured.cluster, shared, logins);
    call.token = "Bearer " + first.token;
    call.start("/etcdserverpb.Maintenance/Status");
    call.write(pb::Empty());
    EXPECT_EQ(call.finish().message, "") << i;
  }
  secured.cluster.run(kShortTokenTtl + milliseconds(100));
  EXPECT_EQ(put_error(first, "app/k"), kInvalidToken.text);
}

TEST(Logins, IdleWatch_OutlivesTheTtlOfItsToken_ButNotAChangeOfThePassword) {
  SecuredCluster secured(1, shorten_tokens);
  secured.enable();
  TestClient watcher(secured.cluster, secured.leader);
  TestClient root(secured.cluster, secured.leader);
  authenticate_as(watcher, "worker");
  const auto stream = watch_app_key(watcher);
  secured.cluster.run(2 * kShortTokenTtl);
  authenticate_as(root, "root");
  EXPECT_EQ(put_error(root, "app/k"), "");
  EXPECT_TRUE(delivers_event(*stream));

  EXPECT_EQ(auth_answer<pb::PasswordRequest>(root, "UserChangePassword",
                                             "name: 'worker' password: 'new'"),
            "");
  EXPECT_EQ(put_error(root, "app/k"), "");
  EXPECT_FALSE(delivers_event(*stream));
  EXPECT_EQ(put_error(watcher, "app/k"), kInvalidToken.text);
}

TEST(Logins, Clients_AreAskedToLogIn_OnlyOnceAccessControlIsEnabled) {
  SecuredCluster secured(1);
  TestClient client(secured.cluster, secured.leader);
  const std::vector<std::string> tokens = {"", "SimpleTokenOfEtcd.17",
                                           "coord_" + std::string(64, '0')};
  for (const std::string& token : tokens) {
    client.token = token;
    EXPECT_EQ(put_error(client, "app/k"), "") << token;
  }
  secured.enable();
  TestClient later(secured.cluster, secured.leader);
  for (TestClient* connection : {&client, &later}) {
    for (const std::string& token : tokens) {
      connection->token = token;
      EXPECT_EQ(put_error(*connection, "app/k"), token.empty() ? kNoUser.text : kInvalidToken.text);
    }
    authenticate_as(*connection, "worker");
    EXPECT_EQ(put_error(*connection, "app/k"), "");
  }
}

TEST(Logins, CertificatesWatch_GoesOn_WhenItsUserIsAddedAndAccessControlIsEnabled) {
  SecuredCluster secured(1);
  TestClient client(secured.cluster, secured.leader,
                    {.address = "test:1", .certificate_name = "late"});
  const auto stream = watch_app_key(client);
  ASSERT_EQ(secured.root.add_user("late"), "ok");
  ASSERT_EQ(secured.root.grant("late", "app"), "ok");
  secured.enable();
  EXPECT_EQ(put_error(client, "app/k"), "");
  EXPECT_TRUE(delivers_event(*stream));
  EXPECT_EQ(put_error(client, "other"), kPermissionDenied.text);
}

TEST(Logins, CertificateWithoutAUser_HasNoRights_ButMayUseAPassword) {
  SecuredCluster secured(1);
  const ClientPeer peer{.address = "test:1", .certificate_name = "nobody"};
  TestClient before(secured.cluster, secured.leader, peer);
  EXPECT_EQ(put_error(before, "app/k"), "");
  secured.enable();
  TestClient after(secured.cluster, secured.leader, peer);
  for (TestClient* client : {&before, &after}) {
    EXPECT_EQ(put_error(*client, "app/k"), kPermissionDenied.text);
    authenticate_as(*client, "worker");
    EXPECT_EQ(put_error(*client, "app/k"), "");
  }
}

TEST(Logins, CallThatRequiresALeader_WaitsForAnElection_ButNotForLong) {
  TestCluster cluster(3);
  TestMember& member = cluster.follower();
  struct Electing final : DirectEndpoint {
    using DirectEndpoint::DirectEndpoint;
    bool has_leader() const override { return clock().now() >= elected_at; }
    Instant elected_at;
  } endpoint(member.api());
  endpoint.elected_at = cluster.now() + milliseconds(300);
  frontend::MemoryBudget memory(cluster.clock().timer, kTestMemoryBytes);
  Shared shared({}, endpoint, memory);
  Logins logins(shared, {.address = "test:1"});
  for (const std::string_view expected : {std::string_view(), kNoLeader.text}) {
    TestCall call(cluster, shared, logins);
    call.requires_leader = true;
    call.start("/etcdserverpb.Auth/AuthStatus");
    call.write(pb::Empty());
    EXPECT_EQ(call.finish().message, expected);
    endpoint.elected_at = cluster.now() + seconds(2);
  }
}

TEST(Logins, UnknownToken_GetsItsWatchRefused_OnAnOpenStream) {
  SecuredCluster secured(1);
  secured.enable();
  TestClient client(secured.cluster, secured.leader,
                    {.address = "test:1", .certificate_name = "root"});
  client.token = "SimpleTokenOfEtcd.17";
  const auto stream = client.open("/etcdserverpb.Watch/Watch");
  stream->write(parse<pb::WatchRequest>("create_request { key: 'app/k' }"));
  const auto refused = stream->read<pb::WatchResponse>();
  ASSERT_TRUE(refused && refused->created() && refused->canceled());
  EXPECT_EQ(refused->cancel_reason(),
            "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token");
}

TEST(Logins, EndedToken_DoesNotFallBackToTheCertificate) {
  SecuredCluster secured(1);
  TestClient client(secured.cluster, secured.leader,
                    {.address = "test:1", .certificate_name = "root"});
  client.token = "ended";
  EXPECT_EQ(put_error(client, "k"), "");
  secured.enable();
  EXPECT_EQ(put_error(client, "k"), kInvalidToken.text);
}

}  // namespace
}  // namespace coord::service::etcd
