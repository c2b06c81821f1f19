// -------------------------------------------------------------------------------------------------
// Operator actions: membership changes and leadership transfers, at any time and during any fault
#include <algorithm>
#include <utility>

#include "raft/core/describe.h"
#include "tests/sim/nemesis.h"

namespace coord::sim {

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
  stage_.tell("{} is cut off", leader.id());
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
  stage_.tell("{} is asked to change the membership to {}", leader.id(), raft::describe(*target));
  if (const auto done = leader.change(*target); !done.ok()) {
    stage_.tell("refused: {}", done.error().message);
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
  stage_.tell("{} is asked to transfer leadership to {}", leader->id(), target);
  if (leader->transfer(target).ok()) transferred_from_ = leader->node().term();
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
  stage_.tell("{} is asked to transfer leadership to {}", leader->id(), successor->id());
  if (leader->transfer(successor->id()).ok()) transferred_from_ = leader->node().term();
}

}  // namespace coord::sim
