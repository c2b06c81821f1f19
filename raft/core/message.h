// Messages between members. Their structure is validated once, when raft/transport decodes them.
// The core may rely on the structure, but must check the contents.
#pragma once

#include <cstdint>
#include <variant>
#include <vector>

#include "raft/core/types.h"

namespace coord::raft {

// Numbers a leader's heartbeat rounds. Strictly increasing within a leadership, so that an
// acknowledgement can never be taken for that of a later round (Raft §6.4).
using Round = Strong<struct RoundTag>;
// Identifies a read that waits for its index. Chosen by the requester, unique in its lifetime.
using ReadId = Strong<struct ReadIdTag>;

// RequestVote (Raft §3.4). In a PreVote (Raft §9.6) the message carries the prospective term, and
// changes nothing at the receiver.
struct VoteRequest {
  bool pre_vote = false;
  // The campaign was triggered by TimeoutNow, and overrides leader stickiness (Raft §4.2.3).
  bool transfer = false;
  LogId last{};  // the candidate's last entry
};
struct VoteReply {
  bool pre_vote = false;
  bool granted = false;
  // The newest entry that the voter knows to be committed, and its last index. Set on a granted
  // vote, and on a refusal if the candidate's log is a proper prefix of the committed log.
  // Otherwise both are zero.
  LogId committed{};
  Index last{};
};

// AppendEntries (Raft §3.5). Entries follow `previous` without a gap.
struct AppendRequest {
  LogId previous{};
  Index commit{};
  Round round{};
  std::vector<Entry> entries{};
};
struct AppendReply {
  bool accepted = false;
  // Accepted: previous + entries of that request, which are now durable on the follower.
  Index match{};
  // Rejected: the `previous` that did not match, and where the leader should try next: the
  // follower's last entry at or below `previous` whose term is not above that of `previous` (fast
  // backtracking, Raft §3.5).
  Index rejected{};
  LogId hint{};
  Round round{};
};

// An AppendEntries without entries or log check. Announces the leader, confirms leadership for
// reads, and carries the commit index, capped at the receiver's match index.
struct Heartbeat {
  Index commit{};
  Round round{};  // zero: only a commit index update, which needs no reply
  // Every member's log reaches at least this index. No member will need earlier entries again, so
  // logs may be cut up to here without forcing a snapshot on a member that is slightly behind.
  Index held_by_all{};
};
struct HeartbeatReply {
  Round round{};  // zero: acknowledges no round, only updates `lags`
  // The follower is far behind in applying: send no entries until it clears this flag.
  bool lags = false;
};

// Leadership transfer (Raft §3.10): campaign at once.
struct TimeoutNow {};

// A chunk of the leader's snapshot (InstallSnapshot, Raft §5.1). All chunks of one snapshot have
// the same `last`, size and id. The data is opaque to the core.
struct SnapshotChunk {
  LogId last{};  // the last entry that the snapshot contains
  std::uint64_t size = 0;
  std::uint64_t id = 0;  // distinguishes different snapshots with the same `last`
  std::uint64_t offset = 0;
  // Increases with each chunk that the leader sends to this member, including resends.
  std::uint64_t number = 0;
  Bytes data{};
};
// The first `received` bytes of the snapshot are stored; the leader should continue from there. A
// follower that does not need the snapshot sends an AppendReply instead.
// For a follower without disk space, a zero `number` refuses the snapshot, and a zero `last`
// requests one.
struct SnapshotReply {
  LogId last{};
  std::uint64_t id = 0;
  std::uint64_t received = 0;
  std::uint64_t number = 0;  // of the chunk that this answers
};

// A ReadIndex request forwarded to the leader by another member (Raft §6.4).
struct ReadIndexRequest {
  ReadId id{};
};
struct ReadIndexReply {
  ReadId id{};
  // False: the sender cannot serve it as leader; retry elsewhere.
  bool granted = false;
  Index index{};
};

using MessageBody =
    std::variant<VoteRequest, VoteReply, AppendRequest, AppendReply, Heartbeat, HeartbeatReply,
                 TimeoutNow, ReadIndexRequest, ReadIndexReply, SnapshotChunk, SnapshotReply>;

struct Message {
  ClusterId cluster;
  MemberId from;
  MemberId to;
  // The sender's term. In a PreVote request or grant: the prospective term.
  Term term;
  MessageBody body;
};

}  // namespace coord::raft
