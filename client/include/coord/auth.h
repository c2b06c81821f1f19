// Value types for TLS, logins, users and roles.
#pragma once

#include <concepts>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "coord/values.h"
#include "schema/records.h"

namespace coord {

// A password or token. Its memory is wiped when it is overwritten or destroyed, and it cannot be
// printed by accident. The string that it was copied from is the caller's to wipe.
class Secret {
 public:
  Secret() = default;
  template <std::convertible_to<std::string_view> Text>
  Secret(const Text& text) {
    const std::string_view view = text;
    bytes_.assign(view.begin(), view.end());
  }
  Secret(const Secret&) = default;
  Secret(Secret&&) noexcept = default;
  Secret& operator=(Secret other) noexcept {
    bytes_.swap(other.bytes_);
    return *this;
  }
  ~Secret();

  bool empty() const { return bytes_.empty(); }
  std::string_view reveal() const { return {bytes_.data(), bytes_.size()}; }

 private:
  std::vector<char> bytes_;  // not a string, whose move leaves short contents behind
};

// Paths of PEM files. The files are read again when they change.
struct TlsOptions {
  // Use TLS. Setting any of the files implies it.
  bool enable = false;
  // The CA certificates that members are verified against. Empty: the system's.
  std::string ca_file = {};
  // The client's certificate and private key; both or neither. Without a password or token, the
  // certificate selects the user: by its URI name if that is an identity, else by its common name.
  std::string cert_file = {};
  std::string key_file = {};

  bool enabled() const {
    return enable || !ca_file.empty() || !cert_file.empty() || !key_file.empty();
  }
};

// Whether a user may gain a right by losing a role that denies it. A refusal is kInvalidArgument,
// with the cause kWouldGainRight.
enum class Gain : std::uint8_t { kRefuse, kAllow };

// What Client::evict_user() has ended. After a failover, it may have been more.
struct Evicted {
  std::uint64_t leases = 0;  // including sessions
  std::uint64_t shards = 0;  // that waited for a worker's return
};

// The result of a change to users, roles or access control.
struct AuthChanged {
  // Names of the members that did not confirm the change in time. They may serve local reads and
  // watches by the old rules for up to 5 s more, or after enable_auth() until they have caught up.
  std::vector<std::string> unconfirmed = {};
  // Set only by ensure_user().
  bool existed = false;
  bool password_changed = false;
  // Unix time. The name's certificates from until then are revoked; 0: none is. Set by add_user()
  // and revoke_logins(), and by remove_user() if that has revoked them.
  std::uint64_t cut_off_ms = 0;
};

// What Client::revoke_logins() spares.
struct Revocation {
  std::vector<LoginCertificate> kept = {};  // at most 8, as user_logins() lists them
  bool keep_password = false;
};

// The client's identity, as one member sees it.
struct AuthStatus {
  bool enabled = false;   // access control is on
  std::string user = {};  // empty: not logged in
  bool admin = false;
  milliseconds token_ttl{0};  // until the token expires; zero: there is no token
  ResponseHeader header = {};
  std::vector<RoleInfo> roles = {};  // the user's
};

struct LoginResult {
  std::string user = {};
  Secret token = {};    // for ClientOptions::token, or HTTP's "Authorization: Bearer"
  milliseconds ttl{0};  // until it expires, unless a client renews it
};

}  // namespace coord
