// A CA in a directory, as ca.crt and ca.key, and the subjects that it may certify.
#pragma once

#include <chrono>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "client/coordctl/certificates/certificate.h"

namespace coord::ctl {

// Of a login file and of a member's file. Long, because nobody will renew a login file.
inline constexpr milliseconds kLoginLifetime = std::chrono::days(3650);

struct Authority {
  CertifiedKey signer = {};
  // All of ca.crt, which has two certificates while the CA changes.
  std::vector<Certificate> trusted = {};

  // With a new key, unless `key` is given.
  Result<LoginFile> issue(const CertificateSubject& subject, milliseconds lifetime,
                          std::string endpoints, PrivateKey key = {}) const;
};

// Writes nothing.
Result<Authority> create_authority(milliseconds lifetime);
// The signer is the certificate in ca.crt that ca.key belongs to. Refuses one that has expired.
Result<Authority> read_authority(const std::filesystem::path& directory);

// Checks the name and the hosts as they were typed. A member's first host is its name.
Result<CertificateSubject> make_subject(CertificateSubject::Kind kind, const std::string& name,
                                        const std::vector<std::string>& hosts = {});
// Drops a port, so that the list of --initial-cluster can be pasted.
Result<std::string> host_for_certificate(const std::string& typed);
std::string_view kind_name(CertificateSubject::Kind kind);

}  // namespace coord::ctl
