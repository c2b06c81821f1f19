// The load `idle`: clients in pairs, of which one holds a lock and the other awaits it.
#pragma once

#include "tests/bench/load/link.h"
#include "tests/bench/options.h"

namespace coord::bench {

// All clients start at the first endpoint, and move to the others if they lose it. Prints a JSON
// object with the processor time. The caller may then kill a member: after two more TTLs, a second
// object says how many clients have lost their lock or their place.
void run_idle(const Options& options, Dial& dial);

}  // namespace coord::bench
