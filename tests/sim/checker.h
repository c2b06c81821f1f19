// Cross-member invariants, checked on every event: the safety properties of the dissertation's
// figure 3.2, and the guarantees for durability, the state machine and reads. The checker tracks
// each member's log and how much of it is durable, and throws a Violation at the first failure. The
// cost of a check does not grow with the length of the run.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "raft/core/core.h"
#include "tests/sim/confirmations.h"
#include "tests/sim/stage.h"
#include "tests/sim/state.h"

namespace coord::sim {

class Checker {
 public:
  explicit Checker(const Swarm& swarm);

  // --- Members ---
  // A member starts or restarts with the contents of its disk. `installed`: the last index of the
  // snapshot that it installed most recently, or zero.
  void started(MemberId id, const raft::Restored& restored, Index installed);
  // The member has durably replaced its state with a snapshot.
  void installed(MemberId id, const State& state);
  // The batch is part of the member's log from now on, durable or not (Log Matching).
  void logged(MemberId id, const raft::Durable& batch);
  // The newest configuration in the member's log (nullopt if it never started), and its index.
  std::optional<raft::Configuration> newest_configuration_of(MemberId id) const {
    const auto& configurations = members_[id.value()].configurations;
    if (configurations.empty()) return std::nullopt;
    return configurations.back().second;
  }
  Index newest_configuration(MemberId id) const {
    return members_[id.value()].configurations.back().first;
  }
  // The oldest pending batches are being written; written() marks them durable.
  void writing(MemberId id, std::span<const raft::Durable> group);
  void written(MemberId id);
  bool is_being_written(MemberId id, Index index) const;
  bool writes(MemberId id) const { return members_[id.value()].writing > 0; }

  // Call after each event, with the status after and before it.
  void after_event(const raft::Core& core, const raft::CoreStatus& now,
                   const raft::CoreStatus& before, Instant at);
  // Call after an output was carried out, when the core's whole log has been submitted.
  // `configuration`: the one that the member uses.
  void knows_committed(MemberId id, Term term, Index commit,
                       const raft::Configuration& configuration);
  // The member leads that term (Election Safety, Leader Completeness), with the votes of
  // majorities.
  void leads(MemberId id, Term term, Instant clock);
  // The member applied an entry, which resulted in `state` (State Machine Safety).
  void applied(MemberId id, const raft::Entry& entry, const State& state);
  // The member received a vote request and did not ignore it.
  void heard_campaign(MemberId id, MemberId candidate, Term term) {
    campaigns_[{candidate, term}].heard_by.insert(id);
  }
  // A leader of that term made the member truncate its log from `entry` on.
  void truncated(MemberId id, raft::LogId entry, Term leader) const;
  // The member accepted a message that the leader sent at `sent`. `clock` is the member's own.
  void followed(MemberId id, MemberId leader, Term term, Instant sent, Instant clock) {
    confirmations_.heard(id, leader, term, sent, clock);
  }
  // Whether the member may ignore candidates: it has followed a leader recently.
  bool may_ignore_candidates(MemberId id, Instant clock) const {
    return confirmations_.silence(id, clock) < election_timeout_min_;
  }
  // The member, as leader of that term, received a follower's reply.
  void answered(MemberId id, MemberId follower, Term term, Instant clock) {
    confirmations_.answered(id, follower, term, clock);
  }
  // The member has run all timers that were due by its clock (CheckQuorum, Raft §6.2).
  void after_turn(const raft::CoreStatus& now, Instant clock);
  // The leader, whose status before the call is given, accepted a membership change.
  void change_accepted(const raft::CoreStatus& leader, const raft::Configuration& target,
                       Instant clock) const;
  // The member sends a message. Checks that what it acknowledges is durable, and that a refused
  // vote has a reason.
  void check_outgoing(const raft::Message& message, const raft::Core& core);

  // --- Clients ---
  // The newest index that anyone knows to be committed.
  Index committed() const { return base_.index + committed_.size(); }
  void acknowledged(raft::LogId id) const;
  // A linearizable read: requested from a member, and answered with the state as of some index.
  struct Read {
    MemberId member;
    Term leads;  // the term in which the member leads; zero if it does not
    Instant asked;
    Index committed;
  };
  Read read_asked(const raft::CoreStatus& member, Instant at) const;
  void read_answered(const Read& read, const raft::CoreStatus& member, Index answer, Instant at);
  // The object changes by revision, from 1, up to the newest entry that any member has applied.
  const std::vector<Change>& changes() const { return changes_; }

  // The newest configuration that any member has applied.
  const raft::Configuration& configuration() const { return reference_.configuration(); }
  // True if no membership change is in progress: none is logged but unapplied, and none is joint.
  bool is_settled() const;

  // --- At the end ---
  // Checks that these members have equal logs and equal states.
  void logs_are_equal(std::span<const MemberId> ids) const;

 private:
  // The hash of a log up to some entry: equal hashes at an index mean equal logs up to there.
  struct Position {
    Term term;
    std::uint64_t hash = 0;
    friend bool operator==(const Position&, const Position&) = default;
  };
  struct Batch {
    std::optional<raft::HardState> hard_state;
    std::optional<raft::LogId> reset_to;
    std::optional<Index> truncate_from;
    std::vector<Position> append;
  };
  struct Member {
    std::vector<Position> log;  // starts after the base
    // The log on its disk.
    std::vector<Position> durable;
    Index in_state{};  // its state covers this index, whatever the log on disk contains
    // The configuration in force at the start of its log, followed by those in its log.
    std::vector<std::pair<Index, raft::Configuration>> configurations;
    raft::HardState hard_state;
    std::deque<Batch> pending;  // submitted and not durable, oldest first
    std::size_t writing = 0;    // how many of the pending batches are being written
    Index commit{};             // checked up to here
    std::uint64_t digest = 0;   // of its state
    // By its own clock: when it last became leader, and the recent history of its last index.
    Instant leads_since{};
    std::deque<std::pair<Instant, Index>> ends;
  };

  std::uint64_t count_to(Index index) const { return index - base_.index; }
  Position at(const std::vector<Position>& log, Index index) const;
  Index last(const std::vector<Position>& log) const { return base_.index + log.size(); }
  Position following(Position before, const raft::Entry& entry) const;
  void check_log_matching(MemberId id, const Position& before, const Position& position,
                          Index index);
  // A lower bound for the term of the leader that truncates the member's log with this batch.
  static Term truncated_in(const Member& member, const raft::Durable& batch);
  void make_durable(Member& member, const Batch& batch) const;
  bool is_valid_recovery(const Member& member, const raft::HardState& hard_state,
                         const std::vector<Position>& log) const;
  Index durable_end(const Member& member) const {
    return std::max(last(member.durable), member.in_state);
  }
  std::vector<Position> committed_up_to(Index index) const;
  bool holds(MemberId id, Index index, const Position& position) const;
  bool durable_on_majority(const raft::Configuration& configuration, Index index,
                           const Position& position) const;
  void learn_commit(MemberId id, Term term, Index commit, const raft::Configuration& configuration);
  void check_matches(const raft::CoreStatus& leader) const;
  void check_search(const raft::Message& message, const raft::AppendReply& reply);
  void check_vote(MemberId from, Term term, MemberId vote);
  void check_transfer_target(MemberId successor, const raft::CoreStatus& leader) const;
  void check_refusal(const raft::Message& reply, const raft::CoreStatus& voter) const;
  bool was_elected(MemberId id, Term term) const;

  const raft::LogId base_;
  const Duration election_timeout_min_;
  const Duration heartbeat_interval_;
  std::array<Member, kMembersMax> members_;  // by id
  std::map<Term, MemberId> leaders_;
  std::map<std::pair<MemberId, Term>, MemberId> votes_;
  struct Campaign {
    raft::LogId last;  // the candidate's
    std::set<MemberId> heard_by;
  };
  std::map<std::pair<MemberId, Term>, Campaign> campaigns_;
  // Consecutive rejections of a leader's appends, each at a lower index than the one before.
  struct Search {
    Term term;
    Index refused{};
    int refusals = 0;
  };
  std::array<std::array<Search, kMembersMax>, kMembersMax> searches_{};  // [leader][follower]
  Confirmations confirmations_;
  std::vector<Position> committed_;  // starts after the base
  std::vector<Term> known_since_;    // the term in which each became known as committed
  // The positions that any member has ever had: the first at each index, and the others.
  std::vector<Position> first_ever_;
  std::multimap<Index, Position> more_ever_;

  Index configuration_index_{};  // of the newest that the reference has applied
  State reference_;
  std::vector<std::uint64_t> digests_;  // of the reference, after each entry
  std::set<std::pair<std::uint32_t, std::uint32_t>> executed_;  // (session, sequence)
  std::vector<Change> changes_;
};

}  // namespace coord::sim
