#include "client/coordctl/certificates/authority.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <ctime>
#include <random>
#include <utility>

#include "client/coordctl/io/new_files.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "schema/rpc/net/socket_address.h"

namespace coord::ctl {

namespace {

using SubjectKind = CertificateSubject::Kind;

bool has_only(std::string_view text, std::string_view punctuation) {
  return std::all_of(text.begin(), text.end(), [&](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || punctuation.contains(c);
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

}  // namespace

Result<LoginFile> Authority::issue(const CertificateSubject& subject, milliseconds lifetime,
                                   std::string endpoints, PrivateKey key) const {
  const Result<PrivateKey> own = key ? Result<PrivateKey>(std::move(key)) : generate_key();
  if (!own) return own.error();
  const Result<Certificate> certificate = sign_certificate(subject, *own, lifetime, &signer);
  if (!certificate) return certificate.error();
  return LoginFile{
      .endpoints = std::move(endpoints), .own = {*certificate, *own}, .authorities = trusted};
}

Result<Authority> create_authority(milliseconds lifetime) {
  const Result<PrivateKey> key = generate_key();
  if (!key) return key.error();
  // A unique name, so that messages can tell the CAs of two clusters apart.
  const std::string name = fmt::format("Coord CA {:08x}", std::random_device()());
  const Result<Certificate> certificate =
      sign_certificate({.kind = SubjectKind::kAuthority, .name = name}, *key, lifetime, nullptr);
  if (!certificate) return certificate.error();
  return Authority{.signer = {*certificate, *key}, .trusted = {*certificate}};
}

Result<Authority> read_authority(const std::filesystem::path& directory) {
  const std::string ca_crt = directory / "ca.crt";
  const std::string ca_key = directory / "ca.key";
  if (!is_taken(ca_crt)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "there is no {}: first run coordctl cert init {}", ca_crt,
                      shell_word(directory.string()));
  }
  const Result<std::vector<Certificate>> trusted = read_certificates(ca_crt);
  if (!trusted) return trusted.error();
  const Result<PrivateKey> key = read_key(ca_key);
  if (!key) return key.error();
  const auto own =
      std::ranges::find_if(*trusted, [&](const auto& each) { return is_key_of(*key, each); });
  if (subject_of(own == trusted->end() ? trusted->back() : *own).kind != SubjectKind::kAuthority) {
    return make_error(ErrorCode::kInvalidArgument, "{} is not the certificate of a CA", ca_crt);
  }
  if (own == trusted->end()) {
    return make_error(ErrorCode::kInvalidArgument, "{} is not the key of {}", ca_key, ca_crt);
  }
  if (expiry_of(*own) / 1000 <= static_cast<std::uint64_t>(std::time(nullptr))) {
    return make_error(
        ErrorCode::kInvalidArgument,
        "{} expired at {}: create a new CA in another directory, append its ca.crt to "
        "this one, and replace ca.key with its key",
        ca_crt, format_time(expiry_of(*own)));
  }
  return Authority{.signer = {*own, *key}, .trusted = *trusted};
}

Result<CertificateSubject> make_subject(SubjectKind kind, const std::string& name,
                                        const std::vector<std::string>& hosts) {
  if (Status valid = check_subject_name(name, kind); !valid) return valid.error();
  CertificateSubject subject{.kind = kind, .name = name};
  if (kind != SubjectKind::kMember) return subject;
  subject.hosts.push_back(name);
  for (const std::string& typed : hosts) {
    const Result<std::string> host = host_for_certificate(typed);
    if (!host) return host.error();
    if (!std::ranges::contains(subject.hosts, *host)) subject.hosts.push_back(*host);
  }
  return subject;
}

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
      ('.' + labels + '.').contains("..")) {
    return make_error(ErrorCode::kInvalidArgument, "{} is neither a host name nor an IP address",
                      brief(typed));
  }
  return host;
}

std::string_view kind_name(SubjectKind kind) {
  return kind == SubjectKind::kAuthority ? "CA" : kind == SubjectKind::kMember ? "member" : "user";
}

}  // namespace coord::ctl
