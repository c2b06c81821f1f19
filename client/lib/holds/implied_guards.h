// Implied guards: the holds that guard the writes of a thread. coord/lock.h has the rules.
//
// Each thread has its own list, and all functions here concern the calling thread. Any thread ends
// a guard by clearing LiveLock::guards. A write counts in LiveLock::guarded_writes before it reads
// that flag, so either the write sees the release, or the release sees the write and waits for it.
#pragma once

#include <memory>

#include "coord/async.h"
#include "coord/txn.h"
#include "coord/values.h"

namespace coord::internal {

class LiveLock;
class LiveSession;

// Replaces any lost hold with one of the same names. `guard` is unguarded() if this hold implies
// none.
void guard_this_thread(const Engine& engine, const std::shared_ptr<LiveLock>& hold, Guard guard);
// Ends the guards of the holds that the thread gives up by closing their session.
void end_guards_of(const Engine& engine, const LiveSession& session);

// Replaces Guard::none() with the implied guard, if there is one. The write must keep the result
// until it has completed.
std::shared_ptr<void> imply_guard(const Engine& engine, Guard& guard);

// A transaction that only reads has no implied guard.
bool changes_keys(const Txn& txn);

// Guards the thread while the work of lead(), join() or run_once() runs.
class GuardedWork final {
 public:
  GuardedWork(const Engine& engine, std::shared_ptr<LiveLock> hold, Guard guard);
  ~GuardedWork();
  GuardedWork(const GuardedWork&) = delete;
  GuardedWork& operator=(const GuardedWork&) = delete;

 private:
  const std::shared_ptr<LiveLock> hold_;
};

}  // namespace coord::internal
