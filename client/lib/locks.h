// Locks and leaderships: acquiring, releasing, and detecting that a held lock was broken or its
// session revoked. Loss through session expiry is detected in sessions.cc.
//
// A lease can hold or wait for a given lock only once, so each concurrent request for the same lock
// uses its own session (Sessions::reserve), and the servers alone order the waiters. The lock name
// stays reserved in the session until a server confirms the release: after an unknown outcome, the
// release is retried for as long as the session lives. I/O thread, unless noted.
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
  std::stop_source stop;

  void lose() {
    if (!gone.exchange(true)) stop.request_stop();
  }
};

// Cancels the wait for a lock.
class StopSignal final {
 public:
  void request() {
    requested_ = true;
    if (waiter_.get() != nullptr) waiter_->fulfill();
  }
  bool requested() const { return requested_; }
  // Supports one waiter: a new call invalidates the previous promise. The promise is created lazily
  // because most locks are acquired without waiting.
  kj::Promise<void> when_requested() {
    auto paf = kj::newPromiseAndFulfiller<void>();
    if (requested_) paf.fulfiller->fulfill();
    waiter_ = kj::mv(paf.fulfiller);
    return kj::mv(paf.promise);
  }

 private:
  bool requested_ = false;
  kj::Own<kj::PromiseFulfiller<void>> waiter_;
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
    bool retried = false;                  // already retried in a new session
  };
  rpc::Task<Result<std::shared_ptr<LiveLock>>> acquire(Acquire wanted);
  rpc::Task<Status> release(std::shared_ptr<LiveLock> hold, milliseconds timeout);
  rpc::Task<Status> proclaim(std::shared_ptr<LiveLock> hold, std::string value);

 private:
  // The progress of one acquire.
  struct Waiting {
    bool queued = false;        // it has started to wait
    std::string blockers = {};  // who was last seen in the way

    void update(const Acquire& wanted, const Queued& place) noexcept;
  };

  rpc::Task<Result<LockStatus>> enter(const Acquire& wanted, std::shared_ptr<LiveSession> session,
                                      Waiting& waiting);
  rpc::Task<Result<LockStatus>> await(const Acquire& wanted, std::shared_ptr<LiveSession> session,
                                      Instant until, Waiting& waiting);
  rpc::Task<Result<LockStatus>> leave(LockName lock, std::shared_ptr<LiveSession> session);
  rpc::Task<void> release_until_confirmed(LockName lock, LockNames names,
                                          std::shared_ptr<LiveSession> session);
  rpc::Task<void> monitor_new_locks();
  // Long-polls while the lock is held, because an operator can break it or revoke its session.
  rpc::Task<void> monitor(std::shared_ptr<LiveLock> hold);
  // Reports that the lock was broken, unless it has been released or lost meanwhile.
  static void lose_broken(LiveLock& hold);
  // Removes the lock from its session, which can then acquire it again.
  static void forget(const LiveLock& hold);
  void taskFailed(kj::Exception&& exception) override;

  Environment& environment_;
  Calls& calls_;
  Sessions& sessions_;
  Writes& writes_;
  std::vector<std::weak_ptr<LiveLock>> new_locks_;  // not monitored yet
  kj::TaskSet tasks_;
};

}  // namespace coord::internal
