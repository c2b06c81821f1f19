// Points in time as people read and type them.
#pragma once

#include <cstdint>
#include <string>

#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::ctl {

// Formats a time as "2024-05-01T12:34:56.789Z".
std::string utc_time(std::uint64_t since_1970_ms);

struct PointInTime {
  milliseconds time{0};  // since 1970, or that long ago
  bool ago = false;
};
// Parses "10m" (ago), "14:30" or "14:30:05" (today, or yesterday if that would be in the future),
// "2024-05-01", "2024-05-01 14:30" or "2024-05-01T12:34:56.789Z". Without Z or an offset (+01:00)
// the time is local. Fails with kInvalidArgument.
Result<PointInTime> parse_time(const std::string& text, std::uint64_t now_ms);

}  // namespace coord::ctl
