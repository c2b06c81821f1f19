#include "service/etcd/range.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>

#include "service/etcd/convert.h"
#include "service/etcd/handlers.h"
#include "service/etcd/kv_operations.h"

namespace coord::service::etcd {

namespace {

// What an item takes beside its key and value: serialized, and as an object.
constexpr std::size_t kSerializedItemBytes = 32;
constexpr std::size_t kItemObjectBytes = 192;
// A small response never waits for large ones.
constexpr std::size_t kUncountedBytes = 64 * limits::kKiB;

Batcher::Freshness freshness_of(const pb::RangeRequest& request) {
  return request.serializable() ? Batcher::Freshness::kSerializable
                                : Batcher::Freshness::kLinearizable;
}

// The most frequent read, which shares a call with others. Nullopt if it needs a call of its own.
rpc::Task<std::optional<CallStatus>> read_one_key(Call& call, const pb::RangeRequest& request,
                                                  pb::RangeResponse& response) {
  const PageQuery query = query_of(request);
  auto reading =
      call.login->batcher().read(freshness_of(request), call.deadline,
                                 [&query](schema::Read::Builder out) { convert(query, out); });
  const auto answer = co_await kj::mv(reading);
  if (const auto& error = answer.error) {
    const bool crowded_out =
        error->code == ErrorCode::kOverloaded && error->retry_after.count() == 0;
    const bool overtaken = error->code == ErrorCode::kCompacted && query.revision == 0;
    if (crowded_out || overtaken) co_return std::nullopt;
    co_return to_status(*error);
  }
  const auto range = answer.result.getRange();
  convert(answer.header, *response.mutable_header());
  if (query.revision == 0) set_revision(range.getRevision(), *response.mutable_header());
  for (const auto item : range.getItems()) convert(item, *response.add_kvs());
  response.set_count(static_cast<std::int64_t>(range.getCount()));
  co_return CallStatus();
}

// With `sends`, the response is sent here, because its memory counts until the client has read it.
rpc::Task<CallStatus> read_pages(Call& call, const pb::RangeRequest& request,
                                 pb::RangeResponse& response, bool sends) {
  Snapshot snapshot(call, freshness_of(request));
  for (;;) {
    std::vector<std::string> parts;
    RangeReader reader(call.shared, snapshot, sends ? &parts : nullptr);
    response.Clear();
    CallStatus status = co_await reader.read(request, response);
    if (snapshot.restart_after(status)) continue;
    if (!status.ok()) co_return status;
    *response.mutable_header() = snapshot.header();
    if (!sends) co_return status;
    if (parts.empty()) {
      call.send(response);
    } else {
      call.send_joined(std::move(parts), response);
      response = pb::RangeResponse();
      co_await call.drained();
    }
    co_return status;
  }
}

rpc::Task<CallStatus> answer_range(Call& call, const pb::RangeRequest& request,
                                   pb::RangeResponse& response, bool sends) {
  if (CallStatus status = check(request); !status.ok()) co_return status;
  if (Keys::of(request).is_single()) {
    std::optional<CallStatus> status = co_await read_one_key(call, request, response);
    if (status && status->ok() && sends) call.send(response);
    if (status) co_return std::move(*status);
  }
  co_return co_await read_pages(call, request, response, sends);
}

}  // namespace

rpc::Task<CallStatus> serve_range(Call& call) {
  pb::RangeRequest request;
  const bool received = co_await call.receive(request);
  if (!received) co_return CallStatus{Code::kInternal, "the call has no request message"};
  pb::RangeResponse response;
  co_return co_await answer_range(call, request, response, /*sends=*/true);
}

rpc::Task<CallStatus> read_range(Call& call, const pb::RangeRequest& request,
                                 pb::RangeResponse& response) {
  return answer_range(call, request, response, /*sends=*/false);
}

rpc::Task<CallStatus> RangeReader::read(const pb::RangeRequest& request,
                                        pb::RangeResponse& response) {
  CallStatus status = co_await read_in_key_order(request, response);
  if (status.ok() && is_large()) status = co_await make_room();
  co_return status;
}

rpc::Task<CallStatus> RangeReader::make_room() {
  return share_.resize(bytes_ > kUncountedBytes ? bytes_ : 0);
}

void RangeReader::append(schema::KeyValue::Reader item, pb::RangeResponse& response) {
  convert(item, *response.add_kvs());
  bytes_ += item.getKey().size() + item.getValue().size() +
            (parts_ != nullptr ? kSerializedItemBytes : kItemObjectBytes);
}

rpc::Task<CallStatus> RangeReader::read_in_key_order(const pb::RangeRequest& request,
                                                     pb::RangeResponse& response) {
  const std::size_t limit = limit_of(request);
  Pages pages(snapshot_, query_of(request));
  std::size_t returned = 0;
  for (;;) {
    CallStatus status = co_await pages.next(limit - returned);
    if (!status.ok()) co_return status;
    for (const auto item : pages.items()) append(item, response);
    returned += pages.items().size();
    if (pages.done() || returned == limit) break;
    end_part(response);
    status = co_await make_room();
    if (!status.ok()) co_return status;
  }
  const CallStatus status = co_await count(Keys::of(request), pages, response);
  response.set_more(!request.count_only() && static_cast<std::size_t>(response.count()) > returned);
  co_return status;
}

// Counts the whole range. Unless `pages` is done, `response` ends with the last key that was read.
rpc::Task<CallStatus> RangeReader::count(const Keys& keys, Pages& pages,
                                         pb::RangeResponse& response) {
  const std::uint64_t returned = pages.count_so_far();
  std::optional<std::uint64_t> total = returned;
  if (!pages.done()) {
    RememberedCounts::Scope scope{pages.revision(), keys.skips_reserved(),
                                  std::string(keys.range_end)};
    total = shared_.range_counts.count_from(scope, keys.key);
    if (!total) {
      // Counts take turns, so many pages may wait here.
      CallStatus status = co_await make_room();
      if (status.ok()) status = co_await pages.count_rest();
      if (!status.ok()) co_return status;
      total = pages.count_so_far();
    }
    shared_.range_counts.remember(std::move(scope), response.kvs().rbegin()->key(),
                                  *total - returned);
  }
  response.set_count(static_cast<std::int64_t>(*total));
  co_return CallStatus();
}

void RangeReader::end_part(pb::RangeResponse& response) {
  if (parts_ == nullptr) return;
  parts_->push_back(response.SerializeAsString());
  // Not Clear(), after which each reused item would keep the largest value that it ever had.
  response = pb::RangeResponse();
}

}  // namespace coord::service::etcd
