// What coordctl reads: values given as an argument or on standard input, and people's answers.
#pragma once

#include <string>

#include "client/coordctl/context.h"
#include "raft/base/result.h"

namespace coord::ctl {

// Reads standard input to EOF. Fails with kRequestTooLarge beyond the largest possible request.
Result<std::string> read_standard_input();

// Returns the argument itself, or standard input for "-".
Result<std::string> value_of(const std::string& argument);

// True if standard input and standard error are terminals.
bool is_interactive();
// Prints `warning` before an irreversible action and asks for confirmation. Without a terminal it
// returns true without asking.
bool confirmed(const Printer& out, const std::string& warning);
// Reports that the user declined.
ExitCode not_confirmed(const Printer& out);

}  // namespace coord::ctl
