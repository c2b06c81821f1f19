// The functions of Locks that only read.
#include <algorithm>
#include <utility>

#include "raft/base/printable.h"
#include "service/state/limits.h"
#include "service/state/locks/jobs.h"
#include "service/state/locks/locks.h"

namespace coord::service {

namespace {

LockRecord to_record(const LockName& name, StoredLock lock, std::size_t waiters) {
  const std::size_t holders = lock.holders.size();
  return {.name = name,
          .mode = lock.mode,
          .holders = std::move(lock.holders),
          .waiters = {},
          .value = std::move(lock.value),
          .revision = lock.revision,
          .permits = lock.permits,
          .delayed = std::move(lock.delayed),
          .holder_count = holders,
          .waiter_count = waiters};
}

LockHolder to_listed(const LockWaiter& waiter) {
  return {.lease = waiter.lease, .token = {}, .since_ms = waiter.since_ms, .terms = waiter.terms};
}

}  // namespace

std::optional<StoredLock> Locks::find(const LockName& name) const {
  const std::string key = lock_key(name);
  const auto bytes = writer_.tables().get(Table::kLocks, key);
  if (!bytes) return std::nullopt;
  return read_record<StoredLock>(Table::kLocks, key, *bytes);
}

LockWaiter Locks::read_waiter(const LockName& name, std::uint64_t number) const {
  const std::string key = claim_key(name, {.holds = false, .number = number});
  const auto bytes = writer_.tables().get(Table::kLocks, key);
  CHECK(bytes, "waiter {} of {} is missing", number, printable(name.name));
  return read_record<LockWaiter>(Table::kLocks, key, *bytes);
}

std::size_t Locks::waiters(const LockName& name) const {
  const auto queue = queues_.find(name);
  return queue == queues_.end() ? 0 : queue->second.size();
}

void Locks::for_each_waiter(const LockName& name,
                            const std::function<void(const LockWaiter&)>& visit,
                            std::size_t max) const {
  const auto queue = queues_.find(name);
  if (queue == queues_.end()) return;
  for (auto at = queue->second.begin(); at != queue->second.end() && max > 0; ++at, --max) {
    visit(read_waiter(name, *at));
  }
}

std::size_t Locks::ahead_of(const LockName& name, LeaseId lease) const {
  const auto claim = leases_.claim(lease, name);
  if (!claim || claim->holds) return waiters(name);
  return queues_.find(name)->second.order_of_key(claim->number);
}

Locks::Names Locks::names_of(const LockName& name, const LockTerms& terms) const {
  return terms.set == 0 ? Names{name} : sets_.at(terms.set);
}

LockStanding Locks::standing(const LockName& name, LeaseId lease) const {
  const auto claim = leases_.claim(lease, name);
  if (!claim) return NotQueued{};
  if (claim->holds) return Granted{LockToken(claim->number)};
  // An election is never in a set, and its waiter's record can be large.
  const LockTerms terms = name.election ? LockTerms() : read_waiter(name, claim->number).terms;
  std::size_t ahead = 0;
  for (const LockName& one : names_of(name, terms)) ahead = std::max(ahead, ahead_of(one, lease));
  return Queued{ahead};
}

bool Locks::is_queued(const LockRequest& request) const {
  const LockName& name = request.names.front();
  const auto claim = leases_.claim(request.lease, name);
  if (!claim || claim->holds) return false;
  const LockTerms terms = read_waiter(name, claim->number).terms;
  return terms.mode == request.terms.mode && terms.take == request.terms.take &&
         terms.delay_ms == request.terms.delay_ms && names_of(name, terms) == request.names &&
         find(name)->permits == request.permits && run_of(name, request.lease) == request.run;
}

std::string Locks::run_of(const LockName& name, LeaseId lease) const {
  if (name.election || jobs_.find(name.name) == nullptr) return {};
  const auto claim = leases_.claim(lease, name);
  if (!claim) return {};
  return claim->holds ? find(name)->value : read_waiter(name, claim->number).value;
}

bool Locks::has_callers(const LockName& name, std::string_view run) const {
  const auto lock = find(name);
  if (!lock) return false;
  if (run.empty()) return !lock->value.empty() || callers_.contains(name);
  return lock->value == run || first_caller(name, std::string(run));
}

std::optional<std::uint64_t> Locks::first_caller(const LockName& name,
                                                 const std::string& run) const {
  const auto callers = callers_.find(name);
  if (callers == callers_.end()) return std::nullopt;
  const auto first = callers->second.lower_bound({run, 0});
  if (first == callers->second.end() || first->first != run) return std::nullopt;
  return first->second;
}

bool Locks::only_waits(LeaseId lease) const {
  const std::size_t count = leases_.claim_count(lease);
  if (count == 0 || count > limits::kLockNamesMax) return false;
  const Names names = leases_.claims(lease);
  if (names.size() < count) return false;  // it is a worker of a group
  return std::ranges::none_of(
      names, [&](const LockName& name) { return leases_.claim(lease, name)->holds; });
}

std::optional<AwaitedLease> Locks::next_awaited(LeaseId from) const {
  const auto next = stopping_.lower_bound({from, LockToken(), LockName()});
  if (next == stopping_.end()) return std::nullopt;
  return AwaitedLease{std::get<LeaseId>(next->first), next->second};
}

std::optional<std::uint64_t> Locks::due_ms() const {
  return due_.empty() ? std::nullopt : std::optional(due_.begin()->first);
}

std::optional<LockRecord> Locks::show(const LockName& name) const {
  auto record = show_holders(name);
  if (!record) return std::nullopt;
  for_each_waiter(name,
                  [&](const LockWaiter& waiter) { record->waiters.push_back(to_listed(waiter)); });
  return record;
}

std::optional<LockRecord> Locks::show_holders(const LockName& name) const {
  auto lock = find(name);
  if (!lock) return std::nullopt;
  return to_record(name, *std::move(lock), waiters(name));
}

std::vector<LockRecord> Locks::blockers(LockRequest request) const {
  if (const auto claim = leases_.claim(request.lease, request.names.front())) {
    if (claim->holds) return {};
    request.terms = read_waiter(request.names.front(), claim->number).terms;
    request.names = names_of(request.names.front(), request.terms);
  }
  std::vector<LockRecord> records;
  for (const LockName& name : request.names) {
    if (records.size() == limits::kBlockersListed) break;
    auto lock = find(name);
    const std::size_t ahead = ahead_of(name, request.lease);
    if (!lock || (ahead == 0 && has_room(*lock, request.terms))) continue;
    LockRecord& record = records.emplace_back(to_record(name, *std::move(lock), ahead));
    record.value.clear();
    record.holders.resize(std::min(record.holders.size(), limits::kBlockerClaimsListed));
    record.delayed.resize(std::min(record.delayed.size(), limits::kBlockerClaimsListed));
    for_each_waiter(
        name, [&](const LockWaiter& waiter) { record.waiters.push_back(to_listed(waiter)); },
        std::min(ahead, limits::kBlockerClaimsListed));
  }
  return records;
}

std::vector<LockRecord> Locks::list(bool elections, std::string_view prefix,
                                    std::string_view cursor, std::size_t limit) const {
  std::vector<LockRecord> records;
  const std::string first = lock_key({elections, std::string(prefix)});
  const std::string after = lock_key({elections, std::string(cursor)});
  const auto position = writer_.tables().seek(Table::kLocks, std::max(first, after));
  for (; position->valid() && records.size() < limit; position->next()) {
    if (!position->key().starts_with(first)) break;
    const LockName name = lock_of_key(position->key());
    if (!cursor.empty() && name.name == cursor) continue;
    records.push_back(*show(name));
  }
  return records;
}

}  // namespace coord::service
