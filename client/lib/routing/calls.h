// Retry loop for unbatched RPCs: sends a request, to another member if necessary, until it gets a
// response or the deadline passes. Only for requests that are safe to retry. I/O thread.
// Also classifies error codes, for this loop and for the pipelines.
#pragma once

#include <capnp/capability.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "client/lib/routing/convert.h"
#include "client/lib/routing/directory.h"
#include "client/lib/routing/environment.h"
#include "raft/base/result.h"
#include "schema/rpc/task.h"

namespace coord::internal {

// Quotas are per member. A request that any member can serve is retried this often before it waits.
inline constexpr unsigned kOverloadedTriesElsewhere = 2;

// Default timeout of one attempt, after which another member is tried.
constexpr Duration kAttemptTimeout = seconds(1);

// A longer wait has no limit, and could overflow the clock.
inline constexpr milliseconds kWaitMax = std::chrono::years(10);

// The same request may succeed later or at another member.
bool is_transient(ErrorCode code);

// No quorum could be reached, which may change without the application's help.
inline bool is_outage(ErrorCode code) {
  return is_transient(code) || code == ErrorCode::kTls;
}

// The request found no member that could decide it. A session is renewed through these errors too.
inline bool is_undecided(ErrorCode code) {
  return is_outage(code) || code == ErrorCode::kUnauthenticated || code == ErrorCode::kWrongCluster;
}

// The member does not lead, and cannot pass the request on.
inline bool is_leaderless(ErrorCode code) {
  return code == ErrorCode::kNotLeader || code == ErrorCode::kNoQuorum ||
         code == ErrorCode::kShuttingDown;
}

// The delay before a loop (lead, join, view) tries again. It need not grow: each call backs off.
inline Duration pause_after(const Error& error) {
  return milliseconds(250) + std::min<Duration>(error.retry_after, seconds(10));
}

// Only the replicated state machine returns this error. Within a session it is the result of every
// attempt, so none has taken effect and none will.
bool is_definitive(ErrorCode code);

// The request was rejected, possibly only because of this member's limits or version. That proves
// nothing about other attempts.
bool is_refusal(ErrorCode code);

// The server's deadline. It is shorter than ours so that the server's error arrives in time.
inline std::uint32_t server_deadline_ms(Instant deadline, Instant now) {
  const auto most = std::chrono::floor<milliseconds>((deadline - now) * 3 / 4).count();
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(most, 1, UINT32_MAX));
}

struct Call {
  Route route = Route::kLeader;
  Instant deadline = {};
  // An attempt that takes longer is abandoned and retried, with half as much time again.
  Duration attempt_timeout = kAttemptTimeout;
  // The call can change state, so a failure must report the outcome of all attempts together.
  bool changes = false;
  // Normally kUnreachable and kDeadlineExceeded concern the member that was asked, so they are
  // retried. If set, they are final: the leader itself waits for other members or for the
  // operation.
  bool leader_waits = false;
  // The call opens a session, keeps a login alive or ends a hold, so it must not wait behind large
  // batches.
  bool urgent = false;
};

// One attempt of a call. Only filling a request and reading its answer depend on their types:
// promises and coroutines for each type of result take minutes to compile.
struct Attempt {
  // Sends the request with the call's deadline, if it has such a field. `take` stores the result of
  // an answer that is no failure. It must overwrite, because a malformed answer throws midway and
  // is retried.
  template <class Params, class Results, class Take>
  kj::Promise<Status> send(capnp::Request<Params, Results>&& request, Take take) const {
    if constexpr (requires { request.setDeadlineMs(0); }) request.setDeadlineMs(deadline_ms);
    return send_raw(kj::mv(request), [take](typename Results::Reader answer) -> Status {
      if (answer.hasFailure()) return to_error(answer.getFailure());
      take(answer);
      return {};
    });
  }

  // Sends the request as it is. `judge` gets every answer, and returns the attempt's status.
  template <class Params, class Results, class Judge>
  kj::Promise<Status> send_raw(capnp::Request<Params, Results>&& request, Judge judge) const {
    return send_untyped(capnp::RequestHook::from(kj::mv(request)),
                        [self = *this, judge](capnp::AnyPointer::Reader untyped) -> Status {
                          const auto answer = untyped.getAs<Results>();
                          self.directory.answered(self.connection, answer.getHeader());
                          return judge(answer);
                        });
  }

  Directory& directory;
  Connection& connection;
  std::uint32_t deadline_ms;  // the server's
  bool again = false;         // an earlier attempt may have taken effect

 private:
  static kj::Promise<Status> send_untyped(kj::Own<capnp::RequestHook> request,
                                          std::function<Status(capnp::AnyPointer::Reader)> judge);
};

// Makes one attempt, and may be called many times. Whatever it refers to must outlive the call.
using Send = std::function<kj::Promise<Status>(Attempt)>;

class Calls final {
 public:
  Calls(Environment& environment, Directory& directory)
      : environment_(environment), directory_(directory) {}

  rpc::Task<Status> retry(Call call, Send send);
  // Makes one attempt at that endpoint, without failover, and another if the token has expired.
  rpc::Task<Status> at_endpoint(std::string endpoint, Instant deadline, Send send);
  rpc::Task<Status> attempt_once(Connection& connection, Instant deadline, const Send& send);

  // Calls retry() for each page of a listing. `send` updates the position from each answer.
  struct Position {
    std::string cursor = {};
    bool more = true;
  };
  rpc::Task<Status> read_pages(Call call,
                               std::function<kj::Promise<Status>(Attempt, Position&)> send);

  // True while every call fails immediately: see Directory::refusal().
  bool refused() const { return directory_.refusal().has_value(); }
  // Why no member is reachable; empty if one is.
  std::string connect_error() const { return directory_.connect_error(); }
  Error why_unconnected() const { return directory_.why_unconnected(); }
  bool connected() const { return directory_.has_connection(); }
  bool ever_connected() const { return directory_.ever_connected(); }
  std::shared_ptr<char> track_renewal() const { return directory_.track_renewal(); }

 private:
  rpc::Task<Result<std::shared_ptr<Connection>>> to_endpoint(std::string endpoint,
                                                             Instant deadline);
  Attempt attempt_at(Connection& connection, Instant deadline) const {
    return {directory_, connection, server_deadline_ms(deadline, environment_.clock())};
  }
  // Without a leader, a healthy member is silent because it is waiting for one.
  Error no_answer(const Call& call, const Connection& connection) const {
    if (call.route == Route::kLeader && !directory_.knows_leader()) {
      return make_error(ErrorCode::kNoQuorum,
                        "{} knows no leader: a majority of the members must be up, and all of them "
                        "at the first start",
                        connection.address());
    }
    return make_error(ErrorCode::kDeadlineExceeded, "{} did not respond in time",
                      connection.address());
  }
  Error no_connection_error(const kj::Exception& exception, Error last) const {
    // Not a timeout: the Directory was closed during the wait.
    if (exception.getType() != kj::Exception::Type::OVERLOADED) {
      return make_error(ErrorCode::kCancelled, "the client was closed");
    }
    return connect_error().empty() ? last : why_unconnected();
  }
  kj::Duration left(Instant deadline) const {
    return to_kj(std::max(Duration(0), deadline - environment_.clock()));
  }

  Environment& environment_;
  Directory& directory_;
};

}  // namespace coord::internal
