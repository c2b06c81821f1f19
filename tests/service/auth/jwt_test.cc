// tests/integration/security/identities_test.py has the reasons for refusals, with tokens from
// another signer.
#include "service/auth/jwt.h"

#include <cjose/cjose.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "schema/identity.h"

namespace coord::service {
namespace {

cjose_jwk_t* test_key() {
  static cjose_jwk_t* const key = cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_256, nullptr);
  return key;
}

std::string key_set_after(const std::string& others = "") {
  char* const json = cjose_jwk_to_json(test_key(), false, nullptr);
  std::string set = "{\"keys\":[" + others + json + "]}";
  cjose_get_dealloc()(json);
  return set;
}

Issuer issuer_of(const std::string& set, const std::string& name = "i") {
  Issuer issuer{name, "a"};
  EXPECT_TRUE(read_key_set(set, issuer).ok()) << set;
  return issuer;
}

std::string signed_token(const std::string& claims) {
  cjose_header_t* header = cjose_header_new(nullptr);
  cjose_header_set(header, "alg", "ES256", nullptr);
  cjose_jws_t* jws =
      cjose_jws_sign(test_key(), header, reinterpret_cast<const std::uint8_t*>(claims.data()),
                     claims.size(), nullptr);
  const char* text = "";
  cjose_jws_export(jws, &text, nullptr);
  std::string token = text;
  cjose_jws_release(jws);
  cjose_header_release(header);
  return token;
}

constexpr char kClaims[] = R"({"iss":"i","sub":"s","aud":"a","nbf":100,"exp":200.5})";

bool is_accepted(const std::string& token, std::uint64_t now_ms = 150'000) {
  return verify_jwt(token, {issuer_of(key_set_after())}, now_ms).refusal.empty();
}

std::size_t any_below(std::size_t end) {
  return *rc::gen::resize(100, rc::gen::inRange<std::size_t>(0, end));
}

std::string spliced(std::string text) {
  const std::size_t at = any_below(text.size());
  const std::size_t removed = any_below(3);
  return text.replace(
      at, removed,
      *rc::gen::oneOf(rc::gen::arbitrary<std::string>(),
                      rc::gen::element<std::string>("", "A", ".", "=", "0", "\"", "-")));
}

TEST(Jwt, Token_HasLeewayAtItsStart_ButNotAtItsEnd) {
  const std::string token = signed_token(kClaims);
  EXPECT_FALSE(is_accepted(token, 39'999));
  EXPECT_TRUE(is_accepted(token, 40'000));
  EXPECT_TRUE(is_accepted(token, 200'499));
  EXPECT_FALSE(is_accepted(token, 200'500));
}

TEST(Jwt, AmbiguousClaims_AreRefused) {
  const auto with = [](const std::string& rest) {
    return is_accepted(signed_token(R"({"iss":"i","aud":"a",)" + rest + "}"));
  };
  EXPECT_TRUE(with(R"("sub":"s","exp":1e300,"id":123456789012345678901234567890)"));
  for (const char* rest : {R"("sub":"s","sub":"t","exp":999)", R"("sub":"s\u0000t","exp":999)",
                           R"("sub":["s"],"exp":999)", R"("sub":"s","exp":"999")",
                           R"("sub":"s","exp":-1)", R"("sub":"s","exp":999,"nbf":"998")"}) {
    EXPECT_FALSE(with(rest)) << rest;
  }
  EXPECT_FALSE(is_accepted(signed_token(std::string(11'000, '['))));
}

TEST(Jwt, KeySet_SkipsWhatItCannotUse) {
  const std::string modulus = R"("kty":"RSA","e":"AQAB","n":")" + std::string(344, 'x') + '"';
  EXPECT_EQ(issuer_of(key_set_after("{" + modulus + R"(,"use":"jwt-svid"},)")).keys.size(), 2u);
  for (const std::string& other : std::vector<std::string>{
           modulus + R"(,"use":"enc")", modulus + R"(,"alg":"PS256")",
           modulus + R"(,"key_ops":["encrypt"])", R"("kty":"RSA","e":"AQAB","n":"AQAB")",
           R"("kty":"oct","k":"AQAB")", R"("kty":"OKP","crv":"Ed25519","x":"AQAB")",
           R"("kty":"EC","crv":"P-256","x":"AQAB","y":"AQAB")", ""}) {
    EXPECT_EQ(issuer_of(key_set_after("{" + other + "},null,")).keys.size(), 1u) << other;
  }
}

TEST(Jwt, Signer_DependsOnTheIssuer_ButNotOnTheRestOfTheFile) {
  const std::uint64_t signer = issuer_of(key_set_after()).keys.at(0).signer;
  EXPECT_EQ(issuer_of(key_set_after("{},\n")).keys.at(0).signer, signer);
  EXPECT_NE(issuer_of(key_set_after(), "other").keys.at(0).signer, signer);
}

RC_GTEST_PROP(Jwt, ChangedToken_IsRefused, ()) {
  const std::string token = signed_token(kClaims);
  const std::string changed = spliced(token);
  // The last character has unused bits.
  RC_ASSERT(!is_accepted(changed) || changed.starts_with(token.substr(0, token.size() - 1)));
}

RC_GTEST_PROP(Jwt, AnyClaims_GetAVerdictInPlainText, ()) {
  const JwtVerdict verdict =
      verify_jwt(signed_token(spliced(kClaims)), {issuer_of(key_set_after())}, 150'000);
  for (const char c : verdict.refusal) RC_ASSERT(c >= ' ' && c <= '~');
  if (verdict.refusal.empty())
    RC_ASSERT(verdict.identity.starts_with("i#") && verdict.ends_ms > 150'000u);
}

RC_GTEST_PROP(Jwt, DamagedKeySet_KeepsThePreviousKeys, ()) {
  const std::string set = key_set_after();
  Issuer issuer = issuer_of(set);
  RC_ASSERT(!read_key_set(set.substr(0, any_below(set.size())), issuer).ok());
  if (!read_key_set(spliced(set), issuer).ok()) RC_ASSERT(issuer.keys.size() == 1u);
}

RC_GTEST_PROP(Jwt, ValidIdentity_IsPlainTextInTwoParts, (bool of_token)) {
  const std::string text = spliced(of_token ? "i#s" : "u:p");
  if (!validate_identity(text).ok()) return;
  for (const char c : text) RC_ASSERT(c >= ' ' && c <= '~');
  RC_ASSERT(text.find_first_of(":#", 1) < text.size() - 1);
}

}  // namespace
}  // namespace coord::service
