// Logins, tokens, refusals and quotas, as the application sees them.
#include <cstdlib>
#include <string>
#include <vector>

#include "tests/client/simulated_client.h"

namespace coord::fake {
namespace {

using AuthKind = op::ChangeAuth::Kind;

class LoginTest : public SimulatedClientTest {
 protected:
  LoginTest() {
    access.enabled = true;
    access.passwords = {{"ada", "secret"}};
    options.user = "ada";
    options.password = "secret";
  }

  void forget_credentials() {
    options.user = {};
    options.password = {};
  }
  void restart_all() {
    for (std::size_t i = 0; i < cluster.size(); ++i) member(i).cut();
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
    cluster.state.applied.clear();
    std::vector<std::optional<Result<PutResult>>> results(count);
    std::vector<std::string> expected;
    for (std::size_t i = 0; i < count; ++i) {
      client().async_put("k", std::to_string(i), into(results[i]));
      expected.push_back("put k=" + std::to_string(i));
    }
    for (auto& result : results) EXPECT_TRUE(wait(result).ok());
    EXPECT_EQ(cluster.state.applied, expected);
  }
  static Error overloaded(const char* message) {
    return {.code = ErrorCode::kOverloaded, .message = message, .retry_after = seconds(1)};
  }

  AccessControl& access = cluster.access;
  std::vector<std::string> seen;
  std::optional<Error> watch_error;
};

// ---- Passwords and tokens

TEST_F(LoginTest, Password_IsSentOnce_AcrossConnectionsRestartsAndManyTtls) {
  access.token_ttl = seconds(9);
  ASSERT_TRUE(put("a", "1").ok());
  restart_all();
  cluster.elect(&member(1));
  pass(seconds(40));
  ASSERT_TRUE(put("a", "2").ok());
  EXPECT_EQ(access.password_logins, 1u);
  EXPECT_EQ(access.failed_logins, 0u);
}

TEST_F(LoginTest, Login_IsNotDelayed_WhenAMemberHangs) {
  cluster.elect(&member(2));
  member(0).mute = member(1).mute = true;
  const Instant start = now();
  ASSERT_TRUE(put("a", "1").ok());
  EXPECT_LT(now() - start, milliseconds(200));
}

TEST_F(LoginTest, Login_SucceedsElsewhere_WhenAMemberHangsAfterReceivingThePassword) {
  cluster.elect(&member(2));
  member(0).stopped = member(1).stopped = true;
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(LoginTest, Writes_ApplyOnceAndInOrder_WhenTheTokenIsEvicted) {
  ASSERT_TRUE(put("a", "1").ok());
  access.tokens.clear();
  expect_puts_in_order(200);
  EXPECT_EQ(access.password_logins, 2u);
}

TEST_F(LoginTest, WriteInFlight_KeepsItsOutcome_WhileTheConnectionLogsInAgain) {
  ASSERT_TRUE(put("a", "1").ok());
  member(0).faults = {Fault::kServeLate};
  std::optional<Result<PutResult>> slow;
  client().async_put("slow", "1", {.retry = Retry::kNever}, into(slow));
  settle();
  access.tokens.clear();
  EXPECT_TRUE(put("b", "1", {.retry = Retry::kNever}).ok());
  EXPECT_TRUE(wait(slow).ok());
}

TEST_F(LoginTest, LockAndWatch_Survive_WhenTheTokenIsEvicted) {
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  const Watcher watcher = watch_all();
  pass(seconds(1));
  ASSERT_TRUE(put("a", "1").ok());
  access.tokens.clear();
  ASSERT_TRUE(put("b", "1").ok());
  pass(seconds(1));
  access.tokens.clear();
  pass(seconds(15));
  ASSERT_TRUE(put("c", "1").ok());
  pass(seconds(1));
  EXPECT_TRUE(held->held());
  EXPECT_EQ(seen, (std::vector<std::string>{"a", "b", "c"}));
  EXPECT_FALSE(watch_error.has_value());
}

TEST_F(LoginTest, FirstWatchOfAConnection_Opens_WhenItsTokenWasEvicted) {
  ASSERT_TRUE(put("a", "1").ok());
  access.tokens.clear();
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
  access.tokens.clear();
  EXPECT_TRUE(perform(op::EndpointStatus{"member2:1", {}}).ok());
  EXPECT_EQ(access.password_logins, 2u);
}

TEST_F(LoginTest, WrongPassword_FailsAtOnce_AndIsSentRarely) {
  options.password = "guess";
  member(2).mute = true;
  EXPECT_EQ(expect_quick_failure(ErrorCode::kUnauthenticated), "wrong user or password");
  pass(seconds(300));
  EXPECT_EQ(access.failed_logins, 1u) << "an idle client tried again";
  for (int i = 0; i < 60; ++i) {
    expect_quick_failure(ErrorCode::kUnauthenticated);
    pass(seconds(1));
  }
  EXPECT_LE(access.failed_logins, 7u);
  access.passwords["ada"] = "guess";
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
  access.enabled = false;
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(LoginTest, IncompleteCredentials_AreAnInvalidArgument) {
  options.password = {};
  expect_quick_failure(ErrorCode::kInvalidArgument);
}

TEST_F(LoginTest, Client_KeepsWorking_WhenItsUserIsCreatedAndAccessControlEnabled) {
  access.enabled = false;
  access.passwords.clear();
  ASSERT_TRUE(put("a", "1").ok());
  expect_error(perform(op::Login{}), ErrorCode::kUnauthenticated);
  access.passwords["ada"] = "secret";
  access.enabled = true;
  EXPECT_TRUE(put("a", "2").ok());
  access.enabled = false;
  EXPECT_TRUE(put("a", "3").ok());
}

TEST_F(LoginTest, Credentials_AreHarmless_WhenMembersAreTooOld) {
  access.enabled = false;
  for (std::size_t i = 0; i < cluster.size(); ++i) member(i).knows_logins = false;
  EXPECT_TRUE(put("a", "1").ok());
  expect_error(perform(op::GetAuthStatus{}), ErrorCode::kUnsupported);
  expect_error(perform(op::Login{}), ErrorCode::kUnsupported);
}

TEST_F(LoginTest, LocalRead_Succeeds_WhenALoginWithoutQuorumGivesNoToken) {
  cluster.elect(nullptr);
  EXPECT_TRUE(perform(op::Get{"a", {.consistency = Consistency::local()}}).ok());
  expect_error(perform(op::Login{milliseconds(300)}), ErrorCode::kNoQuorum);
  cluster.elect(&member(0));
  const auto login = perform(op::Login{});
  ASSERT_TRUE(login.ok());
  EXPECT_TRUE(access.tokens.contains(std::string(login->token.reveal())));
}

TEST_F(LoginTest, Token_IsKept_WhenAMemberOfAnotherClusterRefusesIt) {
  ASSERT_TRUE(put("a", "1").ok());
  member(2).restart_alone();
  member(2).login_error = make_error(ErrorCode::kUnauthenticated, "the token is not valid");
  member(0).cut();
  pass(seconds(5));
  EXPECT_TRUE(put("a", "2").ok());
  EXPECT_EQ(access.password_logins, 1u);
}

TEST_F(LoginTest, OwnToken_IsLoggedOutOnClose) {
  ASSERT_TRUE(put("a", "1").ok());
  ASSERT_EQ(access.tokens.size(), 1u);
  const Session session = *perform(op::DefaultSession{});  // keeps the engine running
  destroy_client();
  pass(milliseconds(100));
  EXPECT_TRUE(access.tokens.empty());
  EXPECT_TRUE(cluster.state.sessions.empty());
}

TEST_F(LoginTest, SharedToken_OutlivesItsClients_UntilLogout) {
  const auto login = perform(op::Login{});
  ASSERT_TRUE(login.ok());
  EXPECT_EQ(login->ttl, access.token_ttl);
  forget_credentials();
  options.token = login->token;
  for (int i = 0; i < 2; ++i) {
    const Session session = *perform(op::DefaultSession{});
    destroy_client();
    pass(seconds(1));
  }
  ASSERT_TRUE(put("a", "1").ok());
  EXPECT_EQ(access.password_logins, 1u);
  EXPECT_TRUE(perform(op::Logout{}).ok());
  EXPECT_TRUE(access.tokens.empty());
  expect_quick_failure(ErrorCode::kUnauthenticated);
}

TEST_F(LoginTest, InvalidToken_FailsAtOnce_AndIsNotRetriedInTheBackground) {
  forget_credentials();
  options.token = "stale";
  expect_quick_failure(ErrorCode::kUnauthenticated);
  pass(seconds(300));
  EXPECT_LE(access.failed_logins, cluster.size());
}

TEST_F(LoginTest, TokenOfAnotherUser_IsNotUsed) {
  access.passwords["bob"] = "other";
  options.token = perform(op::Login{})->token;
  destroy_client();
  options.user = "bob";
  options.password = "other";
  EXPECT_EQ(perform(op::GetAuthStatus{})->user, "bob");
}

// ---- Lost rights

TEST_F(LoginTest, SessionLockAndWatch_End_WhenTheRightIsRevoked) {
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  const Watcher watcher = watch_all();
  pass(seconds(1));
  EXPECT_TRUE(held->session().status().ok());
  access.denies = true;
  cluster.state.break_lock("l");  // any change wakes the fake's watches
  ASSERT_TRUE(pass_until([&] { return !held->session().alive(); }, seconds(3)));
  EXPECT_TRUE(held->stop_token().stop_requested());
  expect_error(held->session().status(), ErrorCode::kPermissionDenied);
  ASSERT_TRUE(watch_error.has_value());
  EXPECT_EQ(watch_error->code, ErrorCode::kPermissionDenied);
}

TEST_F(LoginTest, Session_Ends_WhenSomebodyChangesThePassword) {
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  access.passwords["ada"] = "new";
  access.tokens.clear();
  ASSERT_TRUE(pass_until([&] { return !held->held(); }, seconds(4)));
  expect_error(held->session().status(), ErrorCode::kUnauthenticated);
}

TEST_F(LoginTest, DeniedLock_LeavesNothingToCleanUp) {
  ASSERT_TRUE(put("a", "1").ok());
  member(0).validation_error = ErrorCode::kPermissionDenied;
  expect_error(lock("l"), ErrorCode::kPermissionDenied);
  const std::size_t writes = member(0).writes;
  pass(seconds(5));
  EXPECT_EQ(member(0).writes, writes);
}

// ---- Administration

TEST_F(LoginTest, AddAndRemove_Succeed_WhenTheirLostFirstAttemptWasApplied) {
  cluster.auth_faults = {Fault::kApplyThenDrop};
  EXPECT_TRUE(perform(op::ChangeAuth{.kind = AuthKind::kAddUser, .user = "bob"}).ok());
  cluster.auth_faults = {Fault::kApplyThenDrop};
  EXPECT_TRUE(perform(op::ChangeAuth{.kind = AuthKind::kRemoveUser, .user = "bob"}).ok());
  expect_error(perform(op::ChangeAuth{.kind = AuthKind::kRemoveUser, .user = "bob"}),
               ErrorCode::kUserNotFound);
}

TEST_F(LoginTest, AddOfAnExistingUser_Fails_EvenAfterALostAttempt) {
  cluster.auth_faults = {Fault::kApplyThenDrop};
  const auto added = perform(op::ChangeAuth{.kind = AuthKind::kAddUser, .user = "ada"});
  ASSERT_FALSE(added.ok());
  EXPECT_EQ(added.error().code, ErrorCode::kUserExists);
}

TEST_F(LoginTest, UserList_JoinsThePages) {
  access.passwords.insert({{"bob", ""}, {"cy", ""}, {"di", ""}, {"ed", ""}});
  const auto users = perform(op::ListUsers{});
  ASSERT_TRUE(users.ok());
  ASSERT_EQ(users->size(), 5u);
  EXPECT_EQ(users->back().name, "ed");
}

TEST_F(LoginTest, Client_UsesItsNewPassword_EvenIfTheResponseToTheChangeIsLost) {
  for (const Fault fault : {Fault::kServe, Fault::kApplyThenDrop}) {
    cluster.auth_faults = {fault};
    const Secret password = access.passwords["ada"] + "+";
    EXPECT_TRUE(
        perform(op::ChangeAuth{.kind = AuthKind::kSetPassword, .user = "ada", .password = password})
            .ok());
    EXPECT_TRUE(put("a", "1").ok());
  }
}

// ---- Quotas

TEST_F(LoginTest, RateLimitedClient_KeepsOrderLockAndConnections_WithoutSpinning) {
  options.timeout = seconds(30);
  auto held = lock("l");
  ASSERT_TRUE(held.ok());
  access.rate = 20;
  expect_puts_in_order(300);
  EXPECT_TRUE(held->held());
  EXPECT_LE(access.rate_refusals, 10u);
  EXPECT_EQ(member(0).connections, 1u);
}

TEST_F(LoginTest, Batches_AreSentOneAtATime_AfterARefusal) {
  ASSERT_TRUE(put("a", "1").ok());
  access.rate = 10;
  ASSERT_TRUE(put("a", "2").ok());
  std::vector<std::optional<Result<PutResult>>> results(200);
  for (auto& result : results) client().async_put("k", "v", into(result));
  settle();
  ASSERT_GT(access.rate_refusals, 0u);
  access.rate = 0;
  member(0).faults = {Fault::kServeLate};
  const std::size_t calls = member(0).write_calls;
  pass(milliseconds(200));
  EXPECT_EQ(member(0).write_calls, calls + 1);
  for (auto& result : results) EXPECT_TRUE(wait(result).ok());
}

TEST_F(LoginTest, RateLimit_IsTheError_OfWritesThatTimeOut) {
  ASSERT_TRUE(put("a", "1").ok());
  access.rate = 1;
  std::vector<std::optional<Result<PutResult>>> results(66);
  for (std::size_t i = 0; i < 65; ++i) client().async_put("k", "v", into(results[i]));
  EXPECT_EQ(expect_error(wait(results[64]), ErrorCode::kOverloaded), "over the rate limit");
  client().async_put("k", "v", into(results[65]));
  EXPECT_EQ(expect_error(wait(results[65]), ErrorCode::kOverloaded), "over the rate limit");
  EXPECT_EQ(access.rate_refusals, 1u);
}

TEST_F(LoginTest, PrefixQuota_IsRetriedOnlyWhileItsUsageIsUnknown) {
  ASSERT_TRUE(put("a", "1").ok());
  member(0).validation_error = ErrorCode::kQuotaExceeded;
  expect_quick_failure(ErrorCode::kQuotaExceeded);
  member(0).validation_error = ErrorCode::kOverloaded;
  std::optional<Result<PutResult>> result;
  client().async_put("b", "1", into(result));
  pass(seconds(1));
  member(0).validation_error.reset();
  EXPECT_TRUE(wait(result).ok());
}

TEST_F(LoginTest, ConnectionQuota_IsTheErrorAtTheTimeout_UnlessAMemberHasRoom) {
  for (std::size_t i = 0; i < cluster.size(); ++i) member(i).login_error = overloaded("no room");
  EXPECT_NE(expect_error(put("a", "1"), ErrorCode::kOverloaded).find("member2:1: no room"),
            std::string::npos);
  EXPECT_LE(member(1).connections, 6u);
  expect_error(perform(op::Members{}), ErrorCode::kOverloaded);
  member(1).login_error.reset();
  member(1).refuses = false;
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(LoginTest, NewWatch_FailsWithTheQuota_AfterFewAttempts) {
  ASSERT_TRUE(put("a", "1").ok());
  for (std::size_t i = 0; i < cluster.size(); ++i) member(i).watch_error = overloaded("too many");
  const Watcher watcher = watch_all();
  ASSERT_TRUE(pass_until([&] { return watch_error.has_value(); }, options.timeout));
  EXPECT_EQ(watch_error->message, "too many");
  EXPECT_LE(member(0).watch_calls + member(1).watch_calls + member(2).watch_calls, 8u);
}

// ---- TLS and options

TEST_F(LoginTest, TlsFailure_IsQuick_OnlyIfEveryMemberFailsThatWay) {
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    member(i).login_error = make_error(ErrorCode::kTls, "TLS only");
  }
  expect_quick_failure(ErrorCode::kTls);
  pass(seconds(60));
  EXPECT_EQ(member(1).connections, 1u);
  member(0).login_error.reset();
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
}  // namespace coord::fake
