#include "service/etcd/handlers/range.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>

#include "schema/codec.h"
#include "schema/limits.h"
#include "schema/model.h"
#include "schema/selection.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/handlers.h"
#include "service/etcd/handlers/kv_operations.h"

namespace coord::service::etcd {

namespace {

// An item's size without its key and value: serialized, and as an object.
constexpr std::size_t kSerializedItemBytes = 32;
constexpr std::size_t kItemObjectBytes = 192;
// For serialized items in key order, which are cheap to build and to free. gRPC's limit is 2 GiB.
constexpr std::size_t kPlainRangeBytesMax = 2000 * limits::kMiB;
// Short, because clients repeat a read, and another member may have a leader.
constexpr milliseconds kReadLeaderTimeout{1000};
constexpr kj::Duration kTurnTimeout = 30 * kj::SECONDS;

constexpr KnownError kNoRoomForRange{
    Code::kResourceExhausted,
    "this member's memory for clients is in use (client-memory): try again, or set a limit"};

// Moves the first keys to the sink. Returns whether any are left.
bool move_page(Selector<KeyValue>& selected, const pb::RangeRequest& request,
               const ItemSink& sink) {
  const std::size_t bytes_before = selected.bytes();
  for (std::size_t i = 0; i < Pages::kKeysMax && !selected.kept().empty(); ++i) {
    if (bytes_before - selected.bytes() >= limits::kResponseBytesMax) break;
    KeyValue item = selected.take_first();
    if (request.keys_only()) item.value.clear();
    sink(ItemView::of(item));
  }
  return !selected.kept().empty();
}

// The most frequent read, which shares a call with others. Nullopt if it needs a call of its own.
rpc::Task<std::optional<CallStatus>> read_one_key(Call& call, const pb::RangeRequest& request,
                                                  pb::RangeResponse& response) {
  const PageQuery query = query_of(request);
  const auto answer = co_await call.login->batcher().read(
      freshness_of(request), call.deadline,
      [&query](schema::Read::Builder out) { convert(query, out); });
  if (const auto& error = answer.error) {
    const bool crowded_out =
        error->code == ErrorCode::kOverloaded && error->retry_after.count() == 0;
    const bool overtaken = error->code == ErrorCode::kCompacted && query.revision == 0;
    if (crowded_out || overtaken) co_return std::nullopt;
    co_return to_status(*error);
  }
  const auto range = answer.result.getRange();
  if (!call.shared.memory.has_room() &&
      range.totalSize().wordCount * sizeof(capnp::word) > frontend::MemoryBudget::kSmallBytes) {
    co_return std::nullopt;
  }
  convert(answer.header, *response.mutable_header());
  if (query.revision == 0) set_revision(range.getRevision(), *response.mutable_header());
  convert(range, response);
  co_return CallStatus();
}

rpc::Task<CallStatus> answer_range(Call& call, const pb::RangeRequest& request,
                                   pb::RangeResponse& response, Delivery delivery) {
  const bool sends = delivery == Delivery::kSend;
  if (CallStatus status = check(request); !status.ok()) co_return status;
  if (request.serializable()) co_await await_own_writes(call);
  if (Keys::of(request).is_single() && !selects(request)) {
    std::optional<CallStatus> status = co_await read_one_key(call, request, response);
    if (status && status->ok() && sends) call.send(response);
    if (status) co_return std::move(*status);
  }
  std::vector<std::string> parts;
  const CallStatus status =
      co_await read_whole_range(call, request, response, sends ? &parts : nullptr);
  if (status.ok() && sends) call.send_joined(std::move(parts), response);
  co_return status;
}

}  // namespace

rpc::Task<CallStatus> serve_range(Call& call) {
  return serve_request(call, answer_range, kReadLeaderTimeout, Delivery::kSend);
}

rpc::Task<CallStatus> read_range(Call& call, const pb::RangeRequest& request,
                                 pb::RangeResponse& response) {
  return answer_range(call, request, response, Delivery::kReturn);
}

rpc::Task<CallStatus> read_whole_range(Call& call, const pb::RangeRequest& request,
                                       pb::RangeResponse& response,
                                       std::vector<std::string>* parts) {
  Snapshot snapshot(call, freshness_of(request));
  RangeReader::Options options{.serializes = parts != nullptr};
  if (options.serializes && !selects(request) && request.limit() <= 0) {
    options.bytes_max = kPlainRangeBytesMax;
  }
  RangeReader reader(call.shared, snapshot, options);
  for (;;) {
    CallStatus status = co_await reader.read(request, response);
    if (status.ok()) break;
    response = pb::RangeResponse();
    const bool again = co_await reader.restart_after(status);
    if (!again) co_return status;
  }
  *response.mutable_header() = snapshot.header();
  std::vector<std::string> items = reader.release();
  if (parts != nullptr) *parts = std::move(items);
  co_return CallStatus();
}

rpc::Task<CallStatus> RangeReader::read(const pb::RangeRequest& request,
                                        pb::RangeResponse& response) {
  auto reading =
      selects(request) ? read_selected(request, response) : read_in_key_order(request, response);
  CallStatus status = co_await std::move(reading);
  co_return status.ok() ? make_room() : status;
}

std::size_t RangeReader::bytes_max() const {
  return std::min(options_.bytes_max, shared_.memory.bytes_max() / 2);
}

std::size_t RangeReader::page_bytes_max(const pb::RangeRequest& request) const {
  if (request.limit() <= 0) return SIZE_MAX;
  const std::size_t left = bytes_max() - std::min(bytes_, bytes_max());
  // The later ranges of a transaction need room too.
  return options_.serializes ? left : left - left / 4;
}

CallStatus RangeReader::check_size() const {
  if (bytes_ <= bytes_max()) return {};
  return {
      Code::kResourceExhausted,
      fmt::format("the response would take more than {} MiB{}: set a limit, and read the range "
                  "in pages",
                  bytes_max() / limits::kMiB,
                  bytes_max() < options_.bytes_max ? ", half of the member's client-memory" : "")};
}

CallStatus RangeReader::make_room(std::size_t bytes) {
  bytes_ += bytes;
  if (bytes_ <= frontend::MemoryBudget::kSmallBytes) return {};
  if (CallStatus status = check_size(); !status.ok()) return status;
  share_.hold(bytes_);
  if (turn_ != nullptr || shared_.memory.has_room()) return {};
  if (shared_.memory.has_room(share_.bytes())) turn_ = shared_.range_turn.try_lock();
  return turn_ != nullptr ? CallStatus() : CallStatus(kNoRoomForRange);
}

rpc::Task<bool> RangeReader::restart_after(CallStatus& status) {
  release();
  if (status != CallStatus(kNoRoomForRange)) co_return snapshot_.restart_after(status);
  bool in_time = true;
  auto timeout = shared_.timer().afterDelay(kTurnTimeout).then([&in_time] { in_time = false; });
  co_await timeout.exclusiveJoin(await_turn());
  co_return in_time;
}

rpc::Task<void> RangeReader::await_turn() {
  turn_ = co_await shared_.range_turn.lock();
  for (;;) {
    auto room = shared_.memory.room();
    if (room == nullptr) co_return;
    KJ_IF_MAYBE (freed, room) co_await kj::mv(*freed);
  }
}

std::vector<std::string> RangeReader::release() {
  bytes_ = 0;
  share_.hold(0);
  turn_ = nullptr;
  return std::exchange(parts_, {}).finish();
}

rpc::Task<CallStatus> RangeReader::read_in_key_order(const pb::RangeRequest& request,
                                                     pb::RangeResponse& response) {
  std::size_t limit = limit_of(request);
  std::size_t room = page_bytes_max(request);
  Pages pages(snapshot_, query_of(request));
  Pages::Returned returned;
  const ItemSink sink = [&](const ItemView& item) {
    const std::size_t bytes = item.key.size() + item.value.size() +
                              (options_.serializes ? kSerializedItemBytes : kItemObjectBytes);
    if (bytes > room && returned.keys > 0) limit = returned.keys;
    if (returned.keys == limit) return;
    add(item, response);
    ++returned.keys;
    returned.last_key = item.key;
    bytes_ += bytes;
    room -= std::min(room, bytes);
  };
  for (;;) {
    CallStatus status = co_await pages.next(limit - returned.keys, &sink);
    if (!status.ok()) co_return status;
    if (pages.done()) break;
    // Also before the count: counts are queued, so many pages may wait for theirs.
    status = make_room();
    if (!status.ok()) co_return status;
    if (returned.keys == limit) break;
  }
  co_return co_await pages.set_count(shared_.range_counts, returned, response);
}

rpc::Task<CallStatus> RangeReader::read_selected(const pb::RangeRequest& request,
                                                 pb::RangeResponse& response) {
  Selector<KeyValue> selected(selection_of(request), limit_of(request), page_bytes_max(request));
  PageQuery query = query_of(request);
  query.keys_only = request.keys_only() && request.sort_target() != pb::RangeRequest::VALUE;
  Pages pages(snapshot_, query);
  const std::size_t bytes_before = bytes_;
  while (!pages.done()) {
    CallStatus status = make_room();
    if (status.ok()) status = co_await pages.next();
    if (!status.ok()) co_return status;
    for (KeyValue& item : pages.take_items()) selected.offer(std::move(item));
    bytes_ = bytes_before + selected.bytes();
  }
  const ItemSink sink = [&](const ItemView& item) { add(item, response); };
  while (move_page(selected, request, sink)) {
    co_await shared_.timer().afterDelay(0 * kj::NANOSECONDS);  // the next turn
  }
  response.set_count(static_cast<std::int64_t>(pages.page().count));
  response.set_more(selected.more());
  co_return CallStatus();
}

void RangeReader::add(const ItemView& item, pb::RangeResponse& response) {
  if (options_.serializes) return parts_.add(item);
  convert(item.copy(), *response.add_kvs());
}

}  // namespace coord::service::etcd
