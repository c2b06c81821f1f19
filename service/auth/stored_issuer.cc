#include "service/auth/stored_issuer.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <vector>

#include "schema/limits.h"

namespace coord::service {

namespace {

constexpr std::size_t kStoredIssuerBytesMax = 256 * limits::kKiB;  // it is parsed on the loop

bool is_claim(std::string_view text) {
  return !text.empty() && text.size() < kIdentityBytesMax && std::ranges::all_of(text, [](char c) {
    return c > ' ' && c <= '~' && c != '#' && c != '"';
  });
}

}  // namespace

Result<Issuer> read_stored_issuer(std::string_view setting, std::string_view value) {
  constexpr ErrorCode kInvalid = ErrorCode::kInvalidArgument;
  if (value.size() > kStoredIssuerBytesMax)
    return make_error(kInvalid, "the key set is larger than 256 KiB");
  Issuer issuer{std::string(setting.substr(kIssuerSettingPrefix.size())),
                std::string(value.substr(0, value.find('\n')))};
  if (!is_claim(issuer.name) || !is_claim(issuer.audience)) {
    return make_error(kInvalid,
                      "give the issuer and the audience as the claims iss and aud have them, "
                      "without a subject, quotes or spaces");
  }
  value.remove_prefix(std::min(issuer.audience.size() + 1, value.size()));
  if (const Status read = read_key_set(value, issuer); !read.ok()) return read.error();
  if (issuer.keys.empty()) return make_error(kInvalid, "the key set has no key for RS256 or ES256");
  return issuer;
}

std::string stored_value(const Issuer& issuer) {
  std::set<std::string_view> keys;
  for (const SigningKey& key : issuer.keys) keys.insert(key.json);
  return fmt::format("{}\n{{\"keys\":[{}]}}", issuer.audience, fmt::join(keys, ","));
}

std::string summarize_issuer(std::string_view setting, std::string_view value) {
  const Result<Issuer> issuer = read_stored_issuer(setting, value);
  if (!issuer) return issuer.error().message;
  std::vector<std::string> ids;
  for (const SigningKey& key : issuer->keys) ids.push_back(printable(key.id));
  return fmt::format("audience {:?}, keys {}", issuer->audience, fmt::join(ids, ", "));
}

}  // namespace coord::service
