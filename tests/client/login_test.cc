// Logins, tokens, refusals and quotas, as the application sees them.
#include <gmock/gmock.h>

#include <cstdlib>
#include <fstream>
#include <string>
#include <vector>

#include "service/state/access/access_control.h"
#include "tests/client/simulated_client.h"
#include "tests/temporary_directory.h"

namespace coord::scripted {
namespace {

using ::testing::HasSubstr;
using AuthKind = op::ChangeAuth::Kind;

constexpr milliseconds kTokenTtl{9000};
constexpr Method kChangeAuth = capnp::typeId<schema::Auth::ChangeParams>();

// The client has the password of "ada", who does not exist yet. Access control is off.
class OpenClusterTest : public SimulatedClientTest {
 protected:
  explicit OpenClusterTest(std::uint64_t operations_per_second = 0)
      : SimulatedClientTest({.configure = [operations_per_second](service::ApiOptions& api) {
          api.token_ttl = kTokenTtl;
          api.limits.clients.client_operations_per_second = operations_per_second;
        }}) {
    options.user = "ada";
    options.password = "secret of ada";
    cluster.on(kLogin).observe = [this](Reader request, Reader response) {
      password_logins += request.as<schema::Coord::LoginParams>().getCredentials().isPassword();
      failed_logins += response.has("failure");
    };
  }

  void add_administrator(const std::string& user) {
    EXPECT_EQ(cluster.admin().add_user(user), "ok");
    EXPECT_EQ(cluster.admin().grant(user, "admin"), "ok");
  }
  void enable() {
    for (const char* user : {"root", "ada"}) add_administrator(user);
    EXPECT_EQ(cluster.admin().enable(), "ok");
  }
  void disable() {
    EXPECT_EQ(cluster.admin().change([](auto change) { change.setDisable(); }), "ok");
  }
  // This ends the user's tokens, even if the password is the same.
  void set_password(const std::string& password) {
    EXPECT_EQ(cluster.admin().set_password("ada", password), "ok");
  }
  void evict_tokens() { set_password("secret of ada"); }
  std::size_t tokens() { return cluster.state().access().token_count(); }
  void forget_credentials() {
    options.user = {};
    options.password = {};
  }
  // Expects a put to fail well before its timeout, and returns the message.
  std::string expect_quick_failure(ErrorCode code) {
    const Instant start = now();
    const auto result = put("k", "v");
    EXPECT_LT(now() - start, milliseconds(600));
    return expect_error(result, code);
  }
  template <class Response>
  static std::string expect_error(const Response& result, ErrorCode code) {
    if (result.ok()) {
      ADD_FAILURE() << "succeeded";
      return {};
    }
    EXPECT_EQ(result.error().code, code) << result.error().message;
    EXPECT_EQ(result.error().outcome, Outcome::kNotApplied) << result.error().message;
    return result.error().message;
  }
  // Collects the keys of the events, and the error that ends the watch.
  Watcher watch_all() {
    return client().watch(KeyRange::all(), {}, [this](Result<WatchUpdate> update) {
      if (!update.ok()) {
        watch_error = update.error();
        return;
      }
      for (const WatchEvent& event : update->events) seen.push_back(event.current.key);
    });
  }
  // Starts the puts 0 to count - 1 at once, and expects each to be applied once and in order.
  void expect_puts_in_order(std::size_t count) {
    std::vector<std::optional<Result<PutResult>>> results(count);
    std::vector<std::string> expected = applied();
    for (std::size_t i = 0; i < count; ++i) {
      client().async_put("k", std::to_string(i), into(results[i]));
      expected.push_back("k=" + std::to_string(i));
    }
    for (auto& result : results) EXPECT_TRUE(wait(result).ok());
    EXPECT_EQ(applied(), expected);
  }
  static Error overloaded(const char* message) {
    return {.code = ErrorCode::kOverloaded, .message = message, .retry_after = seconds(1)};
  }

  std::size_t password_logins = 0;  // including failed ones
  std::size_t failed_logins = 0;
  std::vector<std::string> seen;
  std::optional<Error> watch_error;
};

class LoginTest : public OpenClusterTest {
 protected:
  LoginTest() { enable(); }
};

TEST_F(LoginTest, Password_IsNotSent_UntilAMemberServesPlainText) {
  cluster.on(kLogin).always = refuse(ErrorCode::kTls);
  expect_error(put("k", "v"), ErrorCode::kTls);
  EXPECT_GT(failed_logins, 0u);
  EXPECT_EQ(password_logins, 0u);
  cluster.on(kLogin).always.reset();
  pass(seconds(2));
  EXPECT_TRUE(put("k", "v").ok());
  EXPECT_EQ(password_logins, 1u);
}

// ---- Passwords and tokens

TEST_F(LoginTest, Password_IsSentOnce_AcrossConnectionsRestartsAndManyTtls) {
  ASSERT_TRUE(put("a", "1").ok());
  cluster.cut_all();
  cluster.elect(1);
  pass(seconds(40));
  ASSERT_TRUE(put("a", "2").ok());
  EXPECT_EQ(password_logins, 1u);
  EXPECT_EQ(failed_logins, 0u);
}

TEST_F(LoginTest, Login_IsNotDelayed_WhenAMemberHangs) {
  cluster.elect(2);
  member(0).mute = member(1).mute = true;
  const Instant start = now();
  ASSERT_TRUE(put("a", "1").ok());
  EXPECT_LT(now() - start, milliseconds(200));
}

TEST_F(LoginTest, Login_SucceedsElsewhere_WhenAMemberHangsAfterReceivingThePassword) {
  cluster.elect(2);
  member(0).stopped = member(1).stopped = true;
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(LoginTest, Writes_ApplyOnceAndInOrder_WhenTheTokenIsEvicted) {
  ASSERT_TRUE(put("a", "1").ok());
  evict_tokens();
  expect_puts_in_order(200);
  EXPECT_EQ(password_logins, 2u);
}

TEST_F(LoginTest, WriteInFlight_KeepsItsOutcome_WhileTheConnectionLogsInAgain) {
  ASSERT_TRUE(put("a", "1").ok());
  member(0).on(kWrite).next = {kServeLate};
  std::optional<Result<PutResult>> slow;
  client().async_put("slow", "1", {.retry = Retry::kNever}, into(slow));
  settle();
  evict_tokens();
  EXPECT_TRUE(put("b", "1", {.retry = Retry::kNever}).ok());
  EXPECT_TRUE(wait(slow).ok());
}

TEST_F(LoginTest, LockAndWatch_Survive_WhenTheTokenIsEvicted) {
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  const Watcher watcher = watch_all();
  pass(seconds(1));
  ASSERT_TRUE(put("a", "1").ok());
  evict_tokens();
  ASSERT_TRUE(put("b", "1").ok());
  pass(seconds(1));
  evict_tokens();
  pass(seconds(15));
  ASSERT_TRUE(put("c", "1").ok());
  pass(seconds(1));
  EXPECT_TRUE(held->held());
  EXPECT_EQ(seen, (std::vector<std::string>{"a", "b", "c"}));
  EXPECT_FALSE(watch_error.has_value());
}

TEST_F(LoginTest, Watch_WaitsForALatePasswordFile_UntilTheTimeout) {
  const test::TemporaryDirectory directory;
  options.password_file = directory.path() / "password";
  std::ofstream(options.password_file) << "secret of ada";
  const Watcher watcher = watch_all();
  pass(seconds(1));
  set_password("second secret");
  pass(seconds(2));
  std::ofstream(options.password_file) << "second secret";
  pass(seconds(2));
  ASSERT_TRUE(put("a", "1").ok());
  pass(seconds(1));
  EXPECT_EQ(seen, std::vector<std::string>{"a"});
  set_password("third secret");
  pass(seconds(20));
  ASSERT_TRUE(watch_error.has_value());
  EXPECT_EQ(watch_error->code, ErrorCode::kUnauthenticated);
}

TEST_F(LoginTest, FirstWatchOfAConnection_Opens_WhenItsTokenWasEvicted) {
  ASSERT_TRUE(put("a", "1").ok());
  evict_tokens();
  const Watcher watcher = watch_all();
  pass(seconds(1));
  ASSERT_TRUE(put("b", "1").ok());
  pass(seconds(1));
  EXPECT_EQ(seen, std::vector<std::string>{"b"});
  EXPECT_EQ(member(0).connections + member(1).connections + member(2).connections, 3u);
}

TEST_F(LoginTest, StatusOfAnEndpoint_Succeeds_WhenTheTokenIsEvicted) {
  ASSERT_TRUE(put("a", "1").ok());
  pass(seconds(1));
  evict_tokens();
  EXPECT_TRUE(perform(op::EndpointStatus{"member2:1", {}}).ok());
  EXPECT_EQ(password_logins, 2u);
}

TEST_F(LoginTest, WrongPassword_FailsAtOnce_AndIsSentRarely) {
  options.password = "guess";
  member(2).mute = true;
  EXPECT_EQ(expect_quick_failure(ErrorCode::kUnauthenticated), "wrong user name or password");
  EXPECT_EQ(put("k", "v").error().cause, ErrorCause::kWrongPassword);
  pass(seconds(120));
  EXPECT_EQ(failed_logins, 1u) << "an idle client tried again";
  for (int i = 0; i < 60; ++i) {
    expect_quick_failure(ErrorCode::kUnauthenticated);
    pass(seconds(1));
  }
  EXPECT_LE(failed_logins, 7u);
  set_password("guess");
  pass(seconds(60));
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(LoginTest, ClientWithoutCredentials_IsRefusedAtOnce_ExceptForOpenCalls) {
  forget_credentials();
  expect_quick_failure(ErrorCode::kUnauthenticated);
  expect_error(perform(op::Members{}), ErrorCode::kUnauthenticated);
  const Watcher watcher = watch_all();
  pass(milliseconds(100));
  ASSERT_TRUE(watch_error.has_value());
  EXPECT_EQ(watch_error->code, ErrorCode::kUnauthenticated);
  const auto status = perform(op::GetAuthStatus{});
  ASSERT_TRUE(status.ok());
  EXPECT_TRUE(status->enabled);
  EXPECT_EQ(status->user, "");
  disable();
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(LoginTest, IncompleteCredentials_AreAnInvalidArgument) {
  options.password = {};
  expect_quick_failure(ErrorCode::kInvalidArgument);
}

TEST_F(OpenClusterTest, Client_KeepsWorking_WhenItsUserIsCreatedAndAccessControlEnabled) {
  ASSERT_TRUE(put("a", "1").ok());
  expect_error(perform(op::Login{}), ErrorCode::kUnauthenticated);
  enable();
  EXPECT_TRUE(put("a", "2").ok());
  disable();
  EXPECT_TRUE(put("a", "3").ok());
}

TEST_F(LoginTest, MemberList_IsServed_WhenALoginWithoutQuorumGivesNoToken) {
  cluster.lose_quorum();
  EXPECT_TRUE(perform(op::Members{}).ok());
  expect_error(perform(op::Login{milliseconds(120)}), ErrorCode::kNoQuorum);
  cluster.elect(0);
  const auto login = perform(op::Login{});
  ASSERT_TRUE(login.ok());
  EXPECT_EQ(cluster.admin().log_in(service::TestClient::token(std::string(login->token.reveal()))),
            "ok");
}

TEST_F(LoginTest, Token_IsKept_WhenAMemberOfAnotherClusterRefusesIt) {
  ASSERT_TRUE(put("a", "1").ok());
  cluster.restart_alone(2);
  member(0).cut();
  pass(seconds(5));
  EXPECT_TRUE(put("a", "2").ok());
  EXPECT_GT(failed_logins, 0u);
  EXPECT_EQ(password_logins, 1u);
}

TEST_F(LoginTest, OwnToken_IsLoggedOutOnClose) {
  ASSERT_TRUE(put("a", "1").ok());
  ASSERT_EQ(tokens(), 1u);
  const Session session = *perform(op::DefaultSession{});  // keeps the engine running
  destroy_client();
  pass(milliseconds(100));
  EXPECT_EQ(tokens(), 0u);
  EXPECT_TRUE(sessions().empty());
}

TEST_F(LoginTest, SharedToken_OutlivesItsClients_UntilLogout) {
  const auto login = perform(op::Login{});
  ASSERT_TRUE(login.ok());
  EXPECT_EQ(login->ttl, kTokenTtl);
  forget_credentials();
  options.token = login->token;
  for (int i = 0; i < 2; ++i) {
    const Session session = *perform(op::DefaultSession{});
    destroy_client();
    pass(seconds(1));
  }
  ASSERT_TRUE(put("a", "1").ok());
  EXPECT_EQ(password_logins, 1u);
  EXPECT_TRUE(perform(op::Logout{}).ok());
  EXPECT_EQ(tokens(), 0u);
  expect_quick_failure(ErrorCode::kUnauthenticated);
}

TEST_F(LoginTest, InvalidToken_FailsAtOnce_AndIsNotRetriedInTheBackground) {
  forget_credentials();
  options.token = "stale";
  expect_quick_failure(ErrorCode::kUnauthenticated);
  pass(seconds(120));
  EXPECT_LE(failed_logins, 3);
}

TEST_F(LoginTest, TokenOfAnotherUser_IsNotUsed) {
  add_administrator("bob");
  options.token = perform(op::Login{})->token;
  destroy_client();
  options.user = "bob";
  options.password = "secret of bob";
  EXPECT_EQ(perform(op::GetAuthStatus{})->user, "bob");
}

// ---- Lost rights

TEST_F(LoginTest, SessionLockAndWatch_End_WhenTheRightIsRevoked) {
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  const Watcher watcher = watch_all();
  pass(seconds(1));
  EXPECT_TRUE(held->session().status().ok());
  ASSERT_EQ(cluster.admin().revoke("ada", "admin"), "ok");
  ASSERT_TRUE(pass_until([&] { return !held->session().alive(); }, seconds(3)));
  EXPECT_TRUE(held->stop_token().stop_requested());
  expect_error(held->session().status(), ErrorCode::kPermissionDenied);
  ASSERT_TRUE(watch_error.has_value());
  EXPECT_EQ(watch_error->code, ErrorCode::kPermissionDenied);
}

TEST_F(LoginTest, Session_EndsAtItsDeadline_WhenSomebodyChangesThePassword) {
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  set_password("new");
  pass(seconds(8));
  EXPECT_TRUE(held->held());
  pass(seconds(1));
  expect_error(held->session().status(), ErrorCode::kUnauthenticated);
}

TEST_F(LoginTest, HolderAndWaiter_Survive_WhenThePasswordFileChangesLateOrEarly) {
  const test::TemporaryDirectory directory;
  options.password = {};
  options.password_file = directory.path() / "password";
  std::ofstream(options.password_file) << "secret of ada\n";
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  std::optional<Result<Lock>> waiter;
  client().async_lock("l", {}, into(waiter));
  settle();
  set_password("second");
  pass(seconds(7));
  std::ofstream(options.password_file) << "second\r\n";
  pass(seconds(5));
  std::ofstream(options.password_file) << "third";
  for (const char* password : {"second", "third"}) {
    set_password(password);
    pass(seconds(9));
    EXPECT_TRUE(held->held()) << password;
  }
  *held = Lock();
  EXPECT_TRUE(wait(waiter).ok());
}

TEST_F(LoginTest, DeniedLock_LeavesNothingToCleanUp) {
  ASSERT_TRUE(put("a", "1").ok());
  ASSERT_EQ(cluster.admin().revoke("ada", "admin"), "ok");
  expect_error(lock("l"), ErrorCode::kPermissionDenied);
  const std::size_t writes = member(0).on(kWrite).calls;
  pass(seconds(5));
  EXPECT_EQ(member(0).on(kWrite).calls, writes);
}

// ---- Administration

TEST_F(LoginTest, AddAndRemove_Succeed_WhenTheirLostFirstAttemptWasApplied) {
  cluster.on(kChangeAuth).next = {kApplyThenDrop};
  EXPECT_TRUE(perform(op::ChangeAuth{.kind = AuthKind::kAddUser, .user = "bob"}).ok());
  cluster.on(kChangeAuth).next = {kApplyThenDrop};
  EXPECT_TRUE(perform(op::ChangeAuth{.kind = AuthKind::kRemoveUser, .user = "bob"}).ok());
  expect_error(perform(op::ChangeAuth{.kind = AuthKind::kRemoveUser, .user = "bob"}),
               ErrorCode::kUserNotFound);
}

TEST_F(LoginTest, AddOfAnExistingUser_Fails_EvenAfterALostAttempt) {
  cluster.on(kChangeAuth).next = {kApplyThenDrop};
  const auto added = perform(op::ChangeAuth{.kind = AuthKind::kAddUser, .user = "ada"});
  ASSERT_FALSE(added.ok());
  EXPECT_EQ(added.error().code, ErrorCode::kUserExists);
}

TEST_F(LoginTest, UserList_JoinsThePages) {
  // Shortens the pages to two users.
  const auto keep_two = [](Reader, Builder response) {
    auto page = response.as<schema::Auth::UsersResults>();
    page.setMore(page.getUsers().size() > 2);
    auto users = page.disownUsers();
    if (page.getMore()) users.truncate(2);
    page.adoptUsers(kj::mv(users));
  };
  cluster.on(capnp::typeId<schema::Auth::UsersParams>()).always = Fault{.edit_response = keep_two};
  for (const char* user : {"bob", "cy", "di"}) add_administrator(user);
  const auto users = perform(op::ListUsers{});
  ASSERT_TRUE(users.ok());
  ASSERT_EQ(users->size(), 5u);
  EXPECT_EQ(users->back().name, "root");
}

TEST_F(LoginTest, Client_UsesItsNewPassword_EvenIfTheResponseToTheChangeIsLost) {
  std::string text = "new";
  for (const Fault& fault : {kServe, kApplyThenDrop}) {
    cluster.on(kChangeAuth).next = {fault};
    const Secret password = text += "+";
    EXPECT_TRUE(
        perform(op::ChangeAuth{.kind = AuthKind::kSetPassword, .user = "ada", .password = password})
            .ok());
    EXPECT_TRUE(put("a", "1").ok());
  }
}

// ---- Quotas

class RateLimitTest : public OpenClusterTest {
 protected:
  RateLimitTest() : OpenClusterTest(/*operations_per_second=*/20) {
    enable();
    cluster.on(kWrite).observe = [this](Reader, Reader response) {
      refusals += response.has("failure");
    };
  }
  std::size_t refusals = 0;
};

TEST_F(RateLimitTest, RateLimitedClient_KeepsOrderLockAndConnections_WithoutSpinning) {
  options.timeout = seconds(30);
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  expect_puts_in_order(300);
  EXPECT_TRUE(held->held());
  EXPECT_LE(refusals, 10u);
  EXPECT_EQ(member(0).connections, 1u);
}

TEST_F(LoginTest, Batches_AreSentOneAtATime_AfterARefusal) {
  ASSERT_TRUE(put("a", "1").ok());
  Script& writes = member(0).on(kWrite);
  writes.always = refuse(overloaded("over the rate limit"));
  std::vector<std::optional<Result<PutResult>>> results(200);
  for (auto& result : results) client().async_put("k", "v", into(result));
  settle();
  writes.always = kServeLate;
  const std::size_t calls = writes.calls;
  ASSERT_TRUE(pass_until([&] { return writes.calls > calls; }));
  pass(milliseconds(100));
  EXPECT_EQ(writes.calls, calls + 1);
  for (auto& result : results) EXPECT_TRUE(wait(result).ok());
}

TEST_F(RateLimitTest, RateLimit_IsTheError_OfWritesThatTimeOut) {
  options.timeout = milliseconds(500);
  ASSERT_TRUE(put("a", "1").ok());
  std::vector<std::optional<Result<PutResult>>> results(66);
  for (std::size_t i = 0; i < 65; ++i) client().async_put("k", "v", into(results[i]));
  EXPECT_THAT(expect_error(wait(results[64]), ErrorCode::kOverloaded),
              HasSubstr("20 operations per second"));
  client().async_put("k", "v", into(results[65]));
  EXPECT_THAT(expect_error(wait(results[65]), ErrorCode::kOverloaded),
              HasSubstr("20 operations per second"));
  EXPECT_EQ(refusals, 1u);
}

TEST_F(LoginTest, PrefixQuota_IsRetriedOnlyWhileItsUsageIsUnknown) {
  ASSERT_TRUE(put("a", "1").ok());
  member(0).on(kWrite).always = refuse_each_write(ErrorCode::kQuotaExceeded);
  expect_quick_failure(ErrorCode::kQuotaExceeded);
  member(0).on(kWrite).always = refuse_each_write(ErrorCode::kOverloaded);
  std::optional<Result<PutResult>> result;
  client().async_put("b", "1", into(result));
  pass(seconds(1));
  member(0).on(kWrite).always.reset();
  EXPECT_TRUE(wait(result).ok());
}

TEST_F(LoginTest, ConnectionQuota_IsTheErrorAtTheTimeout_UnlessAMemberHasRoom) {
  cluster.on(kLogin).always = refuse(overloaded("no room"));
  EXPECT_NE(expect_error(put("a", "1"), ErrorCode::kOverloaded).find("member2:1: no room"),
            std::string::npos);
  EXPECT_LE(member(1).connections, 6u);
  expect_error(perform(op::Members{}), ErrorCode::kOverloaded);
  member(1).on(kLogin).always = kServe;
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(LoginTest, NewWatch_FailsWithTheQuota_AfterFewAttempts) {
  ASSERT_TRUE(put("a", "1").ok());
  cluster.on(kWatch).always = refuse(overloaded("too many"));
  const Watcher watcher = watch_all();
  ASSERT_TRUE(pass_until([&] { return watch_error.has_value(); }, options.timeout));
  EXPECT_EQ(watch_error->message, "too many");
  EXPECT_LE(cluster.on(kWatch).calls, 8u);
}

// ---- TLS and options

TEST_F(LoginTest, TlsFailure_IsQuick_OnlyIfEveryMemberFailsThatWay) {
  cluster.on(kLogin).always = refuse(ErrorCode::kTls);
  expect_quick_failure(ErrorCode::kTls);
  pass(seconds(60));
  EXPECT_EQ(member(1).connections, 1u);
  member(0).on(kLogin).always = kServe;
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(LoginTest, MissingTlsFile_IsNamedOnce_AtFirstUse) {
  options.tls.ca_file = "no-such-ca.crt";
  const std::string message = expect_quick_failure(ErrorCode::kTls);
  ASSERT_NE(message.find("no-such-ca.crt"), std::string::npos) << message;
  EXPECT_EQ(message.find("no-such-ca.crt"), message.rfind("no-such-ca.crt")) << message;
  EXPECT_EQ(member(0).connections, 0u);
}

TEST(ClientOptionsTest, Environment_SetsTheOptions_OrNamesTheMalformedVariable) {
  const std::vector<std::pair<const char*, const char*>> variables = {
      {"COORDCTL_ENDPOINTS", "a:1, b:2"}, {"COORDCTL_TLS", "True"}, {"COORDCTL_PASSWORD", "pw"}};
  for (const auto& [name, value] : variables) ::setenv(name, value, 1);
  const auto options = ClientOptions::from_environment();
  ::setenv("COORDCTL_TLS", "maybe", 1);
  const auto malformed = ClientOptions::from_environment();
  for (const auto& [name, value] : variables) ::unsetenv(name);
  ASSERT_TRUE(options.ok());
  EXPECT_EQ(options->endpoints, (std::vector<std::string>{"a:1", "b:2"}));
  EXPECT_TRUE(options->tls.enabled());
  EXPECT_EQ(options->password.reveal(), "pw");
  ASSERT_FALSE(malformed.ok());
  EXPECT_TRUE(malformed.error().message.starts_with("COORDCTL_TLS "));
}

}  // namespace
}  // namespace coord::scripted
