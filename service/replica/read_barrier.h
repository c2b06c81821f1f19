// The barrier before a linearizable read: waits until this member has applied everything that the
// read must see (ReadIndex, Raft §6.4). Retries across leader changes, until the deadline or until
// quorum is considered lost. The reads of one turn share one request to the node.
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/list.h>

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "raft/node/node.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/leader_tracker.h"

namespace coord::service {

class ReadBarrier {
 public:
  // No barrier succeeds before `is_readable` has returned true once, nor on a leader that is not
  // open.
  ReadBarrier(raft::Node& node, LeaderTracker& leader, Clock clock, std::size_t waiting_max,
              std::function<bool()> is_readable);
  // Tasks that still wait fail with an exception.
  ~ReadBarrier() noexcept;
  ReadBarrier(const ReadBarrier&) = delete;
  ReadBarrier& operator=(const ReadBarrier&) = delete;

  // Errors: kNoQuorum (also at the deadline), kOverloaded, kShuttingDown. If `index` is not null,
  // it receives the read index, and must outlive the task.
  rpc::Task<Status> wait(Instant deadline, Index* index = nullptr);

  // An upper bound on the age of the local state: the time since the start of the latest successful
  // wait(), or nullopt if there was none. Heartbeats give no such bound, because a lagging member
  // receives them too.
  std::optional<milliseconds> staleness() const;

  std::size_t waiting() const { return waiters_.size(); }

  // Fails the present waits with kNoQuorum.
  void give_up(const std::string& reason);
  void shut_down();

 private:
  // Lives in the promise of a read.
  struct Waiter {
    Waiter(kj::PromiseFulfiller<Result<Index>>& fulfiller, ReadBarrier& owner, Instant until);
    ~Waiter();
    void settle(Result<Index> result);

    kj::ListLink<Waiter> link;
    kj::PromiseFulfiller<Result<Index>>& answer;
    ReadBarrier& barrier;
    const raft::ReadId batch;
    const Instant deadline;
  };

  void begin_batch();
  void settle(raft::ReadId batch, const Result<Index>& answer);
  bool sweep();

  raft::Node& node_;
  LeaderTracker& leader_;
  Clock clock_;
  std::size_t waiting_max_;
  std::function<bool()> is_readable_;
  bool shut_down_ = false;
  std::optional<Instant> fresh_as_of_;       // by the boot clock
  raft::ReadId batch_{};                     // the newest that has been requested from the node
  Instant batch_started_{};                  // by the boot clock
  kj::List<Waiter, &Waiter::link> waiters_;  // in order of arrival, and so of batch
  // For the node's callbacks, which may run after this object is gone.
  const std::shared_ptr<ReadBarrier*> self_ = std::make_shared<ReadBarrier*>(this);
  DeadlineSweeper sweeper_;
};

}  // namespace coord::service
