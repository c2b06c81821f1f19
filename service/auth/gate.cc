#include "service/auth/gate.h"

#include <algorithm>
#include <utility>

#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/identity.h"
#include "schema/tree.h"
#include "service/auth/issuers.h"
#include "service/replica/applier.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

constexpr milliseconds kCatchUpTimeout{1000};
constexpr std::size_t kCatchingUpMax = 16 * 1024;
constexpr milliseconds kGateRetryAfter{200};

Principal principal_of(const Caller& caller, std::uint64_t now_ms) {
  return {.user = caller.user,
          .token_hash = caller.token_hash,
          .now_ms = now_ms,
          .certificate = caller.certificate};
}

std::string_view origin_field(kj::ArrayPtr<const kj::byte> bytes) {
  return {reinterpret_cast<const char*>(bytes.begin()), bytes.size()};
}

Error password_needed(const UserRecord& user) {
  return make_error(ErrorCode::kPermissionDenied, "user {} {}", printable(user.name),
                    user.password_hash.empty()
                        ? "has no password, and only an administrator can set one"
                        : "cannot change the password with a certificate or a lent token: log in "
                          "with the current password, or ask an administrator");
}

Error default_is_admin(std::string_view user) {
  return make_error(ErrorCode::kUnauthenticated,
                    "user {} is an administrator, and so cannot be zookeeper-default-user",
                    printable(user));
}

bool has_nodes(const KeyRange& keys) {
  return is_node_key(keys.begin) || keys.contains(node_key(kRootPath));
}

bool reads_nodes_as_keys(const Access& access) {
  return access.action == Access::Action::kReadKeys && !access.nodes && !access.skips_reserved &&
         has_nodes(access.range);
}

Error rights_may_change() {
  return make_overload(ErrorCause::kEarlierWrites, milliseconds(5),
                       "the rights of users may be changing");
}

Error with_retry_delay(Error error) {
  error.retry_after = kGateRetryAfter;
  return error;
}

}  // namespace

Principal principal_of(schema::Origin::Reader origin, std::uint64_t now_ms) {
  return {.user = origin_field(origin.getUser().asBytes()),
          .token_hash = origin_field(origin.getTokenHash()),
          .now_ms = now_ms,
          .certificate = origin_field(origin.getCertificate())};
}

Error nodes_are_hidden(std::string_view user) {
  return make_error(ErrorCode::kPermissionDenied,
                    "user {} may write under {}/, and so reads there only by ZooKeeper's protocol, "
                    "which applies the nodes' ACLs: name other keys, or use a role that only reads",
                    printable(user), kNodeKeyPrefix);
}

Gate::Gate(Dependencies dependencies) : deps_(std::move(dependencies)) {}

bool Gate::enabled() const {
  return deps_.state.access().enabled();
}

Status Gate::check_open() const {
  const AccessControl& access = deps_.state.access();
  if (why_closed_.empty() ? !access.has_lost_admin() : access.was_ever_enabled())
    return Status::success();
  constexpr std::string_view kAdminLost =
      "this member serves no clients, because a salvage has lost the last administrator: set "
      "first-admin, and restart the member";
  return with_retry_delay(
      make_error(ErrorCode::kNoQuorum, "{}", why_closed_.empty() ? kAdminLost : why_closed_));
}

// --- Where a call enters -------------------------------------------------------------------------

std::optional<Status> Gate::admit(const Caller& caller, const CallRule& rule) {
  if (caller.kind == Caller::Kind::kMember) return Status::success();
  if (Status open = check_open(); !open.ok() && !rule.is_health_check) return open;
  if (rule.operations > 0) {
    Status status = deps_.quotas.take_operations(caller.account, rule.operations, caller.address,
                                                 caller.program);
    if (!status.ok()) return status;
  }
  if (needs_barrier(rule) || !decide(caller, rule).ok()) return std::nullopt;
  return Status::success();
}

rpc::Task<Status> Gate::admit_after_barrier(CallerPtr caller, CallRule rule, Instant deadline) {
  const bool allowed = decide(*caller, rule).ok();
  if (allowed && !needs_barrier(rule)) co_return Status::success();
  const bool required = rule.barrier == CallRule::Barrier::kAlways;
  auto barrier =
      allowed && required ? kj::Promise<Status>(deps_.barrier.wait(deadline)) : catch_up();
  const Status current = co_await kj::mv(barrier);
  const Status decided = decide(*caller, rule);
  // On outdated rules, a user is sent to another member rather than refused.
  const bool undecided =
      decided.ok() ? required
                   : !caller->user.empty() && rule.barrier != CallRule::Barrier::kIfPossible;
  if (!current.ok() && (undecided || shuts_out(*caller))) co_return current;
  co_return record(*caller, rule.method, decided);
}

bool Gate::needs_barrier(const CallRule& rule) const {
  return rule.barrier != CallRule::Barrier::kNone && !is_certainly_off();
}

Status Gate::decide(const Caller& caller, const CallRule& rule) const {
  if (rule.for_members && caller.member_certificate) return Status::success();
  switch (rule.needs) {
    case CallRule::Needs::kNothing:
      return Status::success();
    case CallRule::Needs::kLogin:
      return authenticate(caller);
    case CallRule::Needs::kBackup:
      return may_back_up(caller);
    case CallRule::Needs::kAdmin:
      break;
  }
  return may_administer(caller);
}

// --- The rules -----------------------------------------------------------------------------------

bool Gate::applies_to(const Caller& caller) const {
  return caller.kind == Caller::Kind::kClient && enabled();
}

Status Gate::check_login(const Caller& caller) const {
  const AccessControl& access = deps_.state.access();
  if (caller.by_default && access.is_admin(caller.user)) return default_is_admin(caller.user);
  if (caller.user.empty() && !caller.why_anonymous.empty()) {
    return make_error(ErrorCode::kUnauthenticated, "not logged in: {}", caller.why_anonymous);
  }
  const std::uint64_t now_ms = deps_.clock.wall_ms();
  Status status = access.authenticate(principal_of(caller, now_ms));
  if (status.ok() && !caller.proof.added_at.is_zero()) return check_proof(caller, now_ms);
  if (!status.ok() || caller.password_hash.empty()) return status;
  if (access.user(caller.user)->password_hash == caller.password_hash) return status;
  return make_error(ErrorCode::kUnauthenticated, "the password has changed: log in again");
}

Status Gate::check_proof(const Caller& caller, std::uint64_t now_ms) const {
  const IdentityProof& proof = caller.proof;
  const auto ended = [](const char* why) {
    return make_error(ErrorCode::kUnauthenticated, "the login has ended, because {}", why);
  };
  // The state has checked that for a token.
  if (caller.token_hash.empty() &&
      !deps_.state.access().user(caller.user)->has_credential(proof.added_at)) {
    return ended("its identity was removed");
  }
  if (proof.signer == 0) return Status::success();
  if (now_ms >= proof.ends_ms) return ended("its signed token has expired");
  if (deps_.issuers.trusts(proof.signer)) return Status::success();
  return ended("this member lacks the key of its signed token");
}

Status Gate::authenticate(const Caller& caller) const {
  if (shuts_out(caller)) return make_error(ErrorCode::kPermissionDenied, "{}", kShutOutText);
  if (!applies_to(caller) && !caller.by_default) return Status::success();
  Status status = check_login(caller);
  if (status.ok() || caller.link == nullptr || !deps_.close_if_ended(*caller.link)) return status;
  // A client with a new file must dial again, and a refusal would end the watches of etcd's.
  return make_error(ErrorCode::kNoQuorum,
                    "this connection is closing, because its login has ended");
}

Status Gate::may_administer(const Caller& caller) const {
  if (Status status = authenticate(caller); !status.ok()) return status;
  return check(caller, {.action = Access::Action::kAdminister});
}

Status Gate::may_back_up(const Caller& caller) const {
  if (Status status = authenticate(caller); !status.ok()) return status;
  return check(caller, {.action = Access::Action::kBackUp});
}

// Omits the token, so that a batch of a thousand reads looks it up once, in authenticate().
Status Gate::check(const Caller& caller, const Access& access) const {
  if (!applies_to(caller)) return Status::success();
  return deps_.state.access().check({.user = caller.user}, access);
}

Status Gate::has_read_right(const Caller& caller, const KeyRange& keys) const {
  return check(caller, {.action = Access::Action::kReadKeys, .range = keys});
}

Status Gate::may_read(const Caller& caller, const KeyRange& keys) const {
  if (is_reserved(keys) && hides_nodes(caller, keys)) return nodes_are_hidden(caller.user);
  return has_read_right(caller, keys);
}

bool Gate::hides_nodes(const Caller& caller, const KeyRange& keys) const {
  return applies_to(caller) && has_nodes(keys) && deps_.state.access().writes_nodes(caller.user);
}

Status Gate::may_read_node(const Caller& caller, std::string_view path, NodeScope scope) const {
  Access access{.action = Access::Action::kReadKeys, .range = {.begin = path}, .nodes = true};
  Status status = check(caller, access);
  if (!status.ok() && scope.only_stat && deps_.state.access().may_read_below(caller.user, path)) {
    return Status::success();
  }
  if (!status.ok() || !scope.descendants) return status;
  const std::string prefix = descendants_prefix(path);
  access.range = {.kind = KeyRange::Kind::kPrefix, .begin = prefix};
  return check(caller, access);
}

Status Gate::may_lock(const Caller& caller, const KeyRange& names, bool elections) const {
  return check(caller,
               {.action = Access::Action::kReadLocks, .range = names, .elections = elections});
}

Status Gate::may_join(const Caller& caller, const KeyRange& groups) const {
  return check(caller, {.action = Access::Action::kReadLocks, .range = groups, .groups = true});
}

Status Gate::may_use(const Caller& caller, LeaseId lease) const {
  return check(caller, {.action = Access::Action::kUseLease, .lease = lease});
}

Status Gate::may_renew(const Caller& caller, LeaseId lease) const {
  if (!applies_to(caller)) return Status::success();
  return deps_.state.access().check_renewal({.user = caller.user}, lease);
}

Status Gate::may_change(const Caller& caller, schema::AuthChange::Reader change) const {
  Status status = deps_.state.access().check_change({.user = caller.user}, change);
  if (status.ok() && change.isDisable() && caller.is_exposed) {
    return make_error(ErrorCode::kPermissionDenied, "that would shut this client out, because {}",
                      kShutOutText);
  }
  if (!status.ok() || !restricts(caller) || caller.knows_password) return status;
  return password_needed(*deps_.state.access().user(caller.user));
}

Status Gate::may_write(schema::Origin::Reader origin, std::span<const Access> accesses) const {
  const std::string_view user = origin_field(origin.getUser().asBytes());
  const bool is_settled = changes_.use_count() == 1 && leads_and_is_current();
  if (origin.getTree() && !user.empty() && origin.getAuthor() != origin.getUser()) {
    if (deps_.state.access().is_admin(user)) return default_is_admin(user);
    // State::apply cannot tell a default user, and an entry ahead may make it an administrator.
    if (!is_settled && std::ranges::any_of(accesses, &Access::nodes)) return rights_may_change();
  }
  if (!enabled() && is_settled) return Status::success();
  // Nor does State::apply hide nodes, and an entry ahead may let the user read and write them.
  if (!user.empty() && std::ranges::any_of(accesses, reads_nodes_as_keys)) {
    if (enabled() && deps_.state.access().writes_nodes(user)) return nodes_are_hidden(user);
    if (!is_settled && !deps_.state.access().is_admin(user)) return rights_may_change();
  }
  if (!leads_and_is_current()) return Status::success();
  return deps_.state.access().check(principal_of(origin, deps_.clock.wall_ms()), accesses);
}

bool Gate::restricts(const Caller& caller) const {
  return applies_to(caller) && !deps_.state.access().is_admin(caller.user);
}

std::uint64_t Gate::rules_version() const {
  return deps_.state.access().rules_version().value();
}

// --- The age of this member's rules --------------------------------------------------------------

bool Gate::leads_and_is_current() const {
  return service::leads_and_is_current(deps_.node, deps_.state);
}

Status Gate::check_rules_age() const {
  const auto age = deps_.barrier.staleness();
  if (age && *age < kRulesAgeMax) return Status::success();
  return with_retry_delay(make_error(
      ErrorCode::kNoQuorum,
      "this member has not caught up with a leader within {}, so its access rules may be "
      "outdated",
      format_duration(kRulesAgeMax)));
}

// Access control is enabled only after every member has applied its first user. That excludes a
// member that has since joined, or restarted from an older checkpoint, until it has caught up once.
bool Gate::is_certainly_off() const {
  return deps_.state.access().user_count() == 0 &&
         (deps_.barrier.staleness().has_value() || leads_and_is_current());
}

kj::Promise<Status> Gate::catch_up() {
  if (catching_up_.size() >= kCatchingUpMax) {
    return Status(make_overload(ErrorCause::kLogins, kGateRetryAfter,
                                "{} calls are waiting to be authorized", catching_up_.size()));
  }
  auto waiter = kj::newPromiseAndFulfiller<Status>();
  catching_up_.push_back(kj::mv(waiter.fulfiller));
  if (!std::exchange(running_barriers_, true)) barriers_.emplace(run_barriers());
  return kj::mv(waiter.promise);
}

void Gate::keep_rules_current() {
  if (!enabled() && !is_catching_up()) return;
  if (running_barriers_ || deps_.node.leader().is_zero()) return;
  const auto age = deps_.barrier.staleness();
  if (!age || 2 * *age >= kRulesAgeMax) (void)catch_up();
}

rpc::Task<void> Gate::run_barriers() {
  while (!catching_up_.empty()) {
    auto waiters = std::exchange(catching_up_, {});
    const Status status = co_await deps_.barrier.wait(deps_.clock.now() + kCatchUpTimeout);
    // Queued callers fail too, so that none waits for two timeouts.
    if (!status.ok()) {
      for (auto& waiter : std::exchange(catching_up_, {})) waiters.push_back(kj::mv(waiter));
    }
    for (auto& waiter : waiters) waiter->fulfill(Status(status));
  }
  running_barriers_ = false;
}

// --- Counting and auditing -----------------------------------------------------------------------

Status Gate::record(const Caller& caller, std::string_view method, Status status) {
  if (!status.ok() && is_refusal(status.error())) {
    record_refusal({AuditRecord::Event::kRefusal, caller.user, caller.address, method},
                   status.error());
  }
  return status;
}

void Gate::record_refusal(const AuditRecord& record, const Error& error) {
  ++(error.code == ErrorCode::kUnauthenticated ? stats_.unauthenticated : stats_.denied);
  deps_.audit.add(record, error);
}

void Gate::record_login(const AuditRecord& record, const Status& outcome) {
  if (outcome.ok()) {
    ++stats_.logins;
  } else {
    ++(outcome.error().code == ErrorCode::kOverloaded ? stats_.throttled_logins
                                                      : stats_.failed_logins);
  }
  deps_.audit.add(record, outcome);
}

AuditedCall::AuditedCall(AuditLog& audit, CallerPtr caller, std::string what)
    : audit_(audit), caller_(std::move(caller)), what_(std::move(what)) {}

AuditedCall::~AuditedCall() {
  if (caller_ == nullptr) return;
  Error error = make_error(ErrorCode::kCancelled, "the call ended without a response");
  error.outcome = Outcome::kUnknown;
  finish(error);
}

void AuditedCall::finish(const Status& outcome) {
  const CallerPtr caller = std::exchange(caller_, nullptr);
  audit_.add({AuditRecord::Event::kAdministration, caller->user, caller->address, what_}, outcome);
}

}  // namespace coord::service
