#include "service/admission/prefix_quotas.h"

#include <algorithm>
#include <utility>

#include "raft/base/hash.h"
#include "schema/tree.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

constexpr std::size_t kQuotaScanKeys = 2000;
constexpr std::size_t kKeptNamesMax = 10'000;  // for each quota
constexpr std::array kStorageQuotas = {kPrefixKeysQuota, kPrefixBytesQuota, kUserLeasesQuota};

bool counts_for_quotas(std::string_view key) {
  return !is_reserved(key) || is_node_key(key);
}

}  // namespace

PrefixQuotas::PrefixQuotas(const PrefixLimits& limits, const State& state, Clock clock,
                           std::function<void(const std::string&)> warn)
    : state_(state), clock_(std::move(clock)), warn_(std::move(warn)) {
  for (const QuotaChange& added : quota_changes({}, limits)) change(added);
}

void PrefixQuotas::change(const QuotaChange& change) {
  const auto setting = std::ranges::find(kStorageQuotas, change.setting);
  if (setting == kStorageQuotas.end()) return;
  after_apply();
  const auto unit = static_cast<Unit>(setting - kStorageQuotas.begin());
  for (const auto& [name, limit] : change.before) {
    if (!change.after.contains(name)) quotas_[unit].erase(name);
  }
  const std::uint64_t created = created_;
  for (const auto& [name, limit] : change.after) {
    QuotaPtr& quota = quotas_[unit][name];
    if (quota == nullptr) {
      quota = uncounted_.emplace_back(std::make_shared<Quota>(
          Quota{.shown = {.name = *setting, .prefix = name}, .unit = unit, .number = ++created_}));
    }
    if (std::exchange(quota->shown.limit, limit) != limit) quota->kept.clear();
  }
  if (created_ != created) start_scan();
}

// --- Finding quotas ------------------------------------------------------------------------------

std::uint64_t PrefixQuotas::name_id(std::string_view space, std::string_view name) {
  return hash64(name, hash64(space));
}

bool PrefixQuotas::charges(Table table) const {
  if (table == Table::kLeases) return !quotas_[kLeases].empty();
  return table == Table::kNodes ? !quotas_[kBytes].empty()
                                : table == Table::kLocks && has_prefixes();
}

auto PrefixQuotas::covering(std::string_view name, std::string_view space) const
    -> std::vector<QuotaPtr> {
  std::vector<QuotaPtr> found;
  // All prefixes of `key` in the map are also prefixes of the last entry that is not after it.
  const auto search = [&found](const auto& quotas, std::string_view key, std::size_t shortest) {
    for (auto at = quotas.upper_bound(key); at != quotas.begin();) {
      const std::string_view before = (--at)->first;
      key = {key.begin(), std::ranges::mismatch(key, before).in1};
      if (key.size() < shortest) return;
      if (key.size() < before.size()) {
        at = quotas.upper_bound(key);
      } else if (!std::ranges::contains(found, at->second)) {
        found.push_back(at->second);
      }
    }
  };
  for (const Unit unit : {kKeys, kBytes}) {
    search(quotas_[unit], name, 0);
    if (!space.empty()) search(quotas_[unit], std::string(space).append(name), space.size());
  }
  return found;
}

auto PrefixQuotas::covering(Table table, const Charge& charge) const -> std::vector<QuotaPtr> {
  if (charge.name.empty()) return {};
  if (table != Table::kLeases) return covering(charge.name, charge.space);
  const auto found = quotas_[kLeases].find(charge.name);
  if (found == quotas_[kLeases].end()) return {};
  return {found->second};
}

std::vector<QuotaUsage> PrefixQuotas::usage(const QuotaScope* scope) const {
  std::vector<QuotaUsage> all;
  for (const Unit unit : {kKeys, kBytes, kLeases}) {
    const auto& quotas = quotas_[unit];
    std::vector<ListedQuota> listed;
    const auto list = [&](std::string_view begin, std::string_view end) {
      for (auto at = quotas.lower_bound(begin);
           at != quotas.end() && (end.empty() || at->first < end); ++at) {
        const std::int64_t used = std::max<std::int64_t>(at->second->used, 0);
        listed.push_back({&at->second->shown, static_cast<std::uint64_t>(used)});
      }
    };
    if (scope == nullptr) {
      list({}, {});
    } else if (unit == kLeases) {
      list(scope->user, scope->user + '\0');
    } else {
      for (const RuleInterval& names : scope->prefixes) list(names.begin, names.end);
    }
    append_fullest(listed, all);
  }
  return all;
}

// --- Counting ------------------------------------------------------------------------------------

void PrefixQuotas::recount() {
  uncounted_.clear();
  for (const auto& quotas : quotas_) {
    for (const auto& [name, quota] : quotas) uncounted_.push_back(quota);
  }
  start_scan();
}

void PrefixQuotas::start_scan() {
  for (const QuotaPtr& quota : uncounted_) {
    quota->used = quota->further = 0;
    quota->counted = false;
    quota->kept.clear();
  }
  unscanned_ = {};
  next_ = state_.revision().next();
  scan_failed_ = false;
  scan_ = kj::READY_NOW;
  scan_ = scan(state_.revision());
}

// Keys are read as of `revision`. The other records have no history, so before_write() leaves
// those that lie ahead to the scan.
rpc::Task<void> PrefixQuotas::scan(Revision revision) {
  SliceTimer timer = clock_.boot_clock ? SliceTimer(clock_.boot_clock) : SliceTimer();
  for (timer.start(); !scan_records(timer); timer.start()) {
    co_await clock_.timer.afterDelay(0 * kj::SECONDS);
  }
  for (RangeResult slice; !uncounted_.empty();) {
    if (slice.more || timer.is_over()) {
      co_await clock_.timer.afterDelay(0 * kj::SECONDS);
      timer.start();
    }
    Quota& quota = *uncounted_.back();
    const KeyVisitor count_key = [&quota](std::string_view key, const KeyRecord& record) {
      if (counts_for_quotas(key)) quota.used += quota.of(key_size(key, record.value.size()));
      return true;
    };
    if (quota.unit != kLeases && !revision.is_zero()) {
      auto next =
          state_.range({.range = {.kind = KeyRange::Kind::kPrefix, .begin = quota.shown.prefix},
                        .revision = revision,
                        .cursor = slice.cursor,
                        .scan_max = kQuotaScanKeys,
                        .resume = slice.resume,
                        .visit = &count_key,
                        .timer = &timer});
      scan_failed_ = !next.ok();
      if (scan_failed_) co_return;
      slice = std::move(*next);
    }
    if (slice.more) continue;
    slice = {};
    quota.counted = true;
    uncounted_.pop_back();
  }
}

// Returns whether it has reached the end.
bool PrefixQuotas::scan_records(const SliceTimer& timer) {
  std::size_t records = 0;
  for (const Table table : kChargedTables) {
    if (table < unscanned_.first || !charges(table)) continue;
    if (table > unscanned_.first) unscanned_ = {table, ""};
    for (auto at = state_.tables().seek(table, unscanned_.second); at->valid(); at->next()) {
      if (++records > kQuotaScanKeys || (records > 1 && timer.is_over())) {
        unscanned_.second = at->key();
        return false;
      }
      const Charge charge = charge_of(table, at->key(), at->value());
      for (const QuotaPtr& quota : covering(table, charge)) {
        if (quota->counted) continue;
        quota->used += quota->of(charge.base) + quota->of(charge.further);
        quota->further += quota->of(charge.further);
      }
    }
  }
  unscanned_.first = Table{kTableCount};
  return true;
}

void PrefixQuotas::before_write(Table table, std::string_view key,
                                std::optional<std::string_view> record) {
  if (!charges(table)) return;
  const bool scanned = std::pair(table, key) < std::pair<Table, std::string_view>(unscanned_);
  const auto replace = [&](const Charge& before, const Charge& after) {
    for (const QuotaPtr& quota : covering(table, after)) {
      if (!quota->counted && !scanned) continue;
      const std::int64_t further = quota->of(after.further) - quota->of(before.further);
      const std::int64_t added = quota->of(after.base) - quota->of(before.base) + further;
      if (quota->passes_on() && !after.space.empty()) {
        const std::uint64_t id = name_id(after.space, after.name);
        if (added < 0 && quota->kept.size() < kKeptNamesMax) {
          quota->kept[id] = std::max(quota->kept[id], quota->of(before.base));
        } else if (after.base.keys > before.base.keys && !quota->kept.contains(id) &&
                   quota->used + added <= quota->limit()) {
          quota->kept.clear();
        }
      }
      quota->used += added;
      quota->further += further;
    }
  };
  const Charge before = charge_of(table, key, state_.tables().get(table, key));
  const Charge after = charge_of(table, key, record);
  if (before.name == after.name) return replace(before, after);
  replace(before, {.name = before.name});
  replace({}, after);
}

void PrefixQuotas::after_apply() {
  if (scan_failed_) return recount();
  const Revision end = state_.revision().next();
  while (has_prefixes() && next_ < end) {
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
  for (const QuotaPtr& quota : covering(change.key)) {
    std::int64_t added = change.deleted ? 0 : quota->of(key_size(change.key, change.value.size()));
    if (!change.previous_mod_revision.is_zero()) {
      added -= quota->of(key_size(change.key, change.previous_value_bytes));
    }
    quota->used += added;
    if (added > 0) quota->kept.clear();
  }
}

}  // namespace coord::service
