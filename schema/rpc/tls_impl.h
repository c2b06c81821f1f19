// What the files behind tls.h share: the parts that need OpenSSL's types.
#pragma once

#include <openssl/ssl.h>
#include <openssl/x509.h>

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "schema/rpc/tls.h"

namespace coord::rpc {

template <auto free>
struct OpenSslDeleter {
  template <class T>
  void operator()(T* object) const {
    free(object);
  }
};
template <class T, auto free>
using OpenSslOwn = std::unique_ptr<T, OpenSslDeleter<free>>;

// What was read from one version of the files.
struct TlsMaterial {
  // Counts references, so connections keep the version that they started with.
  OpenSslOwn<SSL_CTX, SSL_CTX_free> context;
  std::optional<Certificate> certificate;
  std::vector<Certificate> authorities;
  bool key_is_world_readable = false;
  bool has_system_roots = false;
};

struct TlsContext::Impl {
  // For each file: device, inode, size, and the times of the last write and change.
  using Stamps = std::array<std::array<std::int64_t, 5>, 3>;

  TlsFiles files;
  TlsLog log;
  TlsMaterial material;
  Stamps stamps{};  // as of the last attempt to read
  // When a certificate that was passed over as not yet valid becomes valid.
  std::optional<Certificate::Time> retry_at;
  std::string refresh_error;
};

// Safe for certificates that are not verified.
Certificate read_certificate(X509& certificate);
// The subject or issuer on one line, with everything but printable ASCII escaped.
std::string format_name(const X509_NAME& name);
// The canonical text of an IP address; nullopt for a name.
std::optional<std::string> canonical_ip(std::string_view host);

// Empties this thread's queue of OpenSSL errors, and returns the reason of the first.
std::string take_openssl_reason();

}  // namespace coord::rpc
