// Batches renewals into log entries on the leader, and answers them. Most are answered after a read
// barrier, without waiting for their entry to commit. README.md has the rules for such an early
// answer, and why they keep promise P6.
//
// Owned by the LeaseKeeper. Loop thread.
#pragma once

#include <absl/container/flat_hash_set.h>
#include <kj/async.h>
#include <kj/timer.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <vector>

#include "schema/rpc/task.h"
#include "service/upkeep/lease_deadlines.h"
#include "service/upkeep/lease_keeper.h"

namespace coord::service {

class LeaseRenewals final : private kj::TaskSet::ErrorHandler {
 public:
  using Renewal = LeaseKeeper::Renewal;
  using Answer = Result<std::vector<Renewal>>;

  // References must outlive this object.
  LeaseRenewals(const LeaseSource& source, LeaderLog& log, kj::Timer& timer,
                const LeaseKeeperOptions& options, LeaseDeadlines& deadlines);

  // As in LeaseKeeper.
  kj::Promise<Answer> renew(std::vector<LeaseId> leases, LeaseKeeper::Pace pace);
  void shut_down();

  // A lease is marked while an expiry that would end it may be in this leader's log. A timeout of
  // that command does not take it out of the log; only an applied renewal makes it void.
  void mark(LeaseId lease) { marked_.insert(lease); }
  void unmark(LeaseId lease) { marked_.erase(lease); }
  void unmark_all() { marked_.clear(); }

  // Call when the deadlines have been rebuilt.
  void hold_again();

 private:
  struct Call {
    std::vector<LeaseId> leases;
    kj::Own<kj::PromiseFulfiller<Answer>> answer;
  };
  // The renewals of one log entry.
  struct Batch {
    std::uint64_t number = 0;
    std::set<LeaseId> leases = {};
    std::vector<Call> calls = {};     // those without an answer
    std::optional<Instant> due = {};  // when it is proposed
    bool urgent = false;
  };
  // A read barrier that has succeeded in the term of a batch's entry.
  struct Confirmation {
    Instant clock;    // the cluster clock before the barrier
    Duration waited;  // from the proposal until that reading, or less
  };

  Batch take_batch();
  void send_batch() { tasks_.add(commit(take_batch())); }
  rpc::Task<void> commit(Batch batch);
  void answer(Batch& batch, const Result<CommandResults>& result);
  rpc::Task<void> answer_early(Batch& batch, Term term);
  Duration try_to_answer(Call& call, const Confirmation& confirmed);
  Duration time_until_safe(LeaseId lease, const LeaseSource::Terms& terms,
                           const Confirmation& confirmed) const;
  void taskFailed(kj::Exception&& exception) override;

  const LeaseSource& source_;
  LeaderLog& log_;
  kj::Timer& timer_;
  const LeaseKeeperOptions& options_;
  LeaseDeadlines& deadlines_;

  absl::flat_hash_set<LeaseId> marked_;
  Batch batch_;                // being collected
  std::size_t in_flight_ = 0;  // commands
  bool shut_down_ = false;
  kj::TaskSet tasks_;
};

}  // namespace coord::service
