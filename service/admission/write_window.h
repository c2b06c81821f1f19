// Admission control for the writes of one member's clients. Each entry waits for all before it,
// so the window admits only as many bytes as commit well within a lease's grace period. That serves
// the other clients' writes, a new leader's first commit, and the renewals that need a commit.
//
// The size follows from the times of whole calls. So it covers whatever is slowest, be that a link,
// a disk or a loop, and it shrinks under the load that other members admit.
//
// Loop thread. Must outlive its permits.
#pragma once

#include <kj/async.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string_view>

#include "raft/base/fair_queue.h"
#include "raft/base/limits.h"
#include "schema/rpc/sync.h"
#include "service/replica/clock.h"

namespace coord::service {

class WriteWindow final {
  struct Queue;

 public:
  // A link of 20 Mbit/s carries this much in 50 ms. Each queue may fill it, and exceed it by one
  // call, whatever the other queues hold.
  static constexpr std::size_t kBytesMin = 128 * limits::kKiB;
  // The windows of seven members fit into the leader's log, so a burst waits instead of failing.
  static constexpr std::size_t kBytesMax = limits::kUncommittedBytesMax / 8;
  // Before any measurement, the windows of all members add up, and the leader sends their sum to
  // each follower. With three members on links of 20 Mbit/s, that takes about a second.
  static constexpr std::size_t kBytesAtStart = 4 * kBytesMin;

  struct Call {
    std::size_t bytes = 0;  // of its request or its result
    // It will wait for other bulk entries (scheduler.h), so its time says nothing about the window.
    bool is_bulk = false;
    std::string_view sender = {};  // senders take turns in each queue
  };

  // A call's place in a queue, and then in the window.
  class Permit final {
   public:
    Permit(WriteWindow& window, Call call);
    // Without finish(), the call's bytes may still be on their way, and count for a while longer.
    // Otherwise clients with short timeouts could fill the log.
    ~Permit();
    Permit(const Permit&) = delete;

    bool granted() const { return granted_at_.has_value(); }
    Duration age() const { return window_.clock_.now() - granted_at_.value(); }
    // Only while it is not granted.
    kj::Promise<void> when_granted() { return signal_.wait(); }
    // The call has just committed, at its first attempt.
    void measure() { window_.measure(*this); }
    // The call was answered.
    void finish() { finished_ = true; }

   private:
    friend class WriteWindow;
    WriteWindow& window_;
    const std::size_t bytes_;
    Queue& queue_;
    FairQueue<Permit*>::Place place_;  // until it is granted
    std::optional<Instant> granted_at_;
    std::size_t in_flight_ = 0;  // bytes, just after the grant
    std::uint64_t epoch_ = 0;    // of the grant
    bool finished_ = false;
    rpc::Signal signal_;
  };

  explicit WriteWindow(Clock clock);

  // Stops counting the granted calls, which may wait for long now.
  void on_leader_changed();
  // Zero lets the size follow the measurements.
  void fix_size(std::size_t bytes);

  std::size_t bytes_max() const {
    return fixed_bytes_ != 0 ? fixed_bytes_ : static_cast<std::size_t>(bytes_max_);
  }
  Duration typical_time() const { return typical_time_.value_or(Duration(0)); }
  std::size_t waiting() const;

 private:
  struct Queue {
    FairQueue<Permit*> waiting;
    std::size_t bytes = 0;  // granted
  };
  struct Abandoned {
    Queue* queue;
    std::size_t bytes;
    Instant granted_at;
    Duration drain_time;
  };

  Queue& queue_for(Call call);
  bool has_room(const Queue& queue) const;
  void grant(Permit& permit);
  void grant_waiting();
  std::size_t bytes() const;
  void release_first_abandoned();
  void abandon(const Permit& permit);
  void measure(const Permit& permit);
  void resize(const Permit& permit, Duration time);
  Duration goal() const;
  bool sweep();

  const Clock clock_;
  // By size, so that a lock waits for no large write, and a large write for no flood of small ones.
  std::array<Queue, 4> queues_;
  Queue bulk_;               // outside the window
  std::uint64_t epoch_ = 0;  // counts the changes of leader
  double bytes_max_ = kBytesAtStart;
  std::size_t fixed_bytes_ = 0;
  std::optional<Duration> typical_time_;  // of a write that the smallest window would have admitted
  Instant sampled_at_;                    // for typical_time_
  std::deque<Abandoned> abandoned_;
  Instant draining_since_;  // of the first of those
  DeadlineSweeper sweeper_;
};

}  // namespace coord::service
