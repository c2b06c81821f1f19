// The commands cert init and cert issue, which keep a CA and its certificates in a directory.
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <functional>
#include <set>
#include <system_error>
#include <utility>

#include "client/coordctl/certificates/authority.h"
#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/new_files.h"
#include "client/coordctl/io/text.h"
#include "client/lib/routing/login_file.h"
#include "raft/base/date_time.h"

namespace coord::ctl {

namespace {

namespace fs = std::filesystem;
using SubjectKind = CertificateSubject::Kind;

// Apple's systems reject a server certificate that is valid for more than 825 days.
constexpr milliseconds kPairLifetime = std::chrono::days(730);

struct PemPaths {
  PemPaths(const fs::path& directory, const std::string& name)
      : certificate(directory / (name + ".crt")), key(directory / (name + ".key")) {}
  explicit PemPaths(const fs::path& login_file) : certificate(login_file), key(login_file) {}

  bool is_login_file() const { return certificate == key; }

  fs::path certificate;
  fs::path key;
};

void print_certificate(const Printer& out, const PemPaths& paths, const Certificate& certificate) {
  const CertificateSubject subject = subject_of(certificate);
  const std::string expires = format_time(expiry_of(certificate));
  if (out.json()) {
    JsonWriter json = json_object();
    json.text("kind", subject.kind == SubjectKind::kAuthority ? std::string_view("ca")
                                                              : kind_name(subject.kind));
    json.bytes("name", subject.name).texts("hosts", subject.hosts).text("expires", expires);
    json.bytes("certificate", paths.certificate.string()).bytes("key", paths.key.string());
    return out.object(json);
  }
  out.line(fmt::format("{}\t{}\t{}\tuntil {}{}{}", escape(paths.certificate.string()),
                       escape(paths.key.string()), kind_name(subject.kind), expires.substr(0, 10),
                       subject.hosts.empty() ? "" : "\t", fmt::join(subject.hosts, ",")));
}

// One certificate to write. All are prepared before the first is written.
struct Issuance {
  PemPaths paths;
  LoginFile made = {};
  bool new_key = true;
};

PemPaths paths_to_issue(const CertIssueArguments& arguments, const std::string& name) {
  if (!arguments.login.empty()) return PemPaths(arguments.login);
  const fs::path directory = arguments.directory;
  const PemPaths pair(directory, name);
  if (!arguments.renew || is_taken(pair.certificate)) return pair;
  // In a folder of init, a user's file may have been moved to its service.
  const PemPaths single(directory / (name + ".pem"));
  return is_taken(single.key) || is_taken(directory / "root.pem") ? single : pair;
}

// Checks that the existing certificate is the one to renew, and keeps its hosts unless `subject`
// has others.
Status continue_subject(const PemPaths& paths, const Authority& authority,
                        CertificateSubject& subject) {
  const std::string file = paths.certificate;
  const Result<std::vector<Certificate>> old = read_certificates(file);
  if (!old) return old.error();
  CertificateSubject before = subject_of(old->front());
  if (before.kind != subject.kind) {
    return make_error(ErrorCode::kInUse, "{} belongs to a {}, not a {}: choose another name", file,
                      kind_name(before.kind), kind_name(subject.kind));
  }
  if (paths.is_login_file() && before.name != subject.name) {
    return make_error(ErrorCode::kInUse, "{} belongs to {}, not to {}", file, brief(before.name),
                      subject.name);
  }
  if (paths.is_login_file() && !have_one_in_common(*old, authority.trusted)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} belongs to another CA: to change the CA, first keep both in ca.crt",
                      file);
  }
  if (subject.hosts.size() == 1 && !before.hosts.empty()) subject.hosts = std::move(before.hosts);
  return {};
}

// A user's login file keeps its line, and a new one gets that of root.pem.
Result<std::string> endpoints_to_issue(const Globals& globals, const fs::path& file,
                                       const fs::path& directory) {
  if (globals.endpoints_is_flag) return fmt::format("{}", fmt::join(globals.endpoints, ","));
  const fs::path model = is_taken(file) ? file : directory / "root.pem";
  if (is_taken(model)) return internal::read_login_file(model);
  return make_error(ErrorCode::kInvalidArgument,
                    "a new login file needs --endpoints HOST:PORT,...");
}

Result<Issuance> prepare_issuance(const Globals& globals, const CertIssueArguments& arguments,
                                  CertificateSubject subject, const Authority& authority,
                                  bool needs_old_hosts) {
  const PemPaths paths = paths_to_issue(arguments, subject.name);
  if (!arguments.renew && (is_taken(paths.certificate) || is_taken(paths.key))) {
    return make_error(ErrorCode::kInUse, "{} exists; --renew replaces it",
                      (is_taken(paths.key) ? paths.key : paths.certificate).string());
  }
  if (needs_old_hosts && !is_taken(paths.certificate)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{0} is missing, and only that file has the addresses to keep: copy it back "
                      "from {1}'s machine, or name them all, also a load balancer's, as in "
                      "--member {1}=HOST,HOST",
                      paths.certificate.string(), subject.name);
  }
  const bool is_known = is_taken(paths.certificate) ||
                        is_taken(fs::path(arguments.directory) / (subject.name + ".conf"));
  if (arguments.renew && subject.kind == SubjectKind::kMember && !is_known) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} has no file of a member {}: check the name, or omit --renew",
                      arguments.directory, subject.name);
  }
  if (is_taken(paths.certificate)) {
    if (Status same = continue_subject(paths, authority, subject); !same) return same.error();
    if (!arguments.new_key && !is_taken(paths.key)) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is missing: copy it back, or replace it with --new-key",
                        paths.key.string());
    }
  }
  const bool is_login = paths.is_login_file() && subject.kind == SubjectKind::kUser;
  // The old login file may have leaked, and a new certificate for its key would serve the thief.
  const bool new_key = arguments.new_key || is_login || !is_taken(paths.key);
  const Result<PrivateKey> key = new_key ? generate_key() : read_key(paths.key);
  if (!key) return key.error();
  const Result<std::string> endpoints =
      is_login ? endpoints_to_issue(globals, paths.key, arguments.directory) : std::string();
  if (!endpoints) return endpoints.error();
  const milliseconds lifetime =
      arguments.lifetime.value_or(paths.is_login_file() ? kLoginLifetime : kPairLifetime);
  subject.after_ms = arguments.after_ms;
  const Result<LoginFile> made = authority.issue(subject, lifetime, *endpoints, *key);
  if (!made) return made.error();
  return Issuance{.paths = paths, .made = *made, .new_key = new_key};
}

// Keeps the mode, and as far as this process may the owner and the group, because a service may
// read the file through any of them. Another group does not inherit the rights of the old one.
Status replace_file(const Printer& out, const fs::path& path, const struct stat& old,
                    const std::function<Status(PartialFile&)>& write) {
  const bool keeps_group =
      ::geteuid() == 0 || ::getegid() == old.st_gid || ::group_member(old.st_gid) != 0;
  const mode_t mode = old.st_mode & (keeps_group ? 0777 : 0707);
  if (Status saved = save_file(path, mode, PartialFile::IfExists::kReplace, write); !saved)
    return saved;
  // save_file() keeps the group only together with the owner.
  struct stat now {};
  if (::chown(path.c_str(), static_cast<uid_t>(-1), old.st_gid) != 0 ||
      ::stat(path.c_str(), &now) != 0 || now.st_uid != old.st_uid) {
    out.note(fmt::format("{} belonged to {}:{}, which only root can restore: check who can read it",
                         path.string(), old.st_uid, old.st_gid));
  }
  return {};
}

Status save_issuance(const Printer& out, const CertIssueArguments& arguments,
                     const Issuance& issuance) {
  const auto save = [&out](const fs::path& path, const auto& pem, mode_t mode, bool may_replace) {
    const auto write = [&pem](PartialFile& file) { return write_pem(file, pem); };
    if (!may_replace) return save_file(path, mode, PartialFile::IfExists::kFail, write);
    struct stat old {};
    if (::stat(path.c_str(), &old) == 0) return replace_file(out, path, old, write);
    return save_file(path, mode, PartialFile::IfExists::kReplace, write);
  };
  const auto& [paths, made, new_key] = issuance;
  if (paths.is_login_file()) return save(paths.key, made, 0600, arguments.renew);
  const Status saved = new_key ? save(paths.key, made.own.key, 0600, arguments.new_key) : Status();
  return saved ? save(paths.certificate, made.own.certificate, 0644, arguments.renew) : saved;
}

void note_how_to_finish_renewal(const Printer& out, const std::vector<Issuance>& issued) {
  out.note("copy the new files over the old ones; coordd needs no restart");
  for (const Issuance& each : issued) {
    const CertificateSubject subject = subject_of(each.made.own.certificate);
    if (subject.kind != SubjectKind::kUser || !each.new_key) continue;
    out.note(
        fmt::format("the old file works until you run: coordctl user revoke-logins {} --keep {}",
                    shell_word(subject.name), shell_word(each.paths.certificate.string())));
  }
}

void note_how_to_use(const Printer& out, const CertIssueArguments& arguments,
                     const std::vector<Issuance>& issued, const CertifiedKey& authority) {
  const fs::path ca = PemPaths(arguments.directory, "ca").certificate;
  std::set<SubjectKind> explained;
  for (const Issuance& each : issued) {
    const CertificateSubject subject = subject_of(each.made.own.certificate);
    const bool member = subject.kind == SubjectKind::kMember;
    if (member && subject.hosts.size() == 1) {
      out.note(
          fmt::format("clients can reach {0} only by the host name {0}; to add addresses: "
                      "--renew --member {0}=HOST",
                      subject.name));
    }
    if (arguments.renew || each.paths.is_login_file() || !explained.insert(subject.kind).second)
      continue;
    out.note(fmt::format("{}: {} --tls-ca {} --tls-cert {} --tls-key {} ...",
                         member ? "copy ca.crt and a member's own two files to its machine, then"
                                : "to connect as this user",
                         member ? "coordd" : "coordctl", shell_word(ca.string()),
                         shell_word(each.paths.certificate.string()),
                         shell_word(each.paths.key.string())));
  }
  if (arguments.renew) note_how_to_finish_renewal(out, issued);
  if (expiry_of(issued.front().made.own.certificate) == expiry_of(authority.certificate)) {
    out.note(fmt::format("the lifetime is limited by that of {}", ca.string()));
  }
}

}  // namespace

ExitCode cert_init(Context& context, const CertInitArguments& arguments) {
  const Printer& out = context.out();
  const PemPaths paths(arguments.directory, "ca");
  for (const fs::path& path : {paths.key, paths.certificate}) {
    if (!is_taken(path)) continue;
    return out.fail(make_error(
        ErrorCode::kInUse, "{} exists: use that CA with cert issue, or choose another directory",
        path.string()));
  }
  std::error_code failure;
  fs::create_directories(arguments.directory, failure);
  if (failure) {
    return out.fail(make_error(ErrorCode::kIo, "cannot create the directory {}: {}",
                               arguments.directory, failure.message()));
  }
  const Result<Authority> authority = create_authority(arguments.lifetime);
  if (!authority) return out.fail(authority.error());
  NewFiles files;
  Status saved = write_pem(files.add(paths.key, 0600), authority->signer.key);
  if (saved) saved = write_pem(files.add(paths.certificate, 0644), authority->signer.certificate);
  if (saved) saved = files.publish();
  if (!saved) return out.fail(saved.error());
  files.keep();
  print_certificate(out, paths, authority->signer.certificate);
  out.note(fmt::format("keep {} private and off the members: it can impersonate anyone",
                       paths.key.string()));
  out.note(fmt::format("next: coordctl cert issue {} --member n1=HOST,n2=HOST,n3=HOST --user root",
                       shell_word(arguments.directory)));
  return ExitCode::kOk;
}

ExitCode cert_issue(Context& context, const CertIssueArguments& arguments) {
  const Printer& out = context.out();
  if (arguments.subjects.empty()) return out.usage("--member or --user is required");
  if (!arguments.login.empty() && arguments.subjects.size() > 1)
    return out.usage("--login is for one user or member");
  const Result<Authority> authority = read_authority(arguments.directory);
  if (!authority) return out.fail(authority.error());
  std::vector<Issuance> issued;
  std::set<std::string> names;
  for (auto [name, member, hosts] : arguments.subjects) {
    if (!names.insert(name).second) return out.usage(brief(name) + " is given twice");
    hosts.insert(hosts.end(), arguments.common_hosts.begin(), arguments.common_hosts.end());
    const auto subject =
        make_subject(member ? SubjectKind::kMember : SubjectKind::kUser, name, hosts);
    if (!subject) return out.usage(subject.error().message);
    const bool needs_old_hosts = arguments.renew && member && hosts.empty();
    Result<Issuance> issuance =
        prepare_issuance(context.globals(), arguments, *subject, *authority, needs_old_hosts);
    if (!issuance) return out.fail(issuance.error());
    issued.push_back(*std::move(issuance));
  }
  for (const Issuance& each : issued) {
    if (const Status saved = save_issuance(out, arguments, each); !saved)
      return out.fail(saved.error());
    print_certificate(out, each.paths, each.made.own.certificate);
  }
  note_how_to_use(out, arguments, issued, authority->signer);
  return ExitCode::kOk;
}

}  // namespace coord::ctl
