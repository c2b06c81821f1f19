#include "service/replica/prefix_quotas.h"

#include <algorithm>
#include <utility>

#include "raft/base/printable.h"
#include "schema/tree.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

constexpr std::size_t kQuotaScanKeys = 2000;
// The length of a sequential key's number, and of the longest counter.
constexpr std::size_t kNumberDigits = 20;

constexpr std::size_t kNodeNumberDigits = 10;

bool counts_for_quotas(std::string_view key) {
  return !is_reserved(key) || is_node_key(key);
}

std::string_view chars_of(capnp::Data::Reader data) {
  return {reinterpret_cast<const char*>(data.begin()), data.size()};
}

}  // namespace

std::int64_t PrefixQuotas::Quota::size_of(std::string_view key, std::size_t value_bytes) const {
  return of_bytes ? static_cast<std::int64_t>(key.size() + value_bytes) : 1;
}

PrefixQuotas::PrefixQuotas(const PrefixLimits& limits, const State& state, Clock clock,
                           std::function<void(const std::string&)> warn)
    : state_(state), clock_(std::move(clock)), warn_(std::move(warn)) {
  set_limits(limits);
}

void PrefixQuotas::set_limits(const PrefixLimits& limits) {
  after_apply();
  scan_ = kj::READY_NOW;
  const std::vector<Quota> before = std::exchange(quotas_, {});
  for (const auto& [prefix, limit] : limits.keys) {
    quotas_.push_back({.shown = {.name = "max-prefix-keys", .prefix = prefix, .limit = limit}});
  }
  for (const auto& [prefix, limit] : limits.bytes) {
    quotas_.push_back({.shown = {.name = "max-prefix-bytes", .prefix = prefix, .limit = limit},
                       .of_bytes = true});
  }
  for (Quota& quota : quotas_) {
    const auto old = std::ranges::find_if(before, [&quota](const Quota& other) {
      return other.of_bytes == quota.of_bytes && other.shown.prefix == quota.shown.prefix;
    });
    if (old == before.end()) continue;
    const std::uint64_t limit = quota.shown.limit;
    quota = *old;
    quota.shown.limit = limit;
  }
  reserved_ = std::make_shared<Amounts>(quotas_.size());
  start_scan();
}

// --- Counting ------------------------------------------------------------------------------------

void PrefixQuotas::recount() {
  for (Quota& quota : quotas_) quota.counted = false;
  start_scan();
}

void PrefixQuotas::start_scan() {
  for (Quota& quota : quotas_) {
    if (quota.counted) continue;
    quota.used = 0;
    quota.counted = state_.revision().is_zero();
  }
  next_ = state_.revision().next();
  scan_failed_ = false;
  scan_ = kj::READY_NOW;
  scan_ = scan(state_.revision());
}

rpc::Task<void> PrefixQuotas::scan(Revision revision) {
  for (Quota& quota : quotas_) {
    if (quota.counted) continue;
    const KeyVisitor count_key = [&quota](std::string_view key, const KeyRecord& record) {
      if (counts_for_quotas(key)) quota.used += quota.size_of(key, record.value.size());
      return true;
    };
    RangeResult slice;
    do {
      if (slice.more) co_await clock_.timer.afterDelay(0 * kj::SECONDS);
      auto next =
          state_.range({.range = {.kind = KeyRange::Kind::kPrefix, .begin = quota.shown.prefix},
                        .revision = revision,
                        .cursor = slice.cursor,
                        .scan_max = kQuotaScanKeys,
                        .resume = slice.resume,
                        .visit = &count_key});
      scan_failed_ = !next.ok();
      if (scan_failed_) co_return;
      slice = std::move(*next);
    } while (slice.more);
    quota.counted = true;
  }
}

void PrefixQuotas::after_apply() {
  if (quotas_.empty()) return;
  const Revision end = state_.revision().next();
  if (scan_failed_) return recount();
  while (next_ < end) {
    const auto next =
        state_.changes_since(next_, SIZE_MAX, [this](Revision, std::span<const Change> changes) {
          for (const Change& change : changes) count(change);
        });
    if (!next) return recount();
    next_ = *next;
  }
}

void PrefixQuotas::count(const Change& change) {
  if (!counts_for_quotas(change.key)) return;
  for (Quota& quota : quotas_) {
    if (!change.key.starts_with(quota.shown.prefix)) continue;
    if (!change.deleted) quota.used += quota.size_of(change.key, change.value.size());
    if (change.previous_mod_revision.is_zero()) continue;
    quota.used -= quota.size_of(change.key, change.previous_value_bytes);
  }
}

// --- Checking writes -----------------------------------------------------------------------------

Result<PrefixQuotas::Reservation> PrefixQuotas::reserve(schema::Write::Reader write) {
  Amounts amounts;
  for (std::size_t i = 0; i < quotas_.size(); ++i) {
    const std::int64_t added = growth(quotas_[i], write);
    if (added == 0) continue;
    if (Status status = check(quotas_[i], added, (*reserved_)[i]); !status.ok()) {
      return status.error();
    }
    amounts.resize(quotas_.size());
    amounts[i] = added;
  }
  if (amounts.empty()) return Reservation();
  for (std::size_t i = 0; i < amounts.size(); ++i) (*reserved_)[i] += amounts[i];
  return Reservation(reserved_.get(), [reserved = reserved_, amounts](void*) {
    for (std::size_t i = 0; i < amounts.size(); ++i) (*reserved)[i] -= amounts[i];
  });
}

std::uint32_t PrefixQuotas::first_beyond(
    capnp::List<schema::TreeOperation>::Reader operations) const {
  Amounts added(quotas_.size());
  for (std::uint32_t position = 0; position < operations.size(); ++position) {
    for (std::size_t i = 0; i < quotas_.size(); ++i) {
      added[i] += growth(quotas_[i], operations[position]);
      const std::int64_t room = static_cast<std::int64_t>(quotas_[i].shown.limit) - quotas_[i].used;
      if (added[i] > std::max<std::int64_t>(room, 0)) return position;
    }
  }
  return 0;
}

Status PrefixQuotas::check(Quota& quota, std::int64_t growth, std::int64_t reserved) {
  const auto limit = static_cast<std::int64_t>(quota.shown.limit);
  if (quota.counted && quota.used + reserved + growth <= limit) return Status::success();
  const std::string prefix = printable(quota.shown.prefix);
  if (!quota.counted || quota.used + growth <= limit) {
    Error error = make_error(ErrorCode::kOverloaded, "the usage of {} is not known yet ({}): {}",
                             prefix, quota.shown.name,
                             quota.counted ? "writes in flight may take the rest of its quota"
                                           : "its keys are being counted");
    error.retry_after = milliseconds(quota.counted ? 10 : 100);
    return error;
  }
  ++quota.shown.refused;
  Error error = make_error(
      ErrorCode::kQuotaExceeded,
      "{} holds {} of at most {} {} ({}), and this write would add {}; retry after "
      "deleting keys there, or raise the limit",
      prefix, quota.used, limit, quota.of_bytes ? "bytes" : "keys", quota.shown.name, growth);
  if (quota.shown.limits_all_bytes()) error.cause = ErrorCause::kQuotaOnAllBytes;
  if (clock_.now() >= quota.next_warning) {
    quota.next_warning = clock_.now() + std::chrono::minutes(1);
    warn_("a quota refuses writes: " + error.message);
  }
  return error;
}

std::int64_t PrefixQuotas::growth(const Quota& quota, schema::Write::Reader write) const {
  if (write.isPut()) return growth(quota, write.getPut());
  if (write.isCompareAndSwap()) {
    const auto swap = write.getCompareAndSwap();
    return growth(quota, chars_of(swap.getKey()), swap.getValue().size());
  }
  if (!write.isTree()) return write.isTxn() ? growth(quota, write.getTxn()) : 0;
  std::int64_t sum = 0;
  for (const auto operation : write.getTree()) sum += growth(quota, operation);
  return sum;
}

std::int64_t PrefixQuotas::growth(const Quota& quota,
                                  schema::TreeOperation::Reader operation) const {
  using Kind = schema::TreeOperation::Kind;
  const bool creates = operation.getKind() == Kind::CREATE;
  if (!creates && (operation.getKind() != Kind::SET_DATA || !quota.of_bytes)) return 0;
  std::string key = node_key(chars_of(operation.getPath()));
  const std::size_t data_bytes = operation.getData().size();
  if (!creates || !is_sequential(operation.getFlags())) return growth(quota, key, data_bytes);
  key.append(kNodeNumberDigits, '0');
  return key.starts_with(quota.shown.prefix) ? quota.size_of(key, data_bytes) : 0;
}

// That of the larger branch. Its deletes are not credited, because they may find nothing.
std::int64_t PrefixQuotas::growth(const Quota& quota, schema::Txn::Reader txn) const {
  std::int64_t larger = 0;
  for (const auto branch : {txn.getThen(), txn.getElse()}) {
    std::int64_t sum = 0;
    for (const auto operation : branch) sum += growth(quota, operation);
    larger = std::max(larger, sum);
  }
  return larger;
}

std::int64_t PrefixQuotas::growth(const Quota& quota, schema::Operation::Reader operation) const {
  if (operation.isPut()) return growth(quota, operation.getPut());
  if (operation.isIncrement()) {
    return growth(quota, chars_of(operation.getIncrement().getKey()), kNumberDigits);
  }
  if (operation.isSequentialPut()) {
    const auto put = operation.getSequentialPut();
    const std::string key = std::string(chars_of(put.getPrefix())).append(kNumberDigits, '0');
    return key.starts_with(quota.shown.prefix) ? quota.size_of(key, put.getValue().size()) : 0;
  }
  return operation.isTxn() ? growth(quota, operation.getTxn()) : 0;
}

std::int64_t PrefixQuotas::growth(const Quota& quota, schema::Put::Reader put) const {
  return put.getKeepValue() ? 0 : growth(quota, chars_of(put.getKey()), put.getValue().size());
}

std::int64_t PrefixQuotas::growth(const Quota& quota, std::string_view key,
                                  std::size_t value_bytes) const {
  if (!key.starts_with(quota.shown.prefix)) return 0;
  const auto found = state_.range({.range = {.begin = key}, .keys_only = true});
  const bool exists = found.ok() && !found->items.empty();
  const std::int64_t before = exists ? quota.size_of(key, found->value_bytes) : 0;
  return std::max<std::int64_t>(0, quota.size_of(key, value_bytes) - before);
}

std::vector<QuotaUsage> PrefixQuotas::usage() const {
  std::vector<QuotaUsage> all;
  for (const Quota& quota : quotas_) {
    all.emplace_back(quota.shown).used =
        static_cast<std::uint64_t>(std::max<std::int64_t>(0, quota.used));
  }
  return all;
}

}  // namespace coord::service
