// The outputs of a core. Ordering requirements are types: messages that may be sent at once and
// messages that must wait for the disk are different fields, so the driver cannot mix them up.
#pragma once

#include <optional>
#include <variant>
#include <vector>

#include "raft/core/event.h"
#include "raft/core/message.h"
#include "raft/core/types.h"

namespace coord::raft {

// One batch for the disk, to be written in this order: hard state, reset, truncate, append. Then no
// crash can leave an entry whose term is above the stored term.
struct Durable {
  Ticket ticket;
  // Remove all entries and restart the log after this one, which a snapshot contains. The snapshot
  // is durable first; after a crash between the two, restore() does the reset.
  std::optional<LogId> reset_to = {};
  // Remove all entries from this index on (a conflict, Raft §3.5), durably, before appending.
  std::optional<Index> truncate_from;
  std::vector<Entry> append;
  std::optional<HardState> hard_state;
};

// May be sent only after Persisted has been reported for `ticket` or a later one.
struct HeldMessage {
  Ticket ticket;
  Message message;
};

// Why a proposal or a read was refused; in every case nothing was appended.
enum class Refusal : std::uint8_t {
  kNotLeader,
  kOverloaded,    // too many uncommitted or unapplied bytes, or waiting reads
  kTransferring,  // a leadership transfer is in progress
  kNoLeader,      // a read on a member that knows of no leader
  kLostLeader,    // a read that was waiting when its leadership ended
  // For configuration changes and leadership transfers.
  kNotReady,          // no entry of the leader's term is committed yet
  kChangeInFlight,    // the previous change is not finished
  kBadConfiguration,  // the target is invalid, joint or unchanged
  kNotCaughtUp,       // a new voter is not a learner that has caught up
  kWouldLoseQuorum,   // no recent contact with a majority of the new voters
  kBadTarget,         // not a voter, no recent contact, or the leader itself
};

struct ProposalAnswer {
  ProposalId id;
  // The entry's position, or the reason for refusal. An accepted proposal is not yet committed: if
  // another entry is ever committed at its index, the proposal has definitely failed.
  std::variant<LogId, Refusal> answer;
};

struct ReadAnswer {
  ReadId id;
  // The read may be served once the state machine has applied through that index.
  std::variant<Index, Refusal> answer;
};

// Entries that a peer needs and the core no longer has in memory: read them from the durable log
// and report Loaded. At most one per peer is outstanding.
struct Load {
  MemberId peer;
  Index from;
  Index through;
  std::size_t bytes_max;
};

// Starts or stops a snapshot transfer to a peer. It stops when the peer has the snapshot or leaves,
// or when leadership ends. The driver reads the newest snapshot off the event loop and steps it in
// chunks (SnapshotRead) as fast as the peer stores them (`Output::stored`), resending lost ones.
// If the log is meanwhile cut beyond that snapshot, the core outputs a stop and then a new start.
struct SnapshotTransfer {
  MemberId peer;
  bool wanted = false;
  Index at_least{};  // the snapshot must reach this index for the log to continue from it
};
// How much of the snapshot a peer has stored (from its SnapshotReply).
struct StoredByPeer {
  MemberId peer;
  LogId last;
  std::uint64_t id = 0;
  std::uint64_t received = 0;
  std::uint64_t number = 0;
};
// A received snapshot chunk: store it and report SnapshotStored; after the last, SnapshotReceived.
struct ArrivedChunk {
  MemberId from;
  SnapshotChunk chunk;
};
// Durably replace the state machine's state with the received snapshot, then report
// SnapshotInstalled. No committed entries are output until then.
struct Install {
  LogId last;
};

// Facts, for the driver to log and count and for tests to assert on.
struct BecameFollower {
  Term term;
  MemberId leader;
};
struct BecamePreCandidate {
  Term term;
};
struct BecameCandidate {
  Term term;
};
struct BecameLeader {
  Term term;
};
// The leader has an entry of its own term committed: reads and expiry may begin (Raft §6.4).
struct LeadershipConfirmed {
  Term term;
};
struct SteppedDown {
  Term term;
  bool quorum_lost;
};
struct LeaderLearned {
  Term term;
  MemberId leader;
};
struct Truncated {
  Index from;
};
struct MessageRefused {
  MemberId from;
  enum class Reason : std::uint8_t {
    kWrongCluster,
    kWrongMember,
    kUnknownSender,
    kMalformed
  } reason;
};
// A peer needs entries that were cut from the log: it needs a snapshot.
struct PeerNeedsSnapshot {
  MemberId peer;
};
// A new configuration is in effect: appended, received from a leader, or restored by a truncation.
struct ConfigurationChanged {
  Index index;
  Configuration configuration;
};
// The committed configuration no longer contains this member.
struct Removed {
  Index index;
};
struct TransferStarted {
  MemberId target;
};
// The target did not take over in time; this member remains leader.
struct TransferFailed {
  MemberId target;
};
// The log continues from an installed snapshot; `kept` if later entries were kept (Raft §5.1).
struct SnapshotRestored {
  LogId last;
  bool kept;
};
// This member's disk was restored from an older copy: it acknowledged entries up to `acknowledged`,
// but its log ends at `last`. The member stops participating.
struct EntriesForgotten {
  Index acknowledged;
  LogId last;
};
// The leader has `theirs` where this member, committed through `committed`, has a different entry:
// other members' disks were restored from older copies. This member stops participating.
struct StateContradicted {
  LogId theirs;
  LogId committed;
};
using Fact =
    std::variant<BecameFollower, BecamePreCandidate, BecameCandidate, BecameLeader,
                 LeadershipConfirmed, SteppedDown, LeaderLearned, Truncated, MessageRefused,
                 PeerNeedsSnapshot, ConfigurationChanged, Removed, TransferStarted, TransferFailed,
                 SnapshotRestored, EntriesForgotten, StateContradicted>;

struct Output {
  std::vector<Message> send;
  std::optional<Durable> durable;
  std::vector<HeldMessage> held;
  // Entries to apply: newly committed and durable on this member, in order, each exactly once.
  std::vector<Entry> committed;
  std::vector<ProposalAnswer> proposals;
  std::vector<ReadAnswer> reads;
  std::vector<Load> loads;
  std::vector<SnapshotTransfer> snapshot_transfers;
  std::vector<StoredByPeer> stored;
  std::vector<ArrivedChunk> chunks;
  std::optional<Install> install;
  std::vector<Fact> facts;

  bool empty() const {
    return send.empty() && !durable && held.empty() && committed.empty() && proposals.empty() &&
           reads.empty() && loads.empty() && snapshot_transfers.empty() && stored.empty() &&
           chunks.empty() && !install && facts.empty();
  }
};

}  // namespace coord::raft
