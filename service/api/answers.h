// What the answers of all calls have in common.
#pragma once

#include <cstddef>
#include <utility>

#include "raft/base/error.h"
#include "service/api/context.h"

namespace coord::service {

// Responds to any call with a header and a failure.
template <class Call>
void refuse(const Context& api, Call& call, const Error& error) {
  auto out = call.getResults();
  api.fill(out.initHeader());
  api.fail(error, out.initFailure());
}

// Waits for the read barrier, then runs a read in slices. `read()` returns a Scheduler::Slice.
template <class Read>
rpc::Task<Status> read_linearizably(Context& api, Flow& flow, Instant deadline, Lane lane,
                                    Read read) {
  auto gate = api.gate.pass(deadline);
  const Status status = co_await std::move(gate);
  if (!status.ok()) co_return status;
  auto scheduled = api.scheduler.read(flow, lane, deadline, [&](Lane) { return read(); });
  co_return co_await std::move(scheduled);
}

// Returns the final slice of a read that has built its response.
template <class Call>
Scheduler::Slice answered(Call& call, std::size_t records) {
  return {.records = records,
          .bytes = call.getResults().totalSize().wordCount * sizeof(capnp::word)};
}

}  // namespace coord::service
