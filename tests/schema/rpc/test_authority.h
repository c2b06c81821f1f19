// A certificate authority for tests, which also issues what a real one would not. Its files live in
// a temporary directory.
#pragma once

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include "raft/base/check.h"
#include "schema/rpc/tls/tls.h"
#include "schema/rpc/tls/tls_impl.h"
#include "tests/temporary_directory.h"

namespace coord::test {

struct CertificateRequest {
  std::string name = "n1";
  std::string hosts = "DNS:localhost,IP:127.0.0.1";  // empty: none
  std::string usage = "serverAuth,clientAuth";
  // Relative to now.
  std::chrono::hours from{-1};
  std::chrono::hours until{24};
  std::string passphrase = {};
};

// Replaces `target` with the contents of `parts`, which may include it.
inline void join_files(const std::filesystem::path& target,
                       const std::vector<std::filesystem::path>& parts) {
  const std::string temporary = target.string() + ".new";
  std::ofstream joined(temporary);
  for (const std::filesystem::path& part : parts) joined << std::ifstream(part).rdbuf();
  joined.close();
  std::filesystem::rename(temporary, target);
}

class TestAuthority {
 public:
  explicit TestAuthority(const std::string& name = "test CA")
      : key_(EVP_EC_gen("P-256")), certificate_(unsigned_certificate({.name = name}, *key_)) {
    add_extension(*certificate_, NID_basic_constraints, "critical,CA:TRUE");
    sign_and_write(*certificate_, ca());
  }

  // An intermediate authority. Only the name and the dates of `request` count.
  TestAuthority(TestAuthority& parent, const CertificateRequest& request)
      : key_(EVP_EC_gen("P-256")), certificate_(unsigned_certificate(request, *key_)) {
    add_extension(*certificate_, NID_basic_constraints, "critical,CA:TRUE");
    parent.sign_and_write(*certificate_, ca());
  }

  // Another certificate of this authority, with the same key, signed by `parent`.
  std::filesystem::path renew(TestAuthority& parent, const CertificateRequest& request) {
    const X509Own certificate = unsigned_certificate(request, *key_);
    add_extension(*certificate, NID_basic_constraints, "critical,CA:TRUE");
    parent.sign_and_write(*certificate, directory_.path() / "renewed.crt");
    return directory_.path() / "renewed.crt";
  }

  std::filesystem::path ca() const { return directory_.path() / "ca.crt"; }

  // New files, with this authority as the CA.
  rpc::TlsFiles issue(const CertificateRequest& request = {}) {
    const Key key(EVP_EC_gen("P-256"));
    const X509Own certificate = unsigned_certificate(request, *key);
    if (!request.hosts.empty()) add_extension(*certificate, NID_subject_alt_name, request.hosts);
    add_extension(*certificate, NID_ext_key_usage, request.usage);
    const std::string stem = directory_.path() / std::to_string(serial_);
    rpc::TlsFiles files{.ca = ca(), .certificate = stem + ".crt", .key = stem + ".key"};
    sign_and_write(*certificate, files.certificate);
    const std::string& secret = request.passphrase;
    CHECK(PEM_write_bio_PrivateKey(create(files.key).get(), key.get(),
                                   secret.empty() ? nullptr : EVP_aes_128_cbc(),
                                   reinterpret_cast<const unsigned char*>(secret.data()),
                                   static_cast<int>(secret.size()), nullptr, nullptr) == 1,
          "cannot write a key");
    std::filesystem::permissions(files.key, std::filesystem::perms(0600));
    return files;
  }

 private:
  using Key = rpc::OpenSslOwn<EVP_PKEY, EVP_PKEY_free>;
  using X509Own = rpc::OpenSslOwn<X509, X509_free>;

  static rpc::OpenSslOwn<BIO, BIO_free> create(const std::filesystem::path& file) {
    return rpc::OpenSslOwn<BIO, BIO_free>(BIO_new_file(file.c_str(), "w"));
  }

  static void add_extension(X509& certificate, int kind, const std::string& value) {
    const rpc::OpenSslOwn<X509_EXTENSION, X509_EXTENSION_free> extension(
        X509V3_EXT_conf_nid(nullptr, nullptr, kind, value.c_str()));
    CHECK(extension != nullptr && X509_add_ext(&certificate, extension.get(), -1) == 1,
          "cannot add {}", value);
  }

  X509Own unsigned_certificate(const CertificateRequest& request, EVP_PKEY& key) {
    X509Own made(X509_new());
    X509_set_version(made.get(), X509_VERSION_3);
    ASN1_INTEGER_set(X509_get_serialNumber(made.get()), ++serial_);
    X509_gmtime_adj(X509_getm_notBefore(made.get()), std::chrono::seconds(request.from).count());
    X509_gmtime_adj(X509_getm_notAfter(made.get()), std::chrono::seconds(request.until).count());
    X509_NAME_add_entry_by_NID(X509_get_subject_name(made.get()), NID_commonName, MBSTRING_UTF8,
                               reinterpret_cast<const unsigned char*>(request.name.data()),
                               static_cast<int>(request.name.size()), -1, 0);
    X509_set_pubkey(made.get(), &key);
    return made;
  }

  void sign_and_write(X509& certificate, const std::filesystem::path& file) {
    X509_set_issuer_name(&certificate, X509_get_subject_name(certificate_.get()));
    CHECK(X509_sign(&certificate, key_.get(), EVP_sha256()) > 0 &&
              PEM_write_bio_X509(create(file).get(), &certificate) == 1,
          "cannot write {}", file.string());
  }

  TemporaryDirectory directory_;
  long serial_ = 0;
  Key key_;
  X509Own certificate_;
};

}  // namespace coord::test
