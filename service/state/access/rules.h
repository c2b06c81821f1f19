// The rules of roles, and which keys and lock names they allow together.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "service/state/state.h"

namespace coord::service {

// The numbers are stored, and are those of schema::Right.
enum class Right : std::uint8_t { kRead = 0, kWrite = 1, kLock = 2, kAdmin = 3, kBackup = 4 };

std::string_view to_string(Right right);

struct Rule {
  Right right = Right::kRead;
  KeyRange::Kind kind = KeyRange::Kind::kPrefix;  // kAdmin, kBackup: always the empty prefix
  std::string begin{};
  std::string end{};  // kHalfOpen only
  bool deny = false;

  KeyRange range() const { return {.kind = kind, .begin = begin, .end = end}; }
  friend bool operator==(const Rule&, const Rule&) = default;
};

// The rules of one role, as sorted, disjoint intervals for each right.
class RuleIndex {
 public:
  RuleIndex() = default;
  explicit RuleIndex(std::span<const Rule> rules);

  bool admin() const { return admin_; }
  bool backup() const { return backup_; }
  // Not for kAdmin and kBackup.
  std::span<const RuleInterval> allowed(Right right) const { return allowed_.at(slot(right)); }
  std::span<const RuleInterval> denied(Right right) const { return denied_.at(slot(right)); }

 private:
  static std::size_t slot(Right right) { return static_cast<std::size_t>(right); }

  bool admin_ = false;
  bool backup_ = false;
  std::array<std::vector<RuleInterval>, 3> allowed_;
  std::array<std::vector<RuleInterval>, 3> denied_;
};

// The roles of one user. They are combined during each check, at one binary search per role, so
// that changing a role costs the same however many users have it.
using RoleIndexes = std::span<const RuleIndex* const>;

bool has_admin(RoleIndexes roles);

// True if the roles together allow every key of the range and none of them denies any, or if one
// has kAdmin. The lock right on a name also allows reading its mirror keys (locks.h).
bool allows(RoleIndexes roles, Right right, const KeyRange& range);

// True if the roles allow at least one of the keys. Ignores kAdmin and mirror keys.
bool allows_any(RoleIndexes roles, Right right, const RuleInterval& keys);

// Nothing unless the roles allow `key`. Otherwise they also allow all keys from there to the
// returned one, exclusively, or to the end if that is empty. Ignores kAdmin and mirror keys.
std::optional<std::string_view> allowed_until(RoleIndexes roles, Right right, std::string_view key);

// The first key of `keys` on which the role denies the right, if there is one.
std::optional<std::string_view> first_denied(const RuleIndex& role, Right right,
                                             const RuleInterval& keys);

// True if the range is within the mirror keys of one group, on which the roles have the lock right.
bool allows_group_mirror(RoleIndexes roles, const KeyRange& range);

}  // namespace coord::service
