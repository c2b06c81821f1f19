#include "client/lib/holds/implied_guards.h"

#include <algorithm>
#include <ranges>
#include <utility>
#include <vector>

#include "client/lib/engine.h"
#include "client/lib/locks.h"

namespace coord::internal {
namespace {

struct ThreadHold {
  const Engine* engine;  // kept alive by the hold's handle, for as long as the hold guards
  std::weak_ptr<LiveLock> hold;
  Guard guard;

  // Null unless it guards the writes through that engine.
  std::shared_ptr<LiveLock> guarding(const Engine& writer) const {
    auto live = engine == &writer ? hold.lock() : nullptr;
    return live != nullptr && live->guards.load() ? live : nullptr;
  }
};

// The destructor of a static object may write after the main thread's list has been destroyed.
thread_local bool thread_has_ended = false;

// Oldest first. Null at the thread's end.
std::vector<ThreadHold>* holds_of_this_thread() {
  struct Holds {
    ~Holds() { thread_has_ended = true; }
    std::vector<ThreadHold> list;
  };
  if (thread_has_ended) return nullptr;
  thread_local Holds holds;
  std::erase_if(holds.list, [](const auto& each) {
    const auto live = each.hold.lock();
    return live == nullptr || !live->guards.load();
  });
  return &holds.list;
}

}  // namespace

void guard_this_thread(const Engine& engine, const std::shared_ptr<LiveLock>& hold, Guard guard) {
  auto* const holds = holds_of_this_thread();
  if (holds == nullptr) return;
  const auto is_taken = [&](const auto& name) { return hold->names.contains(name); };
  const Instant now = engine.now();
  std::erase_if(*holds, [&](const ThreadHold& each) {
    const auto earlier = each.guarding(engine);
    return earlier != nullptr && !earlier->held(now) && each.guard.shard == guard.shard &&
           std::ranges::any_of(earlier->names, is_taken);
  });
  if (guard.opts_out) return;
  hold->guards.store(true);
  holds->push_back({&engine, hold, std::move(guard)});
}

void end_guards_of(const Engine& engine, const LiveSession& session) {
  const auto* const holds = holds_of_this_thread();
  if (holds == nullptr) return;
  for (const ThreadHold& each : *holds) {
    const auto hold = each.guarding(engine);
    if (hold != nullptr && hold->session.get() == &session && hold->held(engine.now()))
      hold->guards.store(false);
  }
}

std::shared_ptr<void> imply_guard(const Engine& engine, Guard& guard) {
  const auto* const holds = guard.is_none() ? holds_of_this_thread() : nullptr;
  if (holds == nullptr) return nullptr;
  std::shared_ptr<void> counted;
  for (const ThreadHold& each : *holds | std::views::reverse) {
    const auto hold = each.guarding(engine);
    if (hold == nullptr) continue;
    if (!hold->held(engine.now())) {
      if (!hold->guards.load()) continue;  // released meanwhile, not lost
      guard = {.lock = each.guard.lock, .token = Guard::kInvalidToken};
      return nullptr;
    }
    if (counted != nullptr) continue;
    ++hold->guarded_writes;
    std::shared_ptr<void> count(hold.get(), [hold](void*) { --hold->guarded_writes; });
    if (!hold->guards.load()) continue;
    counted = std::move(count);
    guard = each.guard;
  }
  return counted;
}

bool changes_keys(const Txn& txn) {
  const auto changes = [](const TxnOperation& operation) {
    if (const auto* nested = std::get_if<TxnOperation::Nested>(&operation.what))
      return std::ranges::any_of(nested->txn, changes_keys);
    return !std::holds_alternative<TxnOperation::Get>(operation.what);
  };
  return std::ranges::any_of(txn.then_operations(), changes) ||
         std::ranges::any_of(txn.else_operations(), changes);
}

GuardedWork::GuardedWork(const Engine& engine, std::shared_ptr<LiveLock> hold, Guard guard)
    : hold_(std::move(hold)) {
  guard_this_thread(engine, hold_, std::move(guard));
}

GuardedWork::~GuardedWork() {
  hold_->guards.store(false);
}

}  // namespace coord::internal
