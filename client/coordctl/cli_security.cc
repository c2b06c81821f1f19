// Flags and help of cert, user, role, auth, login, logout and whoami.
#include <fmt/format.h>

#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "client/coordctl/cli.h"
#include "client/coordctl/commands.h"
#include "client/coordctl/text.h"

namespace coord::ctl {

namespace {

void add_cert_directory(CLI::App& command, std::string& directory, const std::string& help) {
  command.add_option("DIR", directory, help)->required()->check(not_empty);
}

void add_lifetime(CLI::App& command, milliseconds& lifetime, const std::string& help) {
  add_duration(command, "--valid-for", lifetime, help);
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
  add_lifetime(command, arguments->lifetime, "Lifetime of the certificates; default: 730d");
  auto* renew = command.add_flag("--renew", arguments->renew,
                                 "Replace existing certificates, and keep their keys");
  command.add_flag("--new-key", arguments->new_key, "With --renew: replace the keys too")
      ->needs(renew);
  command.footer(
      "Writes DIR/NAME.crt and DIR/NAME.key. List every host name and address that clients use\n"
      "for a member, including 127.0.0.1 for clients on its own machine. Ports are ignored, so\n"
      "the value of --initial-cluster works as it is. --renew replaces each file atomically,\n"
      "and keeps a member's hosts unless new ones are given.\n\n"
      "  coordctl cert issue pki --member n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3 --user root\n"
      "  coordctl cert issue pki --member n4 --host 10.0.0.4 --host n4.example.org\n"
      "  coordctl cert issue pki --renew --member n1,n2,n3");
}

void add_cert(CLI::App& app, Action& action) {
  CLI::App& cert = *app.add_subcommand("cert", "Create a CA and TLS certificates, offline");
  cert.require_subcommand(1);
  CLI::App& init = *cert.add_subcommand("init", "Create a certificate authority (CA)");
  auto arguments = bind_arguments<CertInitArguments>(init, action, cert_init);
  add_cert_directory(init, arguments->directory, "Where to write ca.crt and ca.key");
  add_lifetime(init, arguments->lifetime, "Lifetime of the CA; default: 3650d");
  init.footer(
      "Members and clients need ca.crt. Only cert issue needs ca.key: keep it private. An\n"
      "existing CA is never overwritten.\n\n"
      "  coordctl cert init pki");
  add_cert_issue(cert, action);
}

}  // namespace

void add_security(CLI::App& app, Action& action) {
  add_cert(app, action);
}

}  // namespace coord::ctl
