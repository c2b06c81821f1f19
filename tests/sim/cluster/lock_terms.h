// A workload for locks with permits, several names and delays, which judges its own grants.
#pragma once

#include <functional>
#include <string_view>

#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

// The names of its locks start with this. All are free soon after the client has stopped.
inline constexpr std::string_view kLockTermsPrefix = "terms/";

// Starts a few competing workers. `members` returns how many there are.
void begin_lock_terms(ClientHost& host, const std::function<Host()>& members);

}  // namespace coord::sim::cluster
