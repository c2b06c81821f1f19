// Decides whether an idle event loop busy-polls briefly before it sleeps.
//
// Waking a sleeping thread is slow: its CPU sleeps too, and takes 20 to 50 us to wake up on a
// virtual machine or from a deep sleep state. One write incurs about six wake-ups, which take
// longer than the members' own processing. Polling avoids them. Between polls the loop yields the
// CPU so that it does not starve other threads. That works only within its own cgroup; between
// cgroups the kernel shares by CPU time alone.
//
// Polling through long waits would waste a CPU, so the loop polls only while most waits are short.
// On a contended machine, a thread that yields waits out the others' time slices, whereas a woken
// thread runs first. So a slow yield suspends polling, with exponential backoff.
//
// Thousands of idle clients that renew their sessions also make the waits short, but gain nothing
// from polling. So events of sockets that are rarely used do not count as the end of a wait.
#pragma once

#include <cstddef>
#include <utility>
#include <vector>

#include "raft/base/backoff.h"
#include "raft/base/types.h"

namespace coord::rpc {

class BusyPoll {
 public:
  // A yield this long means that a CPU-bound thread is competing.
  static constexpr Duration kSlowYield = microseconds(500);
  static constexpr Duration kCooldown = milliseconds(100);
  static constexpr Duration kCooldownMax = seconds(5);
  // Longer than a sync on a good disk, and than a round trip to a member in the same data centre.
  static constexpr Duration kUsual = microseconds(400);
  // A wake-up is negligible for a socket whose events are this far apart.
  static constexpr Duration kRare = milliseconds(10);

  // Polls for at most `most` per wait; zero disables polling.
  explicit BusyPoll(Duration most = {}) : most_(most) {}

  // How long to poll in a wait that starts now; zero: not at all.
  Duration window(Instant now) const {
    return mean_wait_ < most_ && waited_ < most_ && cooldown_.is_over(now) ? most_ : Duration(0);
  }

  // Records an event of a socket, before note_wait() for the wait that it ended.
  void note_event(int fd, Instant now) {
    const auto index = static_cast<std::size_t>(fd);
    if (index >= last_events_.size()) last_events_.resize(index + 1);
    ++events_;
    if (now - std::exchange(last_events_[index], now) >= kRare) ++rare_events_;
  }
  // The same for an event that nobody waits for, such as an I/O thread's report of sent output.
  void note_rare_event() {
    ++events_;
    ++rare_events_;
  }
  // Records the duration of a wait, polling and sleeping combined.
  void note_wait(Duration time) {
    waited_ += time;
    if (events_ == 0 || rare_events_ < events_) {
      mean_wait_ += (std::exchange(waited_, Duration(0)) - mean_wait_) / 8;
    }
    events_ = rare_events_ = 0;
  }
  // Records that other threads had the CPU from `start` to `ended`.
  void note_yield(Instant start, Instant ended) {
    if (ended - start >= kSlowYield) cooldown_.begin(start, ended);
  }

 private:
  Duration most_;
  // Exponential moving average of recent waits, with weight 1/8. Starts high.
  Duration mean_wait_ = seconds(1);
  Duration waited_{0};                // so far, in a wait that only rare events have interrupted
  std::vector<Instant> last_events_;  // by descriptor
  std::size_t events_ = 0;            // both since note_wait()
  std::size_t rare_events_ = 0;
  Cooldown<MonotonicTime> cooldown_{kCooldown, kCooldownMax};
};

}  // namespace coord::rpc
