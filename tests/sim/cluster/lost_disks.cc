#include "tests/sim/cluster/lost_disks.h"

#include <algorithm>

namespace coord::sim::cluster {

namespace {
// Longer than a first start and an election.
constexpr Duration kRoundTime = seconds(6);
}  // namespace

void LostDisks::add(Member& member) {
  first_.push_back(&member);
  current_.push_back(&member);
  observe(member);
}

void LostDisks::observe(Member& member) {
  member.turn_observers.emplace_back([this](const Member& running) { check_position(running); });
}

// The first term of a cluster is random, so two clusters differ in the term of every entry.
void LostDisks::check_position(const Member& member) {
  if (member.server().node().applied().is_zero()) return;
  const ClusterId cluster = member.server().cluster();
  const raft::LogId applied = member.server().state().position().applied;
  if (applied_.try_emplace({cluster, applied.index}, applied.term).first->second != applied.term) {
    simulation_.fail("two clusters with the id {:016x} have committed entry {}", cluster.value(),
                     applied.index);
  }
  if (!clusters_.insert(cluster).second || clusters_.size() == 1) return;
  simulation_.reached(Situation::kClusterFoundedAgain);
  if (within_reach_.contains(member.host())) {
    simulation_.fail("{} founds a second cluster within reach of the first",
                     Member::name(member.host()));
  }
}

void LostDisks::run() {
  Prng rng = simulation_.nemesis_rng.split();
  const std::size_t hosts = current_.size();
  for (std::uint64_t rounds = 1 + rng.below(3); rounds > 0; --rounds) {
    lose(rng.chance(1, 3) ? 1 : rng.between(hosts / 2 + 1, hosts), rng);
  }
  lose(hosts, rng);
  expect_leader("after the loss of all disks");
  return_old_disk(rng);
}

void LostDisks::lose(std::size_t count, Prng& rng) {
  std::set<Host> lost;
  while (lost.size() < count) lost.insert(current_[rng.below(current_.size())]->host());
  simulation_.log_event("{} of {} disks are lost", count, current_.size());
  for (const Host host : lost) {
    Member*& member = current_[host - 1];
    member->end(rng.chance(1, 2) ? Disk::End::kPowerCut : Disk::End::kKilled);
    replacements_.push_back(
        member->with_new_disk(replacements_.size() + 1, truths_.emplace_back(simulation_)));
    member = replacements_.back().get();
    observe(*member);
  }
  within_reach_.clear();
  const bool cut_off = rng.chance(1, 3);
  for (const Member* survivor : current_) {
    if (!survivor->runs() || survivor->awaits_first_start()) continue;
    const raft::Configuration members = survivor->server().node().status().configuration;
    for (const Host host : lost) {
      if (cut_off) {
        network_.cut(host, survivor->host());
        network_.cut(survivor->host(), host);
      } else if (members.contains(MemberId(host))) {
        within_reach_.insert(host);
      }
    }
  }
  // Members that had joined would need an operator. Some founders crash during their first start.
  for (const Host host : lost) {
    Member& member = *current_[host - 1];
    if (!member.is_initial()) continue;
    simulation_.after(up_to(rng, seconds(2)), [&member] { member.start(); });
    if (!rng.chance(1, 3)) continue;
    simulation_.after(between(rng, seconds(2), seconds(4)), [&member] {
      member.end(Disk::End::kKilled);
      member.start();
    });
  }
  run_for(kRoundTime);
  network_.heal();
  run_for(kRoundTime);
}

void LostDisks::return_old_disk(Prng& rng) {
  const auto founders =
      static_cast<std::size_t>(std::ranges::count_if(first_, &Member::is_initial));
  if (founders < 3) return;
  const std::size_t index = rng.below(first_.size());
  simulation_.log_event("the first disk of {} returns", Member::name(first_[index]->host()));
  current_[index]->end(Disk::End::kKilled);
  first_[index]->start();
  run_for(kRoundTime);
  expect_leader("after the return of an old disk");
  first_[index]->end(Disk::End::kKilled);
}

void LostDisks::expect_leader(const char* when) {
  const auto has_leader = [this] {
    return std::ranges::any_of(current_, [](const Member* member) {
      return member->runs() && member->server().node().confirmed_leader();
    });
  };
  if (!simulation_.run_until(simulation_.now() + kRoundTime, has_leader)) {
    violated("there is no leader {}", when);
  }
}

}  // namespace coord::sim::cluster
