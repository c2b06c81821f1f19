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

// What paces an Applier, and what follows it.
//
//   while              who pauses                         for what
//   busy()             every member applies nothing       the store's reserve, the directory's mark
//   throttled()        a leader commits nothing, and      a checkpoint
//                      the others apply nothing
//   prepare() is 0     the next entry is not applied      the same mark, a follower's page cache
//   fetch() is false   commit() queues this command and   the leader's page cache
//                      later ones; append() overtakes
class ApplierHost {
 public:
  // These three implement raft::StateMachine's.
  virtual bool busy() const { return false; }
  virtual bool throttled() const { return false; }
  virtual std::size_t prepare(std::span<const raft::Entry> entries) { return entries.size(); }
  // Whether the command may be proposed. If not, it is asked again once in each turn.
  virtual bool fetch(const Bytes& /*command*/) { return true; }
  // Called with each command before it is proposed, and also when it is queued.
  virtual void on_proposal(const Bytes& /*command*/) {}
  // Called after every batch of entries, when the state may be read again.
  virtual void after_apply() {}

 protected:
  ~ApplierHost() = default;
};

class Applier final : public raft::StateMachine, public LeaderLog {
 public:
  // Limit on entries proposed here and not yet applied. The core limits their bytes. Renewals are
  // exempt from the first limit and have a reserve beyond the second, so that a flood of writes
  // ends no lease; the lease keeper proposes few entries.
  static constexpr std::size_t kPendingMax = 16 * 1024;

  Applier(State& state, Clock clock, ApplierHost& host);
  Applier(const Applier&) = delete;
  Applier& operator=(const Applier&) = delete;

  // Sets the node to propose to. Call once, before the first proposal.
  void attach(raft::Node& node) { node_ = &node; }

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
  bool busy() const override { return host_.busy(); }
  bool throttled() const override { return host_.throttled(); }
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
  void apply_one(const raft::Entry& entry);
  void apply_foreign(const raft::Entry& entry);
  void apply_to_state(const raft::Entry& entry, CommandResults* results);
  void wake_readers();
  bool sweep();

  State& state_;
  ApplierHost& host_;
  DigestHistory digests_;
  Clock clock_;
  ClusterClock cluster_clock_;
  Term clock_term_;  // in which it was restarted
  raft::Node* node_ = nullptr;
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
