#include "service/state/access/accounts.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <utility>

#include "raft/base/printable.h"
#include "schema/codec.h"
#include "schema/identity.h"
#include "schema/login_certificate.h"
#include "service/state/command_reader.h"
#include "service/state/encoding.h"
#include "service/state/limits.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

constexpr std::uint8_t kAccountsVersion = 1;
constexpr std::uint8_t kUserWithIdentitiesVersion = 2;

std::string account_key(std::string_view prefix, std::string_view name) {
  return std::string(prefix).append(name);
}

std::string enabled_record() {
  return std::string(1, static_cast<char>(kAccountsVersion));
}

Error user_not_found(std::string_view name) {
  return make_error(ErrorCode::kUserNotFound, "there is no user {}", printable(name));
}

Error role_not_found(std::string_view name) {
  return make_error(ErrorCode::kRoleNotFound, "there is no role {}{}", printable(name),
                    name == "root" ? ": administrators have the role admin" : "");
}

// Names appear in authors, logs, URLs and command lines, where they must need no quoting.
Status validate_spelling(std::string_view what, std::string_view name) {
  const auto is_word = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
  };
  const auto is_plain = [&](char c) {
    return is_word(c) || c == '-' || c == '.' || c == '@' || c == '+';
  };
  if (!name.empty() && name.size() <= limits::kAccountNameBytesMax && is_word(name.front()) &&
      std::ranges::all_of(name, is_plain)) {
    return Status::success();
  }
  return make_error(ErrorCode::kInvalidArgument,
                    "{} is not a valid {} name: use 1 to {} ASCII letters, digits and _ - . @ +, "
                    "and start with a letter, a digit or _",
                    printable(name), what, limits::kAccountNameBytesMax);
}

Status validate_name(std::string_view what, capnp::Text::Reader name) {
  return validate_spelling(what, to_view(name));
}

Status validate_changed_role(capnp::Text::Reader name) {
  if (to_view(name) != kAdminRole) return validate_name("role", name);
  return make_error(ErrorCode::kInvalidArgument, "the role {} is built in and cannot be changed",
                    printable(kAdminRole));
}

Status validate_grant(schema::AuthChange::Grant::Reader grant) {
  const Status user = validate_name("user", grant.getUser());
  return user.ok() ? validate_name("role", grant.getRole()) : user;
}

Status validate_binding(schema::AuthChange::Binding::Reader binding) {
  const Status user = validate_name("user", binding.getUser());
  return user.ok() ? validate_identity(to_view(binding.getIdentity())) : user;
}

Status validate_revocation(schema::AuthChange::Revocation::Reader revocation) {
  if (revocation.getKept().size() > kKeptLoginsMax) {
    return make_error(ErrorCode::kInvalidArgument, "a revocation may keep at most {} certificates",
                      kKeptLoginsMax);
  }
  for (const auto kept : revocation.getKept()) {
    if (is_fingerprint(to_view(kept.getFingerprint()))) continue;
    return make_error(ErrorCode::kInvalidArgument, "a fingerprint has {} hex digits in lower case",
                      kFingerprintDigits);
  }
  return validate_name("user", revocation.getUser());
}

Result<Rule> to_rule(schema::Rule::Reader rule) {
  if (rule.getRight() > schema::Right::BACKUP) return unsupported("right");
  const auto right = static_cast<Right>(rule.getRight());
  if (right == Right::kAdmin || right == Right::kBackup) {
    if (rule.getDeny()) {
      return make_error(ErrorCode::kInvalidArgument, "the {} right cannot be denied",
                        to_string(right));
    }
    // Ignoring a range would grant far more than was meant.
    const auto range = rule.getRange();
    if (range.getBegin().size() != 0 || range.isEnd()) {
      return make_error(ErrorCode::kInvalidArgument,
                        "the {} right applies to everything and takes no range", to_string(right));
    }
    return Rule{.right = right};
  }
  const auto range = to_range(rule.getRange());
  if (!range.ok()) return range.error();
  if (!to_interval(*range)) {
    return make_error(ErrorCode::kInvalidArgument, "the range of a rule must not be empty");
  }
  return Rule{.right = right,
              .kind = range->kind,
              .begin = std::string(range->begin),
              .end = std::string(range->end),
              .deny = rule.getDeny()};
}

Status validate_rules(schema::RoleInfo::Reader role) {
  if (Status status = validate_changed_role(role.getName()); !status.ok()) return status;
  if (role.getRules().size() > limits::kRoleRulesMax) {
    return make_error(ErrorCode::kTooManyOperations, "one change may have at most {} rules",
                      limits::kRoleRulesMax);
  }
  std::size_t bytes = 0;
  for (const auto given : role.getRules()) {
    const auto rule = to_rule(given);
    if (!rule.ok()) return rule.error();
    bytes += rule->begin.size() + rule->end.size();
    if (bytes > limits::kRoleBytesMax) {
      return make_error(ErrorCode::kInvalidArgument,
                        "the ranges of a role's rules may total at most {} bytes",
                        limits::kRoleBytesMax);
    }
  }
  return Status::success();
}

Status check_role_size(const RoleRecord& role) {
  std::size_t bytes = 0;
  for (const Rule& rule : role.rules) bytes += rule.begin.size() + rule.end.size();
  if (role.rules.size() <= limits::kRoleRulesMax && bytes <= limits::kRoleBytesMax) {
    return Status::success();
  }
  return make_error(ErrorCode::kQuotaExceeded,
                    "the role {} would have {} rules with ranges of {} bytes; the limits are {} "
                    "rules and {} bytes",
                    printable(role.name), role.rules.size(), bytes, limits::kRoleRulesMax,
                    limits::kRoleBytesMax);
}

}  // namespace

std::string_view UserRecord::identity_of(Index entry) const {
  for (const auto& [identity, at] : identities) {
    if (at == entry) return identity;
  }
  return {};
}

bool decode_role(std::string_view bytes, RoleRecord& role) {
  Decoder in(bytes);
  if (in.u8() != kAccountsVersion) return false;
  for (std::uint32_t left = in.u32(); left > 0 && in.ok(); --left) {
    Rule& rule = role.rules.emplace_back();
    rule.right = static_cast<Right>(in.u8());
    rule.deny = in.u8() != 0;
    rule.kind = static_cast<KeyRange::Kind>(in.u8());
    rule.begin = in.bytes();
    rule.end = in.bytes();
    if (rule.right > Right::kBackup || rule.kind > KeyRange::Kind::kToEnd) return false;
  }
  return in.complete();
}

bool decode_user(std::string_view bytes, UserRecord& user) {
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  if (version != kAccountsVersion && version != kUserWithIdentitiesVersion) return false;
  user.added_at = Index(in.u64());
  user.password_set_at = Index(in.u64());
  user.password_hash = in.bytes();
  for (std::uint32_t left = in.u32(); left > 0 && in.ok(); --left) {
    user.roles.emplace_back(in.bytes());
  }
  if (version == kAccountsVersion) return in.complete();
  for (std::uint32_t left = in.u32(); left > 0 && in.ok(); --left) {
    const std::string_view identity = in.bytes();
    user.identities.emplace(identity, Index(in.u64()));
  }
  return in.complete();
}

std::vector<std::string> kept_by(schema::AuthChange::Revocation::Reader revocation) {
  std::vector<std::string> references;
  for (const auto kept : revocation.getKept()) {
    references.push_back(certificate_reference(to_view(kept.getFingerprint()), kept.getIssuedMs()));
  }
  return references;
}

void encode_rule(const Rule& rule, schema::Rule::Builder out) {
  out.setRight(static_cast<schema::Right>(rule.right));
  out.setDeny(rule.deny);
  auto range = out.initRange();
  range.setBegin(to_data(rule.begin));
  switch (rule.kind) {
    case KeyRange::Kind::kSingle:
      return range.setSingle();
    case KeyRange::Kind::kPrefix:
      return range.setPrefix();
    case KeyRange::Kind::kHalfOpen:
      return range.setEnd(to_data(rule.end));
    case KeyRange::Kind::kToEnd:
      return range.setToEnd();
  }
}

Status validate(schema::AuthChange::Reader change) {
  switch (change.which()) {
    case schema::AuthChange::ENABLE:
    case schema::AuthChange::DISABLE:
      return Status::success();
    case schema::AuthChange::ADD_USER:
      return validate_name("user", change.getAddUser().getUser());
    case schema::AuthChange::SET_PASSWORD:
      return validate_name("user", change.getSetPassword().getUser());
    case schema::AuthChange::REMOVE_USER:
      return validate_name("user", change.getRemoveUser());
    case schema::AuthChange::GRANT_ROLE:
      return validate_grant(change.getGrantRole());
    case schema::AuthChange::REVOKE_ROLE:
      return validate_grant(change.getRevokeRole());
    case schema::AuthChange::ADD_ROLE:
      return validate_name("role", change.getAddRole());
    case schema::AuthChange::REMOVE_ROLE:
      return validate_changed_role(change.getRemoveRole());
    case schema::AuthChange::SET_RULES:
      return validate_rules(change.getSetRules());
    case schema::AuthChange::UNSET_RULES:
      return validate_rules(change.getUnsetRules());
    case schema::AuthChange::ADD_IDENTITY:
      return validate_binding(change.getAddIdentity());
    case schema::AuthChange::REMOVE_IDENTITY:
      return validate_binding(change.getRemoveIdentity());
    case schema::AuthChange::REVOKE_LOGINS:
      return validate_revocation(change.getRevokeLogins());
    case schema::AuthChange::RESTORE_LOGINS:
      return validate_name("user", change.getRestoreLogins());
  }
  return unsupported("change of access control");
}

Status validate_role_name(std::string_view name) {
  return validate_spelling("role", name);
}

Status validate_user_name(std::string_view name) {
  return validate_spelling("user", name);
}

Accounts::Accounts(TableWriter& writer) : writer_(writer) {
  Role& admin = roles_[std::string(kAdminRole)];
  admin.record.name = kAdminRole;
  admin.record.rules.push_back({.right = Right::kAdmin});
  admin.index = RuleIndex(admin.record.rules);
  load();
}

void Accounts::load() {
  const Tables& tables = writer_.tables();
  const auto enabled = tables.get(Table::kAuth, kEnabledKey);
  if (enabled && *enabled != enabled_record()) unreadable_record(Table::kAuth, kEnabledKey);
  enabled_ = enabled.has_value();
  was_disabled_ = tables.get(Table::kAuth, kDisabledKey).has_value();
  is_salvaged_ = tables.get(Table::kMeta, kAdminLostKey).has_value();
  for (const auto at = tables.seek(Table::kAuth, kRolePrefix);
       at->valid() && at->key().starts_with(kRolePrefix); at->next()) {
    const std::string name(at->key().substr(kRolePrefix.size()));
    Role& role = roles_[name];
    role.record.name = name;
    if (!decode_role(at->value(), role.record)) unreadable_record(Table::kAuth, at->key());
    role.index = RuleIndex(role.record.rules);
  }
  for (const auto at = tables.seek(Table::kAuth, kUserPrefix);
       at->valid() && at->key().starts_with(kUserPrefix); at->next()) {
    const std::string name(at->key().substr(kUserPrefix.size()));
    User& user = users_[name];
    user.record.name = name;
    if (!decode_user(at->value(), user.record)) unreadable_record(Table::kAuth, at->key());
    user.record.cut_off = load_cut_off(tables, name);
    for (const auto& identity : user.record.identities) by_identity_[identity.first] = &user.record;
    for (const std::string& role : user.record.roles) {
      const auto found = roles_.find(role);
      if (found == roles_.end()) unreadable_record(Table::kAuth, at->key());
      user.roles.push_back(&found->second.index);
    }
  }
}

void Accounts::save(const RoleRecord& role) {
  std::string record;
  Encoder out(record);
  out.u8(kAccountsVersion).u32(static_cast<std::uint32_t>(role.rules.size()));
  for (const Rule& rule : role.rules) {
    out.u8(static_cast<std::uint8_t>(rule.right)).u8(rule.deny ? 1 : 0);
    out.u8(static_cast<std::uint8_t>(rule.kind)).bytes(rule.begin).bytes(rule.end);
  }
  writer_.put(Table::kAuth, account_key(kRolePrefix, role.name), record);
}

void Accounts::save(const UserRecord& user) {
  std::string record;
  Encoder out(record);
  out.u8(user.identities.empty() ? kAccountsVersion : kUserWithIdentitiesVersion);
  out.u64(user.added_at.value()).u64(user.password_set_at.value());
  out.bytes(user.password_hash).u32(static_cast<std::uint32_t>(user.roles.size()));
  for (const std::string& role : user.roles) out.bytes(role);
  if (!user.identities.empty()) out.u32(static_cast<std::uint32_t>(user.identities.size()));
  for (const auto& [identity, at] : user.identities) out.bytes(identity).u64(at.value());
  writer_.put(Table::kAuth, account_key(kUserPrefix, user.name), record);
}

const Accounts::User* Accounts::find_user(std::string_view name) const {
  const auto found = users_.find(name);
  return found == users_.end() ? nullptr : &found->second;
}

const UserRecord* Accounts::user_with(std::string_view identity) const {
  const auto found = by_identity_.find(identity);
  return found == by_identity_.end() ? nullptr : found->second;
}

CutOff Accounts::cut_off(std::string_view name) const {
  const User* user = find_user(name);
  return user != nullptr ? user->record.cut_off : load_cut_off(writer_.tables(), name);
}

Status Accounts::apply(schema::AuthChange::Reader change, Index at, std::uint64_t cut_off_ms) {
  if (Status status = validate(change); !status.ok()) return status;
  switch (change.which()) {
    case schema::AuthChange::ENABLE:
    case schema::AuthChange::DISABLE:
      return set_enabled(change.isEnable());
    case schema::AuthChange::ADD_USER:
      return add_user(to_view(change.getAddUser().getUser()),
                      to_view(change.getAddUser().getPassword()), at);
    case schema::AuthChange::SET_PASSWORD:
      return set_password(to_view(change.getSetPassword().getUser()),
                          to_view(change.getSetPassword().getPassword()), at);
    case schema::AuthChange::REMOVE_USER:
      return remove_user(to_view(change.getRemoveUser()),
                         change.getCutOff().getOmit() ? 0 : cut_off_ms);
    case schema::AuthChange::GRANT_ROLE:
      return grant_role(to_view(change.getGrantRole().getUser()),
                        to_view(change.getGrantRole().getRole()));
    case schema::AuthChange::REVOKE_ROLE:
      return revoke_role(change.getRevokeRole());
    case schema::AuthChange::ADD_ROLE:
      return add_role(to_view(change.getAddRole()));
    case schema::AuthChange::REMOVE_ROLE:
      return remove_role(to_view(change.getRemoveRole()));
    case schema::AuthChange::SET_RULES:
      return edit_rules(change.getSetRules(), RuleEdit::kSet);
    case schema::AuthChange::UNSET_RULES:
      return edit_rules(change.getUnsetRules(), RuleEdit::kUnset);
    case schema::AuthChange::ADD_IDENTITY:
      return add_identity(change.getAddIdentity(), at);
    case schema::AuthChange::REMOVE_IDENTITY:
      return remove_identity(change.getRemoveIdentity());
    case schema::AuthChange::REVOKE_LOGINS:
      return revoke_logins(change.getRevokeLogins(), at, cut_off_ms);
    case schema::AuthChange::RESTORE_LOGINS:
      return restore_logins(to_view(change.getRestoreLogins()));
  }
  return unsupported("change of access control");
}

Status Accounts::add_first_admin(schema::AuthChange::Account::Reader account, Index at) {
  const std::string_view name = to_view(account.getUser());
  const std::string_view hash = to_view(account.getPassword());
  if (was_ever_enabled()) {
    return make_error(ErrorCode::kUserExists, "this cluster has had an administrator before");
  }
  Status status = validate_user_name(name);
  if (status.ok() && !users_.contains(name)) status = add_user(name, hash, at);
  if (status.ok()) status = grant_role(name, kAdminRole);
  // Anybody may have added that user while the cluster was open.
  if (status.ok()) status = set_password(name, hash, at);
  return status.ok() ? set_enabled(true) : status;
}

void Accounts::remember_disabling() {
  was_disabled_ = true;
  writer_.put(Table::kAuth, kDisabledKey, enabled_record());
}

void Accounts::replace_hash(std::string_view user, std::string_view password_hash) {
  UserRecord& record = users_.find(user)->second.record;
  record.password_hash = password_hash;
  save(record);
}

void Accounts::set_cut_off(std::string_view name, CutOff cut_off) {
  save_cut_off(writer_, name, cut_off);
  if (const auto user = users_.find(name); user != users_.end()) {
    user->second.record.cut_off = std::move(cut_off);
  }
}

Status Accounts::set_enabled(bool enabled) {
  const auto is_admin = [](const auto& user) { return has_admin(user.second.roles); };
  if (!enabled) {
    writer_.erase(Table::kAuth, kEnabledKey);
  } else if (std::ranges::any_of(users_, is_admin)) {
    writer_.put(Table::kAuth, kEnabledKey, enabled_record());
  } else {
    return make_error(ErrorCode::kInvalidArgument,
                      "access control needs an administrator: first grant the role {} to a user",
                      printable(kAdminRole));
  }
  enabled_ = enabled;
  return Status::success();
}

Status Accounts::check_admin_remains(AdminLoss loss) const {
  if (!enabled_) return Status::success();
  for (const auto& [name, user] : users_) {
    for (const RuleIndex* role : user.roles) {
      const bool lost = (loss.user == nullptr || loss.user == &user) &&
                        (loss.role == nullptr || loss.role == role);
      if (role->admin() && !lost) return Status::success();
    }
  }
  return make_error(ErrorCode::kInvalidArgument,
                    "no administrator would be left: first grant the role {} to another user, or "
                    "disable access control",
                    printable(kAdminRole));
}

Status Accounts::add_user(std::string_view name, std::string_view password_hash, Index at) {
  if (users_.contains(name)) {
    return make_error(ErrorCode::kUserExists, "the user {} already exists", printable(name));
  }
  if (users_.size() >= limits::kUsersMax) {
    return make_error(ErrorCode::kQuotaExceeded, "there may be at most {} users",
                      limits::kUsersMax);
  }
  UserRecord& user = users_[std::string(name)].record;
  user.name = name;
  user.added_at = at;
  user.cut_off = load_cut_off(writer_.tables(), name);
  return set_password(name, password_hash, at);
}

Status Accounts::set_password(std::string_view name, std::string_view password_hash, Index at) {
  const auto found = users_.find(name);
  if (found == users_.end()) return user_not_found(name);
  UserRecord& user = found->second.record;
  user.password_hash = password_hash;
  user.password_set_at = at;
  save(user);
  return Status::success();
}

Status Accounts::remove_user(std::string_view name, std::uint64_t cut_off_ms) {
  const auto user = users_.find(name);
  if (user == users_.end()) return user_not_found(name);
  if (Status status = check_admin_remains({.user = &user->second}); !status.ok()) return status;
  if (cut_off_ms != 0) set_cut_off(name, user->second.record.cut_off.next(cut_off_ms));
  writer_.erase(Table::kAuth, account_key(kUserPrefix, name));
  for (const auto& identity : user->second.record.identities) by_identity_.erase(identity.first);
  users_.erase(user);
  return Status::success();
}

Status Accounts::revoke_logins(schema::AuthChange::Revocation::Reader revocation, Index at,
                               std::uint64_t cut_off_ms) {
  const std::string_view name = to_view(revocation.getUser());
  const CutOff current = cut_off(name);
  CutOff next = current.next(cut_off_ms);
  next.kept = kept_by(revocation);
  for (unsigned i = 0; i < next.kept.size(); ++i) {
    if (!current.revokes(next.kept[i])) continue;
    return make_error(ErrorCode::kInvalidArgument,
                      "nothing was changed, because the certificate {} is already revoked, and so "
                      "cannot be kept: renew that file, and repeat this",
                      to_view(revocation.getKept()[i].getFingerprint()));
  }
  set_cut_off(name, std::move(next));
  if (revocation.getKeepPassword() || !users_.contains(name)) return Status::success();
  return set_password(name, "", at);
}

Status Accounts::restore_logins(std::string_view name) {
  if (!users_.contains(name) && cut_off(name).time_ms == 0) return user_not_found(name);
  set_cut_off(name, {});
  return Status::success();
}

Status Accounts::grant_role(std::string_view user_name, std::string_view role_name) {
  const auto user = users_.find(user_name);
  if (user == users_.end()) return user_not_found(user_name);
  const auto role = roles_.find(role_name);
  if (role == roles_.end()) return role_not_found(role_name);
  std::vector<std::string>& names = user->second.record.roles;
  const auto position = std::ranges::lower_bound(names, role->first);
  if (position != names.end() && *position == role->first) return Status::success();
  if (names.size() >= limits::kUserRolesMax) {
    return make_error(ErrorCode::kQuotaExceeded, "a user may have at most {} roles",
                      limits::kUserRolesMax);
  }
  names.insert(position, role->first);
  user->second.roles.push_back(&role->second.index);
  save(user->second.record);
  return Status::success();
}

Status Accounts::revoke_role(schema::AuthChange::Grant::Reader grant) {
  const auto user = users_.find(to_view(grant.getUser()));
  if (user == users_.end()) return user_not_found(to_view(grant.getUser()));
  const auto role = roles_.find(to_view(grant.getRole()));
  if (role == roles_.end()) return role_not_found(to_view(grant.getRole()));
  const Status status = check_admin_remains({.user = &user->second, .role = &role->second.index});
  if (status.ok()) drop_role(user->second, role->second);
  return status;
}

void Accounts::drop_role(User& user, const Role& role) {
  if (std::erase(user.roles, &role.index) == 0) return;
  std::erase(user.record.roles, role.record.name);
  save(user.record);
}

Status Accounts::add_identity(schema::AuthChange::Binding::Reader binding, Index at) {
  const auto found = users_.find(to_view(binding.getUser()));
  if (found == users_.end()) return user_not_found(to_view(binding.getUser()));
  UserRecord& user = found->second.record;
  const std::string_view identity = to_view(binding.getIdentity());
  if (const UserRecord* owner = user_with(identity)) {
    if (owner == &user) return Status::success();
    return make_error(ErrorCode::kInvalidArgument, "the identity {} belongs to the user {}",
                      identity, printable(owner->name));
  }
  if (user.identities.size() >= kUserIdentitiesMax || by_identity_.size() >= kIdentitiesMax) {
    return make_error(ErrorCode::kQuotaExceeded,
                      "a user may have at most {} identities, and all users {}", kUserIdentitiesMax,
                      kIdentitiesMax);
  }
  by_identity_[user.identities.emplace(identity, at).first->first] = &user;
  save(user);
  return Status::success();
}

Status Accounts::remove_identity(schema::AuthChange::Binding::Reader binding) {
  const auto found = users_.find(to_view(binding.getUser()));
  if (found == users_.end()) return user_not_found(to_view(binding.getUser()));
  UserRecord& user = found->second.record;
  const auto identity = user.identities.find(to_view(binding.getIdentity()));
  if (identity == user.identities.end()) return Status::success();
  by_identity_.erase(identity->first);
  user.identities.erase(identity);
  save(user);
  return Status::success();
}

Status Accounts::add_role(std::string_view name) {
  if (roles_.contains(name)) {
    return make_error(ErrorCode::kRoleExists, "the role {} already exists", printable(name));
  }
  if (roles_.size() >= limits::kRolesMax) {
    return make_error(ErrorCode::kQuotaExceeded, "there may be at most {} roles",
                      limits::kRolesMax);
  }
  RoleRecord& role = roles_[std::string(name)].record;
  role.name = name;
  save(role);
  return Status::success();
}

Status Accounts::remove_role(std::string_view name) {
  const auto role = roles_.find(name);
  if (role == roles_.end()) return role_not_found(name);
  if (Status status = check_admin_remains({.role = &role->second.index}); !status.ok()) {
    return status;
  }
  for (auto& [user_name, user] : users_) drop_role(user, role->second);
  writer_.erase(Table::kAuth, account_key(kRolePrefix, name));
  roles_.erase(role);
  return Status::success();
}

Status Accounts::edit_rules(schema::RoleInfo::Reader edits, RuleEdit edit) {
  const auto found = roles_.find(to_view(edits.getName()));
  if (found == roles_.end()) return role_not_found(to_view(edits.getName()));
  Role& role = found->second;
  // By interval, so that two spellings of a range are the same rule.
  const auto identity = [](const Rule& rule) {
    return std::pair(rule.right, to_interval(rule.range()));
  };
  std::map<std::pair<Right, std::optional<RuleInterval>>, Rule> rules;
  for (const Rule& rule : role.record.rules) rules[identity(rule)] = rule;
  for (const auto given : edits.getRules()) {
    const Rule rule = *to_rule(given);
    if (edit == RuleEdit::kSet) {
      rules[identity(rule)] = rule;
    } else {
      rules.erase(identity(rule));
    }
  }
  RoleRecord record{.name = role.record.name};
  for (auto& [key, rule] : rules) record.rules.push_back(std::move(rule));
  if (Status status = check_role_size(record); !status.ok()) return status;
  RuleIndex index(record.rules);
  if (!index.admin()) {
    if (Status status = check_admin_remains({.role = &role.index}); !status.ok()) return status;
  }
  save(record);
  role = {std::move(record), std::move(index)};
  return Status::success();
}

}  // namespace coord::service
