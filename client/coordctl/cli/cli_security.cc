// Flags and help of init, cert, user, role, auth, login, logout and whoami.
#include <cstddef>
#include <ctime>
#include <memory>
#include <string>
#include <vector>

#include "client/coordctl/cli/cli.h"
#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"

namespace coord::ctl {

namespace {

void add_cert_directory(CLI::App& command, std::string& directory, const std::string& help) {
  command.add_option("DIR", directory, help)->required()->check(not_empty);
}

// "n1", "n1,n2", "n1=10.0.0.1,n2=10.0.0.2", or "n1=10.0.0.1,n1.example.org" for two hosts.
void take_members(CertIssueArguments& arguments, const std::string& list) {
  bool has_hosts = false;
  for (const std::string& item : split_list(list)) {
    const std::size_t equals = item.find('=');
    if (equals != item.npos || !has_hosts) {
      arguments.subjects.push_back({.name = item.substr(0, equals), .member = true});
    }
    has_hosts = has_hosts || equals != item.npos;
    if (has_hosts) {
      arguments.subjects.back().hosts.push_back(equals == item.npos ? item
                                                                    : item.substr(equals + 1));
    }
  }
}

void add_cert_issue(CLI::App& cert, Action& action) {
  CLI::App& command = *cert.add_subcommand("issue", "Create certificates for members and users");
  auto arguments = bind_arguments<CertIssueArguments>(command, action, cert_issue);
  add_cert_directory(command, arguments->directory, "The directory of cert init");
  // The index of the first subject of the latest --member or --user.
  auto latest = std::make_shared<std::size_t>(0);
  add_repeatable(
      command, "--member", "NAME[=HOST],...",
      [arguments, latest](const std::string& list) {
        *latest = arguments->subjects.size();
        take_members(*arguments, list);
      },
      "A member's --name, and an address at which it is reached");
  add_repeatable(
      command, "--host", "HOST,...",
      [arguments, latest](const std::string& list) {
        auto& subjects = arguments->subjects;
        for (const std::string& host : split_list(list)) {
          if (subjects.empty()) arguments->common_hosts.push_back(host);
          for (std::size_t i = *latest; i < subjects.size(); ++i) {
            if (!subjects[i].member) throw CLI::ValidationError("--host", "must follow a --member");
            subjects[i].hosts.push_back(host);
          }
        }
      },
      "A host name or IP address of the preceding --member; if first, of every member");
  add_repeatable(
      command, "--user", "NAME,...",
      [arguments, latest](const std::string& list) {
        *latest = arguments->subjects.size();
        for (const std::string& name : split_list(list))
          arguments->subjects.push_back({.name = name});
      },
      "A user; the certificate logs in as the user of that name");
  command
      .add_option("--login", arguments->login,
                  "Write this login file instead, for one user or member")
      ->type_name("FILE")
      ->check(not_empty);
  add_duration(command, "--valid-for", arguments->lifetime,
               "Lifetime of the certificates; default: 730d, or 3650d in a login file or NAME.pem");
  // Not add_time(), which refuses the far future: a wrong clock may have put a revocation there.
  const auto take_after = [arguments](const std::string& text) {
    const auto time = parse_date_time(text, static_cast<std::uint64_t>(std::time(nullptr)) * 1000);
    if (!time) throw CLI::ValidationError("--after", "must be a time, as in 2024-05-01T14:30:00Z");
    arguments->after_ms = *time;
  };
  command
      .add_option_function<std::string>(
          "--after", take_after, "Count as issued after this time, which a refused login names")
      ->type_name("TIME");
  auto* renew = command.add_flag("--renew", arguments->renew,
                                 "Replace existing certificates; a login file gets a new key");
  command.add_flag("--new-key", arguments->new_key, "With --renew: replace all other keys too")
      ->needs(renew);
  command.footer(
      "Writes DIR/NAME.crt and DIR/NAME.key. List every host name and address that clients use\n"
      "for a member, including 127.0.0.1 for clients on its own machine. Ports are ignored, so\n"
      "the value of --initial-cluster works as it is. --renew replaces each file atomically,\n"
      "and keeps its mode. It needs a member's old file for the hosts, unless new ones are given.\n"
      "In a folder of coordctl init, it renews NAME.pem, and puts all CAs of ca.crt into it. A\n"
      "login file keeps its endpoints, and a new one gets those of root.pem, unless --endpoints\n"
      "is given. A user's old file works until coordctl user revoke-logins.\n\n"
      "  coordctl cert issue pki --member n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3 --user root\n"
      "  coordctl cert issue pki --member n4 --host 10.0.0.4 --host n4.example.org\n"
      "  coordctl cert issue . --renew --member n1,n2,n3 --user root\n"
      "  coordctl cert issue . --user billing --login billing-2.pem");
}

void add_cert(CLI::App& app, Action& action) {
  CLI::App& cert = *app.add_subcommand("cert", "Create a CA and TLS certificates, offline");
  cert.require_subcommand(1);
  CLI::App& init = *cert.add_subcommand("init", "Create a certificate authority (CA)");
  auto arguments = bind_arguments<CertInitArguments>(init, action, cert_init);
  add_cert_directory(init, arguments->directory, "Where to write ca.crt and ca.key");
  add_duration(init, "--valid-for", arguments->lifetime, "Lifetime of the CA; default: 3650d");
  init.footer(
      "Members and clients need ca.crt. Only cert issue needs ca.key: keep it private. An\n"
      "existing CA is never overwritten.\n\n"
      "  coordctl cert init pki");
  add_cert_issue(cert, action);
}

void add_password_flags(CLI::App& command, AccountArguments& arguments) {
  auto* input = command.add_flag("--password-stdin", arguments.password_stdin,
                                 "Read the new password from standard input instead of a prompt");
  auto* file = command
                   .add_option("--new-password-file", arguments.password_file,
                               "Read the new password from this file")
                   ->type_name("FILE")
                   ->check(not_empty)
                   ->excludes(input);
  command
      .add_flag("--no-password", arguments.no_password,
                "No password: only a certificate or an identity logs in as this user")
      ->excludes(input, file);
}

void add_ensure(CLI::App& command, bool& ensure) {
  command.add_flag("--ensure", ensure, "Succeed also if there is nothing to do, for scripts");
}

void add_allow_gain(CLI::App& command, Gain& gain) {
  command.add_flag_callback(
      "--allow-gain", [&gain] { gain = Gain::kAllow; },
      "Go on although a user gains a right, because the role denies it");
}

NameArguments& add_name(CLI::App& command, Action& action,
                        ExitCode (*run)(Context&, const NameArguments&),
                        const std::string& placeholder, const std::string& help) {
  auto arguments = bind_arguments<NameArguments>(command, action, run);
  command.add_option(placeholder, arguments->name, help)->required();
  add_ensure(command, arguments->ensure);
  return *arguments;
}

void add_grant(CLI::App& command, GrantArguments& arguments) {
  command.add_option("NAME", arguments.user, "The user")->required();
  command.add_option("ROLE", arguments.role, "The role")->required();
}

void add_binding(CLI::App& command, AccountArguments& arguments) {
  command.add_option("NAME", arguments.name, "The user")->required();
  command
      .add_option("IDENTITY", arguments.identities.emplace_back(),
                  "A certificate's URI name, a signed token's ISSUER#SUBJECT, or sasl:PRINCIPAL")
      ->required();
}

void add_user_logins(CLI::App& user, Action& action) {
  CLI::App& list = *user.add_subcommand("logins", "List the login files that are connected");
  auto listed = bind_arguments<LoginsArguments>(list, action, user_logins);
  auto* name = list.add_option("NAME", listed->user, "The user; default: all")->check(not_empty);
  list.add_flag("--reconnect", listed->reconnect,
                "First make the user's clients connect again, with their current files")
      ->needs(name);
  list.footer(
      "A connection keeps the certificate that it began with, so check a rollout with "
      "--reconnect.\n"
      "Holders keep their locks through it.\n\n"
      "  coordctl user logins billing --reconnect");

  CLI::App& revoke =
      *user.add_subcommand("revoke-logins", "End a user's login files and password, at once");
  auto revoked = bind_arguments<LoginsArguments>(revoke, action, user_revoke_logins);
  revoke.add_option("NAME", revoked->user, "The user")->required()->check(not_empty);
  add_repeatable(
      revoke, "--keep", "FILE",
      [revoked](const std::string& file) { revoked->kept_files.push_back(file); },
      "A login file or certificate that goes on working; up to 8");
  revoke.add_flag("--keep-password", revoked->keep_password, "Leave the password and its tokens");
  revoke.add_flag("--removed", revoked->removed, "The name has no user now, but may get one again");
  revoke.footer(
      "Ends every certificate with the user's name that was issued so far. Later ones work. The\n"
      "user's roles, identities and locks stay.\n\n"
      "  coordctl cert issue . --renew --user billing\n"
      "  coordctl user revoke-logins billing --keep billing.pem");

  CLI::App& restore =
      *user.add_subcommand("restore-logins", "Let all revoked login files of a name work again");
  restore
      .add_option("NAME",
                  bind_arguments<LoginsArguments>(restore, action, user_restore_logins)->user,
                  "The user, who may have been removed")
      ->required()
      ->check(not_empty);
}

void add_user(CLI::App& app, Action& action) {
  CLI::App& user = *app.add_subcommand("user", "Manage users and their roles");
  user.require_subcommand(1);

  CLI::App& add = *user.add_subcommand("add", "Create a user");
  auto account = bind_arguments<AccountArguments>(add, action, user_add);
  add.add_option("NAME", account->name, "The new user")
      ->required()
      ->check(not_empty)
      ->check(no_password_in);
  add_repeatable(
      add, "--role", "ROLE,...",
      [account](const std::string& list) {
        for (const std::string& role : split_list(list)) account->roles.push_back(role);
      },
      "Grant these roles; admin is built in");
  add_repeatable(
      add, "--identity", "IDENTITY",
      [account](const std::string& identity) { account->identities.push_back(identity); },
      "A certificate's URI name, ISSUER#SUBJECT or sasl:PRINCIPAL; a password is then optional");
  add_password_flags(add, *account);
  auto* login = add.add_option("--login", account->login,
                               "Write a login file for the user; a password is then optional")
                    ->type_name("FILE")
                    ->check(not_empty);
  add.add_flag(
         "--ensure", account->ensure,
         "If the user exists, give it this password, and exactly the roles or identities given")
      ->excludes(login);
  add.footer(
      "--login signs with the ca.key beside the login file in use, or in the current folder. It\n"
      "also creates a missing role that has the user's name, without rights.\n\n"
      "  coordctl user add billing --role billing --login billing.pem\n"
      "  coordctl user add root --role admin --no-password\n"
      "  coordctl user add api --identity spiffe://example.org/ns/billing/sa/api\n"
      "  coordctl user add billing --role billing --password-stdin < billing.password");

  CLI::App& passwd = *user.add_subcommand("passwd", "Change a password, and end its tokens");
  auto changed = bind_arguments<AccountArguments>(passwd, action, user_passwd);
  passwd.add_option("NAME", changed->name, "The user; default: the one who is logged in")
      ->check(not_empty)
      ->check(no_password_in);
  add_password_flags(passwd, *changed);

  CLI::App& remove = *user.add_subcommand("remove", "Remove a user, and revoke its login files");
  add_name(remove, action, user_remove, "NAME", "The user");
  CLI::App& evict =
      *user.add_subcommand("evict", "End all leases, sessions, locks and shards of a user");
  auto evicted = bind_arguments<EvictArguments>(evict, action, user_evict);
  evict.add_option("NAME", evicted->user, "The user, who may have been removed")->required();
  evict.add_flag("--skip-delay", evicted->skip_delay,
                 "Pass the holds on at once, though their holders may still run");
  user.add_subcommand("list", "List the users and their roles")->callback([&action] {
    action = user_list;
  });
  CLI::App& grant = *user.add_subcommand("grant", "Give a user a role");
  add_grant(grant, *bind_arguments<GrantArguments>(grant, action, user_grant));
  CLI::App& revoke = *user.add_subcommand("revoke", "Take a role away from a user");
  auto revoked = bind_arguments<GrantArguments>(revoke, action, user_revoke);
  add_grant(revoke, *revoked);
  add_ensure(revoke, revoked->ensure);
  add_allow_gain(revoke, revoked->gain);
  CLI::App& bind = *user.add_subcommand("bind", "Let a platform's identity log in as a user");
  add_binding(bind, *bind_arguments<AccountArguments>(bind, action, user_bind));
  CLI::App& unbind = *user.add_subcommand("unbind", "Remove a user's identity, and end its logins");
  auto unbound = bind_arguments<AccountArguments>(unbind, action, user_unbind);
  add_binding(unbind, *unbound);
  add_ensure(unbind, unbound->ensure);
  add_user_logins(user, action);
}

void add_rule(CLI::App& command, Action& action, RuleArguments::Change change,
              const std::string& footer) {
  auto arguments = bind_arguments<RuleArguments>(command, action, role_change);
  arguments->change = change;
  command.add_option("ROLE", arguments->role, "The role")->required();
  command
      .add_option("RIGHTS", arguments->rights,
                  "read, write or lock, or several with commas; or admin, or backup")
      ->required();
  auto* key = command.add_option("PREFIX", arguments->key,
                                 "The start of the keys, or of the names of locks and elections");
  const std::vector<CLI::Option*> extents = {
      command.add_flag("--prefix", arguments->prefix,
                       "PREFIX is a prefix even if it ends within a word, or has a *"),
      command.add_flag("--key", arguments->single, "Only the key or name that equals PREFIX"),
      command.add_option("--to", arguments->to, "The range from PREFIX up to, but without, END")
          ->type_name("END")
          ->check(not_empty),
      command.add_flag("--to-end", arguments->to_end, "PREFIX and everything that sorts after it"),
      command.add_flag("--all", arguments->all, "Every key or name, instead of PREFIX")
          ->excludes(key)};
  for (std::size_t i = 0; i < extents.size(); ++i) {
    for (std::size_t j = 0; j < i; ++j) extents[i]->excludes(extents[j]);
  }
  if (change == RuleArguments::Change::kUnset) add_ensure(command, arguments->ensure);
  command.footer(footer);
}

void add_role(CLI::App& app, Action& action) {
  CLI::App& role = *app.add_subcommand("role", "Manage roles, which hold rights on keys and locks");
  role.require_subcommand(1);
  CLI::App& add = *role.add_subcommand("add", "Create a role without rights");
  add_name(add, action, role_add, "ROLE", "The new role");
  CLI::App& remove = *role.add_subcommand("remove", "Remove a role, also from its users");
  add_allow_gain(remove, add_name(remove, action, role_remove, "ROLE", "The role").gain);
  role.add_subcommand("list", "List the roles, one line per rule")->callback([&action] {
    action = role_list;
  });
  add_rule(
      *role.add_subcommand("allow", "Give a role rights"), action, RuleArguments::Change::kAllow,
      "read covers get, watch, history and comparisons; write covers put and del; lock covers\n"
      "locks and elections. None includes another. admin is everything, and takes no PREFIX.\n"
      "backup allows only snapshot save, which reads everything; it takes no PREFIX either.\n"
      "A PREFIX such as app also covers apple, so it needs --prefix or --key.\n\n"
      "  coordctl role allow billing read,write,lock billing/\n"
      "  coordctl role allow billing read config/currency --key\n"
      "  coordctl role allow auditor read --all");
  add_rule(
      *role.add_subcommand("deny", "Forbid what this or another role allows"), action,
      RuleArguments::Change::kDeny,
      "A denial beats what any of a user's roles allows, except admin. A request for a range is\n"
      "refused if any part of it is denied. To take back a right, use role unset.\n\n"
      "  coordctl role deny auditor read secrets/");
  add_rule(*role.add_subcommand("unset", "Remove rules made by allow or deny"), action,
           RuleArguments::Change::kUnset,
           "Name the keys as the rule does. Exit code 3 if the role has no such rule.\n\n"
           "  coordctl role unset billing write billing/");
}

void add_auth_file(CLI::App& auth, Action& action) {
  auth.add_subcommand("export", "Print users, roles, identities and quotas, without secrets")
      ->footer("  coordctl auth export > rights.yaml")
      ->callback([&action] { action = auth_export; });
  CLI::App& apply = *auth.add_subcommand("apply", "Make users, roles and quotas match a file");
  auto arguments = bind_arguments<AuthApplyArguments>(apply, action, auth_apply);
  apply
      .add_option("FILE", arguments->file, "YAML or JSON as from auth export; - is standard input")
      ->required()
      ->check(not_empty);
  apply.add_flag("--dry-run", arguments->dry_run, "Check the file, and only show the difference");
  apply.add_flag("--prune", arguments->prune,
                 "Also remove the users, roles and quotas that the file does not list");
  apply.footer(
      "Each listed user, role and quota gets exactly what the file says. Passwords stay as they\n"
      "are. A faulty file changes nothing. After an interruption, run the command again.\n\n"
      "  quotas:\n"
      "    - {prefix: billing/, keys: 10000, bytes: 10MiB}\n"
      "  roles:\n"
      "    billing:\n"
      "      - {allow: [read, write, lock], prefix: billing/}\n"
      "  users:\n"
      "    billing: {roles: [billing], identities: [\"spiffe://example.org/billing\"]}\n"
      "    root: {roles: [admin]}");
}

void add_issuers(CLI::App& auth, Action& action) {
  CLI::App& trust = *auth.add_subcommand("trust", "Store the public keys of an issuer of tokens");
  auto arguments = bind_arguments<TrustArguments>(trust, action, auth_trust);
  trust.add_option("ISSUER", arguments->issuer, "The tokens' claim iss")->required();
  trust.add_option("FILE", arguments->file, "Its key set (JWKS); - is standard input")
      ->required()
      ->check(not_empty);
  trust.add_option("--audience", arguments->audience, "The claim aud that its tokens must have")
      ->required();
  trust.footer(
      "Replaces the issuer's keys on all members. A file without a usable key changes nothing.\n"
      "Issuers change their keys, so repeat this on a timer. config list shows the issuers.\n\n"
      "  coordctl auth trust https://kubernetes.default.svc keys.json --audience coord");
  CLI::App& untrust = *auth.add_subcommand(
      "untrust", "Remove the stored keys of an issuer, which ends their logins");
  untrust
      .add_option("ISSUER", *bind_argument<std::string>(untrust, action, auth_untrust),
                  "As for auth trust")
      ->required();
}

void add_auth(CLI::App& app, Action& action) {
  CLI::App& auth = *app.add_subcommand("auth", "Turn access control on or off; rights from a file");
  auth.require_subcommand(1);
  auth.add_subcommand("enable", "Require a login and rights for every request")
      ->footer(
          "Needs an administrator first:\n\n"
          "  coordctl user add root --role admin\n"
          "  coordctl auth enable")
      ->callback([&action] { action = auth_enable; });
  CLI::App& disable =
      *auth.add_subcommand("disable", "Allow every request; users and roles are kept");
  disable.add_flag("--yes",
                   bind_arguments<AuthDisableArguments>(disable, action, auth_disable)->yes,
                   "On a terminal: do not ask for confirmation");
  auth.add_subcommand("status", "Print whether access control is on")->callback([&action] {
    action = auth_status;
  });
  add_auth_file(auth, action);
  add_issuers(auth, action);
}

void add_logins(CLI::App& app, Action& action) {
  app.add_subcommand("login", "Log in as --user, and print a token for COORDCTL_TOKEN")
      ->footer(
          "The token saves later commands the password and the time to verify it. It also works "
          "for\n"
          "HTTP, as Authorization: Bearer TOKEN.\n\n"
          "  export COORDCTL_TOKEN=$(coordctl login --user root)")
      ->callback([&action] { action = login; });
  app.add_subcommand("logout", "Invalidate the token in COORDCTL_TOKEN")->callback([&action] {
    action = logout;
  });
  app.add_subcommand("whoami", "Print the user who is logged in; exit code 3 if there is none")
      ->callback([&action] { action = whoami; });
}

}  // namespace

void add_init(CLI::App& app, Action& action) {
  CLI::App& command =
      *app.add_subcommand("init", "Write the files of a new, secured cluster, offline");
  auto arguments = bind_arguments<InitArguments>(command, action, init);
  command
      .add_option(
          "MEMBERS", arguments->members,
          "NAME=HOST[:PORT],...; clients use PORT (default: 4701), and members the next one")
      ->required()
      ->check(not_empty);
  add_repeatable(
      command, "--host", "HOST,...",
      [arguments](const std::string& list) {
        for (const std::string& host : split_list(list)) arguments->hosts.push_back(host);
      },
      "A further name or address of every member, such as a load balancer's");
  auto* add = command.add_flag("--add", arguments->add,
                               "Prepare further members, and list them in cluster.conf");
  command
      .add_flag("--if-missing", arguments->if_missing,
                "Succeed without a change if cluster.conf exists")
      ->excludes(add);
  command.footer(
      "Writes into the current folder, and overwrites nothing: cluster.conf, the CA as ca.crt and\n"
      "ca.key, the administrator's login file root.pem, and each member's NAME.conf and NAME.pem.\n"
      "--endpoints puts other addresses into root.pem, and their hosts into the certificates.\n\n"
      "  coordctl init n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3 --host coord.example.org\n"
      "  coordctl init n1=localhost:4701,n2=localhost:4711,n3=localhost:4721\n"
      "  coordctl init --add n4=10.0.0.4");
}

void add_security(CLI::App& app, Action& action) {
  add_cert(app, action);
  add_user(app, action);
  add_role(app, action);
  add_auth(app, action);
  add_logins(app, action);
}

}  // namespace coord::ctl
