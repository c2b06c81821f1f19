// Shares the event loop and the log between requests, so that large ones do not delay small ones.
//
// Reads run in slices, in lanes. Each lane is a queue with a budget of time and size for each turn
// of the loop. A connection has one read in a lane at a time, and none while its client is not
// reading the previous answers. In every queue, senders take turns.
//
// Entries are applied in log order, so a put waits for all entries before it. A window therefore
// limits their bytes, and expensive ("bulk") entries are proposed one at a time.
//
// Loop thread. Tasks that still wait when the scheduler is destroyed fail with an exception.
#pragma once

#include <kj/async.h>

#include <array>
#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "raft/base/slice_timer.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/admission/request_stats.h"
#include "service/admission/write_window.h"
#include "service/replica/clock.h"
#include "service/replica/commands.h"

namespace coord::service {

enum class Lane {
  // For reads of unknown size. While kLarge is idle they start there. Otherwise they get one small
  // slice here, and queue with the large reads only if that was not enough.
  kSmall,
  kLarge,
  kListings,   // locks, leases and the versions of a key
  kEstimates,  // cost estimates of writes; this also paces their proposals
};
inline constexpr std::size_t kLanes = 4;
inline constexpr std::array<ErrorCause, kLanes> kLaneCauses = {
    ErrorCause::kSmallReads, ErrorCause::kLargeReads, ErrorCause::kListings,
    ErrorCause::kWriteEstimates};

// The scheduling state of one connection.
struct Flow {
  // Returns null if the client has read nearly all responses, else a promise for when it has.
  using Backlog = std::function<kj::Maybe<kj::Promise<void>>()>;
  std::string sender = {};  // Caller::author
  Backlog backlog = {};
  Backlog room = {};  // the same for the memory of all clients; only Lane::kLarge waits for it
  std::array<rpc::FifoMutex, kLanes> reads = {};
  // Held by the one call of this connection that waits for the window, which keeps their order.
  rpc::FifoMutex entering = {};
  // Held by a call that has writes left to propose: later calls must not overtake it.
  rpc::FifoMutex writes = {};
};

class Scheduler final {
 public:
  // A read is small if it takes no more than this.
  static constexpr std::size_t kSmallRecords = 256;
  static constexpr std::size_t kSmallBytes = 64 * limits::kKiB;
  // Encoding and sending this many bytes costs about as much as reading one record.
  static constexpr std::size_t kBytesPerRecord = 512;

  // The result and cost of one slice of a read.
  struct Slice {
    bool done = true;
    std::size_t records = 0;
    std::size_t bytes = 0;
    std::size_t bytes_held = 0;  // for a response that is not yet put together
  };

  Scheduler(Committer& committer, RequestStats& stats, Clock clock, std::size_t records_per_turn);

  // Calls `read` until it is done. In kSmall it must either finish or keep nothing. Error:
  // kOverloaded, if a queue is full or the deadline passes before the read starts; the same for
  // the functions below.
  rpc::Task<Status> read(Flow& flow, Lane lane, Instant deadline, std::function<Slice(Lane)> read);

  // Runs during each call of a `read`.
  const SliceTimer& timer() const { return timer_; }

  // As read(), in Lane::kEstimates, and whatever the backlog of the connection is. `sender` must
  // outlive the task.
  rpc::Task<Status> estimate(std::string_view sender, Instant deadline,
                             std::function<Slice()> slice);
  // Waits for what a large read would: the client's backlog, and memory.
  rpc::Task<Status> await_room(Flow& flow, Instant deadline);

  WriteWindow& window() { return window_; }
  const WriteWindow& window() const { return window_; }
  rpc::Task<Status> await_grant(WriteWindow::Permit& permit, Instant deadline);
  // Waits for one of a connection's mutexes.
  rpc::Task<Result<rpc::FifoMutex::Guard>> lock(rpc::FifoMutex& mutex, ErrorCause queue,
                                                Instant deadline, std::string_view sender = {});
  // As Committer::commit(), after the previous bulk entry has been applied.
  rpc::Task<Result<CommandResults>> commit_bulk(Bytes command, Instant deadline,
                                                std::string_view sender = {});

  std::size_t waiting(Lane lane) const {
    return budgets_[static_cast<std::size_t>(lane)].queue.waiters();
  }
  std::size_t bulk_waiting() const { return bulk_.waiters(); }

 private:
  struct Budget {
    rpc::FifoMutex queue;
    std::size_t spent = 0;  // in records; what exceeds the budget is charged to the next turns
    Duration time{0};       // spent in this turn
    Instant turn{};         // the loop's time is constant within a turn
  };
  struct Place {
    rpc::FifoMutex::Guard in_flow;
    rpc::FifoMutex::Guard in_lane;
    std::shared_ptr<char> holding;  // a copy of holders_
  };

  bool is_idle(const Flow& flow, Lane lane);
  kj::Promise<void> next_turn(Budget& budget);
  bool has_budget(Budget& budget);
  void refill(Budget& budget);
  rpc::Task<Status> enter(Flow& flow, Lane lane, Instant deadline, Place& place);
  // Resolves with T() at the deadline. Counts a wait that ends so, or is cancelled.
  template <class T>
  kj::Promise<T> until(ErrorCause queue, Instant deadline, kj::Promise<T> promise);
  kj::Promise<Status> wait(ErrorCause queue, Instant deadline, kj::Promise<void> promise);

  Committer& committer_;
  RequestStats& stats_;
  const Clock clock_;
  SliceTimer timer_{clock_.boot_clock};
  const std::size_t records_per_turn_;
  std::array<Budget, kLanes> budgets_;
  // Its copies count the reads that take turns although they hold much memory.
  const std::shared_ptr<char> holders_ = std::make_shared<char>();
  WriteWindow window_{clock_};
  rpc::FifoMutex bulk_;
  Duration bulk_pause_{0};  // before the next bulk entry
  kj::Canceler waits_;
};

}  // namespace coord::service
