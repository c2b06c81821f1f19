// Users, roles and tokens: who may change them, their limits, and how they are stored.
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "service/state/encoding.h"
#include "service/state/limits.h"
#include "service/state/records.h"
#include "tests/service/state/access_fixture.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

class UsersAndRoles : public AccessFixture {
 protected:
  std::vector<Rule> rules_of(const std::string& name) {
    for (const RoleRecord& role : access().roles("").items) {
      if (role.name == name) return role.rules;
    }
    ADD_FAILURE() << "no role " << name;
    return {};
  }
};

TEST(AccessLevel, AuthCommands_AreRefused_UntilLevel3) {
  Machine m;
  m.apply(raise_level(2));
  m.write_all({grant(1), put("a", "1", {.lease = 1})});
  EXPECT_EQ(m.apply(add_user("ann")).failure.value().code, ErrorCode::kUnsupported);
  m.state().save();
  MapTables::Contents before = m.tables().contents();
  m.apply(raise_level(3));
  EXPECT_EQ(m.tables().contents(), before) << "raising converts nothing";
  EXPECT_FALSE(m.apply(add_user("ann")).failure);
}

// An older member refuses both, so a newer one must too. It also stores nothing for a disable.
TEST_F(UsersAndRoles, BackupRightAndFirstAdmin_WaitForLevel4) {
  const CommandFill first_admin = [](schema::Command::Builder command) {
    command.initAuth().initFirstAdmin().setUser("ann");
  };
  EXPECT_EQ(by_root(allow("ann", Right::kBackup)), "unsupported");
  administer({disable_auth()});
  EXPECT_FALSE(access().was_ever_enabled());
  EXPECT_EQ(run(first_admin), "unsupported");

  m_.apply(raise_level(4));
  EXPECT_EQ(run(allow("ann", Right::kBackup, prefix("a/"))), "invalidArgument");
  EXPECT_EQ(run(allow("ann", Right::kBackup)), "ok");
  EXPECT_EQ(run(first_admin), "ok");
  EXPECT_TRUE(access().enabled() && access().is_admin("ann"));
  EXPECT_EQ(access().user("ann")->password_hash, "");
  EXPECT_EQ(run(first_admin), "userExists");
  administer({disable_auth()});
  m_.restart();
  EXPECT_EQ(run(first_admin), "userExists");
  EXPECT_FALSE(access().enabled());
}

TEST(AccessLevel, RaisingFromLevel1_IncludesLevel2) {
  Machine m;
  m.set_now(5000);
  m.apply(raise_level(3));
  EXPECT_EQ(m.state().level(), 3);
  EXPECT_EQ(m.state().revision(), Revision(1));
  EXPECT_TRUE(m.state().revision_at(5000).ok());
}

TEST(AccessLevel, RaisingFromLevel2_DoesNotHideADivergence) {
  Machine one;
  Machine other;
  for (Machine* m : {&one, &other}) {
    m->apply(raise_level(2));
    m->write(put("a", m == &one ? "1" : "2"));
    m->apply(raise_level(3));
  }
  EXPECT_NE(one.state().position().digest, other.state().position().digest);
}

TEST_F(UsersAndRoles, Changes_NeedAnAdministrator_OnlyWhileEnabled) {
  const std::vector<CommandFill> changes = {add_user("eve"),
                                            set_password("bob", "new"),
                                            add_role("r"),
                                            allow("r", Right::kRead),
                                            unset_rules("r", {{}}),
                                            grant_role("ann", "admin"),
                                            revoke_role("bob", "bob"),
                                            remove_role("r"),
                                            remove_user("eve"),
                                            disable_auth(),
                                            enable_auth()};
  const auto before = m_.tables().contents();
  for (const auto& change : changes) {
    EXPECT_EQ(run(as("ann", change)), "permissionDenied");
    EXPECT_EQ(run(as("nobody", change)), "unauthenticated");
    EXPECT_EQ(run(change), "unauthenticated");
  }
  EXPECT_EQ(m_.tables().contents(), before);
  administer({disable_auth()});
  for (const auto& change : changes) EXPECT_EQ(run(change), "ok");
}

TEST_F(UsersAndRoles, RepeatedChanges_Succeed_ExceptAddingAndRemoving) {
  administer({enable_auth(), grant_role("ann", "ann"), revoke_role("ann", "bob"),
              unset_rules("ann", {{}})});
  EXPECT_EQ(access().user("ann")->roles, std::vector<std::string>{"ann"});
  EXPECT_EQ(by_root(add_user("ann")), "userExists");
  EXPECT_EQ(by_root(add_role("admin")), "roleExists");
  EXPECT_EQ(by_root(remove_user("eve")), "userNotFound");
  EXPECT_EQ(by_root(set_password("eve", "x")), "userNotFound");
  EXPECT_EQ(by_root(grant_role("eve", "ann")), "userNotFound");
  EXPECT_EQ(by_root(grant_role("ann", "none")), "roleNotFound");
  EXPECT_EQ(by_root(remove_role("none")), "roleNotFound");
  EXPECT_EQ(by_root(allow("none", Right::kRead)), "roleNotFound");
}

TEST_F(UsersAndRoles, Enable_IsRefused_WithoutAnAdministrator) {
  administer({disable_auth(), remove_user("root")});
  EXPECT_EQ(run(enable_auth()), "invalidArgument");
  EXPECT_FALSE(access().enabled());
  EXPECT_EQ(run(allow("ann", Right::kAdmin)), "ok");
  EXPECT_EQ(run(enable_auth()), "ok");
}

TEST_F(UsersAndRoles, LastAdministrator_CannotLoseTheRight) {
  EXPECT_EQ(by_root(remove_user("root")), "invalidArgument");
  EXPECT_EQ(by_root(revoke_role("root", "admin")), "invalidArgument");
  administer({allow("ann", Right::kAdmin), remove_user("root")});
  for (const auto& change : {remove_user("ann"), revoke_role("ann", "ann"), remove_role("ann"),
                             unset_rules("ann", {{.right = Right::kAdmin}})}) {
    EXPECT_EQ(run(as("ann", change)), "invalidArgument");
  }
  EXPECT_EQ(run(as("ann", deny("ann", Right::kWrite))), "ok");
  EXPECT_EQ(code(write_as("ann", put("a", "1"))), "ok") << "admin overrides a deny";
  EXPECT_EQ(run(as("ann", grant_role("ann", "admin"))), "ok");
  EXPECT_EQ(run(as("ann", remove_role("ann"))), "ok");
}

TEST_F(UsersAndRoles, BuiltInRole_CannotBeChanged) {
  EXPECT_EQ(by_root(remove_role("admin")), "invalidArgument");
  EXPECT_EQ(by_root(deny("admin", Right::kRead)), "invalidArgument");
  EXPECT_EQ(rules_of("admin"), std::vector<Rule>{{.right = Right::kAdmin}});
}

TEST_F(UsersAndRoles, Names_MustBePlain) {
  const std::string longest(limits::kAccountNameBytesMax, 'x');
  administer({add_user("a.b+c@example.org"), add_user("_svc-1"), add_user(longest)});
  for (const std::string& name : std::vector<std::string>{"",
                                                          "a b",
                                                          "a(b)",
                                                          "a:b",
                                                          "a/b",
                                                          "-x",
                                                          "..",
                                                          "a\n",
                                                          "\xc3\xa4",
                                                          {"a\0b", 3},
                                                          longest + "x"}) {
    EXPECT_EQ(by_root(add_user(name)), "invalidArgument") << name;
    EXPECT_EQ(by_root(add_role(name)), "invalidArgument") << name;
  }
}

TEST_F(UsersAndRoles, InvalidRule_FailsTheWholeChange) {
  const auto with = [&](const RuleFill& rule) { return by_root(set_rules("ann", {{}, rule})); };
  EXPECT_EQ(with({.range = single("")}), "emptyKey");
  EXPECT_EQ(with({.range = half_open("b", "a")}), "reversedRange");
  EXPECT_EQ(with({.range = half_open("a", "a")}), "invalidArgument");
  EXPECT_EQ(with({.right = Right::kAdmin, .range = prefix("app/")}), "invalidArgument");
  EXPECT_EQ(with({.right = Right::kAdmin, .deny = true}), "invalidArgument");
  EXPECT_EQ(with({.right = static_cast<Right>(9)}), "unsupported");
  EXPECT_TRUE(rules_of("ann").empty());
}

TEST_F(UsersAndRoles, Rule_ReplacesTheOneWithTheSameRightAndKeys) {
  administer({allow("ann", Right::kRead, prefix("a")), allow("ann", Right::kWrite, prefix("a")),
              deny("ann", Right::kRead, half_open("a", "b"))});
  const Rule write{.right = Right::kWrite, .begin = "a"};
  const Rule denied{.kind = KeyRange::Kind::kHalfOpen, .begin = "a", .end = "b", .deny = true};
  EXPECT_EQ(rules_of("ann"), (std::vector<Rule>{denied, write}));
  administer({unset_rules("ann", {{.range = prefix("a")}})});
  EXPECT_EQ(rules_of("ann"), std::vector<Rule>{write});
}

TEST_F(UsersAndRoles, RemovedRole_IsRevoked_EvenIfAddedAgain) {
  administer(
      {grant_role("bob", "ann"), remove_role("ann"), add_role("ann"), allow("ann", Right::kWrite)});
  m_.restart();
  EXPECT_TRUE(access().user("ann")->roles.empty());
  EXPECT_EQ(access().user("bob")->roles, std::vector<std::string>{"bob"});
  EXPECT_EQ(code(write_as("bob", put("a", "1"))), "permissionDenied");
}

TEST_F(UsersAndRoles, RulesAndRolesOfAUser_AreLimited) {
  std::vector<RuleFill> rules;
  while (rules.size() < limits::kRoleRulesMax) {
    rules.push_back({.range = single(std::to_string(rules.size()))});
  }
  administer({set_rules("ann", rules), deny("ann", Right::kRead, single("7"))});
  EXPECT_EQ(by_root(allow("ann", Right::kLock)), "quotaExceeded");
  rules.emplace_back();
  EXPECT_EQ(by_root(set_rules("bob", rules)), "tooManyOperations");
  administer({allow("bob", Right::kRead, prefix(std::string(limits::kRoleBytesMax, 'x')))});
  EXPECT_EQ(by_root(allow("bob", Right::kRead, prefix("y"))), "quotaExceeded");

  for (std::size_t i = 1; i < limits::kUserRolesMax; ++i) {
    administer({add_role(std::to_string(i)), grant_role("ann", std::to_string(i))});
  }
  EXPECT_EQ(by_root(grant_role("ann", "bob")), "quotaExceeded");
  EXPECT_EQ(by_root(grant_role("ann", "1")), "ok");
}

TEST_F(UsersAndRoles, UsersAndRoles_AreLimited_AndListedInPages) {
  for (std::size_t i = 3; i < limits::kUsersMax; ++i) administer({add_user(std::to_string(i))});
  for (std::size_t i = 3; i < limits::kRolesMax; ++i) administer({add_role(std::to_string(i))});
  EXPECT_EQ(by_root(add_user("eve")), "quotaExceeded");
  EXPECT_EQ(by_root(add_role("eve")), "quotaExceeded");
  std::size_t listed = 0;
  std::string after;
  for (bool more = true; more;) {
    const auto page = access().users(after);
    ASSERT_LT(after, page.items.at(0).name);
    EXPECT_LT(page.items.size(), limits::kUsersMax / 4);
    listed += page.items.size();
    after = page.items.back().name;
    more = page.more;
  }
  EXPECT_EQ(listed, limits::kUsersMax);
}

// Members of different versions compare digests of these bytes.
TEST_F(UsersAndRoles, StoredFormat_NeverChanges) {
  using namespace std::string_literals;
  administer({remove_user("bob"), remove_role("bob"), remove_user("ann"), add_user("ann", "h"),
              grant_role("ann", "ann"), deny("ann", Right::kLock, half_open("a", "c"))});
  ASSERT_EQ(run(as("ann", "t", add_token("h", 0x0102))), "ok");
  write_as("ann", grant(7));
  const std::string three = "\3\0\0\0"s;
  const std::string one = "\1\0\0\0"s;
  const std::string added = "\x0e\0\0\0\0\0\0\0"s;
  auto records = m_.tables().contents()[static_cast<std::size_t>(Table::kAuth)];
  records.erase("user root");
  EXPECT_EQ(records, (std::map<std::string, std::string>{
                         {"enabled", "\1"},
                         {"role ann", "\1" + one + "\2\1\2" + one + "a" + one + "c"},
                         {"token t", "\1" + added + "\2\1\0\0\0\0\0\0ann"s},
                         {"user ann", "\1" + added + added + one + "h" + one + three + "ann"}}));
  const std::string lease(m_.tables().get(Table::kLeases, number_key(7)).value());
  EXPECT_EQ(lease.front(), '\2');
  EXPECT_TRUE(lease.ends_with(three + "ann" + added));
}

class Logins : public AccessFixture {
 protected:
  bool valid(std::string_view user, std::string_view token, std::uint64_t now_ms = 0) {
    return access().authenticate({.user = user, .token_hash = token, .now_ms = now_ms}).ok();
  }
  // Faster than logins: stores tokens "USER 0", "USER 1", ..., which expire in that order.
  void store_tokens(const std::string& user, std::size_t count, std::uint64_t first_expiry_ms) {
    const Index password = access().user(user)->password_set_at;
    for (std::size_t i = 0; i < count; ++i) {
      std::string record;
      Encoder(record).u8(1).u64(password.value()).u64(first_expiry_ms + i).rest(user);
      m_.tables().put(Table::kAuth, "token " + user + " " + std::to_string(i), record);
    }
  }
};

TEST_F(Logins, Token_IsValidForItsUser_UntilItExpires) {
  m_.set_now(1000);
  ASSERT_EQ(log_in("ann", "t", 500), "ok");
  m_.restart();
  EXPECT_TRUE(valid("ann", "t", 1499));
  EXPECT_FALSE(valid("ann", "t", 1500));
  EXPECT_FALSE(valid("ann", "other"));
  EXPECT_FALSE(valid("root", "t"));
  m_.set_now(1400);
  EXPECT_EQ(run(as("ann", "t", renew_token(500))), "ok");
  EXPECT_EQ(access().token("t")->expires_ms, 1900u);
  m_.set_now(1900);
  EXPECT_EQ(run(as("ann", "t", renew_token(500))), "unauthenticated");
  EXPECT_EQ(access().token_count(), 0u);
}

TEST_F(Logins, Tokens_StillExpire_AfterAStampFarInTheFuture) {
  m_.set_now(1'000'000'000);
  write_as("root", put("a", "1"));
  m_.set_now(1000);
  ASSERT_EQ(log_in("ann", "t", 500), "ok");
  EXPECT_EQ(code(write_as("ann", grant(1), "t")), "ok");
  m_.set_now(1500);
  EXPECT_EQ(code(write_as("ann", grant(2), "t")), "unauthenticated");
}

TEST_F(Logins, Login_IsRefused_UnlessItMatchedTheCurrentPassword) {
  administer({set_password("ann", "new")});
  EXPECT_EQ(log_in("ann", "t", 500), "unauthenticated");
  EXPECT_EQ(log_in("eve", "t", 500), "unauthenticated");
  EXPECT_EQ(run(as("root", "t", add_token("", 500))), "unauthenticated") << "root has no password";
  EXPECT_EQ(log_in("bob", "t", 0), "zeroTtl");
  EXPECT_EQ(log_in("bob", "", 500), "invalidArgument");
  EXPECT_EQ(run(as("root", renew_token(500))), "invalidArgument");
  EXPECT_EQ(access().token_count(), 0u);
}

TEST_F(Logins, Token_CanBeChangedByItsUserOnly) {
  ASSERT_EQ(log_in("ann", "t", UINT64_MAX), "ok");
  EXPECT_EQ(log_in("bob", "t", 1), "unauthenticated");
  EXPECT_EQ(run(as("bob", "t", renew_token(1))), "unauthenticated");
  EXPECT_EQ(run(as("bob", "t", remove_token())), "unauthenticated");
  EXPECT_TRUE(valid("ann", "t", 5));
  EXPECT_EQ(run(as("ann", "t", remove_token())), "ok");
  EXPECT_EQ(run(as("ann", "t", remove_token())), "ok") << "a retry";
  EXPECT_FALSE(valid("ann", "t"));
}

TEST_F(Logins, NewPassword_EndsTheUsersTokens) {
  ASSERT_EQ(log_in("ann", "t", 500), "ok");
  ASSERT_EQ(log_in("bob", "u", 500), "ok");
  EXPECT_EQ(run(as("ann", "t", set_password("ann", "new"))), "ok");
  EXPECT_FALSE(valid("ann", "t"));
  EXPECT_EQ(access().token("t"), nullptr);
  EXPECT_TRUE(valid("bob", "u"));
  EXPECT_EQ(run(as("ann", "t", set_password("ann", "new"))), "ok") << "a retry";
  EXPECT_EQ(run(as("ann", "t", set_password("ann", "newer"))), "unauthenticated");
  EXPECT_EQ(access().user("ann")->password_hash, "new");
}

TEST_F(Logins, EndedTokens_AreInvalidAtOnce_AndPurgedInSteps) {
  constexpr std::size_t kCount = 5 * limits::kTokensPurgedMax;
  store_tokens("ann", kCount, 1000);
  m_.restart();
  m_.tables().take_steps();
  administer({remove_user("ann"), add_user("ann", "hash of ann")});
  EXPECT_LE(m_.tables().take_steps().writes, 2 + limits::kTokensPurgedMax);
  m_.restart();
  for (std::size_t i = 0; i < kCount; ++i) EXPECT_FALSE(valid("ann", "ann " + std::to_string(i)));
  for (std::size_t left = 4; left > 0; --left) {
    EXPECT_EQ(access().token_count(), left * limits::kTokensPurgedMax);
    m_.apply(renew({}));
  }
  EXPECT_EQ(access().token_count(), 0u);
}

TEST_F(Logins, Login_EvictsTheTokenThatExpiresFirst_AtEitherLimit) {
  static_assert(limits::kUserTokensMax >= 2 * 10'000, "a fleet of one user, logging in again");
  store_tokens("bob", 2, 500);
  store_tokens("ann", limits::kUserTokensMax, 1000);
  // Beyond the limit of one user, which only a login enforces.
  store_tokens("root", limits::kTokensMax - limits::kUserTokensMax - 2, 100);
  m_.restart();
  ASSERT_EQ(log_in("ann", "t", 50'000), "ok");
  EXPECT_FALSE(valid("ann", "ann 0"));
  EXPECT_TRUE(valid("ann", "ann 1") && valid("ann", "t") && valid("root", "root 0"));
  EXPECT_EQ(run(as("ann", "t", renew_token(60'000))), "ok");
  EXPECT_TRUE(valid("ann", "ann 1"));
  ASSERT_EQ(log_in("bob", "u", 50'000), "ok");
  EXPECT_FALSE(valid("root", "root 0"));
  EXPECT_TRUE(valid("bob", "bob 0") && valid("bob", "u"));
  EXPECT_EQ(access().token_count(), limits::kTokensMax);
}

TEST_F(Logins, Version_Increases_WhenADecisionMayChange) {
  const auto changes = [&](const CommandFill& command) {
    const Index version = access().version();
    const Index rules = access().rules_version();
    m_.apply(command);
    return access().rules_version() > rules ? "rules"
           : access().version() > version   ? "tokens"
                                            : "";
  };
  EXPECT_STREQ(changes(as("ann", "t", add_token("hash of ann", 500))), "");
  EXPECT_STREQ(changes(as("ann", "u", add_token("hash of ann", 500))), "");
  EXPECT_STREQ(changes(as("ann", "t", renew_token(500))), "");
  EXPECT_STREQ(changes(as("root", writes({put("a", "1")}))), "");
  EXPECT_STREQ(changes(as("ann", disable_auth())), "");
  EXPECT_STREQ(changes(as("ann", "t", remove_token())), "tokens");
  EXPECT_STREQ(changes(as("root", deny("ann", Right::kRead))), "rules");
  m_.set_now(500);
  EXPECT_STREQ(changes(renew({})), "tokens");

  Machine later;
  later.become(m_);
  later.apply(as("root", remove_user("ann")));
  const Index before = access().version();
  m_.become(later);
  EXPECT_GT(access().rules_version(), before);
  EXPECT_EQ(access().user("ann"), nullptr);
}

}  // namespace
}  // namespace coord::service
