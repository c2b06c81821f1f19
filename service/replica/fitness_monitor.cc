#include "service/replica/fitness_monitor.h"

#include <capnp/message.h>

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

constexpr Duration kUnitMin = milliseconds(250);
// A round takes half an election timeout, so these are 1 s, 12 s, 3 s, 2 s and 5 s by default.
constexpr int kRoundsToAct = 4;
constexpr int kRoundsToActIfSlow = 48;
constexpr int kRoundsToRecover = 12;
constexpr std::size_t kRoundsOfPeak = 8;
constexpr std::size_t kRoundsOfLateness = 20;
constexpr Duration kRoundMax = seconds(1);
// One slow write is a hiccup, and an old one says nothing about an idle disk.
constexpr std::size_t kWritesCompared = 3;
constexpr seconds kWriteMemory{10};
constexpr seconds kRest{30};
constexpr int kLateRoundsIfStarved = 3;

}  // namespace

FitnessMonitor::FitnessMonitor(Dependencies dependencies)
    : deps_(std::move(dependencies)), unit_(std::max(deps_.election_timeout, kUnitMin)) {
  running_ = run();
}

rpc::Task<void> FitnessMonitor::run() {
  for (;;) {
    const Instant due = deps_.clock.now() + std::min(unit_ / 2, kRoundMax);
    co_await deps_.clock.timer.afterDelay(to_kj(due - deps_.clock.now()));
    were_late_.push_back(deps_.clock.now() - due >= unit_ / 4);
    if (were_late_.size() > kRoundsOfLateness) were_late_.pop_front();
    const raft::CoreStatus core = deps_.node.status();
    measure(core);
    const Verdict verdict = examine(core);
    weigh(verdict.ailment);
    if (core.role == raft::RoleName::kLeader) {
      if (ailment_ != Ailment::kNone && verdict.ailment >= ailment_) give_way(verdict);
      deps_.succession.follow_priority();
    }
    deps_.peers.poll();
    deps_.leader.poll();
    const bool is_stuck = is_unfit() && stall() >= 2 * unit_ && !deps_.leader.is_local();
    if (is_stuck) deps_.applier.give_up(describe(Ailment::kStall));
    if (is_stuck || deps_.leader.is_out_of_reach()) {
      deps_.barrier.give_up(is_stuck ? describe(Ailment::kStall)
                                     : "it cannot connect to the leader");
    }
  }
}

// What cost a leader its term, such as lost packets, may not show while it follows.
void FitnessMonitor::on_fact(const raft::Fact& fact) {
  if (std::holds_alternative<raft::TransferStarted>(fact)) {
    hands_over_ = true;
  } else if (std::holds_alternative<raft::TransferFailed>(fact)) {
    hands_over_ = false;
  } else if (const auto* down = std::get_if<raft::SteppedDown>(&fact)) {
    if (!std::exchange(hands_over_, false) || down->quorum_lost)
      rests_until_ = deps_.clock.now() + kRest;
  }
}

void FitnessMonitor::measure(const raft::CoreStatus& core) {
  const Instant now = deps_.clock.now();
  if (std::exchange(durable_, core.durable) != core.durable) {
    writes_.push_back(core.last_write);
    wrote_at_ = now;
  }
  if (writes_.size() > kWritesCompared) writes_.pop_front();
  if (now - wrote_at_ > kWriteMemory) writes_.clear();

  const bool has_applied = std::exchange(applied_, core.applied) != core.applied;
  if (has_applied || core.applied >= std::min(core.commit, core.durable)) {
    applying_stopped_at_.reset();
  } else if (!applying_stopped_at_) {
    applying_stopped_at_ = now;
  }
  // Under a flood of writes, a healthy state pauses for the end of each checkpoint.
  const Duration state = now - applying_stopped_at_.value_or(now) - unit_;
  stalls_.push_back(std::max({state, now - core.writing_since.value_or(now), Duration(0)}));
  if (stalls_.size() > kRoundsOfPeak) stalls_.pop_front();
}

bool FitnessMonitor::is_resting() const {
  return deps_.clock.now() < rests_until_ ||
         std::ranges::count(were_late_, true) >= kLateRoundsIfStarved;
}

Duration FitnessMonitor::stall_peak() const {
  return stalls_.empty() ? Duration(0) : std::ranges::max(stalls_);
}

Duration FitnessMonitor::log_write() const {
  if (writes_.size() < kWritesCompared) return {};
  std::deque sorted = writes_;
  std::ranges::sort(sorted);
  return std::max<Duration>(sorted[kWritesCompared / 2], milliseconds(1));  // zero means unknown
}

Verdict FitnessMonitor::examine(const raft::CoreStatus& core) const {
  Examination examination{.self = core.self,
                          .configuration = core.configuration,
                          .vitals = {},
                          .election_timeout = unit_,
                          .round_trip = Duration::max()};
  for (const auto& [voter, report] : deps_.peers.voters()) {
    examination.vitals.emplace(voter, report.vitals);
    examination.round_trip = std::min(examination.round_trip, report.round_trip);
  }
  if (examination.vitals.empty()) return {};
  capnp::MallocMessageBuilder message;
  auto condition = message.initRoot<schema::MemberCondition>();
  deps_.encode_condition(condition);
  Vitals& own = examination.vitals[core.self] = decode_vitals(condition);
  own.stall = stall();
  return judge(examination);
}

void FitnessMonitor::weigh(Ailment found) {
  Ailment believed = Ailment::kNone;
  for (const Ailment each :
       {Ailment::kSlowLog, Ailment::kFullDisk, Ailment::kStall, Ailment::kUnreachable}) {
    const int needed = each == Ailment::kSlowLog ? kRoundsToActIfSlow : kRoundsToAct;
    streaks_[each] = found >= each ? std::min(streaks_[each] + 1, needed) : 0;
    if (streaks_[each] == needed) believed = each;
  }
  better_rounds_ = found < ailment_ ? better_rounds_ + 1 : 0;
  if (believed > ailment_ || better_rounds_ >= kRoundsToRecover) {
    ailment_ = believed;
    better_rounds_ = 0;
    deps_.changed();
  }
  if (ailment_ != Ailment::kNone) rests_until_ = deps_.clock.now() + kRest;
}

void FitnessMonitor::give_way(const Verdict& verdict) {
  const MemberId successor = deps_.succession.choose(verdict.successors);
  // A member that is drained would hand leadership straight back to one that is only slow.
  if (ailment_ == Ailment::kSlowLog && deps_.succession.is_draining(successor)) return;
  if (!successor.is_zero() && deps_.node.give_way(successor).ok()) deps_.giving_way();
}

}  // namespace coord::service
