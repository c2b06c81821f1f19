// What was meant by a command or a flag that there is not.
#pragma once

#include <CLI/CLI.hpp>
#include <string>
#include <vector>

namespace coord::ctl {

std::vector<std::string> names_of_commands(const CLI::App& command);

// As it is typed after `coordctl`, e.g. "lease revoke ID"; empty: nothing is likely.
std::string suggest_command(const CLI::App& command, const std::string& typed);
// "--prefix"; `typed` with its dashes.
std::string suggest_flag(const CLI::App& command, const std::string& typed);

// Where what stood behind the arguments of a command should have gone; empty: no advice.
std::string extra_arguments_advice(const CLI::App& command);

}  // namespace coord::ctl
