#include "service/auth/sasl/digest_md5.h"

#include <fmt/format.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <algorithm>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/encoding.h"

namespace coord::service {

namespace {

constexpr std::string_view kMd5Realm = "zk-sasl-md5";
constexpr std::string_view kMd5Service = "zookeeper/zk-sasl-md5";
constexpr std::size_t kMd5ResponseBytesMax = 4096;  // RFC 2831 §2.1.2

// RFC 2831 §2.1.2.1 hashes a name or password in ISO 8859-1 if that has all its characters.
std::string latin1_if_possible(std::string_view text) {
  std::string narrow;
  for (std::string_view rest = text; !rest.empty();) {
    const Utf8Character character = decode_utf8(rest);
    if (character.point > 0xff) return std::string(text);
    narrow += static_cast<char>(character.point);
    rest.remove_prefix(character.size);
  }
  return narrow;
}

class DigestMd5 final : public SaslMechanism {
 public:
  DigestMd5(const JaasUsers& users, std::string nonce) : users_(users), nonce_(std::move(nonce)) {}

  SaslStep step(std::string_view token) override {
    if (!std::exchange(has_challenged_, true)) {
      return {.reply = fmt::format(
                  R"(realm="{}",nonce="{}",qop="auth",charset=utf-8,algorithm=md5-sess)", kMd5Realm,
                  nonce_)};
    }
    auto given = token.size() <= kMd5ResponseBytesMax ? parse_directives(token) : std::nullopt;
    if (!given || !given->contains("cnonce")) return refuse_sasl("the response is malformed");
    return verify(*given);
  }

 private:
  // The proof is computed from this side's realm, nonce, count and protection, so a response with
  // any others fails. An unknown user takes the steps of a wrong password.
  SaslStep verify(std::map<std::string, std::string>& given) {
    const std::string& name = given["username"];
    const std::string& service = given["digest-uri"];
    if (!equals_ignoring_case(service, kMd5Service)) {
      return refuse_sasl("the response is for another service", name);
    }
    const bool has_id = given.contains("authzid");
    if (has_id && given["authzid"] != name) {
      return refuse_sasl("the authorization id differs from the user", name);
    }
    const auto user = users_.find(name);
    const std::string secret =
        md5(fmt::format("{}:{}:{}", latin1_if_possible(name), kMd5Realm,
                        latin1_if_possible(user == users_.end() ? "" : user->second.view())));
    const std::string key = md5_hex(
        fmt::format("{}:{}:{}{}", secret, nonce_, given["cnonce"], has_id ? ":" + name : ""));
    const auto proof = [&](const std::string& method) {
      return md5_hex(fmt::format("{}:{}:00000001:{}:auth:{}", key, nonce_, given["cnonce"],
                                 md5_hex(method + ":" + service)));
    };
    const std::string expected = proof("AUTHENTICATE");
    if (lacks_md5_) return {.status = make_error(ErrorCode::kIo, "OpenSSL provides no MD5")};
    const std::string& response = given["response"];
    if (response.size() != expected.size() ||
        CRYPTO_memcmp(response.data(), expected.data(), expected.size()) != 0 ||
        user == users_.end()) {
      return refuse_sasl("wrong user name or password", name);
    }
    return {.reply = "rspauth=" + proof(""), .is_last = true, .name = name};
  }

  std::string md5(std::string bytes) {
    std::string hash(16, '\0');
    auto* const out = reinterpret_cast<unsigned char*>(hash.data());
    lacks_md5_ |= EVP_Digest(bytes.data(), bytes.size(), out, nullptr, EVP_md5(), nullptr) != 1;
    wipe(bytes.data(), bytes.size());
    return hash;
  }

  std::string md5_hex(std::string bytes) {
    std::string hex;
    for (const char c : md5(std::move(bytes))) hex += fmt::format("{:02x}", c & 0xff);
    return hex;
  }

  const JaasUsers& users_;
  const std::string nonce_;
  bool has_challenged_ = false;
  bool lacks_md5_ = false;  // as in FIPS mode
};

}  // namespace

std::unique_ptr<SaslMechanism> start_digest_md5(const JaasUsers& users, std::string nonce) {
  return std::make_unique<DigestMd5>(users, std::move(nonce));
}

std::optional<std::map<std::string, std::string>> parse_directives(std::string_view text) {
  const auto take = [&text](std::size_t size) {
    return std::exchange(text, text.substr(std::min(size, text.size()))).substr(0, size);
  };
  const auto skip_blanks = [&] { take(text.find_first_not_of(" \t\r\n")); };
  const auto take_word = [&] { return take(text.find_first_of(" \t\r\n,=\"")); };
  std::map<std::string, std::string> directives;
  while (true) {
    take(text.find_first_not_of(" \t\r\n,"));
    if (text.empty()) return directives;
    const std::string name = lower_case(take_word());
    skip_blanks();
    if (name.empty() || take(1) != "=" || directives.contains(name)) return std::nullopt;
    skip_blanks();
    std::string& value = directives[name];
    if (text.starts_with('"')) {
      take(1);
      for (std::string_view c = take(1); c != "\""; c = take(1)) {
        if (c.empty()) return std::nullopt;
        value += c == "\\" ? take(1) : c;
      }
    } else {
      value = take_word();
    }
    skip_blanks();
    if (!text.empty() && take(1) != ",") return std::nullopt;
  }
}

}  // namespace coord::service
