#include "client/lib/locks.h"

#include <algorithm>
#include <utility>

#include "client/lib/long_poll.h"
#include "client/lib/routing/convert.h"
#include "client/lib/typed_request.h"
#include "raft/base/printable.h"

namespace coord::internal {
namespace {

// Length of a waiter's poll: short enough to notice a hung member.
constexpr milliseconds kPoll{2'000};
constexpr Duration kPollTimeout = milliseconds(2'500);
// Most locks are released within this time, so monitoring them earlier would waste a request.
constexpr Duration kMonitorDelay = milliseconds(100);
// A holder's poll lasts a quarter of the TTL, within these bounds.
constexpr milliseconds kMonitorPollMin{250};
constexpr milliseconds kMonitorPollMax{30'000};
// Delay between attempts to enter a queue, leave it or release a lock, which may fail immediately.
constexpr Duration kLockRetryDelay = milliseconds(100);
// How long a call whose wait is over waits for a member to confirm that it has left the queue.
constexpr Duration kLeaveWait = milliseconds(500);
// Even the shortest wait allows this much for the first response.
constexpr Duration kFirstResponseWait = seconds(2);

Error expired(const LiveSession& session) {
  if (session.refusal.has_value()) return *session.refusal;
  return make_error(ErrorCode::kSessionExpired, "the session has expired or was closed");
}

struct PollResult {
  LockStatus status;
  Revision revision;  // applied by the responding member
};

kj::Promise<Status> poll_lock(Connection& connection, PollResult& result, const LockName& lock,
                              LeaseId lease, milliseconds wait, LockToken held = {}) {
  auto request = connection.lock().awaitRequest();
  encode(request.initLock(), lock);
  request.setLease(lease.value());
  request.setHeldToken(held.value());
  request.setDeadlineMs(static_cast<std::uint32_t>(std::max<std::int64_t>(1, wait.count())));
  return request.send().then([&result](auto&& answer) -> Status {
    if (answer.hasFailure()) return to_error(answer.getFailure());
    result = {to_lock_status(answer.getResult(), answer.getBlockedBy()),
              Revision(answer.getHeader().getRevision())};
    return {};
  });
}

bool proves_lost(const PollResult& answer, LockToken token) {
  // A member that has not yet applied the grant (the token is its revision) proves nothing.
  if (answer.revision.value() < token.value()) return false;
  const auto* granted = std::get_if<Granted>(&answer.status);
  return granted == nullptr || granted->token != token;
}

LockNames names_of(const LockName& lock, const LockTerms& terms) {
  LockNames names;
  names.emplace(lock.election, lock.name);
  for (const std::string& name : terms.others) names.emplace(lock.election, name);
  return names;
}

// Removes the lock from its session, which can then acquire it again.
void forget(const LiveLock& hold) {
  hold.session->unreserve(hold.names);
  hold.session->locks.erase(hold.token);
}

// Reports that the lock was broken, unless it has been released or lost meanwhile. It stays in the
// session, whose end would pass it on under running work.
void lose_broken(LiveLock& hold) {
  // The name may already be reserved for the session's next request.
  if (hold.gone.load()) return;
  hold.must_let_go.store(true);
  hold.lose();
  hold.session->unreserve(hold.names);
}

// Returns true once for a broken hold, whose holder must then send the release.
bool take_broken(LiveLock& hold) {
  if (!hold.must_let_go.exchange(false)) return false;
  hold.session->locks.erase(hold.token);
  return true;
}

// Lock.await returns at once for a holder. Unlike other reads it is exempt from the rate limit.
rpc::Task<Status> read_lock(Attempt attempt, std::shared_ptr<LiveLock> hold) {
  const Renewed before = hold->session->renewed;
  PollResult answer;
  const Status status = co_await poll_lock(attempt.connection, answer, hold->lock,
                                           hold->session->id, milliseconds(attempt.deadline_ms));
  if (!status.ok()) co_return status;
  if (proves_lost(answer, hold->token)) {
    lose_broken(*hold);
  } else if (before.lost_at > hold->confirmed.lost_at) {
    hold->confirmed = before;
  }
  co_return status;
}

rpc::Task<Status> all_succeed(std::vector<rpc::Task<Status>> tasks) {
  Status all;
  for (rpc::Task<Status>& task : tasks) {
    const Status status = co_await std::move(task);
    if (!status.ok()) all = status;
  }
  co_return all;
}

}  // namespace

kj::Promise<Status> read_doubted_locks(Attempt attempt, const LiveSession& session) {
  std::vector<rpc::Task<Status>> reads;
  for (const auto& [token, weak] : session.locks) {
    const auto hold = weak.lock();
    if (hold != nullptr && hold->is_doubted() && !hold->is_worker())
      reads.push_back(read_lock(attempt, hold));
  }
  return all_succeed(std::move(reads));
}

LiveLock::LiveLock(std::shared_ptr<LiveSession> in_session, LockName first, const LockTerms& terms,
                   LockToken granted)
    : session(std::move(in_session)),
      lock(std::move(first)),
      names(names_of(lock, terms)),
      has_delay(terms.delay.count() > 0),
      token(granted),
      confirmed{.lost_at = Revision(granted.value())} {}

void Locks::Claim::update(const Queued& place) noexcept {
  if (!place.blockers.empty()) blockers = place.blockers;
  // A response may name nobody: see WriteResult.blockedBy.
  if (blockers.empty()) blockers = printable(wanted.lock.name) + " is held by somebody else";
  if (wanted.on_wait && !wanted.stop->requested()) wanted.on_wait(blockers);
}

Error Locks::Claim::failure() const {
  if (wanted.stop->requested()) {
    return make_error(ErrorCode::kCancelled, "the wait for {} was cancelled", wanted.lock.name);
  }
  if (wanted.job != nullptr && wanted.job->run.settled()) {
    const JobRun& run = wanted.job->run;
    return make_error(ErrorCode::kRunFailed,
                      "the run {} of the job {} has the outcome {}, and may have no second attempt",
                      printable(run.id), printable(wanted.lock.name), run.outcome_name());
  }
  if (!blockers.empty()) return make_error(ErrorCode::kLockBusy, "{}", blockers);
  Error error = make_error(ErrorCode::kDeadlineExceeded,
                           "no leader responded within the wait for {}", wanted.lock.name);
  if (sent) error.outcome = Outcome::kUnknown;
  return error;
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
  const auto claim = std::make_shared<Claim>();
  claim->names = names_of(wanted.lock, wanted.terms);
  if (wanted.wait.has_value() && *wanted.wait < kWaitMax)
    claim->until = environment_.clock() + *wanted.wait;
  claim->wanted = std::move(wanted);
  auto paf = kj::newPromiseAndFulfiller<Acquired>();
  claim->caller = kj::mv(paf.fulfiller);
  const auto limit = give_up_when_overdue(*claim);
  tasks_.add(pursue(claim));
  co_return co_await kj::mv(paf.promise);
}

// Ends the call if pursue() has not done so soon after the wait is over.
rpc::Task<void> Locks::give_up_when_overdue(Claim& claim) {
  // A new client gets its whole timeout to connect, and to report why it cannot.
  const Instant first_response =
      environment_.clock() +
      (calls_.ever_connected() ? kFirstResponseWait : Duration(claim.wanted.timeout) + kLeaveWait);
  co_await sleep_unless_stopped(claim, claim.waits() ? claim.until : Instant::max());
  co_await environment_.timer.afterDelay(to_kj(kLeaveWait));
  if (claim.blockers.empty()) co_await sleep_unless_stopped(claim, first_response);
  claim.caller->fulfill(claim.failure());
  claim.wanted.stop->request();
}

rpc::Task<void> Locks::sleep_unless_stopped(Claim& claim, Instant until) {
  auto over = claim.wanted.stop->when_requested();
  if (until != Instant::max()) {
    const Duration left = std::max(Duration(0), until - environment_.clock());
    over = over.exclusiveJoin(environment_.timer.afterDelay(to_kj(left)));
  }
  co_await kj::mv(over);
}

// Queues in one session after another, and passes the result to the caller.
rpc::Task<void> Locks::pursue(std::shared_ptr<Claim> claim) {
  Acquired result = co_await acquire_in_one_session(*claim);
  for (bool first = true; !result.ok() && claim->wanted.session == nullptr; first = false) {
    const bool ended = result.error().code == ErrorCode::kSessionExpired;
    if (claim->placed && claim->waits() && (ended || is_outage(result.error().code))) {
      if (claim->is_over(environment_.clock())) {
        result = claim->failure();
        break;
      }
      co_await environment_.timer.afterDelay(to_kj(kLockRetryDelay));
    } else if (!ended || !first) {
      // One more try: a holder detects a revoked session before the renewal does, and may
      // re-acquire immediately.
      break;
    }
    if (sessions_.closed()) {
      result = client_closed();
      break;
    }
    result = co_await acquire_in_one_session(*claim);
  }
  if (claim->caller->isWaiting()) {
    claim->caller->fulfill(std::move(result));
  } else if (result.ok()) {
    (void)co_await release(*result, milliseconds(0));
  }
}

rpc::Task<Locks::Acquired> Locks::acquire_in_one_session(Claim& claim) {
  const Acquire& wanted = claim.wanted;
  const LockNames& names = claim.names;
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

  auto status = co_await enter(claim, session);
  if (status.ok() && !std::holds_alternative<Granted>(*status)) {
    session->unreserve(names);
    co_return claim.failure();
  }
  while (status.ok() && session->alive(environment_.clock()) &&
         !session->is_fresh(environment_.clock())) {
    co_await environment_.timer.afterDelay(to_kj(kLockRetryDelay));
  }
  if (status.ok() && session->alive(environment_.clock())) {
    auto hold = std::make_shared<LiveLock>(session, wanted.lock, wanted.terms,
                                           std::get<Granted>(*status).token);
    session->locks.emplace(hold->token, hold);
    new_locks_.push_back(hold);
    if (new_locks_.size() == 1) tasks_.add(monitor_new_locks());
    co_return hold;
  }
  Error error = status.ok() ? expired(*session) : status.error();
  if (is_definitive(error.code) || !claim.placed) {
    session->unreserve(names);
  } else {
    tasks_.add(release_until_confirmed(wanted.lock, LockToken(), names, session));
  }
  co_return error;
}

// Returns Granted, NotQueued, or an error after which the session may or may not be queued.
rpc::Task<Result<LockStatus>> Locks::enter(Claim& claim, std::shared_ptr<LiveSession> session) {
  const Acquire& wanted = claim.wanted;
  while (claim.caller->isWaiting()) {
    AcquireWrite write{.lock = wanted.lock,
                       .lease = session->id,
                       .mode = wanted.mode,
                       .wait = claim.waits(),
                       .value = wanted.value,
                       .terms = wanted.terms,
                       .job = wanted.job};
    claim.sent = true;
    auto status = co_await writes_.write(std::move(write), session, wanted.timeout);
    claim.placed |= status.ok() || status.error().outcome != Outcome::kNotApplied;
    if (status.ok() && std::holds_alternative<Queued>(*status)) {
      claim.update(std::get<Queued>(*status));
      status = co_await await(claim, session);
      const bool is_over = status.ok() && std::holds_alternative<Queued>(*status);
      if (is_over) status = co_await leave(wanted.lock, session);
      if (!status.ok()) co_return status;
      if (std::holds_alternative<Granted>(*status) ? wanted.job == nullptr : is_over)
        co_return status;
      // This member does not see us in the queue: it lags, or the lock was broken. Acquiring again
      // is correct in both cases, and harmless if we are still queued. It is also how a job's
      // caller gets the number of its attempt, or finds that the run is settled.
    } else if (status.ok() || !claim.placed || !is_undecided(status.error().code) ||
               claim.is_over(environment_.clock())) {
      co_return status;
    } else {
      co_await environment_.timer.afterDelay(to_kj(kLockRetryDelay));
    }
    if (!session->alive(environment_.clock())) co_return expired(*session);
  }
  co_return claim.failure();
}

// Returns Queued if the wait is over.
rpc::Task<Result<LockStatus>> Locks::await(Claim& claim, std::shared_ptr<LiveSession> session) {
  const Acquire& wanted = claim.wanted;
  PollResult answer;
  const auto send = [&](Attempt attempt, milliseconds wait) {
    return poll_lock(attempt.connection, answer, wanted.lock, session->id, wait);
  };
  LongPolls polls{.calls = calls_,
                  .sessions = sessions_,
                  .environment = environment_,
                  .session = *session,
                  .poll = send,
                  .until = claim.until};
  if (wanted.on_wait) polls.length_max = kPoll;  // the interval of a WaitCallback
  // The session may still be in the queue.
  const auto in_doubt = [](Error error) {
    if (!is_definitive(error.code)) error.outcome = Outcome::kUnknown;
    return error;
  };
  while (true) {
    const Instant now = environment_.clock();
    if (!session->alive(now)) co_return in_doubt(expired(*session));
    if (claim.is_over(now)) co_return LockStatus(Queued());
    auto poll_once = polls.next(kPoll, kPollTimeout, kPollTimeout * 2);
    auto cancelled_wait = wanted.stop->when_requested().then([&answer] {
      answer.status = Queued();
      return Status();
    });
    const Status polled =
        co_await std::move(poll_once).promise().exclusiveJoin(kj::mv(cancelled_wait));
    if (!polled.ok()) {
      if (!is_undecided(polled.error().code)) co_return in_doubt(polled.error());
      co_await environment_.timer.afterDelay(to_kj(kLockRetryDelay));
      continue;
    }
    if (!std::holds_alternative<Queued>(answer.status)) co_return answer.status;
    claim.update(std::get<Queued>(answer.status));
  }
}

rpc::Task<Result<LockStatus>> Locks::leave(LockName lock, std::shared_ptr<LiveSession> session) {
  // If the lock was granted meanwhile, the result is Granted and we keep it.
  CancelWrite write{.lock = lock, .lease = session->id};
  co_return co_await writes_.write(std::move(write), session, milliseconds(0));
}

rpc::Task<void> Locks::release_until_confirmed(LockName lock, LockToken token, LockNames names,
                                               std::shared_ptr<LiveSession> session) {
  // A lost session stays in the cluster for as long as an outage lasts, and its other locks may
  // keep it from being revoked.
  const auto is_retried = [&](const Error& error) {
    return session->alive(environment_.clock()) ? !is_definitive(error.code)
                                                : is_outage(error.code);
  };
  for (bool again = false; !sessions_.closed(); again = true) {
    if (again) co_await environment_.timer.afterDelay(to_kj(kLockRetryDelay));
    // A release without the token would count as a break, and would not let go of one.
    if (token.is_zero()) {
      auto left = co_await leave(lock, session);
      if (!left.ok() && is_retried(left.error())) continue;
      if (!left.ok() || !std::holds_alternative<Granted>(*left)) break;
      token = std::get<Granted>(*left).token;
    }
    ReleaseWrite write{.lock = lock, .lease = session->id, .token = token};
    auto released = co_await writes_.write(std::move(write), session, milliseconds(0));
    if (released.ok() || !is_retried(released.error())) break;
  }
  session->unreserve(names);
}

rpc::Task<Status> Locks::release(std::shared_ptr<LiveLock> hold, milliseconds timeout) {
  if (hold->awaits_writes(environment_.clock())) co_await await_writes(*hold);
  hold->in_use.store(false);
  if (!hold->gone.load() && !hold->session->alive(environment_.clock())) {
    sessions_.lose(*hold->session, Sessions::Loss::kByClock);
    co_return expired(*hold->session);
  }
  auto session = hold->session;
  ReleaseWrite write{.lock = hold->lock, .lease = session->id, .token = hold->token};
  if (hold->gone.exchange(true)) {
    if (take_broken(*hold)) {
      const Status sent = co_await writes_.write(std::move(write), session, timeout);
      if (!sent.ok() && is_undecided(sent.error().code))
        tasks_.add(release_until_confirmed(hold->lock, hold->token, {}, session));
    }
    if (session->refusal.has_value()) co_return *session->refusal;
    co_return make_error(ErrorCode::kLockNotHeld, "{} is no longer held", hold->lock.name);
  }
  Status status = co_await writes_.write(std::move(write), session, timeout);
  if (status.ok() || is_definitive(status.error().code)) {
    forget(*hold);
  } else {
    tasks_.add(release_until_confirmed(hold->lock, hold->token, hold->names, session));
  }
  co_return status;
}

void Locks::end(LiveLock& hold, const Status& written) {
  hold.in_use.store(false);
  if (take_broken(hold) && !written.ok())
    tasks_.add(release_until_confirmed(hold.lock, hold.token, {}, hold.session));
  if (hold.gone.exchange(true)) return;
  if (written.ok()) return forget(hold);
  tasks_.add(release_until_confirmed(hold.lock, hold.token, hold.names, hold.session));
}

rpc::Task<void> Locks::await_writes(const LiveLock& hold) {
  while (hold.awaits_writes(environment_.clock()))
    co_await environment_.timer.afterDelay(to_kj(kGuardedWritesPoll));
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
  PollResult answer;
  const auto send = [&](Attempt attempt, milliseconds wait) {
    return poll_lock(attempt.connection, answer, hold->lock, hold->session->id, wait, hold->token);
  };
  LongPolls polls{.calls = calls_,
                  .sessions = sessions_,
                  .environment = environment_,
                  .session = *hold->session,
                  .poll = send};
  while (!hold->gone.load()) {
    const Instant sent = environment_.clock();
    const Status polled = co_await polls.next(poll, attempt_timeout, attempt_timeout);
    if (hold->gone.load()) break;
    if (polled.ok() && proves_lost(answer, hold->token)) {
      lose_broken(*hold);
      break;
    }
    // An overloaded member responds immediately; do not spin.
    const Duration rest = sent + poll - environment_.clock();
    if (rest > Duration(0)) co_await environment_.timer.afterDelay(to_kj(rest));
  }
}

void Locks::taskFailed(kj::Exception&& exception) {
  // The client is closing: the Directory was closed while this task waited for a connection.
  (void)exception;
}

}  // namespace coord::internal
