// EnclosingHold: a hold under which an ancestor of this process runs, and which guards its writes.
//
// A variable lists the holds, innermost first. It outlives them in a daemon, so each entry names
// the command's watchdog. That ends with the last supervised process, even if coordctl was killed
// before, and always before an orderly release. Its start time tells it from a later process with
// the same id, also for a descendant that runs as another user.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace coord::ctl {

struct EnclosingHold {
  static constexpr const char* kVariable = "COORDCTL_HOLDS";

  // Those that last.
  static std::vector<EnclosingHold> inherited();
  // The value of the variable for a command under one more hold. It needs set_watchdog().
  static std::string variable(std::string_view description);
  // `value` is a copy of variable(). Does not allocate.
  static void set_watchdog(char* value, pid_t watchdog);

  bool lasts() const;

  pid_t watchdog = 0;
  std::uint64_t started = 0;
  std::string description;
};

}  // namespace coord::ctl
