// The internals of Loop, for the sockets that run on it (loop.h has the contract). Loop thread
// only, except post() and wake().
#pragma once

#include <kj/async-io.h>
#include <kj/async.h>
#include <kj/timer.h>

#include <array>
#include <asio/io_context.hpp>
#include <asio/steady_timer.hpp>
#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/limits.h"
#include "schema/rpc/busy_poll.h"
#include "schema/rpc/loop.h"
#include "schema/rpc/mailbox.h"
#include "schema/rpc/net/buffers.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/net/poller.h"
#include "schema/rpc/sync.h"

namespace coord::rpc {

class Resolver;
class Stream;

// Clients whose sockets are ready, in lanes by the bytes that they have to transfer. The lanes
// share each turn equally, so a light client waits for no crowd of busy ones, nor the other way
// round.
class ClientQueue final {
 public:
  void push(Stream& stream);
  // A turn takes the first clients of each lane, up to about that many bytes in all.
  void begin_turn(std::uint64_t bytes_max);
  // Transfers for the turn's next client. False if none is left.
  bool serve_next();
  void forget(Stream& stream);
  bool empty() const { return lanes_in_use() == 0; }

 private:
  static constexpr std::size_t kLanes = 3;
  struct Turn {
    std::uint64_t bytes_max = 0;
    std::uint64_t excess_max = 0;
    std::uint64_t excess = 0;  // what unweighed clients have taken beyond what light ones would
    std::size_t lane = kLanes;
    // These three are for that lane.
    std::size_t clients_left = 0;
    std::uint64_t share = 0;
    std::uint64_t bytes = 0;
  };

  void begin_lane(std::size_t lane);
  std::size_t lanes_in_use() const;

  std::array<std::deque<Stream*>, kLanes> lanes_;  // a destroyed stream leaves a null
  Turn turn_;
};

class Loop::Impl final : public kj::EventPort {
 public:
  Impl();
  ~Impl();
  Impl(const Impl&) = delete;

  // kj::EventPort. KJ calls wait() when its queue has run empty. The turn then goes on to its next
  // client, or ends.
  bool wait() override;
  bool poll() override;
  void wake() const override;

  void post(Mailbox::Work work) const { mailbox_->post(std::move(work)); }

  asio::io_context& io() { return *io_; }
  kj::WaitScope& wait_scope() { return *wait_scope_; }
  kj::TimerImpl& timer() { return *timer_; }
  Instant now() const { return now_; }

  Poller& poller() { return *poller_; }
  // `stream` can read or write at the start of the next turn.
  void mark_ready(Stream& stream) { ready_.push_back(&stream); }
  // The same for a client, which may have to wait for several turns.
  void queue_client(Stream& stream) { ready_clients_.push(stream); }
  // For a client's transfer that has begun. These have a queue of their own.
  void continue_client(Stream& stream) { begun_clients_.push(stream); }
  // `stream` has something to send at the end of this turn.
  void mark_dirty(Stream& stream);
  // `stream` has non-urgent output, which may be delayed by some tens of ms.
  void mark_lingering(Stream& stream);
  void forget(Stream& stream);

  void add_hook(Hook& hook) { hooks_.push_back(&hook); }
  void remove_hook(Hook& hook);

  void run();
  void stop();
  Stats take_stats();
  const DurationHistogram& turn_durations() const { return turn_durations_; }

  // Runs when the streams have written, last in a turn. For the queues between threads.
  std::function<void()> after_output;
  BusyPoll busy_poll;
  BlockPool read_blocks{kStreamReadBuffer, 4};
  BlockPool write_blocks{16 * limits::kKiB, 256};
  kj::Own<kj::Network> network;

 private:
  // Runs the hooks, then flushes streams. True if KJ is runnable again, so the turn continues.
  bool end_turn();
  bool has_ready_streams() const {
    return !ready_.empty() || !ready_clients_.empty() || !begun_clients_.empty();
  }
  // Transfers for the ready streams that are not clients, and gives the clients their shares.
  void serve_streams();
  bool serve_next_client() { return begun_clients_.serve_next() || ready_clients_.serve_next(); }
  void serve_all_clients();
  void arm_timer(Instant clock);
  // Waits until a handler has run or work was posted; true if there was no need to sleep.
  bool wait_for_work();
  // Runs Asio's ready handlers and returns their number.
  int run_handlers();
  bool is_timer_due(Instant at);
  // Whether to poll for more events than the one that ended the wait.
  bool should_poll(Instant clock);
  void begin_turn(Instant clock);
  bool take_wake() { return woken_.exchange(false, std::memory_order_acq_rel); }

  mutable std::atomic<bool> woken_{false};
  std::unique_ptr<asio::io_context> io_;
  std::unique_ptr<Mailbox> mailbox_;
  std::optional<Poller> poller_;
  // One kernel timer serves all of KJ's timers. It is moved earlier at once, but later only when it
  // is about to fire needlessly: re-arming wakes the loop, and most timeouts are cancelled long
  // before they are due.
  std::optional<asio::steady_timer> kernel_timer_;
  std::optional<Instant> kernel_timer_at_;
  bool timer_moved_ = false;  // set by the wait that re-arming cancelled
  int empty_polls_ = 0;       // consecutive polls that found no handler
  int polls_skipped_ = 0;     // polls skipped since the last one
  Instant now_;
  Instant turn_began_;
  kj::Own<kj::TimerImpl> timer_;
  std::optional<kj::EventLoop> kj_loop_;
  std::optional<kj::WaitScope> wait_scope_;

  ClientQueue ready_clients_;
  ClientQueue begun_clients_;
  std::uint64_t client_bytes_per_turn_ = 0;  // for each of them; follows the duration of turns
  // A destroyed stream leaves a null in the first two.
  std::deque<Stream*> ready_;
  std::vector<Stream*> dirty_;
  std::vector<Stream*> lingering_;
  Instant lingering_due_{};   // deadline for all of lingering_
  std::vector<Hook*> hooks_;  // removed ones are null while the hooks run
  bool running_hooks_ = false;
  bool stopped_ = false;
  kj::Maybe<kj::Own<kj::PromiseFulfiller<void>>> stop_;
  Stats stats_;
  DurationHistogram turn_durations_;
};

class Loop::Hook {
 public:
  Hook(Impl& loop, std::function<void()> run) : run(std::move(run)), loop_(loop) {
    loop_.add_hook(*this);
  }
  ~Hook() { loop_.remove_hook(*this); }
  Hook(const Hook&) = delete;

  std::function<void()> run;

 private:
  Impl& loop_;
};

// Defined in network.cc.
kj::Own<kj::Network> make_network(Loop::Impl& loop, Resolver& resolver);

// Wraps a connected, non-blocking socket in a stream, which takes ownership. Enables TCP_NODELAY
// and keepalive on TCP sockets.
kj::Own<kj::AsyncIoStream> adopt_socket(Loop::Impl& loop, int fd, int family);

}  // namespace coord::rpc
