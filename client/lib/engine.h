// Engine: the client's I/O thread and its inbox. Callers queue jobs under a mutex, and the thread
// takes them all at once, with one wake-up per batch.
//
// Shared by the Client and all of its handles. Destroying the Client stops the thread, and later
// jobs fail with kCancelled. A child process has no I/O thread after fork(), so there every job
// fails without touching state that the thread may have left inconsistent.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>

#include "client/lib/core.h"
#include "client/lib/holds/deadline_watchdog.h"
#include "client/lib/job.h"
#include "coord/client.h"
#include "schema/rpc/loop.h"

namespace coord::internal {

class Engine final : public std::enable_shared_from_this<Engine> {
 public:
  // Starts an engine with real sockets and its own thread.
  static EnginePtr start(ClientOptions options);
  // Runs on an existing loop in the caller's thread, for simulations. Asynchronous operations only.
  static EnginePtr attach(Environment environment, ClientOptions options);
  // Destroys an attached engine's Core, as thread exit does for a started engine. Otherwise an
  // unfinished operation that holds a handle would keep the engine alive.
  void detach();
  Engine() = default;
  ~Engine();
  Engine(const Engine&) = delete;
  Engine& operator=(const Engine&) = delete;

  // Any thread.
  void submit(std::unique_ptr<Job> job);
  bool on_io_thread() const;
  // True in a child of the process that created the client.
  bool forked() const;
  // The clock for session and lock expiry: monotonic, and it includes time in system suspend.
  Instant now() const { return clock_(); }
  std::uint64_t random() const { return random_(); }
  // Whether a loop (lead, join, view) should wait for the error to pass. `accepted`: its request
  // has succeeded before, so the client's settings are right.
  bool may_pass(ErrorCode code, bool accepted);
  // Call it when the user takes the hold's stop token: see deadline_watchdog.h.
  void enforce_deadline(const std::shared_ptr<LiveLock>& hold);
  // Completes all operations and joins the thread. On that thread itself, returns immediately.
  void stop();

 private:
  void run(ClientOptions options);
  // Requires mutex_. Returns the loop to wake, or null if it is not running or a wake-up is
  // pending.
  rpc::Loop* note_work();
  // Call without mutex_, which the loop takes first. The loop cannot have been destroyed: only the
  // fetch() posted here can stop it.
  void wake(rpc::Loop* loop);
  void fetch();

  // The process's fork count when this engine was created.
  unsigned generation_ = 0;
  std::function<Instant()> clock_;
  std::function<std::uint64_t()> random_;
  bool rereads_credentials_ = false;

  std::mutex mutex_;
  JobList inbox_;              // guarded by mutex_
  bool woken_ = false;         // guarded by mutex_; a wake-up is pending
  bool stopped_ = false;       // guarded by mutex_
  rpc::Loop* loop_ = nullptr;  // guarded by mutex_; null unless the loop is running

  bool attached_ = false;
  std::thread thread_;
  std::atomic<std::thread::id> io_thread_{};
  std::optional<Core> core_;  // I/O thread
  DeadlineWatchdog watchdog_;
};

}  // namespace coord::internal
