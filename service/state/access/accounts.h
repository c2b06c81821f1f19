// Users, roles, and whether access control is on. All of it is kept in memory, and written through
// to Table::kAuth:
//
//   "enabled"      version u8; present while access control is on
//   "disabled"     version u8; present once it has been turned off, from level 4 on
//   "role ", name  version u8, rules u32 times (right u8, deny u8, kind u8, begin bytes, end bytes)
//   "user ", name  version u8, added at u64, password set at u64, password hash bytes, roles u32
//                  times name bytes; in version 2 also identities u32 times (name bytes, added at
//                  u64)
//
// A name's cut-off has a record of its own (cut_off.h), which is in memory only while it has a
// user.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "service/state/access/cut_off.h"
#include "service/state/access/rules.h"
#include "service/state/digest.h"

namespace coord::service {

inline constexpr std::string_view kEnabledKey = "enabled";
inline constexpr std::string_view kDisabledKey = "disabled";
// In Table::kMeta, where every version passes over unknown keys: a salvage has found no
// administrator, and has turned access control off. No command writes or erases it.
inline constexpr std::string_view kAdminLostKey = "admin-lost";
inline constexpr std::string_view kRolePrefix = "role ";
inline constexpr std::string_view kUserPrefix = "user ";

struct RoleRecord {
  std::string name{};
  std::vector<Rule> rules{};  // ordered by right, then by range

  friend bool operator==(const RoleRecord&, const RoleRecord&) = default;
};

struct UserRecord {
  std::string name{};
  std::vector<std::string> roles{};  // sorted
  std::string password_hash{};       // opaque; empty: the user has no password
  // Log indexes are never reused, so these distinguish a user from an earlier one of the same name,
  // and the tokens of this password from those of earlier ones.
  Index added_at{};
  Index password_set_at{};
  // See schema/identity.h. Each with the entry that added it.
  std::map<std::string, Index, std::less<>> identities{};
  CutOff cut_off{};  // not part of the user's stored record

  // The identity that this entry added; empty if the user does not have it.
  std::string_view identity_of(Index entry) const;
  // Whether the user still has the password or the identity from that entry.
  bool has_credential(Index entry) const {
    return entry == password_set_at || !identity_of(entry).empty();
  }

  friend bool operator==(const UserRecord&, const UserRecord&) = default;
};

// These return false if the bytes are not a valid record. They leave the name as it is.
[[nodiscard]] bool decode_role(std::string_view bytes, RoleRecord& role);
[[nodiscard]] bool decode_user(std::string_view bytes, UserRecord& user);

// The references of the certificates that a valid revocation keeps.
std::vector<std::string> kept_by(schema::AuthChange::Revocation::Reader revocation);

void encode_rule(const Rule& rule, schema::Rule::Builder out);

// Checks what does not depend on the state: names, rules and their sizes, but not the password.
// Errors: kInvalidArgument, kEmptyKey, kReversedRange, kTooManyOperations, kUnsupported. Throws
// kj::Exception if the change is malformed.
Status validate(schema::AuthChange::Reader change);

// Errors: kInvalidArgument.
Status validate_user_name(std::string_view name);
Status validate_role_name(std::string_view name);

class Accounts final {
 public:
  struct Role {
    RoleRecord record;
    RuleIndex index;
  };
  struct User {
    UserRecord record;
    std::vector<const RuleIndex*> roles;  // of record.roles; they point into `roles_`
  };
  using Roles = std::map<std::string, Role, std::less<>>;
  using Users = std::map<std::string, User, std::less<>>;

  explicit Accounts(TableWriter& writer);
  Accounts(const Accounts&) = delete;
  Accounts& operator=(const Accounts&) = delete;

  bool enabled() const { return enabled_; }
  bool was_ever_enabled() const { return enabled_ || was_disabled_; }
  bool has_lost_admin() const { return is_salvaged_ && !was_ever_enabled(); }
  const Roles& roles() const { return roles_; }
  const Users& users() const { return users_; }
  const User* find_user(std::string_view name) const;
  const UserRecord* user_with(std::string_view identity) const;
  // Also of a name that has no user, which reads the tables.
  CutOff cut_off(std::string_view name) const;

  // `at` is the index of the current entry. An error means that nothing changed. Errors: those of
  // validate(), kUserNotFound, kUserExists, kRoleNotFound, kRoleExists, kQuotaExceeded (a limit on
  // their numbers), kInvalidArgument (no administrator would be left, or an identity is taken).
  // `cut_off_ms` is the time for a new cut-off. With zero, the removal of a user sets none.
  Status apply(schema::AuthChange::Reader change, Index at, std::uint64_t cut_off_ms = 0);
  // See AuthCommand.firstAdmin. Errors: kInvalidArgument, kUserExists, kQuotaExceeded.
  Status add_first_admin(schema::AuthChange::Account::Reader account, Index at);
  // Keeps was_ever_enabled() true after access control was turned off.
  void remember_disabling();
  // Stores another hash of an existing user's password, which stays the same password.
  void replace_hash(std::string_view user, std::string_view password_hash);
  void set_cut_off(std::string_view name, CutOff cut_off);

 private:
  void load();
  Status set_enabled(bool enabled);
  Status add_user(std::string_view name, std::string_view password_hash, Index at);
  Status set_password(std::string_view name, std::string_view password_hash, Index at);
  Status remove_user(std::string_view name, std::uint64_t cut_off_ms);
  Status revoke_logins(schema::AuthChange::Revocation::Reader revocation, Index at,
                       std::uint64_t cut_off_ms);
  Status restore_logins(std::string_view name);
  Status grant_role(std::string_view user_name, std::string_view role_name);
  Status revoke_role(schema::AuthChange::Grant::Reader grant);
  Status add_identity(schema::AuthChange::Binding::Reader binding, Index at);
  Status remove_identity(schema::AuthChange::Binding::Reader binding);
  Status add_role(std::string_view name);
  Status remove_role(std::string_view name);
  enum class RuleEdit : std::uint8_t { kSet, kUnset };
  Status edit_rules(schema::RoleInfo::Reader edits, RuleEdit edit);

  // A change that takes away admin rights: those of `user` that come from `role`. Null: any.
  struct AdminLoss {
    const User* user = nullptr;
    const RuleIndex* role = nullptr;
  };
  Status check_admin_remains(AdminLoss loss) const;
  void drop_role(User& user, const Role& role);
  void save(const UserRecord& user);
  void save(const RoleRecord& role);

  TableWriter& writer_;
  bool enabled_ = false;  // implies that some user has Right::kAdmin
  bool was_disabled_ = false;
  bool is_salvaged_ = false;  // see kAdminLostKey
  Roles roles_;
  Users users_;
  std::map<std::string_view, const UserRecord*> by_identity_;  // both point into `users_`
};

}  // namespace coord::service
