// For the commands that wait for the cluster without a limit.
#pragma once

#include "client/coordctl/context.h"

namespace coord::ctl {

// Prints why the cluster is unavailable at the start, if it is: a mistyped endpoint would otherwise
// look like a standby. Returns at once.
inline void note_outage_at_start(Client& client, const Printer& out) {
  client.async_health("", [&out](const Result<HealthResult>& health) {
    if (health ? health->healthy : exit_code_of(health.error()) != ExitCode::kUnavailable) return;
    out.note("waiting for the cluster: " + (health ? health->reason : health.error().message));
  });
}

}  // namespace coord::ctl
