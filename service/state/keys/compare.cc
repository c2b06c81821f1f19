#include "service/state/keys/compare.h"

#include <algorithm>

#include "service/state/command_reader.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

using Operator = schema::Compare::Operator;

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

// False if the sizes decide the comparison.
bool must_read(const ValueRef& value, Operator op, std::size_t wanted_bytes) {
  return value.size() == wanted_bytes || (op != Operator::EQUAL && op != Operator::NOT_EQUAL);
}

Result<bool> value_holds(const Keyspace& keys, const std::optional<KeyRecord>& record, Operator op,
                         std::string_view wanted) {
  if (record && must_read(record->value, op, wanted.size())) {
    return holds(keys.read(record->value), op, wanted);
  }
  // Evaluated anyway, so that an unknown operator fails whether or not the key exists.
  auto known = holds(std::string_view(), op, wanted);
  if (!known.ok()) return known;
  return op == Operator::NOT_EQUAL;
}

Result<Comparison> evaluate_count(const Draft& draft, Revision as_of,
                                  schema::Compare::Reader compare) {
  const auto range = to_range(compare.getCount().getRange());
  if (!range.ok()) return range.error();
  Comparison result;
  // Counting one key more than the operand decides the comparison, whatever the operator.
  const std::uint64_t enough =
      draft.stored().bounded() ? compare.getCount().getCount() : UINT64_MAX;
  Status scanned = draft.scan(*range, {.revision = as_of}, [&](std::string_view, const KeyRecord&) {
    return ++result.met_count <= enough;
  });
  if (!scanned.ok()) return scanned.error();
  const auto outcome =
      holds(result.met_count, compare.getOperator(), compare.getCount().getCount());
  if (!outcome.ok()) return outcome.error();
  result.holds = *outcome;
  return result;
}

Result<bool> key_holds(const Keyspace& keys, const std::optional<KeyRecord>& met,
                       schema::Compare::Reader compare) {
  const KeyRecord record = met.value_or(KeyRecord());
  const Operator op = compare.getOperator();
  switch (compare.which()) {
    case schema::Compare::VALUE:
      return value_holds(keys, met, op, to_view(compare.getValue()));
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

Result<Comparison> evaluate_each(const Draft& draft, Revision as_of,
                                 schema::Compare::Reader compare) {
  const auto range = to_range(compare.getEach());
  if (!range.ok()) return range.error();
  Comparison result;
  Result<bool> outcome =
      key_holds(draft.stored(), std::nullopt, compare);  // that of an empty range
  const std::size_t operand_bytes = compare.isValue() ? compare.getValue().size() : 0;
  const ScanView view{.revision = as_of, .skip_reserved = compare.getSkipReserved()};
  Status scanned = draft.scan(*range, view, [&](std::string_view key, const KeyRecord& record) {
    // A large value is read whole.
    const bool whole = compare.isValue() && !record.value.is_inline() &&
                       must_read(record.value, compare.getOperator(), operand_bytes);
    const std::size_t bytes = std::min(record.value.size(), whole ? SIZE_MAX : operand_bytes);
    if (!draft.charge(key.size() + bytes)) return false;
    result.key = key;
    result.met = record;
    outcome = key_holds(draft.stored(), result.met, compare);
    return outcome.ok() && *outcome;
  });
  if (!scanned.ok()) return scanned.error();
  if (!outcome.ok()) return outcome.error();
  result.holds = *outcome;
  return result;
}

Result<Comparison> evaluate_key(const Draft& draft, CompareWith with,
                                schema::Compare::Reader compare) {
  Comparison result{.key = std::string(to_view(compare.getKey()))};
  if (result.key.empty()) return make_error(ErrorCode::kEmptyKey, "a key must not be empty");
  result.met =
      with == CompareWith::kStored ? draft.stored().find(result.key) : draft.find(result.key);
  const auto outcome = key_holds(draft.stored(), result.met, compare);
  if (!outcome.ok()) return outcome.error();
  result.holds = *outcome;
  return result;
}

}  // namespace

Result<Comparison> evaluate(const Draft& draft, CompareWith with, schema::Compare::Reader compare) {
  const Revision as_of = with == CompareWith::kStored ? draft.stored().revision() : Revision();
  if (compare.isCount()) return evaluate_count(draft, as_of, compare);
  if (draft.stored().level() < kEtcdLevel) return evaluate_key(draft, with, compare);
  auto result =
      compare.hasEach() ? evaluate_each(draft, as_of, compare) : evaluate_key(draft, with, compare);
  if (result.ok() && !result->met && compare.isValue() && compare.getValueNeedsKey())
    result->holds = false;
  return result;
}

}  // namespace coord::service
