#include "service/etcd/call.h"

#include <algorithm>
#include <cstddef>
#include <memory>
#include <utility>
#include <vector>

#include "service/etcd/handlers/handlers.h"

namespace coord::service::etcd {

namespace {

// For a failure before the handler runs. A stream that does not require a leader must be retried.
CallStatus not_started(const Method& method, const Call& call, CallStatus status) {
  const bool retries = method.shape == Method::Shape::kBothStreams && !call.requires_leader;
  return retries && status == CallStatus(kNoLeader) ? CallStatus(kTimedOut) : status;
}

rpc::Task<Status> log_in(const Method& method, Call& call, std::string token) {
  call.login = call.logins.find(token);
  if (call.login) co_return Status::success();
  // A holder with a password authenticates first.
  const bool holds = method.kind == Method::Kind::kHolder || method.kind == Method::Kind::kOpen;
  auto login = co_await call.logins.log_in(token, holds ? LoginFor::kHolder : LoginFor::kAnyCall);
  if (!login) co_return login.error();
  call.login = std::move(*login);
  co_return Status::success();
}

void normalize_token(const Method& method, std::string& token) {
  constexpr std::string_view kScheme = "Bearer ";
  // Longer than any of Coord's, so that cutting it makes no token valid.
  constexpr std::size_t kTokenBytesMax = 128;
  if (token.starts_with(kScheme)) token.erase(0, kScheme.size());
  if (token.size() > kTokenBytesMax) token.resize(kTokenBytesMax);
  if (method.kind == Method::Kind::kOpen) token = std::string(Logins::kNoCredentials);
}

// etcd's Go client gets a new token when a watch is refused, but not when the stream fails.
bool continues_anonymously(const Method& method, const Call& call, const Error& login_error) {
  return (method.kind == Method::Kind::kOptionalLogin && call.token.empty()) ||
         (method.kind == Method::Kind::kWatch && login_error.code == ErrorCode::kUnauthenticated);
}

bool lacks_leader(const Call& call) {
  return call.requires_leader && !call.shared.endpoint.has_leader();
}

// Waits for the leader and the login that the handler needs.
rpc::Task<CallStatus> prepare_call(const Method& method, Call& call) {
  if (lacks_leader(call)) {
    // Followers forget a killed leader at once, which is just when its clients reconnect. etcd's Go
    // client gives its watches up at kNoLeader, so an election gets time to finish.
    const Instant until = call.shared.now() + seconds(1);
    const bool elected = co_await frontend::await_leader(call.shared, until);
    if (!elected) co_return kNoLeader;
  }
  Status status = co_await log_in(method, call, call.token);
  if (!status.ok() && continues_anonymously(method, call, status.error())) {
    status = co_await log_in(method, call, std::string(Logins::kNoCredentials));
  }
  if (!status.ok()) co_return not_started(method, call, to_status(status.error()));
  co_return CallStatus();
}

}  // namespace

void Call::send_joined(std::vector<std::string> parts, const Message& last) {
  const std::unique_ptr<Message> whole(last.New());
  for (std::string& part : parts) whole->MergeFromString(std::exchange(part, {}));
  whole->MergeFrom(last);
  send(*whole);
}

CallStatus Call::refine(CallStatus status) const {
  if (!token.empty() || status != CallStatus(kInvalidToken)) return status;
  if (login) login->invalidate();  // the certificate may stand for another user by now
  return logins.has_certificate() ? kPermissionDenied : kNoUser;
}

std::span<const Method> all_methods() {
  static const std::vector<Method> methods = [] {
    std::vector<Method> all;
    for (const std::span<const Method> table : {
             auth_methods(),
             kv_methods(),
             lease_methods(),
             lock_methods(),
             member_methods(),
             maintenance_methods(),
             watch_methods(),
         }) {
      all.insert(all.end(), table.begin(), table.end());
    }
    return all;
  }();
  return methods;
}

const Method* find_method(std::string_view path) {
  const auto methods = all_methods();
  const auto found = std::ranges::find(methods, path, &Method::path);
  return found == methods.end() ? nullptr : &*found;
}

rpc::Task<bool> await_election(Call& call, Instant began, milliseconds timeout) {
  Duration wait = call.requires_leader ? Duration::zero() : Duration(timeout);
  // The client should learn that its request had no effect, rather than time out.
  if (call.deadline) wait = std::min(wait, (*call.deadline - began) / 10 * 9);
  return frontend::await_leader(call.shared, began + wait);
}

rpc::Task<CallStatus> serve(const Method& method, Call& call) {
  call.shared.was_called = true;
  normalize_token(method, call.token);
  call.login = call.logins.find(call.token);
  CallStatus status;
  try {
    if (!call.login || lacks_leader(call)) {
      status = co_await prepare_call(method, call);
    }
    if (status.ok()) {
      std::optional<rpc::Task<void>> renewing;
      if (call.login->expires()) renewing.emplace(call.login->keep_alive());
      status = co_await method.handler(call);
    }
  } catch (const kj::Exception& exception) {
    // The services cancel their calls when the member stops. A write may have been applied.
    status = kTimedOut;
    if (exception.getType() != kj::Exception::Type::DISCONNECTED) {
      status = {Code::kInternal, exception.getDescription().cStr()};
    }
  }
  co_return call.refine(std::move(status));
}

}  // namespace coord::service::etcd
