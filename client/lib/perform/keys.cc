// Key history and lease operations. Batched reads and writes are in reads.cc and writes.cc.
#include <algorithm>
#include <utility>

#include "client/lib/perform/perform.h"
#include "client/lib/routing/convert.h"

namespace coord::internal {

rpc::Task<Status> perform(Core& core, op::History& op, HistoryResult& result) {
  const Call call{.route = Route::kAny, .deadline = core.deadline(op.options.timeout)};
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.kv().historyRequest();
    request.setKey(to_data(op.key));
    request.setLimit(
        static_cast<std::uint32_t>(std::min<std::size_t>(op.options.limit, UINT32_MAX)));
    request.setCursor(to_data(op.options.cursor));
    return attempt.send(kj::mv(request), [&](auto answer) {
      result.versions = decode_all(answer.getVersions(), to_key_version);
      result.cursor = to_string(answer.getCursor());
      result.compact_revision = Revision(answer.getCompactRevision());
      result.header = to_header(answer.getHeader());
    });
  });
}

rpc::Task<Status> perform(Core& core, op::RevisionAt& op, Revision& result) {
  // Ask the leader: it can name the members whose version prevents recording timestamps.
  return core.calls().retry({.deadline = core.deadline(op.timeout)}, [&](Attempt attempt) {
    auto request = attempt.connection.kv().revisionAtRequest();
    request.setTimeMs(static_cast<std::uint64_t>(std::max(milliseconds(0), op.time).count()));
    request.setAgo(op.ago);
    return attempt.send(kj::mv(request),
                        [&](auto answer) { result = Revision(answer.getRevision()); });
  });
}

rpc::Task<Status> perform(Core& core, op::LeaseRenew& op, milliseconds& result) {
  const Call call{.deadline = core.deadline(op.timeout), .changes = true};
  return core.calls().retry(call, [&, tracked = core.calls().track_renewal()](Attempt attempt) {
    return send_renewal(attempt, op.id,
                        [&](const RenewalResult& renewal) { result = renewal.ttl; });
  });
}

rpc::Task<Status> perform(Core& core, op::LeaseGet& op, LeaseInfo& result) {
  return core.calls().retry({.deadline = core.deadline(op.timeout)}, [&](Attempt attempt) {
    auto request = attempt.connection.lease().getRequest();
    request.setId(op.id.value());
    return attempt.send(kj::mv(request), [&](auto answer) {
      result = to_lease_info(answer.getInfo());
      result.keys = to_strings(answer.getKeys());
    });
  });
}

rpc::Task<Status> perform(Core& core, op::LeaseList& op, std::vector<LeaseInfo>& result) {
  const Call call{.deadline = core.deadline(op.timeout)};
  return core.calls().read_pages(call, [&](Attempt attempt, Calls::Position& position) {
    auto request = attempt.connection.lease().listRequest();
    request.setSessionsOnly(op.sessions_only);
    if (!result.empty()) request.setAfter(result.back().id.value());
    return attempt.send(kj::mv(request), [&](auto answer) {
      auto page = decode_all(answer.getLeases(), to_lease_info);
      position.more = answer.getMore() && !page.empty();
      std::move(page.begin(), page.end(), std::back_inserter(result));
    });
  });
}

}  // namespace coord::internal
