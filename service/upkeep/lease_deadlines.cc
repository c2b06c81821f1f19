#include "service/upkeep/lease_deadlines.h"

#include <algorithm>

#include "raft/base/check.h"

namespace coord::service {

namespace {
constexpr std::size_t kStaleEntriesMin = 1024;
}  // namespace

void LeaseDeadlines::add(LeaseId lease, milliseconds ttl, Instant renewed) {
  Record& record = records_[lease];
  record = Record{.ttl = ttl, .renewed = renewed};
  if (leading_) queue(lease, record, deadline_of(record));
}

void LeaseDeadlines::renew(LeaseId lease, Instant now) {
  const auto found = records_.find(lease);
  CHECK(found != records_.end(), "lease {} was renewed and never granted", lease);
  found->second.renewed = now;
}

void LeaseDeadlines::extend(LeaseId lease, Instant renewed) {
  Record& record = records_.at(lease);
  record.extended = std::max(record.extended, renewed);
}

void LeaseDeadlines::remove(LeaseId lease) {
  records_.erase(lease);
}

void LeaseDeadlines::begin(Instant now) {
  leading_ = true;
  for (auto& [lease, record] : records_) {
    record.renewed = std::min(record.renewed, now);
    record.extended = {};
    record.queued = now;
  }
  requeue_all();
}

void LeaseDeadlines::set_lease_time(const LeaseTime& time) {
  // A new leader whose state lags takes the entries that it has not applied yet for an outage.
  const bool is_earlier = time.resumed_ms < time_.resumed_ms;
  time_ = time;
  if (is_earlier && leading_) requeue_all();
}

void LeaseDeadlines::end() {
  leading_ = false;
  restarted_ = {};
  heap_ = {};
}

std::optional<milliseconds> LeaseDeadlines::ttl(LeaseId lease) const {
  const auto found = records_.find(lease);
  if (found == records_.end()) return std::nullopt;
  return found->second.ttl;
}

std::optional<Instant> LeaseDeadlines::deadline(LeaseId lease) const {
  const auto found = records_.find(lease);
  if (found == records_.end() || !leading_) return std::nullopt;
  return deadline_of(found->second);
}

bool LeaseDeadlines::ends_before(LeaseId lease, Instant time) const {
  const auto found = records_.find(lease);
  if (found == records_.end()) return false;
  const Record& record = found->second;
  const Instant renewed = std::max(record.renewed, record.extended);
  return record.ttl < std::chrono::ceil<milliseconds>(time - renewed);
}

Duration LeaseDeadlines::extra_wait(LeaseId lease) const {
  return std::max(ttl(lease).value_or(milliseconds(0)) / 2 - LeaseTime::kGraceMax, milliseconds(0));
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

bool LeaseDeadlines::any_due(Search& search) {
  const Instant now = search.now;
  for (; search.skips_left > 0 && !heap_.empty() && heap_.front().at <= now; --search.skips_left) {
    const Due due = heap_.front();
    const auto found = records_.find(due.lease);
    if (found == records_.end() || found->second.queued != due.at) {
      pop();
      continue;
    }
    Record& record = found->second;
    const Instant deadline = deadline_of(record);
    if (deadline <= now && record.held == 0) return true;
    pop();
    queue(due.lease, record, deadline > now ? deadline : search.later);
  }
  return false;
}

std::optional<LeaseId> LeaseDeadlines::take_due(Search& search) {
  if (!any_due(search)) return std::nullopt;
  const LeaseId lease = heap_.front().lease;
  pop();
  records_.at(lease).queued.reset();
  return lease;
}

void LeaseDeadlines::put_back(LeaseId lease, Instant earliest) {
  const auto found = records_.find(lease);
  if (found == records_.end() || !leading_ || found->second.queued) return;
  queue(lease, found->second, std::max(earliest, deadline_of(found->second)));
}

Instant LeaseDeadlines::deadline_of(const Record& record) const {
  const auto renewed = std::chrono::ceil<milliseconds>(record.renewed.time_since_epoch());
  const milliseconds restarted =
      std::min(std::chrono::ceil<milliseconds>(restarted_.time_since_epoch()),
               LeaseTime::restart_limit(renewed, record.ttl));
  const auto extended = std::chrono::ceil<milliseconds>(record.extended.time_since_epoch());
  const milliseconds started = std::max(restarted, extended);
  // One more, because both clocks were rounded down.
  return Instant(std::max(time_.deadline(renewed, record.ttl), started + record.ttl) +
                 milliseconds(1));
}

void LeaseDeadlines::queue(LeaseId lease, Record& record, Instant at) {
  record.queued = at;
  heap_.push_back({at, lease});
  std::push_heap(heap_.begin(), heap_.end());
  if (heap_.size() > 2 * records_.size() + kStaleEntriesMin) drop_stale_entries();
}

// Leases that were taken stay out of the heap.
void LeaseDeadlines::requeue_all() {
  heap_.clear();
  heap_.reserve(records_.size());
  for (auto& [lease, record] : records_) {
    if (!record.queued) continue;
    record.queued = deadline_of(record);
    heap_.push_back({*record.queued, lease});
  }
  // Due is totally ordered, so the hash map's iteration order has no visible effect.
  std::make_heap(heap_.begin(), heap_.end());
}

void LeaseDeadlines::pop() {
  std::pop_heap(heap_.begin(), heap_.end());
  heap_.pop_back();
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
