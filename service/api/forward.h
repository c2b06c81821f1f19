// Forwards a Cap'n Proto request to the leader, and translates RPC failures into errors.
#pragma once

#include <capnp/capability.h>
#include <kj/debug.h>
#include <kj/exception.h>

#include <utility>

#include "schema/rpc/task.h"
#include "service/api/calls.h"
#include "service/api/codec.h"

namespace coord::service {

// The error for a failed RPC to the leader. The outcome is unknown unless the call is unsupported.
Error rpc_failure(const kj::Exception& exception);
Error leader_timed_out();

// The leader's capability for requests or results that may be large. Only at the start of a
// forwarder's remote attempt.
schema::Forward::Client bulk_leader(Context& api);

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
template <class Call, class Params, class Results>
rpc::Task<Status> forward_call(Context& api, Call call, Instant deadline,
                               capnp::Request<Params, Results> request) {
  try {
    const auto response = co_await until<capnp::Response<Results>>(api, deadline, request.send());
    if (response.hasFailure()) co_return decode(response.getFailure());
    call.setResults(response);
    co_return Status::success();
  } catch (const kj::Exception& exception) {
    co_return rpc_failure(exception);
  }
}

// Serves a call by `local` on the leader. Other members send it `make_request(leader, params)`.
template <class Call, class MakeRequest>
kj::Promise<void> serve_on_leader(Context& api, Call call, const Caller& caller,
                                  rpc::Task<Status> (*local)(Context&, Call, Instant),
                                  MakeRequest make_request) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  kj::Promise<Status> done = api.forwarder.run_on_leader(
      deadline, forwarding_for(caller),
      [&api, call, deadline, local] { return local(api, call, deadline); },
      [&api, call, deadline, make_request](schema::Forward::Client leader) mutable {
        auto request = make_request(leader, call.getParams());
        request.setDeadlineMs(api.remaining_ms(deadline));
        return forward_call(api, call, deadline, kj::mv(request));
      });
  return done.then([&api, call](const Status& status) mutable {
    if (!status.ok()) refuse(api, call, status.error());
  });
}

}  // namespace coord::service
