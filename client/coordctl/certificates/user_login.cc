#include "client/coordctl/certificates/user_login.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <utility>
#include <vector>

namespace coord::ctl {

namespace {

// The caller's own line may be from before a replacement. One that names no voter is a balancer's
// or a region's, and stays.
Result<std::string> endpoints_of_login(Context& context) {
  const Globals& globals = context.globals();
  const std::string given = fmt::format("{}", fmt::join(globals.endpoints, ","));
  if (globals.endpoints_is_flag) return given;
  // COORDCTL_ENDPOINTS may be a tunnel that only the caller has.
  const std::string& line = globals.login_endpoints.empty() ? given : globals.login_endpoints;
  const Result<std::vector<std::string>> known = parse_endpoints(line);
  if (!known) return line;
  const Result<MembersResult> listed = context.client().members();
  if (!listed) return listed.error();
  bool names_a_voter = false;
  std::vector<std::string> current;
  for (const MemberInfo& member : listed->members) {
    const bool is_known = std::ranges::contains(*known, member.client_address);
    names_a_voter = names_a_voter || (is_known && !member.learner);
    if (is_known || (!member.learner && !member.client_address.empty()))
      current.push_back(member.client_address);
  }
  if (!names_a_voter || std::ranges::is_permutation(current, *known)) return line;
  std::ranges::sort(current);
  return fmt::format("{}", fmt::join(current, ","));
}

Status try_login_file(const Context& context, const std::string& file) {
  ClientOptions options = context.anonymous_options();
  options.tls = {.ca_file = file, .cert_file = file, .key_file = file};
  const Result<AuthStatus> status = Client(std::move(options)).auth_status();
  if (status && status->enabled && status->user.empty()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the login file would not work: the members take no certificate as a login; "
                      "they need tls-ca and tls-cert-login");
  }
  if (status) return {};
  if (status.error().code != ErrorCode::kTls) return status.error();
  return make_error(ErrorCode::kInvalidArgument,
                    "the login file would not work: {}; it needs members with TLS, and the ca.key "
                    "of this cluster",
                    status.error().message);
}

}  // namespace

Result<NewLogin> prepare_login_file(Context& context, const std::string& user,
                                    const std::string& file) {
  const Globals& globals = context.globals();
  const std::filesystem::path in_use = globals.login.empty() ? globals.tls.ca_file : globals.login;
  std::filesystem::path folder = in_use.parent_path();
  if (folder.empty() || !is_taken(folder / "ca.key")) folder = ".";
  if (!is_taken(folder / "ca.key")) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a new login file needs the cluster's ca.key, in the current folder or "
                      "beside the login file in use");
  }
  const Result<Authority> authority = read_authority(folder);
  if (!authority) return authority.error();
  const auto subject = make_subject(CertificateSubject::Kind::kUser, user);
  if (!subject) return subject.error();
  if (is_taken(file)) return make_error(ErrorCode::kInUse, "{} exists: choose another name", file);
  const Result<std::string> endpoints = endpoints_of_login(context);
  if (!endpoints) return endpoints.error();
  return NewLogin{file, *authority, *subject, *endpoints};
}

Status write_login_file(const Context& context, NewLogin login, std::uint64_t cut_off_ms,
                        NewFiles& files) {
  login.subject.after_ms = cut_off_ms;
  const Result<LoginFile> issued =
      login.authority.issue(login.subject, kLoginLifetime, login.endpoints);
  if (!issued) return issued.error();
  Status done = write_pem(files.add(login.file, 0600), *issued);
  if (done) done = files.publish();
  return done ? try_login_file(context, login.file) : done;
}

}  // namespace coord::ctl
