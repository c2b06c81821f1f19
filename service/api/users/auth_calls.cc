// The Auth service: a connection's own login, and the administration of users and roles.
#include <capnp/message.h>
#include <kj/debug.h>

#include <algorithm>
#include <string>
#include <utility>

#include "raft/base/printable.h"
#include "service/api/activity/client_activity.h"
#include "service/api/service.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

using AuthStatusCall = capnp::CallContext<schema::Auth::StatusParams, schema::Auth::StatusResults>;
using AuthRenewCall = capnp::CallContext<schema::Auth::RenewParams, schema::Auth::RenewResults>;
using LogoutCall = capnp::CallContext<schema::Auth::LogoutParams, schema::Auth::LogoutResults>;
using AuthChangeCall = capnp::CallContext<schema::Auth::ChangeParams, schema::Auth::ChangeResults>;
using UsersCall = capnp::CallContext<schema::Auth::UsersParams, schema::Auth::UsersResults>;
using RolesCall = capnp::CallContext<schema::Auth::RolesParams, schema::Auth::RolesResults>;

// A valid change is far smaller, unless it is padded with fields that this version does not know.
constexpr std::size_t kChangeWordsMax = 64 * 1024;

template <class Change>
auto account_of(Change change) {
  return change.isAddUser() ? change.getAddUser() : change.getSetPassword();
}

bool has_account(schema::AuthChange::Reader change) {
  return change.isAddUser() || change.isSetPassword();
}

// Copies the change, without its password.
Status copy_change(schema::AuthChange::Reader change, const Secret& password,
                   schema::AuthCommand::Builder out) {
  try {
    if (Status status = validate(change); !status.ok()) return status;
    if (password.view().size() > Passwords::kPasswordBytesMax) {
      return make_error(ErrorCode::kInvalidArgument, "a password may have at most {} bytes",
                        Passwords::kPasswordBytesMax);
    }
    if (change.totalSize().wordCount > kChangeWordsMax) {
      return make_error(ErrorCode::kRequestTooLarge, "the change is too large");
    }
    if (!has_account(change)) {
      out.setChange(change);
      return Status::success();
    }
    auto copy = out.initChange();
    auto account = change.isAddUser() ? copy.initAddUser() : copy.initSetPassword();
    account.setUser(account_of(change).getUser());
    return Status::success();
  } catch (const kj::Exception& exception) {
    return malformed(exception);
  }
}

// Each rebuild of a member by hand adds and removes a user with its name, for its certificate.
bool is_member_name(const Context& api, std::string_view name) {
  return std::ranges::contains(api.deps.node.status().configuration.members(), name,
                               [&](MemberId id) { return api.name_of(id); });
}

Status prepare_cut_off(const Context& api, schema::AuthChange::Builder change) {
  if (change.isRemoveUser() && is_member_name(api, view(change.asReader().getRemoveUser())))
    change.getCutOff().setOmit(true);
  if (!change.isRevokeLogins() && !change.isRestoreLogins()) return Status::success();
  if (api.levels.is_finished()) return Status::success();
  return make_error(ErrorCode::kUnsupported,
                    "logins can be revoked only after the upgrade: run coordctl upgrade finish");
}

// See `cutOffMs` of Auth.change.
std::uint64_t cut_off_after(const State& state, schema::AuthChange::Reader change) {
  const auto of = [&](capnp::Text::Reader name) {
    return state.access().cut_off(view(name)).time_ms;
  };
  if (change.isAddUser()) return of(change.getAddUser().getUser());
  if (change.isRevokeLogins()) return of(change.getRevokeLogins().getUser());
  return change.isRemoveUser() && !change.getCutOff().getOmit() ? of(change.getRemoveUser()) : 0;
}

// For `ensure`, after the command's addUser has found the user. Sets the password only if it
// differs, because that ends the user's logins.
rpc::Task<AuthCommitted> ensure_password(Context& api, AuthChangeCall call, CallerPtr caller,
                                         schema::AuthCommand::Builder command, Secret password,
                                         Instant deadline) {
  AuthCommitted committed;
  committed.status = co_await api.barrier.wait(deadline);
  if (!committed.status.ok()) co_return committed;
  call.getResults().setExisted(true);
  const auto wanted = capnp::clone(command.getChange().getAddUser().asReader());
  const UserRecord* user = api.deps.state.access().user(view(wanted->getUser()));
  const std::string hash = user == nullptr ? "" : user->password_hash;
  Result<bool> is_same = user != nullptr && hash.empty() && password.view().empty();
  if (!hash.empty() && !password.view().empty()) {
    auto verification = api.passwords.verify(user->name, hash, std::move(password));
    is_same = co_await kj::mv(verification.matches);
  }
  if (!is_same) committed.status = is_same.error();
  if (!is_same || *is_same) co_return committed;
  command.getChange().setSetPassword(*wanted);
  AuditedCall audited(
      api.audit, caller,
      fmt::format("Auth.change (setPassword = (user = \"{}\"))", view(wanted->getUser())));
  committed = co_await commit_auth(api, command.asReader(), *caller->origin, deadline);
  audited.finish(committed.status);
  call.getResults().setPasswordChanged(committed.status.ok());
  co_return committed;
}

// Users may look up themselves and their roles. Only administrators learn which others exist.
Status may_list(const Context& api, const Caller& caller, UsersCall& call) {
  const auto params = call.getParams();
  const std::string_view name = view(params.getOnly());
  if (!params.hasOnly() || name != caller.user) {
    if (Status status = api.gate.may_administer(caller); !status.ok()) return status;
  }
  if (!params.hasOnly() || api.deps.state.access().user(name) != nullptr) return Status::success();
  return make_error(ErrorCode::kUserNotFound, "there is no user {}", printable(name));
}

Status may_list(const Context& api, const Caller& caller, RolesCall& call) {
  const auto params = call.getParams();
  const std::string_view name = view(params.getOnly());
  const UserRecord* user = api.deps.state.access().user(caller.user);
  if (!params.hasOnly() || user == nullptr || !std::ranges::binary_search(user->roles, name)) {
    if (Status status = api.gate.may_administer(caller); !status.ok()) return status;
  }
  if (!params.hasOnly() || api.deps.state.access().role(name) != nullptr) return Status::success();
  return make_error(ErrorCode::kRoleNotFound, "there is no role {}", printable(name));
}

std::size_t answer_users(const Context& api, UsersCall& call) {
  const AccessControl& access = api.deps.state.access();
  const auto params = call.getParams();
  const auto page = params.hasOnly()
                        ? AccountPage<UserRecord>{.items = {*access.user(view(params.getOnly()))}}
                        : access.users(view(params.getAfter()));
  auto out = respond(api, call);
  out.setMore(page.more);
  auto list = out.initUsers(list_size(page.items.size()));
  for (unsigned i = 0; i < list.size(); ++i) {
    const UserRecord& user = page.items[i];
    list[i].setName(to_text(user.name));
    list[i].setHasPassword(!user.password_hash.empty());
    auto identities = list[i].initIdentities(list_size(user.identities.size()));
    unsigned next = 0;
    for (const auto& identity : user.identities) identities.set(next++, to_text(identity.first));
    encode(user.roles, list[i].initRoles(list_size(user.roles.size())));
  }
  return list.size();
}

void encode_role(const RoleRecord& role, schema::RoleInfo::Builder out) {
  out.setName(to_text(role.name));
  auto rules = out.initRules(list_size(role.rules.size()));
  for (unsigned i = 0; i < rules.size(); ++i) encode_rule(role.rules[i], rules[i]);
}

std::size_t answer_roles(const Context& api, RolesCall& call) {
  const AccessControl& access = api.deps.state.access();
  const auto params = call.getParams();
  const auto page = params.hasOnly()
                        ? AccountPage<RoleRecord>{.items = {*access.role(view(params.getOnly()))}}
                        : access.roles(view(params.getAfter()));
  auto out = respond(api, call);
  out.setMore(page.more);
  auto list = out.initRoles(list_size(page.items.size()));
  for (unsigned i = 0; i < list.size(); ++i) encode_role(page.items[i], list[i]);
  return list.size();
}

template <class Call>
rpc::Task<void> list_accounts(Context& api, Flow& flow, Call call, CallerPtr caller,
                              std::string_view method,
                              std::size_t (*answer)(const Context&, Call&)) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  co_await read_if_allowed(
      api, flow, call, *caller, method, deadline, Lane::kListings,
      [&] { return may_list(api, *caller, call); },
      [&] { return answered(call, answer(api, call)); });
}

void serve_auth_status(Context& api, Flow&, AuthStatusCall call, CallerPtr caller) {
  auto out = respond(api, call);
  encode_login(api, *caller, out.initLogin());
  if (!call.getParams().getWithRoles() || out.getLogin().getUser().size() == 0) return;
  const AccessControl& access = api.deps.state.access();
  const std::vector<std::string>& names = access.user(caller->user)->roles;
  auto roles = out.initRoles(list_size(names.size()));
  for (unsigned i = 0; i < roles.size(); ++i) encode_role(*access.role(names[i]), roles[i]);
}

rpc::Task<void> serve_auth_renew(Context& api, Flow&, AuthRenewCall call, CallerPtr caller) {
  Status status = api.gate.check_login(*caller);
  // Clients renew ever more often towards the end of a signed token, which nothing can postpone.
  const TokenRecord* token = api.deps.state.access().token(caller->token_hash);
  if (status.ok() && token != nullptr && token->expires_ms != token->ends_ms) {
    capnp::MallocMessageBuilder message(16);
    auto command = message.initRoot<schema::AuthCommand>();
    command.setRenewToken(token_ttl_ms(api));
    const AuthCommitted committed = co_await commit_auth(
        api, command.asReader(), *caller->origin, api.deadline(call.getParams().getDeadlineMs()));
    status = committed.status;
  }
  if (!status.ok()) co_return refuse(api, call, status.error());
  auto out = respond(api, call);
  encode_login(api, *caller, out.initLogin());
}

rpc::Task<void> serve_logout(ApiConnection& connection, LogoutCall call, CallerPtr caller) {
  Context& api = connection.api;
  Status status;
  if (!caller->token_hash.empty()) {
    capnp::MallocMessageBuilder message(16);
    auto command = message.initRoot<schema::AuthCommand>();
    command.setRemoveToken();
    const AuthCommitted committed = co_await commit_auth(
        api, command.asReader(), *caller->origin, api.deadline(call.getParams().getDeadlineMs()));
    status = committed.status;
  }
  if (!caller->user.empty()) {
    api.audit.add({AuditRecord::Event::kLogout, caller->user, caller->address, "Auth.logout"},
                  status);
  }
  if (!status.ok()) co_return refuse(api, call, status.error());
  if (connection.caller == caller) connection.caller = anonymous_caller(connection);
  api.fill(call.getResults().initHeader());
}

// Wipes the password from the request, which must happen even if the gate refuses the call.
Secret take_password(schema::AuthChange::Reader change) {
  return has_account(change) ? take_secret(view(account_of(change).getPassword())) : Secret();
}

rpc::Task<void> serve_auth_change(Context& api, AuthChangeCall call, CallerPtr caller,
                                  Secret password) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  const auto change = call.getParams().getChange();
  capnp::MallocMessageBuilder message;
  auto command = message.initRoot<schema::AuthCommand>();
  Status status = api.gate.record(*caller, "Auth.change", api.gate.may_change(*caller, change));
  if (status.ok()) status = copy_change(change, password, command);
  if (status.ok()) status = prepare_cut_off(api, command.getChange());
  if (status.ok() && call.getParams().getRefuseGain())
    status = api.deps.state.access().check_no_gain(change);
  if (!status.ok()) co_return refuse(api, call, status.error());

  AuditedCall audited(api.audit, caller, "Auth.change " + describe(command.getChange().asReader()));
  MeteredLink& link = *caller->link;
  ++link.changing_rights;
  KJ_DEFER(--link.changing_rights);
  if (!password.view().empty()) {
    const Result<std::string> hash = co_await api.passwords.hash(Secret(password.view()));
    if (!hash) {
      audited.finish(hash.error());
      co_return refuse(api, call, hash.error());
    }
    account_of(command.getChange()).setPassword(to_data(*hash));
  }
  AuthCommitted committed =
      co_await commit_auth(api, command.asReader(), *caller->origin, deadline);
  audited.finish(committed.status);
  if (call.getParams().getEnsure() && !committed.status.ok() &&
      committed.status.error().code == ErrorCode::kUserExists) {
    const AuthCommitted ensured =
        co_await ensure_password(api, call, caller, command, std::move(password), deadline);
    committed.status = ensured.status;
    if (!ensured.index.is_zero()) committed.unconfirmed = ensured.unconfirmed;
  }
  auto out = respond(api, call);
  out.setCutOffMs(
      cut_off_after(api.deps.state, change.isAddUser() ? change : command.getChange().asReader()));
  service::encode(committed.unconfirmed,
                  out.initUnconfirmed(list_size(committed.unconfirmed.size())));
  if (!committed.status.ok()) api.fail(committed.status.error(), out.initFailure());
}

rpc::Task<void> serve_users(Context& api, Flow& flow, UsersCall call, CallerPtr caller) {
  return list_accounts(api, flow, call, std::move(caller), "Auth.users", answer_users);
}

rpc::Task<void> serve_roles(Context& api, Flow& flow, RolesCall call, CallerPtr caller) {
  return list_accounts(api, flow, call, std::move(caller), "Auth.roles", answer_roles);
}

class AuthService final : public Service<schema::Auth> {
 public:
  using Service::Service;
  kj::Promise<void> status(StatusContext call) override {
    return pass(call, open_rule("Auth.status"), serve_auth_status);
  }
  kj::Promise<void> renew(RenewContext call) override {
    return pass(call, user_rule("Auth.renew", kFree, RuleBarrier::kAlways), serve_auth_renew);
  }
  kj::Promise<void> logout(LogoutContext call) override {
    return pass(call, user_rule("Auth.logout", kFree),
                [this](Context&, Flow&, LogoutCall admitted, const CallerPtr& who) {
                  return serve_logout(*connection_, admitted, who);
                });
  }
  // The handler lets users change the password that they know, and nothing else.
  kj::Promise<void> change(ChangeContext call) override {
    const auto password = std::make_shared<Secret>(take_password(call.getParams().getChange()));
    return pass(call, user_rule("Auth.change", 1, RuleBarrier::kAlways),
                [password](Context& context, Flow&, AuthChangeCall admitted, const CallerPtr& who) {
                  return serve_auth_change(context, admitted, who, std::move(*password));
                });
  }
  // These two handlers check the right to administer, after their barrier.
  kj::Promise<void> users(UsersContext call) override {
    return pass(call, user_rule("Auth.users"), serve_users);
  }
  kj::Promise<void> roles(RolesContext call) override {
    return pass(call, user_rule("Auth.roles"), serve_roles);
  }
};

}  // namespace

kj::Own<schema::Auth::Server> auth_service(std::shared_ptr<ApiConnection> connection) {
  return kj::heap<AuthService>(std::move(connection));
}

}  // namespace coord::service
