#include "service/api/drain.h"

#include <algorithm>
#include <utility>

#include "raft/core/quorum.h"
#include "service/api/activity/client_activity.h"
#include "service/api/context.h"
#include "service/watch/watch_hub.h"

namespace coord::service {

namespace {

// Leaves time for the last responses within 2 s.
constexpr milliseconds kDrainTimeMax{1900};
constexpr milliseconds kHandOverTimeMax{1000};
constexpr milliseconds kSendAwayTimeMin{600};
constexpr kj::Duration kDrainStep = 2 * kj::MILLISECONDS;
constexpr kj::Duration kDrainedPoll = 1 * kj::SECONDS;
// Longer would not leave time for the rest of a stop, which has 10 s.
constexpr seconds kReconnectionTime{5};
constexpr kj::Duration kReconnectionPoll = 100 * kj::MILLISECONDS;
// So few clients can all connect at the same moment.
constexpr std::ptrdiff_t kFewConnections = 100;

}  // namespace

kj::Promise<void> Drain::begin(Until until) {
  if (stopping_) return kj::READY_NOW;
  stopping_ = until == Until::kStop;
  if (!std::exchange(draining_, true) && !stopping_) api_.deps.process.inform("draining");
  kj::Promise<void> drained = drained_.wait();
  running_.reset();
  running_ = run();
  return drained;
}

void Drain::undo() {
  if (stopping_ || !draining_) return;
  api_.deps.process.inform("no longer draining");
  draining_ = false;
  set_unfit(unfit_);
  drained_.notify();
}

void Drain::set_unfit(bool unfit) {
  unfit_ = unfit;
  if (draining_) return;
  running_.reset();
  sends_clients_away_ = false;
  if (unfit_) running_ = run();
}

void Drain::shut_down() {
  running_.reset();
  draining_ = stopping_ = sends_clients_away_ = true;
  drained_.notify();
}

rpc::Task<void> Drain::run() {
  const Clock& clock = api_.deps.clock;
  for (bool first = true;; first = false) {
    Instant deadline = clock.now() + kDrainTimeMax;
    co_await hand_over();
    if (!stopping_) {
      co_await api_.succession.refresh();
    } else if (!sends_clients_away_) {
      const Duration waited = co_await await_reconnections();
      deadline += waited;
    }
    const bool sent_before =
        std::exchange(sends_clients_away_, stopping_ || api_.succession.others_serve());
    if (sends_clients_away_ && (first || !sent_before)) {
      // The polls of a voter that hangs may have used up the time.
      const Instant until = std::max<Instant>(deadline, clock.now() + kSendAwayTimeMin);
      co_await send_clients_away(until);
    }
    drained_.notify();
    const bool just_elected = api_.leader.is_local() && api_.deps.node.term() != handed_over_;
    if (just_elected) continue;
    co_await clock.timer.afterDelay(kDrainedPoll).exclusiveJoin(api_.leader.changed());
  }
}

rpc::Task<void> Drain::hand_over() {
  if (!api_.leader.is_local()) co_return;
  raft::Node& node = api_.deps.node;
  Succession& succession = api_.succession;
  handed_over_ = node.term();
  if (!draining_) co_return;
  const Instant deadline = api_.deps.clock.now() + kHandOverTimeMax;
  // A new leader has not yet received a message from every voter.
  const bool may_give_up = node.confirmed_leader();
  while (api_.deps.clock.now() < deadline && reaches_quorum()) {
    if (node.confirmed_leader() && node.status().transferring_to.is_zero()) {
      const bool complete = co_await succession.refresh();
      const MemberId target = succession.choose();
      const bool is_better = !succession.is_draining(target) && !succession.is_full(target);
      if (!target.is_zero() && (stopping_ || is_better)) {
        if (node.transfer_leadership(target).ok()) {  // repeated if it is refused
          api_.leader_changes.hands_over(stopping_ ? LeaderCause::kShutdown : LeaderCause::kDrain);
        }
      } else if (complete && (may_give_up || !succession.others_serve())) {
        co_return;
      }
    } else if (!api_.leader.is_local() && !node.leader().is_zero()) {
      // A write that is forwarded to a member that has stopped would be in doubt.
      co_await succession.refresh();
      if (!succession.is_followed(api_.options.self)) co_return;
    }
    co_await api_.deps.clock.timer.afterDelay(kDrainStep);
  }
}

// A rolling restart could otherwise close all connections of a fleet within a few seconds, and the
// handshakes for their replacements would take longer than a TTL. Returns the time that it paused.
rpc::Task<Duration> Drain::await_reconnections() {
  const Clock& clock = api_.deps.clock;
  if (std::ssize(api_.activity->links()) <= kFewConnections) co_return Duration::zero();
  co_await api_.succession.refresh();
  if (!fleet_is_reconnecting()) co_return Duration::zero();
  api_.deps.process.inform("waiting while the clients connect to a member that has just started");
  const Instant began = clock.now();
  while (fleet_is_reconnecting() && clock.now() < began + kReconnectionTime) {
    co_await clock.timer.afterDelay(kReconnectionPoll);
    co_await api_.succession.refresh();
  }
  co_return clock.now() - began;
}

bool Drain::fleet_is_reconnecting() const {
  const std::optional<Instant> started = api_.succession.latest_start();
  if (!started || api_.deps.clock.now() >= *started + kReconnectionTime) return false;
  const auto is_older = [&](const auto& entry) { return entry.second->opened < *started; };
  return reaches_quorum() &&
         std::ranges::count_if(api_.activity->links(), is_older) > kFewConnections;
}

rpc::Task<void> Drain::send_clients_away(Instant deadline) {
  const Clock& clock = api_.deps.clock;
  const Instant began = clock.now();
  earlier_calls_.emplace_back(std::exchange(calls_, std::make_shared<char>()));
  const Error moved = make_error(ErrorCode::kShuttingDown, "this member is {}: use another one",
                                 stopping_ ? "shutting down" : "draining");
  // Repeats, because a stream may begin on a connection that has not been notified yet.
  for (bool first = true; clock.now() < deadline; first = false) {
    api_.watches.interrupt(moved);
    api_.locks.interrupt(moved);
    streams_must_end_.notify();
    const bool connections_are_busy = api_.deps.process.send_connections_away(began);
    std::erase_if(earlier_calls_, [](const auto& calls) { return calls.expired(); });
    // Without a quorum, as when all members stop, no call could finish. The first step only gives
    // the connections in the accept queue time to arrive.
    if (!first && (!reaches_quorum() || (!connections_are_busy && earlier_calls_.empty()))) break;
    co_await clock.timer.afterDelay(kDrainStep);
    if (api_.deps.node.term() != handed_over_ && clock.now() + kHandOverTimeMax < deadline) {
      co_await hand_over();
    }
  }
}

bool Drain::reaches_quorum() const {
  return raft::reached_by_quorum(api_.deps.node.status().configuration, false, [this](MemberId id) {
    return id == api_.options.self || api_.deps.peers.service_of(id) != nullptr;
  });
}

// Raft tolerates delayed and lost messages, and the next round passes.
void Drain::withhold_campaign(std::vector<raft::Message>& messages) {
  if (!is_draining() || !api_.deps.node.leader().is_zero() || !api_.succession.others_serve())
    return;
  std::erase_if(messages, [this](const raft::Message& message) {
    const auto* reply = std::get_if<raft::VoteReply>(&message.body);
    refused_pre_vote_ = refused_pre_vote_ || (reply != nullptr && !reply->granted && !unfit_);
    const auto* request = std::get_if<raft::VoteRequest>(&message.body);
    return request != nullptr && request->pre_vote && !refused_pre_vote_ &&
           withheld_.emplace(message.to, message).second;
  });
  if (!refused_pre_vote_) return;
  for (auto& [to, message] : std::exchange(withheld_, {})) messages.push_back(std::move(message));
}

void Drain::on_fact(const raft::Fact& fact) {
  if (!std::holds_alternative<raft::LeaderLearned>(fact) &&
      !std::holds_alternative<raft::BecameLeader>(fact)) {
    return;
  }
  withheld_.clear();
  refused_pre_vote_ = false;
}

}  // namespace coord::service
