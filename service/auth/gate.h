// The gate that every call of every protocol passes: rate quota, authentication, and rules. The
// rules are in the replicated state; the gate adds when this member's copy may be trusted.
//
// Promise P9: nothing succeeds that began after a revocation was acknowledged.
//   - Writes carry their user and token, and State::apply decides on them in log order.
//   - The leader decides renewals, and then confirms its leadership in the same term.
//   - Linearizable reads, lock waits and administration are decided after a read barrier.
//   - Stale reads and watches use the local rules. A change is acknowledged only after the members
//     that respond have applied it. The others serve these for kRulesAgeMax after their last
//     barrier.
// A refusal also waits for a barrier, because the token or the right may be newer than this member.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/task.h"
#include "service/admission/client_quotas.h"
#include "service/auth/audit_log.h"
#include "service/replica/clock.h"
#include "service/replica/read_barrier.h"
#include "service/state/access/accesses.h"
#include "service/state/state.h"

namespace coord::service {

class Issuers;
struct Principal;
struct MeteredLink;

// How a login depends on its user's identities.
struct IdentityProof {
  Index added_at = {};  // see UserRecord::identities; zero: the login is of another kind
  // Of a signed token, as in JwtVerdict. A certificate's login ends with its connection.
  std::uint64_t signer = 0;
  std::uint64_t ends_ms = 0;
};

// The identity behind a call. A login creates a new one, so a call or a watch keeps the one it
// began with.
struct Caller {
  // A member calls on the peer port, for itself or with a request that it admitted and forwards.
  enum class Kind : std::uint8_t { kClient, kMember };
  Kind kind = Kind::kClient;
  std::string address = {};         // a client's HOST:PORT
  std::string author = {};          // names it in its changes, in logs and in every queue
  std::string account = {};         // the key of its rate and watch quotas
  std::string user = {};            // empty: not logged in
  std::string token_hash = {};      // empty: a certificate, or a login that made no token
  std::string password_hash = {};   // the one that a login without a token matched
  bool member_certificate = false;  // see ClientPeer
  bool is_exposed = false;          // likewise
  bool knows_password = false;      // a password or token login that is not limited
  bool by_default = false;          // `user` is ClientPeer::default_user
  // The same, as it is sent with a write. With `by_default`, its author is not its user.
  kj::Own<schema::Origin::Reader> origin = {};
  // For operators: a client's program, as it calls itself, and its connection.
  std::string program = {};
  std::uint32_t pid = 0;
  std::shared_ptr<MeteredLink> link = {};
  PoolHolderPtr holder = {};  // as in ClientPeer
  IdentityProof proof = {};
  std::string certificate = {};    // as in schema::Origin
  std::string why_anonymous = {};  // set if the client has a certificate with URI names
};
using CallerPtr = std::shared_ptr<const Caller>;

// A method's preconditions for the gate. The handler checks the keys, locks and leases.
struct CallRule {
  enum class Needs : std::uint8_t { kNothing, kLogin, kBackup, kAdmin };
  enum class Barrier : std::uint8_t {
    kNone,        // the handler runs one, or the call only reports this member's view
    kIfPossible,  // an operator needs the call when there is no quorum
    kAlways,
  };
  std::string_view method;
  Needs needs = Needs::kAdmin;
  Barrier barrier = Barrier::kNone;
  std::size_t operations = 1;  // towards the rate limit
  bool for_members = false;    // a member's certificate is enough
  bool is_health_check = false;
  bool delays_drain = true;  // a drain waits until the call has ended
};

struct NodeScope {
  bool descendants = false;  // also all nodes below it
  bool only_stat = false;    // which is also open to users who may read something below it
};

class Gate final {
 public:
  static constexpr seconds kRulesAgeMax{5};

  struct Dependencies {
    const State& state;
    const raft::Node& node;
    ReadBarrier& barrier;
    ClientQuotas& quotas;
    AuditLog& audit;
    const Issuers& issuers;
    Clock clock;
    // Returns true, and closes the connection now, if that only waits for its turn to be closed.
    std::function<bool(MeteredLink&)> close_if_ended;
  };
  explicit Gate(Dependencies dependencies);

  bool enabled() const;

  // Admits only health checks until this member's state has had access control on. Other calls
  // fail with kNoQuorum and this message, so that clients try again, or try another member.
  void close_until_secured(std::string why) { why_closed_ = std::move(why); }
  Status check_open() const;
  // Whether the caller is refused because access control is off: see ClientPeer::is_exposed.
  bool shuts_out(const Caller& caller) const { return caller.is_exposed && !enabled(); }

  // --- Where a call enters. These record their refusals. ---

  // Nullopt if the decision needs a barrier: continue with admit_after_barrier().
  std::optional<Status> admit(const Caller& caller, const CallRule& rule);
  rpc::Task<Status> admit_after_barrier(CallerPtr caller, CallRule rule, Instant deadline);

  // --- By this member's rules, as they are now ---
  // While access control is off, all succeed for a caller who is not shut out.

  Status authenticate(const Caller& caller) const;
  Status may_administer(const Caller& caller) const;
  Status may_back_up(const Caller& caller) const;
  // These assume that authenticate() has succeeded.
  Status has_read_right(const Caller& caller, const KeyRange& keys) const;
  // Also refuses a reserved range if hides_nodes(). A wider one must then skip the reserved keys.
  Status may_read(const Caller& caller, const KeyRange& keys) const;
  // Whether the range has keys of nodes, which the caller gets only by ZooKeeper's protocol,
  // because no other applies their ACLs. Only that protocol's clients need the right to write them.
  bool hides_nodes(const Caller& caller, const KeyRange& keys) const;
  Status may_read_node(const Caller& caller, std::string_view path, NodeScope scope = {}) const;
  Status may_lock(const Caller& caller, const KeyRange& names, bool elections) const;
  Status may_join(const Caller& caller, const KeyRange& groups) const;
  Status may_use(const Caller& caller, LeaseId lease) const;
  // Also fails if the lease holds a lock that its owner may no longer hold.
  Status may_renew(const Caller& caller, LeaseId lease) const;
  // Only administrators may set a password without knowing the current one. Otherwise a leaked
  // certificate or a lent token could be turned into access that outlasts it.
  Status may_change(const Caller& caller, schema::AuthChange::Reader change) const;
  // What State::apply would decide. Succeeds if this member may be missing an earlier change.
  // Also keeps a default user from writing as an administrator, even while access control is off,
  // and refuses a transaction that would read hidden nodes.
  Status may_write(schema::Origin::Reader origin, std::span<const Access> accesses) const;
  // Hold the result while this leader commits a change of users or roles.
  [[nodiscard]] std::shared_ptr<const void> track_change() const { return changes_; }
  // Whether answers must be filtered for the caller.
  bool restricts(const Caller& caller) const;
  // Changes whenever the answer of may_read() may.
  std::uint64_t rules_version() const;

  // Whether the login is still valid, even while access control is off.
  Status check_login(const Caller& caller) const;

  // --- The age of this member's rules ---

  // For a member whose state may end anywhere in the cluster's past, even before `auth enable`.
  void distrust_state() { distrusts_state_ = true; }
  // Whether such a member has yet to pass its first barrier. It serves no key and no backup.
  bool is_catching_up() const { return distrusts_state_ && !deps_.barrier.staleness(); }
  // Fails with kNoQuorum if the last barrier is older than kRulesAgeMax.
  Status check_rules_age() const;
  // Whether this member leads, and has applied all entries of earlier leaders.
  bool leads_and_is_current() const;
  // True if access control cannot have been enabled without this member's knowledge.
  bool is_certainly_off() const;
  // A read barrier that gives up after a second. One runs at a time and all callers share the next,
  // so a flood of bad credentials costs little and leaves room for reads.
  kj::Promise<Status> catch_up();
  // Starts a barrier before the rules are too old, so that no stale read waits for a distant
  // leader. Must be called periodically.
  void keep_rules_current();

  // --- Counting and auditing ---

  // Returns `status`. If that is kUnauthenticated or kPermissionDenied, records the refusal.
  Status record(const Caller& caller, std::string_view method, Status status);
  void record_refusal(const AuditRecord& record, const Error& error);
  void record_login(const AuditRecord& record, const Status& outcome);

  struct Stats {
    std::uint64_t logins = 0;
    std::uint64_t failed_logins = 0;
    std::uint64_t throttled_logins = 0;
    std::uint64_t unauthenticated = 0;
    std::uint64_t denied = 0;
  };
  const Stats& stats() const { return stats_; }

 private:
  bool needs_barrier(const CallRule& rule) const;
  bool applies_to(const Caller& caller) const;
  Status check(const Caller& caller, const Access& access) const;
  Status check_proof(const Caller& caller, std::uint64_t now_ms) const;
  Status decide(const Caller& caller, const CallRule& rule) const;
  rpc::Task<void> run_barriers();

  const Dependencies deps_;
  Stats stats_;
  const std::shared_ptr<const void> changes_ = std::make_shared<char>();  // see track_change()
  std::string why_closed_;                                          // empty: open from the start
  std::vector<kj::Own<kj::PromiseFulfiller<Status>>> catching_up_;  // wait for the next barrier
  bool running_barriers_ = false;
  bool distrusts_state_ = false;
  std::optional<rpc::Task<void>> barriers_;
};

// Writes an administrative call to the audit log when it ends. If the client abandons the call, its
// outcome is unknown.
class AuditedCall final {
 public:
  AuditedCall(AuditLog& audit, CallerPtr caller, std::string what);
  ~AuditedCall();
  AuditedCall(const AuditedCall&) = delete;
  AuditedCall& operator=(const AuditedCall&) = delete;

  void finish(const Status& outcome);

 private:
  AuditLog& audit_;
  CallerPtr caller_;  // null once it is written
  const std::string what_;
};

// Holds views of `origin`.
Principal principal_of(schema::Origin::Reader origin, std::uint64_t now_ms);

// The refusal that follows from Gate::hides_nodes().
Error nodes_are_hidden(std::string_view user);

inline bool is_refusal(const Error& error) {
  return error.code == ErrorCode::kUnauthenticated || error.code == ErrorCode::kPermissionDenied;
}

}  // namespace coord::service
