// coordd's log (text or JSON lines on standard error), its exit codes, and its handling of fatal
// disk errors.
#pragma once

#include <optional>
#include <string>

#include "raft/base/result.h"
#include "service/server/config/config.h"

namespace coord::service {

// Installs spdlog's default logger and the SIGBUS handler.
void set_up_logging(const ServerConfig& config);

// Sets the log level, unless `level` is empty, and returns the level in effect. Error:
// kInvalidArgument.
Result<std::string> change_log_level(std::string_view level);

// Exit codes beyond 0, 1 and 2. A supervisor should not restart the process after these.
inline constexpr int kExitRemoved = 4;
inline constexpr int kExitDiskUnusable = 5;
int exit_code_of(const Error& error);

// Returns the error's message. For kCorrupt, appends the advice to rebuild.
std::string explain(const Error& error);

// Makes restart() possible, and makes die() call it after the errors that `applies` accepts.
void enable_restart(char** arguments, bool (*applies)(const Error&));
bool restarts_after(const Error& error);
// Call it after installing the handler of SIGTERM and SIGINT. That only queues a signal for the
// loop, which may have ended, and restart() must not lose it.
void note_stop_signals();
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
