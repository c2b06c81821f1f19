#include "client/lib/routing/rivals.h"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

namespace coord::internal {
namespace {

// With attempts at so many members, a further one is unlikely to do better. None is dropped for it:
// it holds no connection of its own, and may be the one that is about to succeed.
constexpr std::size_t kMembersTried = 3;

}  // namespace

HolderTimers::HolderTimers(Duration ttl, bool holds) {
  // chrony slews a clock by up to 1/12. If the server's runs that fast and ours that slow, the
  // lease expires after (11/12) / (13/12) = 0.846 of its TTL.
  valid_for = ttl * 5 / 6;
  notice_time = std::clamp<Duration>(milliseconds(750), ttl / 14, ttl / 8);
  renew_after = ttl / 4 - (holds ? notice_time : Duration(0));
  // The shares of the TTL apply below a TTL of a second, and leave it room for two failures.
  rival_after =
      std::min(std::clamp<Duration>(renew_after / 2, milliseconds(250), seconds(5)), ttl / 4);
  retry_pause = std::min<Duration>(milliseconds(100), ttl / 10);
}

Rivals::Rivals(Environment& environment, Directory& directory, Calls& calls, Send send,
               Instant last_sent)
    : environment_(environment),
      directory_(directory),
      calls_(calls),
      send_(std::move(send)),
      newest_sent_(last_sent) {}

void Rivals::begin_elsewhere() {
  phase_ = Phase::kFailed;
  newest_at_ = directory_.pick(Route::kLeader);
}

rpc::Task<std::optional<Rivals::Ended>> Rivals::step(HolderTimers timers) {
  const auto has_ended = [](const Flight& flight) { return flight.status.has_value(); };
  if (std::ranges::none_of(flights_, has_ended)) {
    const Duration left = due(timers) - environment_.clock();
    if (left <= Duration(0)) {
      if (start(timers)) co_return std::nullopt;
      if (const std::optional<Error> refusal = directory_.refusal()) {
        retry_later(timers);
        co_return Ended{.status = *refusal};
      }
    }
    const Duration most =
        left > Duration(0) ? std::min(left, timers.notice_time) : timers.notice_time;
    auto woken = has_ended_.wait().exclusiveJoin(environment_.timer.afterDelay(to_kj(most)));
    if (left <= Duration(0) || phase_ == Phase::kUnconnected)
      woken = woken.exclusiveJoin(directory_.when_changed());
    co_await kj::mv(woken);
  }
  const auto ended = std::ranges::find_if(flights_, has_ended);
  if (ended == flights_.end()) co_return std::nullopt;
  co_return land(ended, timers);
}

Instant Rivals::due(const HolderTimers& timers) const {
  if (phase_ == Phase::kFailed) return retry_at_;
  if (phase_ == Phase::kAnswered) return newest_sent_ + timers.renew_after;
  if (phase_ == Phase::kUnconnected && directory_.has_connection()) return newest_sent_;
  std::set<MemberId> members;
  for (const Flight& flight : flights_) members.insert(flight.connection->member());
  return newest_sent_ + (members.size() >= kMembersTried
                             ? std::max(timers.renew_after, timers.rival_after)
                             : timers.rival_after);
}

bool Rivals::start(const HolderTimers& timers) {
  std::vector<const Connection*> busy;
  for (const Flight& flight : flights_) busy.push_back(flight.connection.get());
  std::shared_ptr<Connection> connection;
  if (phase_ != Phase::kAnswered && newest_at_ != nullptr)
    connection = directory_.pick_after(*newest_at_, busy);
  if (connection == nullptr) connection = directory_.pick(Route::kLeader);
  // In a slow cluster all members look hung. Waiting for one to respond would cost a round trip.
  const bool is_connected = connection != nullptr;
  if (!is_connected) connection = directory_.pick_silent(busy);
  if (connection == nullptr) return false;
  if (phase_ == Phase::kSilent) {
    // Without a spare connection, a client that stays must look for another member.
    if (connection == newest_at_) directory_.pass_over(*connection);
    // The client's other calls may wait there too, and its polls have no short timeout.
    directory_.suspect(newest_at_, Route::kLeader);
  }
  // A firewall may have dropped the idle second connection, and there is no other way.
  if (std::ranges::count(busy, connection.get()) > 1) connection->bypass = nullptr;
  phase_ = is_connected ? Phase::kSilent : Phase::kUnconnected;
  newest_sent_ = environment_.clock();
  newest_at_ = connection;
  Flight& flight = flights_.emplace_back();
  flight.connection = std::move(connection);
  flight.sent = newest_sent_;
  flight.task.emplace(fly(flight, flight.sent + timers.valid_for));
  return true;
}

// Not in Connection::calls: a member that is set aside may still respond in time.
rpc::Task<void> Rivals::fly(Flight& flight, Instant deadline) {
  std::shared_ptr<Connection> connection = flight.connection;
  if (connection->congested()) connection = co_await directory_.bypass(flight.connection);
  Status status = co_await calls_.attempt_once(*connection, deadline, send_);
  if (!status.ok()) {
    const Error& error = status.error();
    if (error.code == ErrorCode::kUnauthenticated) directory_.log_in_again(connection);
    if (is_transient(error.code)) directory_.pass_over(*connection);
    if (is_leaderless(error.code)) directory_.not_leader(connection, error.leader_hint);
    flight.connection->bypass = nullptr;
  }
  flight.status = std::move(status);
  has_ended_.notify();
}

Rivals::Ended Rivals::land(std::list<Flight>::iterator flight, const HolderTimers& timers) {
  Ended ended{std::move(*flight->status), flight->connection, flight->sent};
  if (ended.status.ok()) {
    ended.ends_silence = std::exchange(phase_, Phase::kAnswered) != Phase::kAnswered;
    // The older ones can no longer move the deadline on.
    for (; flights_.begin() != flight; flights_.pop_front()) {
      Connection& overtaken = *flights_.front().connection;
      if (&overtaken != ended.connection.get()) directory_.pass_over(overtaken);
    }
  } else if (ended.sent == newest_sent_) {
    retry_later(timers);
  }
  flights_.erase(flight);
  return ended;
}

void Rivals::retry_later(const HolderTimers& timers) {
  phase_ = Phase::kFailed;
  retry_at_ = environment_.clock() + environment_.jittered(2 * timers.retry_pause);
}

}  // namespace coord::internal
