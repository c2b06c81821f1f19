#include "service/state/txn.h"

#include <charconv>
#include <utility>
#include <vector>

#include "raft/base/printable.h"
#include "schema/selection.h"
#include "service/state/command_reader.h"
#include "service/state/keys/compare.h"
#include "service/state/keys/range.h"
#include "service/state/state.h"
#include "service/state/writes.h"

namespace coord::service {

namespace {

// A key of a selection. `stored` is valid until the next change of the draft.
struct SelectedKey {
  std::string key;
  std::string value;  // only if the selection is sorted by it
  ValueRef stored;
  Revision create_revision;
  Revision mod_revision;
  std::uint64_t version = 0;
  LeaseId lease;
  std::uint64_t remaining_ms = 0;
};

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

Status validate_expiring(schema::Expiring::Reader request, milliseconds ttl_max) {
  const auto operation = request.getOperation();
  if (!operation.isPut() && !operation.isIncrement()) {
    return make_error(ErrorCode::kInvalidArgument, "only a put or an increment takes a TTL");
  }
  if (operation.isPut() ? operation.getPut().getLease() != 0 || operation.getPut().getKeepLease() ||
                              request.getKeepLease()
                        : operation.getIncrement().getLease() != 0) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a write sets a lease, sets a TTL or keeps the key's lease: choose one");
  }
  if (request.getTtlMs() == 0 && !request.getKeepLease()) {
    return make_error(ErrorCode::kZeroTtl, "the key's TTL must be at least 1 ms");
  }
  if (request.getTtlMs() <= static_cast<std::uint64_t>(ttl_max.count())) return Status::success();
  return make_error(ErrorCode::kInvalidArgument, "the key's TTL is {} ms, at most {} are allowed",
                    request.getTtlMs(), ttl_max.count());
}

Txn::Txn(const Keyspace& keys, const LeaseTable& leases, std::uint64_t last_sequential,
         schema::Txn::Reader request)
    : keys_(keys),
      leases_(leases),
      request_(request),
      compares_first_(request.getComparesFirst() && keys.level() >= kEtcdLevel),
      draft_(keys, {.count_own_keys = compares_first_}),
      budget_(compares_first_ ? limits::kEtcdReplyBytesMax : limits::kResponseBytesMax),
      last_sequential_(last_sequential) {}

Result<TxnResult> Txn::run() {
  auto result = run_nested(request_, 1);
  if (result.ok() && !unreadable_.ok()) return unreadable_.error();
  return result;
}

Result<TxnResult> Txn::run_nested(schema::Txn::Reader txn, std::size_t depth) {
  const std::size_t depth_max =
      compares_first_ ? limits::kEtcdTransactionDepthMax : limits::kTransactionDepthMax;
  if (depth > depth_max) {
    return make_error(ErrorCode::kTooManyOperations, "transactions are nested more than {} deep",
                      depth_max);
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
  const CompareWith with = compares_first_ ? CompareWith::kStored : CompareWith::kDraft;
  for (std::uint32_t i = 0; i < compares.size(); ++i) {
    const auto comparison = evaluate(draft_, with, compares[i]);
    if (!comparison.ok()) return comparison.error();
    if (comparison->holds) continue;
    result.failed_compare = i;
    result.met_count = comparison->met_count;
    if (!comparison->met) return Status::success();
    result.met = keys_.key_value(comparison->key, *comparison->met);
    return budget_.spend(comparison->key.size() + comparison->met->value.size());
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
    case schema::Operation::EXPIRING:
      if (keys_.level() < kKeyTtlLevel) break;
      return expiring(operation.getExpiring());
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
  ScanView view;
  if (keys_.level() >= kEtcdLevel) {
    view = {.revision = Revision(get.getRevision()), .skip_reserved = get.getSkipReserved()};
    const Status readable =
        view.revision.is_zero() ? Status() : check_revision(keys_, view.revision);
    if (!readable.ok()) {
      if (!compares_first_) return readable.error();
      if (unreadable_.ok()) unreadable_ = readable;
      return RangeResult();
    }
    if (get.hasSelection()) return select(get, *range, view);
  }
  // A single key is returned whole or fails. A longer range can be continued in another read.
  const bool single = range->kind == KeyRange::Kind::kSingle;
  Page page(keys_, {.limit = get.getLimit(),
                    .bytes_max = budget_.left(),
                    .at_least_one = single,
                    .keys_only = get.getKeysOnly(),
                    .count_only = get.getCountOnly()});
  Status scanned = draft_.scan(*range, view, [&](std::string_view key, const KeyRecord& record) {
    return page.offer(key, record);
  });
  if (!scanned.ok()) return scanned.error();
  if (Status status = budget_.spend(page.bytes()); !status.ok()) return status.error();
  return std::move(page).finish(view.revision.is_zero() ? keys_.revision() : view.revision);
}

Result<RangeResult> Txn::select(schema::Get::Reader get, const KeyRange& range,
                                const ScanView& view) {
  const auto selection = to_selection(get.getSelection());
  if (!selection) return unsupported("sort order");
  RangeResult result;
  result.revision = view.revision.is_zero() ? keys_.revision() : view.revision;
  Selector<SelectedKey> selector(*selection, get.getLimit());
  Status scanned = draft_.scan(range, view, [&](std::string_view key, const KeyRecord& record) {
    ++result.count;
    if (get.getCountOnly()) return true;
    const bool by_value = selection->sort_by == Selection::Attribute::kValue;
    if (!draft_.charge(key.size() + (by_value ? record.value.size() : 0))) return false;
    selector.offer({std::string(key), std::string(by_value ? keys_.read(record.value) : ""),
                    record.value, record.create_revision, record.modified.revision, record.version,
                    record.lease, keys_.remaining_ms(record)});
    return true;
  });
  if (!scanned.ok()) return scanned.error();
  const auto value_of = [&](const SelectedKey& item) {
    return get.getKeysOnly() ? ValueRef() : item.stored;
  };
  for (const SelectedKey& item : selector.kept()) {
    Status status = budget_.spend(item.key.size() + value_of(item).size());
    if (!status.ok()) return status.error();
  }
  result.more = selector.more();
  for (const SelectedKey& item : selector.kept()) {
    result.items.push_back({std::string(item.key), std::string(keys_.read(value_of(item))),
                            item.create_revision, item.mod_revision, item.version, item.lease,
                            item.remaining_ms});
  }
  return result;
}

Result<PutResult> Txn::put(schema::Put::Reader put, std::uint64_t expires_ms) {
  const std::string_view key = to_view(put.getKey());
  const auto contents = contents_of(put);
  if (!contents.ok()) return contents.error();
  PutResult result;
  const auto previous = put.getWantPrevious() ? draft_.find(key) : std::nullopt;
  if (previous) {
    Status status = budget_.spend(key.size() + previous->value.size());
    if (!status.ok()) return status.error();
    result.previous = keys_.key_value(key, *previous);
  }
  draft_.put(key, contents->value, contents->lease,
             put.getKeepLease() ? contents->expires_ms : expires_ms);
  return result;
}

// Validates the put.
Result<PutContents> Txn::contents_of(schema::Put::Reader put) {
  const std::string_view key = to_view(put.getKey());
  if (!keeps_stored_fields(keys_, put)) {
    const LeaseId lease(put.getLease());
    if (Status status = check_put(leases_, key, lease); !status.ok()) return status.error();
    return PutContents{to_view(put.getValue()), lease};
  }
  if (Status status = check_put(leases_, key, {}); !status.ok()) return status.error();
  const auto current = compares_first_ ? keys_.find(key) : draft_.find(key);
  auto contents = with_stored_fields(leases_, put, current);
  if (contents.ok() && put.getKeepValue()) kept_bytes_ += contents->value.size();
  if (kept_bytes_ <= limits::kKeptValueBytesMax) return contents;
  return make_error(ErrorCode::kRequestTooLarge,
                    "the values that this transaction keeps exceed {} bytes",
                    limits::kKeptValueBytesMax);
}

Result<DeleteResult> Txn::erase(schema::Delete::Reader erase) {
  const auto range = to_range(erase.getRange());
  if (!range.ok()) return range.error();
  if (Status status = Deletion::check(*range); !status.ok()) return status.error();
  Deletion deletion(keys_, erase.getWantPrevious(), budget_);
  const ScanView view{.skip_reserved = compares_first_ || keys_.deletes_skip_reserved()};
  Status scanned = draft_.scan(*range, view, [&](std::string_view key, const KeyRecord& record) {
    return deletion.offer(key, record);
  });
  if (!scanned.ok()) return scanned.error();
  if (!deletion.status().ok()) return deletion.status().error();
  for (const std::string& key : deletion.keys()) draft_.erase(key);
  return deletion.take_result();
}

Result<std::int64_t> Txn::increment(schema::Increment::Reader request) {
  const bool keeps_expiry = request.getLease() == 0 && keys_.level() >= kKeptExpiryLevel;
  const auto current = keeps_expiry ? draft_.find(to_view(request.getKey())) : std::nullopt;
  if (current) return increment(request, current->lease, current->expires_ms);
  return increment(request, LeaseId(request.getLease()), 0);
}

Result<std::int64_t> Txn::increment(schema::Increment::Reader increment, LeaseId lease,
                                    std::uint64_t expires_ms) {
  const std::string_view key = to_view(increment.getKey());
  if (Status status = check_put(leases_, key, lease); !status.ok()) return status.error();
  std::int64_t number = 0;
  if (const auto record = draft_.find(key)) {
    const auto parsed = parse_number(key, keys_.read(record->value));
    if (!parsed.ok()) return parsed;
    number = *parsed;
  }
  if (__builtin_add_overflow(number, increment.getBy(), &number)) {
    return make_error(ErrorCode::kNumberOverflow, "incrementing {} would overflow 64 bits",
                      printable(key));
  }
  draft_.put(key, std::to_string(number), lease, expires_ms);
  return number;
}

Result<OperationResult> Txn::expiring(schema::Expiring::Reader request) {
  const Status valid = validate_expiring(request, milliseconds(limits::kLeaseTtlMsMax));
  if (!valid.ok()) return valid.error();
  // One more, because the command's clock was rounded down.
  const std::uint64_t expires_ms = keys_.clock_ms() + request.getTtlMs() + 1;
  const auto operation = request.getOperation();
  if (operation.isPut()) return as_operation(put(operation.getPut(), expires_ms));

  const std::string_view key = to_view(operation.getIncrement().getKey());
  const auto current = draft_.find(key);
  // A counter starts again on time, however many keys are waiting to be deleted before it.
  const bool restarts = current && current->expires_ms != 0 &&
                        current->expires_ms <= keys_.clock_ms() && request.getTtlMs() != 0;
  if (current && !restarts) {
    return as_operation(increment(operation.getIncrement(), current->lease, current->expires_ms));
  }
  if (request.getTtlMs() == 0) {
    return make_error(ErrorCode::kKeyNotFound,
                      "there is no key {}; an increment with a TTL would create it",
                      printable(key));
  }
  if (restarts) draft_.erase(key);
  return as_operation(increment(operation.getIncrement(), LeaseId(), expires_ms));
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
