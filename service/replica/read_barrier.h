// The barrier before a linearizable read: waits until this member has applied everything that the
// read must see (ReadIndex, Raft §6.4). Retries across leader changes, until the deadline or until
// quorum is considered lost.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "raft/node/node.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/leader_tracker.h"

namespace coord::service {

class ReadBarrier {
 public:
  // No barrier succeeds before `is_readable` has returned true once.
  ReadBarrier(raft::Node& node, LeaderTracker& leader, Clock clock, std::size_t waiting_max,
              std::function<bool()> is_readable);
  ReadBarrier(const ReadBarrier&) = delete;
  ReadBarrier& operator=(const ReadBarrier&) = delete;

  // Errors: kNoQuorum (also at the deadline), kOverloaded, kShuttingDown. If `index` is not null,
  // it receives the read index, and must outlive the task.
  rpc::Task<Status> wait(Instant deadline, Index* index = nullptr);

  // An upper bound on the age of the local state: the time since the start of the latest successful
  // wait(), or nullopt if there was none. Heartbeats give no such bound, because a lagging member
  // receives them too.
  std::optional<milliseconds> staleness() const;

  std::size_t waiting() const { return table_->waiting.size(); }

  void shut_down();

 private:
  struct Waiting {
    kj::Own<kj::PromiseFulfiller<Result<Index>>> answer;
    Instant deadline;
  };
  // Shared with the node's callbacks, which may run after the waiter is gone.
  struct Table {
    std::map<std::uint64_t, Waiting> waiting;
    std::uint64_t last = 0;
    void settle(std::uint64_t id, Result<Index> answer);
  };

  kj::Promise<Result<Index>> request_index(Instant deadline);
  bool sweep();

  raft::Node& node_;
  LeaderTracker& leader_;
  Clock clock_;
  std::size_t waiting_max_;
  std::function<bool()> is_readable_;
  bool shut_down_ = false;
  std::optional<Instant> fresh_as_of_;  // by the boot clock
  std::shared_ptr<Table> table_;
  DeadlineSweeper sweeper_;
};

}  // namespace coord::service
