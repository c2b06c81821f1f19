#include "service/frontend/retry.h"

#include <algorithm>

namespace coord::frontend {

kj::Promise<void> Retry::pause() {
  const Instant now = context_.now();
  const kj::Duration length = to_kj(std::clamp(deadline_, now, now + backoff_.next()) - now);
  return context_.timer().afterDelay(length).exclusiveJoin(context_.endpoint.leader_changed());
}

rpc::Task<bool> await_quota(const Context& context, const Error& error, Instant deadline) {
  if (error.code != ErrorCode::kOverloaded || error.retry_after.count() == 0 ||
      context.now() + error.retry_after >= deadline) {
    co_return false;
  }
  co_await context.timer().afterDelay(to_kj(error.retry_after));
  co_return true;
}

rpc::Task<bool> await_leader(const Context& context, Instant deadline) {
  // A leader may be known and yet unreachable. Without a pause, the caller would then spin.
  constexpr milliseconds kKnownLeaderPause{10};
  while (context.now() < deadline) {
    const bool known = context.endpoint.has_leader();
    Retry retry(context, known ? kKnownLeaderPause : deadline - context.now(), deadline);
    co_await retry.pause();
    if (context.endpoint.has_leader()) co_return true;
  }
  co_return false;
}

}  // namespace coord::frontend
