// Session: a lease that the library renews in the background. Locks, leaderships and keys can be
// tied to it.
//
// A Session is a thread-safe handle, and copies share one session. A session from open_session() is
// closed (its lease revoked) when its last handle, lock and leadership are destroyed. An expired
// session stays expired: it is never silently replaced.
#pragma once

#include <memory>
#include <stop_token>
#include <string>

#include "coord/async.h"
#include "coord/values.h"

namespace coord {

namespace internal {
class SessionState;
struct Access;
}  // namespace internal

struct SessionOptions {
  milliseconds ttl{10'000};
  std::string name = {};  // display name; empty: the client's name
  milliseconds timeout{0};
};

class Session {
 public:
  // No session: alive() is false.
  Session() = default;

  explicit operator bool() const { return state_ != nullptr; }
  // Keys put with `.lease = session.id()` are deleted when the session expires or is closed.
  LeaseId id() const;
  milliseconds ttl() const;

  // Becomes false before the lease can expire on the servers: five sixths of the TTL after the last
  // acknowledged renewal was sent. The margin covers client and server clocks that are slewed in
  // opposite directions by a twelfth (chrony's limit). Time spent in system suspend counts. Always
  // false in a child process after fork().
  bool alive() const;
  // How long alive() stays true without another acknowledged renewal; 0 if it is already false.
  milliseconds remaining() const;
  // Stop is requested when alive() becomes false or, if the process or machine was suspended,
  // within 0.1 s after it resumes. Never requested in a child process after fork().
  std::stop_token stop_token() const;
  // Ok while alive(); afterwards the cause: kPermissionDenied or kUnauthenticated if a renewal was
  // refused, otherwise kSessionExpired. For a lost lock, ask Lock::session().
  Status status() const;

  // Revokes the lease now: locks are released and attached keys deleted.
  Status close();
  template <class Token>
  auto async_close(Token&& token);
  // Ends the session as if its renewals had failed: its locks are lost, and their delays apply.
  // For a holder that aborts its work because remaining() is low.
  Status abandon();

 private:
  friend struct internal::Access;
  explicit Session(std::shared_ptr<internal::SessionState> state);
  std::shared_ptr<internal::SessionState> state_;
};

}  // namespace coord
