// Rights: the users, roles and quotas of a cluster or of a file, as values.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "coord/auth.h"
#include "schema/model.h"

namespace coord::ctl {

using Names = std::set<std::string>;

inline constexpr std::array kAccessRights = {AccessRight::kRead, AccessRight::kWrite,
                                             AccessRight::kLock, AccessRight::kAdmin,
                                             AccessRight::kBackup};

// As in the state, two spellings of a range are the same rule. An empty range has no interval.
using RuleKey = std::pair<AccessRight, std::optional<service::RuleInterval>>;
using RuleSet = std::map<RuleKey, AccessRule>;

RuleKey key_of(const AccessRule& rule);
// Whether the rules are within the limits of one role.
bool fits_role(const RuleSet& rules);

// Each kind of quota is a setting of the cluster, with a list of NAME=LIMIT.
struct QuotaKind {
  const char* setting;
  std::string_view subject;  // these two are its fields in a file
  std::string_view field;
  std::uint64_t max = std::uint64_t{1} << 62;
};
inline constexpr QuotaKind kQuotaKinds[] = {{"max-prefix-keys", "prefix", "keys"},
                                            {"max-prefix-bytes", "prefix", "bytes"},
                                            {"max-user-leases", "user", "leases"},
                                            {"max-user-rate", "user", "rate", 100'000'000}};
using QuotaList = std::map<std::string, std::uint64_t>;

// To and from the normal form of such a setting.
std::string to_setting(const QuotaList& list);
std::optional<QuotaList> to_quota_list(std::string_view setting);

struct Rights {
  struct User {
    Names roles = {};
    Names identities = {};

    friend bool operator==(const User&, const User&) = default;
  };

  std::map<std::string, RuleSet> roles = {};  // without the built-in role
  std::map<std::string, User> users = {};
  // By setting. Only those that all members have, with one value, can change.
  std::map<std::string, QuotaList> quotas = {};

  // Empty if there is no such role.
  const RuleSet& rules_of(const std::string& role) const;
  bool is_admin(const std::string& user) const;

  friend bool operator==(const Rights&, const Rights&) = default;
};

// Empty if the map lacks that name.
template <class Value>
const Value& entry_of(const std::map<std::string, Value>& map, const std::string& name) {
  static const Value none;
  const auto found = map.find(name);
  return found == map.end() ? none : found->second;
}

}  // namespace coord::ctl
