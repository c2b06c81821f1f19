// A small cluster of real cores for tests. The test controls when messages are delivered, when disk
// writes complete and how time passes. Each member's invariants and the cluster's safety are
// checked after every step.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "raft/core/core.h"
#include "tests/raft/core/member_disk.h"
#include "tests/raft/core/safety.h"

namespace coord::raft {

class Cluster {
 public:
  struct Options {
    // Voters from 1 on, then learners, then members that were given no configuration.
    std::uint64_t members = 3;
    CoreOptions core = {};
    // Disk writes complete immediately.
    bool fast_disk = true;
    std::uint64_t learners = 0;
    std::uint64_t joining = 0;
    // Loads of entries that are no longer in memory complete immediately.
    bool fast_loads = false;
    // Snapshot chunks are sent automatically; otherwise by send_chunk().
    bool fast_snapshots = true;
    // A snapshot that was received is installed at once; otherwise by install().
    bool fast_installs = true;
    std::size_t chunk_bytes = 64;
    // A violation fails the test, in addition to being recorded in broken().
    bool fail_test = true;
  };

  explicit Cluster(Options options);

  // --- time ---
  Instant now() const { return now_; }
  // Advances time, firing timers when due and delivering all messages at once.
  void run(Duration duration);
  // Advances the clock without firing timers or delivering messages.
  void pass(Duration duration);
  // Advances time to the member's next timer and fires only that one.
  void fire(int member);

  // --- members ---
  Core& core(int member) { return *nodes_.at(id(member)).core; }
  bool is_up(int member) const { return nodes_.at(id(member)).core.has_value(); }
  int size() const { return static_cast<int>(nodes_.size()); }
  void step(int member, Event event);
  // Fires the member's timers and delivers all messages until it is leader.
  void elect(int member);
  void crash(int member);
  void restart(int member);
  // Restarts a stopped member from an older copy of its disk. Others may have relied on what it
  // lost, so from here on only per-member invariants are checked.
  void restore_disk(int member, const Disk& copy);
  // Suspends the member's timers.
  void put_to_sleep(int member) { nodes_.at(id(member)).asleep = true; }
  void wake_up(int member) { nodes_.at(id(member)).asleep = false; }

  // --- disk ---
  // With a slow disk: completes the member's submitted batches.
  void persist(int member);
  // Only the oldest ones.
  void persist(int member, std::size_t batches);
  bool has_unpersisted(int member) const { return !nodes_.at(id(member)).batches.empty(); }

  // --- network ---
  // Delivers until no message is in flight.
  void deliver();
  // Delivers the messages now in flight from one to the other, but not those that they cause.
  void deliver(int from, int to);
  // Delivers one message, counted from the oldest, and keeps a duplicate in flight if `again`.
  // False: there is none.
  bool deliver_one(int from, int to, std::size_t place, bool again);
  // Removes and returns the messages in flight.
  std::vector<Message> take(int from, int to);
  void drop(int from, int to) { (void)take(from, to); }
  bool drop_one(int from, int to, std::size_t place);
  void cut(int a, int b);
  void cut_one_way(int from, int to) { cut_.emplace_back(id(from), id(to)); }
  void isolate(int member);
  void heal() { cut_.clear(); }
  const std::vector<Message>& in_flight() const { return network_; }
  // Builds a message that appears to come from `from`.
  Message message(int from, int to, Term term, MessageBody body) const;
  // Injects a possibly forged message. From here on only per-member invariants are checked.
  void receive(int to, Message message);

  // --- service ---
  std::optional<LogId> propose(int member, std::string command);
  std::optional<LogId> change(int member, Configuration target);
  std::optional<LogId> transfer(int member, int target);
  // Why the last proposal, change or transfer was refused.
  std::optional<Refusal> refusal(int member) const;
  const std::vector<std::string>& commands(int member) const;  // applied
  const std::vector<ReadAnswer>& reads(int member) { return nodes_.at(id(member)).reads; }
  const std::vector<ProposalAnswer>& proposals(int member) {
    return nodes_.at(id(member)).proposals;
  }
  const std::vector<Fact>& facts(int member) { return nodes_.at(id(member)).facts; }
  template <class FactType>
  int count(int member) {
    int n = 0;
    for (const Fact& fact : facts(member)) n += std::holds_alternative<FactType>(fact) ? 1 : 0;
    return n;
  }
  std::vector<Load>& loads(int member) { return nodes_.at(id(member)).loads; }
  const Disk& disk(int member) { return nodes_.at(id(member)).disk; }
  Disk& edit_disk(int member) { return nodes_.at(id(member)).disk; }
  std::optional<int> leader() const;
  // The terms of the entries in a member's log, as "1 1 2".
  std::string terms(int member) const;
  const Configuration& configuration(int member) const { return before(member).configuration; }
  const CoreStatus& before(int member) const { return *nodes_.at(id(member)).before; }

  // --- snapshots ---
  // Checkpoints the state. Snapshots are taken from the checkpoint.
  void flush(int member);
  // Checkpoints, then cuts the log up to the checkpoint except for `entries_kept` entries.
  void compact(int member, std::uint64_t entries_kept = 0);
  bool is_sending_snapshot(int from, int to) const;
  // Sends the leader's next chunk to the peer, or resends a lost one. False: none is needed.
  bool send_chunk(int from, int to);
  // The snapshot cannot be read.
  void fail_snapshot(int from, int to);
  // Reports a complete snapshot to the member, without a snapshot transfer.
  void offer_snapshot(int member, const State& state);
  bool is_installing(int member) const { return nodes_.at(id(member)).install.has_value(); }
  void install(int member);

  // --- safety ---
  // The highest index that any member has ever known to be committed.
  Index committed() const { return safety_.committed(); }
  const std::vector<std::string>& broken() const { return broken_; }
  // The listener receives one line per event.
  void listen(std::function<void(std::string)> listener) { listener_ = std::move(listener); }

  static MemberId id(int member) { return MemberId(static_cast<std::uint64_t>(member)); }

 private:
  // A snapshot being sent to a peer.
  struct Outgoing {
    LogId last;
    Bytes bytes;
    std::uint64_t stored = 0;  // by the peer
    Instant sent_at;
  };
  struct Incoming {
    LogId last;
    std::string bytes;
  };
  struct Node {
    std::optional<Core> core;  // nothing while crashed
    Disk disk;
    Disk planned;                  // its log is as it will be when all batches are done
    State state;                   // in memory
    std::vector<Durable> batches;  // submitted, not durable
    std::vector<HeldMessage> held;
    std::vector<ReadAnswer> reads;
    std::map<ReadId, Index> asked;  // the commit index when each read was requested
    std::vector<ProposalAnswer> proposals;
    std::vector<Fact> facts;
    std::vector<Load> loads;
    std::optional<CoreStatus> before;
    bool asleep = false;
    std::map<MemberId, Outgoing> outgoing;
    Incoming incoming;
    std::map<LogId, State> received;
    std::optional<Install> install;
  };

  void start(MemberId id);
  // Processes the member's output until it is empty.
  void drain(MemberId id);
  void carry_out(MemberId id, Node& node, Output output);
  void check(MemberId id, Node& node, const CoreStatus& status);
  void note(MemberId id, Node& node, Output& output);
  void persist_some(MemberId id, std::size_t batches);
  void release(MemberId id, Node& node, Message message);
  void fail(MemberId id, const std::string& what);
  void say(const std::string& line) const {
    if (listener_) listener_(line);
  }
  bool is_cut(MemberId from, MemberId to) const;
  std::map<MemberId, const Disk*> disks() const;
  Instant next_timer() const;

  // cluster_snapshots.cc: the driver's part of snapshots
  void serve(MemberId id, Node& node, const Load& load);
  void transfer_snapshots(MemberId id, Node& node, const Output& output);
  void store(MemberId id, Node& node, ArrivedChunk arrived);
  void resend_snapshots(Instant sent_before);

  Options options_;
  Instant now_{};
  std::map<MemberId, Node> nodes_;
  std::vector<Message> network_;
  std::vector<std::pair<MemberId, MemberId>> cut_;
  Safety safety_;
  bool forged_ = false;
  std::vector<std::string> broken_;
  std::function<void(std::string)> listener_;
};

// Member 1 has just been elected.
Cluster with_new_leader(Cluster::Options options = {});
// Member 1 has led for 100 ms.
Cluster with_settled_leader(Cluster::Options options = {});

// Builds a configuration from member numbers.
Configuration voters(std::vector<int> voters, std::vector<int> learners = {});

inline Bytes text(std::string_view bytes) {
  return Bytes::copy_of(bytes);
}

}  // namespace coord::raft
