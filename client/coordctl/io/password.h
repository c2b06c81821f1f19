// Sources of passwords: the environment, a file, or the terminal. Never the command line, which
// every user of the machine can see.
#pragma once

#include <string>
#include <string_view>

#include "client/coordctl/io/console.h"
#include "coord/auth.h"
#include "raft/base/result.h"

namespace coord::ctl {

// Returns the variable's value, and wipes it from this process's environment. Call it before any
// thread starts.
Secret take_secret_variable(const char* name);

// Reads a file that has the password as its only line. `name` is the file's name in messages.
Result<Secret> read_password(const Printer& out, int file, std::string_view name);
Result<Secret> read_password_file(const Printer& out, const std::string& path);

// True if a person seems to be at a terminal, even with some of the standard streams redirected.
bool can_prompt();
// Reads a password from the terminal without echo. A signal restores the terminal first.
Result<Secret> prompt_for_password(std::string_view prompt);

}  // namespace coord::ctl
