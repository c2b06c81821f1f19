#include "service/state/keys/draft.h"

#include <fmt/format.h>

#include <vector>

#include "service/state/keys/history.h"
#include "service/state/limits.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

// Part of what a log entry means. It allows about 24 MiB, which a sort may pass over 17 times.
constexpr std::size_t kChargedBytesPerKey = 256;

}  // namespace

std::optional<KeyRecord> Draft::find(std::string_view key) const {
  const auto own = entries_.find(key);
  if (own == entries_.end()) return keys_.find(key);
  if (own->second.record.deleted) return std::nullopt;
  return own->second.record;
}

Status Draft::scan(const KeyRange& range, const ScanView& view, const Visit& visit) const {
  const bool within_limit =
      view.revision.is_zero() ? scan_newest(range, view, visit) : scan_past(range, view, visit);
  if (within_limit && scanned_ <= keys_.scan_max()) return Status::success();
  return make_error(ErrorCode::kTooManyOperations,
                    "a transaction may scan at most {} keys to count, read or delete them{}",
                    limits::kWriteKeysScannedMax,
                    charged_
                        ? fmt::format("; each {} bytes that it sorts or compares count as a key",
                                      kChargedBytesPerKey)
                        : "");
}

bool Draft::charge(std::size_t bytes) const {
  scanned_ += bytes / kChargedBytesPerKey;
  charged_ = charged_ || bytes >= kChargedBytesPerKey;
  return scanned_ <= keys_.scan_max();
}

bool Draft::scan_newest(const KeyRange& range, const ScanView& view, const Visit& visit) const {
  if (range.kind == KeyRange::Kind::kSingle) {
    if (view.skip_reserved && is_reserved(range.begin)) return true;
    if (const auto record = find(range.begin)) visit(range.begin, *record);
    return true;
  }
  LiveKeys stored(keys_.tables(), range,
                  {.scan_max = keys_.scan_max() - scanned_, .skip_reserved = view.skip_reserved});
  auto own = entries_.lower_bound(range.begin);
  while (!stored.hit_limit()) {
    const bool has_own = own != entries_.end() && !is_past(range, own->first);
    if (has_own && (!stored.valid() || own->first <= stored.key())) {
      if (stored.valid() && own->first == stored.key()) {
        stored.next();
      } else if (options_.count_own_keys) {
        ++scanned_;
      }
      if (!own->second.record.deleted && !visit(own->first, own->second.record)) break;
      ++own;
    } else if (stored.valid() && visit(stored.key(), stored.record())) {
      stored.next();
    } else {
      break;
    }
  }
  scanned_ += stored.scanned();
  return !stored.hit_limit();
}

bool Draft::scan_past(const KeyRange& range, const ScanView& view, const Visit& visit) const {
  const std::size_t steps_max = keys_.scan_max() - scanned_;
  PastSearch search{.revision = view.revision, .may_suspend = true};
  PastKeys past(keys_, range, {.from = range.begin, .skip_reserved = view.skip_reserved}, search);
  for (; past.valid(); past.next()) {
    ++search.steps;
    const KeyRecord newest = past.newest();
    std::optional<KeyRecord> record;
    do {
      record = record_as_of(keys_, newest, search);
      if (search.steps > steps_max) return false;
    } while (search.suspended());
    if (record && !visit(past.key(), *record)) break;
  }
  scanned_ += search.steps;
  return true;
}

Draft::Entry& Draft::touch(std::string_view key, const std::optional<KeyRecord>& old) {
  const auto own = entries_.find(key);
  if (own != entries_.end()) return own->second;
  bytes_ += change_cost(key, old.value_or(KeyRecord()));
  const auto order = static_cast<std::uint32_t>(entries_.size());
  Entry& entry = entries_[std::string(key)];
  entry.order = order;
  return entry;
}

void Draft::put(std::string_view key, const ValueRef& value, LeaseId lease,
                std::uint64_t expires_ms) {
  const auto old = find(key);
  const Revision created = old ? old->create_revision : keys_.next_revision();
  const std::uint64_t version = old ? old->version + 1 : 1;
  Entry& entry = touch(key, old);
  entry.value = value.inline_bytes();
  entry.record = {.create_revision = created,
                  .modified = {keys_.next_revision(), entry.order},
                  .version = version,
                  .lease = lease,
                  .value = value.is_inline() ? ValueRef(entry.value) : value,
                  .expires_ms = expires_ms};
}

void Draft::erase(std::string_view key) {
  const auto old = find(key);
  if (!old) return;
  Entry& entry = touch(key, old);
  entry.value.clear();
  entry.record = {.deleted = true, .modified = {keys_.next_revision(), entry.order}};
}

Status Draft::check_size() const {
  if (!keys_.bounded() || entries_.size() <= limits::kWriteKeysMax) {
    return entries_.size() > 1 ? keys_.check_atomic_bytes(bytes_) : Status::success();
  }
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

}  // namespace coord::service
