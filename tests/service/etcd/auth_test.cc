#include <fmt/format.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "service/state/access/access_control.h"
#include "service/state/limits.h"
#include "tests/service/etcd/auth_fixture.h"
#include "tests/service/etcd/watch_fixture.h"

namespace coord::service::etcd {
namespace {

// One client on a cluster without users. The methods return as answer_of() does.
class EtcdAuth : public testing::Test {
 protected:
  ~EtcdAuth() noexcept override {}

  std::string add_user(const std::string& name) {
    return auth_answer<pb::UserAddRequest>(
        client, "UserAdd", fmt::format("name: '{0}' password: 'secret of {0}'", name));
  }
  std::string add_role(const std::string& name) {
    return auth_answer<pb::NameRef>(client, "RoleAdd", "name: '" + name + "'");
  }
  std::string delete_user(const std::string& name) {
    return auth_answer<pb::NameRef>(client, "UserDelete", "name: '" + name + "'");
  }
  std::string delete_role(const std::string& name) {
    return auth_answer<pb::RoleRef>(client, "RoleDelete", "role: '" + name + "'");
  }
  std::string grant(const std::string& user, const std::string& role) {
    return auth_answer<pb::GrantRoleRequest>(client, "UserGrantRole",
                                             fmt::format("user: '{}' role: '{}'", user, role));
  }
  std::string revoke(const std::string& user, const std::string& role) {
    return auth_answer<pb::RevokeRoleRequest>(client, "UserRevokeRole",
                                              fmt::format("name: '{}' role: '{}'", user, role));
  }
  std::string permit(const std::string& role, const std::string& permission) {
    return auth_answer<pb::GrantPermissionRequest>(
        client, "RoleGrantPermission", fmt::format("name: '{}' perm {{ {} }}", role, permission));
  }
  std::string forbid(const std::string& role, const std::string& keys) {
    return auth_answer<pb::RevokePermissionRequest>(client, "RoleRevokePermission",
                                                    fmt::format("role: '{}' {}", role, keys));
  }
  std::string user(const std::string& name) {
    return auth_answer<pb::NameRef, pb::RolesResponse>(client, "UserGet", "name: '" + name + "'");
  }
  std::string role(const std::string& name) {
    return auth_answer<pb::RoleRef, pb::PermissionsResponse>(client, "RoleGet",
                                                             "role: '" + name + "'");
  }
  std::string roles() { return auth_answer<pb::Empty, pb::RolesResponse>(client, "RoleList", ""); }
  std::string enable() { return auth_answer<pb::Empty>(client, "AuthEnable", ""); }
  std::string log_in_error(const std::string& name, const std::string& password) {
    return auth_answer<pb::PasswordRequest>(
        client, "Authenticate", fmt::format("name: '{}' password: '{}'", name, password));
  }
  void enable_as_root() {
    EXPECT_EQ(add_user("root"), "");
    EXPECT_EQ(grant("root", "root"), "");
    ASSERT_EQ(enable(), "");
    authenticate_as(client, "root");
  }
  const AccessControl& access() { return member.state().access(); }

  TestCluster cluster{1};
  TestMember& member = cluster.leader();
  TestClient client{cluster, member};
};

TEST_F(EtcdAuth, Enabling_NeedsTheRootUserWithTheRootRole) {
  const auto status = [&] {
    return auth_answer<pb::Empty, pb::AuthStatusResponse>(client, "AuthStatus", "");
  };
  EXPECT_EQ(enable(), "etcdserver: root user does not exist");
  EXPECT_EQ(add_user("root"), "");
  EXPECT_EQ(enable(), "etcdserver: root user does not have root role");
  EXPECT_EQ(log_in_error("root", "secret of root"), "etcdserver: authentication is not enabled");
  EXPECT_EQ(log_in_error("root", "wrong"), "etcdserver: authentication is not enabled");
  EXPECT_EQ(access().token_count(), 0u);
  EXPECT_EQ(status(), "");
  EXPECT_EQ(grant("root", "root"), "");
  EXPECT_EQ(enable(), "");
  EXPECT_EQ(status(), "enabled: true");
  authenticate_as(client, "root");
  EXPECT_EQ(enable(), "");
  EXPECT_EQ(auth_answer<pb::Empty>(client, "AuthDisable", ""), "");
  EXPECT_FALSE(access().enabled());
}

TEST_F(EtcdAuth, Root_CannotBeRemoved_WhileEnabled) {
  enable_as_root();
  EXPECT_EQ(add_role("root"), "");
  EXPECT_EQ(add_user("second"), "");
  EXPECT_EQ(grant("second", "root"), "");
  EXPECT_EQ(delete_user("root"), "etcdserver: invalid auth management");
  EXPECT_EQ(delete_role("root"), "etcdserver: invalid auth management");
  EXPECT_EQ(revoke("root", "root"), "etcdserver: invalid auth management");
  EXPECT_EQ(revoke("second", "root"), "");
  EXPECT_FALSE(access().is_admin("second"));
}

TEST_F(EtcdAuth, RootRole_IsListedOnceAdded_AndItsMembersAreAdministrators) {
  EXPECT_EQ(add_user("ann"), "");
  EXPECT_EQ(grant("ann", "root"), "");
  EXPECT_TRUE(access().is_admin("ann"));
  EXPECT_EQ(user("ann"), R"(roles: "root")");
  EXPECT_EQ(roles(), "");
  EXPECT_EQ(role("root"), "etcdserver: role name not found");
  EXPECT_EQ(delete_role("root"), "etcdserver: role name not found");
  EXPECT_EQ(add_role("root"), "");
  EXPECT_EQ(add_role("root"), "etcdserver: role name already exists");
  EXPECT_EQ(permit("root", "key: 'a'"), "");
  EXPECT_EQ(role("root"), R"(perm { key: "a" })");
  EXPECT_EQ(roles(), R"(roles: "root")");
  EXPECT_EQ(delete_role("root"), "");
  EXPECT_FALSE(access().is_admin("ann"));
}

TEST_F(EtcdAuth, RoleNamedAdmin_IsAnOrdinaryRole) {
  enable_as_root();
  EXPECT_EQ(add_user("ann"), "");
  EXPECT_EQ(grant("ann", "admin"), "etcdserver: role name not found");
  EXPECT_EQ(revoke("root", "admin"), "etcdserver: role is not granted to the user");
  for (const char* name : {"builder", "admin"}) {
    EXPECT_EQ(add_role(name), "");
    EXPECT_EQ(grant("ann", name), "");
  }
  EXPECT_EQ(permit("admin", "permType: WRITE key: 'a'"), "");
  EXPECT_EQ(roles(), R"(roles: "admin" roles: "builder")");
  EXPECT_EQ(user("ann"), R"(roles: "admin" roles: "builder")");
  EXPECT_NE(add_role("etcd.admin").find("is reserved"), std::string::npos);
  EXPECT_EQ(delete_role("etcd.admin"), "etcdserver: role name not found");

  authenticate_as(client, "ann");
  EXPECT_FALSE(access().is_admin("ann"));
  EXPECT_EQ(put_error(client, "a"), "");
  EXPECT_EQ(put_error(client, "b"), kPermissionDenied.text);
}

TEST_F(EtcdAuth, MissingAndInvalidNames_GetEtcdsErrors) {
  EXPECT_EQ(add_user(""), "etcdserver: user name is empty");
  EXPECT_EQ(add_role(""), "etcdserver: role name is empty");
  EXPECT_NE(add_user("a b").find("not a valid user name"), std::string::npos);
  EXPECT_EQ(add_user("ann"), "");
  EXPECT_EQ(add_user("ann"), "etcdserver: user name already exists");
  for (const char* name : {"", "bob", "a b", "ann\\0"}) {
    for (const std::string& error :
         {user(name), delete_user(name), grant(name, "r"), revoke(name, "r")}) {
      EXPECT_EQ(error, "etcdserver: user name not found") << name;
    }
    for (const std::string& error : {role(name), delete_role(name), grant("ann", name),
                                     permit(name, "key: 'a'"), forbid(name, "key: 'a'")}) {
      EXPECT_EQ(error, "etcdserver: role name not found") << name;
    }
    EXPECT_EQ(revoke("ann", name), "etcdserver: role is not granted to the user");
  }
}

TEST_F(EtcdAuth, Permissions_AreSortedByKey_AndReplaceThoseForTheSameKeys) {
  EXPECT_EQ(add_role("r"), "");
  for (const char* permission :
       {"permType: READWRITE key: 'z' range_end: '\\0'",
        "permType: READWRITE key: 'p/' range_end: 'p0'", "permType: WRITE key: 'b' range_end: 'x'",
        "key: 'b'", "key: '' range_end: '\\0'", "permType: WRITE key: 'p/' range_end: 'p0'"}) {
    EXPECT_EQ(permit("r", permission), "") << permission;
  }
  EXPECT_EQ(role("r"), R"(perm { key: "\000" range_end: "\000" } perm { key: "b" } )"
                       R"(perm { permType: WRITE key: "b" range_end: "x" } )"
                       R"(perm { permType: WRITE key: "p/" range_end: "p0" } )"
                       R"(perm { permType: READWRITE key: "z" range_end: "\000" })");
  EXPECT_EQ(forbid("r", "key: 'z'"), "etcdserver: permission is not granted to the role");
  for (const char* keys : {"key: '\\0' range_end: '\\0'", "key: 'z' range_end: '\\0'", "key: 'b'",
                           "key: 'b' range_end: 'x'"}) {
    EXPECT_EQ(forbid("r", keys), "") << keys;
  }
  const Rule left{.right = Right::kWrite, .kind = KeyRange::Kind::kPrefix, .begin = "p/"};
  EXPECT_EQ(access().role("r")->rules, std::vector{left});
  for (const char* permission : {"key: 'b' range_end: 'a'", "key: ''", "permType: 7 key: 'a'"}) {
    EXPECT_EQ(permit("r", permission), "etcdserver: invalid auth management") << permission;
  }
}

TEST_F(EtcdAuth, RevokedUser_GetsNoEvent_ThatWasEncodedForAnother) {
  enable_as_root();
  EXPECT_EQ(add_user("reader"), "");
  EXPECT_EQ(add_role("r"), "");
  EXPECT_EQ(permit("r", "key: 'k'"), "");
  EXPECT_EQ(grant("reader", "r"), "");
  TestWatchStream kept(client);
  authenticate_as(client, "reader");
  TestWatchStream revoked(client);
  authenticate_as(client, "root");
  for (TestWatchStream* each : {&kept, &revoked}) {
    each->create("key: 'k'");
    ASSERT_TRUE(each->read()->created());
  }
  EXPECT_EQ(put_error(client, "k"), "");
  for (TestWatchStream* each : {&kept, &revoked}) EXPECT_EQ(each->read()->events_size(), 1);

  EXPECT_EQ(revoke("reader", "r"), "");
  EXPECT_EQ(put_error(client, "k"), "");
  EXPECT_EQ(kept.read()->events_size(), 1);
  const auto last = revoked.read();
  EXPECT_TRUE(last->canceled());
  EXPECT_EQ(last->events_size(), 0);
  EXPECT_EQ(revoked.next(), "nothing");
}

TEST_F(EtcdAuth, RulesThatEtcdCannotShow_SurviveItsChanges) {
  EXPECT_EQ(add_role("r"), "");
  service::TestClient native(cluster, member);
  ASSERT_EQ(native.log_in(), "ok");
  const Ruling set = native.change([](schema::AuthChange::Builder out) {
    out.initSetRules().setName("r");
    auto rules = out.getSetRules().initRules(2);
    for (auto rule : rules) commands::prefix("p/")(rule.initRange());
    rules[0].setRight(schema::Right::LOCK);
    rules[1].setRight(schema::Right::WRITE);
    rules[1].setDeny(true);
  });
  ASSERT_EQ(set, "ok");
  const std::vector<Rule> before = access().role("r")->rules;
  const std::string keys = "key: 'p/' range_end: 'p0'";
  EXPECT_EQ(role("r"), "");
  EXPECT_EQ(forbid("r", keys), "etcdserver: permission is not granted to the role");
  EXPECT_NE(permit("r", "permType: READWRITE " + keys).find("denies"), std::string::npos);
  EXPECT_EQ(permit("r", keys), "");
  EXPECT_EQ(role("r"), R"(perm { key: "p/" range_end: "p0" })");
  EXPECT_EQ(forbid("r", keys), "");
  EXPECT_EQ(access().role("r")->rules, before);
}

TEST_F(EtcdAuth, Listings_HaveAllNames_WhenTheyTakeSeveralPages) {
  constexpr int kCount = 520;
  static_assert(kCount * 256 > limits::kAccountPageBytes);
  for (int i = 0; i < kCount; ++i) {
    const std::string name = fmt::format("{:0128}", i);
    ASSERT_EQ(add_role(name), "");
    ASSERT_EQ(auth_answer<pb::UserAddRequest>(client, "UserAdd", "name: '" + name + "'"), "");
  }
  EXPECT_EQ(client.call<pb::UsersResponse>("/etcdserverpb.Auth/UserList", pb::Empty()).users_size(),
            kCount);
  EXPECT_EQ(client.call<pb::RolesResponse>("/etcdserverpb.Auth/RoleList", pb::Empty()).roles_size(),
            kCount);
}

TEST_F(EtcdAuth, Users_SeeThemselvesAndTheirRoles_AndChangeTheirOwnPassword) {
  enable_as_root();
  EXPECT_EQ(add_user("ann"), "");
  EXPECT_EQ(add_role("own"), "");
  EXPECT_EQ(add_role("other"), "");
  EXPECT_EQ(grant("ann", "own"), "");
  EXPECT_EQ(permit("own", "key: 'a'"), "");
  authenticate_as(client, "ann");
  EXPECT_EQ(user("ann"), R"(roles: "own")");
  EXPECT_EQ(role("own"), R"(perm { key: "a" })");
  for (const std::string& error :
       {user("root"), user("missing"), user(""), role("other"), role("root"), role("missing"),
        permit("own", "key: 'b'"), forbid("own", "key: 'a'"), grant("ann", "root"),
        revoke("ann", "own"), delete_user("ann"), delete_role("own")}) {
    EXPECT_EQ(error, kPermissionDenied.text);
  }
  EXPECT_EQ(
      auth_answer<pb::PasswordRequest>(client, "UserChangePassword", "name: 'ann' password: 'new'"),
      "");
  EXPECT_EQ(user("ann"), kInvalidToken.text);
  EXPECT_EQ(log_in_error("ann", "new"), "");
}

TEST_F(EtcdAuth, FailedLogins_LookAlike_AndNoErrorHasThePassword) {
  enable_as_root();
  const auto add = [&](const std::string& request) {
    return auth_answer<pb::UserAddRequest>(client, "UserAdd", request);
  };
  EXPECT_EQ(add("name: 'cert' password: 'hunter2' options { no_password: true }"), "");
  for (const char* name : {"root", "missing", "cert"}) {
    for (const char* password : {"hunter2", ""}) {
      EXPECT_EQ(log_in_error(name, password),
                "etcdserver: authentication failed, invalid user ID or password");
    }
  }
  for (const std::string& error :
       {add("name: 'a' hashedPassword: 'hunter2'"), add("name: 'a b' password: 'hunter2'"),
        add("name: 'a' password: 'hunter2" + std::string(2000, 'x') + "'"),
        auth_answer<pb::PasswordRequest>(client, "UserChangePassword",
                                         "name: 'root' hashedPassword: 'hunter2'")}) {
    EXPECT_NE(error, "");
    EXPECT_EQ(error.find("hunter2"), std::string::npos) << error;
  }
  EXPECT_EQ(access().user("a"), nullptr);
  authenticate_as(client, "root");
}

TEST_F(EtcdAuth, RightPassword_WaitsForItsTurn_AfterTheGuessesOfANeighbour) {
  enable_as_root();
  for (int i = 0; i < 5; ++i) ASSERT_NE(log_in_error("root", std::to_string(i)), "");
  EXPECT_EQ(log_in_error("root", "secret of root"), "");
}

TEST(EtcdAuthWithoutQuorum, Authenticate_IsUnavailable_RatherThanWithoutAToken) {
  SecuredCluster secured(3);
  secured.enable();
  TestMember& member = secured.cluster.follower();
  secured.cluster.isolate(member.id());
  TestClient client(secured.cluster, member);
  const auto request = parse<pb::PasswordRequest>("name: 'root' password: 'secret of root'");
  const CallStatus status =
      client.try_call<pb::TokenResponse>("/etcdserverpb.Auth/Authenticate", request).second;
  EXPECT_EQ(status.code, Code::kUnavailable);
  // etcd's Go client would give up its watches.
  EXPECT_FALSE(status.message.starts_with("etcdserver:")) << status.message;
}

}  // namespace
}  // namespace coord::service::etcd
