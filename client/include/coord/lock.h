// Lock and Leadership: move-only handles that release on destruction and report when the lock is
// lost.
//
//   auto lock = client.lock("reports");
//   if (!lock) return lock.error();
//   client.put("report/latest", text);  // fails if the lock was lost
//
// A lock can be lost at any time. If its session expires, held() and stop_token() report the loss
// before another client can acquire the lock: see Session::alive(). If an operator breaks the lock
// or kills the session, the next holder waits until this handle is released or destroyed, but at
// most for the TTL. A process that is paused notices a loss late, so its writes need a guard.
//
// Implied guards. A blocking call for an exclusive hold guards the writes to keys that the calling
// thread makes through the same client: after a loss they fail with kStaleToken. That ends when any
// thread releases or destroys the hold, or when this thread closes its session or acquires the name
// again. The release waits for those writes. lead(), join() and run_once() guard the thread of
// their work while it runs. A write carries the guard of the latest hold, and fails unsent if an
// earlier one is known to be lost. An explicit guard wins. Other threads need one, and so does a
// hold from an async_ call, because coroutines share threads.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>

#include "coord/session.h"

namespace coord {

namespace internal {
class HoldState;
}

// Gets a sentence that names the holders and the waiters ahead, when a request is queued and about
// every 2 s while it waits. Runs on the client's I/O thread, and must not block or throw.
using WaitCallback = std::function<void(const std::string&)>;

struct LockOptions {
  LockMode mode = LockMode::kExclusive;
  // Maximum time to wait for the lock, after which the call fails with kLockBusy. Unset: no limit.
  // Zero: do not wait. A wait outlasts outages: see client/docs/contract.md.
  std::optional<milliseconds> wait = {};
  // The session that holds the lock. Unset: the client's default session. An explicit session can
  // hold or wait for a given lock only once; a second request fails with kLockBusy.
  Session session = {};
  // Applies to each request to a server, not to the wait.
  milliseconds timeout{0};
  // Cancels the wait. The result is kCancelled, unless the lock was granted at the same moment.
  std::stop_token stop = {};
  // The lock admits holders while they take at most `permits` together. All requests for it must
  // give the same number (kLockModeMismatch). Not with kShared.
  std::uint32_t permits = 1;
  std::uint32_t take = 1;
  // If the session expires or the lock is broken, nobody else gets it for this long, up to an hour.
  // It protects resources that cannot check a fencing token.
  milliseconds delay{0};
  WaitCallback on_wait = {};
  // The hold implies no guard.
  bool unguarded = false;
};

// The fields mean the same as in LockOptions.
struct CampaignOptions {
  std::optional<milliseconds> wait = {};
  Session session = {};
  milliseconds timeout{0};
  std::stop_token stop = {};
  milliseconds delay{0};
  WaitCallback on_wait = {};
  bool unguarded = false;
};

struct LeadOptions {
  // Ends Client::lead(). It also triggers the leadership's stop token, while held() stays true.
  std::stop_token stop = {};
  milliseconds delay{0};
  WaitCallback on_wait = {};
  // These two run on the caller's thread. The first gets each error that lead() outlasts, such as
  // that of an outage.
  std::function<void(const Error&)> on_retry = {};
  // With this, a failure of the work does not end lead(): it resigns, calls this, and campaigns
  // again after growing pauses. An exception arrives as kInternal. If this throws, lead() does.
  std::function<void(const Error&)> on_error = {};
  bool unguarded = false;  // as in LockOptions
};

class [[nodiscard]] Lock {
 public:
  // Holds nothing.
  Lock() = default;
  Lock(Lock&&) noexcept = default;
  Lock& operator=(Lock&& other) noexcept;
  // Releases the lock without waiting for the response.
  ~Lock();

  // After Client::lock_all(), the first name.
  const std::string& name() const;
  // The fencing token: greater than that of every earlier holder.
  LockToken token() const;
  // For the writes of other threads and processes. If this object holds nothing (empty, moved from,
  // released, lost), the guard rejects every write.
  Guard guard() const;
  Session session() const;

  bool held() const;
  std::stop_token stop_token() const;

  // Releases the lock, and declares that its work has ended. Fails with kLockNotHeld or the error
  // of Session::status() if it was no longer held. After a timeout, the client keeps trying in the
  // background.
  Status release();
  template <class Token>
  auto async_release(Token&& token);

 private:
  friend struct internal::Access;
  friend class JobAttempt;
  explicit Lock(std::shared_ptr<internal::HoldState> state);
  std::shared_ptr<internal::HoldState> state_;
};

// Leadership of an election: an exclusive lock with a published value.
class [[nodiscard]] Leadership {
 public:
  Leadership() = default;
  Leadership(Leadership&&) noexcept = default;
  Leadership& operator=(Leadership&& other) noexcept;
  // Resigns without waiting for the response.
  ~Leadership();

  const std::string& election() const;
  LockToken token() const;
  Guard guard() const;
  Session session() const;

  bool held() const;
  std::stop_token stop_token() const;

  // Replaces the published value.
  Status proclaim(std::string value);
  template <class Token>
  auto async_proclaim(std::string value, Token&& token);

  Status resign();
  template <class Token>
  auto async_resign(Token&& token);

 private:
  friend struct internal::Access;
  explicit Leadership(std::shared_ptr<internal::HoldState> state);
  std::shared_ptr<internal::HoldState> state_;
};

}  // namespace coord
