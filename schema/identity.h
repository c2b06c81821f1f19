// Identities: the names that a platform gives its workloads, as credentials of a user. Each has
// one of three forms:
//
//   spiffe://example.org/billing   the URI name of a client certificate, without '#'
//   ISSUER#SUBJECT                 the claims "iss" and "sub" of a signed token (JWT)
//   sasl:NAME                      a principal or a JAAS user, for ZooKeeper's clients
//
// So no certificate can have the identity of a token. Identities are matched exactly, but a
// principal's host may be '*', and sasl:*@REALM stands for every principal of that realm.
#pragma once

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"
#include "raft/base/result.h"

namespace coord {

inline constexpr std::size_t kIdentityBytesMax = 1024;
inline constexpr std::size_t kUserIdentitiesMax = 64;
inline constexpr std::size_t kIdentitiesMax = 20'000;  // of all users
inline constexpr std::size_t kJwtBytesMax = 16 * 1024;

// Followed by an issuer, the name of the cluster's setting with its keys. The value has the
// audience in its first line, and then a key set (JWKS).
inline constexpr std::string_view kIssuerSettingPrefix = "issuer:";
inline constexpr std::string_view kSpiffeScheme = "spiffe:";
inline constexpr std::string_view kSaslIdentityPrefix = "sasl:";

// Ends the refusals of Gate::shuts_out(). A front end with fixed texts for errors passes it on.
inline constexpr std::string_view kShutOutText =
    "while access control is off, a port beyond loopback serves only clients with a certificate: "
    "use one, turn access control on (first-admin), or set insecure = true on the members";

// PRIMARY[/HOST][@REALM]. The last two parts include their separators.
struct PrincipalParts {
  std::string_view primary;
  std::string_view host = {};
  std::string_view realm = {};
};

// A name with escapes or further parts stays whole, so that it cannot pass for another.
inline PrincipalParts split_principal(std::string_view name) {
  if (name.contains('\\') || std::ranges::count(name, '/') > 1) return {name};
  const std::size_t at = std::min(name.find('@'), name.size());
  const std::size_t slash = std::min(name.find('/'), at);
  return {name.substr(0, slash), name.substr(slash, at - slash), name.substr(at)};
}

// Replaces the host by '*', if the name has one.
inline std::string on_any_host(std::string_view name) {
  const PrincipalParts parts = split_principal(name);
  return std::string(parts.primary).append(parts.host.empty() ? "" : "/*").append(parts.realm);
}

inline bool is_spiffe_id(std::string_view uri) {
  return equals_ignoring_case(uri.substr(0, kSpiffeScheme.size()), kSpiffeScheme);
}

// Whether a password may be a signed token: `{` in base64, and further parts.
inline bool looks_like_jwt(std::string_view text) {
  return (text.starts_with("ey") || text.starts_with("ew")) && text.contains('.');
}

// Errors: kInvalidArgument.
inline Status validate_identity(std::string_view text) {
  const std::size_t hash = text.find('#');
  const std::size_t split = hash == text.npos ? text.find(':') : hash;
  if (split == text.npos && text.contains('@')) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} is not a valid identity: write a Kerberos principal as sasl:PRINCIPAL",
                      printable(text));
  }
  if (split == text.npos && looks_like_jwt(text)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a token is not an identity: give its claims iss and sub as ISSUER#SUBJECT");
  }
  if (split != text.npos && split > 0 && split + 1 < text.size() &&
      text.size() <= kIdentityBytesMax && text.find(' ') >= hash && text.back() != ' ' &&
      std::ranges::all_of(text, [](char c) { return c >= ' ' && c <= '~'; })) {
    return {};
  }
  return make_error(ErrorCode::kInvalidArgument,
                    "{} is not a valid identity: use a certificate's URI name or a token's "
                    "ISSUER#SUBJECT, in at most {} printable ASCII characters",
                    printable(text), kIdentityBytesMax);
}

// Refuses a pattern that can match nobody. Members accept it all the same, because stored users and
// their exported files may have one. Errors: kInvalidArgument.
inline Status validate_sasl_pattern(std::string_view identity) {
  if (!identity.starts_with(kSaslIdentityPrefix)) return {};
  const std::string_view name = identity.substr(kSaslIdentityPrefix.size());
  const PrincipalParts parts = split_principal(name);
  const bool is_whole_realm = parts.primary == "*" && parts.host.empty() && !parts.realm.empty();
  const int stars = parts.host == "/*" || is_whole_realm ? 1 : 0;
  if (std::ranges::count(name, '*') == stars && !parts.host.starts_with("/_HOST") &&
      !parts.primary.empty() && parts.realm != "@") {
    return {};
  }
  return make_error(ErrorCode::kInvalidArgument,
                    "{} would match nobody: write sasl:SERVICE/*@REALM for a service on all hosts, "
                    "or sasl:*@REALM for a whole realm",
                    printable(identity));
}

}  // namespace coord
