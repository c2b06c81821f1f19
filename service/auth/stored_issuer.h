// An issuer as a setting of the cluster: see kIssuerSettingPrefix in schema/identity.h. Pure.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "schema/identity.h"
#include "service/auth/jwt.h"

namespace coord::service {

inline constexpr std::size_t kStoredIssuersMax = 64;

inline bool names_issuer(std::string_view setting) {
  return setting.starts_with(kIssuerSettingPrefix);
}

// Fails with kInvalidArgument, also if no key is usable: a broken download must end no login.
Result<Issuer> read_stored_issuer(std::string_view setting, std::string_view value);
// The value in normal form. It has nothing private, and does not depend on the order of the keys.
std::string stored_value(const Issuer& issuer);
// For people: audience "coord", keys "a", "b"
std::string summarize_issuer(std::string_view setting, std::string_view value);

}  // namespace coord::service
