// Access control: decides what a user may do, from the users, roles, tokens and lease owners in the
// state. The same functions decide where a request enters and again as its command is applied.
//
// State::access() returns it. Event loop thread only.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "schema/log.capnp.h"
#include "service/state/access/accesses.h"
#include "service/state/access/accounts.h"
#include "service/state/access/tokens.h"

namespace coord::service {

class LeaseTable;

// Who makes a request, and when. Holds views.
struct Principal {
  std::string_view user{};         // empty: not logged in
  std::string_view token_hash{};   // empty: the member that received the request verified the user
  std::uint64_t now_ms = 0;        // wall clock, since 1970, for the token's expiry
  std::string_view certificate{};  // as in schema::Origin; empty: another kind of login
};

// Stands for the token's hash in the commands of a login that has an identity but no token. So the
// identity's removal takes effect in log order too.
std::string identity_reference(Index added_at);

// Part of a list, in the order of names.
template <class Record>
struct AccountPage {
  std::vector<Record> items{};
  bool more = false;
};

// The feature level that the command needs. Throws kj::Exception if it is malformed.
std::uint16_t level_needed(schema::AuthCommand::Reader command);

// The LeaseRecord::owner of a lease that was imported from a system whose leases have none. It is
// open to each user who may write all of its keys.
inline constexpr std::string_view kAnyWriter = "*";

class AccessControl final {
 public:
  // `applied`: the last entry that the tables include.
  AccessControl(TableWriter& writer, const LeaseTable& leases, Index applied);

  bool enabled() const { return accounts_.enabled(); }
  // Forgets a time that ended below level 4, or before a restore.
  bool was_ever_enabled() const { return accounts_.was_ever_enabled(); }
  // Whether a salvage has turned access control off, and it has not been on since.
  bool has_lost_admin() const { return accounts_.has_lost_admin(); }
  // Increases whenever a decision may have changed other than by time or by the end of a lease: a
  // user, a role or enabled() has changed, a token was erased, or the state was reloaded. Members
  // may have different values.
  Index version() const { return version_; }
  // As version(), but ignores logouts and tokens that were evicted or purged.
  Index rules_version() const { return rules_version_; }

  // Succeeds if the user exists and the token, if there is one, is that user's and valid. A
  // certificate must not be revoked. Does not depend on enabled(). Errors: kUnauthenticated.
  Status authenticate(const Principal& who) const;

  // The checks below always succeed while access control is off. Errors: kUnauthenticated,
  // kPermissionDenied.

  // Only its owner and administrators may access a lease. One that does not exist is open to all,
  // so check a read of a lease against the same state that answers it.
  Status check(const Principal& who, std::span<const Access> accesses) const;
  Status check(const Principal& who, const Access& access) const {
    return check(who, {&access, 1});
  }
  // The only check of a renewal, because its command names no user. Also refuses an owner who no
  // longer has the right to a lock that the lease holds or awaits, so that the lock expires. Fails
  // with kLeaseNotFound for a lease that is not in this state, which may be lagging.
  Status check_renewal(const Principal& who, LeaseId lease) const;
  // Administrators may make any change, and users may set their own password.
  Status check_change(const Principal& who, schema::AuthChange::Reader change) const;
  // Fails with the cause kWouldGainRight if the change takes a role from a user whose other roles
  // allow something that only this role denies.
  Status check_no_gain(schema::AuthChange::Reader change) const;

  bool is_admin(std::string_view user) const;
  // False for a lease of an earlier user of the same name.
  bool owns(std::string_view user, const LeaseRecord& lease) const;
  // Whether attaching makes `who` the owner of this session, from kTreeUsersLevel on.
  bool takes_over(const Principal& who, const LeaseRecord& session) const;
  // Whether the user may read something below that node, and no rule denies the node itself.
  bool may_read_below(std::string_view user, std::string_view path) const;
  // Whether the user is no administrator, and may write at least one node.
  bool writes_nodes(std::string_view user) const;

  // Null if there is none. Valid until the next entry is applied.
  const UserRecord* user(std::string_view name) const;
  const UserRecord* user_added_at(Index at) const;  // visits all users
  const UserRecord* user_with(std::string_view identity) const {
    return accounts_.user_with(identity);
  }
  CutOff cut_off(std::string_view name) const { return accounts_.cut_off(name); }
  const RoleRecord* role(std::string_view name) const;
  // Null if there is none or it has ended. It may have expired. Valid as above.
  const TokenRecord* token(std::string_view hash) const;
  // The names after `after`, as many as fit in a response. The roles include kAdminRole.
  AccountPage<UserRecord> users(std::string_view after) const;
  AccountPage<RoleRecord> roles(std::string_view after) const;
  std::size_t user_count() const { return accounts_.users().size(); }
  std::size_t token_count() const { return tokens_.size(); }  // including those not yet purged

  // For State::apply(). `at` is the index of the current entry.

  // An error means that nothing changed. Errors: those of check_change() and Accounts::apply(),
  // kZeroTtl.
  Status apply(const Principal& who, schema::AuthCommand::Reader command, Index at,
               std::uint16_t level);
  void purge_tokens(std::uint64_t now_ms, Index at);

 private:
  using User = Accounts::User;

  Result<const User*> identify(const Principal& who) const;
  Status check_access(const User& user, const Access& access) const;
  bool may_use(const User& user, const LeaseRecord& lease) const;
  Status check_claims(const User& owner, LeaseId lease) const;

  Status check_own_login_stays(const Principal& who, schema::AuthChange::Reader change) const;

  Status dispatch(const Principal& who, schema::AuthCommand::Reader command, Index at,
                  std::uint16_t level);
  Status apply_change(const Principal& who, schema::AuthChange::Reader change, Index at,
                      std::uint16_t level);
  Status add_first_admin(schema::AuthChange::Account::Reader account, Index at);
  Status add_token(const Principal& who, schema::AuthCommand::NewToken::Reader token);
  Status start_token(const Principal& who, std::uint64_t ttl_ms, TokenRecord token);

  const LeaseTable& leases_;
  Accounts accounts_;
  TokenTable tokens_;
  Index version_;
  Index rules_version_;
};

}  // namespace coord::service
