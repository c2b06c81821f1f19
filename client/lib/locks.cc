#include "client/lib/locks.h"

#include <algorithm>
#include <utility>

#include "client/lib/convert.h"
#include "client/lib/typed_request.h"
#include "raft/base/printable.h"

namespace coord::internal {
namespace {

// Length of a waiter's long poll: short enough to notice a hung member.
constexpr milliseconds kPoll{2'000};
constexpr Duration kPollTimeout = milliseconds(2'500);
// Most locks are released within this time, so monitoring them earlier would waste a request.
constexpr Duration kMonitorDelay = milliseconds(100);
// A holder's long poll lasts a quarter of the TTL, within these bounds.
constexpr milliseconds kMonitorPollMin{250};
constexpr milliseconds kMonitorPollMax{30'000};
// Delay between attempts to release a lock or leave its queue, which may fail immediately.
constexpr Duration kReleaseRetryDelay = milliseconds(100);

struct PollResult {
  LockStatus status;
  Revision revision;  // applied by the responding member
};

kj::Promise<Result<PollResult>> poll_lock(Connection& connection, const LockName& lock,
                                          LeaseId lease, milliseconds wait, LockToken held = {}) {
  auto request = connection.lock().awaitRequest();
  encode(request.initLock(), lock);
  request.setLease(lease.value());
  request.setHeldToken(held.value());
  request.setDeadlineMs(static_cast<std::uint32_t>(std::max<std::int64_t>(1, wait.count())));
  return request.send().then([](auto&& answer) -> Result<PollResult> {
    if (answer.hasFailure()) return to_error(answer.getFailure());
    return PollResult{to_lock_status(answer.getResult(), answer.getBlockedBy()),
                      Revision(answer.getHeader().getRevision())};
  });
}

bool proves_lost(const PollResult& answer, LockToken token) {
  // A member that has not yet applied the grant (the token is its revision) proves nothing.
  if (answer.revision.value() < token.value()) return false;
  const auto* granted = std::get_if<Granted>(&answer.status);
  return granted == nullptr || granted->token != token;
}

Error expired(const LiveSession& session) {
  if (session.refusal.has_value()) return *session.refusal;
  return make_error(ErrorCode::kSessionExpired, "the session has expired or was closed");
}

LockNames names_of(const LockName& lock, const LockTerms& terms) {
  LockNames names;
  names.emplace(lock.election, lock.name);
  for (const std::string& name : terms.others) names.emplace(lock.election, name);
  return names;
}

}  // namespace

LiveLock::LiveLock(std::shared_ptr<LiveSession> in_session, LockName first, const LockTerms& terms,
                   LockToken granted)
    : session(std::move(in_session)),
      lock(std::move(first)),
      names(names_of(lock, terms)),
      has_delay(terms.delay.count() > 0),
      token(granted) {}

void Locks::Waiting::update(const Acquire& wanted, const Queued& place) noexcept {
  queued = true;
  if (!place.blockers.empty()) blockers = place.blockers;
  // An older member names nobody.
  if (blockers.empty()) blockers = printable(wanted.lock.name) + " is held by somebody else";
  if (wanted.on_wait) wanted.on_wait(blockers);
}

Locks::Locks(Environment& environment, Calls& calls, Sessions& sessions, Writes& writes)
    : environment_(environment),
      calls_(calls),
      sessions_(sessions),
      writes_(writes),
      tasks_(*this) {}

rpc::Task<Result<std::shared_ptr<LiveLock>>> Locks::acquire(Acquire wanted) {
  // The servers would read 0 as 1.
  if (wanted.terms.permits == 0 || wanted.terms.take == 0 || wanted.terms.delay.count() < 0) {
    co_return make_error(ErrorCode::kInvalidArgument,
                         "permits and take must be at least 1, and the delay must not be negative");
  }
  const LockNames names = names_of(wanted.lock, wanted.terms);
  std::shared_ptr<LiveSession> session = wanted.session;
  if (session == nullptr) {
    session = sessions_.try_reserve(names);
    if (session == nullptr) {
      auto found = co_await sessions_.reserve(names, environment_.clock() + wanted.timeout);
      if (!found.ok()) co_return found.error();
      session = std::move(found).value();
    }
  } else if (!session->alive(environment_.clock())) {
    co_return expired(*session);
  } else if (!session->reserve(names)) {
    co_return make_error(ErrorCode::kLockBusy, "this session already holds or is waiting for {}{}",
                         wanted.lock.name, names.size() > 1 ? ", or for another of the names" : "");
  }

  Waiting waiting;
  auto status = co_await enter(wanted, session, waiting);
  if (status.ok()) {
    if (const auto* granted = std::get_if<Granted>(&*status)) {
      auto hold = std::make_shared<LiveLock>(session, wanted.lock, wanted.terms, granted->token);
      if (!session->alive(environment_.clock())) co_return expired(*session);
      session->locks.emplace(hold->token, hold);
      new_locks_.push_back(hold);
      if (new_locks_.size() == 1) tasks_.add(monitor_new_locks());
      co_return hold;
    }
    session->unreserve(names);
    if (wanted.stop->requested()) {
      co_return make_error(ErrorCode::kCancelled, "the wait for {} was cancelled",
                           wanted.lock.name);
    }
    co_return make_error(ErrorCode::kLockBusy, "{}", waiting.blockers);
  }
  Error error = status.error();
  if (error.code == ErrorCode::kUnsupported && wanted.terms != LockTerms()) {
    error.message += "; upgrade all members to use permits, several names or a delay";
  }
  const bool never_queued =
      !waiting.queued && is_refusal(error.code) && error.outcome == Outcome::kNotApplied;
  if (is_definitive(error.code) || never_queued) {
    session->unreserve(names);
  } else if (session->alive(environment_.clock())) {
    tasks_.add(release_until_confirmed(wanted.lock, names, session));
  }
  // A holder detects a revoked session before the renewal does, and may re-acquire immediately.
  const bool revoked =
      error.code == ErrorCode::kSessionExpired && wanted.session == nullptr && !waiting.queued;
  if (!revoked || std::exchange(wanted.retried, true)) co_return error;
  auto again = acquire(std::move(wanted));
  co_return co_await std::move(again);
}

// Returns Granted, NotQueued, or an error after which the session may or may not be queued.
rpc::Task<Result<LockStatus>> Locks::enter(const Acquire& wanted,
                                           std::shared_ptr<LiveSession> session, Waiting& waiting) {
  const bool waits = !wanted.wait.has_value() || wanted.wait->count() > 0;
  const Instant until =
      wanted.wait.has_value() ? environment_.clock() + *wanted.wait : Instant::max();
  while (true) {
    AcquireWrite write{.lock = wanted.lock,
                       .lease = session->id,
                       .mode = wanted.mode,
                       .wait = waits,
                       .value = wanted.value,
                       .terms = wanted.terms};
    auto status = co_await writes_.write(std::move(write), session, wanted.timeout);
    if (!status.ok() || !std::holds_alternative<Queued>(*status)) co_return status;
    waiting.update(wanted, std::get<Queued>(*status));
    status = co_await await(wanted, session, until, waiting);
    if (!status.ok() && !is_definitive(status.error().code)) {
      // The poll failed, but the session is still in the queue.
      Error error = status.error();
      error.outcome = Outcome::kUnknown;
      co_return error;
    }
    if (!status.ok() || std::holds_alternative<Granted>(*status)) co_return status;
    if (std::holds_alternative<Queued>(*status)) co_return co_await leave(wanted.lock, session);
    // This member does not see us in the queue: it lags, or the lock was broken. Acquiring again is
    // correct in both cases, and harmless if we are still queued.
    if (!session->alive(environment_.clock())) co_return expired(*session);
  }
}

rpc::Task<Result<LockStatus>> Locks::await(const Acquire& wanted,
                                           std::shared_ptr<LiveSession> session, Instant until,
                                           Waiting& waiting) {
  while (true) {
    const Instant now = environment_.clock();
    if (!session->alive(now)) co_return expired(*session);
    if (now >= until || wanted.stop->requested()) co_return LockStatus(Queued());
    const milliseconds poll =
        until - now < kPoll ? std::chrono::ceil<milliseconds>(until - now) : kPoll;
    const auto attempt = [lock = wanted.lock, lease = session->id, poll](Connection& connection) {
      return poll_lock(connection, lock, lease, poll);
    };
    auto poll_once = calls_.retry<PollResult>(
        {.deadline = now + kPollTimeout * 2, .attempt_timeout = kPollTimeout}, attempt);
    auto cancelled_wait = wanted.stop->when_requested().then(
        [] { return Result<PollResult>(PollResult{.status = Queued(), .revision = {}}); });
    auto answer = co_await std::move(poll_once).promise().exclusiveJoin(kj::mv(cancelled_wait));
    if (!answer.ok()) {
      if (is_transient(answer.error().code)) continue;
      co_return answer.error();
    }
    if (!std::holds_alternative<Queued>(answer->status)) co_return answer->status;
    if (!wanted.stop->requested()) waiting.update(wanted, std::get<Queued>(answer->status));
  }
}

rpc::Task<Result<LockStatus>> Locks::leave(LockName lock, std::shared_ptr<LiveSession> session) {
  // If the lock was granted meanwhile, the result is Granted and we keep it.
  CancelWrite write{.lock = lock, .lease = session->id};
  co_return co_await writes_.write(std::move(write), session, milliseconds(0));
}

rpc::Task<void> Locks::release_until_confirmed(LockName lock, LockNames names,
                                               std::shared_ptr<LiveSession> session) {
  for (bool again = false; session->alive(environment_.clock()); again = true) {
    if (again) co_await environment_.timer.afterDelay(to_kj(kReleaseRetryDelay));
    ReleaseWrite write{.lock = lock, .lease = session->id, .token = {}};
    auto released = co_await writes_.write(std::move(write), session, milliseconds(0));
    if (!released.ok() && !is_definitive(released.error().code)) continue;
    auto left = co_await leave(lock, session);
    if (!left.ok() && !is_definitive(left.error().code)) continue;
    // Granted between the release and the cancel: release again.
    if (left.ok() && std::holds_alternative<Granted>(*left)) continue;
    break;
  }
  session->unreserve(names);
}

rpc::Task<Status> Locks::release(std::shared_ptr<LiveLock> hold, milliseconds timeout) {
  hold->in_use.store(false);
  if (hold->gone.exchange(true)) {
    if (hold->session->refusal.has_value()) co_return *hold->session->refusal;
    co_return make_error(ErrorCode::kLockNotHeld, "{} is no longer held", hold->lock.name);
  }
  auto session = hold->session;
  if (!session->alive(environment_.clock())) co_return expired(*session);
  ReleaseWrite write{.lock = hold->lock, .lease = session->id, .token = hold->token};
  Status status = co_await writes_.write(std::move(write), session, timeout);
  if (status.ok() || is_definitive(status.error().code)) {
    forget(*hold);
  } else if (session->alive(environment_.clock())) {
    tasks_.add(release_until_confirmed(hold->lock, hold->names, session));
  }
  co_return status;
}

rpc::Task<Status> Locks::proclaim(std::shared_ptr<LiveLock> hold, std::string value) {
  if (!hold->held(environment_.clock())) {
    co_return make_error(ErrorCode::kLockNotHeld, "{} is no longer held", hold->lock.name);
  }
  ProclaimWrite write{.election = hold->lock.name,
                      .lease = hold->session->id,
                      .token = hold->token,
                      .value = std::move(value)};
  Status status = co_await writes_.write(std::move(write), hold->session, milliseconds(0));
  if (!status.ok() && (status.error().code == ErrorCode::kStaleToken ||
                       status.error().code == ErrorCode::kLockNotHeld)) {
    lose_broken(*hold);
  }
  co_return status;
}

rpc::Task<void> Locks::monitor_new_locks() {
  co_await environment_.timer.afterDelay(to_kj(kMonitorDelay));
  for (const auto& weak : std::exchange(new_locks_, {})) {
    if (auto hold = weak.lock()) tasks_.add(monitor(std::move(hold)));
  }
}

rpc::Task<void> Locks::monitor(std::shared_ptr<LiveLock> hold) {
  const milliseconds poll = std::clamp(hold->session->ttl / 4, kMonitorPollMin, kMonitorPollMax);
  const Duration attempt_timeout = poll + kAttemptTimeout;
  const auto attempt = [hold, poll](Connection& connection) {
    return poll_lock(connection, hold->lock, hold->session->id, poll, hold->token);
  };
  while (!hold->gone.load()) {
    const Instant sent = environment_.clock();
    auto polling = calls_.retry<PollResult>(
        {.deadline = sent + attempt_timeout, .attempt_timeout = attempt_timeout}, attempt);
    const auto answer = co_await std::move(polling);
    if (hold->gone.load()) break;
    if (answer.ok() && proves_lost(*answer, hold->token)) {
      lose_broken(*hold);
      break;
    }
    // An older or overloaded member responds immediately; do not spin.
    const Duration rest = sent + poll - environment_.clock();
    if (rest > Duration(0)) co_await environment_.timer.afterDelay(to_kj(rest));
  }
}

void Locks::lose_broken(LiveLock& hold) {
  // The name may already be reserved for the session's next request.
  if (hold.gone.load()) return;
  hold.lose();
  forget(hold);
}

void Locks::forget(const LiveLock& hold) {
  hold.session->unreserve(hold.names);
  hold.session->locks.erase(hold.token);
}

void Locks::taskFailed(kj::Exception&& exception) {
  // The client is closing: the Directory was closed while this task waited for a connection.
  (void)exception;
}

}  // namespace coord::internal
