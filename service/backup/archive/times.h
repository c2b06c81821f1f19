// The times in an archive, and whether they can be trusted. Blocks on the disk.
#pragma once

#include <cstdint>

#include "service/backup/archive/replay.h"
#include "service/state/keys/clock_jumps.h"

namespace coord::service::archive {

// The clocks of a command; zero for other entries. Errors: kUnsupported.
Result<ClockReading> clocks_of(const raft::Entry& entry);

// Fails with kCompacted if a wrong clock may have misled the replay to a time. That stopped at
// `reached`, and `last` is its last command. Reads all entries, because the correction of a clock
// may come days later.
Status check_time(const Contents& archive, const ReplayOptions& options, const Mark& reached,
                  ClockReading last);

}  // namespace coord::service::archive
