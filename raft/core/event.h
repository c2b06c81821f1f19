// The inputs of a core. A recorded list of (time, event) replays any run exactly.
#pragma once

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "raft/core/configuration.h"
#include "raft/core/message.h"

namespace coord::raft {

// Identifies a batch of disk writes. Strictly increasing within the lifetime of a core.
using Ticket = Strong<struct TicketTag>;
// Chosen by the driver to recognize its proposal in the output.
using ProposalId = Strong<struct ProposalIdTag>;

// Time has passed (`now` is an argument of step()). To be stepped at or after Core::deadline().
struct Tick {
  // The messages that arrived after this time may still wait in the driver's sockets. Until the
  // next Tick, no later time counts as a peer's silence.
  Instant received_until = Instant::max();
};

struct Receive {
  Message message;
};

// Whether a command may use the reserve beyond the limit on uncommitted entries. The reserve is for
// small commands that a backlog must not shut out.
enum class Urgency : std::uint8_t { kOrdinary, kUsesReserve };

// Appends a command. Answered in the same step, in Output::proposals.
struct Propose {
  ProposalId id;
  Bytes command;
  Urgency urgency = Urgency::kOrdinary;
};

// Changes the membership (Raft §4). `target` must not be joint: the leader inserts a joint
// configuration itself if the voters change. Answered in the same step; accepted means appended and
// in effect, but not yet committed.
struct ChangeConfiguration {
  ProposalId id;
  Configuration target;
};

// Transfers leadership to `target`, or to the most up-to-date voter if that is zero (Raft §3.10).
// Answered in the same step with the last entry that the target needs. The result is a new leader,
// or TransferFailed after an election timeout. Proposals are refused meanwhile.
struct TransferLeadership {
  ProposalId id;
  MemberId target;
  // For a leader that cannot serve: it steps down if the transfer fails, and need not be confirmed.
  bool gives_way = false;
};

// Requests a read index: the index that must be applied before a linearizable read is served (Raft
// §6.4). Answered or refused in a later Output::reads.
struct Read {
  ReadId id;
};

// The batch with this ticket and all earlier batches are durable. Completions arrive in ticket
// order.
struct Persisted {
  Ticket ticket;
};

// The state machine has applied through that index.
struct Applied {
  Index through;
};

// Whether the state machine asks for fewer entries. If so, a leader commits no further entry,
// because each read barrier would wait until that entry is applied.
struct Throttled {
  bool is = false;
};

// The peer closed its connection, as when its process exits. Only a hint: if the peer is the
// leader, a follower drops leader stickiness and starts a PreVote after a short random delay.
// Followers still in contact with the leader refuse, so one broken connection deposes nobody.
struct PeerClosed {
  MemberId peer;
};

// A message to the peer may have been lost (queue overflow, broken connection). The leader treats
// everything in flight as lost and probes again.
struct PeerUnreachable {
  MemberId peer;
};

// Answer to a Load: as many entries as fit, starting at the requested index. `previous` is the
// entry before them.
struct Loaded {
  MemberId peer;
  LogId previous;
  std::vector<Entry> entries;
};

// The durable log no longer holds entries up to and including `through`. A peer that needs one of
// them needs a snapshot.
struct LogCut {
  LogId through;
};

// Answers to a SnapshotTransfer: a chunk to send, or the snapshot is currently unavailable.
struct SnapshotRead {
  MemberId peer;
  SnapshotChunk chunk;
};
struct SnapshotFailed {
  MemberId peer;
  Duration pause = {};  // before the next snapshot, if above the election timeout
};

// Answer to Output::chunks: after chunk `number`, `received` bytes of the snapshot from `from` are
// stored.
struct SnapshotStored {
  MemberId from;
  LogId last;
  std::uint64_t id = 0;
  std::uint64_t received = 0;
  std::uint64_t number = 0;
};
// The snapshot is complete and verified. `configuration` is the one in effect at `last`.
struct SnapshotReceived {
  LogId last;
  Configuration configuration;
};
// Answer to Output::install: the snapshot has durably replaced the state machine's state.
struct SnapshotInstalled {
  LogId last;
};

using Event =
    std::variant<Tick, Receive, Propose, ChangeConfiguration, TransferLeadership, Read, Persisted,
                 Applied, Throttled, PeerClosed, PeerUnreachable, Loaded, LogCut, SnapshotRead,
                 SnapshotFailed, SnapshotStored, SnapshotReceived, SnapshotInstalled>;

}  // namespace coord::raft
