// Reading the past, for people.
#include <algorithm>

#include "service/api/answers.h"
#include "service/api/decode.h"
#include "service/api/kv_calls.h"

namespace coord::service {

namespace {

void encode(const KeyVersion& version, schema::KeyVersion::Builder out) {
  out.setRevision(version.revision.value());
  out.setDeleted(version.deleted);
  out.setValue(to_data(version.value));
  out.setTimeMs(version.time_ms);
  out.setAuthor(to_text(version.author));
  out.setCreateRevision(version.create_revision.value());
  out.setVersion(version.version);
  out.setLease(version.lease.value());
}

// Returns how many records were read.
std::size_t answer_history(const Context& api, HistoryCall& call) {
  const auto params = call.getParams();
  const auto found = api.deps.state.history({.key = view(params.getKey()),
                                             .limit = params.getLimit(),
                                             .cursor = view(params.getCursor())});
  if (!found) {
    refuse(api, call, found.error());
    return 1;
  }
  auto out = call.getResults();
  api.fill(out.initHeader());
  auto versions = out.initVersions(static_cast<unsigned>(found->items.size()));
  for (unsigned i = 0; i < versions.size(); ++i) encode(found->items[i], versions[i]);
  out.setCursor(to_data(found->cursor));
  out.setCompactRevision(found->compacted.value());
  return found->items.size();
}

}  // namespace

rpc::Task<void> serve_history(Context& api, Flow& flow, HistoryCall call) {
  call.allowCancellation();
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  auto reading = read_linearizably(api, flow, deadline, Lane::kListings,
                                   [&] { return answered(call, answer_history(api, call)); });
  const Status status = co_await std::move(reading);
  if (!status.ok()) refuse(api, call, status.error());
}

rpc::Task<void> serve_revision_at(Context& api, RevisionAtCall call) {
  call.allowCancellation();
  auto gate = api.gate.pass(api.deadline(call.getParams().getDeadlineMs()));
  const Status status = co_await std::move(gate);
  if (!status.ok()) co_return refuse(api, call, status.error());
  if (Status known = api.levels.require(2, "reading by time"); !known.ok()) {
    co_return refuse(api, call, known.error());
  }
  std::uint64_t time_ms = call.getParams().getTimeMs();
  if (call.getParams().getAgo()) {
    const std::uint64_t now_ms = api.deps.clock.wall_ms();
    time_ms = now_ms - std::min(now_ms, time_ms);
  }
  const auto found = api.deps.state.revision_at(time_ms);
  if (!found) co_return refuse(api, call, found.error());
  auto out = call.getResults();
  api.fill(out.initHeader());
  out.setRevision(found->value());
}

}  // namespace coord::service
