// The implementation of Core. It is one class because every decision uses the same few variables.
// Its functions are split into one file per concern, as marked below.
//
// A step handles the event, then the timers that are due. Work that several events can share
// (appends to peers, read rounds, disk batches) is created when the output is taken.
#pragma once

#include <optional>
#include <set>
#include <variant>

#include "raft/base/prng.h"
#include "raft/core/configuration_history.h"
#include "raft/core/core.h"
#include "raft/core/durability.h"
#include "raft/core/inspect/fingerprint.h"
#include "raft/core/memory_log.h"
#include "raft/core/quorum.h"
#include "raft/core/roles.h"

namespace coord::raft {

// No real cluster gets near these. Larger values can only come from a broken or hostile sender, and
// could make our arithmetic overflow.
inline constexpr std::uint64_t kBeyondAllTerms = std::uint64_t{1} << 62;
inline constexpr std::uint64_t kBeyondAllIndexes = std::uint64_t{1} << 62;

class Core::Impl {
 public:
  Impl(CoreOptions options, Restored restored, Instant now);

  void step(Instant now, Event event);
  // Steps an event that is answered in the same step, and takes its answer out of the output.
  template <class Question>
  std::variant<LogId, Refusal> ask(Instant now, Question event);
  Output take_output();
  Instant deadline() const;

  CoreStatus status() const;
  RoleName role() const;
  MemberId leader() const;
  bool confirmed() const;
  Term term() const { return hard_state_.term; }
  Index commit() const { return commit_; }
  std::size_t unapplied_bytes() const { return log_.bytes(applied_, commit_); }
  // Counts committed entries only. Committing the others may require exactly the entries that a
  // pause would hold back (Raft §3.6.2).
  bool lags() const {
    return applied_ < commit_ && unapplied_bytes() >= options_.unapplied_bytes_max;
  }
  std::optional<LogId> at(Index index) const;
  std::vector<Entry> entries(Index from, Index through, std::size_t bytes_max) const;
  std::uint64_t fingerprint() const;

 private:
  // --- core.cc: events ---
  void on(Tick event);
  void on(Receive event);
  void on(Propose event);
  void on(ChangeConfiguration event);
  void on(const TransferLeadership& event);
  void on(const Read& event);
  void on(const Persisted& event);
  void on(const Applied& event);
  void on(const Throttled& event);
  void on(const PeerClosed& event);
  void on(const PeerUnreachable& event);
  void on(Loaded event);
  void on(const LogCut& event);
  void on(SnapshotRead event);
  void on(const SnapshotFailed& event);
  void on(const SnapshotStored& event);
  void on(SnapshotReceived event);
  void on(const SnapshotInstalled& event);
  void run_timers();
  void hand_out_committed();
  void advance_commit(Index index);

  // --- receive.cc: message validation and dispatch ---
  using Reason = MessageRefused::Reason;
  std::optional<Reason> reason_to_refuse(const Message& message) const;
  void refuse(const Message& message, Reason reason);
  // Reconciles our term with the message's (Raft §3.3). False: the message needs no more handling.
  bool settle_term(const Message& message);
  void reply_to_stale_term(const Message& message);
  void send(MemberId to, Term term, MessageBody body);
  void reply(const Message& message, MessageBody body);
  // Sends once the current log and hard state are durable.
  void send_when_durable(MemberId to, MessageBody body);

  // --- election.cc ---
  void on(const Message& message, const VoteRequest& request);
  void on(const Message& message, const VoteReply& reply);
  void on(const Message& message, const TimeoutNow& request);
  void answer_pre_vote(const Message& message, const VoteRequest& request);
  // Why a leader steps down, if the member is one.
  enum class Loss { kQuorum, kOther };
  void become_follower(Term term, MemberId leader, Loss loss = Loss::kOther);
  void start_pre_vote(int quick_retries);
  void campaign(bool transfer, int quick_retries);
  void become_leader();
  void check_pre_vote();
  void check_election();
  template <class Campaigner>
  void retry_soon_if_refused(Campaigner& campaigner);
  VoteReply grant(bool pre_vote) const;
  VoteReply refusal(bool pre_vote, LogId last) const;
  template <class Campaigner>
  void count_vote(Campaigner& campaigner, MemberId voter, const VoteReply& reply);
  template <class Campaigner>
  bool has_won(const Campaigner& campaigner) const;
  void election_timeout();
  void allow_for_slow_disks();
  void restart_election_timer();
  bool sticks_to_leader() const;
  bool is_up_to_date(LogId last) const { return last >= log_.last(); }
  void set_hard_state(Term term, MemberId vote);
  void ask_for_votes(const VoteRequest& request, Term term, bool when_durable);
  Instant draw_election_deadline();
  Instant draw_closed_deadline();

  // --- follower.cc: messages from the leader ---
  void on(const Message& message, AppendRequest& request);
  void on(const Message& message, const Heartbeat& request);
  // Accepts the sender as leader of this term. False: the term already has another leader.
  bool follow(const Message& message);
  bool is_well_formed(const Message& message, const AppendRequest& request) const;
  void store_entries(AppendRequest& request, Index first_new);
  void reject_append(const Message& message, const AppendRequest& request);
  // Notifies the leader at once if lags() has changed. Every heartbeat reply carries it too.
  void send_lag_update(Follower& follower);

  // --- leader.cc: replication ---
  void on(const Message& message, const AppendReply& reply);
  void on(const Message& message, const HeartbeatReply& reply);
  void append_as_leader(EntryType type, Bytes payload);
  void feed_peers(Leader& leader);
  void feed(Leader& leader, MemberId id, Progress& peer);
  bool send_next(Leader& leader, MemberId id, Progress& peer);
  void send_append(Leader& leader, MemberId id, Progress& peer, LogId previous,
                   std::vector<Entry> entries);
  void send_heartbeat(Leader& leader, MemberId id, Progress& peer, Round round);
  void probe_stalled_window(Leader& leader, MemberId id, Progress& peer);
  void load_for(MemberId id, Progress& peer);
  void go_back(Progress& peer, const AppendReply& reply);
  void count_replicas(Leader& leader);
  void leader_tick(Leader& leader);
  bool quorum_is_heard(const Leader& leader) const;
  Index match_of(const Leader& leader, MemberId id) const;
  Progress* peer_of_leader(MemberId id);

  std::size_t uncommitted_bytes() const { return log_.bytes(commit_, log_.last_index()); }

  // --- membership.cc: configuration changes (Raft §4) ---
  const Configuration& configuration() const { return configurations_.latest(); }
  std::optional<Refusal> check_change(const Configuration& target) const;
  std::optional<Refusal> check_target_quorum(const Leader& leader,
                                             const Configuration& target) const;
  void append_configuration(Configuration configuration);
  // Called when a different configuration takes effect.
  void configuration_changed();
  void add_peers(Leader& leader);
  // Called when the commit index passes a configuration entry.
  void committed_configuration(Index before);
  bool may_campaign() const;
  void finish_change(Leader& leader);
  void drop_departed_peers(Leader& leader);
  void step_down_as_non_voter(Leader& leader);

  // --- transfer.cc: leadership transfer (Raft §3.10) ---
  bool may_lead(const Leader& leader, MemberId id) const;
  MemberId best_transfer_target(const Leader& leader) const;
  void send_timeout_now(Leader& leader);
  void abort_transfer(Leader& leader);

  // --- snapshot.cc (Raft §5.1) ---
  void on(const Message& message, SnapshotChunk& chunk);
  void on(const Message& message, const SnapshotReply& reply);
  void begin_snapshot(MemberId id, Progress& peer);
  void acknowledge_snapshot(MemberId leader, LogId last);

  // --- old_copies.cc: disks restored from older copies ---
  // The term for the next campaign. The first campaign after a start may skip terms.
  Term next_term();
  template <class FactType>
  void stop_participating(FactType fact);
  // True: this member has lost entries that it acknowledged, and has stopped participating.
  bool has_forgotten(Index acknowledged);
  // True: `theirs` conflicts with a committed entry, and this member has stopped participating.
  bool is_contradicted(LogId theirs);
  bool is_contradicted(const AppendRequest& request);
  void report_lost_entries(const Leader& leader, MemberId id, Index end_of_log);
  bool has_lost_entries(MemberId id, Index end_of_log) const;
  bool all_voters_granted(const std::map<MemberId, bool>& votes,
                          const std::set<MemberId>& forgetful) const;

  // --- read_index.cc ---
  void on(const Message& message, const ReadIndexRequest& request);
  void on(const Message& message, const ReadIndexReply& reply);
  void start_read_round(Leader& leader);
  Round quorum_round(const Leader& leader) const;
  void answer(const LeaderReads::Ready& reads);
  void count_acknowledgements(Leader& leader);
  void answer_reads(Leader& leader, Round round);
  void refuse_reads(Leader& leader);
  void ask_leader_for_reads();
  void expire_asked_reads();
  void take_over_asked_reads(Leader& leader);

  template <class FactType>
  void report(FactType fact) {
    out_.facts.push_back(std::move(fact));
  }

  const CoreOptions options_;
  Prng prng_;
  Instant now_;
  Instant received_until_ = Instant::max();  // of the last Tick

  HardState hard_state_;  // current value; durability_ tracks what is on disk
  ConfigurationHistory configurations_;
  bool was_member_;       // a committed configuration has contained this member
  bool removed_ = false;  // and a later one does not
  bool unfit_ = false;    // stopped participating (old_copies.cc)
  bool has_campaigned_ = false;
  Duration election_slack_{0};  // added to each election timeout, until a leader is known
  MemoryLog log_;
  Durability durability_;
  Index commit_;      // known to be committed; never decreases
  Index handed_out_;  // entries up to here were given to the state machine
  Index applied_;     // entries up to here are applied
  Index log_first_;   // the oldest entry that the durable log still holds
  Index held_by_all_{};
  bool throttled_ = false;  // as of the last Throttled
  // The snapshot being installed. No committed entries are output until that is done.
  std::optional<SnapshotReceived> installing_;

  Role role_;
  AskedReads asked_reads_;
  std::set<MemberId> loading_;  // peers for which a Load is outstanding, across leaderships

  Output out_;
};

}  // namespace coord::raft
