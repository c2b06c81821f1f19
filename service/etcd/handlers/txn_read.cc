// Transactions without writes. They do not go through the log: their compares and gets are reads of
// one snapshot.
#include <algorithm>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <utility>
#include <vector>

#include "schema/model.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/kv_operations.h"
#include "service/etcd/handlers/range.h"
#include "service/etcd/handlers/range_pages.h"
#include "service/etcd/handlers/txn.h"

namespace coord::service::etcd {

namespace {

// Deviation: in etcd a transaction of only compares may be stale, which no client asks for.
Batcher::Freshness freshness_of_gets(const pb::TxnRequest& txn) {
  const auto is_serializable = [](const pb::Operation& operation) {
    return operation.request_range().serializable();
  };
  const bool serializable = txn.success_size() + txn.failure_size() > 0 &&
                            std::ranges::all_of(txn.success(), is_serializable) &&
                            std::ranges::all_of(txn.failure(), is_serializable);
  return serializable ? Batcher::Freshness::kSerializable : Batcher::Freshness::kLinearizable;
}

bool holds_for_key(const pb::Compare& compare, const KeyValue& item) {
  if (compare.target() == pb::Compare::VALUE) {
    return accepts(compare, item.value <=> compare.value());
  }
  std::uint64_t number = 0;
  if (compare.target() == pb::Compare::VERSION) number = item.version;
  if (compare.target() == pb::Compare::CREATE) number = item.create_revision.value();
  if (compare.target() == pb::Compare::MOD) number = item.mod_revision.value();
  if (compare.target() == pb::Compare::LEASE) number = item.lease.value();
  return accepts(compare, static_cast<std::int64_t>(number) <=> number_operand(compare));
}

// Whether the compare holds for a page. Without any key, it compares zeros, but no value.
bool holds_for_page(const pb::Compare& compare, const RangePage& page) {
  if (page.count == 0 && !page.more) {
    return compare.target() != pb::Compare::VALUE && holds_for_key(compare, {});
  }
  for (const KeyValue& item : page.items) {
    if (!holds_for_key(compare, item)) return false;
  }
  return true;
}

PageQuery query_of_compare(const pb::Compare& compare) {
  return {.keys = Keys::of(compare), .keys_only = compare.target() != pb::Compare::VALUE};
}

class ReadOnlyTxn {
 public:
  ReadOnlyTxn(Call& call, Snapshot& snapshot, RangeReader& reader)
      : call_(call), snapshot_(snapshot), reader_(reader) {}

  rpc::Task<CallStatus> run(const pb::TxnRequest& request, pb::TxnResponse& response) {
    plan(request);
    CallStatus status = co_await read_ahead();
    if (status.ok()) status = co_await evaluate(request, response);
    co_return status;
  }

 private:
  // Lists one read for each compare and get of all branches, because each needs its right whether
  // or not it runs. For a single key that is the whole read, otherwise only a probe.
  void plan(const pb::TxnRequest& txn) {
    for (const pb::Compare& compare : txn.compare()) {
      plan(compare, query_of_compare(compare), Keys::of(compare).is_single());
    }
    for (const Branch* branch : {&txn.success(), &txn.failure()}) {
      for (const pb::Operation& operation : *branch) {
        if (operation.has_request_txn()) {
          plan(operation.request_txn());
          continue;
        }
        const pb::RangeRequest& get = operation.request_range();
        plan(get, query_of(get), Keys::of(get).is_single() && get.revision() <= 0 && !selects(get));
      }
    }
  }

  void plan(const Message& owner, const PageQuery& query, bool whole) {
    queries_.push_back(whole ? query
                             : PageQuery{.keys = query.keys, .limit = 1, .keys_only = true});
    owners_.push_back(whole ? &owner : nullptr);
  }

  rpc::Task<CallStatus> read_ahead() {
    const std::size_t call_max = call_.shared.options.limits.call_operations_max;
    std::size_t first = 0;
    do {  // even without a query, for the revision
      const auto some =
          std::span(queries_).subspan(first, std::min(call_max, queries_.size() - first));
      ReadReply reply;
      const CallStatus status = co_await snapshot_.read(some, reply);
      if (!status.ok()) co_return status;
      std::size_t bytes = 0;
      for (Result<RangePage>& result : reply) {
        const std::size_t i = first++;
        if (result.ok()) {
          if (owners_[i] == nullptr) continue;
          for (const KeyValue& item : result->items) {
            bytes += sizeof item + item.key.size() + item.value.size();
          }
          found_.emplace(owners_[i], std::move(*result));
        } else if (result.error().code != ErrorCode::kOverloaded) {
          co_return snapshot_.status_of(queries_[i], result.error());
        }
        // Otherwise the read is allowed, but the response was full. It is repeated if it is needed.
      }
      const bool complete = found_.size() == queries_.size();
      if (complete && call_.shared.memory.has_room()) break;
      const CallStatus room = reader_.make_room(bytes);
      if (!room.ok()) co_return room;
    } while (first < queries_.size());
    co_return CallStatus();
  }

  rpc::Task<CallStatus> evaluate(const pb::TxnRequest& txn, pb::TxnResponse& response) {
    bool holds = true;
    for (const pb::Compare& compare : txn.compare()) {
      const CallStatus status = co_await test(compare, holds);
      if (!status.ok()) co_return status;
      if (!holds) break;
    }
    response.mutable_header();  // that of a nested transaction stays empty
    response.set_succeeded(holds);
    const Branch& branch = holds ? txn.success() : txn.failure();
    for (const pb::Operation& operation : branch) {
      const CallStatus status = co_await operate(operation, *response.add_responses());
      if (!status.ok()) co_return status;
    }
    co_return CallStatus();
  }

  rpc::Task<CallStatus> test(const pb::Compare& compare, bool& holds) {
    if (const auto found = found_.find(&compare); found != found_.end()) {
      holds = holds_for_page(compare, found->second);
      co_return CallStatus();
    }
    Pages pages(snapshot_, query_of_compare(compare));
    while (holds && !pages.done()) {
      const CallStatus status = co_await pages.next();
      if (!status.ok()) co_return status;
      holds = holds_for_page(compare, pages.page());
    }
    co_return CallStatus();
  }

  rpc::Task<CallStatus> operate(const pb::Operation& operation, pb::OperationResult& result) {
    if (operation.has_request_txn()) {
      return evaluate(operation.request_txn(), *result.mutable_response_txn());
    }
    return get(operation.request_range(), *result.mutable_response_range());
  }

  rpc::Task<CallStatus> get(const pb::RangeRequest& request, pb::RangeResponse& response) {
    set_revision(snapshot_.revision(), *response.mutable_header());
    if (query_of(request).revision > snapshot_.revision()) co_return kFutureRevision;
    if (const auto found = found_.find(&request); found != found_.end()) {
      RangePage& page = found->second;
      for (KeyValue& item : page.items) convert(std::move(item), *response.add_kvs());
      response.set_count(static_cast<std::int64_t>(page.count));
      response.set_more(page.more);
      co_return CallStatus();
    }
    CallStatus status = reader_.make_room();
    if (status.ok()) status = co_await reader_.read(request, response);
    co_return status;
  }

  Call& call_;
  Snapshot& snapshot_;
  RangeReader& reader_;
  std::vector<PageQuery> queries_;
  std::vector<const Message*> owners_;  // the compare or get that a query answers; null: a probe
  std::map<const Message*, RangePage> found_;
};

}  // namespace

bool is_read_only(const pb::TxnRequest& request) {
  const auto only_reads = [](const pb::Operation& operation) {
    return operation.has_request_range() ||
           (operation.has_request_txn() && is_read_only(operation.request_txn()));
  };
  return std::ranges::all_of(request.success(), only_reads) &&
         std::ranges::all_of(request.failure(), only_reads);
}

rpc::Task<CallStatus> read_txn(Call& call, const pb::TxnRequest& request, pb::TxnResponse& response,
                               Delivery delivery) {
  const Batcher::Freshness freshness = freshness_of_gets(request);
  if (freshness == Batcher::Freshness::kSerializable) co_await await_own_writes(call);
  Snapshot snapshot(call, freshness);
  RangeReader reader(call.shared, snapshot, {.serializes = false});
  for (;;) {
    CallStatus status;
    {
      ReadOnlyTxn txn(call, snapshot, reader);
      status = co_await txn.run(request, response);
    }
    if (status.ok()) break;
    response = pb::TxnResponse();
    const bool again = co_await reader.restart_after(status);
    if (!again) co_return status;
  }
  *response.mutable_header() = snapshot.header();
  reader.release();
  if (delivery == Delivery::kSend) call.send(response);
  co_return CallStatus();
}

}  // namespace coord::service::etcd
