// Opening and logging in connections, and what follows when members refuse the client.
#include <algorithm>
#include <utility>

#include "client/lib/routing/directory.h"

namespace coord::internal {
namespace {

// After a TLS failure, how long requests fail without another attempt.
constexpr Duration kTlsRetryDelay = seconds(1);
// Bounds a delay that a member asks for.
constexpr Duration kLoginRetryDelayMax = seconds(60);
// Quick redials replace each other before a slower handshake and login can finish.
constexpr Duration kNearConnectMax = milliseconds(250);

}  // namespace

rpc::Task<Result<std::shared_ptr<Connection>>> Directory::open(
    std::string address, std::string& pending_step, std::shared_ptr<Connection> connection) {
  const Instant began = environment_.clock();
  const bool is_new = connection == nullptr;
  try {
    if (is_new) {
      auto dialled = co_await dialer_.dial(address, pending_step);
      if (!dialled.ok()) co_return dialled;
      connection = std::move(dialled).value();
    }
    // An HTTP server waits in silence for the end of its request line.
    pending_step = fmt::format(
        "{} does not answer, though it accepts connections (a stalled member, an HTTP proxy, or "
        "etcd?)",
        address);
    connection->renewing =
        (shortest_ttl_ > Duration(0) || renewals_.use_count() > 1) && !any_names_leader(address);
    const Status status = co_await logins_.log_in(*connection);
    connection->require_open();
    if (status.ok()) {
      if (Endpoint* endpoint = find(address); endpoint != nullptr && is_new)
        endpoint->is_near = environment_.clock() < began + kNearConnectMax;
      co_return connection;
    }
    Error error = status.error();
    // These concern one member, and its message does not say which.
    if (error.code == ErrorCode::kOverloaded || error.code == ErrorCode::kTls) {
      error.message = fmt::format("{}: {}", address, error.message);
    }
    co_return error;
  } catch (const kj::Exception& exception) {
    co_return connect_failure(address, exception);
  }
}

bool Directory::log_in_again(const std::shared_ptr<Connection>& connection) {
  if (closed_) return false;
  Endpoint* endpoint = endpoint_of(*connection);
  // A certificate whose identity is unbound logs in as nobody. Only its successor can help.
  if (logins_.by_certificate() && connection->login_info().locked_out) {
    if (endpoint == nullptr) return true;  // dropped
    if (endpoint->tls_version == dialer_.tls_version()) return false;
    lost(connection);
    return true;
  }
  if (!logins_.may_help(*connection)) return false;
  if (endpoint == nullptr) return true;  // already under way, or dropped
  // The connection stays open, so that the calls in flight get their exact outcomes.
  endpoint->withdrawn = std::exchange(endpoint->connection, nullptr);
  start_connecting(*endpoint);
  if (leader_ == endpoint) set_leader(endpoint);
  return true;
}

// The earliest time for another attempt after a member has refused the client with this error.
Instant Directory::retry_time(const Error& error) const {
  const Instant now = environment_.clock();
  if (error.code == ErrorCode::kUnauthenticated) return logins_.retry_at();
  if (error.code == ErrorCode::kTls) return now + kTlsRetryDelay;
  if (error.code != ErrorCode::kOverloaded) return now;
  return now + std::min<Duration>(error.retry_after, kLoginRetryDelayMax);
}

// Sets refusal_ if no member accepts the client's credentials or TLS settings.
void Directory::check_rejection() {
  const Endpoint* unauthenticated = nullptr;
  const Endpoint* tls = nullptr;
  bool all_failed = true;
  bool all_tls = true;
  for (const auto& endpoint : endpoints_) {
    if (endpoint->connection != nullptr) return;
    if (endpoint->failure == ErrorCode::kUnauthenticated) unauthenticated = endpoint.get();
    if (endpoint->failure == ErrorCode::kTls) tls = endpoint.get();
    all_failed &= endpoint->failures > 0;
    all_tls &= endpoint->failure == ErrorCode::kTls || endpoint->unusable;
  }
  // A wrong password is wrong everywhere. A token or certificate may be unknown to one member only.
  if (unauthenticated != nullptr && (all_failed || logins_.password_refused())) {
    refusal_ = make_error(ErrorCode::kUnauthenticated, "{}", unauthenticated->connect_error)
                   .because(unauthenticated->cause);
    rejected_until_ = logins_.retry_at();
  } else if (tls != nullptr && all_tls) {
    refusal_ = make_error(ErrorCode::kTls, "{}", connect_error());
    rejected_until_ = environment_.clock() + kTlsRetryDelay;
  } else {
    return;
  }
  wanted_ = false;
}

const std::optional<Error>& Directory::refusal() {
  if (rejected_until_.has_value()) take_new_certificate();
  if (!rejected_until_.has_value() || environment_.clock() < *rejected_until_) return refusal_;
  // The user may exist by now, or a certificate may have been replaced.
  for (auto& endpoint : endpoints_) {
    if (endpoint->failure != ErrorCode::kUnauthenticated && endpoint->failure != ErrorCode::kTls) {
      continue;
    }
    endpoint->failure = ErrorCode::kUnreachable;
    endpoint->failures = 0;
    endpoint->connect_error.clear();
  }
  foreign_since_ = Instant::max();
  update_refusal();
  return refusal_;
}

Error Directory::why_unconnected() const {
  const auto failed =
      std::ranges::count_if(endpoints_, [](const auto& each) { return each->failures > 0; });
  for (const ErrorCode code :
       {ErrorCode::kUnauthenticated, ErrorCode::kOverloaded, ErrorCode::kTls}) {
    const auto refuses = [code](const auto& each) { return each->failure == code; };
    const auto first = std::ranges::find_if(endpoints_, refuses);
    if (first != endpoints_.end() && 2 * std::ranges::count_if(endpoints_, refuses) >= failed)
      return make_error(code, "{}", connect_error()).because((*first)->cause);
  }
  return make_error(ErrorCode::kUnreachable, "{}", connect_error());
}

}  // namespace coord::internal
