// coordd's log: text or JSON lines on standard error.
#pragma once

#include <cstdint>
#include <string>

#include "raft/base/result.h"
#include "service/settings/config.h"

namespace coord::service {

// Installs spdlog's default logger and the crash handler.
void set_up_logging(const ServerConfig& config);

// Waits up to a second for the lines that are queued, and returns whether they were written. It
// must precede an exit; a critical line waits too.
bool flush_log();
std::uint64_t dropped_log_lines();

// Sets the log level, unless `level` is empty, and returns the level in effect. Error:
// kInvalidArgument.
Result<std::string> change_log_level(std::string_view level);

// Returns the error's message. For kCorrupt, appends the advice to rebuild.
std::string explain(const Error& error);

}  // namespace coord::service
