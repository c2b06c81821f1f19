#include "service/state/locks.h"

#include <algorithm>
#include <utility>

#include "raft/base/printable.h"
#include "service/state/limits.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

std::string mirror_key(const LockName& name) {
  return std::string(name.election ? kElectionMirrorPrefix : kLockMirrorPrefix).append(name.name);
}

bool can_grant(const StoredLock& lock, LockMode mode) {
  if (lock.holders.empty()) return true;
  return lock.mode == LockMode::kShared && mode == LockMode::kShared &&
         lock.holders.size() < limits::kLockHoldersMax;
}

const char* noun(const LockName& name) {
  return name.election ? "election" : "lock";
}

Error stale_token(const LockName& name, LockToken token) {
  return make_error(ErrorCode::kStaleToken,
                    "token {} does not belong to a current holder of the {} {}", token, noun(name),
                    printable(name.name));
}

Error not_held(const LockName& name, LeaseId lease) {
  return make_error(ErrorCode::kLockNotHeld, "lease {} does not hold the {} {}", lease, noun(name),
                    printable(name.name));
}

ClaimId held_with(LockToken token) {
  return {.holds = true, .number = token.value()};
}

}  // namespace

void Locks::load() {
  const auto at = writer_.tables().seek(Table::kLocks, {});
  for (; at->valid(); at->next()) {
    if (at->key().front() < kFirstClaimSpace) {
      const auto lock = read_record<StoredLock>(Table::kLocks, at->key(), at->value());
      for (const LockHolder& holder : lock.holders) leases_.count_claim(holder.lease);
      ++held_count(lock_of_key(at->key()));
    } else {
      const ClaimId id = claim_id(at->key().substr(at->key().size() - kClaimSuffixBytes));
      const auto waiter = read_record<LockWaiter>(Table::kLocks, at->key(), at->value());
      const LockName name = lock_of_claim_key(at->key());
      queues_[name].insert(id.number);
      ++waiter_count(name);
      leases_.count_claim(waiter.lease);
    }
  }
}

std::size_t Locks::waiters(const LockName& name) const {
  const auto queue = queues_.find(name);
  return queue == queues_.end() ? 0 : queue->second.size();
}

void Locks::for_each_waiter(const LockName& name,
                            const std::function<void(const LockWaiter&)>& visit) const {
  const auto queue = queues_.find(name);
  if (queue == queues_.end()) return;
  for (const std::uint64_t number : queue->second) visit(read_waiter(name, number));
}

LockStanding Locks::standing(const LockName& name, ClaimId claim) const {
  if (claim.holds) return Granted{LockToken(claim.number)};
  return Queued{queues_.find(name)->second.order_of_key(claim.number)};
}

LockStanding Locks::standing(const LockName& name, LeaseId lease) const {
  const auto claim = leases_.claim(lease, name);
  return claim ? standing(name, *claim) : NotQueued{};
}

std::optional<StoredLock> Locks::find(const LockName& name) const {
  const std::string key = lock_key(name);
  const auto bytes = writer_.tables().get(Table::kLocks, key);
  if (!bytes) return std::nullopt;
  return read_record<StoredLock>(Table::kLocks, key, *bytes);
}

StoredLock Locks::existing(const LockName& name) const {
  auto lock = find(name);
  CHECK(lock, "the {} {} has holders or waiters but no record", noun(name), printable(name.name));
  return *std::move(lock);
}

LockWaiter Locks::read_waiter(const LockName& name, std::uint64_t number) const {
  const std::string key = claim_key(name, {.holds = false, .number = number});
  const auto bytes = writer_.tables().get(Table::kLocks, key);
  CHECK(bytes, "waiter {} of the {} {} is missing", number, noun(name), printable(name.name));
  return read_record<LockWaiter>(Table::kLocks, key, *bytes);
}

void Locks::enqueue(const LockName& name, const LockWaiter& waiter) {
  Queue& queue = queues_[name];
  const ClaimId id{.holds = false, .number = queue.empty() ? 1 : *queue.rbegin() + 1};
  queue.insert(id.number);
  ++waiter_count(name);
  encode(waiter, buffer_);
  writer_.put(Table::kLocks, claim_key(name, id), buffer_);
  leases_.add_claim(waiter.lease, name, id);
}

void Locks::dequeue(const LockName& name, std::uint64_t number, LeaseId lease) {
  writer_.erase(Table::kLocks, claim_key(name, {.holds = false, .number = number}));
  leases_.remove_claim(lease, name);
  const auto queue = queues_.find(name);
  queue->second.erase(number);
  --waiter_count(name);
  if (queue->second.empty()) queues_.erase(queue);
}

Result<LockStanding> Locks::acquire(const LockRequest& request, std::uint64_t now_ms) {
  const LockName& name = request.name;
  if (!leases_.exists(request.lease)) return lease_not_found(request.lease);
  if (name.election && request.mode != LockMode::kExclusive) {
    return make_error(ErrorCode::kInvalidArgument, "an election does not support shared mode");
  }
  if (const auto claim = leases_.claim(request.lease, name)) {
    const LockMode mode =
        claim->holds ? existing(name).mode : read_waiter(name, claim->number).mode;
    if (mode == request.mode) return standing(name, *claim);
    return make_error(ErrorCode::kLockModeMismatch,
                      "lease {} holds or awaits the lock {} in the other mode", request.lease,
                      printable(name.name));
  }
  StoredLock lock = find(name).value_or(StoredLock());
  const std::size_t waiting = waiters(name);
  const bool grantable = waiting == 0 && can_grant(lock, request.mode);
  if (!grantable && !request.wait) {
    return make_error(ErrorCode::kLockBusy, "the {} {} is taken", noun(name), printable(name.name));
  }
  if (!grantable && waiting >= limits::kLockWaitersMax) {
    return make_error(ErrorCode::kOverloaded, "{} waiters are already queued for the {} {}",
                      waiting, noun(name), printable(name.name));
  }
  const LockWaiter waiter{.lease = request.lease,
                          .since_ms = now_ms,
                          .mode = request.mode,
                          .value = std::string(name.election ? request.value : std::string_view())};
  if (grantable) {
    grant(name, lock, waiter, now_ms);
    save(name, lock);
  } else {
    enqueue(name, waiter);
  }
  return standing(name, request.lease);
}

Status Locks::release(const LockName& name, LeaseId lease, LockToken token, std::uint64_t now_ms) {
  const auto claim = leases_.claim(lease, name);
  if (!claim || !claim->holds) return not_held(name, lease);
  if (!token.is_zero() && *claim != held_with(token)) return stale_token(name, token);
  remove(name, lease, *claim, now_ms);
  return Status::success();
}

LockStanding Locks::cancel(const LockName& name, LeaseId lease, std::uint64_t now_ms) {
  const auto claim = leases_.claim(lease, name);
  if (claim && !claim->holds) remove(name, lease, *claim, now_ms);
  return standing(name, lease);
}

Status Locks::break_hold(const LockName& name, LockToken token, std::uint64_t now_ms) {
  const auto lock = find(name);
  if (!lock) {
    return make_error(ErrorCode::kLockNotFound, "nobody holds the {} {}", noun(name),
                      printable(name.name));
  }
  const auto holder = std::ranges::find(lock->holders, token, &LockHolder::token);
  if (holder == lock->holders.end()) return stale_token(name, token);
  remove(name, holder->lease, held_with(token), now_ms);
  return Status::success();
}

Status Locks::proclaim(const std::string& election, LeaseId lease, LockToken token,
                       std::string_view value) {
  const LockName name{true, election};
  const auto claim = leases_.claim(lease, name);
  if (!claim || !claim->holds) return not_held(name, lease);
  if (*claim != held_with(token)) return stale_token(name, token);
  StoredLock lock = existing(name);
  lock.value = value;
  lock.revision = keys_.next_revision();
  const std::string key = mirror_key(name);
  keys_.put(key, lock.value, lease);
  keys_.finish();
  save(name, lock);
  return Status::success();
}

void Locks::leave(const LockName& name, LeaseId lease, std::uint64_t now_ms) {
  if (const auto claim = leases_.claim(lease, name)) remove(name, lease, *claim, now_ms);
}

Status Locks::check_guard(const LockName& name, LockToken token) const {
  const auto lock = find(name);
  const bool held = lock && std::ranges::count(lock->holders, token, &LockHolder::token) != 0;
  return held ? Status::success() : Status(stale_token(name, token));
}

// Makes `next` a holder. If it was waiting, the caller has already dequeued it.
void Locks::grant(const LockName& name, StoredLock& lock, const LockWaiter& next,
                  std::uint64_t now_ms) {
  const LockToken token(keys_.next_revision().value());
  lock.mode = next.mode;
  lock.revision = keys_.next_revision();
  lock.value = next.value;
  if (lock.holders.empty()) ++held_count(name);
  lock.holders.push_back({next.lease, token, now_ms});
  leases_.add_claim(next.lease, name, held_with(token));
  const std::string key = mirror_key(name);
  const std::string value = mirror_value(name, lock);
  if (lock.holders.size() > 1) {
    keys_.put(key, value, LeaseId());
  } else {
    keys_.recreate(key, value, lock.mode == LockMode::kShared ? LeaseId() : next.lease);
  }
  keys_.finish();
  observer_.on_lock_changed(name, next.lease);
}

void Locks::grant_next(const LockName& name, StoredLock& lock, std::uint64_t now_ms) {
  for (auto queue = queues_.find(name); queue != queues_.end(); queue = queues_.find(name)) {
    const std::uint64_t first = *queue->second.begin();
    const LockWaiter next = read_waiter(name, first);
    if (!can_grant(lock, next.mode)) return;
    dequeue(name, first, next.lease);
    grant(name, lock, next, now_ms);
  }
}

// Removes the lease's claim, and grants the lock to the waiters that it blocked.
void Locks::remove(const LockName& name, LeaseId lease, ClaimId claim, std::uint64_t now_ms) {
  observer_.on_lock_changed(name, lease);
  StoredLock lock = existing(name);
  if (claim.holds) {
    remove_holder(name, lock, lease);
  } else {
    dequeue(name, claim.number, lease);
  }
  const Revision before = keys_.revision();
  grant_next(name, lock, now_ms);
  if (claim.holds || keys_.revision() != before) save(name, lock);
}

void Locks::remove_holder(const LockName& name, StoredLock& lock, LeaseId lease) {
  leases_.remove_claim(lease, name);
  std::erase_if(lock.holders, [&](const LockHolder& holder) { return holder.lease == lease; });
  if (lock.holders.empty()) --held_count(name);
  lock.value.clear();
  // If the lock passes to a waiter, only that grant changes the mirror key.
  if (lock.holders.empty() && waiters(name) > 0) return;
  const std::string key = mirror_key(name);
  const std::string value = mirror_value(name, lock);
  lock.revision = keys_.next_revision();
  if (lock.holders.empty()) {
    keys_.erase(key);
  } else {
    keys_.put(key, value, LeaseId());
  }
  keys_.finish();
}

void Locks::save(const LockName& name, const StoredLock& lock) {
  const std::string key = lock_key(name);
  if (lock.holders.empty()) {
    writer_.erase(Table::kLocks, key);
  } else {
    encode(lock, buffer_);
    writer_.put(Table::kLocks, key, buffer_);
  }
}

// The value of the mirror key.
std::string Locks::mirror_value(const LockName& name, const StoredLock& lock) const {
  if (name.election) return lock.value;
  // Bounded, because every grant and release rewrites it. Level 1 lists all holders.
  const std::size_t shown = keys_.level() < 2
                                ? lock.holders.size()
                                : std::min(lock.holders.size(), limits::kLockHoldersMirrored);
  std::string lines;
  for (std::size_t i = 0; i < shown; ++i) {
    lines += fmt::format("{} {}\n", lock.holders[i].token, lock.holders[i].lease);
  }
  return lines;
}

void Locks::renumber() {
  std::vector<LockName> names;
  for (const auto& [name, queue] : queues_) names.push_back(name);
  for (const LockName& name : names) {
    std::vector<LockWaiter> waiters;
    for_each_waiter(name, [&](const LockWaiter& waiter) { waiters.push_back(waiter); });
    const std::vector<std::uint64_t> numbers(queues_[name].begin(), queues_[name].end());
    for (std::size_t i = 0; i < numbers.size(); ++i) dequeue(name, numbers[i], waiters[i].lease);
    for (const LockWaiter& waiter : waiters) enqueue(name, waiter);
  }
}

std::optional<LockRecord> Locks::show(const LockName& name) const {
  auto record = show_holders(name);
  if (!record) return std::nullopt;
  for_each_waiter(name, [&](const LockWaiter& waiter) {
    record->waiters.push_back({waiter.lease, LockToken(), waiter.since_ms});
  });
  return record;
}

std::optional<LockRecord> Locks::show_holders(const LockName& name) const {
  auto lock = find(name);
  if (!lock) return std::nullopt;
  LockRecord record;
  record.name = name;
  record.mode = lock->mode;
  record.value = std::move(lock->value);
  record.revision = lock->revision;
  record.holders = std::move(lock->holders);
  return record;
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
