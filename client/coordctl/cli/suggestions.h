// "Did you mean ...?" for mistyped commands and flags, and for those of other command lines.
#pragma once

#include <CLI/CLI.hpp>
#include <string>
#include <vector>

namespace coord::ctl {

std::vector<std::string> names_of_commands(const CLI::App& command);

// Suggests a command for an unknown one, e.g. "lease revoke SESSION". Empty if nothing is close.
std::string suggest_command(const CLI::App& command, const std::string& typed);

// Suggests a flag for an unknown one. Both `typed` and the result include the dashes.
std::string suggest_flag(const CLI::App& command, const std::string& typed);

// Advice for a command that got too many arguments. Empty if there is none.
std::string extra_arguments_advice(const CLI::App& command);

}  // namespace coord::ctl
