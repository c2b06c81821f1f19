// The commands user, auth, login, logout and whoami.
#include "client/coordctl/commands/users.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "client/coordctl/certificates/user_login.h"
#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/password.h"
#include "client/coordctl/io/text.h"
#include "raft/base/text.h"
#include "schema/identity.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

// Empty for --no-password.
Result<Secret> read_new_password(const Printer& out, const AccountArguments& arguments,
                                 const std::string& user) {
  if (arguments.no_password) return Secret();
  if (!arguments.password_file.empty()) return read_password_file(out, arguments.password_file);
  const bool has_other_login = !arguments.identities.empty() || !arguments.login.empty();
  if (has_other_login && !arguments.password_stdin) return Secret();
  // On a terminal, reading standard input would echo the password.
  if (arguments.password_stdin && ::isatty(STDIN_FILENO) == 0) {
    return read_password(out, STDIN_FILENO, "standard input");
  }
  if (!can_prompt()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "there is no terminal to ask for the new password: pass --password-stdin, or "
                      "--no-password for a user with a certificate");
  }
  Result<Secret> password = prompt_for_password(fmt::format("New password of {}: ", escape(user)));
  if (!password) return password;
  const Result<Secret> again = prompt_for_password("Repeat it: ");
  if (again && again->reveal() == password->reveal()) return password;
  return make_error(ErrorCode::kInvalidArgument, "the two passwords differ; nothing was changed");
}

ExitCode print_auth_status(const Printer& out, const AuthStatus& status, const std::string& text) {
  if (out.json()) {
    JsonWriter json = json_object();
    json.boolean("enabled", status.enabled).optional_label("user", status.user);
    json.boolean("admin", status.admin).integer("ttl_ms", status.token_ttl.count());
    out.object(json.objects("roles", status.roles, write_role));
  } else if (!text.empty()) {
    out.line(text);
  }
  return ExitCode::kOk;
}

Status check_identities(const AccountArguments& arguments) {
  for (const std::string& identity : arguments.identities) {
    if (Status valid = validate_identity(identity); !valid.ok()) return valid;
  }
  return {};
}

// A script may repeat a pattern that its user already has.
Status check_new_identities(Client& client, const AccountArguments& arguments) {
  for (const std::string& identity : arguments.identities) {
    const Status pattern = validate_sasl_pattern(identity);
    if (pattern.ok()) continue;
    const Result<UserInfo> user = fetch_user(client, arguments.name);
    if (!user || !std::ranges::contains(user->identities, identity)) return pattern;
  }
  return {};
}

Result<AuthChanged> bind_identities(Client& client, const AccountArguments& arguments) {
  Result<AuthChanged> changed = AuthChanged();
  for (const std::string& identity : arguments.identities) {
    if (changed) changed = client.add_identity(arguments.name, identity);
  }
  return changed;
}

// Returns whether the user's own role is to be created. Any other missing role is a typing error.
Result<bool> check_roles(Client& client, const AccountArguments& arguments) {
  bool lacks_own = false;
  for (const std::string& role : arguments.roles) {
    const Result<RoleInfo> found = find_role(client, role);
    if (found) continue;
    lacks_own = found.error().code == ErrorCode::kRoleNotFound && role == arguments.name &&
                !arguments.login.empty();
    if (!lacks_own) return found.error();
  }
  return lacks_own;
}

// The steps after the user was added. If one fails, removes the user again.
Result<AuthChanged> complete_user(Context& context, const AccountArguments& arguments,
                                  Result<AuthChanged> changed, bool needs_own_role,
                                  const std::optional<NewLogin>& login) {
  Client& client = context.client();
  const std::string& user = arguments.name;
  const std::uint64_t cut_off_ms = changed->cut_off_ms;
  NewFiles files;
  if (!arguments.identities.empty()) changed = bind_identities(client, arguments);
  if (changed && needs_own_role) changed = client.add_role(user);
  const bool added_role = changed && needs_own_role;
  for (const std::string& role : arguments.roles) {
    if (changed) changed = client.grant_role(user, role);
  }
  if (changed && login) {
    const Status works = write_login_file(context, *login, cut_off_ms, files);
    if (!works) changed = works.error();
  }
  if (changed) {
    files.keep();
    if (cut_off_ms != 0 && !login) note_revoked_name(context.out(), user, cut_off_ms);
    return changed;
  }
  Error error = changed.error();
  if (added_role) (void)client.remove_role(user);
  if (!client.undo_add_user(user)) {
    error.message += arguments.login.empty() ? "; the user was added: repeat this with --ensure"
                                             : "; the user was added: remove it, and repeat this";
  }
  return error;
}

// For user add --ensure. Grants before it revokes, so that a right that both roles have never
// lapses. The flags state the result, and so confirm any right that the user gains.
ExitCode update_user(Context& context, const AccountArguments& arguments,
                     Result<AuthChanged> changed) {
  const Printer& out = context.out();
  const std::string& name = arguments.name;
  const Result<UserInfo> user = fetch_user(context.client(), name);
  if (!user) return out.fail(user.error());
  const auto& identities = arguments.identities.empty() ? user->identities : arguments.identities;
  const std::vector<std::string>& roles = arguments.roles.empty() ? user->roles : arguments.roles;
  std::vector<std::string> changes;
  if (changed->password_changed)
    changes.emplace_back(user->has_password ? "changed the password" : "removed the password");
  for (const std::string& identity : identities) {
    if (!changed || std::ranges::contains(user->identities, identity)) continue;
    changed = context.client().add_identity(name, identity);
    changes.push_back("bound " + identity);
  }
  for (const std::string& identity : user->identities) {
    if (!changed || std::ranges::contains(identities, identity)) continue;
    changed = context.client().remove_identity(name, identity);
    changes.push_back("unbound " + escape(identity));
  }
  for (const std::string& role : roles) {
    if (!changed || std::ranges::contains(user->roles, role)) continue;
    changed = context.client().grant_role(name, role);
    changes.push_back("granted " + escape(role));
  }
  for (const std::string& role : user->roles) {
    if (!changed || std::ranges::contains(roles, role)) continue;
    const Result<RoleInfo> found = find_role(context.client(), role);
    changed = context.client().revoke_role(name, role, {}, Gain::kAllow);
    changes.push_back("revoked " + escape(role));
    if (changed && found) note_lifted_denials(out, *found, escape(name));
  }
  const bool is_unchanged = changes.empty();
  if (is_unchanged) changes.emplace_back("unchanged");
  return report_auth_change(
      out, changed,
      json_done(is_unchanged ? "unchanged" : "changed").bytes("user", name).texts("roles", roles),
      fmt::format("user {} exists, with the roles [{}]: {}", escape(name), fmt::join(roles, ","),
                  fmt::join(changes, ", ")));
}

}  // namespace

Result<UserInfo> fetch_user(Client& client, const std::string& name) {
  const Result<std::vector<UserInfo>> users = client.user_list();
  if (!users) return users.error();
  const auto user = std::ranges::find(*users, name, &UserInfo::name);
  if (user != users->end()) return *user;
  return make_error(ErrorCode::kUserNotFound, "there is no user {}", printable(name));
}

Result<Secret> new_password(const Printer& out, const AccountArguments& arguments,
                            const std::string& user) {
  constexpr std::size_t kAdvisedBytesMin = 8;
  Result<Secret> password = read_new_password(out, arguments, user);
  if (password && !password->empty() && password->reveal().size() < kAdvisedBytesMin) {
    out.note(
        fmt::format("a password of fewer than {} characters is easy to guess", kAdvisedBytesMin));
  }
  return password;
}

ExitCode report_unchanged(const Printer& out, JsonWriter fields, const std::string& why) {
  return report_auth_change(out, AuthChanged(), std::move(fields), "unchanged: " + why);
}

ExitCode fail_unless_gone(const Printer& out, const Error& error, bool ensure, JsonWriter fields) {
  const bool no_user = error.code == ErrorCode::kUserNotFound;
  if (!ensure || (!no_user && error.code != ErrorCode::kRoleNotFound)) return out.fail(error);
  return report_unchanged(out, std::move(fields),
                          no_user ? "there is no such user" : "there is no such role");
}

ExitCode report_auth_change(const Printer& out, const Result<AuthChanged>& changed,
                            JsonWriter fields, const std::string& text, const char* risk) {
  if (!changed) return out.fail(changed.error());
  const std::vector<std::string>& late = changed->unconfirmed;
  out.result(fields.texts("unconfirmed", late), text);
  if (!late.empty()) {
    out.note(fmt::format("{} did not confirm the change, and may serve stale reads and watches {}",
                         fmt::join(late, ", "), risk));
  }
  return ExitCode::kOk;
}

ExitCode user_add(Context& context, const AccountArguments& arguments) {
  const Printer& out = context.out();
  const std::string& user = arguments.name;
  if (Status valid = check_identities(arguments); !valid) return out.usage(valid.error().message);
  if (Status valid = check_new_identities(context.client(), arguments); !valid)
    return out.usage(valid.error().message);
  const Result<bool> needs_own_role = check_roles(context.client(), arguments);
  if (!needs_own_role) return out.fail(needs_own_role.error());
  Result<Secret> password = new_password(out, arguments, user);
  if (!password) return out.usage(password.error().message);
  std::optional<NewLogin> login;
  if (!arguments.login.empty()) {
    Result<NewLogin> prepared = prepare_login_file(context, user, arguments.login);
    if (!prepared) return out.fail(prepared.error());
    login = *std::move(prepared);
  }
  Result<AuthChanged> changed = arguments.ensure
                                    ? context.client().ensure_user(user, *std::move(password))
                                    : context.client().add_user(user, *std::move(password));
  if (!changed && !arguments.login.empty() && changed.error().code == ErrorCode::kUserExists) {
    return out.fail(make_error(ErrorCode::kUserExists,
                               "the user {0} exists: coordctl cert issue . --user {0} --login {1} "
                               "writes a further login file",
                               user, shell_word(arguments.login)));
  }
  if (!changed) return out.fail(changed.error());
  if (changed->existed) return update_user(context, arguments, std::move(changed));
  changed = complete_user(context, arguments, std::move(changed), *needs_own_role, login);
  if (!changed) return out.fail(changed.error());
  if (*needs_own_role) {
    out.note(
        fmt::format("created the role {}, without rights: coordctl role allow grants them", user));
  }
  const ExitCode code = report_auth_change(
      out, changed, json_done("added").bytes("user", user).texts("roles", arguments.roles),
      "added user " + escape(user));
  if (arguments.roles.empty()) {
    out.note(
        fmt::format("the user has no rights yet: coordctl user grant {} ROLE", shell_word(user)));
  }
  return code;
}

ExitCode user_bind(Context& context, const AccountArguments& arguments) {
  const Printer& out = context.out();
  if (Status valid = check_identities(arguments); !valid) return out.usage(valid.error().message);
  if (Status valid = check_new_identities(context.client(), arguments); !valid)
    return out.usage(valid.error().message);
  return report_auth_change(
      out, bind_identities(context.client(), arguments),
      json_done("bound").bytes("user", arguments.name).text("identity", arguments.identities[0]),
      fmt::format("bound {} to {}", arguments.identities[0], escape(arguments.name)));
}

ExitCode user_unbind(Context& context, const AccountArguments& arguments) {
  const Printer& out = context.out();
  const std::string& name = arguments.name;
  if (Status valid = check_identities(arguments); !valid) return out.usage(valid.error().message);
  JsonWriter unchanged = json_done("unchanged").bytes("user", name);
  const Result<UserInfo> user = fetch_user(context.client(), name);
  if (!user) return fail_unless_gone(out, user.error(), arguments.ensure, std::move(unchanged));
  const std::string& identity = arguments.identities.front();
  if (!std::ranges::contains(user->identities, identity)) {
    // Removing a mistyped identity would otherwise look like success.
    const std::string why = fmt::format("{} does not have the identity {}", escape(name), identity);
    if (arguments.ensure) return report_unchanged(out, std::move(unchanged), why);
    return out.fail(ExitCode::kNotFound, "notFound", why);
  }
  return report_auth_change(out, context.client().remove_identity(name, identity),
                            json_done("unbound").bytes("user", name).text("identity", identity),
                            fmt::format("unbound {} from {}", identity, escape(name)));
}

ExitCode user_passwd(Context& context, const AccountArguments& arguments) {
  const Printer& out = context.out();
  std::string user = arguments.name;
  if (user.empty()) {
    const Result<AuthStatus> status = context.client().auth_status();
    if (!status) return out.fail(status.error());
    if (status->user.empty()) return out.usage("NAME is required when nobody is logged in");
    user = status->user;
  }
  Result<Secret> password = new_password(out, arguments, user);
  if (!password) return out.usage(password.error().message);
  return report_auth_change(
      out, context.client().set_password(user, *std::move(password)),
      json_done("changed").bytes("user", user),
      fmt::format("{} the password of {}, and ended its tokens; login files are not affected",
                  arguments.no_password ? "removed" : "changed", escape(user)));
}

ExitCode user_remove(Context& context, const NameArguments& arguments) {
  const std::string& name = arguments.name;
  const Result<AuthChanged> changed = context.client().remove_user(name);
  if (!changed)
    return fail_unless_gone(context.out(), changed.error(), arguments.ensure,
                            json_done("unchanged").bytes("user", name));
  const ExitCode code = report_auth_change(
      context.out(), changed,
      json_done("removed").bytes("user", name).optional_time("cut_off", changed->cut_off_ms),
      "removed user " + escape(name));
  if (changed->cut_off_ms == 0) {
    context.out().note(fmt::format(
        "its old login files are not revoked, because it has a member's name or the upgrade is not "
        "finished; before you use the name again: coordctl user revoke-logins {} --removed",
        shell_word(name)));
  }
  return code;
}

ExitCode user_evict(Context& context, const EvictArguments& arguments) {
  const std::string& name = arguments.user;
  const Result<Evicted> ended = arguments.skip_delay ? context.client().evict_user_now(name)
                                                     : context.client().evict_user(name);
  if (!ended) return context.out().fail(ended.error());
  if (!arguments.skip_delay && ended->leases != 0) note_after_kill(context);
  context.out().result(
      json_object()
          .bytes("user", name)
          .number("leases", ended->leases)
          .number("shards", ended->shards),
      fmt::format("leases and sessions of {} revoked: {}; waiting shards freed: {}", escape(name),
                  ended->leases, ended->shards));
  return ExitCode::kOk;
}

ExitCode user_list(Context& context) {
  const Printer& out = context.out();
  const Result<std::vector<UserInfo>> users = context.client().user_list();
  if (!users) return out.fail(users.error());
  for (const UserInfo& user : *users) {
    if (out.json()) {
      out.object(user, write_user);
      continue;
    }
    const std::string roles = fmt::format("{}", fmt::join(user.roles, ","));
    std::string credentials = user.has_password         ? "password"
                              : user.identities.empty() ? "certificate only"
                                                        : "no password";
    for (const std::string& identity : user.identities) credentials += '\t' + escape(identity);
    out.line(fmt::format("{}\t{}\t{}", escape(user.name), roles.empty() ? "-" : escape(roles),
                         credentials));
  }
  return ExitCode::kOk;
}

ExitCode user_grant(Context& context, const GrantArguments& arguments) {
  const std::string& user = arguments.user;
  const std::string& role = arguments.role;
  const Result<AuthChanged> changed = context.client().grant_role(user, role);
  if (!changed && changed.error().code == ErrorCode::kRoleNotFound) {
    // Its error suggests a role.
    const Result<RoleInfo> found = find_role(context.client(), role);
    if (!found) return context.out().fail(found.error());
  }
  return report_auth_change(context.out(), changed,
                            json_done("granted").bytes("user", user).bytes("role", role),
                            fmt::format("{} has the role {}", escape(user), escape(role)));
}

ExitCode user_revoke(Context& context, const GrantArguments& arguments) {
  const auto& [user, role, ensure, gain] = arguments;
  // Revoking a mistyped role would otherwise look like success.
  const Result<RoleInfo> found = find_role(context.client(), role);
  const Result<AuthChanged> changed =
      found ? context.client().revoke_role(user, role, {}, gain) : found.error();
  if (!changed) {
    return fail_unless_gone(context.out(), changed.error(), ensure,
                            json_done("unchanged").bytes("user", user).bytes("role", role));
  }
  const ExitCode code = report_auth_change(
      context.out(), changed, json_done("revoked").bytes("user", user).bytes("role", role),
      fmt::format("{} no longer has the role {}", escape(user), escape(role)));
  if (code == ExitCode::kOk && gain == Gain::kAllow)
    note_lifted_denials(context.out(), *found, escape(user));
  return code;
}

ExitCode auth_enable(Context& context) {
  const ExitCode code = report_auth_change(context.out(), context.client().enable_auth(),
                                           json_object().boolean("enabled", true),
                                           "access control is on", "to anyone until caught up");
  if (code == ExitCode::kOk) {
    context.out().note(
        "clients now need a login file, --user, COORDCTL_TOKEN or a user's certificate");
  }
  return code;
}

ExitCode auth_disable(Context& context, const AuthDisableArguments& arguments) {
  if (!arguments.yes &&
      !confirmed(context.out(), "every client will be able to read and change everything")) {
    return not_confirmed(context.out());
  }
  return report_auth_change(context.out(), context.client().disable_auth(),
                            json_object().boolean("enabled", false), "access control is off");
}

ExitCode auth_status(Context& context) {
  const Result<AuthStatus> status = context.client().auth_status();
  if (!status) return context.out().fail(status.error());
  return print_auth_status(context.out(), *status,
                           status->enabled ? "access control is on" : "access control is off");
}

ExitCode whoami(Context& context) {
  const Result<AuthStatus> status = context.client().auth_status();
  if (!status) return context.out().fail(status.error());
  print_auth_status(context.out(), *status, escape(status->user));
  // As notes, because scripts take all of standard output for the name.
  for (const RoleInfo& role : status->roles) {
    for (std::string line : lines_of(role)) {
      std::ranges::replace(line, '\t', ' ');
      context.out().note("role " + line);
    }
  }
  if (!status->user.empty()) return ExitCode::kOk;
  return context.out().fail(
      ExitCode::kNotFound, "notFound",
      fmt::format("not logged in; access control is {}", status->enabled ? "on" : "off"));
}

ExitCode login(Context& context) {
  const Printer& out = context.out();
  if (!context.has_password()) {
    return out.usage("login needs --user NAME; a client certificate needs no login");
  }
  const Result<LoginResult> result = context.client().login();
  if (!result) return out.fail(result.error());
  JsonWriter json = json_object().bytes("user", result->user);
  json.text("token", result->token.reveal()).integer("ttl_ms", result->ttl.count());
  out.result(json, result->token.reveal());
  out.note(fmt::format("put the token in COORDCTL_TOKEN; it expires in {} unless it is renewed",
                       format_duration(std::chrono::round<std::chrono::seconds>(result->ttl))));
  return ExitCode::kOk;
}

ExitCode logout(Context& context) {
  const Printer& out = context.out();
  if (context.globals().token.empty()) return out.usage("COORDCTL_TOKEN is not set");
  if (const Status ended = context.client().logout(); !ended) return out.fail(ended.error());
  out.result(json_object().boolean("logged_out", true), "logged out");
  out.note("the token is invalid now: unset COORDCTL_TOKEN");
  return ExitCode::kOk;
}

}  // namespace coord::ctl
