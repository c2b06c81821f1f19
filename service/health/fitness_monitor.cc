#include "service/health/fitness_monitor.h"

#include <capnp/message.h>

#include <algorithm>
#include <utility>

#include "schema/rpc/threads/io_threads.h"

namespace coord::service {

namespace {

// A busy machine delays a healthy process for less than this.
constexpr Duration kUnitMin = milliseconds(250);
// A round takes half an election timeout, which is 250 ms by default. With a long timeout, the poll
// must still report a filling disk in time.
constexpr Duration kRoundMax = seconds(1);
// Longer than a redial and the poll that reports it, so that one broken connection is no ailment.
constexpr std::size_t kRoundsToAct = 4;
// Longer than it takes to find an ailment again, so that one that flaps is reported once.
constexpr int kRoundsToRecover = 12;
// A stall that all members share is remembered while the last of them could still act on it.
constexpr std::size_t kRoundsOfPeak = 2 * kRoundsToAct;
// A log is slow if it was so for a third of its last 30 s of work. A burst from a checkpoint or a
// backup is shorter, and a disk that stutters cannot hide behind its good moments.
constexpr std::size_t kRoundsOfWork = 120;
constexpr int kSlowRoundsToAct = kRoundsOfWork / 3;
// A cluster with leases writes at least every 10 s. Older writes say nothing about a disk.
constexpr int kIdleRoundsToForget = 40;
// One or two late rounds within 5 s are pauses. More show that the process is starved.
constexpr std::size_t kRoundsOfLateness = 20;
constexpr int kLateRoundsIfStarved = 3;
// A fault that shows only in a leader costs a few seconds, and so at most a tenth of the time.
constexpr seconds kRest{30};
// In election timeouts: a silent connection closes after two, and the next one gets as long.
constexpr int kTimeoutsToResend = 4;
// The default deadline of a request. Under any load, a healthy cluster commits something sooner.
constexpr Duration kCommitWaitMax = seconds(5);

template <class T>
void remember(std::deque<T>& recent, T value, std::size_t count_max) {
  recent.push_back(value);
  if (recent.size() > count_max) recent.pop_front();
}

}  // namespace

FitnessMonitor::FitnessMonitor(Dependencies dependencies)
    : deps_(std::move(dependencies)),
      unit_(std::max(deps_.election_timeout, kUnitMin)),
      round_(std::min(unit_ / 2, kRoundMax)) {
  running_ = run();
}

rpc::Task<void> FitnessMonitor::run() {
  for (;;) {
    const Instant due = from_kj(rpc::next_tick(to_kj(deps_.clock.now()), to_kj(round_)));
    co_await deps_.clock.timer.afterDelay(to_kj(due - deps_.clock.now()));
    // A leader that is late by more than this misses a heartbeat.
    remember(were_late_, deps_.clock.now() - due >= unit_ / 4, kRoundsOfLateness);
    const raft::CoreStatus core = deps_.node.status();
    measure(core);
    watch_commits(core);
    const Verdict verdict = examine(core);
    weigh(verdict.ailment);
    if (core.role == raft::RoleName::kLeader) {
      if (ailment_ != Ailment::kNone && verdict.ailment >= ailment_) give_way(verdict);
      deps_.succession.follow_priority();
    }
    deps_.peers.poll();
    deps_.leader.poll();
    // After the longest election timeout, the other members serve without this one.
    const bool is_left = is_unfit() && stall() >= 2 * unit_ && !deps_.leader.is_local();
    // Only a leader's fence keeps those clients' leases. No request to leave could reach them.
    if (is_left && has_stalled_thread_) deps_.threads->abandon_stalled();
    const bool is_stuck = is_left && !has_stalled_thread_;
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
  const Duration writing = now - core.writing_since.value_or(now);
  if (core.writing_since || core.durable != durable_) {
    // The write in progress may have waited for the last one.
    log_write_ = std::max<Duration>({core.last_write, writing - core.last_write, milliseconds(1)});
    idle_rounds_ = 0;
  } else if (idle_rounds_ < kIdleRoundsToForget) {
    ++idle_rounds_;
  } else {
    log_write_ = {};
    were_slow_.clear();
  }
  durable_ = core.durable;

  const bool has_applied = std::exchange(applied_, core.applied) != core.applied;
  // A throttled leader keeps its entries waiting before their commit.
  const bool holds_back = core.role == raft::RoleName::kLeader && deps_.applier.throttled();
  const Index due = holds_back ? core.durable : std::min(core.commit, core.durable);
  if (has_applied || deps_.applier.is_preparing() || core.applied >= due) {
    applying_stopped_at_.reset();
  } else if (!applying_stopped_at_) {
    applying_stopped_at_ = now;
  }
  // Under a flood of writes, a healthy state pauses for the end of each checkpoint.
  const Duration state = now - applying_stopped_at_.value_or(now) - unit_;
  const Duration disk = std::max(state, writing);
  const Duration thread = deps_.threads != nullptr ? deps_.threads->stall() : Duration(0);
  remember(stalls_, std::max(disk, thread), kRoundsOfPeak);
  if (stall() >= unit_) has_stalled_thread_ = disk < unit_;
}

std::string FitnessMonitor::describe(Ailment ailment) const {
  if (ailment == Ailment::kStall && has_stalled_thread_)
    return "one of its I/O threads has stalled";
  return service::describe(ailment);
}

void FitnessMonitor::watch_commits(const raft::CoreStatus& core) {
  const bool has_applied = commits_.note(core, round_);
  if (reported_no_commits_ ? !has_applied : !commits_.has_waited(kCommitWaitMax)) return;
  reported_no_commits_ = !has_applied;
  deps_.commits_changed(has_applied ? Status::success() : check_commits());
}

Status FitnessMonitor::check_commits() const {
  const PeerReport* leader = deps_.peers.find(deps_.node.leader());
  if (leader != nullptr ? !leader->commits_nothing : !commits_.has_waited(kCommitWaitMax))
    return Status::success();
  return make_error(ErrorCode::kNoQuorum,
                    "there is a leader, but no write has committed for {} s or more: check the "
                    "members' disks and links",
                    kCommitWaitMax / seconds(1));
}

// A voter is probed from a loss until it accepts an entry, which does not happen on a link that is
// only slow. If its disk is busy or full, another leader would do no better.
bool FitnessMonitor::loses_entries(const raft::CoreStatus& core, MemberId voter,
                                   const Vitals& vitals) const {
  const auto peer = core.peers.find(voter);
  return commits_.has_waited(kTimeoutsToResend * unit_) && peer != core.peers.end() &&
         peer->second.probing && vitals.stall < round_ && vitals.room == Vitals::Room::kAmple;
}

bool FitnessMonitor::is_resting() const {
  return deps_.clock.now() < rests_until_ ||
         std::ranges::count(were_late_, true) >= kLateRoundsIfStarved;
}

Duration FitnessMonitor::stall_peak() const {
  return stalls_.empty() ? Duration(0) : std::ranges::max(stalls_);
}

Verdict FitnessMonitor::examine(const raft::CoreStatus& core) const {
  Examination examination{.self = core.self,
                          .configuration = core.configuration,
                          .vitals = {},
                          .election_timeout = unit_,
                          .round_trip = Duration::max(),
                          .leader = core.leader};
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
  for (const auto& [voter, vitals] : examination.vitals) {
    if (loses_entries(core, voter, vitals)) own.unreached.push_back(voter);
  }
  return judge(examination);
}

void FitnessMonitor::weigh(Ailment found) {
  // A stall of the disk that is too short to act on counts as slowness.
  const bool is_slow =
      found == Ailment::kSlowLog || (found == Ailment::kStall && !has_stalled_thread_);
  if (idle_rounds_ == 0 && !is_unfit()) remember(were_slow_, is_slow, kRoundsOfWork);
  // Or a quiet cluster would take minutes to see that a disk has recovered.
  if (ailment_ == Ailment::kSlowLog &&
      std::find(were_slow_.rbegin(), were_slow_.rend(), true) - were_slow_.rbegin() >=
          kRoundsToRecover)
    were_slow_.clear();
  if (found <= Ailment::kSlowLog) {
    found = std::ranges::count(were_slow_, true) >= kSlowRoundsToAct ? Ailment::kSlowLog
                                                                     : Ailment::kNone;
  }
  remember(findings_, found, kRoundsToAct);
  const Ailment believed = std::ranges::min(findings_);
  // The verdict may also end because the others get worse, or do not report on their disks.
  const bool still_hangs = ailment_ == Ailment::kStall && stall() >= kRoundsToRecover * round_;
  better_rounds_ = found < ailment_ && !still_hangs ? better_rounds_ + 1 : 0;
  if (believed > ailment_ || better_rounds_ >= kRoundsToRecover) {
    ailment_ = believed;
    better_rounds_ = 0;
    deps_.changed();
  }
  if (ailment_ != Ailment::kNone) rests_until_ = deps_.clock.now() + kRest;
}

void FitnessMonitor::give_way(const Verdict& verdict) {
  const MemberId successor = deps_.succession.choose(verdict.successors);
  // A member that is drained would hand leadership straight back to one that can still commit.
  if (ailment_ <= Ailment::kExpired && deps_.succession.is_draining(successor)) return;
  if (!successor.is_zero() && deps_.node.give_way(successor).ok()) deps_.giving_way();
}

}  // namespace coord::service
