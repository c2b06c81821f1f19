#include "service/replica/read_barrier.h"

#include <kj/debug.h>

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

// A leader without a majority soon steps down, so a member that still follows one probably lags.
Error timed_out(const raft::Node& node) {
  const bool follows = !node.leader().is_zero() && node.role() != raft::RoleName::kLeader;
  Error error =
      make_error(ErrorCode::kNoQuorum, "{}",
                 follows ? "this member did not catch up with the leader before the read's deadline"
                         : "no majority of the members confirmed the read before its deadline");
  error.retry_after = milliseconds(100);
  return error;
}

// Errors that a retry may resolve, at another leader or at the same one.
// An error with a pause is for the client: see give_up().
bool is_transient(const Error& error) {
  return error.retry_after == milliseconds(0) &&
         (error.code == ErrorCode::kNotLeader || error.code == ErrorCode::kNoQuorum ||
          error.code == ErrorCode::kCancelled);
}

// Retry interval while the leader is known but does not serve reads yet.
constexpr milliseconds kRetryInterval{2};

}  // namespace

ReadBarrier::ReadBarrier(raft::Node& node, LeaderTracker& leader, Clock clock,
                         std::size_t waiting_max, std::function<bool()> is_readable)
    : node_(node),
      leader_(leader),
      clock_(std::move(clock)),
      waiting_max_(waiting_max),
      is_readable_(std::move(is_readable)),
      sweeper_(clock_.timer, [this] { return sweep(); }) {}

ReadBarrier::~ReadBarrier() noexcept {
  for (Waiter& waiter : waiters_) {
    waiters_.remove(waiter);
    waiter.answer.reject(KJ_EXCEPTION(DISCONNECTED, "the member has stopped"));
  }
}

ReadBarrier::Waiter::Waiter(kj::PromiseFulfiller<Result<Index>>& fulfiller, ReadBarrier& owner,
                            Instant until)
    : answer(fulfiller), barrier(owner), batch(owner.batch_), deadline(until) {
  barrier.waiters_.add(*this);
  barrier.sweeper_.wake();
}

ReadBarrier::Waiter::~Waiter() {
  if (link.isLinked()) barrier.waiters_.remove(*this);
}

void ReadBarrier::Waiter::settle(Result<Index> result) {
  barrier.waiters_.remove(*this);
  answer.fulfill(std::move(result));
}

void ReadBarrier::begin_batch() {
  batch_ = node_.read_batch();
  batch_started_ = clock_.boot_clock();
  node_.read_index([weak = std::weak_ptr(self_), batch = batch_](const Result<Index>& answer) {
    if (const auto self = weak.lock()) (*self)->settle(batch, answer);
  });
}

// KJ runs what an event makes ready before older events, so each of these reads goes on to its
// response before the next one resumes.
void ReadBarrier::settle(raft::ReadId batch, const Result<Index>& answer) {
  for (Waiter& waiter : waiters_) {
    if (waiter.batch > batch) return;
    if (waiter.batch == batch) waiter.settle(answer);
  }
}

rpc::Task<Status> ReadBarrier::wait(Instant deadline, Index* index) {
  for (;;) {
    if (shut_down_) co_return shutting_down();
    if (waiters_.size() >= waiting_max_) {
      co_return make_overload(ErrorCause::kReadBarrier, {}, "{} reads are waiting",
                              waiters_.size());
    }
    if (node_.leader().is_zero()) {
      // The node would also wait for a leader, but without a timeout.
      const Status known = co_await leader_.known(deadline);
      if (!known.ok()) co_return known;
    }
    // Raft §6.4: a round that began before this read arrived proves nothing about it.
    if (batch_ != node_.read_batch()) begin_batch();
    const Instant started = batch_started_;
    Result<Index> answer = co_await kj::newAdaptedPromise<Result<Index>, Waiter>(*this, deadline);
    const bool is_closed = !leader_.is_open() && leader_.is_local();
    const bool is_too_early = answer.ok() && (is_closed || (!fresh_as_of_ && !is_readable_()));
    if (is_too_early) answer = timed_out(node_);
    if (answer.ok()) {
      fresh_as_of_ = std::max(fresh_as_of_.value_or(started), started);
      if (index != nullptr) *index = *answer;
      co_return Status::success();
    }
    const bool repeats = is_too_early || is_transient(answer.error());
    if (!repeats || clock_.now() >= deadline) co_return answer.error();
    co_await clock_.timer.afterDelay(kRetryInterval.count() * kj::MILLISECONDS);
  }
}

std::optional<milliseconds> ReadBarrier::staleness() const {
  if (!fresh_as_of_) return std::nullopt;
  return std::chrono::ceil<milliseconds>(clock_.boot_clock() - *fresh_as_of_);
}

bool ReadBarrier::sweep() {
  const Instant now = clock_.now();
  for (Waiter& waiter : waiters_) {
    if (waiter.deadline <= now) waiter.settle(timed_out(node_));
  }
  return !waiters_.empty();
}

void ReadBarrier::give_up(const std::string& reason) {
  Error error = make_error(ErrorCode::kNoQuorum, "this member cannot serve reads: {}", reason);
  error.retry_after = milliseconds(200);
  for (Waiter& waiter : waiters_) waiter.settle(error);
}

void ReadBarrier::shut_down() {
  shut_down_ = true;
  for (Waiter& waiter : waiters_) waiter.settle(shutting_down());
}

}  // namespace coord::service
