// etcd's KV service: its table of methods, and Put, DeleteRange and Compact.
#include <array>
#include <cstdint>
#include <optional>
#include <span>

#include "service/etcd/convert.h"
#include "service/etcd/handlers/handlers.h"
#include "service/etcd/handlers/kv_operations.h"
#include "service/etcd/handlers/range.h"
#include "service/etcd/handlers/txn.h"

namespace coord::service::etcd {

namespace {

// For a client without a deadline, where the services' default is too short for a large store.
constexpr milliseconds kBulkWorkTimeout = seconds(60);

rpc::Task<CallStatus> put_key(Call& call, const pb::PutRequest& request,
                              pb::PutResponse& response) {
  if (CallStatus status = check(request); !status.ok()) co_return status;
  const auto answer = co_await call.login->batcher().write(
      weight_of(request), call.deadline,
      [&request](schema::Write::Builder out) { convert(request, out.initPut()); });
  if (answer.error) co_return to_status(*answer.error);
  convert(answer, *response.mutable_header());
  convert(answer.result.getPut(), response);
  co_return CallStatus();
}

void fill_delete(const pb::DeleteRequest& request, schema::Write::Builder out) {
  if (!request.prev_kv() || Keys::of(request).is_single()) {
    return convert(request, out.initDelete());
  }
  // Such a transaction may return more bytes than a plain delete.
  auto txn = out.initTxn();
  txn.setComparesFirst(true);
  convert(request, txn.initThen(1)[0].initDelete());
}

schema::DeleteResult::Reader delete_result(schema::WriteResult::Reader result) {
  return result.isTxn() ? result.getTxn().getResults()[0].getDelete() : result.getDelete();
}

rpc::Task<CallStatus> delete_keys(Call& call, const pb::DeleteRequest& request,
                                  pb::DeleteResponse& response) {
  if (CallStatus status = check(request); !status.ok()) co_return status;
  const Weight weight = weight_of(request);
  std::optional<Instant> deadline = call.deadline;
  if (!deadline && weight.has_range) {
    deadline = call.shared.now() + kBulkWorkTimeout;
  }
  const auto answer = co_await call.login->batcher().write(
      weight, deadline, [&request](schema::Write::Builder out) { fill_delete(request, out); });
  if (answer.error) co_return status_of_write(*answer.error, weight, call.shared.options.limits);
  convert(answer, *response.mutable_header());
  convert(delete_result(answer.result), response);
  co_return CallStatus();
}

// Discards nothing. etcd accepts it while the whole history can be read.
rpc::Task<CallStatus> compact_to_zero(Call& call, pb::Done& response) {
  pb::RangeRequest oldest;
  oldest.set_key("a");
  oldest.set_range_end("a");
  oldest.set_revision(1);
  pb::RangeResponse found;
  const CallStatus status = co_await read_range(call, oldest, found);
  *response.mutable_header() = found.header();
  co_return status;
}

// Always waits until the history is gone, as if `physical` were set.
rpc::Task<CallStatus> compact_history(Call& call, const pb::CompactRequest& request,
                                      pb::Done& response) {
  if (request.revision() < 0) co_return kCompacted;
  if (request.revision() == 0) co_return co_await compact_to_zero(call, response);
  auto compact = call.services().getMaintenance().compactRequest();
  compact.setRevision(static_cast<std::uint64_t>(request.revision()));
  // Millions of deletes take minutes, and etcd too waits for as long as its client does.
  compact.setDeadlineMs(call.deadline ? call.deadline_ms() : UINT32_MAX);
  const auto reply = co_await compact.send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  convert(reply.getHeader(), *response.mutable_header());
  const std::uint64_t self = call.login->batcher().member_id();
  response.mutable_header()->set_member_id(self);
  if (reply.getHeader().getMemberId() != self) co_await try_to_catch_up(call);
  co_return CallStatus();
}

}  // namespace

std::span<const Method> kv_methods() {
  static constexpr std::array kMethods{
      Method{"/etcdserverpb.KV/Range", "/kv/range", serve_range},
      Method{"/etcdserverpb.KV/RangeStream", "", serve_range_stream, Method::Kind::kData,
             Method::Shape::kFiniteStream},
      Method{"/etcdserverpb.KV/Put", "/kv/put", unary<put_key>},
      Method{"/etcdserverpb.KV/DeleteRange", "/kv/deleterange", unary<delete_keys>,
             Method::Kind::kHolder},
      Method{"/etcdserverpb.KV/Txn", "/kv/txn", serve_txn, Method::Kind::kHolder},
      Method{"/etcdserverpb.KV/Compact", "/kv/compaction", unary<compact_history>},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
