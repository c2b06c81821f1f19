#include "service/state/access/rules.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "raft/base/text.h"

namespace coord::service {

namespace {

// Compares the ends of intervals, where empty means unbounded.
bool ends_before(std::string_view left, std::string_view right) {
  return !left.empty() && (right.empty() || left < right);
}

void merge_intervals(std::vector<RuleInterval>& intervals) {
  std::ranges::sort(intervals, {}, &RuleInterval::begin);
  std::vector<RuleInterval> merged;
  for (RuleInterval& next : intervals) {
    if (merged.empty() || ends_before(merged.back().end, next.begin)) {
      merged.push_back(std::move(next));
    } else if (ends_before(merged.back().end, next.end)) {
      merged.back().end = std::move(next.end);
    }
  }
  intervals = std::move(merged);
}

// The interval that contains `key`, or else the next one. Null if there is none.
const RuleInterval* interval_from(std::span<const RuleInterval> intervals, std::string_view key) {
  const auto found = std::ranges::partition_point(intervals, [key](const RuleInterval& interval) {
    return !interval.end.empty() && interval.end <= key;
  });
  return found == intervals.end() ? nullptr : &*found;
}

// As allowed_until(), for reading mirror keys with the lock right.
std::optional<std::string> mirror_allowed_until(RoleIndexes roles, std::string_view key) {
  for (const std::string_view prefix : {kLockMirrorPrefix, kElectionMirrorPrefix}) {
    if (!key.starts_with(prefix)) continue;
    const auto end =
        allowed_until(roles, Right::kLock, std::max(key.substr(prefix.size()), kFirstKey));
    if (!end) return std::nullopt;
    return end->empty() ? prefix_end(prefix) : std::string(prefix).append(*end);
  }
  return std::nullopt;
}

}  // namespace

std::string_view to_string(Right right) {
  switch (right) {
    case Right::kRead:
      return "read";
    case Right::kWrite:
      return "write";
    case Right::kLock:
      return "lock";
    case Right::kAdmin:
      return "admin";
    case Right::kBackup:
      return "backup";
  }
  return "unknown";
}

RuleIndex::RuleIndex(std::span<const Rule> rules) {
  for (const Rule& rule : rules) {
    if (rule.right == Right::kAdmin) {
      admin_ = true;
    } else if (rule.right == Right::kBackup) {
      backup_ = true;
    } else if (auto interval = to_interval(rule.range())) {
      (rule.deny ? denied_ : allowed_).at(slot(rule.right)).push_back(std::move(*interval));
    }
  }
  for (auto& intervals : allowed_) merge_intervals(intervals);
  for (auto& intervals : denied_) merge_intervals(intervals);
}

bool has_admin(RoleIndexes roles) {
  return std::ranges::any_of(roles, &RuleIndex::admin);
}

std::optional<std::string_view> allowed_until(RoleIndexes roles, Right right,
                                              std::string_view key) {
  std::optional<std::string_view> end;
  for (const RuleIndex* role : roles) {
    const RuleInterval* allowed = interval_from(role->allowed(right), key);
    if (allowed == nullptr || key < allowed->begin) continue;
    if (!end || ends_before(*end, allowed->end)) end = allowed->end;
  }
  if (!end) return std::nullopt;
  for (const RuleIndex* role : roles) {
    const RuleInterval* denied = interval_from(role->denied(right), key);
    if (denied == nullptr) continue;
    if (denied->begin <= key) return std::nullopt;
    if (ends_before(denied->begin, *end)) end = denied->begin;
  }
  return end;
}

// Skips to the next allowed key and past the denied ones in turn.
bool allows_any(RoleIndexes roles, Right right, const RuleInterval& keys) {
  for (std::string_view key = keys.begin; !key.empty();) {
    std::string_view allowed;
    for (const RuleIndex* role : roles) {
      const RuleInterval* next = interval_from(role->allowed(right), key);
      if (next == nullptr) continue;
      const auto first = std::max<std::string_view>(next->begin, key);
      if (ends_before(first, allowed)) allowed = first;
    }
    if (!ends_before(allowed, keys.end)) return false;
    key = allowed;
    for (const RuleIndex* role : roles) {
      const RuleInterval* denied = interval_from(role->denied(right), allowed);
      if (denied != nullptr && denied->begin <= allowed) key = denied->end;
    }
    if (key == allowed) return true;
  }
  return false;
}

std::optional<std::string_view> first_denied(const RuleIndex& role, Right right,
                                             const RuleInterval& keys) {
  const RuleInterval* denied = interval_from(role.denied(right), keys.begin);
  if (denied == nullptr || !ends_before(denied->begin, keys.end)) return std::nullopt;
  return std::max(denied->begin, keys.begin);
}

bool allows(RoleIndexes roles, Right right, const KeyRange& range) {
  if (has_admin(roles)) return true;
  if (right == Right::kAdmin) return false;
  if (right == Right::kBackup) return std::ranges::any_of(roles, &RuleIndex::backup);
  // The common case, without allocations.
  if (range.kind == KeyRange::Kind::kSingle && allowed_until(roles, right, range.begin)) {
    return true;
  }
  auto rest = to_interval(range);
  if (!rest) return true;
  do {
    std::optional<std::string> end(allowed_until(roles, right, rest->begin));
    if (!end && right == Right::kRead) end = mirror_allowed_until(roles, rest->begin);
    if (!end) return false;
    rest->begin = std::move(*end);
  } while (ends_before(rest->begin, rest->end));
  return true;
}

bool allows_group_mirror(RoleIndexes roles, const KeyRange& range) {
  if (!range.begin.starts_with(kGroupMirrorPrefix)) return false;
  const std::string_view rest = range.begin.substr(kGroupMirrorPrefix.size());
  const std::string_view name = rest.substr(0, rest.find(kGroupNameEnd));
  const auto keys = to_interval(range);
  return name != rest && keys && !ends_before(*prefix_end(group_mirror_prefix(name)), keys->end) &&
         allowed_until(roles, Right::kLock, name);
}

}  // namespace coord::service
