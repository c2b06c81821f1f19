#include "service/state/locks/locks.h"

#include <algorithm>
#include <utility>

#include "raft/base/printable.h"
#include "service/state/limits.h"
#include "service/state/locks/jobs.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

std::string mirror_key(const LockName& name) {
  return std::string(name.election ? kElectionMirrorPrefix : kLockMirrorPrefix).append(name.name);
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

bool is_exclusive(const StoredLock& lock) {
  return lock.mode == LockMode::kExclusive && lock.permits == 1;
}

}  // namespace

// --- Records -------------------------------------------------------------------------------------

void Locks::load() {
  const auto at = writer_.tables().seek(Table::kLocks, {});
  for (; at->valid() && at->key().front() < kGroupSpace; at->next()) {
    if (at->key().front() < kFirstClaimSpace) {
      const auto lock = read_record<StoredLock>(Table::kLocks, at->key(), at->value());
      const LockName name = lock_of_key(at->key());
      for (const LockHolder& holder : lock.holders) leases_.count_claim(holder.lease);
      for (const LockHolder& former : lock.delayed) {
        if (former.wait_ms != 0) stopping_[{former.lease, former.token, name}] = former.user;
      }
      if (!lock.holders.empty()) ++held_count(name);
      if (const auto due = lock.due_ms()) due_.emplace(*due, name);
    } else if (at->key().front() == kLockSetSpace) {
      sets_[number_of_key(at->key().substr(1))] =
          read_record<LockSet>(Table::kLocks, at->key(), at->value()).names;
    } else {
      const ClaimId id = claim_id(at->key().substr(at->key().size() - kClaimSuffixBytes));
      const auto waiter = read_record<LockWaiter>(Table::kLocks, at->key(), at->value());
      const LockName name = lock_of_claim_key(at->key());
      queues_[name].insert(id.number);
      if (!name.election && !waiter.value.empty()) callers_[name].emplace(waiter.value, id.number);
      ++waiter_count(name);
      leases_.count_claim(waiter.lease);
    }
  }
}

void Locks::enqueue(const LockName& name, const LockWaiter& waiter) {
  Queue& queue = queues_[name];
  const ClaimId id{.holds = false, .number = queue.empty() ? 1 : *queue.rbegin() + 1};
  queue.insert(id.number);
  if (!name.election && !waiter.value.empty()) callers_[name].emplace(waiter.value, id.number);
  ++waiter_count(name);
  encode(waiter, buffer_);
  writer_.put(Table::kLocks, claim_key(name, id), buffer_);
  leases_.add_claim(waiter.lease, name, id);
}

void Locks::dequeue(const LockName& name, std::uint64_t number, LeaseId lease) {
  if (const auto callers = callers_.find(name); callers != callers_.end()) {
    callers->second.erase({read_waiter(name, number).value, number});
    if (callers->second.empty()) callers_.erase(callers);
  }
  writer_.erase(Table::kLocks, claim_key(name, {.holds = false, .number = number}));
  leases_.remove_claim(lease, name);
  const auto queue = queues_.find(name);
  queue->second.erase(number);
  --waiter_count(name);
  if (queue->second.empty()) queues_.erase(queue);
}

std::uint64_t Locks::add_set(const Names& names) {
  if (names.size() == 1) return 0;
  const std::uint64_t set = sets_.empty() ? 1 : sets_.rbegin()->first + 1;
  sets_.emplace(set, names);
  encode(LockSet{names}, buffer_);
  writer_.put(Table::kLocks, lock_set_key(set), buffer_);
  return set;
}

void Locks::erase_set(std::uint64_t set) {
  if (sets_.erase(set) != 0) writer_.erase(Table::kLocks, lock_set_key(set));
}

Locks::OpenLock& Locks::open(const LockName& name) {
  const auto [at, is_new] = open_.try_emplace(name);
  OpenLock& opened = at->second;
  if (auto lock = is_new ? find(name) : std::nullopt) {
    opened.stored = true;
    opened.was_held = !lock->holders.empty();
    opened.was_due_ms = lock->due_ms();
    opened.lock = *std::move(lock);
  }
  return opened;
}

StoredLock& Locks::change(const LockName& name) {
  OpenLock& opened = open(name);
  opened.changed = true;
  return opened.lock;
}

void Locks::save() {
  for (const auto& [name, opened] : std::exchange(open_, {})) {
    const StoredLock& lock = opened.lock;
    if (opened.was_held) --held_count(name);
    if (!lock.holders.empty()) ++held_count(name);
    if (opened.was_due_ms) due_.erase({*opened.was_due_ms, name});
    if (lock.holders.empty() && lock.delayed.empty() && waiters(name) == 0) {
      if (opened.stored) writer_.erase(Table::kLocks, lock_key(name));
      continue;
    }
    if (const auto due = lock.due_ms()) due_.emplace(*due, name);
    if (!opened.changed) continue;
    encode(lock, buffer_);
    writer_.put(Table::kLocks, lock_key(name), buffer_);
  }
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

// --- Operations ----------------------------------------------------------------------------------

Result<LockStanding> Locks::acquire(const LockRequest& request, std::uint64_t now_ms) {
  if (!leases_.exists(request.lease)) return lease_not_found(request.lease);
  if (request.names.front().election && request.terms.mode != LockMode::kExclusive) {
    return make_error(ErrorCode::kInvalidArgument, "an election does not support shared mode");
  }
  auto result = try_acquire(request, now_ms);
  save();
  return result;
}

Result<LockStanding> Locks::try_acquire(const LockRequest& request, std::uint64_t now_ms) {
  const LockName* taken = nullptr;
  for (const LockName& name : request.names) {
    const OpenLock& opened = open(name);
    if (opened.stored && opened.lock.permits != request.permits) {
      return make_error(ErrorCode::kLockModeMismatch,
                        "the lock {} is in use with permits = {}, and this request has {}: all "
                        "requests must name the same number",
                        printable(name.name), opened.lock.permits, request.permits);
    }
    if (const auto claim = leases_.claim(request.lease, name)) {
      return acquire_again(request, name, *claim);
    }
    const bool is_free = waiters(name) == 0 && has_room(opened.lock, request.terms);
    if (!is_free && taken == nullptr) taken = &name;
  }
  if (taken != nullptr && !request.wait) {
    return make_error(ErrorCode::kLockBusy, "the {} {} is taken", noun(*taken),
                      printable(taken->name));
  }
  for (const LockName& name : request.names) {
    if (waiters(name) < limits::kLockWaitersMax) continue;
    return make_overload(ErrorCause::kLocks, {}, "{} waiters are already queued for the {} {}",
                         waiters(name), noun(name), printable(name.name));
  }
  const LockName& first = request.names.front();
  LockWaiter waiter{.lease = request.lease,
                    .since_ms = now_ms,
                    .terms = request.terms,
                    .value = std::string(first.election ? request.value : request.run)};
  waiter.terms.set = add_set(request.names);
  for (const LockName& name : request.names) {
    if (!open(name).stored) change(name).permits = request.permits;
    if (taken != nullptr) enqueue(name, waiter);
  }
  if (taken == nullptr) grant(request.names, waiter, now_ms);
  return standing(first, request.lease);
}

// The lease already has that claim on `name`.
Result<LockStanding> Locks::acquire_again(const LockRequest& request, const LockName& name,
                                          ClaimId claim) {
  const LockTerms terms = terms_of(name, claim);
  const auto mismatch = [&](std::string_view difference) {
    return make_error(ErrorCode::kLockModeMismatch, "lease {} holds or awaits the {} {} {}",
                      request.lease, noun(name), printable(name.name), difference);
  };
  if (terms.mode != request.terms.mode) return mismatch("in the other mode");
  if (names_of(name, terms) != request.names) return mismatch("in another set of names");
  if (terms.take != request.terms.take) return mismatch("with another share of its permits");
  if (terms.delay_ms != request.terms.delay_ms) return mismatch("with another delay");
  if (run_of(name, request.lease) != request.run) return mismatch("for another run, or for none");
  return standing(name, request.lease);
}

LockTerms Locks::terms_of(const LockName& name, ClaimId claim) {
  if (!claim.holds) return read_waiter(name, claim.number).terms;
  const auto& holders = open(name).lock.holders;
  const auto holder = std::ranges::find(holders, LockToken(claim.number), &LockHolder::token);
  CHECK(holder != holders.end(), "holder {} of {} is missing", claim.number, printable(name.name));
  return holder->terms;
}

Status Locks::release(const LockName& name, LeaseId lease, LockToken token, std::uint64_t now_ms) {
  const auto claim = leases_.claim(lease, name);
  let_go(name, lease, token, now_ms);
  if (!claim || !claim->holds) return not_held(name, lease);
  if (!token.is_zero() && *claim != held_with(token)) return stale_token(name, token);
  // Without the token it may come from somebody else, and the holder may still be running.
  if (token.is_zero() && origin_.level >= kLockTermsLevel) {
    observer_.before_loss({.cause = Loss::Cause::kReleased,
                           .leases = leases_,
                           .lease = lease,
                           .token = LockToken(claim->number),
                           .lock = &name});
    leases_.note_loss(lease, keys_.next_revision());
  }
  remove(name, lease, *claim, kNoDelay, now_ms);
  return Status::success();
}

LockStanding Locks::cancel(const LockName& name, LeaseId lease, std::uint64_t now_ms) {
  const auto claim = leases_.claim(lease, name);
  if (claim && !claim->holds) remove(name, lease, *claim, kNoDelay, now_ms);
  return standing(name, lease);
}

Status Locks::break_hold(const LockName& name, schema::LockBreak::Reader request,
                         std::uint64_t now_ms) {
  const LockToken token(request.getToken());
  const auto lock = find(name);
  if (!lock) {
    return make_error(ErrorCode::kLockNotFound, "nobody holds the {} {}", noun(name),
                      printable(name.name));
  }
  const auto holder = std::ranges::find(lock->holders, token, &LockHolder::token);
  if (holder != lock->holders.end()) {
    observer_.before_loss({.cause = Loss::Cause::kBroken,
                           .leases = leases_,
                           .lease = holder->lease,
                           .token = token,
                           .lock = &name});
    if (origin_.level >= kLockTermsLevel) leases_.note_loss(holder->lease, keys_.next_revision());
    const Delay delay =
        request.getSkipDelay() ? kNoDelay : leases_.delay_of_break(holder->lease, origin_.level);
    remove(name, holder->lease, held_with(token), delay, now_ms);
    return Status::success();
  }
  const auto former = token.is_zero() ? lock->delayed.begin()
                                      : std::ranges::find(lock->delayed, token, &LockHolder::token);
  if (!request.getSkipDelay() || former == lock->delayed.end()) return stale_token(name, token);
  std::size_t steps = 0;
  grant_waiters(end_delay(name, *former), steps, now_ms);
  save();
  return Status::success();
}

void Locks::let_go(const LockName& name, LeaseId lease, LockToken token, std::uint64_t now_ms) {
  if (stopping_.empty() || !stopping_.contains({lease, token, name})) return;
  std::size_t steps = 0;
  end_wait(name, token, LeaseEnd::kRevoked, steps, now_ms);
}

bool Locks::let_go(LeaseId lease, LeaseEnd how, std::uint64_t now_ms) {
  std::size_t steps = 0;
  while (steps < limits::kLockStepsMax) {
    const auto next = stopping_.lower_bound({lease, LockToken(), LockName()});
    if (next == stopping_.end() || std::get<LeaseId>(next->first) != lease) break;
    const auto [_, token, name] = next->first;  // a copy, because end_wait() erases it
    end_wait(name, token, how, steps, now_ms);
  }
  return steps != 0;
}

Status Locks::proclaim(const std::string& election, LeaseId lease, LockToken token,
                       std::string_view value) {
  const LockName name{true, election};
  const auto claim = leases_.claim(lease, name);
  if (!claim || !claim->holds) return not_held(name, lease);
  if (*claim != held_with(token)) return stale_token(name, token);
  StoredLock& lock = change(name);
  lock.value = value;
  lock.revision = keys_.next_revision();
  const std::string key = mirror_key(name);
  keys_.put(key, lock.value, lease);
  keys_.finish();
  save();
  return Status::success();
}

void Locks::leave(const LockName& name, LeaseId lease, Delay delay, std::uint64_t now_ms) {
  if (const auto claim = leases_.claim(lease, name)) remove(name, lease, *claim, delay, now_ms);
}

void Locks::advance(std::uint64_t now_ms) {
  std::size_t steps = 0;
  while (steps < limits::kLockStepsMax && due_ms() && *due_ms() <= origin_.clock_ms) {
    const LockName name = due_.begin()->second;
    StoredLock& lock = change(name);
    lock.stalled = false;
    dismiss_callers(name, steps);
    Names pending{name};
    for (const LockHolder& former : std::vector(lock.delayed)) {
      if (former.until_ms > origin_.clock_ms) continue;
      if (steps + pending.size() > limits::kLockStepsMax) break;
      for (LockName& freed : end_delay(name, former)) pending.push_back(std::move(freed));
    }
    steps += pending.size();
    grant_waiters(std::move(pending), steps, now_ms);
    save();
  }
}

Status Locks::check_guard(const LockName& name, LockToken token) const {
  const auto lock = find(name);
  const bool held = lock && std::ranges::contains(lock->holders, token, &LockHolder::token);
  return held ? Status::success() : Status(stale_token(name, token));
}

// --- Granting and removing -----------------------------------------------------------------------

bool Locks::has_room(const StoredLock& lock, const LockTerms& terms) {
  if (lock.holders.empty() && !lock.value.empty()) return false;  // see dismiss_callers()
  const std::size_t holds = lock.holders.size() + lock.delayed.size();
  if (holds == 0) return true;
  if (terms.mode != lock.mode || holds >= limits::kLockHoldersMax) return false;
  if (lock.mode == LockMode::kShared) return true;
  std::uint64_t taken = terms.take;
  for (const LockHolder& holder : lock.holders) taken += holder.terms.take;
  for (const LockHolder& former : lock.delayed) taken += former.terms.take;
  return taken <= lock.permits;
}

// The lock's first waiter, if it can be granted now. Adds the names that it checks to `steps`.
std::optional<LockWaiter> Locks::next_to_grant(const LockName& name, std::size_t& steps) {
  const auto queue = queues_.find(name);
  if (queue == queues_.end()) return std::nullopt;
  LockWaiter next = read_waiter(name, *queue->second.begin());
  const Names names = names_of(name, next.terms);
  steps += names.size();
  for (const LockName& one : names) {
    if (ahead_of(one, next.lease) > 0 || !has_room(open(one).lock, next.terms)) return std::nullopt;
  }
  return next;
}

// Makes `next` a holder. If it was waiting, the caller has already dequeued it.
void Locks::grant(const Names& names, const LockWaiter& next, std::uint64_t now_ms) {
  const LockToken token(keys_.next_revision().value());
  for (const LockName& name : names) {
    StoredLock& lock = change(name);
    lock.mode = next.terms.mode;
    lock.value = next.value;
    lock.holders.push_back({next.lease, token, now_ms, next.terms});
    leases_.add_claim(next.lease, name, held_with(token));
    if (!name.election) jobs_.on_granted(name.name, next.value, lock.holders.back());
  }
  update_mirrors(names, Cause::kGrant);
  for (const LockName& name : names) observer_.on_lock_changed(name, next.lease);
}

// Grants what can be granted in these locks, and in those whose queues move up as a result.
void Locks::grant_waiters(Names pending, std::size_t& steps, std::uint64_t now_ms) {
  for (std::size_t i = 0; i < pending.size(); ++i) {
    const LockName name = pending[i];  // a copy, because `pending` grows
    while (waiters(name) > 0) {
      if (steps >= limits::kLockStepsMax) {
        change(name).stalled = true;
        break;
      }
      const auto next = next_to_grant(name, steps);
      if (!next) break;
      const Names names = names_of(name, next->terms);
      for (const LockName& one : names) {
        dequeue(one, *queues_.at(one).begin(), next->lease);
        if (one != name) pending.push_back(one);
      }
      grant(names, *next, now_ms);
    }
  }
}

// Removes the lease's request, and grants its locks to the waiters that it blocked.
void Locks::remove(const LockName& name, LeaseId lease, ClaimId claim, Delay delay,
                   std::uint64_t now_ms) {
  const LockTerms terms = terms_of(name, claim);
  if (!claim.holds || delay.end_ms(origin_.clock_ms, terms.delay_ms) == 0) delay = kNoDelay;
  Names names = names_of(name, terms);
  for (const LockName& one : names) observer_.on_lock_changed(one, lease);
  if (claim.holds) {
    remove_holder(names, lease, delay);
  } else {
    for (const LockName& one : names) {
      open(one);  // so that save() erases it if this was its last claim
      dequeue(one, leases_.claim(lease, one)->number, lease);
    }
  }
  if (delay == kNoDelay) erase_set(terms.set);
  std::size_t steps = 0;
  grant_waiters(std::move(names), steps, now_ms);
  save();
}

void Locks::remove_holder(const Names& names, LeaseId lease, Delay delay) {
  for (const LockName& name : names) {
    leases_.remove_claim(lease, name);
    StoredLock& lock = change(name);
    const auto holder = std::ranges::find(lock.holders, lease, &LockHolder::lease);
    if (std::cmp_greater_equal(holder - lock.holders.begin(), limits::kLockHoldersMirrored)) {
      observer_.before_unlisted_end(name, *holder);
    }
    if (delay != kNoDelay) {
      LockHolder& former = lock.delayed.emplace_back(*holder);
      former.until_ms = delay.end_ms(origin_.clock_ms, former.terms.delay_ms);
      former.wait_ms = delay.wait_ms;
      former.user = delay.user;
      if (former.wait_ms != 0) stopping_[{lease, former.token, name}] = former.user;
    }
    lock.holders.erase(holder);
    if (name.election || !jobs_.on_hold_ended(name.name, lock.value)) lock.value.clear();
    std::size_t dismissal_steps = 0;
    dismiss_callers(name, dismissal_steps);
  }
  // If the lock passes to a waiter, only that grant changes the mirror key.
  std::size_t steps = 0;
  const bool hands_over = names.size() == 1 && open(names.front()).lock.holders.empty() &&
                          next_to_grant(names.front(), steps);
  if (!hands_over) update_mirrors(names, Cause::kRemoval);
}

// Dequeues the waiters of the settled run that the lock names, if it names one.
void Locks::dismiss_callers(const LockName& name, std::size_t& steps) {
  StoredLock& lock = change(name);
  if (lock.value.empty() || !lock.holders.empty()) return;
  while (const auto number = first_caller(name, lock.value)) {
    if (steps >= limits::kLockStepsMax) {
      lock.stalled = true;
      return;
    }
    steps += limits::kDismissalSteps;
    const LeaseId lease = read_waiter(name, *number).lease;
    dequeue(name, *number, lease);
    observer_.on_lock_changed(name, lease);
  }
  lock.value.clear();
}

// Returns the locks that the delay blocked. `former` must not be part of an open lock.
Locks::Names Locks::end_delay(const LockName& name, const LockHolder& former) {
  Names names = names_of(name, former.terms);
  for (const LockName& one : names) {
    std::erase_if(change(one).delayed,
                  [&](const LockHolder& other) { return other.token == former.token; });
    stopping_.erase({former.lease, former.token, one});
  }
  erase_set(former.terms.set);
  return names;
}

void Locks::end_wait(const LockName& name, LockToken token, LeaseEnd how, std::size_t& steps,
                     std::uint64_t now_ms) {
  const auto former_in = [&](const LockName& one) -> LockHolder& {
    return *std::ranges::find(change(one).delayed, token, &LockHolder::token);
  };
  const LockHolder former = former_in(name);
  const std::uint64_t until_ms = former.stopping().end_ms(how, origin_.clock_ms);
  const Names names = names_of(name, former.terms);
  steps += names.size();
  if (until_ms == 0) {
    grant_waiters(end_delay(name, former), steps, now_ms);
  } else {
    for (const LockName& one : names) {
      former_in(one).until_ms = until_ms;
      former_in(one).wait_ms = 0;
      former_in(one).user = 0;
      stopping_.erase({former.lease, token, one});
    }
  }
  save();
}

// Changes the mirror keys of these locks in one revision.
void Locks::update_mirrors(const Names& names, Cause cause) {
  std::vector<std::string> texts;  // the keyspace has views of them until finish()
  texts.reserve(2 * names.size());
  for (const LockName& name : names) {
    StoredLock& lock = change(name);
    lock.revision = keys_.next_revision();
    const std::string& key = texts.emplace_back(mirror_key(name));
    const std::string& value = texts.emplace_back(mirror_value(name, lock));
    if (lock.holders.empty()) {
      keys_.erase(key);
    } else if (cause == Cause::kGrant && lock.holders.size() == 1) {
      keys_.recreate(key, value, is_exclusive(lock) ? lock.holders.front().lease : LeaseId());
    } else {
      keys_.put(key, value, LeaseId());
    }
  }
  keys_.finish();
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

}  // namespace coord::service
