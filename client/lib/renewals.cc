// The renewal of sessions, and which renewals count: see client/holders.md.
//
// A renewal that reports a break counts only when all holds of the session are confirmed. An
// unconfirmed hold cannot be given up alone: the cluster may still have it, and only the session's
// expiry passes it on with its delay, and without the help of work that may not stop.
#include <algorithm>
#include <utility>

#include "client/lib/locks.h"
#include "client/lib/routing/convert.h"
#include "client/lib/routing/rivals.h"
#include "client/lib/sessions.h"

namespace coord::internal {
namespace {

// Polls rely on renewals to notice a hung member, and a wait may end long before a rival starts.
constexpr Duration kRenewalLate = milliseconds(500);

HolderTimers timers_of(const LiveSession& session) {
  return HolderTimers(session.ttl, !session.locks.empty());
}

}  // namespace

kj::Promise<Status> send_renewal(Attempt attempt, LeaseId id,
                                 std::function<void(const RenewalResult&)> take) {
  auto request = attempt.connection.lease().renewRequest();
  request.initIds(1).set(0, id.value());
  attempt.connection.last_renewal = nullptr;
  using Response = capnp::Response<schema::Lease::RenewResults>;
  return request.send().then([attempt, take = std::move(take)](Response&& answer) -> Status {
    attempt.directory.answered(attempt.connection, answer.getHeader());
    if (answer.hasFailure()) return to_error(answer.getFailure());
    const auto results = answer.getResults();
    if (results.size() != 1)
      return make_error(ErrorCode::kInternal, "one renewal, {} results", results.size());
    if (results[0].isFailure()) return to_error(results[0].getFailure());
    take({.ttl = milliseconds(results[0].getTtlMs()),
          .leader = MemberId(answer.getHeader().getMemberId()),
          .lost_at = Revision(results[0].getLostAt())});
    if (!attempt.connection.closed()) attempt.connection.last_renewal = kj::mv(answer);
    return {};
  });
}

rpc::Task<void> Sessions::renew(std::shared_ptr<LiveSession> session) {
  MemberId leader;
  const auto take = [&](const RenewalResult& result) {
    leader = result.leader;
    session->renewed.lost_at = std::max(session->renewed.lost_at, result.lost_at);
  };
  const Send send = [&](Attempt attempt) {
    auto suspect = [this, &session, used = attempt.connection.shared_from_this()] {
      if (used == proven() && !session->names.empty()) directory_.suspect(used, Route::kLeader);
    };
    auto late = environment_.timer.afterDelay(to_kj(kRenewalLate)).then(kj::mv(suspect));
    return send_renewal(attempt, session->id, take).attach(late.eagerlyEvaluate(nullptr));
  };
  Rivals rivals(environment_, directory_, calls_, send, session->renewed.sent);
  while (!session->ended.load()) {
    const std::optional<Rivals::Ended> renewal = co_await rivals.step(timers_of(*session));
    if (!renewal.has_value() || session->ended.load()) continue;
    if (!renewal->status.ok()) {
      if (renewal->connection == proven()) set_proven(nullptr);
      on_refused(*session, renewal->status.error());
      continue;
    }
    if (renewal->ends_silence) {
      const bool proves = leader == renewal->connection->member() || directory_.stays();
      set_proven(proves ? renewal->connection : nullptr);
    }
    session->refusal.reset();
    session->renewed.sent = renewal->sent;
    count_renewals(session);
    tidy(session);
  }
}

void Sessions::on_refused(LiveSession& session, const Error& error) {
  if (error.code == ErrorCode::kLeaseNotFound || error.code == ErrorCode::kSessionExpired)
    return lose(session, Loss::kByServer);
  if (error.code == ErrorCode::kPermissionDenied || error.code == ErrorCode::kUnauthenticated) {
    session.refusal = make_error(error.code, "the session could not be renewed: {}", error.message)
                          .because(error.cause);
  }
  // A refused login says nothing about the session: the password may be in mid-rotation.
  if (error.code == ErrorCode::kPermissionDenied) lose(session, Loss::kByRefusal);
}

// Moves the deadline on as far as the holds allow, and has the doubted ones confirmed.
void Sessions::count_renewals(const std::shared_ptr<LiveSession>& session) {
  // An expired session stays expired, even if the expiry has not been noticed yet.
  if (!session->alive(environment_.clock())) return lose(*session, Loss::kByClock);
  Instant sent = session->renewed.sent;
  bool has_doubted_lock = false;
  for (const auto& [token, weak] : session->locks) {
    const auto hold = weak.lock();
    if (hold == nullptr || !hold->is_doubted()) continue;
    sent = std::min(sent, hold->confirmed.sent);
    if (hold->is_worker()) changes_.notify();
    has_doubted_lock |= !hold->is_worker();
  }
  const Instant until = std::max(session->valid_until(), sent + timers_of(*session).valid_for);
  session->valid_until_ns.store(until.time_since_epoch().count(), std::memory_order_release);
  if (has_doubted_lock && !std::exchange(session->confirms_locks, true))
    tasks_.add(confirm_locks(session));
}

rpc::Task<void> Sessions::confirm_locks(std::shared_ptr<LiveSession> session) {
  const Send read = [&](Attempt attempt) { return read_doubted_locks(attempt, *session); };
  co_await confirm(session, read);
  session->confirms_locks = false;
  count_renewals(session);  // there may have been another break
}

rpc::Task<void> Sessions::confirm(std::shared_ptr<LiveSession> session, Send read) {
  Rivals rivals(environment_, directory_, calls_, std::move(read));
  // The client's own member has the holds' polls. Unless it lags, it has reported the break.
  rivals.begin_elsewhere();
  while (!session->ended.load()) {
    const std::optional<Rivals::Ended> ended = co_await rivals.step(timers_of(*session));
    count_renewals(session);
    if (ended.has_value() && ended->status.ok()) break;
  }
}

rpc::Task<void> Sessions::until_doubted(const LiveLock& worker) {
  while (!worker.is_doubted()) co_await changes_.wait();
}

void Sessions::set_proven(const std::shared_ptr<Connection>& connection) {
  if (std::exchange(proven_, connection).lock() != connection) changes_.notify();
}

rpc::Task<void> Sessions::while_proven(const Connection& connection, const LiveSession& session) {
  while (proven().get() == &connection && !session.ended.load()) co_await changes_.wait();
}

}  // namespace coord::internal
