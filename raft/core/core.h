// Raft as a pure state machine: step() takes an event, take_output() returns the work to do. It has
// no clock, randomness, thread, logger or I/O. Time and the random seed are inputs, and equal
// inputs give identical outputs.
//
// Owned by the driver (raft/node, or a simulation); single-threaded. Several events may be stepped
// before the output is taken. Their effects are then merged into one Output.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/limits.h"
#include "raft/core/event.h"
#include "raft/core/output.h"
#include "raft/core/types.h"

namespace coord::raft {

struct CoreOptions {
  ClusterId cluster;
  MemberId self;
  Duration heartbeat_interval = milliseconds(50);
  // Each election timeout is randomized in [election_timeout_min, election_timeout_max) (Raft
  // §3.4). CheckQuorum and leader stickiness use the minimum (Raft §4.2.3, §6.2).
  Duration election_timeout_min = milliseconds(500);
  Duration election_timeout_max = milliseconds(1000);
  // How much longer a member without a leader may wait for votes that slow disks delay. Zero: the
  // timeouts never grow.
  Duration election_slack_max{0};
  // Range of the random delay between PeerClosed for the leader and the start of a PreVote.
  Duration closed_delay_min = milliseconds(1);
  Duration closed_delay_max = milliseconds(30);
  std::size_t append_bytes_max = limits::kAppendBytesMax;
  std::size_t inflight_appends_max = limits::kInflightAppendsMax;
  std::size_t inflight_bytes_max = limits::kInflightBytesMax;
  // A leader refuses commands once its uncommitted and unapplied entries exceed this. An eighth
  // more is the reserve (Urgency).
  std::size_t uncommitted_bytes_max = limits::kUncommittedBytesMax;
  // The leader pauses replication to a follower with this much committed but unapplied, because
  // entries stay in memory until they are applied. What the follower has stored still counts.
  std::size_t unapplied_bytes_max = limits::kUnappliedBytesMax;
  // About this much of the committed, applied and durable entries stays in memory for followers
  // that are slightly behind. Older entries are loaded from disk.
  std::size_t cached_log_bytes_max = limits::kInflightBytesMax;
  // The first campaign after a start raises the term by a random number from 1 to this, so that
  // entries written after a disk was restored from an older copy have terms of their own
  // (old_copies.cc).
  std::uint64_t first_term_step_max = 1;
  // Seeds the election timeouts and this member's request ids. Must differ between members, and
  // should differ between restarts.
  std::uint64_t seed = 0;
};

// The state that a core starts from, as read from this member's disk.
struct Restored {
  HardState hard_state;
  // The last entry that the durable state machine contains; everything up to it is committed.
  LogId applied;
  // The configuration as of `applied`.
  Configuration configuration;
  // All entries of the durable log after `applied`, without a gap.
  std::vector<Entry> entries;
  // The first index of the durable log.
  Index first_index;
  // The first entry of each term in the durable log, where known.
  std::vector<LogId> terms = {};
};

// The leader's view of a peer.
struct PeerProgress {
  Index match;
  Index next;
  bool probing = false;
  bool recently_active = false;
  bool snapshot = false;   // is being sent a snapshot
  bool caught_up = false;  // a learner that may be promoted
};

// Status for operators, metrics and tests; valid until the next step.
struct CoreStatus {
  MemberId self;
  RoleName role;
  Term term;
  MemberId vote;
  MemberId leader;  // zero if unknown
  LogId last;       // the last entry, durable or not
  Index durable;    // the last entry that is durable here
  Index commit;     // known to be committed; may be ahead of `durable`
  Index applied;
  Index held_by_all;                  // every member's log reaches here, as last sent by the leader
  bool confirmed;                     // this is a leader with a committed entry of its term
  Configuration configuration;        // the newest in the log, which is in effect
  Index configuration_index;          // its log index
  MemberId transferring_to;           // leader only: the transfer target, or zero
  std::size_t uncommitted_bytes = 0;  // leader only: log size beyond the commit index
  std::map<MemberId, PeerProgress> peers;     // leader only
  std::optional<Instant> writing_since = {};  // when the oldest incomplete batch was submitted
  Duration last_write{0};                     // its duration, without the wait for earlier writes
};

// Returns the violated invariants, one sentence each. `before` is an earlier status of the same
// core. Run after every step in tests and simulations (invariants.cc).
std::vector<std::string> check_invariants(const CoreStatus& now, const CoreStatus& before);

class Core {
 public:
  Core(CoreOptions options, Restored restored, Instant now);
  ~Core();
  Core(Core&&) noexcept;
  Core& operator=(Core&&) noexcept;

  // Handles the event, then runs the timers that are due. So any event, even a refused request, may
  // produce output. `now` must never decrease.
  void step(Instant now, Event event);
  // Like stepping a Propose, but returns the answer directly and leaves the output pending, so that
  // many proposals share one output.
  std::variant<LogId, Refusal> propose(Instant now, Bytes command,
                                       Urgency urgency = Urgency::kOrdinary);
  // Likewise for ChangeConfiguration and TransferLeadership.
  std::variant<LogId, Refusal> change_configuration(Instant now, Configuration target);
  std::variant<LogId, Refusal> transfer_leadership(Instant now, MemberId target);
  std::variant<LogId, Refusal> give_way(Instant now, MemberId target);

  // Returns the work accumulated since the last call.
  Output take_output();

  // Step a Tick at or after this time, unless another event comes first.
  Instant deadline() const;

  CoreStatus status() const;

  // Cheap parts of status(), for the hot path.
  RoleName role() const;
  Term term() const;
  MemberId leader() const;
  bool confirmed() const;
  Index commit() const;
  // Size of the committed entries that are not yet applied.
  std::size_t unapplied_bytes() const;
  // True if unapplied_bytes() has reached its limit. The next output then asks the leader to pause.
  bool lags() const;
  // The id of the entry at `index`, if it is in memory or is the last one evicted.
  std::optional<LogId> at(Index index) const;
  // The entries from `from` to at most `through`, up to `bytes_max` but at least one. Empty if one
  // of the two is not in memory.
  std::vector<Entry> entries(Index from, Index through, std::size_t bytes_max) const;

  // For state space searches: a copy of this core, and a hash of its state (fingerprint.h). The
  // output must be taken before fingerprint().
  Core clone() const;
  std::uint64_t fingerprint() const;

 private:
  class Impl;
  explicit Core(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::raft
