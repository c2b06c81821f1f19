#include "raft/node/node.h"

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <utility>

#include "raft/base/check.h"
#include "raft/node/apply_queue.h"
#include "raft/node/fact_log.h"
#include "raft/node/log_budget.h"
#include "raft/node/read_barriers.h"
#include "raft/node/snapshot_transfer.h"

namespace coord::raft {

namespace {

// How much to apply between two clock reads.
constexpr std::size_t kApplyStepBytes = 16 * limits::kKiB;
constexpr std::size_t kApplyStepEntries = 32;
// In a short turn, applying blocks the loop for this long. Meanwhile incoming messages wait, and so
// do the disk completions that the leader needs.
constexpr Duration kApplyTimeMin = microseconds(300);
// In a longer turn it gets as much time as the other work took, up to this limit. Otherwise a
// follower that is busy with reads falls ever further behind, and its read barriers time out.
constexpr Duration kApplyTimeMax = milliseconds(10);
// Handling one output may trigger another, such as a proposal on becoming leader. Outputs beyond
// this limit wait for the next turn.
constexpr int kOutputsPerPumpMax = 4;

// An open snapshot keeps the leader from freeing space. So after a transfer has failed for lack of
// space, the next one waits for a multiple of its duration.
Duration pause_after(const Error& failure, Duration transfer) {
  if (failure.code != ErrorCode::kStorageFull) return {};
  return std::clamp<Duration>(10 * transfer, seconds(2), seconds(30));
}

}  // namespace

class Node::Impl {
 public:
  Impl(NodeOptions options, Restored restored, Dependencies dependencies, Instant now)
      : dependencies_(std::move(dependencies)),
        options_(options),
        now_(now),
        applied_(restored.applied.index),
        budget_(new_budget(restored.applied.index)),
        receiver_(dependencies_.snapshots, receiver_handlers()),
        facts_(options.core.self, dependencies_.logger, dependencies_.why_leader_changed),
        core_(options.core, std::move(restored), now) {}

  void close() {
    closing_ = true;
    for (ReadBarriers::Done& done : barriers_.take_all()) done(cancelled());
  }

  Result<LogId> propose(Bytes command, Urgency urgency) {
    wants_output_ = true;  // even a refused proposal may have run the core's timers
    return result_of(core_.propose(time(), std::move(command), urgency));
  }

  void read_barrier(ReadBarriers::Done done) {
    if (closing_) return done(cancelled());
    barriers_.add(std::move(done));
    wants_output_ = true;
  }

  ReadId read_batch() const { return barriers_.open_batch(); }

  Result<LogId> change_configuration(Configuration target) {
    wants_output_ = true;
    return result_of(core_.change_configuration(time(), std::move(target)));
  }

  Status transfer_leadership(MemberId target) {
    wants_output_ = true;
    const auto result = result_of(core_.transfer_leadership(time(), target));
    return result.ok() ? Status() : Status(result.error());
  }

  Status give_way(MemberId target) {
    wants_output_ = true;
    const auto result = result_of(core_.give_way(time(), target));
    return result.ok() ? Status() : Status(result.error());
  }

  template <class E>
  void step(E event) {
    core_.step(time(), std::move(event));
    wants_output_ = true;
  }

  void receive(Message message) { step(Receive{std::move(message)}); }

  void persisted(Ticket ticket) {
    CHECK_LE(persisted_, ticket);
    persisted_ = ticket;
    step(Persisted{ticket});
    // Release in the core's order; they are sent with this turn's messages.
    while (!held_.empty() && held_.front().ticket <= ticket) {
      outbox_.push_back(std::move(held_.front().message));
      held_.pop_front();
    }
  }

  void flushed(LogId through) {
    flushed_ = std::max(flushed_, through.index);
    CHECK_LE(flushed_, applied_);
    cut_log();
  }

  void set_log_bytes_kept(std::uint64_t bytes) { options_.log_bytes_kept = bytes; }
  void set_has_log_reader(bool has_reader) { has_log_reader_ = has_reader; }

  void log_cut(Index first_kept) {
    cut_in_flight_ = false;
    if (first_kept <= first_kept_) return;
    first_kept_ = first_kept;
    const Index through = first_kept.prev();
    budget_.cut(through);
    step(LogCut{core_.at(through).value_or(LogId{.term = {}, .index = through})});
  }

  void pump(Instant now) {
    now_ = std::max(now_, now);
    if (time() >= core_.deadline()) wants_output_ = true;
    const RoleName role = core_.role();
    core_.step(now_, Tick{.received_until = now});
    if (core_.role() != role) wants_output_ = true;  // a repeated CheckQuorum has no deadline
    run_senders();
    report_throttling();
    for (int i = 0; i < kOutputsPerPumpMax && (i == 0 || wants_output_); ++i) {
      if (std::exchange(wants_output_, false)) {
        if (const auto id = barriers_.close_batch()) core_.step(time(), Read{*id});
        execute(core_.take_output());
      }
      if (i == 0) apply_slice(now);
      report_throttling();
      complete_reads();
    }
  }

  Instant deadline() const {
    if (wants_output_ || may_apply()) return now_;
    Instant deadline = core_.deadline();
    for (const auto& [peer, sender] : senders_) deadline = std::min(deadline, sender->deadline());
    return deadline;
  }

  const Core& core() const { return core_; }
  Index applied() const { return applied_; }
  const NodeCounts& counts() const { return facts_.counts(); }

 private:
  // A peer's match index, and when it was first seen there.
  struct Resuming {
    Index match;
    Instant since;
  };

  static Error cancelled() {
    return make_error(ErrorCode::kCancelled, "this member is shutting down");
  }

  static Result<LogId> result_of(std::variant<LogId, Refusal> answer) {
    if (const auto* refusal = std::get_if<Refusal>(&answer)) return to_error(*refusal);
    return std::get<LogId>(answer);
  }

  // --- Snapshots -------------------------------------------------------------------------------

  SnapshotReceiver::Handlers receiver_handlers() {
    return {.stored = [this](SnapshotStored event) { step(event); },
            .received =
                [this](SnapshotReceived event) {
                  verdict_due_ = true;
                  step(std::move(event));
                },
            .failed = [this](const Error& error) { facts_.note_receive_failure(error); }};
  }

  void execute_snapshot_output(Output& output) {
    for (const SnapshotTransfer& transfer : output.snapshot_transfers) {
      if (!transfer.wanted) {
        if (senders_.erase(transfer.peer) == 0) continue;
        resuming_[transfer.peer] = {.match = {}, .since = now_};
        continue;
      }
      auto& sender = senders_[transfer.peer];
      if (sender) continue;
      transfer_began_ = now_;
      // A pending cut may move the start of the log past `at_least`.
      sender = std::make_unique<SnapshotSender>(
          transfer.peer, std::max(transfer.at_least, cut_requested_), dependencies_.snapshots,
          options_.snapshots, [this](SnapshotRead event) { step(std::move(event)); });
    }
    for (const StoredByPeer& report : output.stored) {
      const auto sender = senders_.find(report.peer);
      if (sender != senders_.end()) sender->second->stored(report, now_);
    }
    for (ArrivedChunk& arrived : output.chunks) receiver_.arrived(std::move(arrived));
    const bool verdict = std::exchange(verdict_due_, false);
    if (output.install) {
      install(output.install->last);
    } else if (verdict) {
      dependencies_.snapshots.discard();
    }
  }

  void run_senders() {
    std::erase_if(senders_, [this](const auto& entry) {
      const Status running = entry.second->run(now_);
      if (running.ok()) return false;
      facts_.note_send_failure(entry.first, running.error());
      step(SnapshotFailed{entry.first, pause_after(running.error(), now_ - transfer_began_)});
      return true;
    });
  }

  void install(LogId last) {
    CHECK(!installing_);
    installing_ = true;
    // The snapshot includes all entries that are still queued.
    to_apply_ = {};
    dependencies_.snapshots.install(last, [this, last, alive = std::weak_ptr(alive_)] {
      if (alive.expired()) return;
      installing_ = false;
      applied_ = last.index;
      flushed_ = last.index;
      budget_ = new_budget(last.index);
      step(SnapshotInstalled{last});
    });
  }

  Instant time() {
    if (dependencies_.clock) now_ = std::max(now_, dependencies_.clock());
    return now_;
  }

  void execute(Output output) {
    // Send before writing: replication takes longer than the local write and may overlap with it
    // (Raft §10.2.1).
    hold(std::move(output.held));
    send(std::move(output.send));
    if (output.durable) dependencies_.log.submit(std::move(*output.durable));
    for (Load& load : output.loads) dependencies_.log.load(load);
    execute_snapshot_output(output);
    to_apply_.push(std::move(output.committed));
    for (const ReadAnswer& read : output.reads) barriers_.answer(read);
    CHECK(output.proposals.empty(), "proposals are answered synchronously");
    for (const Fact& fact : output.facts) {
      facts_.note(fact);
      // Acknowledgements and votes that wait for the disk were based on the incomplete log.
      if (std::holds_alternative<EntriesForgotten>(fact) ||
          std::holds_alternative<StateContradicted>(fact)) {
        held_.clear();
      }
      dependencies_.observer.on_fact(fact);
    }
  }

  void hold(std::vector<HeldMessage> messages) {
    for (HeldMessage& held : messages) {
      // Queue behind held messages even if this one is ready, to keep the order per peer.
      if (held.ticket <= persisted_ && held_.empty()) {
        outbox_.push_back(std::move(held.message));
        continue;
      }
      CHECK(held_.empty() || held_.back().ticket <= held.ticket, "tickets decrease");
      held_.push_back(std::move(held));
    }
  }

  void send(std::vector<Message> messages) {
    if (outbox_.empty()) {
      outbox_ = std::move(messages);
    } else {
      outbox_.insert(outbox_.end(), std::make_move_iterator(messages.begin()),
                     std::make_move_iterator(messages.end()));
    }
    if (outbox_.empty()) return;
    dependencies_.peers.send(std::exchange(outbox_, {}));
  }

  bool may_apply() const {
    const StateMachine& state = dependencies_.state_machine;
    return !to_apply_.empty() && !installing_ && !state.busy() &&
           (core_.role() == RoleName::kLeader || !state.throttled());
  }

  void report_throttling() {
    const bool is = dependencies_.state_machine.throttled();
    if (std::exchange(throttled_, is) != is) step(Throttled{is});
  }

  void apply_slice(Instant turn_began) {
    if (!may_apply()) return;
    const Instant start = time();
    const Duration time_max = std::clamp(start - turn_began, kApplyTimeMin, kApplyTimeMax);
    std::size_t entries = 0;
    std::size_t bytes = 0;
    while (may_apply() && entries < limits::kApplyEntriesMax && bytes < limits::kApplyBytesMax &&
           time() - start < time_max) {
      const auto next = to_apply_.peek(kApplyStepEntries, kApplyStepBytes);
      const auto slice = next.first(dependencies_.state_machine.prepare(next));
      if (slice.empty()) break;
      to_apply_.pop(slice.size());
      CHECK(slice.front().id.index == applied_.next(), "entry {} after {}", slice.front().id,
            applied_);
      entries += slice.size();
      for (const Entry& entry : slice) bytes += entry.payload.size();
      applied_ = slice.back().id.index;
      dependencies_.state_machine.apply(slice);
    }
    if (entries == 0) return;
    budget_.add(applied_, bytes + entries * sizeof(Entry));
    // Applied produces no output, unless it runs the core's timers or changes the lag reported to
    // the leader.
    if (time() >= core_.deadline()) wants_output_ = true;
    const bool lagged = core_.lags();
    core_.step(now_, Applied{applied_});
    if (core_.lags() != lagged) wants_output_ = true;
  }

  void complete_reads() {
    if (!barriers_.any_ready(applied_)) return;
    for (ReadBarriers::Ready& barrier : barriers_.take_ready(applied_))
      barrier.done(std::move(barrier.answer));
  }

  void cut_log() {
    if (cut_in_flight_) return;
    const CoreStatus status = core_.status();
    // Keep a short tail, so that a member that needs one of the last entries needs no snapshot.
    const Index held = has_log_reader_ ? Index{} : held_by_all(status);
    const Index few =
        held.value() <= options_.log_entries_kept ? Index{} : held - options_.log_entries_kept;
    const Index everywhere =
        std::min(held, std::max(few, budget_.beyond(options_.log_tail_bytes_max)));
    const Index through = std::min(flushed_, std::max(everywhere, retention_limit(status)));
    if (through <= cut_requested_) return;
    cut_requested_ = through;
    cut_in_flight_ = true;
    dependencies_.log.cut(through);
  }

  // The index up to which every member has the log. A member that was added later may have less
  // than the core's held_by_all, and needs the entries after its snapshot.
  static Index held_by_all(const CoreStatus& status) {
    Index held = status.held_by_all;
    for (const auto& [id, peer] : status.peers) held = std::min(held, peer.match);
    return held;
  }

  // Accurate to 1/64 of the retained size.
  LogBudget new_budget(Index first) const {
    return LogBudget(first, options_.log_bytes_kept / 64 + 1);
  }

  // The index up to which the log exceeds the retention limit for lagging members.
  Index retention_limit(const CoreStatus& status) {
    Index through = budget_.beyond(options_.log_bytes_kept);
    // A snapshot's receiver needs the entries after it, or it would need another snapshot at once.
    // A sender fails by itself if its peer is stuck or the disk has no room.
    for (const auto& [peer, sender] : senders_) {
      through = std::min(through, sender->needs_log_after());
    }
    for (auto each = resuming_.begin(); each != resuming_.end();) {
      if (still_resumes(each->first, each->second, status)) {
        through = std::min(through, (each++)->second.match);
      } else {
        each = resuming_.erase(each);
      }
    }
    return through;
  }

  // Whether to go on retaining the log for a peer that got a snapshot. Updates `seen`.
  bool still_resumes(MemberId id, Resuming& seen, const CoreStatus& status) {
    const auto peer = status.peers.find(id);
    if (peer == status.peers.end() || peer->second.snapshot) return false;
    const Index match = peer->second.match;
    const std::uint64_t near = std::min(options_.log_tail_bytes_max, options_.log_bytes_kept);
    if (match >= budget_.beyond(near)) return false;
    if (match > seen.match) seen = {.match = match, .since = now_};
    if (now_ - seen.since >= options_.snapshots.progress_timeout) return false;
    const Status room = dependencies_.snapshots.room_to_send();
    if (room.ok() || match >= budget_.beyond(options_.log_bytes_kept)) return true;
    facts_.note_send_failure(id, room.error());
    return false;
  }

  Dependencies dependencies_;
  NodeOptions options_;
  Instant now_;
  bool closing_ = false;
  // An event was stepped, or a read added, since the last output was taken.
  bool wants_output_ = true;

  Ticket persisted_{};
  std::deque<HeldMessage> held_;  // tickets never decrease
  std::vector<Message> outbox_;   // sent with the next output's messages

  Index applied_;
  bool throttled_ = false;  // as the core knows it
  ApplyQueue to_apply_;
  LogBudget budget_;
  std::map<MemberId, std::unique_ptr<SnapshotSender>> senders_;
  Instant transfer_began_{};               // the latest, to any peer
  std::map<MemberId, Resuming> resuming_;  // peers that got a snapshot and have not caught up since
  SnapshotReceiver receiver_;
  bool verdict_due_ = false;  // the next output installs or rejects a received snapshot
  bool installing_ = false;   // nothing is applied meanwhile
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  ReadBarriers barriers_;

  Index flushed_{};  // durable in the state's checkpoint
  Index cut_requested_{};
  Index first_kept_{};  // as last reported by the log
  bool cut_in_flight_ = false;
  bool has_log_reader_ = false;

  FactLog facts_;
  Core core_;
};

Node::Node(NodeOptions options, Restored restored, Dependencies dependencies, Instant now)
    : impl_(std::make_unique<Impl>(std::move(options), std::move(restored), std::move(dependencies),
                                   now)) {}
// Cancel reads before any field is destroyed: their callbacks may call the node.
Node::~Node() {
  impl_->close();
}

Result<LogId> Node::propose(Bytes command, Urgency urgency) {
  return impl_->propose(std::move(command), urgency);
}
Result<LogId> Node::change_configuration(Configuration target) {
  return impl_->change_configuration(std::move(target));
}
Status Node::transfer_leadership(MemberId target) {
  return impl_->transfer_leadership(target);
}
Status Node::give_way(MemberId target) {
  return impl_->give_way(target);
}
void Node::read_barrier(std::function<void(Status)> done) {
  read_index([done = std::move(done)](Result<Index> index) {
    done(index.ok() ? Status::success() : Status(std::move(index).error()));
  });
}
void Node::read_index(std::function<void(Result<Index>)> done) {
  impl_->read_barrier(std::move(done));
}
ReadId Node::read_batch() const {
  return impl_->read_batch();
}

CoreStatus Node::status() const {
  return impl_->core().status();
}
const NodeCounts& Node::counts() const {
  return impl_->counts();
}
const Core& Node::core() const {
  return impl_->core();
}
RoleName Node::role() const {
  return impl_->core().role();
}
Term Node::term() const {
  return impl_->core().term();
}
MemberId Node::leader() const {
  return impl_->core().leader();
}
bool Node::confirmed_leader() const {
  return impl_->core().confirmed();
}
Index Node::applied() const {
  return impl_->applied();
}

void Node::flushed(LogId through) {
  impl_->flushed(through);
}
void Node::receive(Message message) {
  impl_->receive(std::move(message));
}
void Node::persisted(Ticket ticket) {
  impl_->persisted(ticket);
}
void Node::loaded(MemberId peer, Result<Loaded> entries) {
  // A failed read yields no entries. Either they were cut meanwhile, which the core gets as a
  // separate event, or the disk failed, which stops the process.
  impl_->step(entries.ok() ? std::move(entries).value()
                           : Loaded{.peer = peer, .previous = {}, .entries = {}});
}
void Node::set_log_bytes_kept(std::uint64_t bytes) {
  impl_->set_log_bytes_kept(bytes);
}
void Node::set_has_log_reader(bool has_reader) {
  impl_->set_has_log_reader(has_reader);
}
void Node::log_cut(Index first_kept) {
  impl_->log_cut(first_kept);
}
void Node::peer_closed(MemberId peer) {
  impl_->step(PeerClosed{peer});
}
void Node::peer_unreachable(MemberId peer) {
  impl_->step(PeerUnreachable{peer});
}
void Node::pump(Instant now) {
  impl_->pump(now);
}
Instant Node::deadline() const {
  return impl_->deadline();
}

}  // namespace coord::raft
