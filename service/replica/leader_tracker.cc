#include "service/replica/leader_tracker.h"

#include <fmt/format.h>

#include <iterator>
#include <utility>
#include <variant>

namespace coord::service {

namespace {
constexpr milliseconds kRetryAfter{200};
// The calls of one connection fail together, but a busy loop takes some turns to finish them.
constexpr milliseconds kSameLoss{500};
// A connection that stops in the middle of a message is closed after 11 s by default.
constexpr seconds kLossMemory{15};
}  // namespace

bool changes_leadership(const raft::Fact& fact) {
  return std::holds_alternative<raft::BecameFollower>(fact) ||
         std::holds_alternative<raft::BecameLeader>(fact) ||
         std::holds_alternative<raft::LeadershipConfirmed>(fact) ||
         std::holds_alternative<raft::SteppedDown>(fact) ||
         std::holds_alternative<raft::LeaderLearned>(fact) ||
         std::holds_alternative<raft::TransferFailed>(fact);
}

LeaderTracker::LeaderTracker(Dependencies dependencies, MemberId self, Duration timeout,
                             std::size_t waiting_max)
    : deps_(std::move(dependencies)),
      self_(self),
      timeout_(timeout),
      waiting_max_(waiting_max),
      changed_(next_change()),
      sweeper_(deps_.clock.timer, [this] { return sweep(); }) {
  update_leaderless_since();
}

void LeaderTracker::update_leaderless_since() {
  if (!deps_.node.leader().is_zero()) {
    leaderless_since_.reset();
  } else if (!leaderless_since_) {
    leaderless_since_ = deps_.clock.now();
  }
}

void LeaderTracker::open() {
  is_open_ = true;
  sweep();
}

void LeaderTracker::poll() {
  if (is_local() || satisfied(true) || deps_.node.leader().is_zero()) {
    unreachable_since_.reset();
  } else if (!unreachable_since_) {
    unreachable_since_ = deps_.clock.now();
  }
}

void LeaderTracker::note_lost_call() {
  const Instant now = deps_.clock.now();
  if (lost_call_at_ && now - *lost_call_at_ < kSameLoss) return;
  if (lost_call_at_) loses_calls_until_ = *lost_call_at_ + kLossMemory;
  lost_call_at_ = now;
}

bool LeaderTracker::has_timed_out(const std::optional<Instant>& since) const {
  return since && deps_.clock.now() - *since >= timeout_;
}

kj::ForkedPromise<void> LeaderTracker::next_change() {
  auto pair = kj::newPromiseAndFulfiller<void>();
  change_fulfiller_ = kj::mv(pair.fulfiller);
  return pair.promise.fork();
}

bool LeaderTracker::satisfied(bool reachable) {
  const MemberId leader = deps_.node.leader();
  if (leader.is_zero()) return false;
  if (!reachable) return true;
  return leader == self_ ? is_open_ : deps_.peer_service(leader) != nullptr;
}

std::optional<Error> LeaderTracker::refusal(Instant deadline) {
  if (shut_down_) return shutting_down();
  const bool timed_out = has_timed_out(leaderless_since_ ? leaderless_since_ : unreachable_since_);
  if (!timed_out && deps_.clock.now() < deadline) return std::nullopt;
  Error error = make_error(ErrorCode::kNoQuorum, "{}", failure_reason());
  error.retry_after = kRetryAfter;
  return error;
}

std::string LeaderTracker::failure_reason() const {
  if (leaderless_since_) return deps_.why_no_leader();
  if (is_local()) return "the new leader is not ready yet";
  return "the leader cannot be reached: " + deps_.describe(deps_.node.leader());
}

kj::Promise<Status> LeaderTracker::wait(bool reachable, Instant deadline) {
  update_leaderless_since();
  if (satisfied(reachable) && !shut_down_) return Status::success();
  if (auto error = refusal(deadline)) return Status(std::move(*error));
  if (waiting_.size() >= waiting_max_) {
    return Status(make_overload(ErrorCause::kLeader, {}, "{} requests are waiting for a leader",
                                waiting_.size()));
  }
  auto waiter = kj::newPromiseAndFulfiller<Status>();
  waiting_.push_back(Waiting{kj::mv(waiter.fulfiller), reachable, deadline});
  sweeper_.wake();
  return kj::mv(waiter.promise);
}

kj::Promise<Status> LeaderTracker::known(Instant deadline) {
  return wait(false, deadline);
}

std::optional<schema::Forward::Client> LeaderTracker::service() {
  const MemberId leader = deps_.node.leader();
  if (shut_down_ || leader.is_zero() || leader == self_) return std::nullopt;
  auto connected = deps_.peer_service(leader);
  KJ_IF_MAYBE (capability, connected) return capability->castAs<schema::Forward>();
  return std::nullopt;
}

void LeaderTracker::on_fact(const raft::Fact& fact) {
  update_leaderless_since();
  // Not by the fact: after each closed connection, a follower learns of the same leader again.
  if (losses_term_ != deps_.node.term()) {
    losses_term_ = deps_.node.term();
    lost_call_at_.reset();
    loses_calls_until_ = {};
  }
  if (changes_leadership(fact)) {
    change_fulfiller_->fulfill();
    changed_ = next_change();
  }
  if (!waiting_.empty()) sweep();
}

bool LeaderTracker::sweep() {
  update_leaderless_since();
  const bool known = satisfied(false);
  const bool reachable = satisfied(true);
  for (auto it = waiting_.begin(); it != waiting_.end();) {
    std::optional<Error> error;
    bool over = !it->answer->isWaiting();
    if (!shut_down_ && (it->reachable ? reachable : known)) {
      it->answer->fulfill(Status::success());
      over = true;
    } else if ((error = refusal(it->deadline))) {
      it->answer->fulfill(Status(std::move(*error)));
      over = true;
    }
    it = over ? waiting_.erase(it) : std::next(it);
  }
  return !waiting_.empty();
}

void LeaderTracker::shut_down() {
  shut_down_ = true;
  sweep();
}

}  // namespace coord::service
