// Sends a Cap'n Proto request on to the leader, and translates the ways in which that fails.
#pragma once

#include <capnp/capability.h>
#include <kj/debug.h>
#include <kj/exception.h>

#include <utility>

#include "schema/rpc/task.h"
#include "service/api/context.h"
#include "service/api/decode.h"

namespace coord::service {

// What a broken call to another member means. Nobody can say how far the request came.
Error broken_call(const kj::Exception& exception);
Error no_answer_in_time();

// The other member's answer, or an exception of type DISCONNECTED or OVERLOADED at the deadline.
template <class T>
kj::Promise<T> until(Context& api, Instant deadline, kj::Promise<T> promise) {
  // A little later than the other side's own deadline, whose answer says more.
  const auto left = api.remaining_ms(deadline) + 50;
  return promise.exclusiveJoin(
      api.deps.clock.timer.afterDelay(left * kj::MILLISECONDS).then([]() -> kj::Promise<T> {
        return KJ_EXCEPTION(OVERLOADED, "no answer in time");
      }));
}

// The answer of another member, as our own.
template <class Params, class Results>
rpc::Task<Status> pass_on(Context& api, capnp::CallContext<Params, Results> call, Instant deadline,
                          capnp::Request<Params, Results> request) {
  try {
    auto sent = until<capnp::Response<Results>>(api, deadline, request.send());
    const auto response = co_await kj::mv(sent);
    if (response.hasFailure()) co_return decode(response.getFailure());
    call.setResults(response);
    co_return Status::success();
  } catch (const kj::Exception& broken) {
    co_return broken_call(broken);
  }
}

}  // namespace coord::service
