#include "service/etcd/handlers/range_pages.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "schema/codec.h"
#include "service/api/endpoint.h"

namespace coord::service::etcd {

namespace {

constexpr int kSnapshotRestartsMax = 3;
// How long one page of a read that has begun may wait for the rate quota.
constexpr seconds kPagePauseMax{30};

constexpr std::uint32_t kOwnWritesWaitMs = 500;

// Not etcd's "compacted": clients take that to be about a revision that they asked for.
constexpr KnownError kOvertakenByCompaction{
    Code::kUnavailable,
    "compactions keep overtaking this read: set a limit, or compact to older revisions"};

Result<RangePage> to_page(schema::ReadResult::Reader result, std::vector<KeyValue> items) {
  if (result.isFailure()) return decode(result.getFailure());
  const auto range = result.getRange();
  return RangePage{.items = std::move(items),
                   .revision = range.getRevision(),
                   .count = range.getCount(),
                   .more = range.getMore(),
                   .cursor = std::string(view(range.getCursor()))};
}

}  // namespace

PageQuery query_of(const pb::RangeRequest& request) {
  return {.keys = Keys::of(request),
          .revision = static_cast<std::uint64_t>(std::max<std::int64_t>(request.revision(), 0)),
          .keys_only = request.keys_only(),
          .count_only = request.count_only()};
}

Batcher::Freshness freshness_of(const pb::RangeRequest& request) {
  return request.serializable() ? Batcher::Freshness::kSerializable
                                : Batcher::Freshness::kLinearizable;
}

void convert(const PageQuery& query, schema::Read::Builder out) {
  convert(query.keys, out.initRange());
  out.setSkipReserved(query.keys.skips_reserved());
  out.setRevision(query.revision);
  out.setLimit(query.limit);
  out.setKeysOnly(query.keys_only);
  out.setCountOnly(query.count_only);
  if (!query.cursor.empty()) out.setCursor(to_data(query.cursor));
}

rpc::Task<void> await_own_writes(Call& call) {
  const std::uint64_t revision = call.shared.unapplied_revision;
  if (revision == 0) co_return;
  DirectRead read(0);
  read.params().initConsistency().setAtLeast(revision);
  read.params().setDeadlineMs(kOwnWritesWaitMs);
  co_await call.login->send(read);
  const auto reply = read.results();
  const bool waited =
      !reply.hasFailure() || decode(reply.getFailure()).code != ErrorCode::kOverloaded;
  if (waited && call.shared.unapplied_revision == revision) call.shared.unapplied_revision = 0;
}

rpc::Task<CallStatus> Snapshot::read(std::span<const PageQuery> queries, ReadReply& reply,
                                     const ItemSink* sink) {
  const Instant give_up = call_.shared.now() + kPagePauseMax;
  constexpr std::size_t kQueryBytes = 256;
  std::vector<std::vector<KeyValue>> items(queries.size());
  bool has_items = false;  // a repeated call would deliver them twice
  const DirectRead::Sink receive = [&](std::size_t index, const ItemView& item) {
    has_items = true;
    if (sink != nullptr) return (*sink)(item);
    items[index].push_back(item.copy());
  };
  DirectRead request(kQueryBytes * queries.size());
  request.sink = &receive;
  fill(queries, request.params());
  for (;;) {
    request.params().setDeadlineMs(call_.deadline_ms());
    co_await call_.login->send(request);
    const auto received = request.results();
    if (!received.hasFailure()) {
      if (revision_ == 0) pin(queries, received);
      for (unsigned i = 0; i < items.size(); ++i) {
        reply.push_back(to_page(received.getResults()[i], std::move(items[i])));
      }
      co_return CallStatus();
    }
    // A read that has begun slows down: it could never finish if it has more pages than the quota.
    const Error error = decode(received.getFailure());
    if (revision_ == 0 || has_items) co_return to_status(error);
    const bool again = co_await frontend::await_quota(call_.shared, error, give_up);
    if (!again) co_return to_status(error);
  }
}

void Snapshot::fill(std::span<const PageQuery> queries, schema::Kv::ReadParams::Builder out) const {
  auto reads = out.initReads(list_size(queries.size()));
  for (unsigned i = 0; i < reads.size(); ++i) {
    convert(queries[i], reads[i]);
    if (queries[i].revision == 0) reads[i].setRevision(revision_);
  }
  if (revision_ == 0) {
    convert(freshness_, out.initConsistency());
  } else {
    out.initConsistency().setLocal();
  }
}

void Snapshot::pin(std::span<const PageQuery> queries, schema::Kv::ReadResults::Reader reply) {
  convert(reply.getHeader(), header_);
  // The header is from the end of the call. A client that watches from the revision that it is
  // given would miss the changes made while the call ran.
  const auto results = reply.getResults();
  for (unsigned i = 0; i < results.size(); ++i) {
    if (queries[i].revision != 0 || !results[i].isRange()) continue;
    const auto revision = static_cast<std::int64_t>(results[i].getRange().getRevision());
    header_.set_revision(std::max<std::int64_t>(revision, 1));
    break;
  }
  revision_ = static_cast<std::uint64_t>(header_.revision());
}

CallStatus Snapshot::status_of(const PageQuery& query, const Error& error) {
  compacted_ = query.revision == 0 && error.code == ErrorCode::kCompacted;
  return to_status(error);
}

bool Snapshot::restart_after(CallStatus& status) {
  if (!std::exchange(compacted_, false)) return false;
  status = kOvertakenByCompaction;
  revision_ = 0;
  return ++restarts_ <= kSnapshotRestartsMax;
}

rpc::Task<CallStatus> Pages::next(std::size_t keys_max, const ItemSink* sink) {
  query_.limit = static_cast<std::uint32_t>(std::min(keys_max, kKeysMax));
  // The previous page is not kept while this one waits for its turn.
  const std::string cursor = std::exchange(page_, {}).cursor;
  PageQuery query = query_;
  query.cursor = cursor;
  ReadReply reply;
  const CallStatus status = co_await snapshot_.read(std::span(&query, 1), reply, sink);
  if (!status.ok()) co_return status;
  if (!reply[0].ok()) co_return snapshot_.status_of(query, reply[0].error());
  page_ = std::move(*reply[0]);
  co_return CallStatus();
}

rpc::Task<CallStatus> Pages::count_rest() {
  query_.count_only = true;
  CallStatus status;
  while (status.ok() && !done()) status = co_await next(0);
  co_return status;
}

rpc::Task<CallStatus> Pages::set_count(RememberedCounts& counts, const Returned& returned,
                                       pb::RangeResponse& response) {
  const bool wants_keys = !query_.count_only;
  std::optional<std::uint64_t> total = page_.count;
  if (!done()) {
    const Keys& keys = query_.keys;
    RememberedCounts::Scope scope{page_.revision, keys.skips_reserved(),
                                  std::string(keys.range_end)};
    total = counts.count_from(scope, keys.key);
    if (!total) {
      const CallStatus status = co_await count_rest();
      if (!status.ok()) co_return status;
      total = page_.count;
    }
    counts.remember(std::move(scope), returned.last_key, *total - returned.keys);
  }
  response.set_count(static_cast<std::int64_t>(*total));
  response.set_more(wants_keys && *total > returned.keys);
  co_return CallStatus();
}

}  // namespace coord::service::etcd
