#pragma once

#include <cstdint>

#include "tests/service/state/commands.h"

namespace coord::service {

// A random command (random_commands.cc). It uses few keys, leases, locks and sequences, so that
// commands conflict. `revision` and `applied` are roughly the state's current revision and index,
// so that the revisions, tokens and expiries in the command have a chance of being valid.
commands::CommandFill random_command(std::uint64_t seed, std::uint64_t revision,
                                     std::uint64_t applied);

}  // namespace coord::service
