// Applies committed entries to the state, and returns the results to their proposers.
//
// Outcomes are exact. A proposal is identified by its index and term. If the entry applied at that
// index has the same term, the proposal was applied; otherwise it never will be (Raft §6.3 and Log
// Matching, §3.5). Until that index is applied the proposal stays pending, even across leader
// changes. If its deadline passes first, the outcome is unknown.
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/node/node.h"
#include "service/replica/clock.h"
#include "service/replica/cluster_clock.h"
#include "service/replica/commands.h"
#include "service/replica/digest_checker.h"
#include "service/state/state.h"

namespace coord::service {

// Whether this member leads, and has applied an entry of its term, and so all of earlier terms.
inline bool leads_and_is_current(const raft::Node& node, const State& state) {
  return node.role() == raft::RoleName::kLeader && state.position().applied.term == node.term();
}

class Applier final : public raft::StateMachine, public LeaderLog {
 public:
  // Limit on entries proposed here and not yet applied. The core limits their bytes. Renewals are
  // exempt from the first limit and have a reserve beyond the second, so that a flood of writes
  // ends no lease; the lease keeper proposes few entries.
  static constexpr std::size_t kPendingMax = 16 * 1024;

  Applier(State& state, Clock clock);
  Applier(const Applier&) = delete;
  Applier& operator=(const Applier&) = delete;

  // Sets the node to propose to. Call once, before the first proposal.
  void attach(raft::Node& node) { node_ = &node; }
  // Called after every batch of entries, when the state may be read again.
  void after_apply(std::function<void()> hook) { hooks_.push_back(std::move(hook)); }
  // Called with each command before it is proposed, and also when it is queued. Null ends that.
  void observe_proposals(std::function<void(const Bytes&)> hook) { observer_ = std::move(hook); }

  // Pauses applying while `busy` returns true.
  void wait_while(std::function<bool()> busy) { busy_ = std::move(busy); }
  // Implements throttled().
  void throttle_while(std::function<bool()> throttled) { throttled_ = std::move(throttled); }

  // Implements prepare().
  using Prepare = std::function<std::size_t(std::span<const raft::Entry>)>;
  void prepare_by(Prepare prepare) { prepare_ = std::move(prepare); }
  // commit() queues a command, and all later ones, while `fetch` returns false for it. That is
  // asked once in each turn. append() overtakes the queue.
  void fetch_by(std::function<bool(const Bytes&)> fetch) { fetch_ = std::move(fetch); }
  // A raise of the feature level is not applied while `is_ready` returns false for that level.
  void before_raise(std::function<bool(std::uint16_t)> is_ready) {
    may_raise_ = std::move(is_ready);
  }

  // Passes on the results of each command with that tag, until forget().
  using Collect = std::function<void(CommandResults&&)>;
  void collect(std::uint64_t tag, Collect collect) { collectors_.emplace(tag, std::move(collect)); }
  void forget(std::uint64_t tag) { collectors_.erase(tag); }

  // Sets SpaceStatus::delete_bytes_max for the stamps.
  void limit_deletes(std::uint64_t bytes_max);

  void apply(std::span<const raft::Entry> entries) override;
  std::size_t prepare(std::span<const raft::Entry> entries) override;
  // Whether the state makes progress, although it applies nothing.
  bool is_preparing() const { return is_preparing_ && !busy() && !throttled(); }
  bool busy() const override { return busy_ && busy_(); }
  bool throttled() const override { return throttled_ && throttled_(); }
  Stamp stamp() override;
  kj::Promise<Result<CommandResults>> commit(Bytes command, Instant deadline) override;
  Result<Appended> append(Bytes command, Instant deadline) override;
  bool is_current() const override;
  kj::Promise<bool> confirm_leadership(Term term) override;
  // Like commit(), for an entry that this leader has already appended. Must be called in the loop
  // turn that appended it.
  kj::Promise<Result<CommandResults>> settled(raft::LogId id, Instant deadline);

  // See StateObserver::on_reloaded. Proposals that the snapshot covers fail with outcome unknown.
  void on_reloaded();

  // Resolves when that revision has been applied here, or with kDeadlineExceeded.
  kj::Promise<Status> reached(Revision revision, Instant deadline);
  // The same for a log entry.
  kj::Promise<Status> applied(Index index, Instant deadline);

  // Fails the pending proposals with kNotLeader and outcome unknown.
  void give_up(const std::string& reason);
  // Fails all pending and future calls with kShuttingDown. The outcome is unknown for entries that
  // were already proposed.
  void shut_down();

  std::size_t pending() const { return pending_.size(); }
  const DigestHistory& digests() const { return digests_; }

 private:
  struct Pending {
    raft::LogId id;
    kj::Own<kj::PromiseFulfiller<Result<CommandResults>>> answer;
    Instant deadline;
  };
  struct Queued {
    Bytes command;
    Term term;
    Instant deadline;
    kj::Own<kj::PromiseFulfiller<kj::Promise<Result<CommandResults>>>> answer;
  };
  struct Waiting {
    kj::Own<kj::PromiseFulfiller<Status>> answer;
    Instant deadline;
  };

  std::uint64_t read_cluster_clock();
  kj::Promise<Result<CommandResults>> commit_now(Bytes command, Instant deadline);
  rpc::Task<void> commit_queued();
  void refuse_queued();
  bool may_apply(const raft::Entry& entry);
  void apply_one(const raft::Entry& entry);
  void apply_foreign(const raft::Entry& entry);
  void apply_to_state(const raft::Entry& entry, CommandResults* results);
  void wake_readers();
  bool sweep();

  State& state_;
  DigestHistory digests_;
  Clock clock_;
  ClusterClock cluster_clock_;
  // When it was restarted: the term, and whether the state had a clock.
  std::pair<Term, bool> clock_epoch_;
  raft::Node* node_ = nullptr;
  std::vector<std::function<void()>> hooks_;
  std::function<void(const Bytes&)> observer_;
  std::function<bool()> busy_;
  std::function<bool()> throttled_;
  Prepare prepare_;
  std::function<bool(const Bytes&)> fetch_;
  std::function<bool(std::uint16_t)> may_raise_;
  bool is_preparing_ = false;
  std::map<std::uint64_t, Collect> collectors_;
  std::uint32_t delete_bytes_max_ = 0;
  // Ordered by index, and then by term. One index can have proposals from several terms, if this
  // member lost leadership, regained it, and proposed at that index again.
  std::deque<Pending> pending_;
  std::deque<Queued> queued_;  // not yet proposed
  std::multimap<Revision, Waiting> readers_;
  std::multimap<Index, Waiting> index_readers_;
  bool shut_down_ = false;
  DeadlineSweeper sweeper_;
  std::optional<rpc::Task<void>> committing_queued_;
};

}  // namespace coord::service
