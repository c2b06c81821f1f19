#include "service/replica/lease_deadlines.h"

#include <algorithm>

#include "raft/base/check.h"

namespace coord::service {

namespace {
constexpr std::size_t kStaleEntriesMin = 1024;
}  // namespace

void LeaseDeadlines::add(LeaseId lease, milliseconds ttl, std::optional<Instant> renewed) {
  Record& record = records_[lease];
  record = Record{.ttl = ttl, .renewed = renewed};
  if (confirmed_) queue(lease, record, deadline_of(record));
}

void LeaseDeadlines::renew(LeaseId lease, Instant now) {
  const auto found = records_.find(lease);
  CHECK(found != records_.end(), "lease {} was renewed and never granted", lease);
  found->second.renewed = now;
}

void LeaseDeadlines::remove(LeaseId lease) {
  records_.erase(lease);
}

void LeaseDeadlines::begin(Instant confirmed) {
  confirmed_ = confirmed;
  heap_.clear();
  heap_.reserve(records_.size());
  for (auto& [lease, record] : records_) {
    record.queued = deadline_of(record);
    heap_.push_back({*record.queued, lease});
  }
  // Due is totally ordered, so the hash map's iteration order has no visible effect.
  std::make_heap(heap_.begin(), heap_.end());
}

void LeaseDeadlines::end() {
  confirmed_.reset();
  heap_ = {};
}

std::optional<milliseconds> LeaseDeadlines::ttl(LeaseId lease) const {
  const auto found = records_.find(lease);
  if (found == records_.end()) return std::nullopt;
  return found->second.ttl;
}

std::optional<Instant> LeaseDeadlines::deadline(LeaseId lease) const {
  const auto found = records_.find(lease);
  if (found == records_.end() || !confirmed_) return std::nullopt;
  return deadline_of(found->second);
}

void LeaseDeadlines::hold(LeaseId lease) {
  const auto found = records_.find(lease);
  if (found != records_.end()) ++found->second.held;
}

void LeaseDeadlines::release(LeaseId lease) {
  const auto found = records_.find(lease);
  // The lease may have ended and been granted again since hold().
  if (found != records_.end() && found->second.held > 0) --found->second.held;
}

std::optional<Instant> LeaseDeadlines::next() const {
  if (heap_.empty()) return std::nullopt;
  return heap_.front().at;
}

std::optional<LeaseId> LeaseDeadlines::take_due(Instant now, Instant later) {
  while (!heap_.empty() && heap_.front().at <= now) {
    const Due due = heap_.front();
    std::pop_heap(heap_.begin(), heap_.end());
    heap_.pop_back();
    const auto found = records_.find(due.lease);
    if (found == records_.end() || found->second.queued != due.at) continue;
    Record& record = found->second;
    record.queued.reset();
    if (deadline_of(record) > now) {
      queue(due.lease, record, deadline_of(record));
    } else if (record.held > 0) {
      queue(due.lease, record, later);
    } else {
      return due.lease;
    }
  }
  return std::nullopt;
}

void LeaseDeadlines::put_back(LeaseId lease, Instant earliest) {
  const auto found = records_.find(lease);
  if (found == records_.end() || !confirmed_ || found->second.queued) return;
  queue(lease, found->second, std::max(earliest, deadline_of(found->second)));
}

Instant LeaseDeadlines::deadline_of(const Record& record) const {
  return record.renewed.value_or(*confirmed_) + record.ttl;
}

void LeaseDeadlines::queue(LeaseId lease, Record& record, Instant at) {
  record.queued = at;
  heap_.push_back({at, lease});
  std::push_heap(heap_.begin(), heap_.end());
  if (heap_.size() > 2 * records_.size() + kStaleEntriesMin) drop_stale_entries();
}

// Keeps leases that are revoked long before their deadline from filling the heap.
void LeaseDeadlines::drop_stale_entries() {
  std::erase_if(heap_, [this](const Due& due) {
    const auto found = records_.find(due.lease);
    return found == records_.end() || found->second.queued != due.at;
  });
  std::make_heap(heap_.begin(), heap_.end());
}

}  // namespace coord::service
