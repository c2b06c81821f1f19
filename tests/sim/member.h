// One simulated member: the real driver, core and log, with a simulated disk, network and clocks.
// The process can crash, pause or exit; the disk survives.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/node/node.h"
#include "tests/sim/checker.h"
#include "tests/sim/log.h"
#include "tests/sim/snapshots.h"
#include "tests/sim/stage.h"
#include "tests/sim/state.h"

namespace coord::sim {

class Member final : private raft::PeerLinks,
                     private raft::StateMachine,
                     private raft::NodeObserver {
 public:
  // Receives a member's events.
  class Observer {
   public:
    virtual ~Observer() = default;
    virtual void on_send(Member& member, std::vector<raft::Message> messages) = 0;
    virtual void on_applied(Member& member, raft::LogId id, const Answer& answer) = 0;
    // A snapshot replaced the entries through that index, so on_applied() is not called for them.
    virtual void on_skipped_by_snapshot(Member& member, Index through) = 0;
    virtual void on_leads(Term term) = 0;
    // A message was refused because its sender had been removed from the cluster.
    virtual void on_refused(MemberId removed) = 0;
    // The process exited: its disk failed, or it was removed from the cluster.
    virtual void on_stopped(Member& member) = 0;
  };

  // A member outside the initial configuration starts with an empty one.
  Member(Stage& stage, Checker& checker, Observer& observer, MemberId id);
  ~Member() override;

  // --- The process ---
  enum class End { kPowerCut, kKilled };
  void start();
  void crash(End end);
  void pause();
  void resume();
  // Has been started at least once.
  bool started() const { return life_ > 0; }
  bool running() const { return node_ != nullptr; }
  bool down() const { return !node_ && !opening_; }
  bool paused() const { return paused_; }
  // Found its disk damaged, or was removed from the cluster, and does not start again.
  bool halted() const { return halted_; }

  // --- Events ---
  void handle(const DiskDone& action);
  void handle(const Opened& action);
  void handle(const Work& action);
  void handle(const Wake& action);
  void handle(const Turn& action);
  void handle(const Flush& action);
  // Delivers the message now, or when the process resumes.
  void receive(raft::Message message, Instant sent);
  void hint(PeerHint::What what, MemberId peer);
  // A peer reports that this member was removed from the cluster.
  void notify_removed();
  // Runs `work` now, or when the process resumes.
  void run(std::function<void()> work);
  // Finishes the current turn.
  void pump();

  // --- Client calls; only while running and not paused ---
  Result<raft::LogId> propose(Bytes command);
  void read_barrier(std::function<void(Status)> done);
  // Operator calls.
  Result<raft::LogId> change(const raft::Configuration& target);
  enum class IfFailed { kStay, kStepDown };
  Status transfer(MemberId target, IfFailed if_failed = IfFailed::kStay);
  const State& state() const { return state_; }
  // The applied index of the state on disk.
  Index flushed() const { return flushed_.applied().index; }
  // Bytes received of an incoming snapshot; only while running.
  std::uint64_t snapshot_bytes() const { return snapshots_->stored_bytes(); }

  MemberId id() const { return id_; }
  std::uint8_t number() const { return static_cast<std::uint8_t>(id_.value()); }
  Life life() const { return life_; }
  bool is(Life life) const { return (node_ || opening_) && life_ == life; }
  const raft::Node& node() const { return *node_; }
  raft::RoleName role() const { return node_->role(); }
  raft::testing::FaultFileSystem& files() { return files_; }
  std::uint64_t wall_clock() const;
  void jump_wall_clock(Duration by) { wall_offset_ += by; }
  // Stops its clock drift.
  void steady_clock();
  // The nemesis may damage its disk: see nemesis.h.
  bool may_be_damaged = false;
  // The disk was damaged, whether or not the member has detected it.
  bool damaged = false;
  bool disk_full = false;

 private:
  // --- what the driver calls ---
  void send(std::vector<raft::Message> messages) override;
  void apply(std::span<const raft::Entry> entries) override;
  bool throttled() const override { return stage_.swarm.flush_holds_up && flushing_.has_value(); }
  bool busy() const override { return id_.value() % 2 == 0 && throttled(); }
  void on_fact(const raft::Fact& fact) override;
  void open();
  void later(Duration delay, std::function<void()> work);
  void install(State state);
  void check_tail();
  void begin(std::unique_ptr<raft::Log> log);
  void refuse(const Error& error);
  void exit_on_error(const Error& error);
  void end_process();
  // The facts about a message that are still needed after the node has consumed it.
  struct Receipt {
    Receipt(const raft::Message& message, Instant sent);
    MemberId from;
    Term term;
    Instant sent;
    bool from_leader = false;
    bool answers_leader = false;
    bool campaign = false;  // asks for a vote
    bool transfer = false;  // part of a leadership transfer
  };
  void note(const Receipt& receipt, bool may_listen);
  std::optional<raft::LogId> contested_by(const raft::Message& message) const;
  template <class Event>
  void step(Event event);
  void check_after_events(int events);
  void check_bounds(const raft::CoreStatus& status) const;
  void check_transfer_timeout() const;
  void check_reads() const;
  void cover(const raft::CoreStatus& status);
  void request_turn();
  Duration time_to_flush();
  void schedule_wake();
  raft::LogOptions log_options() const;

  Instant local() const { return local(stage_.now); }
  Instant local(Instant global) const;
  Instant global(Instant local) const;

  Stage& stage_;
  Checker& checker_;
  Observer& observer_;
  const MemberId id_;
  raft::testing::FaultFileSystem files_;
  // The state as of the last flush (one atomic transaction), and the flush in progress.
  State flushed_;
  raft::LogId installed_{};  // the last entry of the most recently installed snapshot
  std::optional<State> flushing_;

  // The process; all of it is gone with a crash.
  Life life_ = 0;
  bool opening_ = false;
  std::optional<Error> opening_failed_;
  std::unique_ptr<raft::Log> opened_;
  State state_;
  std::unique_ptr<SimLog> log_;
  std::unique_ptr<SimSnapshots> snapshots_;
  std::deque<std::function<void()>> works_;  // background work, oldest first
  Instant works_end_{};
  int reads_waiting_ = 0;  // before node_, whose destructor cancels the reads
  std::unique_ptr<raft::Node> node_;
  bool paused_ = false;
  bool resuming_ = false;
  std::vector<std::function<void()>> inbox_;  // while paused
  std::optional<Instant> wake_at_;
  bool turn_requested_ = false;
  int events_since_turn_ = 0;
  raft::CoreStatus before_;
  Instant transferring_since_{};

  bool halted_ = false;
  bool removed_ = false;  // it knows that it was removed from the cluster
  // Its clock shows offset + time * rate / 1000.
  Duration clock_offset_{0};
  std::int64_t clock_rate_ = 1000;
  Duration wall_offset_{0};
};

}  // namespace coord::sim
