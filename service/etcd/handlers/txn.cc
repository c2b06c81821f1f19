#include "service/etcd/handlers/txn.h"

#include <capnp/message.h>

#include <algorithm>
#include <compare>
#include <cstdint>
#include <optional>
#include <string_view>

#include "schema/codec.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/handlers.h"
#include "service/etcd/handlers/kv_operations.h"

namespace coord::service::etcd {

namespace {

using CompareOperator = schema::Compare::Operator;

// --- Requests ------------------------------------------------------------------------------------

void add_weight(const Weight& part, Weight& whole) {
  whole.request_bytes += part.request_bytes;
  whole.values_returned += part.values_returned;
  whole.has_range = whole.has_range || part.has_range;
}

Weight weight_of_read(const Keys& keys, std::size_t values_returned) {
  return {.request_bytes = kOperationBytes + keys.key.size() + keys.range_end.size(),
          .values_returned = values_returned,
          .has_range = !keys.is_single()};
}

void add_weight(const pb::TxnRequest& txn, Weight& whole) {
  // The result includes the key of the first failed compare.
  add_weight({.request_bytes = kOperationBytes, .values_returned = txn.compare().empty() ? 0u : 1u},
             whole);
  for (const pb::Compare& compare : txn.compare()) {
    add_weight(weight_of_read(Keys::of(compare), 0), whole);
    whole.request_bytes += compare.value().size();
  }
  for (const Branch* branch : {&txn.success(), &txn.failure()}) {
    for (const pb::Operation& operation : *branch) {
      if (operation.has_request_range()) {
        add_weight(weight_of_read(Keys::of(operation.request_range()), 1), whole);
      } else if (operation.has_request_put()) {
        add_weight(weight_of(operation.request_put()), whole);
      } else if (operation.has_request_delete_range()) {
        add_weight(weight_of(operation.request_delete_range()), whole);
      } else {
        add_weight(operation.request_txn(), whole);
      }
    }
  }
}

// Nullopt for an unknown operator.
std::optional<CompareOperator> operator_of(const pb::Compare& compare) {
  if (compare.result() == pb::Compare::EQUAL) return CompareOperator::EQUAL;
  if (compare.result() == pb::Compare::NOT_EQUAL) return CompareOperator::NOT_EQUAL;
  if (compare.result() == pb::Compare::LESS) return CompareOperator::LESS;
  if (compare.result() == pb::Compare::GREATER) return CompareOperator::GREATER;
  return std::nullopt;
}

// A compare whose outcome does not depend on the key. It still needs the right to read that key.
void fill_constant(bool holds, schema::Compare::Builder out) {
  out.setVersion(0);
  out.setOperator(holds ? CompareOperator::GREATER_OR_EQUAL : CompareOperator::LESS);
}

void fill_compare(const pb::Compare& compare, schema::Compare::Builder out) {
  const Keys keys = Keys::of(compare);
  if (keys.is_single()) {
    out.setKey(to_data(keys.key));
  } else {
    convert(keys, out.initEach());
    out.setSkipReserved(keys.skips_reserved());
  }
  const std::optional<CompareOperator> op = operator_of(compare);
  if (compare.target() == pb::Compare::VALUE) {
    out.setValueNeedsKey(true);
    out.setOperator(op.value_or(CompareOperator::GREATER_OR_EQUAL));
    return out.setValue(to_data(op ? std::string_view(compare.value()) : std::string_view()));
  }
  // The services' numbers are unsigned, but a lease's id is the same 64 bits.
  const std::int64_t operand = number_operand(compare);
  const bool tests_lease_id = compare.target() == pb::Compare::LEASE &&
                              (op == CompareOperator::EQUAL || op == CompareOperator::NOT_EQUAL);
  if (!op || !pb::Compare::Attribute_IsValid(compare.target()) ||
      (operand < 0 && !tests_lease_id)) {
    return fill_constant(accepts(compare, std::int64_t{0} <=> operand), out);
  }
  out.setOperator(*op);
  const auto number = static_cast<std::uint64_t>(operand);
  if (compare.target() == pb::Compare::VERSION) out.setVersion(number);
  if (compare.target() == pb::Compare::CREATE) out.setCreateRevision(number);
  if (compare.target() == pb::Compare::MOD) out.setModRevision(number);
  if (compare.target() == pb::Compare::LEASE) out.setLease(number);
}

void fill_txn(const pb::TxnRequest& txn, schema::Txn::Builder out);

void fill_branch(const Branch& branch, capnp::List<schema::Operation>::Builder out) {
  unsigned i = 0;
  for (const pb::Operation& operation : branch) {
    auto filled = out[i++];
    if (operation.has_request_range()) {
      convert(operation.request_range(), filled.initGet());
    } else if (operation.has_request_put()) {
      convert(operation.request_put(), filled.initPut());
    } else if (operation.has_request_delete_range()) {
      convert(operation.request_delete_range(), filled.initDelete());
    } else {
      fill_txn(operation.request_txn(), filled.initTxn());
    }
  }
}

void fill_txn(const pb::TxnRequest& txn, schema::Txn::Builder out) {
  auto compares = out.initCompares(static_cast<unsigned>(txn.compare_size()));
  unsigned i = 0;
  for (const pb::Compare& compare : txn.compare()) fill_compare(compare, compares[i++]);
  fill_branch(txn.success(), out.initThen(static_cast<unsigned>(txn.success_size())));
  fill_branch(txn.failure(), out.initElse(static_cast<unsigned>(txn.failure_size())));
}

// --- Results -------------------------------------------------------------------------------------

bool changes_keys(schema::OperationResult::Reader result);
bool changes_keys(schema::TxnResult::Reader txn) {
  for (const auto result : txn.getResults()) {
    if (changes_keys(result)) return true;
  }
  return false;
}
bool changes_keys(schema::OperationResult::Reader result) {
  if (result.isTxn()) return changes_keys(result.getTxn());
  return result.isPut() || (result.isDelete() && result.getDelete().getDeleted() != 0);
}

// Converts the results in the order of their operations. An operation's header has the revision
// before the transaction until the first change, and the transaction's own from then on.
class TxnResults {
 public:
  explicit TxnResults(schema::WriteResult::Reader write)
      : after_(write.getRevision()), current_(after_ - (changes_keys(write.getTxn()) ? 1 : 0)) {}

  void add(schema::TxnResult::Reader txn, pb::TxnResponse& out) {
    out.mutable_header();  // that of a nested transaction stays empty
    out.set_succeeded(txn.getSucceeded());
    for (const auto result : txn.getResults()) add(result, *out.add_responses());
  }

 private:
  void add(schema::OperationResult::Reader result, pb::OperationResult& out) {
    if (result.isTxn()) return add(result.getTxn(), *out.mutable_response_txn());
    if (changes_keys(result)) current_ = after_;
    if (result.isGet()) return add_one(result.getGet(), *out.mutable_response_range());
    if (result.isPut()) return add_one(result.getPut(), *out.mutable_response_put());
    add_one(result.getDelete(), *out.mutable_response_delete_range());
  }

  template <class Reader, class Response>
  void add_one(Reader result, Response& out) {
    convert(result, out);
    set_revision(current_, *out.mutable_header());
  }

  const std::uint64_t after_;
  std::uint64_t current_;
};

rpc::Task<CallStatus> answer_txn(Call& call, const pb::TxnRequest& request,
                                 pb::TxnResponse& response, Delivery delivery) {
  const std::size_t list_max = call.shared.options.limits.transaction_operations_max;
  if (CallStatus status = check(request, list_max); !status.ok()) co_return status;
  if (is_read_only(request)) co_return co_await read_txn(call, request, response, delivery);
  Weight weight;
  add_weight(request, weight);
  const auto answer = co_await call.login->batcher().write(weight, call.deadline,
                                                           [&request](schema::Write::Builder out) {
                                                             auto txn = out.initTxn();
                                                             txn.setComparesFirst(true);
                                                             fill_txn(request, txn);
                                                           });
  if (answer.error) co_return status_of_write(*answer.error, weight, call.shared.options.limits);
  convert(answer, *response.mutable_header());
  TxnResults(answer.result).add(answer.result.getTxn(), response);
  if (delivery == Delivery::kSend) call.send(response);
  co_return CallStatus();
}

bool is_release(const Call& call, const pb::TxnRequest& txn) {
  if (!check(txn, call.shared.options.limits.transaction_operations_max).ok()) return false;
  capnp::MallocMessageBuilder message;
  auto write = message.initRoot<schema::Write>();
  fill_txn(txn, write.initTxn());
  return call.shared.endpoint.is_release(write.asReader());
}

// Beyond a quota on connections, a login is not kept, and it serves only releases.
rpc::Task<CallStatus> admit_txn(Call& call, const pb::TxnRequest& request,
                                pb::TxnResponse& response, Delivery delivery) {
  if (!call.logins.find(call.token) && !is_release(call, request)) {
    const auto login = co_await call.logins.log_in(call.token);
    if (!login) co_return to_status(login.error());
  }
  co_return co_await answer_txn(call, request, response, delivery);
}

}  // namespace

rpc::Task<CallStatus> serve_txn(Call& call) {
  return serve_request(call, admit_txn, kLeaderTimeout, Delivery::kSend);
}

rpc::Task<CallStatus> run_txn(Call& call, const pb::TxnRequest& request,
                              pb::TxnResponse& response) {
  return answer_txn(call, request, response, Delivery::kReturn);
}

}  // namespace coord::service::etcd
