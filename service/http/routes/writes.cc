// PUT and DELETE of keys. With a precondition or TTL, each becomes a transaction of one operation.
#include <limits>
#include <utility>

#include "schema/codec.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

// A revision that no key has.
constexpr std::uint64_t kNoRevision = std::numeric_limits<std::uint64_t>::max();

// Compares are joined by "and", while If-Match lists alternatives. This keeps only the alternative
// that holds now. If the key changes before the write, the write fails, as it should.
rpc::Task<Status> narrow(const Exchange& exchange, std::string_view key, const EntityTags& tags,
                         SingleWrite& conditional) {
  conditional.take_fingerprint();  // a retry finds another revision
  DirectRead call(kCallStructBytes + key.size());
  call.params().setDeadlineMs(exchange.deadline_ms);
  auto read = call.params().initReads(1)[0];
  read.initRange().setBegin(to_data(key));
  read.setKeysOnly(true);
  co_await exchange.login->send(call);
  const auto reply = call.results();
  if (reply.hasFailure()) co_return decode(reply.getFailure());
  const auto result = reply.getResults()[0];
  if (result.isFailure()) co_return decode(result.getFailure());
  const auto items = result.getRange().getItems();
  const std::uint64_t current = items.size() == 0 ? 0 : items[0].getModRevision();
  auto compares = conditional.write().getTxn().getCompares();
  compares[compares.size() - 1].setModRevision(tags.matches(current) ? current : kNoRevision);
  co_return Status::success();
}

bool has_alternatives(const Preconditions& conditions) {
  return conditions.match && !conditions.match->any && conditions.match->revisions.size() > 1;
}

// Makes the write a transaction that checks the conditions, and returns its one operation.
schema::Operation::Builder make_conditional(schema::Write::Builder write, std::string_view key,
                                            const Preconditions& conditions) {
  const auto& [match, none_match] = conditions;
  const std::size_t exclusions = !none_match       ? 0
                                 : none_match->any ? 1
                                                   : none_match->revisions.size();
  auto txn = write.initTxn();
  auto compares = txn.initCompares(static_cast<unsigned>(exclusions + (match ? 1 : 0)));
  for (auto compare : compares) compare.setKey(to_data(key));
  for (unsigned i = 0; i < exclusions; ++i) {
    compares[i].setOperator(schema::Compare::Operator::NOT_EQUAL);
    if (none_match->any) {
      compares[i].setExists(true);
    } else {
      compares[i].setModRevision(none_match->revisions[i]);
    }
  }
  if (match) {
    auto compare = compares[compares.size() - 1];
    if (match->any) {
      compare.setExists(true);
    } else {
      compare.setModRevision(match->revisions.empty() ? kNoRevision : match->revisions.front());
    }
  }
  return txn.initThen(1)[0];
}

// The response to a conditional write that did not run its operation.
std::optional<Response> conditional_failure(schema::WriteResult::Reader result,
                                            schema::OperationResult::Which expected) {
  const auto txn = result.getTxn();
  if (!txn.getSucceeded()) return precondition_failed(txn.getMet(), result.getRevision());
  if (txn.getResults().size() == 1 && txn.getResults()[0].which() == expected) return std::nullopt;
  return reused_idempotency_key();
}

rpc::Task<Response> put_key(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  const std::string key = read_subject(exchange, "key");
  const Lifetime lifetime = read_lifetime(arguments);
  const bool previous = arguments.flag("previous");
  const Preconditions conditions = read_preconditions(exchange);
  SingleWrite call(exchange, key.size() + exchange.body.size());
  call.read_options();
  if (Status status = arguments.finish(); !status.ok()) co_return status.error();

  const bool conditional = conditions.any() || lifetime.ttl;
  schema::Operation::Builder operation = nullptr;
  if (conditional) operation = make_conditional(call.write(), key, conditions);
  if (lifetime.ttl) operation = lifetime.wrap(operation);
  auto put = conditional ? operation.initPut() : call.write().initPut();
  put.setKey(to_data(key));
  put.setValue(to_data(std::exchange(exchange.body, {})));
  put.setLease(lifetime.lease);
  put.setKeepLease(lifetime.keep);
  put.setWantPrevious(previous);
  if (has_alternatives(conditions)) {
    const Status status = co_await narrow(exchange, key, *conditions.match, call);
    if (!status.ok()) co_return status.error();
  }
  const auto expected = conditional ? schema::WriteResult::TXN : schema::WriteResult::PUT;
  auto failure = co_await call.send(expected);
  if (!failure && conditional) {
    failure = conditional_failure(call.result(), schema::OperationResult::PUT);
  }
  if (failure) co_return *std::move(failure);

  const auto result = call.result();
  const auto done = conditional ? result.getTxn().getResults()[0].getPut() : result.getPut();
  JsonWriter json;
  json.object().number("revision", result.getRevision());
  if (previous) write_item(json, "previous", done.getPrevious());
  Response response = at_revision(json, result.getRevision());
  response.add_etag(result.getRevision());
  co_return response;
}

rpc::Task<Response> delete_keys(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  const Range range = read_deleted_range(arguments, read_subject(exchange, "key"));
  const bool previous = arguments.flag("previous");
  const Preconditions conditions = read_preconditions(exchange);
  const bool conditional = conditions.any();
  if (conditional && range.kind != Range::Kind::kSingle) {
    arguments.reject(conditions.match ? "If-Match" : "If-None-Match", "applies to one key only");
  }
  SingleWrite call(exchange, range.begin.size() + range.end.size());
  call.read_options();
  if (Status status = arguments.finish(); !status.ok()) co_return status.error();

  auto remove = conditional ? make_conditional(call.write(), range.begin, conditions).initDelete()
                            : call.write().initDelete();
  range.write_to(remove.initRange());
  remove.setWantPrevious(previous);
  if (has_alternatives(conditions)) {
    const Status status = co_await narrow(exchange, range.begin, *conditions.match, call);
    if (!status.ok()) co_return status.error();
  }
  const auto expected = conditional ? schema::WriteResult::TXN : schema::WriteResult::DELETE;
  auto failure = co_await call.send(expected);
  if (!failure && conditional) {
    failure = conditional_failure(call.result(), schema::OperationResult::DELETE);
  }
  if (failure) co_return *std::move(failure);

  const auto result = call.result();
  const auto done = conditional ? result.getTxn().getResults()[0].getDelete() : result.getDelete();
  JsonWriter json;
  json.object().number("revision", result.getRevision()).number("deleted", done.getDeleted());
  if (previous) write_items(json, "previous", done.getPrevious());
  co_return at_revision(json, result.getRevision());
}

}  // namespace

const RouteTable kWriteRoutes = {
    {Method::PUT, "/v1/kv/{key}", put_key, Route::Kind::kValue},
    {Method::DELETE, "/v1/kv/{key}", delete_keys},
};

}  // namespace coord::service::http
