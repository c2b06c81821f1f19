// Carries the writes or the renewals of a follower's clients to the leader. The small calls of one
// turn share a request, across connections and users. That request is only an envelope: the leader
// serves each call by itself, with its own origin, deadline, limits and outcome. It answers writes
// only when all have ended, so one that it may queue must go alone. Renewals that need a slow
// commit are left behind instead, and the follower fetches their answers.
//
// The calls of a connection leave in the order of forward(). Loop thread.
#pragma once

#include <capnp/capability.h>
#include <kj/async.h>

#include <cstddef>
#include <functional>
#include <memory>

#include "raft/base/result.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/admission/scheduler.h"
#include "service/api/direct_calls.h"

namespace coord::service {

struct Context;

using SharedCall = capnp::CallContext<schema::SharedCalls, schema::SharedAnswers>;

template <class Params, class Results>
class Relay final {
 public:
  struct Outgoing {
    Instant deadline = {};
    const Flow* flow = nullptr;  // calls with the same one keep their order
    std::size_t bytes = 0;       // of its parameters
    bool may_share = true;
  };
  // Sets the parameters for the leader.
  using Fill = std::function<void(typename Params::Builder)>;

  explicit Relay(Context& api) : api_(api) {}
  ~Relay() noexcept {}

  // As forward_call(). Calls `fill` before it returns, and throws if that throws. A shared request
  // is cancelled when the tasks of all its calls are dropped.
  rpc::Task<Status> forward(schema::Forward::Client leader, CallRef<Params, Results> call,
                            const Outgoing& outgoing, const Fill& fill);
  // Must be called at the end of every turn of the loop.
  void flush();
  bool needs_flush() const { return !unsent_.expired(); }

  // The leader's side. `connection` is that of the peer.
  static rpc::Task<void> serve(Context& api, std::shared_ptr<DirectCalls> connection,
                               SharedCall shared);

 private:
  class Batch;
  using Answer = schema::SharedAnswers::Answer::Reader;

  rpc::Task<Status> await_answer(std::shared_ptr<Batch> batch, kj::Promise<Answer> answered,
                                 CallRef<Params, Results> call, Instant deadline);

  Context& api_;
  std::weak_ptr<Batch> unsent_;  // the tasks of its calls own a batch
};

using WriteRelay = Relay<schema::Kv::WriteParams, schema::Kv::WriteResults>;
using RenewalRelay = Relay<schema::Lease::RenewParams, schema::Lease::RenewResults>;

}  // namespace coord::service
