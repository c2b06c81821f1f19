// What coordctl's exit code says. The list is part of the interface: scripts depend on it.
#pragma once

#include "raft/base/error.h"

namespace coord::ctl {

// Part of the interface: scripts depend on these values.
enum class ExitCode : int {
  kOk = 0,
  kOther = 1,
  kUsage = 2,
  kNotFound = 3,
  kCompareFailed = 4,
  // A lock or leadership was not acquired, or was lost.
  kNotHeld = 5,
  kOutcomeUnknown = 6,
  // No quorum, or no member reachable, within the timeout.
  kUnavailable = 7,
  // Refused by a limit or a permission, or a membership change that is not possible now.
  kRefused = 8,
};

// An unknown outcome matters more than its cause, so it takes precedence over the error code.
ExitCode exit_code_of(const Error& error);

// The table of exit codes for --help.
extern const char* const kExitCodeHelp;

}  // namespace coord::ctl
