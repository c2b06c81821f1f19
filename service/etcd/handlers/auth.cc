// etcd's Auth service: logins, users, and the switch for access control.
#include "service/etcd/handlers/auth.h"

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "schema/codec.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/handlers.h"

namespace coord::service::etcd {

namespace {

constexpr KnownError kNotEnabled{Code::kFailedPrecondition,
                                 "etcdserver: authentication is not enabled"};
constexpr KnownError kWrongPassword{
    Code::kInvalidArgument, "etcdserver: authentication failed, invalid user ID or password"};
constexpr KnownError kNoRootUser{Code::kFailedPrecondition, "etcdserver: root user does not exist"};
constexpr KnownError kNoRootRole{Code::kFailedPrecondition,
                                 "etcdserver: root user does not have root role"};
constexpr KnownError kRoleNotGranted{Code::kFailedPrecondition,
                                     "etcdserver: role is not granted to the user"};
constexpr KnownError kHashedPassword{
    Code::kInvalidArgument,
    "hashedPassword is not supported, because Coord stores argon2id hashes: send the password"};

bool has_role(schema::UserInfo::Reader user, std::string_view role) {
  for (const auto held : user.getRoles()) {
    if (view(held) == role) return true;
  }
  return false;
}

// --- Access control and logins -------------------------------------------------------------------

rpc::Task<CallStatus> report_auth(Call& call, const pb::Empty&, pb::AuthStatusResponse& response) {
  const auto reply = co_await call.services().getAuth().statusRequest().send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  convert(reply.getHeader(), *response.mutable_header());
  response.set_enabled(reply.getLogin().getEnabled());
  co_return CallStatus();
}

// etcdctl answers kNoRootRole by adding and granting that role.
rpc::Task<CallStatus> check_root(Call& call) {
  const std::string name(kRoot);
  const auto root = co_await find_user(call, name);
  if (root.hasFailure()) {
    const Error error = decode(root.getFailure());
    if (error.code == ErrorCode::kUserNotFound) co_return kNoRootUser;
    co_return to_status(error);
  }
  if (!has_role(root.getUsers()[0], role_of_members(kRoot))) co_return kNoRootRole;
  co_return CallStatus();
}

rpc::Task<CallStatus> enable_auth(Call& call, const pb::Empty&, pb::Done& response) {
  const auto current = co_await call.services().getAuth().statusRequest().send();
  if (!current.getLogin().getEnabled()) {
    CallStatus status = co_await check_root(call);
    if (!status.ok()) co_return status;
  }
  auto change = new_change(call);
  change.getChange().setEnable();
  co_return co_await commit(kj::mv(change), response);
}

rpc::Task<CallStatus> disable_auth(Call& call, const pb::Empty&, pb::Done& response) {
  auto change = new_change(call);
  change.getChange().setDisable();
  return commit(kj::mv(change), response);
}

// etcd's clients do not retry "too many requests". So a login that is throttled, perhaps for the
// failures of others at its address, waits for its turn.
rpc::Task<LoginReply> create_token_in_turn(Call& call, const pb::PasswordRequest& request) {
  constexpr seconds kWaitMax{10};
  const Instant until =
      std::min(call.shared.now() + kWaitMax, call.deadline.value_or(Instant::max()));
  while (true) {
    auto reply =
        co_await call.logins.create_token(request.name(), request.password(), LoginFor::kHolder);
    if (!reply.hasFailure()) co_return kj::mv(reply);
    const Error error = decode(reply.getFailure());
    const bool again = co_await frontend::await_quota(call.shared, error, until);
    if (!again) co_return kj::mv(reply);
  }
}

rpc::Task<CallStatus> authenticate(Call& call, const pb::PasswordRequest& request,
                                   pb::TokenResponse& response) {
  const auto reply = co_await create_token_in_turn(call, request);
  if (reply.hasFailure()) {
    const Error error = decode(reply.getFailure());
    if (error.code == ErrorCode::kUnauthenticated) co_return kWrongPassword;
    co_return to_status(error);
  }
  const auto login = reply.getLogin();
  if (!login.getEnabled()) co_return kNotEnabled;
  if (login.getToken().size() == 0) co_return kTimedOut;
  convert(reply.getHeader(), *response.mutable_header());
  response.set_token(login.getToken().cStr());
  co_return CallStatus();
}

// etcd's Go client logs in before each stream. It resumes its watches after UNAVAILABLE, but not if
// the text is one of etcd's, which replaces the code. If the call requires a leader and there is
// none, serve() refuses the next attempt.
rpc::Task<CallStatus> serve_authenticate(Call& call) {
  const CallStatus status = co_await unary<authenticate>(call);
  if (status != CallStatus(kTimedOut) && status != CallStatus(kNoLeader)) co_return status;
  co_return CallStatus{Code::kUnavailable, "cannot log in without a quorum: " + status.message};
}

// --- Users ---------------------------------------------------------------------------------------
// A change first looks its user up, so that a name which Coord does not allow is "not found".

rpc::Task<CallStatus> add_user(Call& call, const pb::UserAddRequest& request, pb::Done& response) {
  if (request.name().empty()) co_return kNoUser;
  const bool has_password = !request.options().no_password();
  if (has_password && !request.hashedpassword().empty()) co_return kHashedPassword;
  auto change = new_change(call);
  auto account = change.getChange().initAddUser();
  account.setUser(to_text(request.name()));
  if (has_password) account.setPassword(to_data(request.password()));
  co_return co_await commit(kj::mv(change), response);
}

rpc::Task<CallStatus> get_user(Call& call, const pb::NameRef& request,
                               pb::RolesResponse& response) {
  const auto user = co_await find_user(call, request.name());
  if (user.hasFailure()) co_return to_status(user.getFailure());
  convert(user.getHeader(), *response.mutable_header());
  for (const auto role : user.getUsers()[0].getRoles()) {
    if (auto name = name_for_members(view(role))) response.add_roles(std::move(*name));
  }
  std::sort(response.mutable_roles()->begin(), response.mutable_roles()->end());
  co_return CallStatus();
}

rpc::Task<CallStatus> list_users(Call& call, const pb::Empty&, pb::UsersResponse& response) {
  return for_each_user(call, *response.mutable_header(),
                       [&response](auto user) { response.add_users(user.getName().cStr()); });
}

rpc::Task<CallStatus> delete_user(Call& call, const pb::NameRef& request, pb::Done& response) {
  if (request.name() == kRoot) {
    CallStatus status = co_await require_disabled(call);
    if (!status.ok()) co_return status;
  }
  const auto user = co_await find_user(call, request.name());
  if (user.hasFailure()) co_return to_status(user.getFailure());
  auto change = new_change(call);
  change.getChange().setRemoveUser(to_text(request.name()));
  co_return co_await commit(kj::mv(change), response);
}

rpc::Task<CallStatus> change_password(Call& call, const pb::PasswordRequest& request,
                                      pb::Done& response) {
  if (!request.hashedpassword().empty()) co_return kHashedPassword;
  const auto user = co_await find_user(call, request.name());
  if (user.hasFailure()) co_return to_status(user.getFailure());
  auto change = new_change(call);
  auto account = change.getChange().initSetPassword();
  account.setUser(to_text(request.name()));
  account.setPassword(to_data(request.password()));
  co_return co_await commit(kj::mv(change), response);
}

rpc::Task<CallStatus> grant_role(Call& call, const pb::GrantRoleRequest& request,
                                 pb::Done& response) {
  const auto user = co_await find_user(call, request.user());
  if (user.hasFailure()) co_return to_status(user.getFailure());
  const std::string role = role_of_members(request.role());
  const auto found = co_await find_role(call, role);
  if (found.hasFailure()) co_return to_status(found.getFailure());
  auto change = new_change(call);
  auto grant = change.getChange().initGrantRole();
  grant.setUser(to_text(request.user()));
  grant.setRole(to_text(role));
  co_return co_await commit(kj::mv(change), response);
}

rpc::Task<CallStatus> revoke_role(Call& call, const pb::RevokeRoleRequest& request,
                                  pb::Done& response) {
  if (request.name() == kRoot && request.role() == kRoot) {
    CallStatus status = co_await require_disabled(call);
    if (!status.ok()) co_return status;
  }
  const auto user = co_await find_user(call, request.name());
  if (user.hasFailure()) co_return to_status(user.getFailure());
  const std::string role = role_of_members(request.role());
  if (!has_role(user.getUsers()[0], role)) co_return kRoleNotGranted;
  auto change = new_change(call);
  auto grant = change.getChange().initRevokeRole();
  grant.setUser(to_text(request.name()));
  grant.setRole(to_text(role));
  co_return co_await commit(kj::mv(change), response);
}

}  // namespace

// --- Calls of Coord's Auth service ---------------------------------------------------------------

kj::Promise<UsersReply> find_user(Call& call, const std::string& name) {
  auto request = call.services().getAuth().usersRequest();
  request.setOnly(to_text(name));
  request.setDeadlineMs(call.deadline_ms());
  return request.send();
}

kj::Promise<RolesReply> find_role(Call& call, const std::string& role) {
  auto request = call.services().getAuth().rolesRequest();
  request.setOnly(to_text(role));
  request.setDeadlineMs(call.deadline_ms());
  return request.send();
}

AuthChangeRequest new_change(Call& call) {
  auto request = call.services().getAuth().changeRequest();
  request.setRefuseGain(true);  // etcd's clients cannot even see that a role denies something
  request.setDeadlineMs(call.deadline_ms());
  return request;
}

rpc::Task<CallStatus> commit(AuthChangeRequest request, pb::Done& response) {
  const auto reply = co_await request.send();
  if (!reply.hasFailure()) {
    convert(reply.getHeader(), *response.mutable_header());
    co_return CallStatus();
  }
  // etcd's texts for these errors, about key space and the leader, would mislead.
  const Error error = decode(reply.getFailure());
  if (error.outcome == Outcome::kNotApplied &&
      (error.code == ErrorCode::kQuotaExceeded || error.code == ErrorCode::kUnreachable)) {
    const bool is_limit = error.code == ErrorCode::kQuotaExceeded;
    co_return CallStatus{is_limit ? Code::kResourceExhausted : Code::kUnavailable, error.message};
  }
  co_return to_status(error);
}

rpc::Task<CallStatus> for_each_user(Call& call, pb::Header& header,
                                    std::function<void(schema::UserInfo::Reader)> visit) {
  for (std::string after;;) {
    auto request = call.services().getAuth().usersRequest();
    request.setAfter(to_text(after));
    request.setDeadlineMs(call.deadline_ms());
    const auto page = co_await request.send();
    if (page.hasFailure()) co_return to_status(page.getFailure());
    convert(page.getHeader(), header);
    for (const auto user : page.getUsers()) {
      visit(user);
      after = view(user.getName());
    }
    if (!page.getMore()) co_return CallStatus();
  }
}

// Succeeds for other callers, so that the gate refuses and records their change.
rpc::Task<CallStatus> require_disabled(Call& call) {
  const auto reply = co_await call.services().getAuth().statusRequest().send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  if (reply.getLogin().getEnabled() && reply.getLogin().getAdmin()) co_return kInvalidManagement;
  co_return CallStatus();
}

std::span<const Method> auth_methods() {
  using enum Method::Kind;
  static constexpr std::array kMethods = {
      Method{"/etcdserverpb.Auth/AuthEnable", "/auth/enable", unary<enable_auth>},
      Method{"/etcdserverpb.Auth/AuthDisable", "/auth/disable", unary<disable_auth>},
      Method{"/etcdserverpb.Auth/AuthStatus", "/auth/status", unary<report_auth>, kOpen},
      Method{"/etcdserverpb.Auth/Authenticate", "/auth/authenticate", serve_authenticate, kOpen},
      Method{"/etcdserverpb.Auth/UserAdd", "/auth/user/add", unary<add_user>},
      Method{"/etcdserverpb.Auth/UserGet", "/auth/user/get", unary<get_user>},
      Method{"/etcdserverpb.Auth/UserList", "/auth/user/list", unary<list_users>},
      Method{"/etcdserverpb.Auth/UserDelete", "/auth/user/delete", unary<delete_user>},
      Method{"/etcdserverpb.Auth/UserChangePassword", "/auth/user/changepw",
             unary<change_password>},
      Method{"/etcdserverpb.Auth/UserGrantRole", "/auth/user/grant", unary<grant_role>},
      Method{"/etcdserverpb.Auth/UserRevokeRole", "/auth/user/revoke", unary<revoke_role>},
      Method{"/etcdserverpb.Auth/RoleAdd", "/auth/role/add", unary<add_role>},
      Method{"/etcdserverpb.Auth/RoleGet", "/auth/role/get", unary<get_role>},
      Method{"/etcdserverpb.Auth/RoleList", "/auth/role/list", unary<list_roles>},
      Method{"/etcdserverpb.Auth/RoleDelete", "/auth/role/delete", unary<delete_role>},
      Method{"/etcdserverpb.Auth/RoleGrantPermission", "/auth/role/grant", unary<grant_permission>},
      Method{"/etcdserverpb.Auth/RoleRevokePermission", "/auth/role/revoke",
             unary<revoke_permission>},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
