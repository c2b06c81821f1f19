// TLS for the connections of a Loop: certificates from files, and a network that connects with
// them. acceptor.h is the accepting side. The encryption itself happens inside rpc::Stream.
//
// TLS 1.2 and later, with forward secrecy and AEAD ciphers only. There is no renegotiation and no
// session resumption, so every connection is verified against the current files.
#pragma once

#include <kj/async-io.h>
#include <kj/exception.h>
#include <kj/timer.h>
#include <openssl/types.h>

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "schema/records.h"

namespace coord::rpc {

// PEM files. Any may be empty, but a certificate and its key come together.
struct TlsFiles {
  // The authorities that the other side's certificate must chain to. Without it, the connecting
  // side uses the system's, and the accepting side asks for no certificate.
  std::filesystem::path ca = {};
  std::filesystem::path certificate = {};  // this side's own and any intermediates, in any order
  std::filesystem::path key = {};          // not encrypted

  bool operator==(const TlsFiles&) const = default;
};

// What an X.509 certificate says.
struct Certificate {
  // Seconds, because certificates may be valid until the year 9999.
  using Time = std::chrono::sys_seconds;

  std::string common_name = {};  // empty unless there is exactly one, without control characters
  std::string subject = {};      // the whole name, in the form of RFC 2253
  std::string issuer = {};       // for people
  // The DNS names (in lower case) and IP addresses among the subject alternative names.
  std::vector<std::string> hosts = {};
  // IP addresses that were entered as DNS names, where they have no effect.
  std::vector<std::string> misplaced_addresses = {};
  Time not_before = {};
  Time not_after = {};
  std::uint64_t issued_ms = 0;  // since 1970: see schema/login_certificate.h
  bool for_servers = false;
  bool for_clients = false;
  std::string fingerprint = {};  // SHA-256, as bytes
  // For a verified certificate of the other side: the fingerprint of the authority that it chains
  // to.
  std::string authority = {};
  // The first two URIs among the subject alternative names, unchecked. Too long a one is cut, but
  // stays too long for an identity.
  std::vector<std::string> uris = {};

  // Whether `host`, a name or an IP address, is among `hosts` or matches a wildcard there.
  bool covers(std::string_view host) const;
  // A member both accepts and dials, and is dialled by name. A user's certificate cannot accept.
  bool fits_a_member() const { return for_servers && for_clients && !hosts.empty(); }
  // For messages: "'n1'", or a host if there is no common name.
  std::string label() const;
  // For messages: "it is for db1, 10.0.0.1".
  std::string describe_hosts() const;
  // "expired on 2031-05-01 12:00:00 UTC" or "is not valid before ...". Empty if valid at `now`.
  std::string why_invalid_at(Time now) const;
  LoginCertificate as_login() const;
};

Certificate read_certificate(X509& certificate);

// The current time, and a time as "2031-05-01 12:00:00 UTC".
Certificate::Time certificate_clock();
std::string format_utc(Certificate::Time time);

// Receives one line for each event: files were read again, cannot be used, or are unsafe.
struct TlsLog {
  std::function<void(const std::string&)> info = [](const std::string&) {};
  std::function<void(const std::string&)> warn = [](const std::string&) {};
};

// What one version of the files says.
struct TlsContents {
  std::optional<Certificate> certificate;  // this side's own
  // The authorities that `certificate` depends on, nearest first: up to one in the CA file, or else
  // as far as the certificate file has them. Of several paths, the one that lasts longest.
  std::vector<Certificate> issuers;
  std::vector<Certificate> authorities;  // those in the CA file
  // Why another side with the same CA file would refuse `certificate`, apart from dates and hosts.
  // Empty if it would not, or if there is no CA file.
  std::string refusal_as_server;
  std::string refusal_as_client;
};

// Returns what is wrong with the contents, or nothing.
using TlsCheck = std::function<std::string(const TlsContents&)>;

// The contents of a set of TlsFiles. May be created on any thread, and then used by one thread at a
// time.
class TlsContext {
 public:
  // Fails with kTls, and a message that names the file and what is wrong with it. `suites`, unless
  // empty, selects among those of cipher_suites.h; a version of TLS without one is off.
  static Result<std::shared_ptr<TlsContext>> load(TlsFiles files, TlsLog log = {},
                                                  std::vector<std::string> suites = {});
  ~TlsContext();
  TlsContext(const TlsContext&) = delete;

  // Reads the files again if they have changed; every new connection does this by itself. Files
  // that cannot be used, such as a half-replaced pair, are logged once, and the previous contents
  // stay in use. Existing connections go on, but see close_untrusted().
  void refresh();
  // Contents that pass this check are not given up for contents that fail it, unless they have
  // expired. Rejected contents are checked again at each refresh().
  void keep_passing(TlsCheck check);

  // From now on, closes each new connection, in either direction, within seconds after the CA file
  // ceases to vouch for the other side's certificate. Dates play no part. The promise never
  // resolves, and must be dropped before this object. All use must then be on one thread.
  kj::Promise<void> close_untrusted(kj::Timer& timer);

  const TlsFiles& files() const;
  const TlsContents& contents() const;
  // How often the contents were replaced.
  std::uint64_t reloads() const;
  // This side's own, if it has one.
  const std::optional<Certificate>& certificate() const;
  // Those in TlsFiles::ca.
  const std::vector<Certificate>& authorities() const;
  // Why the files on disk are not the ones in use. Empty if they are.
  const std::string& refresh_error() const;

 private:
  friend class TlsSession;
  struct Impl;
  explicit TlsContext(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

// The limits of a port's handshakes: see handshake_workers.h.
struct HandshakeLimits {
  std::size_t threads = 1;
  std::size_t begun_max = 2048;  // OpenSSL holds up to 100 KiB for each
};

// What to do when the other side does not speak TLS at all. A refused certificate never leads to
// plain text.
enum class WithoutTls { kFail, kUsePlainText };

// Wraps a Loop's network, which must outlive the result. connect() resolves after a handshake in
// which the other side's chain was verified, as well as the host (name or IP address) that was
// given to parseAddress(). It has no timeout of its own.
kj::Own<kj::Network> tls_network(kj::Network& network, std::shared_ptr<TlsContext> context,
                                 WithoutTls without_tls = WithoutTls::kFail);

// If the exception reports a TLS failure (a refused certificate, or a port without TLS): which
// certificate and why. Such exceptions are DISCONNECTED. They come from connect() or, because TLS
// 1.3 refuses a client's certificate only after the handshake, from the first read or RPC call.
std::optional<std::string> tls_failure(const kj::Exception& exception);

}  // namespace coord::rpc
