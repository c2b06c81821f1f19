// The client's sessions: opening, expiry, and renewal (renewals.cc). I/O thread, unless noted.
//
// A session is opened by granting a lease with a random id, and each id is sent only once. If the
// response is lost, the retry uses a new id and the first lease expires unused. A retry with the
// same id could arrive after that session had expired and recreate it without its deduplication
// state, so that a delayed write would apply twice.
//
// A session is valid for five sixths of its TTL after the last renewal that counts was *sent*,
// which allows for different clock rates. After that it is lost, whatever a server responds later.
#pragma once

#include <kj/async.h>

#include <atomic>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <utility>
#include <vector>

#include "client/lib/routing/calls.h"
#include "client/lib/routing/environment.h"
#include "coord/session.h"
#include "coord/values.h"
#include "schema/rpc/sync.h"

namespace coord::internal {

class LiveLock;

// The names of one request, which is not empty. The flag is set for an election.
using LockNames = std::set<std::pair<bool, std::string>>;

// What a session's successful renewals have shown.
struct Renewed {
  Instant sent{};    // the newest of them, or else the grant
  Revision lost_at;  // as in schema::RenewResult; zero if no break is known
};

// A session's I/O-thread state.
class LiveSession final {
 public:
  LiveSession(LeaseId id, milliseconds ttl, std::string name)
      : id(id), ttl(ttl), name(std::move(name)) {}

  const LeaseId id;
  const milliseconds ttl;
  const std::string name;

  // Any thread.
  bool alive(Instant now) const {
    return !ended.load(std::memory_order_acquire) &&
           now.time_since_epoch().count() < valid_until_ns.load(std::memory_order_acquire);
  }
  std::atomic<bool> ended{false};
  std::atomic<std::int64_t> valid_until_ns{0};
  std::stop_source stop;
  // Any thread. Ok while alive(); afterwards the cause.
  Status status(Instant now) const;
  // The error with which a member refused the last renewal. Written only before `ended` is set.
  std::optional<Error> refusal;

  Instant valid_until() const {
    return Instant(Duration(valid_until_ns.load(std::memory_order_acquire)));
  }
  // Alive, and no renewal is overdue. At the end of an outage, a grant can arrive before the
  // renewal. Work that started then might have to stop at once.
  bool is_fresh(Instant now) const { return alive(now) && valid_until() - now >= ttl / 3; }

  // Sequence numbers start at 1. All below first_outstanding() have been answered.
  Sequence take_sequence();
  void answered(Sequence sequence);
  Sequence first_outstanding() const { return first_outstanding_; }
  bool has_outstanding() const { return !answered_.empty(); }
  // Size of the responses that the servers must store until the next request acknowledges them.
  std::size_t unacknowledged_bytes = 0;

  // Locks and elections that this session holds or waits for, each at most once.
  LockNames names;
  // Adds all of `wanted` to `names`, or returns false if one of them is there.
  bool reserve(const LockNames& wanted);
  void unreserve(const LockNames& reserved);
  // Unreleased locks, also broken ones, to notify when the session is lost or closed.
  std::map<LockToken, std::weak_ptr<LiveLock>> locks;
  Instant last_used{};
  Renewed renewed;
  bool confirms_locks = false;  // Sessions::confirm_locks() is running

 private:
  Sequence first_outstanding_{1};
  std::deque<bool> answered_;  // indexed from first_outstanding_
};

class Sessions final : private kj::TaskSet::ErrorHandler {
 public:
  struct Options {
    milliseconds ttl;
    std::string name;
  };
  // `changed` is called when writes that wait for the default session can proceed or fail.
  Sessions(Environment& environment, Directory& directory, Calls& calls, Options options,
           std::function<void()> changed);
  ~Sessions();

  // The default session. Null while it is being opened; `changed` is then called later.
  std::shared_ptr<LiveSession> default_session();
  // The number of non-transient failures to open the default session, and the last error. A waiter
  // fails with that error if the count rises during its wait.
  unsigned failures() const { return failures_; }
  const Error& failure() const { return failure_; }
  rpc::Task<Result<std::shared_ptr<LiveSession>>> wait_for_default(Instant deadline);
  // Reserves `names` in a session that holds and awaits none of them: the default or an extra one.
  rpc::Task<Result<std::shared_ptr<LiveSession>>> reserve(LockNames names, Instant deadline);
  // The same, but returns null instead of opening a session.
  std::shared_ptr<LiveSession> try_reserve(const LockNames& names);

  rpc::Task<Result<std::shared_ptr<LiveSession>>> open(SessionOptions options, Instant deadline);
  rpc::Task<Status> close(std::shared_ptr<LiveSession> session, Instant deadline);
  // Marks a session as lost, because the local clock or a server says it has expired, or because
  // its renewal was refused.
  enum class Loss : std::uint8_t { kByClock, kByServer, kByRefusal };
  void lose(LiveSession& session, Loss loss);
  // The error from the last attempt to open a session, if it failed.
  const std::optional<Error>& open_error() const { return open_error_; }
  // Revokes all open and lost sessions. Called when the client closes. A session with a hold that
  // is still in use is left to expire, because that hold's work may still run.
  rpc::Task<void> close_all(Instant deadline);
  bool closed() const { return closed_; }

  // Returns when a renewal has reported a break that the worker must confirm().
  rpc::Task<void> until_doubted(const LiveLock& worker);
  // Sends `read` until it succeeds or the session ends. It must set LiveLock::confirmed.
  rpc::Task<void> confirm(std::shared_ptr<LiveSession> session, Send read);

  // The connection on which the leader itself acknowledged the last renewal. Null if that was
  // forwarded, unless the client stays, or if a renewal has failed there since. A call that waits
  // there needs no short timeout.
  std::shared_ptr<Connection> proven() const { return proven_.lock(); }
  // Returns when `connection` is no longer the proven one, or the session has ended.
  rpc::Task<void> while_proven(const Connection& connection, const LiveSession& session);

 private:
  SessionOptions default_options() const { return {.ttl = options_.ttl, .name = options_.name}; }
  rpc::Task<void> open_default();
  rpc::Task<void> renew(std::shared_ptr<LiveSession> session);
  void on_refused(LiveSession& session, const Error& error);
  void count_renewals(const std::shared_ptr<LiveSession>& session);
  rpc::Task<void> confirm_locks(std::shared_ptr<LiveSession> session);
  void tidy(const std::shared_ptr<LiveSession>& session);
  rpc::Task<void> expire();
  rpc::Task<Status> revoke(std::vector<LeaseId> leases, Instant deadline);
  void begin(std::shared_ptr<LiveSession> session, Instant sent);
  rpc::Task<void> revoke_until_answered(LeaseId id);
  rpc::Task<void> revoke_when_unused(std::shared_ptr<LiveSession> session, Loss loss,
                                     std::vector<std::shared_ptr<LiveLock>> locks);
  rpc::Task<void> acknowledge(std::shared_ptr<LiveSession> session);
  void set_proven(const std::shared_ptr<Connection>& connection);
  void lose_if_expired(LiveSession& session);
  void end(LiveSession& session);
  void taskFailed(kj::Exception&& exception) override;

  Environment& environment_;
  Directory& directory_;
  Calls& calls_;
  Options options_;
  std::function<void()> changed_;
  std::shared_ptr<LiveSession> default_;
  bool opening_ = false;
  bool closed_ = false;
  bool expiring_ = false;
  unsigned failures_ = 0;
  Error failure_;
  std::optional<Error> open_error_;
  rpc::Broadcast default_opened_;  // or the attempt has failed
  std::vector<std::shared_ptr<LiveSession>> open_;
  // Extra sessions for concurrent requests for one lock, which a session cannot hold twice.
  std::vector<std::shared_ptr<LiveSession>> extra_;
  // Sessions whose revocation is delayed or unconfirmed, with the holds that delay it.
  std::map<LeaseId, std::vector<std::shared_ptr<LiveLock>>> lost_;
  std::weak_ptr<Connection> proven_;
  rpc::Broadcast changes_;  // of proven_, a worker is doubted, or a session ends
  kj::TaskSet tasks_;
};

struct RenewalResult {
  milliseconds ttl;
  MemberId leader;
  Revision lost_at;  // as in Renewed
};
// One attempt to renew a lease.
kj::Promise<Status> send_renewal(Attempt attempt, LeaseId id,
                                 std::function<void(const RenewalResult&)> take);

}  // namespace coord::internal
