#include "service/state/access/access_control.h"

#include <algorithm>
#include <string>
#include <utility>

#include "raft/base/printable.h"
#include "service/state/command_reader.h"
#include "service/state/encoding.h"
#include "service/state/leases.h"
#include "service/state/limits.h"
#include "service/state/restored.h"

namespace coord::service {

namespace {

constexpr std::string_view kIdentityMark = "identity ";

// The caller's machine may have issued the certificates, by a clock that is ahead. Further ahead
// than the hour by which they are backdated, the members would not have accepted them.
std::uint64_t cut_off_time(std::uint64_t stamp_ms, schema::AuthChange::Reader change) {
  constexpr std::uint64_t kAheadMsMax = 3'600'000;
  return std::max(stamp_ms, std::min(change.getCutOff().getClockMs(), stamp_ms + kAheadMsMax));
}

Status check_no_gain_of(const Accounts::User& user, const Accounts::Role& lost) {
  std::vector<const RuleIndex*> rest = user.roles;
  if (std::erase(rest, &lost.index) == 0 || has_admin(user.roles)) return Status::success();
  for (const Rule& rule : lost.record.rules) {
    const auto keys = rule.deny ? to_interval(rule.range()) : std::nullopt;
    if (!keys || !allows_any(rest, rule.right, *keys)) continue;
    return make_error(ErrorCode::kInvalidArgument,
                      "user {} would gain a right: the role {} denies {} on {}, which another of "
                      "the user's roles allows",
                      printable(user.record.name), printable(lost.record.name),
                      to_string(rule.right), rule.begin.empty() ? "all" : printable(rule.begin))
        .because(ErrorCause::kWouldGainRight);
  }
  return Status::success();
}

// The inverse of identity_reference(). Zero for a token's hash, which has another length.
Index referenced_identity(std::string_view hash) {
  if (!hash.starts_with(kIdentityMark)) return {};
  Decoder in(hash.substr(kIdentityMark.size()));
  const Index added_at(in.u64());
  return in.complete() ? added_at : Index();
}

Error login_ended() {
  return make_error(ErrorCode::kUnauthenticated, "the login has expired or ended: log in again");
}

bool is_owner(const UserRecord& user, const LeaseRecord& lease) {
  return lease.owner == user.name && lease.owner_added_at == user.added_at;
}

Error not_owner(const UserRecord& user, LeaseId lease) {
  return make_error(ErrorCode::kPermissionDenied,
                    "lease {} does not belong to user {}: only its owner or an administrator may "
                    "use it",
                    lease, printable(user.name));
}

// `noun` is what the range consists of: key, lock, election or group.
std::string describe_range(const KeyRange& range, std::string_view noun) {
  switch (range.kind) {
    case KeyRange::Kind::kSingle:
      return fmt::format("the {} {}", noun, printable(range.begin));
    case KeyRange::Kind::kPrefix:
      if (range.begin.empty()) return fmt::format("all {}s", noun);
      return fmt::format("all {}s with the prefix {}", noun, printable(range.begin));
    case KeyRange::Kind::kHalfOpen:
      return fmt::format("all {}s from {} to {}", noun, printable(range.begin),
                         printable(range.end));
    case KeyRange::Kind::kToEnd:
      break;
  }
  if (range.begin.empty()) return fmt::format("all {}s", noun);
  return fmt::format("all {}s from {} on", noun, printable(range.begin));
}

// Names a rule that denies, because no further right would help against it.
Error lacks_right(const Accounts& accounts, const UserRecord& user, Right right,
                  const Access& access) {
  const char* noun = right != Right::kLock ? "key"
                     : access.elections    ? "election"
                     : access.groups       ? "group"
                                           : "lock";
  Error error =
      make_error(ErrorCode::kPermissionDenied, "user {} lacks the {} right on {}",
                 printable(user.name), to_string(right), describe_range(access.range, noun));
  error.cause = ErrorCause::kLacksRight;
  const auto wanted = to_interval(access.range);
  if (!wanted) return error;
  for (const std::string& name : user.roles) {
    const auto& role = accounts.roles().find(name)->second;
    const auto key = first_denied(role.index, right, *wanted);
    if (!key) continue;
    for (const Rule& rule : role.record.rules) {
      if (!rule.deny || rule.right != right || !rule.range().contains(*key)) continue;
      error.message += fmt::format(": the role {} denies it on {}", printable(name),
                                   describe_range(rule.range(), noun));
      error.cause = ErrorCause::kDeniedByRule;
      return error;
    }
  }
  return error;
}

// The approximate size in a response.
std::size_t listed_bytes(const UserRecord& user) {
  std::size_t bytes = 128 + user.name.size();
  for (const std::string& role : user.roles) bytes += 16 + role.size();
  for (const auto& identity : user.identities) bytes += 16 + identity.first.size();
  return bytes;
}

std::size_t listed_bytes(const RoleRecord& role) {
  std::size_t bytes = 128 + role.name.size();
  for (const Rule& rule : role.rules) bytes += 64 + rule.begin.size() + rule.end.size();
  return bytes;
}

template <class Record, class Map>
AccountPage<Record> account_page(const Map& accounts, std::string_view after) {
  AccountPage<Record> page;
  auto next = accounts.upper_bound(after);
  for (std::size_t bytes = 0; next != accounts.end() && bytes < limits::kAccountPageBytes; ++next) {
    page.items.push_back(next->second.record);
    bytes += listed_bytes(next->second.record);
  }
  page.more = next != accounts.end();
  return page;
}

}  // namespace

std::string identity_reference(Index added_at) {
  std::string number;
  Encoder(number).u64(added_at.value());
  return std::string(kIdentityMark) + number;
}

std::uint16_t level_needed(schema::AuthCommand::Reader command) {
  if (command.isAddToken() && command.getAddToken().getIdentityAddedAt() != 0)
    return kIdentitiesLevel;
  if (command.isFirstAdmin()) return kFirstAdminLevel;
  if (command.isAddToken() && command.getAddToken().getPasswordSetAt() != 0) return kRestoreLevel;
  if (!command.isChange()) return kAccessControlLevel;
  const auto change = command.getChange();
  if (change.isAddIdentity() || change.isRemoveIdentity()) return kIdentitiesLevel;
  if (change.isRevokeLogins() || change.isRestoreLogins()) return kCutOffLevel;
  if (!change.isSetRules() && !change.isUnsetRules()) return kAccessControlLevel;
  const auto role = change.isSetRules() ? change.getSetRules() : change.getUnsetRules();
  for (const auto rule : role.getRules()) {
    if (rule.getRight() == schema::Right::BACKUP) return kBackupLevel;
  }
  return kAccessControlLevel;
}

AccessControl::AccessControl(TableWriter& writer, const LeaseTable& leases, Index applied)
    : leases_(leases),
      accounts_(writer),
      tokens_(writer, accounts_),
      version_(applied),
      rules_version_(applied) {}

Result<const AccessControl::User*> AccessControl::identify(const Principal& who) const {
  if (who.user.empty()) {
    return make_error(ErrorCode::kUnauthenticated,
                      "not logged in: this request needs a password, a token or a client "
                      "certificate");
  }
  const User* user = accounts_.find_user(who.user);
  if (who.token_hash.empty()) {
    if (user == nullptr) {
      return make_error(ErrorCode::kUnauthenticated, "there is no user {}", printable(who.user));
    }
    const CutOff& cut_off = user->record.cut_off;
    if (who.certificate.empty() || !cut_off.revokes(who.certificate)) return user;
    return cut_off.refusal(who.user, who.certificate);
  }
  if (const Index added_at = referenced_identity(who.token_hash); !added_at.is_zero()) {
    if (user != nullptr && !user->record.identity_of(added_at).empty()) return user;
    return login_ended();
  }
  const TokenRecord* token = tokens_.find(who.token_hash);
  // No two users have a credential from the same entry, so this also compares the users.
  const bool valid = user != nullptr && token != nullptr && who.now_ms < token->expires_ms &&
                     user->record.has_credential(token->password_set_at);
  if (!valid) return login_ended();
  return user;
}

Status AccessControl::authenticate(const Principal& who) const {
  const auto user = identify(who);
  return user.ok() ? Status::success() : Status(user.error());
}

Status AccessControl::check(const Principal& who, std::span<const Access> accesses) const {
  if (!enabled()) return Status::success();
  const auto user = identify(who);
  if (!user.ok()) return user.error();
  if (has_admin((*user)->roles)) return Status::success();
  for (const Access& access : accesses) {
    if (Status status = check_access(**user, access); !status.ok()) return status;
  }
  return Status::success();
}

// For a user who is not an administrator.
Status AccessControl::check_access(const User& user, const Access& access) const {
  if (access.nodes) {
    const bool is_config =
        access.range.kind == KeyRange::Kind::kSingle && access.range.begin == kConfigPath;
    if (is_config && access.action == Access::Action::kReadKeys) return Status::success();
    const std::string key = node_key(access.range.begin);
    return check_access(
        user, {.action = access.action, .range = {.kind = access.range.kind, .begin = key}});
  }
  const auto require = [&](Right right) -> Status {
    if (allows(user.roles, right, access.range)) return Status::success();
    return lacks_right(accounts_, user.record, right, access);
  };
  switch (access.action) {
    case Access::Action::kReadKeys:
      // Not within a write, which members from before groups must decide in the same way.
      if (!access.in_write && allows_group_mirror(user.roles, access.range))
        return Status::success();
      return require(Right::kRead);
    case Access::Action::kWriteKeys:
      return require(Right::kWrite);
    case Access::Action::kReadLocks:
    case Access::Action::kUseLocks:
      return require(Right::kLock);
    case Access::Action::kReadLeases:
    case Access::Action::kUseLease: {
      const auto lease = leases_.find(access.lease);
      if (lease && !may_use(user, *lease)) return not_owner(user.record, access.lease);
      return Status::success();
    }
    case Access::Action::kInspect:
      return Status::success();
    case Access::Action::kBackUp:
      if (allows(user.roles, Right::kBackup, access.range)) return Status::success();
      return make_error(ErrorCode::kPermissionDenied, "user {} lacks the backup right",
                        printable(user.record.name))
          .because(ErrorCause::kLacksRight);
    case Access::Action::kAdminister:
      break;
  }
  return make_error(ErrorCode::kPermissionDenied, "user {} lacks the admin right",
                    printable(user.record.name))
      .because(ErrorCause::kLacksAdminRight);
}

// Skips to the end of each allowed interval, like check_claims().
bool AccessControl::may_use(const User& user, const LeaseRecord& lease) const {
  if (lease.owner != kAnyWriter) return is_owner(user.record, lease);
  for (std::string_view from;;) {
    const std::vector<std::string> next = leases_.keys(lease.id, 1, from);
    if (next.empty()) return true;
    const auto end = allowed_until(user.roles, Right::kWrite, next.front());
    if (!end || end->empty()) return end.has_value();
    from = *end;
  }
}

Status AccessControl::check_renewal(const Principal& who, LeaseId id) const {
  if (!enabled()) return Status::success();
  const auto user = identify(who);
  if (!user.ok()) return user.error();
  const auto lease = leases_.find(id);
  if (!lease) return lease_not_found(id);
  if (has_admin((*user)->roles)) return Status::success();
  if (!may_use(**user, *lease)) return not_owner((*user)->record, id);
  // Claims made since the last check passed the same rules when they were applied.
  if (leases_.claims_checked(id, rules_version_)) return Status::success();
  const Status status = check_claims(**user, id);
  if (status.ok()) leases_.set_claims_checked(id, rules_version_);
  return status;
}

// Skips to the end of each allowed interval, so the rules bound the work, however many locks the
// lease has.
Status AccessControl::check_claims(const User& owner, LeaseId lease) const {
  std::size_t unseen = leases_.claim_count(lease);
  for (const HoldingKind kind : {HoldingKind::kLock, HoldingKind::kElection, HoldingKind::kGroup}) {
    std::string_view from;
    while (unseen > 0) {
      const auto name = leases_.next_claim(lease, kind, from);
      if (!name) break;
      --unseen;
      const auto end = allowed_until(owner.roles, Right::kLock, *name);
      if (!end) {
        Error error = lacks_right(accounts_, owner.record, Right::kLock,
                                  {.range = {.begin = *name},
                                   .elections = kind == HoldingKind::kElection,
                                   .groups = kind == HoldingKind::kGroup});
        error.message += fmt::format("; lease {} holds or awaits it", lease);
        return error;
      }
      if (end->empty()) break;
      from = *end;
    }
  }
  return Status::success();
}

Status AccessControl::check_change(const Principal& who, schema::AuthChange::Reader change) const {
  const bool own = change.isSetPassword() && to_view(change.getSetPassword().getUser()) == who.user;
  return check(who, Access{.action = own ? Access::Action::kInspect : Access::Action::kAdminister});
}

Status AccessControl::check_no_gain(schema::AuthChange::Reader change) const {
  if (!change.isRevokeRole() && !change.isRemoveRole()) return Status::success();
  const auto role = accounts_.roles().find(
      to_view(change.isRevokeRole() ? change.getRevokeRole().getRole() : change.getRemoveRole()));
  if (role == accounts_.roles().end()) return Status::success();
  if (change.isRevokeRole()) {
    const User* user = accounts_.find_user(to_view(change.getRevokeRole().getUser()));
    return user == nullptr ? Status::success() : check_no_gain_of(*user, role->second);
  }
  if (std::ranges::none_of(role->second.record.rules, &Rule::deny)) return Status::success();
  for (const auto& [name, user] : accounts_.users()) {
    if (Status status = check_no_gain_of(user, role->second); !status.ok()) return status;
  }
  return Status::success();
}

// The caller is an administrator, so one always remains who can log in.
Status AccessControl::check_own_login_stays(const Principal& who,
                                            schema::AuthChange::Reader change) const {
  if (!change.isRevokeLogins()) return Status::success();
  const auto revocation = change.getRevokeLogins();
  const UserRecord* own = user(who.user);
  if (own == nullptr || to_view(revocation.getUser()) != who.user) return Status::success();
  const auto refuse = [](std::string_view credential) {
    return make_error(ErrorCode::kInvalidArgument,
                      "that would end the caller's own login: keep its {}, or log in otherwise",
                      credential);
  };
  if (!who.certificate.empty()) {
    if (std::ranges::contains(kept_by(revocation), who.certificate)) return Status::success();
    return refuse("certificate");
  }
  const TokenRecord* found = tokens_.find(who.token_hash);
  const bool by_identity = found != nullptr ? found->password_set_at != own->password_set_at
                                            : !referenced_identity(who.token_hash).is_zero();
  return by_identity || revocation.getKeepPassword() ? Status::success() : refuse("password");
}

bool AccessControl::is_admin(std::string_view name) const {
  const User* found = accounts_.find_user(name);
  return found != nullptr && has_admin(found->roles);
}

bool AccessControl::owns(std::string_view name, const LeaseRecord& lease) const {
  const UserRecord* found = user(name);
  return found != nullptr && is_owner(*found, lease);
}

bool AccessControl::takes_over(const Principal& who, const LeaseRecord& session) const {
  if (!authenticate(who).ok() || owns(who.user, session)) return false;
  if (session.owner != kAnyWriter) return session.name == kDefaultSessionName;
  // An imported session, which any user could end while it has no nodes.
  return check(who, Access{.action = Access::Action::kUseLease, .lease = session.id}).ok();
}

bool AccessControl::may_read_below(std::string_view name, std::string_view path) const {
  const User* found = accounts_.find_user(name);
  if (found == nullptr) return false;
  const std::string key = node_key(path);
  const RuleInterval node = *to_interval({.kind = KeyRange::Kind::kSingle, .begin = key});
  for (const RuleIndex* role : found->roles) {
    if (first_denied(*role, Right::kRead, node)) return false;
  }
  const std::string below = node_key(descendants_prefix(path));
  return allows_any(found->roles, Right::kRead,
                    *to_interval({.kind = KeyRange::Kind::kPrefix, .begin = below}));
}

bool AccessControl::writes_nodes(std::string_view name) const {
  const User* found = accounts_.find_user(name);
  return found != nullptr && !has_admin(found->roles) &&
         allows_any(found->roles, Right::kWrite,
                    *to_interval({.kind = KeyRange::Kind::kPrefix, .begin = node_key(kRootPath)}));
}

const UserRecord* AccessControl::user(std::string_view name) const {
  const User* found = accounts_.find_user(name);
  return found == nullptr ? nullptr : &found->record;
}

const UserRecord* AccessControl::user_added_at(Index at) const {
  for (const auto& [name, known] : accounts_.users()) {
    if (known.record.added_at == at) return &known.record;
  }
  return nullptr;
}

const RoleRecord* AccessControl::role(std::string_view name) const {
  const auto found = accounts_.roles().find(name);
  return found == accounts_.roles().end() ? nullptr : &found->second.record;
}

const TokenRecord* AccessControl::token(std::string_view hash) const {
  const TokenRecord* found = tokens_.find(hash);
  const UserRecord* owner = found == nullptr ? nullptr : user(found->user);
  return owner != nullptr && owner->has_credential(found->password_set_at) ? found : nullptr;
}

AccountPage<UserRecord> AccessControl::users(std::string_view after) const {
  return account_page<UserRecord>(accounts_.users(), after);
}

AccountPage<RoleRecord> AccessControl::roles(std::string_view after) const {
  return account_page<RoleRecord>(accounts_.roles(), after);
}

void AccessControl::purge_tokens(std::uint64_t now_ms, Index at) {
  const std::uint64_t erased = tokens_.erased();
  tokens_.purge(now_ms);
  if (tokens_.erased() != erased) version_ = at;
}

Status AccessControl::apply(const Principal& who, schema::AuthCommand::Reader command, Index at,
                            std::uint16_t level) {
  const std::uint64_t erased = tokens_.erased();
  const bool was_enabled = enabled();
  Status status = dispatch(who, command, at, level);
  if (was_enabled && !enabled() && level >= kFirstAdminLevel) accounts_.remember_disabling();
  if (tokens_.erased() != erased) version_ = at;
  return status;
}

Status AccessControl::dispatch(const Principal& who, schema::AuthCommand::Reader command, Index at,
                               std::uint16_t level) {
  switch (command.which()) {
    case schema::AuthCommand::CHANGE:
      return apply_change(who, command.getChange(), at, level);
    case schema::AuthCommand::FIRST_ADMIN:
      return add_first_admin(command.getFirstAdmin(), at);
    case schema::AuthCommand::ADD_TOKEN:
      return add_token(who, command.getAddToken());
    case schema::AuthCommand::RENEW_TOKEN: {
      if (Status status = authenticate(who); !status.ok()) return status;
      const TokenRecord* found = tokens_.find(who.token_hash);
      return start_token(who, command.getRenewToken(), found == nullptr ? TokenRecord() : *found);
    }
    case schema::AuthCommand::REMOVE_TOKEN: {
      // Succeeds if the token is gone, so that a logout can be retried.
      const TokenRecord* found = tokens_.find(who.token_hash);
      if (found != nullptr && found->user != who.user) return login_ended();
      tokens_.erase(who.token_hash);
      return Status::success();
    }
  }
  return unsupported("access control command");
}

Status AccessControl::apply_change(const Principal& who, schema::AuthChange::Reader change,
                                   Index at, std::uint16_t level) {
  const UserRecord* affected = nullptr;
  if (change.isRevokeLogins()) affected = user(to_view(change.getRevokeLogins().getUser()));
  if (change.isRemoveUser()) affected = user(to_view(change.getRemoveUser()));
  if (change.isRemoveIdentity()) affected = user(to_view(change.getRemoveIdentity().getUser()));
  if (change.isSetPassword()) {
    const auto account = change.getSetPassword();
    affected = user(to_view(account.getUser()));
    // A retry, since hashes are salted. The first attempt ended the token that it comes with.
    if (affected != nullptr && affected->name == who.user && !affected->password_hash.empty() &&
        affected->password_hash == to_view(account.getPassword()) && !authenticate(who).ok()) {
      return Status::success();
    }
  }
  if (Status status = check_change(who, change); !status.ok()) return status;
  if (Status status = check_own_login_stays(who, change); !status.ok()) return status;
  const UserRecord before = affected == nullptr ? UserRecord() : *affected;
  const std::uint64_t cut_off_ms = level >= kCutOffLevel ? cut_off_time(who.now_ms, change) : 0;
  if (Status status = accounts_.apply(change, at, cut_off_ms); !status.ok()) return status;
  const auto end_if_gone = [&, after = user(before.name)](Index credential) {
    if (after == nullptr || !after->has_credential(credential)) tokens_.end_all(credential);
  };
  end_if_gone(before.password_set_at);
  for (const auto& identity : before.identities) end_if_gone(identity.second);
  version_ = at;
  rules_version_ = at;
  return Status::success();
}

Status AccessControl::add_first_admin(schema::AuthChange::Account::Reader account, Index at) {
  const UserRecord* existing = user(to_view(account.getUser()));
  const Index old_password = existing == nullptr ? Index() : existing->password_set_at;
  if (Status status = accounts_.add_first_admin(account, at); !status.ok()) return status;
  tokens_.end_all(old_password);
  version_ = at;
  rules_version_ = at;
  return Status::success();
}

Status AccessControl::add_token(const Principal& who, schema::AuthCommand::NewToken::Reader token) {
  const UserRecord* owner = user(who.user);
  if (const Index added_at(token.getIdentityAddedAt()); !added_at.is_zero()) {
    if (owner == nullptr || owner->identity_of(added_at).empty() ||
        token.getEndsMs() <= who.now_ms) {
      return make_error(ErrorCode::kUnauthenticated,
                        "the signed token expired during the login, or its identity was removed");
    }
    return start_token(who, token.getTtlMs(),
                       {.user = owner->name,
                        .password_set_at = added_at,
                        .ends_ms = token.getEndsMs(),
                        .signer = token.getSigner()});
  }
  const auto has_hash = [&] { return owner->password_hash == to_view(token.getPasswordHash()); };
  const Index set_at(token.getPasswordSetAt());
  if (owner == nullptr || owner->password_hash.empty() ||
      !(set_at.is_zero() ? has_hash() : owner->password_set_at == set_at)) {
    return make_error(ErrorCode::kUnauthenticated,
                      "the user or the password was changed during the login");
  }
  Status started = start_token(who, token.getTtlMs(),
                               {.user = owner->name, .password_set_at = owner->password_set_at});
  if (started.ok() && !set_at.is_zero() && has_hash() && token.getNewPasswordHash().size() != 0) {
    accounts_.replace_hash(who.user, to_view(token.getNewPasswordHash()));
  }
  return started;
}

// Creates or renews the token of a user who exists.
Status AccessControl::start_token(const Principal& who, std::uint64_t ttl_ms, TokenRecord token) {
  // A retry finds its own token. An ended token, or another user's, must not become valid.
  const TokenRecord* existing = tokens_.find(who.token_hash);
  if (existing != nullptr && existing->password_set_at != token.password_set_at) {
    return login_ended();
  }
  if (who.token_hash.empty() || token.user.empty()) {
    return make_error(ErrorCode::kInvalidArgument, "this login has no token");
  }
  if (ttl_ms == 0) return make_error(ErrorCode::kZeroTtl, "a token needs a TTL greater than zero");
  token.expires_ms = who.now_ms + std::min(ttl_ms, UINT64_MAX - who.now_ms);
  if (token.ends_ms != 0) token.expires_ms = std::min(token.expires_ms, token.ends_ms);
  tokens_.put(who.token_hash, std::move(token));
  return Status::success();
}

}  // namespace coord::service
