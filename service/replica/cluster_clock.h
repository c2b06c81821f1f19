// The leader's continuation of the cluster clock (Command.clockMs), which times leases and history.
//
// A leader starts from the clock of the last command, and adds the time in which it could have
// committed a renewal. That excludes:
//   - Stalls of this process (stopped, starved), while requests wait in its sockets. They show as
//     gaps between readings, so the leader must read the clock every kReadInterval. A permanently
//     starved process still advances by kGapMax per reading.
//   - Time in which proposals wait and nothing commits: the quorum is lost, or its disks hang.
//
// Invariant, on which P6 rests: from the clock of any entry to any later reading, the clock has
// advanced by no more than the members' own clocks have. It holds across leaders because a new
// leader starts from an entry in its log, and adds only time that it has measured since.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "raft/base/types.h"

namespace coord::service {

class ClusterClock {
 public:
  static constexpr milliseconds kReadInterval{50};
  static constexpr milliseconds kGapMax{150};
  static constexpr milliseconds kCommitWaitMax{250};

  // Begins a leadership. The next reading continues from the applied clock.
  void restart() { *this = ClusterClock(); }

  // `applied_ms` is State::clock_ms(). It can be ahead while entries of earlier terms are applied.
  std::uint64_t read(Instant now, std::uint64_t applied_ms) {
    run_until(now);
    time_ = std::max<Duration>(time_, milliseconds(applied_ms));
    return static_cast<std::uint64_t>(std::chrono::floor<milliseconds>(time_).count());
  }

  void on_proposed(Instant now, Index index) {
    proposed_ = index;
    if (!waiting_since_) waiting_since_ = now;
  }

  void on_applied(Instant now, Index through) {
    if (!waiting_since_) return;
    run_until(now);
    waiting_since_ = through < proposed_ ? std::optional(now) : std::nullopt;
  }

 private:
  void run_until(Instant now) {
    const Instant end = waiting_since_ ? std::min(now, *waiting_since_ + kCommitWaitMax) : now;
    if (read_at_) time_ += std::clamp<Duration>(end - *read_at_, Duration(0), kGapMax);
    read_at_ = now;
  }

  Duration time_{0};
  std::optional<Instant> read_at_;
  Index proposed_;  // the last entry of this leadership
  // The time of the last progress, while some of its entries are not applied.
  std::optional<Instant> waiting_since_;
};

// Only commands record the clock, and the next leader loses the rest. Returns whether an idle
// leader should propose one, if at most `loss_max` may be lost. However short the leaderships are,
// about half of each is recorded, at the cost of a few more commands at its start.
struct UnrecordedTime {
  Duration unrecorded;
  Duration leading_for;
  Duration loss_max;
};
inline bool should_record_clock(const UnrecordedTime& time) {
  return time.unrecorded >=
         std::min(time.loss_max,
                  std::max<Duration>(time.leading_for / 2, ClusterClock::kReadInterval / 2));
}

}  // namespace coord::service
