// Watchdog: a separate process that terminates a command's process group at a deadline.
//
// It works even if coordctl is killed, hangs or is stopped, and after a suspend: the next lock
// holder must not overlap with the previous holder's command. The group gets SIGTERM first and
// SIGKILL at the deadline.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>

#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::ctl {

class Watchdog final {
 public:
  // When to signal the group, in nanoseconds of CLOCK_BOOTTIME, which includes time in suspend.
  struct Schedule {
    std::int64_t term_at = INT64_MAX;
    std::int64_t kill_at = INT64_MAX;
  };
  static std::int64_t now();

  // `grace`: the time from SIGTERM to SIGKILL if this process dies, unless kill_at comes first.
  static Result<std::unique_ptr<Watchdog>> start(pid_t group, Schedule schedule,
                                                 milliseconds grace);
  // Lets the watchdog exit: the group is gone, or may keep running unsupervised.
  ~Watchdog();
  Watchdog(const Watchdog&) = delete;
  Watchdog& operator=(const Watchdog&) = delete;

  // Returns false if the watchdog was killed. Has no effect once the group has been sent SIGTERM.
  bool set(Schedule schedule);
  // Whether the group has been sent SIGTERM.
  bool has_terminated_group();

 private:
  explicit Watchdog(int channel) : channel_(channel) {}

  const int channel_;
  bool has_terminated_group_ = false;
};

}  // namespace coord::ctl
