// Signed tokens, and the key sets of their issuers.
#include <openssl/bn.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>

#include <array>

#include "raft/base/encoding.h"
#include "service/auth/jwt.h"
#include "service/auth/stored_issuer.h"
#include "tests/fuzz/parsers.h"

namespace coord::fuzz {

namespace {

using RsaNumber = std::array<unsigned char, 256>;

constexpr char kTokenParts[] = R"({"alg":"RS256","kid":"r","typ":"JWT"}
{"iss":"i","sub":"s","aud":["b","a"],"iat":90,"nbf":100,"exp":200.5})";

std::string base64url_of(const auto& bytes) {
  std::string text = to_base64(std::string(bytes.begin(), bytes.end()));
  std::ranges::replace(text, '+', '-');
  std::ranges::replace(text, '/', '_');
  std::erase(text, '=');
  return text;
}

EVP_PKEY* issuers_key() {
  static EVP_PKEY* const key = EVP_RSA_gen(2048);
  return key;
}

// The audience and the key set. The second key is the base point of its curve.
std::string issuer_setting() {
  BIGNUM* number = nullptr;
  CHECK(EVP_PKEY_get_bn_param(issuers_key(), "n", &number) == 1);
  RsaNumber modulus{};
  BN_bn2bin(number, modulus.data());
  BN_free(number);
  return "a\n"
         R"({"keys":[{"kty":"RSA","kid":"r","use":"sig","e":"AQAB","n":")" +
         base64url_of(modulus) +
         R"("},{"kty":"EC","crv":"P-256","alg":"ES256","key_ops":["verify"],)"
         R"("x":"axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY",)"
         R"("y":"T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU"}]})";
}

// Signs a line with the header, and then the claims, whatever they hold. For ES256 the signature
// only has the right length.
std::string signed_token(std::string_view parts) {
  const std::string header = take_part(parts);
  const std::string text = base64url_of(header) + '.' + base64url_of(parts);
  RsaNumber signature{};
  std::size_t size = signature.size();
  EVP_MD_CTX* const context = EVP_MD_CTX_new();
  CHECK(EVP_DigestSignInit(context, nullptr, EVP_sha256(), nullptr, issuers_key()) == 1);
  CHECK(EVP_DigestSign(context, signature.data(), &size,
                       reinterpret_cast<const unsigned char*>(text.data()), text.size()) == 1);
  EVP_MD_CTX_free(context);
  if (header.find("ES256") != std::string::npos) size = 64;
  return text + '.' + base64url_of(std::span(signature).first(size));
}

const std::string& genuine_token() {
  static const std::string token = signed_token(kTokenParts);
  return token;
}

const service::Issuer& genuine_issuer() {
  static const service::Issuer issuer = *service::read_stored_issuer("issuer:i", issuer_setting());
  CHECK_EQ(issuer.keys.size(), 2u);
  return issuer;
}

bool is_admitted(std::string_view token, const service::Issuer& issuer = genuine_issuer()) {
  constexpr std::uint64_t kNowMs = 150'000;
  const service::JwtVerdict verdict = service::verify_jwt(token, {issuer}, kNowMs);
  CHECK(std::ranges::none_of(verdict.refusal, [](unsigned char c) { return c < ' '; }));
  if (!verdict.refusal.empty()) return false;
  CHECK(verdict.identity.starts_with("i#") && verdict.signer != 0 && verdict.ends_ms > kNowMs);
  return validate_identity(verdict.identity).ok();
}

bool accepts_token(std::string_view input) {
  if (!is_admitted(input)) return false;
  const std::string& genuine = genuine_token();
  CHECK(input.starts_with(genuine.substr(0, genuine.rfind('.') + 1)), "a forgery: {}", input);
  return true;
}

// Every member must be able to read what the leader stores.
bool accepts_key_set(std::string_view input) {
  const auto issuer = service::read_stored_issuer("issuer:i", input);
  if (!issuer) return false;
  const std::string stored = service::stored_value(*issuer);
  CHECK_EQ(service::stored_value(*service::read_stored_issuer("issuer:i", stored)), stored);
  return is_admitted(genuine_token(), *issuer);
}

std::vector<Parser> jwt_parsers() {
  return {{accepts_token, {genuine_token()}},
          {[](std::string_view input) { return is_admitted(signed_token(input)); }, {kTokenParts}},
          {accepts_key_set, {issuer_setting()}}};
}

}  // namespace

const Target jwt_target = target_of<jwt_parsers>();

}  // namespace coord::fuzz
