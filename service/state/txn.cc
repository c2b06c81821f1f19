#include "service/state/txn.h"

#include <charconv>
#include <utility>
#include <vector>

#include "service/state/command_reader.h"
#include "service/state/printable.h"
#include "service/state/range.h"
#include "service/state/state.h"
#include "service/state/writes.h"

namespace coord::service {

std::optional<KeyRecord> Draft::find(std::string_view key) const {
  const auto own = entries_.find(key);
  if (own == entries_.end()) return keys_.find(key);
  if (own->second.record.deleted) return std::nullopt;
  return own->second.record;
}

Status Draft::scan(const KeyRange& range, const Visit& visit) const {
  if (range.kind == KeyRange::Kind::kSingle) {
    if (const auto record = find(range.begin)) visit(range.begin, *record);
    return Status::success();
  }
  LiveKeys stored(keys_.tables(), range, {.scan_max = keys_.scan_max() - scanned_});
  scan(range, stored, visit);
  scanned_ += stored.scanned();
  if (!stored.hit_limit()) return Status::success();
  return make_error(ErrorCode::kTooManyOperations,
                    "a transaction may scan at most {} keys to count, read or delete them, "
                    "including deleted keys that are still in the history",
                    limits::kWriteKeysScannedMax);
}

void Draft::scan(const KeyRange& range, LiveKeys& stored, const Visit& visit) const {
  auto own = entries_.lower_bound(range.begin);
  while (!stored.hit_limit()) {
    const bool has_own = own != entries_.end() && !is_past(range, own->first);
    if (has_own && (!stored.valid() || own->first <= stored.key())) {
      if (stored.valid() && own->first == stored.key()) stored.next();
      if (!own->second.record.deleted && !visit(own->first, own->second.record)) return;
      ++own;
    } else if (stored.valid()) {
      if (!visit(stored.key(), stored.record())) return;
      stored.next();
    } else {
      return;
    }
  }
}

Draft::Entry& Draft::touch(std::string_view key) {
  const auto own = entries_.find(key);
  if (own != entries_.end()) return own->second;
  const auto order = static_cast<std::uint32_t>(entries_.size());
  Entry& entry = entries_[std::string(key)];
  entry.order = order;
  return entry;
}

void Draft::put(std::string_view key, std::string_view value, LeaseId lease) {
  const auto old = find(key);
  const Revision created = old ? old->create_revision : keys_.next_revision();
  const std::uint64_t version = old ? old->version + 1 : 1;
  Entry& entry = touch(key);
  entry.value = value;
  entry.record = {.create_revision = created,
                  .modified = {keys_.next_revision(), entry.order},
                  .version = version,
                  .lease = lease,
                  .value = entry.value};
}

void Draft::erase(std::string_view key) {
  if (!find(key)) return;
  Entry& entry = touch(key);
  entry.value.clear();
  entry.record = {.deleted = true, .modified = {keys_.next_revision(), entry.order}};
}

Status Draft::check_size() const {
  if (!keys_.bounded() || entries_.size() <= limits::kWriteKeysMax) return Status::success();
  return make_error(ErrorCode::kTooManyOperations,
                    "this transaction would change {} keys, the limit is {}; a delete outside of a "
                    "transaction may be of any size",
                    entries_.size(), limits::kWriteKeysMax);
}

void Draft::commit(Keyspace& keys) const {
  using Touched = decltype(entries_)::const_iterator;
  std::vector<Touched> in_order(entries_.size());
  for (auto entry = entries_.begin(); entry != entries_.end(); ++entry) {
    in_order[entry->second.order] = entry;
  }
  for (const Touched& entry : in_order) keys.set(entry->first, entry->second.record);
}

namespace {

using Operator = schema::Compare::Operator;

// The result of one comparison of a transaction.
struct Comparison {
  bool holds = false;
  std::optional<KeyRecord> met;  // the key's record, valid until the next change of the draft
  std::uint64_t met_count = 0;   // count compares only
};

template <class T>
Result<bool> holds(const T& left, Operator op, const T& right) {
  switch (op) {
    case Operator::EQUAL:
      return left == right;
    case Operator::NOT_EQUAL:
      return left != right;
    case Operator::LESS:
      return left < right;
    case Operator::LESS_OR_EQUAL:
      return left <= right;
    case Operator::GREATER:
      return left > right;
    case Operator::GREATER_OR_EQUAL:
      return left >= right;
  }
  return unsupported("compare operator");
}

Result<bool> existence_holds(bool exists, Operator op, bool wanted) {
  if (op != Operator::EQUAL && op != Operator::NOT_EQUAL) {
    return make_error(ErrorCode::kInvalidArgument,
                      "an existence comparison supports only equal and not equal");
  }
  return (op == Operator::EQUAL) == (exists == wanted);
}

Result<bool> value_holds(const std::optional<KeyRecord>& record, Operator op,
                         std::string_view wanted) {
  if (record) return holds(record->value, op, wanted);
  // Evaluated anyway, so that an unknown operator fails whether or not the key exists.
  auto known = holds(std::string_view(), op, wanted);
  if (!known.ok()) return known;
  return op == Operator::NOT_EQUAL;
}

Result<Comparison> evaluate_count(const Draft& draft, schema::Compare::Reader compare) {
  const auto range = to_range(compare.getCount().getRange());
  if (!range.ok()) return range.error();
  Comparison result;
  // Counting one key more than the operand decides the comparison, whatever the operator.
  const std::uint64_t enough = draft.bounded() ? compare.getCount().getCount() : UINT64_MAX;
  Status scanned = draft.scan(
      *range, [&](std::string_view, const KeyRecord&) { return ++result.met_count <= enough; });
  if (!scanned.ok()) return scanned.error();
  const auto outcome =
      holds(result.met_count, compare.getOperator(), compare.getCount().getCount());
  if (!outcome.ok()) return outcome.error();
  result.holds = *outcome;
  return result;
}

Result<bool> key_holds(const std::optional<KeyRecord>& met, schema::Compare::Reader compare) {
  const KeyRecord record = met.value_or(KeyRecord());
  const Operator op = compare.getOperator();
  switch (compare.which()) {
    case schema::Compare::VALUE:
      return value_holds(met, op, to_view(compare.getValue()));
    case schema::Compare::VERSION:
      return holds(record.version, op, compare.getVersion());
    case schema::Compare::CREATE_REVISION:
      return holds(record.create_revision.value(), op, compare.getCreateRevision());
    case schema::Compare::MOD_REVISION:
      return holds(record.modified.revision.value(), op, compare.getModRevision());
    case schema::Compare::LEASE:
      return holds(record.lease.value(), op, compare.getLease());
    case schema::Compare::EXISTS:
      return existence_holds(met.has_value(), op, compare.getExists());
    case schema::Compare::COUNT:
      break;
  }
  return unsupported("kind of compare");
}

// Errors: kEmptyKey, kReversedRange, kInvalidArgument (the operator does not apply to the operand),
// kUnsupported. A missing key has revisions, version and lease 0, and no value: comparing its value
// is false, except with notEqual.
Result<Comparison> evaluate(const Draft& draft, schema::Compare::Reader compare) {
  if (compare.isCount()) return evaluate_count(draft, compare);
  const std::string_view key = to_view(compare.getKey());
  if (key.empty()) return make_error(ErrorCode::kEmptyKey, "a key must not be empty");
  Comparison result;
  result.met = draft.find(key);
  const auto outcome = key_holds(result.met, compare);
  if (!outcome.ok()) return outcome.error();
  result.holds = *outcome;
  return result;
}

template <class T>
Result<OperationResult> as_operation(Result<T> result) {
  if (!result.ok()) return std::move(result).error();
  return OperationResult{std::move(result).value()};
}

// Accepts only a decimal number, without surrounding characters.
Result<std::int64_t> parse_number(std::string_view key, std::string_view value) {
  std::int64_t number = 0;
  const char* end = value.data() + value.size();
  const auto [stopped, error] = std::from_chars(value.data(), end, number);
  if (error == std::errc::result_out_of_range) {
    return make_error(ErrorCode::kNumberOverflow, "the value of {} does not fit in 64 bits",
                      printable(key));
  }
  if (error != std::errc() || stopped != end) {
    return make_error(ErrorCode::kNotANumber, "the value of {} is not a number", printable(key));
  }
  return number;
}

}  // namespace

Result<TxnResult> Txn::run(schema::Txn::Reader txn) {
  return run_nested(txn, 1);
}

Result<TxnResult> Txn::run_nested(schema::Txn::Reader txn, std::size_t depth) {
  if (depth > limits::kTransactionDepthMax) {
    return make_error(ErrorCode::kTooManyOperations, "transactions are nested more than {} deep",
                      limits::kTransactionDepthMax);
  }
  TxnResult result;
  if (Status status = compare(txn, result); !status.ok()) return status.error();
  for (const auto operation : result.succeeded ? txn.getThen() : txn.getElse()) {
    auto done = operate(operation, depth);
    if (!done.ok()) return std::move(done).error();
    result.results.push_back(std::move(done).value());
  }
  return result;
}

Status Txn::compare(schema::Txn::Reader txn, TxnResult& result) {
  const auto compares = txn.getCompares();
  for (std::uint32_t i = 0; i < compares.size(); ++i) {
    const auto comparison = evaluate(draft_, compares[i]);
    if (!comparison.ok()) return comparison.error();
    if (comparison->holds) continue;
    result.failed_compare = i;
    result.met_count = comparison->met_count;
    if (!comparison->met) return Status::success();
    const std::string_view key = to_view(compares[i].getKey());
    result.met = to_key_value(key, *comparison->met);
    return budget_.spend(key.size() + comparison->met->value.size());
  }
  result.succeeded = true;
  return Status::success();
}

Result<OperationResult> Txn::operate(schema::Operation::Reader operation, std::size_t depth) {
  switch (operation.which()) {
    case schema::Operation::GET:
      return as_operation(get(operation.getGet()));
    case schema::Operation::PUT:
      return as_operation(put(operation.getPut()));
    case schema::Operation::DELETE:
      return as_operation(erase(operation.getDelete()));
    case schema::Operation::INCREMENT:
      return as_operation(increment(operation.getIncrement()));
    case schema::Operation::SEQUENTIAL_PUT:
      return as_operation(sequential_put(operation.getSequentialPut()));
    case schema::Operation::TXN: {
      auto nested = run_nested(operation.getTxn(), depth + 1);
      if (!nested.ok()) return std::move(nested).error();
      std::vector<TxnResult> one;
      one.push_back(std::move(nested).value());
      return OperationResult{std::move(one)};
    }
  }
  return unsupported("operation");
}

Result<RangeResult> Txn::get(schema::Get::Reader get) {
  const auto range = to_range(get.getRange());
  if (!range.ok()) return range.error();
  // A single key is returned whole or fails. A longer range can be continued in another read.
  const bool single = range->kind == KeyRange::Kind::kSingle;
  Page page({.limit = get.getLimit(),
             .bytes_max = budget_.left(),
             .at_least_one = single,
             .keys_only = get.getKeysOnly(),
             .count_only = get.getCountOnly()});
  Status scanned = draft_.scan(*range, [&](std::string_view key, const KeyRecord& record) {
    return page.offer(key, record);
  });
  if (!scanned.ok()) return scanned.error();
  if (Status status = budget_.spend(page.bytes()); !status.ok()) return status.error();
  return std::move(page).finish(keys_.revision());
}

Result<PutResult> Txn::put(schema::Put::Reader put) {
  const std::string_view key = to_view(put.getKey());
  const LeaseId lease(put.getLease());
  if (Status status = check_put(leases_, key, lease); !status.ok()) return status.error();
  PutResult result;
  const auto previous = put.getWantPrevious() ? draft_.find(key) : std::nullopt;
  if (previous) {
    Status status = budget_.spend(key.size() + previous->value.size());
    if (!status.ok()) return status.error();
    result.previous = to_key_value(key, *previous);
  }
  draft_.put(key, to_view(put.getValue()), lease);
  return result;
}

Result<DeleteResult> Txn::erase(schema::Delete::Reader erase) {
  const auto range = to_range(erase.getRange());
  if (!range.ok()) return range.error();
  if (Status status = Deletion::check(*range); !status.ok()) return status.error();
  Deletion deletion(erase.getWantPrevious(), budget_);
  Status scanned = draft_.scan(*range, [&](std::string_view key, const KeyRecord& record) {
    return deletion.offer(key, record);
  });
  if (!scanned.ok()) return scanned.error();
  if (!deletion.status().ok()) return deletion.status().error();
  for (const std::string& key : deletion.keys()) draft_.erase(key);
  return deletion.take_result();
}

Result<std::int64_t> Txn::increment(schema::Increment::Reader increment) {
  const std::string_view key = to_view(increment.getKey());
  const LeaseId lease(increment.getLease());
  if (Status status = check_put(leases_, key, lease); !status.ok()) return status.error();
  std::int64_t number = 0;
  if (const auto record = draft_.find(key)) {
    const auto parsed = parse_number(key, record->value);
    if (!parsed.ok()) return parsed;
    number = *parsed;
  }
  if (__builtin_add_overflow(number, increment.getBy(), &number)) {
    return make_error(ErrorCode::kNumberOverflow, "incrementing {} would overflow 64 bits",
                      printable(key));
  }
  draft_.put(key, std::to_string(number), lease);
  return number;
}

Result<std::string> Txn::sequential_put(schema::SequentialPut::Reader put) {
  // All prefixes share one counter. The numbers still increase for each prefix, and no per-prefix
  // record must be kept across deletes and compactions. A number whose key a client has already put
  // is skipped, so the key is always new.
  std::string key;
  do {
    key = fmt::format("{}{:020}", to_view(put.getPrefix()), ++last_sequential_);
  } while (draft_.find(key));
  const LeaseId lease(put.getLease());
  if (Status status = check_put(leases_, key, lease); !status.ok()) return status.error();
  draft_.put(key, to_view(put.getValue()), lease);
  return key;
}

}  // namespace coord::service
