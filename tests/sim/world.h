// A whole cluster of real members in one thread and virtual time, from one plan.
#pragma once

#include <memory>
#include <vector>

#include "tests/sim/checker.h"
#include "tests/sim/clients.h"
#include "tests/sim/member.h"
#include "tests/sim/nemesis.h"
#include "tests/sim/network.h"
#include "tests/sim/stage.h"

namespace coord::sim {

class World final : public Member::Observer {
 public:
  World(const Plan& plan, std::size_t trace_lines);
  ~World() override;

  // Injects faults for the plan's duration, heals, requires progress, and checks the history.
  // Throws a Violation.
  void run();

  const Stage& stage() const { return stage_; }

 private:
  // --- world.cc: the loop ---
  void process_one();
  void run_for(Duration duration);
  void handle(const Deliver& action);
  void handle(const DiskDone& action) { at(action.member).handle(action); }
  void handle(const Work& action) { at(action.member).handle(action); }
  void handle(const Opened& action) { at(action.member).handle(action); }
  void handle(const Wake& action) { at(action.member).handle(action); }
  void handle(const Turn& action) { at(action.member).handle(action); }
  void handle(const Flush& action) { at(action.member).handle(action); }
  void handle(const PeerHint& action);
  void handle(const Crash& action) { nemesis_.handle(action); }
  void handle(const Restart& action);
  void handle(const Resume& action);
  void handle(const Trouble& action) { nemesis_.handle(action); }
  void handle(const ClientStep& action) { clients_.handle(action); }

  void on_send(Member& member, std::vector<raft::Message> messages) override;
  void on_applied(Member& member, raft::LogId id, const Answer& answer) override;
  void on_skipped_by_snapshot(Member& member, Index through) override;
  void on_leads(Term term) override;
  void on_refused(MemberId removed) override;
  void on_stopped(Member& member) override;

  // --- liveness.cc: what a healed cluster must do ---
  void stop_faults();
  raft::Configuration configuration_of(MemberId id) const;
  // Whether these members currently form a quorum.
  bool is_quorum(const std::vector<MemberId>& members) const;
  std::vector<MemberId> draw_minimal_quorum();
  void freeze_others(const std::vector<MemberId>& quorum);
  void wake(const std::vector<MemberId>& ids);
  void expect_progress(std::vector<MemberId> quorum);
  void expect_quiet(std::size_t members);
  void expect_learners_caught_up(const Member& leader);
  // Kills their processes, so that all of them start at the same time.
  void restart_together(const std::vector<MemberId>& ids);
  // One member can send but not receive. If it is the leader, it must step down; otherwise it must
  // not disrupt the leader.
  void expect_stable_with_deaf_member();
  Duration progress_timeout() const;
  // Durable entries plus bytes of partly received snapshots: a measure of progress.
  std::uint64_t stored_by(const std::vector<MemberId>& ids);
  // The total number of entries by which these members lag behind the longest log.
  std::uint64_t lacking(const std::vector<MemberId>& ids);

  Member& at(std::uint64_t number) { return *members_[number - 1]; }

  Stage stage_;
  Network network_;
  Wire wire_;
  Checker checker_;
  std::vector<std::unique_ptr<Member>> members_;  // in order of id, from 1
  Clients clients_;
  Nemesis nemesis_;
};

}  // namespace coord::sim
