#include "service/auth/jwt.h"

#include <cjose/cjose.h>
#include <fmt/format.h>
#include <jansson.h>
#include <openssl/err.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "raft/base/hash.h"
#include "raft/base/printable.h"
#include "schema/identity.h"
#include "schema/rpc/tls/tls.h"
#include "service/auth/secrets.h"
#include "service/state/encoding.h"

namespace coord::service {

namespace {

// For an issuer whose clock is ahead. The expiry has none: clients renew long before it.
constexpr std::uint64_t kJwtLeewayMs = 60'000;
constexpr std::size_t kRsaBytesMin = 256;  // RFC 7518, 3.3
constexpr std::size_t kP256Bytes = 32;
constexpr std::size_t kSigningKeysMax = 256;  // a token without "kid" tries them all

using JoseJson = std::unique_ptr<json_t, void (*)(json_t*)>;

JoseJson parse_jose(std::string_view text, json_error_t* error = nullptr) {
  constexpr std::size_t kFlags = JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL;
  return {json_loadb(text.data(), text.size(), kFlags, error), json_decref};
}

// Both are empty for anything but a string.
std::string_view jose_text(const json_t* value) {
  return json_is_string(value) ? json_string_value(value) : "";
}
std::string_view jose_text(const json_t* object, const char* name) {
  return jose_text(json_object_get(object, name));
}

bool is_or_lists(const json_t* value, std::string_view wanted) {
  for (std::size_t i = 0; i < json_array_size(value); ++i) {
    if (jose_text(json_array_get(value, i)) == wanted) return true;
  }
  return jose_text(value) == wanted;
}

// Empty if the text is malformed.
std::string from_base64url(std::string_view text) {
  text = text.substr(0, text.find_last_not_of('=') + 1);
  // cjose indexes a table by each character.
  if (text.empty() ||
      !std::ranges::all_of(text, [](char c) { return c > ' ' && c <= 'z' && c != '='; }))
    return {};
  std::uint8_t* bytes = nullptr;
  std::size_t size = 0;
  if (!cjose_base64url_decode(text.data(), text.size(), &bytes, &size, nullptr)) return {};
  std::string decoded(reinterpret_cast<const char*>(bytes), size);
  cjose_get_dealloc()(bytes);
  return decoded;
}

std::string public_members(const json_t* key) {
  const JoseJson kept(json_object(), json_decref);
  for (const char* name : {"kid", "kty", "n", "e", "crv", "x", "y"}) {
    if (json_t* value = json_object_get(key, name)) json_object_set(kept.get(), name, value);
  }
  std::string text(json_dumpb(kept.get(), nullptr, 0, JSON_COMPACT), ' ');
  json_dumpb(kept.get(), text.data(), text.size(), JSON_COMPACT);
  return text;
}

std::optional<SigningKey> read_signing_key(const json_t* given, const Issuer& issuer) {
  const bool is_rsa = jose_text(given, "kty") == "RSA";
  const std::string_view algorithm = is_rsa ? "RS256" : "ES256";
  const auto allows = [given](const char* name, std::string_view wanted) {
    const json_t* value = json_object_get(given, name);
    return value == nullptr || is_or_lists(value, wanted);
  };
  // "jwt-svid" is the use in a SPIFFE bundle.
  if (!allows("alg", algorithm) || !allows("key_ops", "verify") ||
      !(allows("use", "sig") || allows("use", "jwt-svid"))) {
    return std::nullopt;
  }
  // Some issuers add a leading zero, and some drop one.
  const auto number = [given](const char* name) {
    std::string bytes = from_base64url(jose_text(given, name));
    bytes.erase(0, bytes.find_first_not_of('\0'));
    return bytes;
  };
  std::string first = number(is_rsa ? "n" : "x");
  std::string second = number(is_rsa ? "e" : "y");
  if (first.empty() || second.empty()) return std::nullopt;
  const auto point_at = [](std::string& bytes, std::uint8_t*& data, std::size_t& size) {
    data = reinterpret_cast<std::uint8_t*>(bytes.data());
    size = bytes.size();
  };
  cjose_jwk_t* key = nullptr;
  if (is_rsa && first.size() >= kRsaBytesMin) {
    cjose_jwk_rsa_keyspec spec{};
    point_at(first, spec.n, spec.nlen);
    point_at(second, spec.e, spec.elen);
    key = cjose_jwk_create_RSA_spec(&spec, nullptr);
  } else if (jose_text(given, "kty") == "EC" && jose_text(given, "crv") == "P-256") {
    cjose_jwk_ec_keyspec spec{};
    spec.crv = CJOSE_JWK_EC_P_256;
    point_at(first, spec.x, spec.xlen);
    point_at(second, spec.y, spec.ylen);
    key = cjose_jwk_create_EC_spec(&spec, nullptr);
  }
  ERR_clear_error();
  if (key == nullptr) return std::nullopt;
  const std::string digest =
      keyed_digest(Secret(issuer.name + '#' + issuer.audience), first + second);
  return SigningKey{std::string(jose_text(given, "kid")), algorithm, Decoder(digest).u64() | 1,
                    std::shared_ptr<void>(key, cjose_jwk_release), public_members(given)};
}

bool is_signed_by(std::string_view token, const SigningKey& key) {
  const std::unique_ptr<cjose_jws_t, void (*)(cjose_jws_t*)> jws(
      cjose_jws_import(token.data(), token.size(), nullptr), cjose_jws_release);
  const bool verified =
      jws != nullptr &&
      cjose_jws_verify(jws.get(), static_cast<cjose_jwk_t*>(key.key.get()), nullptr);
  ERR_clear_error();
  return verified;
}

std::uint64_t claimed_ms(const json_t* time) {
  constexpr double kYear9999 = 253'402'300'799;
  return static_cast<std::uint64_t>(std::clamp(json_number_value(time), 0.0, kYear9999) * 1000);
}

std::string format_claimed(std::uint64_t ms) {
  return rpc::format_utc(rpc::Certificate::Time(std::chrono::seconds(ms / 1000)));
}

// Both checks return a JwtVerdict::refusal.

std::string check_jwt_form(const json_t* header, const json_t* claims, std::string_view signature) {
  if (!json_is_object(header) || !json_is_object(claims)) return "is malformed";
  const std::string_view algorithm = jose_text(header, "alg");
  if (signature.empty()) return "has no signature";
  if (algorithm != "RS256" && algorithm != "ES256") {
    return fmt::format("has the algorithm {}, but only RS256 and ES256 are accepted",
                       printable(algorithm));
  }
  if (json_object_get(header, "crit") != nullptr) return "requires an extension (crit)";
  const std::size_t size = from_base64url(signature).size();
  const bool fits = algorithm == "ES256" ? size == 2 * kP256Bytes : size > 0;
  return fits ? "" : "has a malformed signature";
}

std::string check_jwt_claims(const json_t* claims, const Issuer& issuer, std::uint64_t now_ms) {
  if (!is_or_lists(json_object_get(claims, "aud"), issuer.audience)) {
    return fmt::format("is not for the audience {:?}", issuer.audience);
  }
  if (jose_text(claims, "sub").empty()) return "has no subject (sub)";
  const json_t* expiry = json_object_get(claims, "exp");
  if (!json_is_number(expiry)) return "has no expiry (exp)";
  if (claimed_ms(expiry) <= now_ms) return "expired on " + format_claimed(claimed_ms(expiry));
  for (const char* name : {"nbf", "iat"}) {
    const json_t* start = json_object_get(claims, name);
    if (start != nullptr && !json_is_number(start)) return fmt::format("has a malformed {}", name);
    if (claimed_ms(start) > now_ms + kJwtLeewayMs)
      return "is not valid before " + format_claimed(claimed_ms(start));
  }
  return {};
}

}  // namespace

std::uint64_t key_name(std::string_view issuer, std::string_view id) {
  return hash64(id, hash64(issuer)) | 1;
}

Status read_key_set(std::string_view text, Issuer& issuer) {
  json_error_t error{};
  const JoseJson set = parse_jose(text, &error);
  const json_t* list = json_object_get(set.get(), "keys");
  // Jansson's message would quote the file, which may be a private key by mistake.
  if (!json_is_array(list) || json_array_size(list) > kSigningKeysMax) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{}expected a key set (JWKS), {{\"keys\": [...]}}, with at most {} keys",
                      set ? "" : fmt::format("line {} is not valid JSON; ", error.line),
                      kSigningKeysMax);
  }
  issuer.keys.clear();
  for (std::size_t i = 0; i < json_array_size(list); ++i) {
    if (auto key = read_signing_key(json_array_get(list, i), issuer))
      issuer.keys.push_back(*std::move(key));
  }
  return {};
}

JwtVerdict verify_jwt(std::string_view token, const std::vector<Issuer>& issuers,
                      std::uint64_t now_ms) {
  // Many programs send a file's contents as they are.
  if (token.ends_with('\n')) token.remove_suffix(token.ends_with("\r\n") ? 2 : 1);
  if (token.size() > kJwtBytesMax) return {.refusal = "is longer than 16 KiB"};
  std::string_view rest = token;
  const auto take_part = [&rest] {
    const std::string_view part = rest.substr(0, rest.find('.'));
    rest.remove_prefix(std::min(part.size() + 1, rest.size()));
    return parse_jose(from_base64url(part));
  };
  const JoseJson header = take_part();
  const JoseJson claims = take_part();
  const std::string_view name = jose_text(claims.get(), "iss");
  JwtVerdict verdict{.refusal = check_jwt_form(header.get(), claims.get(), rest),
                     .identity = fmt::format("{}#{}", name, jose_text(claims.get(), "sub")),
                     .ends_ms = claimed_ms(json_object_get(claims.get(), "exp"))};
  if (!verdict.refusal.empty()) return verdict;
  if (name.empty()) return {.refusal = "has no issuer (iss)"};
  const std::string_view id = jose_text(header.get(), "kid");
  verdict.refusal =
      std::ranges::any_of(issuers, [name](const Issuer& each) { return each.name == name; })
          ? fmt::format("is from an unknown key of its issuer (kid {})", printable(id))
          : fmt::format("has the issuer {:?}, which neither `auth trust` nor jwt-issuers has named",
                        name.substr(0, kIdentityBytesMax));
  verdict.missing_key = key_name(name, id);
  for (const Issuer& issuer : issuers) {
    if (issuer.name != name) continue;
    for (const SigningKey& key : issuer.keys) {
      if (key.algorithm != jose_text(header.get(), "alg")) continue;
      if (!id.empty() && !key.id.empty() && key.id != id) continue;
      verdict.missing_key = 0;
      verdict.refusal = "has a signature that no key of its issuer made";
      if (!is_signed_by(token, key)) continue;
      verdict.signer = key.signer;
      verdict.refusal = check_jwt_claims(claims.get(), issuer, now_ms);
      return verdict;
    }
  }
  return verdict;
}

}  // namespace coord::service
