// Checks that this member is still in contact with a majority of the cluster.
//
// To a watch, a partitioned member looks like an idle cluster. So while there are watches, the
// member periodically runs a read barrier (Raft §6.4). That succeeds only if a majority confirms
// the leader and the leader's reply arrives here, so it also detects one-way partitions.
//
// Loop thread. Owned by the hub.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <deque>
#include <functional>
#include <memory>
#include <utility>

#include "service/watch/source.h"

namespace coord::service {

class QuorumMonitor final : private kj::TaskSet::ErrorHandler {
 public:
  // Runs a read barrier. Resolves with the read index once this member has applied everything
  // committed before the call. Fails after `timeout` at the latest.
  using ReadIndex = std::function<kj::Promise<Result<Index>>(Duration timeout)>;
  struct Handlers {
    // Whether there are any watches.
    std::function<bool()> needed;
    std::function<void()> confirmed;
    // Called with kNoQuorum. Checks continue while needed, so contact can be regained.
    std::function<void(const Error&)> lost;
  };

  QuorumMonitor(const WatchSource& source, kj::Timer& timer, ReadIndex read_index, Duration timeout,
                Handlers handlers);

  // Checks periodically, for as long as needed() returns true.
  void start();
  // Checks once, unless a check is in flight.
  void check();

  // Whether confirmed() is recent enough to report without another check.
  bool fresh() const;
  // This member's revision at the last successful check: nothing newer was committed before it.
  Revision confirmed() const { return confirmed_; }

  // Resolves with the cluster's current revision, once applied here. No write acknowledged before
  // the call is newer, and every write made after the result is. Errors as for the read barrier.
  kj::Promise<Result<Revision>> current_revision(Duration timeout);

  // See WatchHub.
  void on_changes(Revision revision);
  void on_reloaded();

 private:
  // Maps log indexes to revisions, for the entries applied while a current_revision() is pending.
  class RevisionLog {
   public:
    void add(Index applied, Revision revision);
    void restart(Index applied, Revision revision);
    Revision newest_at(Index index) const;

   private:
    std::deque<std::pair<Index, Revision>> steps_;  // never empty
  };

  void taskFailed(kj::Exception&& exception) override;

  const WatchSource& source_;
  kj::Timer& timer_;
  const ReadIndex read_index_;
  const Duration timeout_;
  const Handlers handlers_;

  std::weak_ptr<RevisionLog> revisions_;
  Revision confirmed_;
  kj::Maybe<kj::TimePoint> confirmed_at_;  // when that check started
  bool checking_ = false;
  bool running_ = false;
  kj::TaskSet tasks_;  // last: its tasks use everything above
};

}  // namespace coord::service
