// Operations on logins, users and roles. The client's own login is managed in logins.cc.
#include <algorithm>
#include <iterator>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "client/lib/perform/perform.h"
#include "client/lib/routing/convert.h"

namespace coord::internal {
namespace {

using AuthKind = op::ChangeAuth::Kind;

schema::Right to_wire(AccessRight right) {
  switch (right) {
    case AccessRight::kRead:
      return schema::Right::READ;
    case AccessRight::kWrite:
      return schema::Right::WRITE;
    case AccessRight::kLock:
      return schema::Right::LOCK;
    case AccessRight::kAdmin:
      return schema::Right::ADMIN;
    case AccessRight::kBackup:
      return schema::Right::BACKUP;
  }
  return schema::Right::READ;
}

void encode_account(schema::AuthChange::Account::Builder target, const op::ChangeAuth& op) {
  target.setUser(to_text(op.user));
  target.setPassword(to_data(op.password.reveal()));
}

void encode_grant(schema::AuthChange::Grant::Builder target, const op::ChangeAuth& op) {
  target.setUser(to_text(op.user));
  target.setRole(to_text(op.role));
}

void encode_binding(schema::AuthChange::Binding::Builder target, const op::ChangeAuth& op) {
  target.setUser(to_text(op.user));
  target.setIdentity(to_text(op.identity));
}

void encode_rules(schema::RoleInfo::Builder target, const op::ChangeAuth& op) {
  target.setName(to_text(op.role));
  auto rules = target.initRules(static_cast<unsigned>(op.rules.size()));
  for (unsigned i = 0; i < rules.size(); ++i) {
    rules[i].setRight(to_wire(op.rules[i].right));
    encode(rules[i].initRange(), op.rules[i].range);
    rules[i].setDeny(op.rules[i].deny);
  }
}

void encode_revocation(schema::AuthChange::Revocation::Builder target, const op::ChangeAuth& op) {
  target.setUser(to_text(op.user));
  target.setKeepPassword(op.revocation.keep_password);
  auto kept = target.initKept(static_cast<unsigned>(op.revocation.kept.size()));
  for (unsigned i = 0; i < kept.size(); ++i) encode_certificate(op.revocation.kept[i], kept[i]);
}

void encode_auth_change(schema::AuthChange::Builder target, const op::ChangeAuth& op) {
  switch (op.kind) {
    case AuthKind::kEnable:
      return target.setEnable();
    case AuthKind::kDisable:
      return target.setDisable();
    case AuthKind::kAddUser:
    case AuthKind::kEnsureUser:
      return encode_account(target.initAddUser(), op);
    case AuthKind::kSetPassword:
      return encode_account(target.initSetPassword(), op);
    case AuthKind::kRemoveUser:
      target.initCutOff().setClockMs(op.clock_ms);
      return target.setRemoveUser(to_text(op.user));
    case AuthKind::kUndoAddUser:
      target.initCutOff().setOmit(true);
      return target.setRemoveUser(to_text(op.user));
    case AuthKind::kRevokeLogins:
      target.initCutOff().setClockMs(op.clock_ms);
      return encode_revocation(target.initRevokeLogins(), op);
    case AuthKind::kRestoreLogins:
      return target.setRestoreLogins(to_text(op.user));
    case AuthKind::kGrantRole:
      return encode_grant(target.initGrantRole(), op);
    case AuthKind::kRevokeRole:
      return encode_grant(target.initRevokeRole(), op);
    case AuthKind::kAddIdentity:
      return encode_binding(target.initAddIdentity(), op);
    case AuthKind::kRemoveIdentity:
      return encode_binding(target.initRemoveIdentity(), op);
    case AuthKind::kAddRole:
      return target.setAddRole(to_text(op.role));
    case AuthKind::kRemoveRole:
      return target.setRemoveRole(to_text(op.role));
    case AuthKind::kSetRules:
      return encode_rules(target.initSetRules(), op);
    case AuthKind::kUnsetRules:
      return encode_rules(target.initUnsetRules(), op);
  }
}

// The two lists, which are sorted by name and paginated alike.
struct UserListing {
  using Info = UserInfo;
  static auto request(Connection& connection) { return connection.auth().usersRequest(); }
  static auto decode(auto answer) { return decode_all(answer.getUsers(), to_user_info); }
};
struct RoleListing {
  using Info = RoleInfo;
  static auto request(Connection& connection) { return connection.auth().rolesRequest(); }
  static auto decode(auto answer) { return decode_all(answer.getRoles(), to_role_info); }
};

// Lists all names or, unless `near` is empty, the pages from just before that name up to it.
template <class Listing>
rpc::Task<Status> list_by_name(Core& core, Instant deadline,
                               std::vector<typename Listing::Info>& all,
                               const std::string& near = {}) {
  const Call call{.deadline = deadline};
  return core.calls().read_pages(call, [&all, near](Attempt attempt, Calls::Position& position) {
    auto request = Listing::request(attempt.connection);
    request.setAfter(to_text(all.empty() ? near.substr(0, near.size() - 1) : all.back().name));
    return attempt.send(kj::mv(request), [&all, near, &position](auto answer) {
      auto page = Listing::decode(answer);
      position.more =
          answer.getMore() && !page.empty() && (near.empty() || page.back().name < near);
      std::move(page.begin(), page.end(), std::back_inserter(all));
    });
  });
}

// True if the list is known not to contain the name.
template <class Listing>
rpc::Task<bool> is_unlisted(Core& core, Instant deadline, std::string name) {
  if (name.empty()) co_return false;
  std::vector<typename Listing::Info> all;
  const Status listed = co_await list_by_name<Listing>(core, deadline, all, name);
  co_return listed.ok() && !std::ranges::contains(all, name, &Listing::Info::name);
}

// Returns the error with which a retry fails if an earlier attempt has made the change. For an
// addition that needs the name to be free beforehand: the caller must not take somebody else's
// user, with another password, for its own.
rpc::Task<std::optional<ErrorCode>> error_if_repeated(Core& core, const op::ChangeAuth& op,
                                                      Instant deadline) {
  if (op.kind == AuthKind::kRemoveUser || op.kind == AuthKind::kUndoAddUser)
    co_return ErrorCode::kUserNotFound;
  if (op.kind == AuthKind::kRemoveRole) co_return ErrorCode::kRoleNotFound;
  // Leave most of the time to the change itself.
  const Instant now = core.environment().clock();
  const Instant early = now + (deadline - now) / 2;
  if (op.kind == AuthKind::kAddUser) {
    const bool unused = co_await is_unlisted<UserListing>(core, early, op.user);
    if (unused) co_return ErrorCode::kUserExists;
  } else if (op.kind == AuthKind::kAddRole) {
    const bool unused = co_await is_unlisted<RoleListing>(core, early, op.role);
    if (unused) co_return ErrorCode::kRoleExists;
  }
  co_return std::nullopt;
}

}  // namespace

rpc::Task<Status> perform(Core& core, op::GetAuthStatus& op, AuthStatus& result) {
  return core.calls().retry({.deadline = core.deadline(op.timeout)}, [&](Attempt attempt) {
    auto request = attempt.connection.auth().statusRequest();
    request.setWithRoles(true);
    return attempt.send(kj::mv(request), [&](auto answer) {
      const auto login = answer.getLogin();
      result = {.enabled = login.getEnabled(),
                .user = to_string(login.getUser()),
                .admin = login.getAdmin(),
                .token_ttl = token_ttl(login),
                .header = to_header(answer.getHeader()),
                .roles = RoleListing::decode(answer)};
    });
  });
}

rpc::Task<Status> perform(Core& core, op::Login& op, LoginResult& result) {
  return core.logins().share_token(core.calls(), core.deadline(op.timeout), result);
}

rpc::Task<Status> perform(Core& core, op::Logout& op, NoValue&) {
  return core.logins().log_out(core.calls(), core.deadline(op.timeout));
}

rpc::Task<Status> perform(Core& core, op::ChangeAuth& op, AuthChanged& result) {
  const Call call = core.long_call(op.timeout, {.changes = true});
  const std::optional<ErrorCode> repeated = co_await error_if_repeated(core, op, call.deadline);
  const Send send = [&](Attempt attempt) {
    auto request = attempt.connection.auth().changeRequest();
    encode_auth_change(request.initChange(), op);
    request.setEnsure(op.kind == AuthKind::kEnsureUser);
    request.setRefuseGain(op.gain == Gain::kRefuse);
    request.setDeadlineMs(attempt.deadline_ms);
    return attempt.send_raw(kj::mv(request), [&, again = attempt.again](auto answer) -> Status {
      if (answer.hasFailure()) {
        Error error = to_error(answer.getFailure());
        if (!again || error.code != repeated) return error;
      }
      result.unconfirmed = to_strings(answer.getUnconfirmed());
      result.existed = answer.getExisted();
      result.password_changed = answer.getPasswordChanged();
      result.cut_off_ms = answer.getCutOffMs();
      return {};
    });
  };
  const bool sets_password = op.kind == AuthKind::kSetPassword || op.kind == AuthKind::kEnsureUser;
  if (sets_password) core.logins().begin_password_change(op.user, op.password);
  auto changed = co_await core.calls().retry(call, send);
  if (sets_password) {
    core.logins().end_password_change(op.user, op.password,
                                      changed.ok() ? Outcome::kApplied : changed.error().outcome);
  }
  co_return changed;
}

rpc::Task<Status> perform(Core& core, op::EvictUser& op, Evicted& result) {
  std::uint64_t lease = 0;
  std::string group;
  bool more = true;
  const Send send = [&](Attempt attempt) {
    auto request = attempt.connection.lease().evictRequest();
    request.setUser(to_text(op.user));
    request.setSkipDelay(op.skip_delay);
    request.initCursor().setLease(lease);
    request.getCursor().setGroup(to_data(group));
    request.setDeadlineMs(attempt.deadline_ms);
    return attempt.send(kj::mv(request), [&](auto answer) {
      result.leases += answer.getLeases();
      result.shards += answer.getShards();
      more = answer.hasCursor();
      lease = answer.getCursor().getLease();
      group = view(answer.getCursor().getGroup());
    });
  };
  Status status;
  while (more && status.ok()) {
    const Call call = core.long_call(op.timeout, {.changes = true, .leader_waits = true});
    status = co_await core.calls().retry(call, send);
  }
  co_return status;
}

rpc::Task<Status> perform(Core& core, op::ListLogins& op, UserLogins& result) {
  const Call call = core.long_call(op.timeout, {.route = Route::kAny, .leader_waits = true});
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().loginsRequest();
    request.setUser(to_text(op.user));
    request.setReconnect(op.reconnect);
    return attempt.send(kj::mv(request), [&](auto answer) { result = to_user_logins(answer); });
  });
}

rpc::Task<Status> perform(Core& core, op::ListUsers& op, std::vector<UserInfo>& result) {
  return list_by_name<UserListing>(core, core.deadline(op.timeout), result);
}

rpc::Task<Status> perform(Core& core, op::ListRoles& op, std::vector<RoleInfo>& result) {
  return list_by_name<RoleListing>(core, core.deadline(op.timeout), result);
}

}  // namespace coord::internal
