// The driver around the Raft core: feeds it time, messages and completions, and executes its output
// in the order that safety requires. It has no policy of its own.
//
// Loop thread only. Events are stepped as they arrive. pump(), called once at the end of each turn
// of the loop, takes the output, submits one batch to the log, sends one list of messages to each
// peer, and applies committed entries.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/result.h"
#include "raft/core/core.h"
#include "raft/node/snapshot_transfer.h"
#include "raft/node/snapshots.h"

namespace spdlog {
class logger;
}

namespace coord::raft {

// The node's interface to the durable log (LogWriter, or a simulated one).
class DurableLog {
 public:
  virtual ~DurableLog() = default;
  // Completes with Node::persisted(ticket).
  virtual void submit(Durable batch) = 0;
  // Completes with Node::loaded().
  virtual void load(Load request) = 0;
  // Completes with Node::log_cut().
  virtual void cut(Index through) = 0;
};

// The node's interface to its peers (raft/transport, or a simulated network). Never blocks:
// messages that cannot be sent are dropped and reported through Node::peer_unreachable().
class PeerLinks {
 public:
  virtual ~PeerLinks() = default;
  // Sends all messages of one turn, in order. They may have different receivers.
  virtual void send(std::vector<Message> messages) = 0;
};

// The replicated state machine.
class StateMachine {
 public:
  virtual ~StateMachine() = default;
  // Gets each entry once, in order. That includes entries that are not commands: they use an index.
  virtual void apply(std::span<const Entry> entries) = 0;
  // How many of these entries the next apply() should get, so that it is short. Zero: the first one
  // needs more preparation, which continues in the next turn.
  virtual std::size_t prepare(std::span<const Entry> entries) { return entries.size(); }
  // While true, nothing is applied. The owner must call pump() when it becomes false again.
  virtual bool busy() const { return false; }
  // The same on a follower. A leader stops committing instead, and still applies what it has
  // committed, so that its read barriers do not wait.
  virtual bool throttled() const { return false; }
};

// Observes facts such as leadership changes (for lease expiry and pending API requests). Called
// within pump(), after the rest of the same output has been executed.
class NodeObserver {
 public:
  virtual ~NodeObserver() = default;
  virtual void on_fact(const Fact& fact) = 0;
};

struct NodeOptions {
  CoreOptions core;
  SnapshotSendOptions snapshots = {};
  // How much of the log before the last checkpoint is retained for lagging members. A member that
  // needs more gets a snapshot; the log after that is retained until the member has caught up, as
  // long as it makes progress and the disk has room (SnapshotStore::room_to_send).
  std::uint64_t log_bytes_kept = limits::kLogBytesKept;
  // The tail that is retained even though every member has it, limited in entries and in bytes.
  std::uint64_t log_entries_kept = limits::kLogEntriesKept;
  std::uint64_t log_tail_bytes_max = limits::kLogTailBytesMax;
};

// What a node has seen since it was constructed.
struct NodeCounts {
  std::uint64_t leader_changes = 0;    // terms whose leader became known, the first included
  std::uint64_t campaigns = 0;         // without pre-votes
  std::uint64_t snapshots_needed = 0;  // by peers, while this member led
  std::uint64_t snapshots_installed = 0;
  std::uint64_t snapshot_send_failures = 0;
  std::uint64_t snapshot_receive_failures = 0;
};

class Node {
 public:
  struct Dependencies {
    DurableLog& log;
    PeerLinks& peers;
    StateMachine& state_machine;
    NodeObserver& observer;
    SnapshotStore& snapshots;
    // Returns the current time. If null, events carry the time of the last pump(), so after a
    // process pause the messages that arrived meanwhile appear older than they are.
    std::function<Instant()> clock = {};
    // Borrowed; the default logger if null.
    spdlog::logger* logger = nullptr;
    // For the log: why that member has become the leader. Null or empty if it is unknown.
    std::function<std::string(MemberId)> why_leader_changed = {};
  };

  Node(NodeOptions options, Restored restored, Dependencies dependencies, Instant now);
  // Pending reads fail with kCancelled.
  ~Node();
  Node(const Node&) = delete;
  Node& operator=(const Node&) = delete;

  // --- For the service above -----------------------------------------------------------------

  // Appends a command if this member is the leader, and returns the entry's LogId. If the entry
  // applied at that index has this term, the command was applied; otherwise it never will be.
  // Errors: kNotLeader, kOverloaded. In both cases nothing was appended.
  Result<LogId> propose(Bytes command, Urgency urgency = Urgency::kOrdinary);

  // Starts a membership change (Raft §4) if this member is the leader. Returns the LogId of the
  // configuration entry, which takes effect at once. The change is complete when that entry is
  // committed and, if the voters changed, so is the entry that leaves the joint configuration.
  // Errors: kNotLeader, kNoQuorum, kChangeInFlight, kInvalidArgument, kNotCaughtUp,
  // kWouldLoseQuorum.
  Result<LogId> change_configuration(Configuration target);
  // Starts a leadership transfer (Raft §3.10), to the most up-to-date member if `target` is zero.
  // It has succeeded when another member leads, and failed when the core reports that as a fact.
  // Errors: kNotLeader, kNoQuorum, kInvalidArgument.
  Status transfer_leadership(MemberId target);
  // The same, but this member steps down if the transfer fails.
  Status give_way(MemberId target);

  // Calls `done` once this member has applied everything that a linearizable read must see (Raft
  // §6.4), or with kNotLeader, kNoQuorum or kCancelled. Works on any member: followers and learners
  // ask the leader for the read index. Concurrent reads share one round. `done` runs exactly once,
  // within pump() or ~Node(), and may call the node.
  void read_barrier(std::function<void(Status)> done);
  // The same, but also passes the read index to `done`.
  void read_index(std::function<void(Result<Index>)> done);
  // Identifies the reads whose round has not been requested yet. While it stays the same, the
  // answer to an earlier read_index() also holds for a read that arrives now.
  ReadId read_batch() const;

  CoreStatus status() const;
  const NodeCounts& counts() const;
  // For reading the log in memory, and for inspection by tests and simulations.
  const Core& core() const;
  RoleName role() const;
  Term term() const;
  MemberId leader() const;
  bool confirmed_leader() const;
  Index applied() const;

  // Reports a checkpoint: the state is durable through this entry, so the log may be cut up to it,
  // but never further. The node cuts what every member of the configuration has (followers get that
  // index from the leader's heartbeats), and more if it would otherwise retain over
  // NodeOptions::log_bytes_kept for lagging members.
  void flushed(LogId through);
  void set_log_bytes_kept(std::uint64_t bytes);
  // While a reader outside the configuration follows the log, it counts as a lagging member.
  void set_has_log_reader(bool has_reader);

  // --- For the event loop, the log and the transport -----------------------------------------

  void receive(Message message);
  void persisted(Ticket ticket);
  void loaded(MemberId peer, Result<Loaded> entries);
  void log_cut(Index first_kept);
  void peer_closed(MemberId peer);
  void peer_unreachable(MemberId peer);

  // Call at the end of each turn of the loop, and no later than deadline(). Takes at most about
  // half a millisecond: committed entries are applied in slices, and deadline() is now while some
  // remain. Cheap if there is nothing to do. `now` is when the turn read its messages.
  void pump(Instant now);
  Instant deadline() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::raft
