// Per-role state. A role change discards the previous role's data.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <variant>

#include "raft/core/progress.h"
#include "raft/core/read_queues.h"

namespace coord::raft {

// A campaign after the leader's connection closed retries quickly, because another member may
// notice the close slightly later and refuse until then. After this many quick retries the full
// election timeout applies again.
inline constexpr int kQuickRetries = 4;

// The leader keeps notifying a removed member for this many maximum election timeouts.
inline constexpr int kRemovalNoticeTimeouts = 2;

struct Follower {
  MemberId leader;  // of this term; zero if unknown
  // Time of the last message from the leader. For a minimum election timeout after it, this member
  // helps elect no other leader (Raft §4.2.3). Cleared when the leader's connection closes.
  std::optional<Instant> heard;
  // Messages to the leader may be lost; no reads are forwarded until its next message arrives.
  bool unreachable = false;
  Instant deadline;
  int quick_retries = 0;
  bool told_lag = false;  // the last value sent by send_lag_update()
};

// Checks whether an election could be won before disrupting the cluster (Raft §9.6).
struct PreCandidate {
  std::map<MemberId, bool> votes;  // true: granted
  std::set<MemberId> forgetful;    // granted by members that have lost entries (old_copies.cc)
  bool is_behind = false;          // lacks entries that a voter knows are committed: must not win
  Instant deadline;
  int quick_retries = 0;
};

struct Candidate {
  std::map<MemberId, bool> votes;
  std::set<MemberId> forgetful;
  bool is_behind = false;
  Instant deadline;
  int quick_retries = 0;
  // Once this is durable, the candidate's own vote counts and its vote requests are sent.
  Ticket own_vote;
};

// A leadership transfer in progress (Raft §3.10).
struct LeadershipTransfer {
  MemberId target;
  Instant deadline;  // when the transfer is aborted
  bool gives_way;    // see TransferLeadership
};

struct Leader {
  explicit Leader(std::size_t reads_waiting_max) : reads(reads_waiting_max) {}

  std::map<MemberId, Progress> peers;  // every member but this one
  Index first_of_term;                 // the no-op that began this leadership
  bool confirmed = false;              // the no-op is committed (Raft §6.4)
  Round round{};                       // the newest that was started
  LeaderReads reads;
  Instant heartbeat_due;
  std::optional<LeadershipTransfer> transfer;
  // This member is not a voter in the committed configuration. It steps down as soon as it has sent
  // the new commit index (Raft §4.2.2).
  bool voted_out = false;
};

using Role = std::variant<Follower, PreCandidate, Candidate, Leader>;

}  // namespace coord::raft
