// KJ's event loop on an Asio io_context: the only loop of a process, or of a client's I/O thread.
//
// One turn of the loop: Asio delivers ready events (a read into a large buffer, a timer, posted
// work), KJ runs everything that became runnable, and the turn hooks run (the node's pump). When
// nothing is runnable any more, each stream sends its buffered output in one writev; large writes,
// and those of a crowd, were sent earlier. Then the thread waits. While events come one at a time,
// a turn handles one without polling for more, but input that arrived before a timer was due is
// always handled before the timer.
//
// A server's clients are the exception. They follow the timers, unless a stall has delayed one, and
// may wait for a later turn. KJ runs after each client, so a request goes as far as it can while it
// is in the cache. evalLast() therefore gathers one client's work, and only a hook that of all.
//
// Belongs to the thread that constructed it. Only post() may be called from other threads.
#pragma once

#include <kj/async-io.h>
#include <kj/async.h>
#include <kj/timer.h>

#include <asio/io_context.hpp>
#include <functional>
#include <memory>

#include "raft/base/duration_histogram.h"
#include "raft/base/types.h"

namespace coord::rpc {

class Loop {
 public:
  Loop();
  ~Loop();
  Loop(const Loop&) = delete;
  Loop& operator=(const Loop&) = delete;

  asio::io_context& io();
  kj::WaitScope& wait_scope();
  // As precise as the kernel's timers; reads the clock once per turn.
  kj::Timer& timer();
  // Real sockets on this loop: see network.h.
  kj::Network& network();

  // The monotonic clock as of this turn.
  Instant now() const;
  // The current value of the monotonic clock.
  static Instant clock();
  // A monotonic clock that keeps counting while the machine is suspended.
  static Instant boot_clock();

  // Runs `work` on the loop's thread in some later turn. Any thread; order is kept per thread. Work
  // that is still queued when the Loop is destroyed is dropped.
  void post(std::function<void()> work);

  // Registers a hook that runs at the end of every turn, before streams write and the thread waits.
  // If a hook makes KJ events runnable, the turn continues and the hooks run again. Dropping the
  // handle removes the hook; it must not outlive its owner or the Loop.
  class Hook;
  struct HookDeleter {
    void operator()(Hook* hook) const;
  };
  using HookHandle = std::unique_ptr<Hook, HookDeleter>;
  [[nodiscard]] HookHandle on_turn_end(std::function<void()> hook);

  // Under load, busy-polls for up to `most` before sleeping (see busy_poll.h). Zero, the default,
  // disables it. Trades up to one CPU for lower latency.
  void set_busy_poll(Duration most);

  // Runs the loop until stop() is called, from this thread or through post().
  void run();
  void stop();

  struct Stats {
    std::uint64_t turns = 0;
    // Turns that started without sleeping: see set_busy_poll().
    std::uint64_t found = 0;
    // The longest time between two waits, since the last take_stats().
    nanoseconds longest_turn{0};
  };
  Stats take_stats();
  // The times between two waits, since the loop was constructed.
  const DurationHistogram& turn_durations() const;

  // For the sockets of this folder; see loop_impl.h.
  class Impl;
  Impl& impl() { return *impl_; }

 private:
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::rpc
