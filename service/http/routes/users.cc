// Logins, users and roles.
#include <utility>

#include "schema/codec.h"
#include "service/http/credentials.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

// In the order of schema::Right.
std::vector<std::string_view> right_names() {
  return {"read", "write", "lock", "admin", "backup"};
}

void write_login(JsonWriter& json, schema::Login::Reader login) {
  json.boolean("enabled", login.getEnabled()).optional_text("user", view(login.getUser()));
  json.boolean("admin", login.getAdmin()).number("ttl_ms", login.getTtlMs());
  if (login.getToken().size() != 0) json.text("token", view(login.getToken()));
}

std::string required_text(Arguments& arguments, std::string_view name) {
  arguments.require(name);
  return arguments.text(name).value_or("");
}

// Reads the arguments into the change.
using DescribeChange = void(Exchange&, schema::AuthChange::Builder);

rpc::Task<Response> change_auth(Exchange& exchange, DescribeChange* describe) {
  auto call = exchange.services().getAuth().changeRequest();
  call.setDeadlineMs(exchange.deadline_ms);
  describe(exchange, call.initChange());
  const bool adds = call.getChange().isAddUser() || call.getChange().isAddRole();
  const auto change = call.getChange().asReader();
  const bool removes = change.isRemoveUser() || change.isRemoveRole() || change.isRevokeRole() ||
                       change.isUnsetRules();
  const bool ensure = (adds || removes) && exchange.arguments->flag("ensure");
  call.setEnsure(ensure);
  if (change.isRemoveRole() || change.isRevokeRole())
    call.setRefuseGain(!exchange.arguments->flag("allow_gain"));
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  const auto reply = co_await call.send();
  bool existed = reply.getExisted();
  if (reply.hasFailure()) {
    const ErrorCode code = decode(reply.getFailure()).code;
    const bool is_gone = code == ErrorCode::kUserNotFound || code == ErrorCode::kRoleNotFound;
    existed = code == ErrorCode::kRoleExists;
    if (!ensure || !(removes ? is_gone : existed)) co_return reply.getFailure();
  }
  JsonWriter json;
  json.object();
  if (existed) json.boolean("existed", true);
  if (reply.getPasswordChanged()) json.boolean("password_changed", true);
  json.texts("unconfirmed", to_strings(reply.getUnconfirmed()));
  co_return Response(json, adds && !existed ? 201 : 200);
}

template <DescribeChange* kDescribe>
rpc::Task<Response> auth_change(Exchange& exchange) {
  return change_auth(exchange, kDescribe);
}

rpc::Task<Response> create_login(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  const std::string user = required_text(arguments, "user");
  arguments.require("password");
  std::string password = arguments.secret("password").value_or("");
  if (Status status = arguments.finish(); !status.ok()) co_return status.error();
  auto creating = exchange.logins.create_token(user, password, frontend::LoginFor::kAnyCall,
                                               client_name(exchange.request));
  wipe(password.data(), password.size());
  const auto reply = co_await std::move(creating);
  if (reply.hasFailure()) co_return reply.getFailure();
  const auto login = reply.getLogin();
  if (login.getUser().size() != 0 && login.getToken().size() == 0) {
    co_return make_error(ErrorCode::kNoQuorum,
                         "the cluster cannot store a token now: try again, or use Basic");
  }
  JsonWriter json;
  write_login(json.object(), login);
  co_return json;
}

rpc::Task<Response> renew_login(Exchange& exchange) {
  auto call = exchange.services().getAuth().renewRequest();
  return plain_call(exchange, call,
                    [](auto reply, JsonWriter& json) { write_login(json, reply.getLogin()); });
}

rpc::Task<Response> end_login(Exchange& exchange) {
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  auto call = exchange.services().getAuth().logoutRequest();
  call.setDeadlineMs(exchange.deadline_ms);
  exchange.login->invalidate();
  const auto reply = co_await call.send();
  if (reply.hasFailure()) co_return reply.getFailure();
  co_return Response();
}

rpc::Task<Response> get_auth(Exchange& exchange) {
  auto call = exchange.services().getAuth().statusRequest();
  call.setWithRoles(true);
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    write_login(json, reply.getLogin());
    json.objects("roles", decode_all(reply.getRoles(), to_role_info), write_role);
  });
}

void set_auth(Exchange& exchange, schema::AuthChange::Builder change) {
  exchange.arguments->require("enabled");
  if (exchange.arguments->flag("enabled")) {
    change.setEnable();
  } else {
    change.setDisable();
  }
}

rpc::Task<Response> list_users(Exchange& exchange) {
  auto call = exchange.services().getAuth().usersRequest();
  call.setAfter(to_text(read_cursor(*exchange.arguments)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    const auto users = decode_all(reply.getUsers(), to_user_info);
    json.objects("users", users, write_user);
    write_cursor(json, reply.getMore() && !users.empty() ? users.back().name : "");
  });
}

rpc::Task<Response> list_logins(Exchange& exchange) {
  auto call = exchange.services().getMaintenance().loginsRequest();
  call.setUser(to_text(exchange.arguments->text("user").value_or("")));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    write_user_logins(json, to_user_logins(reply));
  });
}

void add_user(Exchange& exchange, schema::AuthChange::Builder change) {
  auto account = change.initAddUser();
  account.setUser(to_text(required_text(*exchange.arguments, "name")));
  account.setPassword(to_data(exchange.arguments->secret("password").value_or("")));
}

void remove_user(Exchange& exchange, schema::AuthChange::Builder change) {
  change.setRemoveUser(to_text(exchange.captures.front()));
}

void set_password(Exchange& exchange, schema::AuthChange::Builder change) {
  exchange.arguments->require("password");
  auto account = change.initSetPassword();
  account.setUser(to_text(exchange.captures.front()));
  account.setPassword(to_data(exchange.arguments->secret("password").value_or("")));
}

void change_grant(Exchange& exchange, schema::AuthChange::Builder change) {
  auto grant =
      exchange.request.method() == Method::PUT ? change.initGrantRole() : change.initRevokeRole();
  grant.setUser(to_text(exchange.captures[0]));
  grant.setRole(to_text(exchange.captures[1]));
}

rpc::Task<Response> list_roles(Exchange& exchange) {
  auto call = exchange.services().getAuth().rolesRequest();
  call.setAfter(to_text(read_cursor(*exchange.arguments)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    const auto roles = decode_all(reply.getRoles(), to_role_info);
    json.objects("roles", roles, write_role);
    write_cursor(json, reply.getMore() && !roles.empty() ? roles.back().name : "");
  });
}

void add_role(Exchange& exchange, schema::AuthChange::Builder change) {
  change.setAddRole(to_text(required_text(*exchange.arguments, "name")));
}

void remove_role(Exchange& exchange, schema::AuthChange::Builder change) {
  change.setRemoveRole(to_text(exchange.captures.front()));
}

void change_rule(Exchange& exchange, schema::AuthChange::Builder change) {
  Arguments& arguments = *exchange.arguments;
  const bool sets = exchange.request.method() == Method::POST;
  auto role = sets ? change.initSetRules() : change.initUnsetRules();
  role.setName(to_text(exchange.captures.front()));
  auto rule = role.initRules(1)[0];
  arguments.require("right");
  rule.setRight(static_cast<schema::Right>(arguments.choice("right", right_names()).value_or(0)));
  if (sets) rule.setDeny(arguments.flag("deny"));
  if (!has_range(static_cast<AccessRight>(rule.getRight()))) return;
  // A forgotten key must not turn a rule for a prefix into one for everything.
  if (!arguments.has("from") && !arguments.has("end")) arguments.require("key");
  read_range(arguments, arguments.bytes("key").value_or("")).write_to(rule.initRange());
}

}  // namespace

const RouteTable kUserRoutes = {
    {Method::POST, "/v1/login", create_login, Route::Kind::kLogin},
    {Method::POST, "/v1/login/renew", renew_login, Route::Kind::kRescue},
    {Method::POST, "/v1/logout", end_login},
    {Method::GET, "/v1/auth", get_auth, Route::Kind::kRescue},
    {Method::PUT, "/v1/auth", auth_change<set_auth>},
    {Method::GET, "/v1/logins", list_logins, Route::Kind::kRescue},
    {Method::GET, "/v1/users", list_users},
    {Method::POST, "/v1/users", auth_change<add_user>},
    {Method::DELETE, "/v1/users/{user}", auth_change<remove_user>},
    {Method::PUT, "/v1/users/{user}/password", auth_change<set_password>},
    {Method::PUT, "/v1/users/{user}/roles/{role}", auth_change<change_grant>},
    {Method::DELETE, "/v1/users/{user}/roles/{role}", auth_change<change_grant>},
    {Method::GET, "/v1/roles", list_roles},
    {Method::POST, "/v1/roles", auth_change<add_role>},
    {Method::DELETE, "/v1/roles/{role}", auth_change<remove_role>},
    {Method::POST, "/v1/roles/{role}/rules", auth_change<change_rule>},
    {Method::DELETE, "/v1/roles/{role}/rules", auth_change<change_rule>},
};

}  // namespace coord::service::http
