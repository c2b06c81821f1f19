// Retry loop for unbatched RPCs: sends a request, to another member if necessary, until it gets a
// response or the deadline passes. Only for requests that are safe to retry. I/O thread.
// Also classifies error codes, for this loop and for the pipelines.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>

#include "client/lib/directory.h"
#include "client/lib/environment.h"
#include "raft/base/backoff.h"
#include "raft/base/result.h"
#include "schema/rpc/task.h"

namespace coord::internal {

// Default timeout of one attempt, after which another member is tried.
constexpr Duration kAttemptTimeout = seconds(1);
// A mutating call is not retried with less than 1/kLastAttemptDivisor of its timeout left.
constexpr int kLastAttemptDivisor = 8;
// Quotas are per member. A request that any member can serve is retried this often before it waits.
constexpr unsigned kOverloadedTriesElsewhere = 2;
// Bounds pagination, whatever a server responds.
constexpr std::size_t kPagesMax = 100'000;

// The same request may succeed later or at another member.
bool is_transient(ErrorCode code);

// No quorum could be reached, which may change without the application's help.
inline bool is_outage(ErrorCode code) {
  return is_transient(code) || code == ErrorCode::kTls;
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

// Counts the attempts of a mutating call that may have taken effect, or still may: those sent and
// not reported as unapplied. The response to a later attempt proves nothing about them.
class InDoubtAttempts final {
 public:
  // An attempt was sent.
  void begin() { ++open_; }
  // The attempt is known to have had no effect.
  void end() { --open_; }
  bool exists() const { return open_ > 0; }

 private:
  unsigned open_ = 0;
};

struct Call {
  Route route = Route::kLeader;
  Instant deadline;
  // An attempt that takes longer is abandoned and retried, with half as much time again.
  Duration attempt_timeout = kAttemptTimeout;
  // The call can change state, so a failure must report the outcome of all attempts together.
  bool changes = false;
  // Normally kUnreachable and kDeadlineExceeded concern the member that was asked, so they are
  // retried. If set, they are final: the leader itself waits for other members or for the
  // operation.
  bool leader_waits = false;
  // The call keeps a session or a login alive, so it must not wait behind large batches.
  bool urgent = false;
};

class Calls final {
 public:
  Calls(Environment& environment, Directory& directory)
      : environment_(environment), directory_(directory) {}

  // Sends one attempt's request. Passes the response header to the Directory, then converts the
  // response to a Result with `take`.
  template <class Request, class Take>
  auto send(Connection& connection, Request request, Take take) {
    return request.send().then([this, &connection, take = std::move(take)](auto&& answer) {
      directory_.answered(connection, answer.getHeader());
      return take(answer);
    });
  }

  // `attempt(Connection&)` returns a kj::Promise<Result<T>>. It is copied into the coroutine and
  // may be called many times. In the form `attempt(Connection&, bool again)`, `again` means that an
  // earlier attempt may have taken effect.
  template <class T, class Attempt>
  rpc::Task<Result<T>> retry(Call call, Attempt attempt) {
    InDoubtAttempts in_doubt;
    const Duration whole = call.deadline - environment_.clock();
    Error last = make_error(ErrorCode::kUnreachable, "no member was reached");
    Backoff backoff(milliseconds(5), milliseconds(40));
    std::shared_ptr<Connection> suspected;  // where an attempt last timed out
    for (unsigned tries = 0;; ++tries) {
      const Duration delay = backoff.next();
      std::shared_ptr<Connection> connection;
      try {
        auto picked = co_await environment_.timer.timeoutAfter(
            left(call.deadline), directory_.wait_for(call.route).promise());
        if (!picked.ok()) co_return with_outcome(in_doubt, picked.error());
        connection = std::move(picked).value();
      } catch (const kj::Exception& exception) {
        co_return with_outcome(in_doubt, no_connection_error(exception, std::move(last)));
      }
      const std::shared_ptr<Connection> routed = connection;
      if (call.urgent && routed->congested()) connection = co_await directory_.bypass(routed);
      if (connection->closed()) continue;
      // With so little time left, a retry would only turn a known outcome into an unknown one.
      const bool late = call.deadline - environment_.clock() < whole / kLastAttemptDivisor;
      if (call.changes && tries > 0 && late && !in_doubt.exists()) co_return last;
      bool broken = false;
      try {
        const auto limit = std::min(left(call.deadline), to_kj(call.attempt_timeout));
        const bool again = in_doubt.exists();
        if (call.changes) in_doubt.begin();
        // Leave a suspected member as soon as there is a better one, not at the next timeout.
        std::optional<rpc::Task<void>> suspecting;
        if (connection == suspected)
          suspecting.emplace(directory_.keep_suspecting(connection, call.route));
        auto result =
            co_await environment_.timer.timeoutAfter(limit, begin<T>(attempt, *connection, again));
        if (result.ok()) co_return result;
        if (call.changes && result.error().outcome == Outcome::kNotApplied) in_doubt.end();
        const bool logs_in = result.error().code == ErrorCode::kUnauthenticated &&
                             directory_.log_in_again(connection);
        if (!logs_in && is_final(call, result.error().code))
          co_return with_outcome(in_doubt, std::move(result).error());
        last = std::move(result).error();
        if (last.code == ErrorCode::kNotLeader || last.code == ErrorCode::kNoQuorum ||
            last.code == ErrorCode::kShuttingDown) {
          directory_.not_leader(connection, last.leader_hint);
        }
      } catch (const kj::Exception& exception) {
        if (exception.getType() == kj::Exception::Type::UNIMPLEMENTED) {
          if (call.changes) in_doubt.end();
          co_return with_outcome(
              in_doubt, make_error(ErrorCode::kUnsupported, "{} does not support this call",
                                   connection->address()));
        }
        if (exception.getType() == kj::Exception::Type::OVERLOADED) {
          last = no_answer(call, *connection);
          suspected = connection;
          call.attempt_timeout += call.attempt_timeout / 2;
          if (environment_.clock() < call.deadline) directory_.suspect(connection, call.route);
        } else {
          broken = true;
          last = make_error(ErrorCode::kConnectionLost, "the connection to {} was lost: {}",
                            connection->address(), exception.getDescription().cStr());
        }
      }
      if (routed->bypass == connection) routed->bypass = nullptr;
      if (broken) directory_.lost(connection);
      if (environment_.clock() >= call.deadline) co_return with_outcome(in_doubt, std::move(last));
      if (const Duration rest = rest_after(last, call, tries); rest > delay) {
        const bool over = to_kj(rest) >= left(call.deadline);
        co_await environment_.timer.afterDelay(std::min(left(call.deadline), to_kj(rest)));
        if (over) co_return with_outcome(in_doubt, std::move(last));
        continue;
      }
      // After a lost connection, try another member immediately, unless failures keep recurring.
      if (!broken || tries > 2) {
        co_await environment_.timer.afterDelay(
            std::min(left(call.deadline), to_kj(jittered(delay))));
      }
    }
  }

  // True while every call fails immediately: see Directory::refusal().
  bool refused() const { return directory_.refusal().has_value(); }
  // Why no member is reachable; empty if one is.
  std::string connect_error() const { return directory_.connect_error(); }
  ErrorCode connect_error_code() const { return directory_.connect_error_code(); }
  bool connected() const { return directory_.has_connection(); }
  bool ever_connected() const { return directory_.ever_connected(); }

 private:
  template <class T, class Attempt>
  static kj::Promise<Result<T>> begin(Attempt& attempt, Connection& connection, bool again) {
    if constexpr (std::is_invocable_v<Attempt&, Connection&, bool>) {
      return attempt(connection, again);
    } else {
      return attempt(connection);
    }
  }
  static bool is_final(const Call& call, ErrorCode code) {
    const bool late = code == ErrorCode::kUnreachable || code == ErrorCode::kDeadlineExceeded;
    return !is_transient(code) || (late && call.leader_waits);
  }
  // The delay that an overloaded member asked for, unless other members are worth trying first.
  static Duration rest_after(const Error& error, const Call& call, unsigned tries) {
    if (error.code != ErrorCode::kOverloaded) return Duration(0);
    if (call.route == Route::kAny && tries < kOverloadedTriesElsewhere) return Duration(0);
    return std::min<Duration>(error.retry_after, call.attempt_timeout);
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
  // Sets the outcome to kUnknown if any attempt is in doubt.
  static Error with_outcome(const InDoubtAttempts& in_doubt, Error error) {
    if (in_doubt.exists() && error.outcome == Outcome::kNotApplied)
      error.outcome = Outcome::kUnknown;
    return error;
  }
  Error no_connection_error(const kj::Exception& exception, Error last) const {
    // Not a timeout: the Directory was closed during the wait.
    if (exception.getType() != kj::Exception::Type::OVERLOADED) {
      return make_error(ErrorCode::kCancelled, "the client was closed");
    }
    const std::string connect_error = directory_.connect_error();
    return connect_error.empty() ? last : make_error(connect_error_code(), "{}", connect_error);
  }
  kj::Duration left(Instant deadline) const {
    return to_kj(std::max(Duration(0), deadline - environment_.clock()));
  }
  Duration jittered(Duration most) const {
    const auto half = static_cast<std::uint64_t>(most.count() / 2);
    return Duration(static_cast<std::int64_t>(half + environment_.random() % (half + 1)));
  }

  Environment& environment_;
  Directory& directory_;
};

}  // namespace coord::internal
