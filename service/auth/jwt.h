// Verifies signed tokens (JWT, RFC 7519) against their issuers' key sets (JWKS, RFC 7517), with
// cjose. Keys or addresses in a token's own header are never used. No I/O and no clock; any thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"

namespace coord::service {

struct SigningKey {
  std::string id;              // "kid"; may be empty
  std::string_view algorithm;  // RS256 or ES256
  std::uint64_t signer = 0;    // a hash of the key, its issuer and the audience; never zero
  std::shared_ptr<void> key;   // cjose's
  std::string json = {};       // its public members
};

struct Issuer {
  std::string name;
  std::string audience;
  std::vector<SigningKey> keys = {};
};

// A hash of an issuer and a "kid"; never zero.
std::uint64_t key_name(std::string_view issuer, std::string_view id);

// Replaces the issuer's keys. Skips those of other types or uses, and RSA keys under 2,048 bits.
// Fails with kInvalidArgument, and changes nothing, if the text is no complete key set.
Status read_key_set(std::string_view text, Issuer& issuer);

struct JwtVerdict {
  std::string refusal = {};   // empty: valid. Follows "the signed token", and quotes only claims
  std::string identity = {};  // ISSUER#SUBJECT, as claimed
  std::uint64_t signer = 0;   // zero unless the signature is right
  std::uint64_t ends_ms = 0;  // since 1970
  std::uint64_t missing_key = 0;  // its key_name(), if no key has that
};
// An issuer may be listed several times.
JwtVerdict verify_jwt(std::string_view token, const std::vector<Issuer>& issuers,
                      std::uint64_t now_ms);

}  // namespace coord::service
