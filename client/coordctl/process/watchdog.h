// Watchdog: the parent process of a command, which terminates the command and all its descendants
// at a deadline.
//
// It works even if coordctl is killed, hangs or is stopped, and after a suspend: the next lock
// holder must not overlap with the previous holder's command. It is a subreaper, so no descendant
// escapes by changing its process group or session, or by losing its parent. It exits with 0 once
// the descendants have ended, except those that it has no right to kill.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::ctl {

struct WatchdogMemory;

class Watchdog final {
 public:
  // When to send SIGTERM and SIGKILL, in nanoseconds of CLOCK_BOOTTIME, which includes time in
  // suspend.
  struct Schedule {
    std::int64_t term_at = INT64_MAX;
    std::int64_t kill_at = INT64_MAX;
    bool awaits_all = false;  // also descendants that cannot be killed, as under sudo
    bool is_orderly =
        false;  // the lock is not at risk, so set() may postpone SIGKILL after SIGTERM
  };
  static std::int64_t now();

  // `exec` runs in the watchdog's child, which leads a new process group and has all signals
  // blocked. It must not return, allocate or lock.
  // `grace`: the time from SIGTERM to SIGKILL if this process dies, unless kill_at comes first.
  static Result<std::unique_ptr<Watchdog>> start(const std::function<void()>& exec,
                                                 Schedule schedule, milliseconds grace);
  ~Watchdog();
  Watchdog(const Watchdog&) = delete;
  Watchdog& operator=(const Watchdog&) = delete;

  // A child of this process. The caller must reap it.
  pid_t pid() const { return pid_; }
  // Once SIGTERM has been sent, SIGKILL can only be brought forward, unless `is_orderly`.
  void set(Schedule schedule);

  struct Report {
    bool terminated = false;         // term_at has passed, and SIGTERM was sent
    int stopped_by = 0;              // the signal that stopped the command since the last report
    std::optional<int> wait_status;  // of the command, once it has ended
    bool ignored_hangup = false;     // the command ignored SIGHUP when it ended
  };
  Report take_report();
  // Readable when there is a new report, or the watchdog has exited.
  int file() const { return channel_; }

 private:
  Watchdog(WatchdogMemory& memory, int channel) : memory_(memory), channel_(channel) {}

  WatchdogMemory& memory_;
  const int channel_;
  pid_t pid_ = 0;
};

}  // namespace coord::ctl
