// Locks and leaderships: acquiring, releasing, and detecting that a held lock was broken or its
// session revoked. Loss through session expiry is detected in sessions.cc.
//
// A lease can hold or wait for a given lock only once, so each concurrent request for the same lock
// uses its own session (Sessions::reserve), and the servers alone order the waiters. The lock name
// stays reserved in the session until a server confirms the release: after an unknown outcome, the
// release is retried until a member responds, even if the session is lost meanwhile. A broken hold
// frees its name at once, but stays in its session until its holder lets go. I/O thread, unless
// noted.
#pragma once

#include <kj/async.h>

#include <atomic>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "client/lib/sessions.h"
#include "client/lib/writes.h"

namespace coord::internal {

// How often a release checks whether LiveLock::awaits_writes(). Any thread can end that wait.
inline constexpr Duration kGuardedWritesPoll = milliseconds(2);

class LiveLock final {
 public:
  LiveLock(std::shared_ptr<LiveSession> session, LockName lock, const LockTerms& terms,
           LockToken token);

  const std::shared_ptr<LiveSession> session;
  const LockName lock;    // stands for the whole hold in requests
  const LockNames names;  // reserved in the session
  const bool has_delay;
  const LockToken token;

  // Any thread.
  bool held(Instant now) const {
    return !gone.load(std::memory_order_acquire) && session->alive(now);
  }
  std::atomic<bool> gone{false};  // released, or lost
  // The holder has not released it or destroyed its handle, so its work may run even after a loss.
  std::atomic<bool> in_use{true};
  // The cluster has ended the hold, and the next holder may be waiting for a release with its
  // token. Set before `gone`. Unlike after a loss by the clock, that release cannot skip the delay.
  std::atomic<bool> must_let_go{false};
  // It guards a thread, and so many writes have taken its guard: see implied_guards.h.
  std::atomic<bool> guards{false};
  std::atomic<std::size_t> guarded_writes{0};
  // Its guard has ended, and a release could still make one of those writes fail.
  bool awaits_writes(Instant now) const {
    return !guards.load() && guarded_writes.load() > 0 && held(now);
  }
  std::stop_source stop;
  std::atomic<bool> is_watched{false};  // by the DeadlineWatchdog
  std::atomic<bool> timed_out{false};   // JobOptions::max_time has passed; set before `stop`

  // The session's renewals before the last read that found it held. At first only its token counts.
  Renewed confirmed;
  // A renewal has reported a break since then, of this hold or another.
  bool is_doubted() const { return !gone.load() && confirmed.lost_at < session->renewed.lost_at; }
  // It stands for a worker and all its shards.
  bool is_worker() const { return token.is_zero(); }

  void lose() {
    if (!gone.exchange(true)) stop.request_stop();
  }
};

// Reads each doubted lock of the session, and confirms it or reports that it was broken.
kj::Promise<Status> read_doubted_locks(Attempt attempt, const LiveSession& session);

// Cancels the wait for a lock.
class StopSignal final {
 public:
  void request() {
    requested_ = true;
    for (auto& waiter : waiters_) waiter->fulfill();
  }
  bool requested() const { return requested_; }
  kj::Promise<void> when_requested() {
    auto paf = kj::newPromiseAndFulfiller<void>();
    if (requested_) paf.fulfiller->fulfill();
    std::erase_if(waiters_, [](auto& waiter) { return !waiter->isWaiting(); });
    waiters_.push_back(kj::mv(paf.fulfiller));
    return kj::mv(paf.promise);
  }

 private:
  bool requested_ = false;
  std::vector<kj::Own<kj::PromiseFulfiller<void>>> waiters_;
};

class Locks final : private kj::TaskSet::ErrorHandler {
 public:
  Locks(Environment& environment, Calls& calls, Sessions& sessions, Writes& writes);

  struct Acquire {
    LockName lock;
    LockMode mode = LockMode::kExclusive;
    std::string value;
    LockTerms terms;
    WaitCallback on_wait;  // may be empty
    std::optional<milliseconds> wait;
    std::shared_ptr<LiveSession> session;  // null: the client chooses one
    milliseconds timeout{0};               // not zero
    std::shared_ptr<StopSignal> stop;      // not null
    std::shared_ptr<JobCall> job;          // null for a plain lock
  };
  // Fails with kRunFailed if a job's run is settled, even as done: `wanted.job` has the outcome.
  rpc::Task<Result<std::shared_ptr<LiveLock>>> acquire(Acquire wanted);
  rpc::Task<Status> release(std::shared_ptr<LiveLock> hold, milliseconds timeout);
  rpc::Task<Status> proclaim(std::shared_ptr<LiveLock> hold, std::string value);
  // Ends a hold after a write that releases it. If that has failed, it is released in the
  // background.
  void end(LiveLock& hold, const Status& written);
  // Returns when a release can no longer overtake a write with the hold's implied guard.
  rpc::Task<void> await_writes(const LiveLock& hold);

 private:
  using Acquired = Result<std::shared_ptr<LiveLock>>;

  // One acquire. It outlives a call that gives up at an unresponsive member: the claim can be
  // withdrawn only after the request in flight has ended.
  struct Claim {
    Acquire wanted;
    LockNames names;
    Instant until = Instant::max();  // end of the wait
    bool sent = false;               // a request was made
    bool placed = false;             // a request may have been applied
    std::string blockers;            // who was last seen in the way; empty until it is queued
    kj::Own<kj::PromiseFulfiller<Acquired>> caller;

    bool waits() const { return !wanted.wait.has_value() || wanted.wait->count() > 0; }
    bool is_over(Instant now) const { return now >= until || wanted.stop->requested(); }
    void update(const Queued& place) noexcept;
    // The result of a wait that is over.
    Error failure() const;
  };

  rpc::Task<void> give_up_when_overdue(Claim& claim);
  rpc::Task<void> sleep_unless_stopped(Claim& claim, Instant until);
  rpc::Task<void> pursue(std::shared_ptr<Claim> claim);
  rpc::Task<Acquired> acquire_in_one_session(Claim& claim);
  rpc::Task<Result<LockStatus>> enter(Claim& claim, std::shared_ptr<LiveSession> session);
  rpc::Task<Result<LockStatus>> await(Claim& claim, std::shared_ptr<LiveSession> session);
  rpc::Task<Result<LockStatus>> leave(LockName lock, std::shared_ptr<LiveSession> session);
  // With a zero token, withdraws a request that may have been granted. Then unreserves `names`.
  rpc::Task<void> release_until_confirmed(LockName lock, LockToken token, LockNames names,
                                          std::shared_ptr<LiveSession> session);
  rpc::Task<void> monitor_new_locks();
  // Long-polls while the lock is held, because an operator can break it or revoke its session.
  rpc::Task<void> monitor(std::shared_ptr<LiveLock> hold);
  void taskFailed(kj::Exception&& exception) override;

  Environment& environment_;
  Calls& calls_;
  Sessions& sessions_;
  Writes& writes_;
  std::vector<std::weak_ptr<LiveLock>> new_locks_;  // not monitored yet
  kj::TaskSet tasks_;
};

}  // namespace coord::internal
