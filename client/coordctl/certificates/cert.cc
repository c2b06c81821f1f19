// The commands cert init and cert issue, which keep a CA and its certificates in a directory.
#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <cstddef>
#include <ctime>
#include <filesystem>
#include <random>
#include <set>
#include <system_error>
#include <utility>

#include "client/coordctl/certificates/certificate.h"
#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/partial_file.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "raft/storage/files.h"
#include "schema/rpc/net/socket_address.h"

namespace coord::ctl {

namespace {

namespace fs = std::filesystem;
using SubjectKind = CertificateSubject::Kind;

// DIR/NAME.crt and DIR/NAME.key.
struct PemPaths {
  PemPaths(const fs::path& directory, const std::string& name)
      : certificate(directory / (name + ".crt")), key(directory / (name + ".key")) {}

  fs::path certificate;
  fs::path key;
};

// True for a dangling symbolic link too.
bool is_taken(const fs::path& path) {
  std::error_code ignored;
  return fs::exists(fs::symlink_status(path, ignored));
}

template <class Pem>
Status save_pem(const fs::path& path, const Pem& pem, mode_t mode,
                PartialFile::IfExists if_exists) {
  const Result<fs::path> target =
      if_exists == PartialFile::IfExists::kReplace ? follow_links(path) : Result<fs::path>(path);
  if (!target) return target.error();
  PartialFile file(*target);
  file.copy_owner();
  Status done = write_pem(file, pem);
  if (done) done = file.set_mode(mode);
  if (done) done = file.sync();
  if (done) done = file.publish(if_exists);
  return done ? sync_directory(target->parent_path()) : done;
}

Status save_key(const fs::path& path, const PrivateKey& key, PartialFile::IfExists if_exists) {
  return save_pem(path, key, 0600, if_exists);
}

std::string_view kind_name(SubjectKind kind) {
  return kind == SubjectKind::kAuthority ? "CA" : kind == SubjectKind::kMember ? "member" : "user";
}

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

bool has_only(std::string_view text, std::string_view punctuation) {
  return std::all_of(text.begin(), text.end(), [&](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || punctuation.find(c) != text.npos;
  });
}

// The name becomes a file name and a common name, and for a member also a DNS name.
Status check_subject_name(const std::string& name, SubjectKind kind) {
  constexpr std::size_t kCommonNameBytesMax = 64;  // RFC 5280, ub-common-name
  const std::string_view punctuation = kind == SubjectKind::kMember ? "-_." : "-_.@+";
  if (name == "ca") {
    return make_error(ErrorCode::kInvalidArgument, "the name ca is taken by the CA's own files");
  }
  if (name.empty() || name.size() > kCommonNameBytesMax || name.front() == '.' ||
      !has_only(name, punctuation)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a {}'s name is 1 to {} letters, digits or {} without a leading dot, not {}",
                      kind_name(kind), kCommonNameBytesMax, punctuation, brief(name));
  }
  return {};
}

// Drops a port, so that the list of --initial-cluster can be pasted.
Result<std::string> host_for_certificate(const std::string& typed) {
  std::string host(is_ip_address(typed) ? typed : rpc::split_port(typed).host);
  if (host.size() > 2 && host.front() == '[' && host.back() == ']') {
    host = host.substr(1, host.size() - 2);
  }
  if (host == "0.0.0.0" || host == "::") {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} is an address to listen on: name the address that clients connect to",
                      host);
  }
  if (is_ip_address(host)) return host;
  if (host.ends_with('.')) host.pop_back();
  const std::string labels = host.substr(host.starts_with("*.") ? 2 : 0);
  if (labels.find_first_not_of("0123456789.") == labels.npos || !has_only(labels, "-_.") ||
      ('.' + labels + '.').find("..") != labels.npos) {
    return make_error(ErrorCode::kInvalidArgument, "{} is neither a host name nor an IP address",
                      brief(typed));
  }
  return host;
}

// One certificate to write. All are prepared before the first is written.
struct Issuance {
  PemPaths paths;
  CertifiedKey made = {};
  bool new_key = true;
};

Result<CertificateSubject> subject_to_issue(const CertIssueArguments& arguments,
                                            const CertIssueArguments::Subject& wanted) {
  CertificateSubject subject{.kind = wanted.member ? SubjectKind::kMember : SubjectKind::kUser,
                             .name = wanted.name};
  if (Status valid = check_subject_name(subject.name, subject.kind); !valid) return valid.error();
  if (!wanted.member) return subject;
  subject.hosts.push_back(subject.name);
  for (const auto* list : {&wanted.hosts, &arguments.common_hosts}) {
    for (const std::string& typed : *list) {
      const Result<std::string> host = host_for_certificate(typed);
      if (!host) return host.error();
      if (std::count(subject.hosts.begin(), subject.hosts.end(), *host) == 0) {
        subject.hosts.push_back(*host);
      }
    }
  }
  return subject;
}

Result<Issuance> prepare_issuance(const CertIssueArguments& arguments, CertificateSubject subject,
                                  const CertifiedKey& authority) {
  Issuance issuance{.paths = PemPaths(arguments.directory, subject.name)};
  const PemPaths& paths = issuance.paths;
  if (!arguments.renew && (is_taken(paths.certificate) || is_taken(paths.key))) {
    return make_error(ErrorCode::kInUse, "{} exists; --renew issues a new certificate for its key",
                      (is_taken(paths.key) ? paths.key : paths.certificate).string());
  }
  if (is_taken(paths.certificate)) {
    const Result<Certificate> old = read_certificate(paths.certificate);
    if (!old) return old.error();
    CertificateSubject before = subject_of(*old);
    if (before.kind != subject.kind) {
      return make_error(ErrorCode::kInUse, "{} belongs to a {}, not a {}: choose another name",
                        paths.certificate.string(), kind_name(before.kind),
                        kind_name(subject.kind));
    }
    if (subject.hosts.size() == 1 && !before.hosts.empty()) subject.hosts = std::move(before.hosts);
    if (!arguments.new_key && !is_taken(paths.key)) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is missing: copy it back, or replace it with --new-key",
                        paths.key.string());
    }
  }
  issuance.new_key = arguments.new_key || !is_taken(paths.key);
  const Result<PrivateKey> key = issuance.new_key ? generate_key() : read_key(paths.key);
  if (!key) return key.error();
  const Result<Certificate> signed_now =
      sign_certificate(subject, *key, arguments.lifetime, &authority);
  if (!signed_now) return signed_now.error();
  issuance.made = {.certificate = *signed_now, .key = *key};
  return issuance;
}

Result<CertifiedKey> read_authority(const std::string& directory) {
  const PemPaths paths(directory, "ca");
  if (!is_taken(paths.certificate)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "there is no {}: first run coordctl cert init {}", paths.certificate.string(),
                      shell_word(directory));
  }
  const Result<Certificate> certificate = read_certificate(paths.certificate);
  if (!certificate) return certificate.error();
  const Result<PrivateKey> key = read_key(paths.key);
  if (!key) return key.error();
  if (subject_of(*certificate).kind != SubjectKind::kAuthority) {
    return make_error(ErrorCode::kInvalidArgument, "{} is not the certificate of a CA",
                      paths.certificate.string());
  }
  if (!is_key_of(*key, *certificate)) {
    return make_error(ErrorCode::kInvalidArgument, "{} is not the key of {}", paths.key.string(),
                      paths.certificate.string());
  }
  if (expiry_of(*certificate) / 1000 <= static_cast<std::uint64_t>(std::time(nullptr))) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} expired at {}: create a new CA in another directory",
                      paths.certificate.string(), format_time(expiry_of(*certificate)));
  }
  return CertifiedKey{.certificate = *certificate, .key = *key};
}

void note_how_to_use(const Printer& out, const CertIssueArguments& arguments,
                     const std::vector<Issuance>& issued, const CertifiedKey& authority) {
  const fs::path ca = PemPaths(arguments.directory, "ca").certificate;
  std::set<SubjectKind> explained;
  for (const Issuance& each : issued) {
    const CertificateSubject subject = subject_of(each.made.certificate);
    const bool member = subject.kind == SubjectKind::kMember;
    if (member && subject.hosts.size() == 1) {
      out.note(
          fmt::format("clients can reach {0} only by the host name {0}; to add addresses: "
                      "--renew --member {0}=HOST",
                      subject.name));
    }
    if (arguments.renew || !explained.insert(subject.kind).second) continue;
    out.note(fmt::format("{}: {} --tls-ca {} --tls-cert {} --tls-key {} ...",
                         member ? "copy ca.crt and a member's own two files to its machine, then"
                                : "to connect as this user",
                         member ? "coordd" : "coordctl", shell_word(ca.string()),
                         shell_word(each.paths.certificate.string()),
                         shell_word(each.paths.key.string())));
  }
  if (arguments.renew) out.note("copy the new files over the old ones; coordd needs no restart");
  if (expiry_of(issued.front().made.certificate) == expiry_of(authority.certificate)) {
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
  const Result<PrivateKey> key = generate_key();
  if (!key) return out.fail(key.error());
  // A unique name, so that messages can tell the CAs of two clusters apart.
  const std::string name = fmt::format("Coord CA {:08x}", std::random_device()());
  const Result<Certificate> certificate = sign_certificate(
      {.kind = SubjectKind::kAuthority, .name = name}, *key, arguments.lifetime, nullptr);
  if (!certificate) return out.fail(certificate.error());
  Status saved = save_key(paths.key, *key, PartialFile::IfExists::kFail);
  if (saved) saved = save_pem(paths.certificate, *certificate, 0644, PartialFile::IfExists::kFail);
  if (!saved) return out.fail(saved.error());
  print_certificate(out, paths, *certificate);
  out.note(fmt::format("keep {} private and off the members: it can impersonate anyone",
                       paths.key.string()));
  out.note(fmt::format("next: coordctl cert issue {} --member n1=HOST,n2=HOST,n3=HOST --user root",
                       shell_word(arguments.directory)));
  return ExitCode::kOk;
}

ExitCode cert_issue(Context& context, const CertIssueArguments& arguments) {
  const Printer& out = context.out();
  if (arguments.subjects.empty()) return out.usage("--member or --user is required");
  const Result<CertifiedKey> authority = read_authority(arguments.directory);
  if (!authority) return out.fail(authority.error());
  std::vector<Issuance> issued;
  std::set<std::string> names;
  for (const CertIssueArguments::Subject& wanted : arguments.subjects) {
    if (!names.insert(wanted.name).second) return out.usage(brief(wanted.name) + " is given twice");
    Result<CertificateSubject> subject = subject_to_issue(arguments, wanted);
    if (!subject) return out.usage(subject.error().message);
    Result<Issuance> issuance = prepare_issuance(arguments, *std::move(subject), *authority);
    if (!issuance) return out.fail(issuance.error());
    issued.push_back(*std::move(issuance));
  }
  const auto replace_if = [](bool allowed) {
    return allowed ? PartialFile::IfExists::kReplace : PartialFile::IfExists::kFail;
  };
  for (const auto& [paths, made, new_key] : issued) {
    Status saved =
        new_key ? save_key(paths.key, made.key, replace_if(arguments.new_key)) : Status();
    if (saved) {
      saved = save_pem(paths.certificate, made.certificate, 0644, replace_if(arguments.renew));
    }
    if (!saved) return out.fail(saved.error());
    print_certificate(out, paths, made.certificate);
  }
  note_how_to_use(out, arguments, issued, *authority);
  return ExitCode::kOk;
}

}  // namespace coord::ctl
