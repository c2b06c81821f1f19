// How coordd ends: its exit codes, the choice between exiting and restarting, the restart itself,
// and fatal disk errors.
#pragma once

#include <optional>

#include "raft/base/result.h"

namespace coord::service {

// Exit codes beyond 0, 1 and 2. A supervisor should not restart the process after these.
inline constexpr int kExitRemoved = 4;
inline constexpr int kExitDiskUnusable = 5;
int exit_code_of(ErrorCode error);

// Why a member shuts down. A signal and an error may both arrive, in either order.
struct ShutdownCauses {
  bool signalled = false;
  std::optional<ErrorCode> error = {};  // kStorageFull requests a rebuild
  bool restart_helps = false;           // restarts_after() that error
  bool as_etcd = false;
};

struct AfterShutdown {
  enum class Step { kExit, kRestart, kRebuild };

  Step step = Step::kExit;
  int exit_code = 0;  // with the other steps, it applies if the shutdown times out

  bool operator==(const AfterShutdown&) const = default;
};

// Pure.
AfterShutdown after_shutdown(const ShutdownCauses& causes);

// Makes restart() possible, and makes die() call it after the errors that `applies` accepts.
void enable_restart(char** arguments, bool (*applies)(const Error&));
bool restarts_after(const Error& error);
// Call it after installing the handler of SIGTERM and SIGINT. That only queues a signal for the
// loop, which may have ended, and restart() must not lose it.
void note_stop_signals();
bool stop_signal_arrived();
// Executes coordd again in this process, so that no supervisor is needed, or exits if it was asked
// to stop. Any thread.
[[noreturn]] void restart();
// The damage for which die() has restarted this process, if a start does not find it in time. Call
// it once.
std::optional<Error> take_inherited_damage();

// Logs one line and exits, after a disk failure or when the data is unusable (kCorrupt; the message
// names the file and the defect). The next start checks the files again, so
// putting the right ones back is enough. Runs no destructors, because other threads may be inside
// the write that failed. Any thread.
//
// An unreadable memory-mapped file does not come here: it logs a line and kills the process with
// SIGBUS.
[[noreturn]] void die(const Error& error);

}  // namespace coord::service
