// How etcd's roles and permissions are stored as Coord's roles and rules.
//
// Two names of roles differ. A user has etcd's role "root" if the user has Coord's built-in role
// "admin". A role that etcd's clients call "admin" is an ordinary one, stored as "etcd.admin".
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "schema/model.h"

namespace coord::service::etcd {

inline constexpr std::string_view kRoot = "root";  // the name of both the user and the role
inline constexpr std::string_view kStoredAdminRole = "etcd.admin";
inline constexpr std::string_view kOpenEnd{"\0", 1};

// The role of Coord that has the rules of etcd's role. Empty, which no role is called, for the
// name that "admin" is stored under.
inline std::string role_with_rules(std::string_view etcd_name) {
  if (etcd_name == kStoredAdminRole) return {};
  return std::string(etcd_name == kAdminRole ? kStoredAdminRole : etcd_name);
}

// The Coord role that a user with this etcd role has.
inline std::string role_of_members(std::string_view etcd_name) {
  return etcd_name == kRoot ? std::string(kAdminRole) : role_with_rules(etcd_name);
}

// Uses a prefix where possible, so that coordctl shows one. Nullopt for an empty range.
inline std::optional<KeyRange> rule_range(std::string_view key, std::string_view range_end) {
  using enum KeyRange::Kind;
  KeyRange range{.kind = kHalfOpen, .begin = key, .end = range_end};
  if (range_end.empty()) range = {.kind = kSingle, .begin = key};
  if (range_end == kOpenEnd) range = {.kind = kToEnd, .begin = key};
  const auto interval = to_interval(range);
  if (!interval) return std::nullopt;
  for (const std::string_view begin : {std::string_view(), key}) {
    const KeyRange prefix{.kind = kPrefix, .begin = begin};
    if (to_interval(prefix) == interval) return prefix;
  }
  return range;
}

}  // namespace coord::service::etcd
