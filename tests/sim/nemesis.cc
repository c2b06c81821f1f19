#include "tests/sim/nemesis.h"

#include <algorithm>
#include <utility>

#include "raft/core/inspect/describe.h"
#include "tests/sim/stage.h"

namespace coord::sim {

using What = Trouble::What;

Nemesis::Nemesis(Stage& stage, Network& network, Checker& checker,
                 std::vector<std::unique_ptr<Member>>& members)
    : stage_(stage), network_(network), checker_(checker), members_(members) {}

void Nemesis::start() {
  const Swarm& swarm = stage_.swarm;
  again(What::kCrash, swarm.crash_every);
  again(What::kPause, swarm.pause_every);
  again(What::kPartition, swarm.partition_every);
  again(What::kClog, swarm.clog_every);
  if (swarm.ordered) again(What::kReset, swarm.reset_every);
  again(What::kBreak, swarm.break_every);
  again(What::kFullDisk, swarm.full_disk_every);
  again(What::kDamage, swarm.damage_every);
  again(What::kWallJump, swarm.wall_jump_every);
  again(What::kChange, swarm.change_every);
  again(What::kTransfer, swarm.transfer_every);
}

void Nemesis::again(What what, Duration mean) {
  if (mean == Duration(0)) return;
  stage_.after(exponential(stage_.nemesis_rng, mean) + microseconds(1), Trouble{what});
}

void Nemesis::handle(const Trouble& trouble) {
  if (stage_.healed) return;
  if (trouble.what == What::kHeal) {
    heal_partition();
    return again(What::kPartition, stage_.swarm.partition_every);
  }
  if (trouble.what == What::kRejoin) return heal_partition();
  if (trouble.what == What::kSpace) {
    Member& member = *members_[trouble.member - 1u];
    member.files().set_capacity(UINT64_MAX);
    member.disk_full = false;
    return;
  }
  // A separate generator, so that a move that is skipped or finds no target does not change the
  // others.
  Prng rng = stage_.nemesis_rng.split();
  const bool kept = stage_.plan.troubles.has(++stage_.troubles);
  if (kept) stage_.log_event("trouble {}", stage_.troubles);
  const Swarm& swarm = stage_.swarm;
  switch (trouble.what) {
    case What::kCrash:
      again(trouble.what, swarm.crash_every);
      if (kept) crash_someone(rng);
      break;
    case What::kPause:
      again(trouble.what, swarm.pause_every);
      if (kept) pause(leader_or_anyone(rng), rng);
      break;
    case What::kPartition:
      stage_.after(up_to(stage_.nemesis_rng, swarm.partition_max), Trouble{What::kHeal});
      if (kept && stage_.now >= cut_off_until_) begin_partition(rng);
      break;
    case What::kClog:
      again(trouble.what, swarm.clog_every);
      if (kept) clog_someone(rng);
      break;
    case What::kReset:
      again(trouble.what, swarm.reset_every);
      if (kept) reset_someone(rng);
      break;
    case What::kBreak:
      again(trouble.what, swarm.break_every);
      if (kept) break_connections(rng);
      break;
    case What::kFullDisk:
      again(trouble.what, swarm.full_disk_every);
      if (kept) fill_disk(rng);
      break;
    case What::kDamage:
      again(trouble.what, swarm.damage_every);
      if (kept) damage_someone(rng);
      break;
    case What::kWallJump:
      again(trouble.what, swarm.wall_jump_every);
      if (kept) jump_wall_clock(rng);
      break;
    case What::kChange:
      again(trouble.what, swarm.change_every);
      if (kept) change_members(rng);
      break;
    case What::kTransfer:
      again(trouble.what, swarm.transfer_every);
      if (kept) transfer(rng);
      break;
    case What::kNewLeader:
      if (kept) unseat(rng, MemberId(trouble.member));
      break;
    case What::kBusy:
      if (kept) pause(*members_[trouble.member - 1u], rng);
      break;
    case What::kHeal:
    case What::kRejoin:
    case What::kSpace:
      break;
  }
}

void Nemesis::handle(const Crash& action) {
  Member& member = *members_[action.member - 1u];
  if (!member.is(action.life) || stage_.healed) return;
  Prng rng = stage_.nemesis_rng.split();
  if (!stage_.plan.troubles.has(++stage_.troubles)) return;
  stage_.log_event("trouble {}", stage_.troubles);
  crash(member, rng);
}

Member& Nemesis::anyone(Prng& rng) {
  std::vector<Member*> started;
  for (const auto& member : members_) {
    if (member->started()) started.push_back(member.get());
  }
  return *started[rng.below(started.size())];
}

Member& Nemesis::leader_or_anyone(Prng& rng) {
  Member* chosen = &anyone(rng);
  for (const auto& member : members_) {
    if (member->running() && member->role() == raft::RoleName::kLeader && rng.chance(3, 4)) {
      chosen = member.get();
    }
  }
  return *chosen;
}

// -------------------------------------------------------------------------------------------------
// Processes

void Nemesis::crash_someone(Prng rng) {
  // A crash in the middle of a write finds the most bugs.
  Member* victim = &anyone(rng);
  if (rng.chance(1, 2)) {
    for (const auto& member : members_) {
      if (checker_.writes(member->id()) && rng.chance(1, 2)) victim = member.get();
    }
  }
  if (rng.chance(1, 3)) victim = &leader_or_anyone(rng);
  crash(*victim, rng);
  if (!rng.chance(1, 20)) return;
  stage_.log_event("everybody loses power");
  for (const auto& member : members_) {
    if (member->down()) continue;
    member->crash(Member::End::kPowerCut);
    ended(*member);
  }
}

void Nemesis::crash(Member& member, Prng& rng) {
  if (member.down()) return;
  if (member.running() && member.role() == raft::RoleName::kLeader) {
    leader_crashed_at_ = stage_.now;
  }
  member.crash(rng.chance(1, 2) ? Member::End::kPowerCut : Member::End::kKilled);
  ended(member);
}

void Nemesis::ended(Member& member) {
  Prng& rng = stage_.nemesis_rng;
  // A supervisor may restart it at once, which is when lost volatile state matters most.
  const bool at_once = rng.chance(1, 3);
  const Duration most = at_once ? milliseconds(20) : stage_.swarm.down_max;
  stage_.after(up_to(rng, most), Restart{member.number()});
  if (!stage_.swarm.closes_connections) return;
  for (const auto& other : members_) {
    if (other.get() == &member || !network_.connected(member.number(), other->number())) continue;
    stage_.schedule.add(
        network_.behind(member.number(), other->number()) + exponential(rng, milliseconds(2)),
        PeerHint{PeerHint::What::kClosed, other->number(), member.number(), other->life()});
  }
}

void Nemesis::leads(Term term) {
  stage_.reached(Situation::kLeaderElected);
  if (!newest_leader_term_.is_zero()) {
    stage_.reached(Situation::kLeaderReplaced);
    if (term > newest_leader_term_ + 1) stage_.reached(Situation::kElectionUndecided);
  }
  if (!transferred_from_.is_zero() && term == transferred_from_ + 1) {
    stage_.reached(Situation::kTransferred);
  }
  newest_leader_term_ = std::max(newest_leader_term_, term);
  if (leader_crashed_at_ &&
      stage_.now - *leader_crashed_at_ < stage_.swarm.core.election_timeout_min / 2) {
    stage_.reached(Situation::kFastFailover);
  }
  leader_crashed_at_.reset();
}

void Nemesis::pause(Member& member, Prng& rng) {
  if (!member.running() || member.paused()) return;
  member.pause();
  stage_.after(up_to(rng, stage_.swarm.pause_max), Resume{member.number(), member.life()});
}

void Nemesis::jump_wall_clock(Prng rng) {
  anyone(rng).jump_wall_clock(seconds(rng.below(10'000)) - seconds(5000));
}

// -------------------------------------------------------------------------------------------------
// The network

void Nemesis::begin_partition(Prng rng) {
  stage_.log_event("a partition begins");
  stage_.reached(Situation::kPartition);
  // Cutting off a leader that has clients is what makes logs diverge.
  const std::uint64_t favourite = leader_or_anyone(rng).number();
  network_.partition(rng, members_.size(), favourite);
}

void Nemesis::heal_partition() {
  if (stage_.now < cut_off_until_) return;
  stage_.log_event("the partition heals");
  network_.heal_partition();
}

void Nemesis::clog_someone(Prng rng) {
  const Member& member = leader_or_anyone(rng);
  std::optional<std::uint64_t> to;
  if (rng.chance(1, 2)) to = anyone(rng).number();
  const Duration time = up_to(rng, stage_.swarm.clog_max);
  stage_.log_event("what {} sends {} is clogged for {} ms", member.id(),
                   to ? "to " + std::to_string(*to) : "to anybody", time / milliseconds(1));
  stage_.reached(Situation::kClog);
  network_.clog(member.number(), to, stage_.now + time);
}

void Nemesis::reset_someone(Prng rng) {
  const Member& member = leader_or_anyone(rng);
  const Member& peer = anyone(rng);
  if (&member == &peer) return;
  stage_.log_event("the connection from {} to {} is reset", member.id(), peer.id());
  stage_.reached(Situation::kReset);
  network_.reset(rng, member.number(), peer.number());
  for (const auto what : {PeerHint::What::kUnreachable, PeerHint::What::kClosed}) {
    const Member& told = what == PeerHint::What::kUnreachable ? member : peer;
    const Member& about = what == PeerHint::What::kUnreachable ? peer : member;
    stage_.after(exponential(rng, milliseconds(1)),
                 PeerHint{what, told.number(), about.number(), told.life()});
  }
}

void Nemesis::break_connections(Prng rng) {
  const Member& peer = leader_or_anyone(rng);
  stage_.log_event("connections with {} are closed", peer.id());
  for (const auto& member : members_) {
    if (member.get() == &peer || rng.chance(1, 6)) continue;
    stage_.after(
        exponential(rng, microseconds(300)),
        PeerHint{PeerHint::What::kClosed, member->number(), peer.number(), member->life()});
  }
}

// -------------------------------------------------------------------------------------------------
// Disks

void Nemesis::fill_disk(Prng rng) {
  Member& member = anyone(rng);
  stage_.log_event("the disk of {} is full", member.id());
  stage_.reached(Situation::kDiskFull);
  member.files().set_capacity(member.files().bytes_in_use());
  member.disk_full = true;
  stage_.after(up_to(rng, seconds(5)), Trouble{What::kSpace, member.number()});
}

void Nemesis::damage_someone(Prng rng) {
  Member& member = anyone(rng);
  if (!member.may_be_damaged || member.halted()) return;
  if (const auto what = damage(member.files(), rng)) {
    stage_.log_event("the disk of {} is damaged: {}", member.id(), *what);
    stage_.reached(Situation::kDamageDone);
    member.damaged = true;
  }
}

// -------------------------------------------------------------------------------------------------
// Operator actions: membership changes and leadership transfers, at any time and during any fault

namespace {

void add(std::vector<MemberId>& ids, MemberId id) {
  ids.insert(std::upper_bound(ids.begin(), ids.end(), id), id);
}

MemberId any_of(const std::vector<MemberId>& ids, Prng& rng) {
  return ids.empty() ? MemberId{} : ids[rng.below(ids.size())];
}

}  // namespace

Member* Nemesis::leader() {
  Member* leader = nullptr;
  for (const auto& member : members_) {
    if (!member->running() || member->paused() || member->role() != raft::RoleName::kLeader) {
      continue;
    }
    if (leader == nullptr || member->node().term() > leader->node().term()) leader = member.get();
  }
  return leader;
}

std::optional<raft::Configuration> Nemesis::draw_target(Prng& rng, const Member& leader) {
  raft::Configuration target = leader.node().status().configuration;
  target.outgoing.clear();
  const MemberId voter = any_of(target.voters, rng);
  const MemberId learner = any_of(target.learners, rng);
  // A removed member never rejoins under the same id.
  std::vector<MemberId> fresh;
  for (const auto& member : members_) {
    if (!member->started() && !target.contains(member->id())) fresh.push_back(member->id());
  }
  const MemberId newcomer = any_of(fresh, rng);
  const std::uint64_t what = rng.below(10);
  if (rng.chance(1, 6) && !target.learners.empty()) {
    // Many at once: the old voters and the new ones may have few in common.
    std::erase_if(target.voters, [&](MemberId) { return rng.chance(1, 2); });
    for (const MemberId id : std::exchange(target.learners, {})) add(target.voters, id);
  } else if (what < 4 && !newcomer.is_zero()) {
    add(target.learners, newcomer);
  } else if (what < 7 && !learner.is_zero()) {
    std::erase(target.learners, learner);
    add(target.voters, learner);
    // Half of the time it replaces another voter.
    if (rng.chance(1, 2)) std::erase(target.voters, voter);
  } else if (what < 8) {
    std::erase(target.voters, voter);
    add(target.learners, voter);
  } else if (what < 9 || learner.is_zero()) {
    std::erase(target.voters, voter);
  } else {
    std::erase(target.learners, learner);
  }
  if (target.voters.empty()) return std::nullopt;
  return target;
}

// The isolated leader appends more entries than the others will have when it rejoins. They may have
// cut their logs by then, so it receives a snapshot that is shorter than its own log.
void Nemesis::cut_off_with_work(Prng& rng, Member& leader) {
  stage_.log_event("{} is cut off", leader.id());
  std::array<bool, kMembersMax> alone{};
  alone[leader.number()] = true;
  network_.heal_partition();
  network_.separate(alone);
  const bool long_enough = rng.chance(1, 2);
  cut_off_until_ = stage_.now + up_to(rng, long_enough ? seconds(6) : stage_.swarm.partition_max);
  stage_.after(cut_off_until_ - stage_.now, Trouble{Trouble::What::kRejoin});
  for (std::uint64_t i = rng.below(long_enough ? 2000 : 100); i > 0; --i) {
    static_cast<void>(leader.propose(encode(Command{.stamp = leader.wall_clock()})));
  }
}

void Nemesis::change_members(Prng rng) {
  Member* leader = this->leader();
  if (leader == nullptr) return;
  if (has_fault(stage_.swarm, Fault::kPartitions) && rng.chance(1, 4)) {
    cut_off_with_work(rng, *leader);
  }
  // Sometimes request further changes without waiting for the first to finish.
  for (std::uint64_t i = 1 + (rng.chance(1, 4) ? rng.below(6) : 0); i > 0; --i) {
    if (leader->running()) change_members_once(rng, *leader);
  }
}

void Nemesis::change_members_once(Prng& rng, Member& leader) {
  const auto target = draw_target(rng, leader);
  if (!target) return;
  const raft::Configuration before = leader.node().status().configuration;
  stage_.log_event("{} is asked to change the membership to {}", leader.id(),
                   raft::describe(*target));
  if (const auto done = leader.change(*target); !done.ok()) {
    stage_.log_event("refused: {}", done.error().message);
    stage_.reached(Situation::kChangeRefused);
    return;
  }
  for (const MemberId id : target->learners) {
    Member& member = *members_[id.value() - 1];
    if (!before.contains(id) && !member.started()) {
      stage_.reached(Situation::kMemberAdded);
      member.start();
    }
  }
  for (const MemberId id : target->voters) {
    if (!before.is_voter(id)) stage_.reached(Situation::kLearnerPromoted);
  }
}

void Nemesis::transfer(Prng rng) {
  Member* leader = this->leader();
  if (leader == nullptr) return;
  const MemberId target =
      rng.chance(1, 3) ? MemberId{} : any_of(leader->node().status().configuration.voters, rng);
  stage_.log_event("{} is asked to transfer leadership to {}", leader->id(), target);
  const auto if_failed = rng.chance(1, 2) ? Member::IfFailed::kStay : Member::IfFailed::kStepDown;
  if (leader->transfer(target, if_failed).ok()) transferred_from_ = leader->node().term();
}

// Replaces the leader that sent a snapshot before the snapshot is installed.
void Nemesis::unseat(Prng rng, MemberId receiver) {
  Member* leader = this->leader();
  if (leader == nullptr) return;
  if (stage_.swarm.crash_every > Duration(0) && rng.chance(1, 4)) return crash(*leader, rng);
  // The member with the most log left is the most likely to send entries instead of a snapshot.
  Member* successor = nullptr;
  for (const MemberId id : leader->node().status().configuration.voters) {
    Member& member = *members_[id.value() - 1];
    if (&member == leader || id == receiver || !member.running()) continue;
    if (successor == nullptr || member.flushed() < successor->flushed()) successor = &member;
  }
  if (successor == nullptr) return;
  stage_.log_event("{} is asked to transfer leadership to {}", leader->id(), successor->id());
  if (leader->transfer(successor->id()).ok()) transferred_from_ = leader->node().term();
}

}  // namespace coord::sim
