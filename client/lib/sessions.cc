#include "client/lib/sessions.h"

#include <algorithm>
#include <utility>

#include "client/lib/locks.h"
#include "client/lib/routing/convert.h"
#include "client/lib/routing/rivals.h"

namespace coord::internal {
namespace {

// Timeout of one attempt. A live leader responds or rejects sooner.
constexpr Duration kSessionAttemptTimeout = seconds(2);
constexpr Duration kRevokeTimeout = seconds(1);
// Length of one round of attempts to revoke a session in the background.
constexpr Duration kRevokeRound = seconds(5);
// Delay after a revocation that failed, which it may do immediately.
constexpr Duration kSessionRetryDelay = milliseconds(100);
// Length of one round of attempts to open the default session. Waiters have their own deadlines.
constexpr Duration kOpenDefaultTimeout = seconds(10);
// Limit on extra sessions, and so on concurrent requests for one lock from this client.
constexpr std::size_t kExtraSessionsMax = 4096;

// Interval of the expiry check. Timers do not count time in system suspend, so this also bounds how
// late a loss is reported after a resume.
constexpr Duration kExpireInterval = milliseconds(100);

// Above this size of stored responses, even an idle client acknowledges them, with a no-op write.
constexpr std::size_t kUnacknowledgedBytesMax = 64 * 1024;

Duration shortest_ttl(const std::vector<std::shared_ptr<LiveSession>>& sessions) {
  return sessions.empty() ? Duration(0) : std::ranges::min(sessions, {}, &LiveSession::ttl)->ttl;
}

// The holds that are not released. That includes the broken ones whose holders have yet to let go.
std::vector<std::shared_ptr<LiveLock>> holds_of(const LiveSession& session) {
  std::vector<std::shared_ptr<LiveLock>> holds;
  for (const auto& [token, weak] : session.locks) {
    if (auto hold = weak.lock();
        hold != nullptr && (!hold->gone.load() || hold->must_let_go.load()))
      holds.push_back(std::move(hold));
  }
  return holds;
}

bool any_in_use(const std::vector<std::shared_ptr<LiveLock>>& holds) {
  return std::ranges::any_of(holds, [](const auto& hold) { return hold->in_use.load(); });
}

struct Opened {
  LeaseId id;
  milliseconds ttl{0};
  Instant sent;
};

// Decodes the response to a single lease grant.
Result<Opened> opened(schema::Kv::WriteResults::Reader answer, Instant sent) {
  if (answer.hasFailure()) return to_error(answer.getFailure());
  const auto results = answer.getResults();
  if (results.size() != 1)
    return make_error(ErrorCode::kInternal, "one write, {} results", results.size());
  const auto result = results[0];
  if (result.isFailure()) return to_error(result.getFailure());
  if (!result.isLeaseGrant()) return make_error(ErrorCode::kInternal, "not a lease");
  const auto grant = result.getLeaseGrant();
  return Opened{LeaseId(grant.getId()), milliseconds(grant.getTtlMs()), sent};
}

}  // namespace

Status LiveSession::status(Instant now) const {
  if (alive(now)) return {};
  if (ended.load(std::memory_order_acquire) && refusal.has_value()) return *refusal;
  return make_error(ErrorCode::kSessionExpired, "the session has expired or was closed");
}

bool LiveSession::reserve(const LockNames& wanted) {
  if (std::ranges::any_of(wanted, [this](const auto& each) { return names.contains(each); })) {
    return false;
  }
  names.insert(wanted.begin(), wanted.end());
  return true;
}

void LiveSession::unreserve(const LockNames& reserved) {
  for (const auto& each : reserved) names.erase(each);
}

Sequence LiveSession::take_sequence() {
  answered_.push_back(false);
  return first_outstanding_ + (answered_.size() - 1);
}

void LiveSession::answered(Sequence sequence) {
  answered_[sequence - first_outstanding_] = true;
  while (!answered_.empty() && answered_.front()) {
    answered_.pop_front();
    ++first_outstanding_;
  }
}

Sessions::Sessions(Environment& environment, Directory& directory, Calls& calls, Options options,
                   std::function<void()> changed)
    : environment_(environment),
      directory_(directory),
      calls_(calls),
      options_(std::move(options)),
      changed_(std::move(changed)),
      tasks_(*this) {}

Sessions::~Sessions() {
  // Nothing renews the sessions from now on, so surviving handles must see them as lost.
  for (auto& session : std::exchange(open_, {})) {
    session->ended.store(true, std::memory_order_release);
    for (auto& [token, weak] : session->locks) {
      if (auto hold = weak.lock()) hold->lose();
    }
    session->stop.request_stop();
  }
}

// ------------------------------------------------------------------------------------------------
// The default session and extra sessions

std::shared_ptr<LiveSession> Sessions::default_session() {
  if (default_ != nullptr && !default_->alive(environment_.clock())) {
    // Clear default_ here: lose() ignores a session that had ended before it became the default.
    auto expired = std::exchange(default_, nullptr);
    lose(*expired, Loss::kByClock);
  }
  if (default_ == nullptr && !opening_) {
    opening_ = true;
    tasks_.add(open_default());
  }
  if (default_ != nullptr) default_->last_used = environment_.clock();
  return default_;
}

rpc::Task<void> Sessions::open_default() {
  auto session = co_await open(default_options(), environment_.clock() + kOpenDefaultTimeout);
  opening_ = false;
  if (session.ok()) {
    default_ = std::move(session).value();
  } else if (!is_transient(session.error().code) || calls_.refused()) {
    ++failures_;
    failure_ = session.error();
  }
  default_opened_.notify();
  changed_();
}

rpc::Task<Result<std::shared_ptr<LiveSession>>> Sessions::wait_for_default(Instant deadline) {
  const unsigned failures_before = failures_;
  while (true) {
    auto session = default_session();
    if (session != nullptr) co_return session;
    if (failures_ != failures_before) co_return failure_;
    const Duration left = std::max(Duration(0), deadline - environment_.clock());
    bool late = false;
    try {
      co_await environment_.timer.timeoutAfter(to_kj(left), default_opened_.wait());
    } catch (const kj::Exception&) {
      late = true;
    }
    if (late) {
      if (open_error_.has_value()) co_return *open_error_;
      const Error why = calls_.why_unconnected();
      if (why.message.empty())
        co_return make_error(ErrorCode::kUnreachable, "no session could be opened in time");
      co_return make_error(why.code, "no session could be opened in time: {}", why.message)
          .because(why.cause);
    }
  }
}

std::shared_ptr<LiveSession> Sessions::try_reserve(const LockNames& names) {
  auto session = default_session();
  if (session == nullptr || session->reserve(names)) return session;
  const Instant now = environment_.clock();
  for (auto& extra : extra_) {
    if (!extra->alive(now) || !extra->reserve(names)) continue;
    extra->last_used = now;
    return extra;
  }
  return nullptr;
}

rpc::Task<Result<std::shared_ptr<LiveSession>>> Sessions::reserve(LockNames names,
                                                                  Instant deadline) {
  auto own = co_await wait_for_default(deadline);
  if (!own.ok()) co_return own;
  if (auto session = try_reserve(names)) co_return session;
  if (extra_.size() >= kExtraSessionsMax) {
    co_return make_error(ErrorCode::kOverloaded,
                         "this client already holds or waits for the lock {} {} times",
                         names.begin()->second, kExtraSessionsMax);
  }
  auto session = co_await open(default_options(), deadline);
  if (!session.ok()) co_return session;
  session.value()->names = std::move(names);
  extra_.push_back(session.value());
  co_return session;
}

// ------------------------------------------------------------------------------------------------
// Opening and closing

rpc::Task<Result<std::shared_ptr<LiveSession>>> Sessions::open(SessionOptions options,
                                                               Instant deadline) {
  if (options.name.empty()) options.name = options_.name;
  std::optional<Opened> granted;
  const Send send = [&](Attempt attempt) {
    auto request = attempt.connection.kv().writeRequest();
    auto grant = request.initWrites(1)[0].initLeaseGrant();
    grant.setId(random_lease_id(environment_.random()).value());
    grant.setNonce(environment_.random());
    grant.setTtlMs(static_cast<std::uint64_t>(std::max<std::int64_t>(0, options.ttl.count())));
    grant.setSession(true);
    grant.setName(to_text(options.name));
    grant.setHost(to_text(environment_.host));
    grant.setPid(environment_.pid);
    const Instant sent = environment_.clock();
    return attempt.send_raw(kj::mv(request), [this, sent, &granted](auto answer) -> Status {
      auto result = opened(answer, sent);
      if (result.ok() && sent + HolderTimers(result->ttl).valid_for <= environment_.clock()) {
        tasks_.add(revoke_until_answered(result->id));
        result = make_error(ErrorCode::kDeadlineExceeded,
                            "the session was granted too late to be used: its TTL of {} ms counts "
                            "from when it was requested",
                            result->ttl.count());
      }
      open_error_ = result.ok() ? std::nullopt : std::optional<Error>(result.error());
      if (!result.ok()) return result.error();
      granted = *result;
      return {};
    });
  };
  auto result = co_await calls_.retry(
      {.deadline = deadline, .attempt_timeout = kSessionAttemptTimeout, .urgent = true}, send);
  if (!result.ok()) co_return result.error();
  auto session = std::make_shared<LiveSession>(granted->id, granted->ttl, options.name);
  begin(session, granted->sent);
  co_return session;
}

void Sessions::begin(std::shared_ptr<LiveSession> session, Instant sent) {
  const Instant until = sent + HolderTimers(session->ttl).valid_for;
  session->valid_until_ns.store(until.time_since_epoch().count(), std::memory_order_release);
  session->renewed.sent = sent;
  session->last_used = sent;
  open_.push_back(session);
  directory_.set_shortest_ttl(shortest_ttl(open_));
  tasks_.add(renew(session));
  if (!std::exchange(expiring_, true)) tasks_.add(expire());
}

rpc::Task<Status> Sessions::close(std::shared_ptr<LiveSession> session, Instant deadline) {
  const auto awaits_writes = [this](const auto& hold) {
    return hold->awaits_writes(environment_.clock());
  };
  while (std::ranges::any_of(holds_of(*session), awaits_writes))
    co_await environment_.timer.afterDelay(to_kj(kGuardedWritesPoll));
  lose_if_expired(*session);
  if (session->ended.load()) {
    co_return make_error(ErrorCode::kSessionExpired,
                         "the session has already expired or been closed");
  }
  // Invalidate it locally before any server can act on the revocation.
  end(*session);
  lost_.try_emplace(session->id);  // for close_all(), if the client is destroyed meanwhile
  std::vector<LeaseId> leases = {session->id};
  Status status = co_await revoke(std::move(leases), deadline);
  if (status.ok()) {
    lost_.erase(session->id);
  } else {
    tasks_.add(revoke_until_answered(session->id));
  }
  co_return status;
}

rpc::Task<void> Sessions::close_all(Instant deadline) {
  closed_ = true;
  for (auto& session : std::vector(open_)) lose_if_expired(*session);
  for (auto& session : std::vector(open_)) {
    lost_[session->id] = holds_of(*session);
    end(*session);
  }
  std::vector<LeaseId> leases;
  for (const auto& [id, holds] : std::exchange(lost_, {})) {
    if (!any_in_use(holds)) leases.push_back(id);
  }
  if (leases.empty()) co_return;
  (void)co_await revoke(std::move(leases), deadline);
}

rpc::Task<Status> Sessions::revoke(std::vector<LeaseId> leases, Instant deadline) {
  const Send send = [&leases](Attempt attempt) {
    auto request = attempt.connection.kv().writeRequest();
    auto writes = request.initWrites(static_cast<unsigned>(leases.size()));
    for (unsigned i = 0; i < writes.size(); ++i) writes[i].setLeaseRevoke(leases[i].value());
    return attempt.send_raw(kj::mv(request), [](auto answer) -> Status {
      if (answer.hasFailure()) return to_error(answer.getFailure());
      for (const auto result : answer.getResults()) {
        if (!result.isFailure()) continue;
        Error error = to_error(result.getFailure());
        // Already revoked by an earlier attempt, or expired: that is success.
        if (error.code != ErrorCode::kLeaseNotFound) return error;
      }
      return {};
    });
  };
  const Call call{.deadline = deadline, .attempt_timeout = kRevokeTimeout};
  auto result = co_await calls_.retry(call, send);
  // A password or a certificate may be in mid-rotation.
  while (!result.ok() && calls_.refused() && environment_.clock() + kSessionRetryDelay < deadline) {
    co_await environment_.timer.afterDelay(to_kj(kSessionRetryDelay));
    result = co_await calls_.retry(call, send);
  }
  if (result.ok()) co_return Status();
  Error error = result.error();
  error.outcome = Outcome::kUnknown;
  co_return error;
}

// ------------------------------------------------------------------------------------------------
// Upkeep and loss

// Runs after each renewal that has succeeded.
void Sessions::tidy(const std::shared_ptr<LiveSession>& session) {
  if (session->ended.load()) return;
  std::erase_if(session->locks, [](const auto& each) { return each.second.expired(); });
  const Instant now = environment_.clock();
  if (session->names.empty() && holds_of(*session).empty() &&
      now - session->last_used > Duration(session->ttl) && std::ranges::contains(extra_, session)) {
    tasks_.add(close(session, now + kRevokeTimeout).promise().ignoreResult());
  } else if (session->unacknowledged_bytes > kUnacknowledgedBytesMax &&
             !session->has_outstanding()) {
    tasks_.add(acknowledge(session));
  }
}

// Runs while there are sessions.
rpc::Task<void> Sessions::expire() {
  while (!open_.empty()) {
    Duration pause = kExpireInterval;
    for (const auto& session : std::vector(open_)) {
      const Duration left = session->valid_until() - environment_.clock();
      // Loops and waits last as long as their session, whose TTL may be minutes.
      if (left <= Duration(0) || directory_.is_replaced()) {
        lose(*session, Loss::kByClock);
      } else {
        pause = std::min(pause, left);
      }
    }
    co_await environment_.timer.afterDelay(to_kj(pause));
  }
  expiring_ = false;
}

void Sessions::lose_if_expired(LiveSession& session) {
  if (!session.alive(environment_.clock())) lose(session, Loss::kByClock);
}

void Sessions::lose(LiveSession& session, Loss loss) {
  if (session.ended.load()) return;
  const auto is_it = [&](const auto& other) { return other.get() == &session; };
  const auto place = std::find_if(open_.begin(), open_.end(), is_it);
  const auto lost = place == open_.end() ? nullptr : *place;
  std::vector<std::shared_ptr<LiveLock>> locks = holds_of(session);
  // If the session was killed, the next holders wait for these.
  if (loss == Loss::kByServer) {
    for (const auto& hold : locks) hold->must_let_go.store(true);
  }
  const bool has_claims = !locks.empty() || !session.names.empty();
  end(session);
  if (lost == nullptr || (loss == Loss::kByServer && !has_claims)) return;
  // A revocation would skip the delay, which is for exactly this case.
  const auto needs_delay = [](const auto& hold) {
    return hold->has_delay && !hold->must_let_go.load();
  };
  if (std::ranges::any_of(locks, needs_delay)) return;
  tasks_.add(revoke_when_unused(lost, loss, std::move(locks)));
}

// A revocation passes the session's locks on at once, so it waits until their holders have stopped
// and the session's validity is over. If a holder does not stop, the lease is left to expire. It
// also waits for outstanding writes, whose outcomes the servers remember only while the session
// exists. If the servers have ended the session, it only lets go of holds that were killed.
rpc::Task<void> Sessions::revoke_when_unused(std::shared_ptr<LiveSession> session, Loss loss,
                                             std::vector<std::shared_ptr<LiveLock>> locks) {
  const Instant until = environment_.clock() + Duration(session->ttl);
  const auto is_needed = [&](Instant now) {
    return now < session->valid_until() || (session->has_outstanding() && now < until);
  };
  lost_[session->id] = locks;
  while (any_in_use(locks) || (loss != Loss::kByServer && is_needed(environment_.clock()))) {
    co_await environment_.timer.afterDelay(to_kj(kExpireInterval));
  }
  co_await revoke_until_answered(session->id);
}

rpc::Task<void> Sessions::acknowledge(std::shared_ptr<LiveSession> session) {
  session->unacknowledged_bytes = 0;
  const Sequence sequence = session->take_sequence();
  const Send send = [session, sequence](Attempt attempt) {
    auto request = attempt.connection.kv().writeRequest();
    auto write = request.initWrites(1)[0];
    write.setSession(session->id.value());
    write.setSequence(sequence.value());
    write.setFirstOutstanding(session->first_outstanding().value());
    write.initTxn();
    return attempt.send_raw(kj::mv(request), [](auto answer) -> Status {
      if (answer.hasFailure()) return to_error(answer.getFailure());
      return {};
    });
  };
  (void)co_await calls_.retry({.deadline = environment_.clock() + Duration(session->ttl),
                               .attempt_timeout = kSessionAttemptTimeout},
                              send);
  session->answered(sequence);
}

// Revokes a lost session, so that waiters for its locks need not wait until it expires.
// An outage does not count against the TTL, so no time limit would be long enough.
rpc::Task<void> Sessions::revoke_until_answered(LeaseId id) {
  lost_.try_emplace(id);
  const std::vector<LeaseId> leases = {id};
  while (!closed_) {
    const Status status = co_await revoke(leases, environment_.clock() + kRevokeRound);
    if (status.ok() || !is_outage(status.error().code)) {
      lost_.erase(id);
      break;
    }
    co_await environment_.timer.afterDelay(to_kj(kSessionRetryDelay));
  }
}

void Sessions::end(LiveSession& session) {
  session.ended.store(true, std::memory_order_release);
  const auto is_it = [&](const auto& other) { return other.get() == &session; };
  std::shared_ptr<LiveSession> keep;
  if (default_.get() == &session) keep = std::exchange(default_, nullptr);
  std::erase_if(extra_, is_it);
  for (auto& other : open_) {
    if (is_it(other)) keep = other;
  }
  std::erase_if(open_, is_it);
  directory_.set_shortest_ttl(shortest_ttl(open_));
  for (auto& [token, weak] : std::exchange(session.locks, {})) {
    if (auto hold = weak.lock()) hold->lose();
  }
  session.stop.request_stop();
  changes_.notify();
}

void Sessions::taskFailed(kj::Exception&& exception) {
  // The client is closing: the Directory was closed while this task waited for a connection.
  (void)exception;
}

}  // namespace coord::internal
