// What the files behind tls.h share: the parts that need OpenSSL's types.
#pragma once

#include <openssl/ssl.h>
#include <openssl/x509.h>

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "schema/rpc/task.h"
#include "schema/rpc/tls/tls.h"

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

using OwnX509 = OpenSslOwn<X509, X509_free>;

// What was read from one version of the files.
struct TlsMaterial {
  // Counts references, so connections keep the version that they started with.
  OpenSslOwn<SSL_CTX, SSL_CTX_free> context;
  TlsContents contents;
  bool key_is_world_readable = false;
  bool has_system_roots = false;
};

// The other side's certificates. A copy, because the session may move to another thread.
struct PeerChain {
  OwnX509 anchor = {};                  // the authority that verified it; null: it has none
  std::vector<OwnX509> presented = {};  // its own first
  bool is_of_client = false;
};

struct WatchedSession {
  std::function<void()> close;
  std::uint64_t verified_at;  // TlsContext::reloads() of the files that last vouched for it
  bool suspect = false;       // it has failed the last check
  std::optional<PeerChain> chain = {};  // from the end of the handshake
};
using WatchedSessions = std::map<std::uint64_t, WatchedSession>;

struct TlsContext::Impl {
  // In tls_revocation.cc.
  Task<void> close_untrusted(kj::Timer& timer);
  Task<bool> check_sessions(kj::Timer& timer);

  // For each file: device, inode, size, and the times of the last write and change.
  using Stamps = std::array<std::array<std::int64_t, 5>, 3>;

  TlsFiles files;
  TlsLog log;
  std::vector<std::string> suites;
  TlsMaterial material;
  Stamps stamps{};                       // as of the last attempt to read
  std::optional<TlsMaterial> candidate;  // what the files hold, until it passes the checks
  std::vector<TlsCheck> checks;
  std::uint64_t reloads = 0;
  std::string refresh_error;
  std::shared_ptr<WatchedSessions> sessions;  // null without close_untrusted()
  std::uint64_t last_session = 0;
};

// Safe for certificates that are not verified.
// Moves the issuers of the first certificate behind it, nearest first. Returns their number.
std::size_t sort_chain(std::vector<OwnX509>& chain);
// Sets the issuers and refusals of `contents`, whose authorities are set and are in `store`.
void verify_own_chain(std::vector<OwnX509>& chain, X509_STORE& store, TlsContents& contents);
PeerChain copy_peer_chain(const SSL& ssl);
// Whether the other side's certificate, if it has one, would pass with this material, apart from
// dates.
bool vouches_for_peer(const TlsMaterial& material, const PeerChain& peer);
// The subject or issuer on one line, with everything but printable ASCII escaped.
std::string format_name(const X509_NAME& name);
// The canonical text of an IP address; nullopt for a name.
std::optional<std::string> canonical_ip(std::string_view host);

inline const unsigned char* as_unsigned(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

// Empties this thread's queue of OpenSSL errors, and returns the reason of the first.
std::string take_openssl_reason();

}  // namespace coord::rpc
