#include "service/api/maintenance_calls.h"

#include <utility>

#include "service/api/answers.h"
#include "service/api/decode.h"
#include "service/replica/compactor.h"

namespace coord::service {

namespace {

rpc::Task<Status> compact_here(Context& api, CompactCall call, Instant deadline) {
  const Revision line(call.getParams().getRevision());
  auto compacting = api.deps.compactor.compact(line, deadline);
  const Status status = co_await kj::mv(compacting);
  if (!status.ok()) co_return status;
  auto out = call.getResults();
  api.fill(out.initHeader());
  out.setCompactRevision(api.deps.state.compacted().value());
  co_return Status::success();
}

}  // namespace

rpc::Task<void> serve_compact(Context& api, CompactCall call, Forwarding forwarding) {
  call.allowCancellation();
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  Status status;
  if (call.getParams().getRevision() == 0) {
    status = make_error(ErrorCode::kInvalidArgument, "there is no revision 0");
  } else {
    auto here = [&] { return compact_here(api, call, deadline); };
    auto there = [&](schema::Forward::Client leader) {
      auto request = leader.compactRequest();
      request.setRevision(call.getParams().getRevision());
      request.setDeadlineMs(api.remaining_ms(deadline));
      return pass_on(api, call, deadline, kj::mv(request));
    };
    auto done = api.forwarder.run_on_leader(deadline, forwarding, here, there);
    status = co_await std::move(done);
  }
  if (!status.ok()) refuse(api, call, status.error());
}

}  // namespace coord::service
