#include "service/frontend/logins.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "schema/codec.h"
#include "tests/service/api/secured.h"

namespace coord::frontend {
namespace {

constexpr LoginPolicy kTokens{.profile = {.ignores_invalid_token = true},
                              .client_name = "test",
                              .parse = set_token,
                              .concurrent = true};

struct CountingEndpoint final : service::DirectEndpoint {
  using DirectEndpoint::DirectEndpoint;
  schema::Coord::Client connect(service::ClientPeer peer) override {
    ++connections;
    return DirectEndpoint::connect(std::move(peer));
  }
  int connections = 0;
};

struct ConcurrentLogins : testing::Test {
  service::TestCluster cluster{1};
  CountingEndpoint endpoint{cluster.leader().api()};
  Context context{endpoint, {}};
  Logins logins{context, kTokens, {.address = "test:1"}};
};

TEST_F(ConcurrentLogins, Requests_ShareOneLogin_WhenTheFirstIsCancelled) {
  auto first = logins.log_in("");
  auto second = logins.log_in("");
  auto third = logins.log_in("");
  first = nullptr;
  const LoginPtr login = *cluster.wait(kj::mv(second));
  EXPECT_EQ(*cluster.wait(kj::mv(third)), login);
  EXPECT_EQ(logins.find(""), login);
  EXPECT_EQ(endpoint.connections, 1);
}

TEST_F(ConcurrentLogins, Login_IsKept_WhenAllItsRequestsWereCancelled) {
  static_cast<void>(logins.log_in(""));
  cluster.run(milliseconds(5));
  EXPECT_NE(logins.find(""), nullptr);
}

TEST_F(ConcurrentLogins, UnusedLogins_AreDropped_AndThoseInUseAreLimited) {
  std::vector<LoginPtr> in_use = {*cluster.wait(logins.log_in("held"))};
  const std::weak_ptr<Login> unused = *cluster.wait(logins.log_in("unused"));
  for (std::size_t i = 0; i < Logins::kKept; ++i) {
    EXPECT_TRUE(cluster.wait(logins.log_in("brief" + std::to_string(i))).ok());
  }
  EXPECT_TRUE(unused.expired());
  EXPECT_EQ(logins.find("held"), in_use.front());

  while (in_use.size() < Logins::kMax) {
    in_use.push_back(*cluster.wait(logins.log_in(std::to_string(in_use.size()))));
  }
  EXPECT_EQ(cluster.wait(logins.log_in("more")).error().code, ErrorCode::kOverloaded);
  in_use.pop_back();
  EXPECT_TRUE(cluster.wait(logins.log_in("more")).ok());
}

// The credentials are a user's name, and stand for that user's password.
Status set_password(std::string_view user, schema::Credentials::Builder out) {
  out.initPassword().setUser(to_text(std::string(user)));
  out.getPassword().setPassword(to_data("secret of " + std::string(user)));
  return Status::success();
}

TEST(PasswordLogin, IsStaleAtHalfItsTtl_UnlessARequestKeepsItAlive) {
  service::SecuredCluster secured(1, [](auto& options) { options.token_ttl = seconds(2); });
  secured.enable();
  Context context(secured.leader.api().endpoint, {});
  const LoginPolicy policy{.profile = {}, .client_name = "test", .parse = set_password};
  Logins logins(context, policy, {.address = "test:1"});
  const LoginPtr login = *secured.cluster.wait(logins.log_in("worker"));
  {
    const auto renewing = login->keep_alive();
    secured.cluster.run(milliseconds(4500));
  }
  EXPECT_EQ(logins.find("worker"), login);
  EXPECT_EQ(logins.find("workes"), nullptr);
  secured.cluster.run(seconds(1));
  EXPECT_EQ(logins.find("worker"), nullptr);
}

}  // namespace
}  // namespace coord::frontend
