// Forwards a Cap'n Proto request to the leader, and translates RPC failures into errors.
#pragma once

#include <capnp/capability.h>
#include <kj/debug.h>
#include <kj/exception.h>

#include <utility>

#include "schema/rpc/task.h"
#include "service/api/codec.h"
#include "service/api/context.h"

namespace coord::service {

// The error for a failed RPC to the leader. The outcome is unknown unless the call is unsupported.
Error rpc_failure(const kj::Exception& exception);
Error leader_timed_out();

// Returns the promise's result, or throws OVERLOADED at the deadline.
template <class T>
kj::Promise<T> until(Context& api, Instant deadline, kj::Promise<T> promise) {
  // Slightly after the peer's own deadline, because the peer's error is more specific.
  const auto left = api.remaining_ms(deadline) + 50;
  return promise.exclusiveJoin(
      api.deps.clock.timer.afterDelay(left * kj::MILLISECONDS).then([]() -> kj::Promise<T> {
        return KJ_EXCEPTION(OVERLOADED, "no answer in time");
      }));
}

// Sends `request`, and uses the peer's response as the response to `call`.
template <class Params, class Results>
rpc::Task<Status> forward_call(Context& api, capnp::CallContext<Params, Results> call,
                               Instant deadline, capnp::Request<Params, Results> request) {
  try {
    auto sent = until<capnp::Response<Results>>(api, deadline, request.send());
    const auto response = co_await kj::mv(sent);
    if (response.hasFailure()) co_return decode(response.getFailure());
    call.setResults(response);
    co_return Status::success();
  } catch (const kj::Exception& exception) {
    co_return rpc_failure(exception);
  }
}

}  // namespace coord::service
