#include "client/coordctl/certificates/user_login.h"

#include <fmt/format.h>

#include <filesystem>
#include <utility>

#include "client/coordctl/certificates/authority.h"

namespace coord::ctl {

Status write_login_file(const Globals& globals, const NewLogin& login, NewFiles& files) {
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
  const auto subject = make_subject(CertificateSubject::Kind::kUser, login.user);
  if (!subject) return subject.error();
  // COORDCTL_ENDPOINTS may be a tunnel that only the caller has.
  const bool copies_line = !globals.endpoints_is_flag && !globals.login_endpoints.empty();
  const Result<LoginFile> issued = authority->issue(
      *subject, kLoginLifetime,
      copies_line ? globals.login_endpoints : fmt::format("{}", fmt::join(globals.endpoints, ",")));
  if (!issued) return issued.error();
  const Status written = write_pem(files.add(login.file, 0600), *issued);
  return written ? files.publish() : written;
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

}  // namespace coord::ctl
