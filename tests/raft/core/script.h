// Scenarios as text: lines that begin with "> " are commands, what follows each is what happened.
// Kept in scripts/*.txt, where a person can read how the protocol works and see in a diff what a
// change makes of it.
#pragma once

#include <string>
#include <string_view>

namespace coord::raft {

// Runs the commands of `script` and returns them with their output. Comments (#) and empty lines
// are kept. The output of "elect" and the heartbeats of "run" are omitted.
std::string play(std::string_view script);

// A diff with - and + lines; empty if the two are equal.
std::string difference(std::string_view expected, std::string_view actual);

}  // namespace coord::raft
