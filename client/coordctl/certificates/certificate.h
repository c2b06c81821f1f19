// X.509 certificates and their ECDSA P-256 keys, on OpenSSL: as much of a CA as a cluster needs.
#pragma once

#include <openssl/types.h>

#include <cstdint>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "client/coordctl/io/partial_file.h"
#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::ctl {

using PrivateKey = std::shared_ptr<EVP_PKEY>;
using Certificate = std::shared_ptr<X509>;

struct CertificateSubject {
  // A member may act as TLS server and client. A user may act only as a client, which keeps a
  // user's certificate off the peer port.
  enum class Kind : std::uint8_t { kAuthority, kMember, kUser };

  Kind kind = Kind::kUser;
  std::string name = {};                // the common name
  std::vector<std::string> hosts = {};  // subject alternative names: DNS names and IP addresses
  std::uint64_t after_ms = 0;           // it counts as issued after this Unix time
};

struct CertifiedKey {
  Certificate certificate = {};
  PrivateKey key = {};
};

Result<PrivateKey> generate_key();

// Signs with `issuer`, or with `key` itself if that is null. The result does not outlive `issuer`.
Result<Certificate> sign_certificate(const CertificateSubject& subject, const PrivateKey& key,
                                     milliseconds lifetime, const CertifiedKey* issuer);

CertificateSubject subject_of(const Certificate& certificate);
// In milliseconds since 1970.
std::uint64_t expiry_of(const Certificate& certificate);
bool is_key_of(const PrivateKey& key, const Certificate& certificate);
bool have_one_in_common(const std::vector<Certificate>& some,
                        const std::vector<Certificate>& others);
bool is_signed_by(const Certificate& certificate, const std::vector<Certificate>& authorities);
bool is_ip_address(const std::string& host);

// A login file. A member's file is the same without the endpoints.
struct LoginFile {
  std::string endpoints = {};  // the value of that line; empty: no such line
  CertifiedKey own = {};
  std::vector<Certificate> authorities = {};
};

// PEM files.
Result<PrivateKey> read_key(const std::filesystem::path& path);
// At least one. Those of CAs come last.
Result<std::vector<Certificate>> read_certificates(const std::filesystem::path& path);
Status write_pem(PartialFile& file, const PrivateKey& key);
Status write_pem(PartialFile& file, const Certificate& certificate);
Status write_pem(PartialFile& file, const LoginFile& login);

}  // namespace coord::ctl
