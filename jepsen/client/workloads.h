// The workloads. Each function is one worker's main loop, and runs until the load stops.
#pragma once

#include "jepsen/client/worker.h"

namespace coord::jepsen {

// Workloads on keys that several workers share.
void registers(Worker& worker);
void set(Worker& worker);
void read_set(Worker& worker);  // all of it, at the end
void bank(Worker& worker);
void exactly_once(Worker& worker);
void watched_writes(Worker& worker);
// Watches what watched_writes() changes, from the first revision on, until it has caught up.
void watch(Worker& worker);

// Workloads on locks, elections and leases.
void lock(Worker& worker);
void election(Worker& worker);
void observe(Worker& worker);  // the leaders of that election
void lease(Worker& worker);

}  // namespace coord::jepsen
