#include "tests/sim/cluster/nemesis.h"

#include <algorithm>
#include <array>
#include <utility>

#include "raft/core/quorum.h"

namespace coord::sim::cluster {

void Nemesis::start() {
  started_ = true;
  repeat(swarm_.partition_every, &Nemesis::partition);
  repeat(swarm_.reset_every, &Nemesis::reset);
  repeat(swarm_.crash_every, &Nemesis::crash);
  repeat(swarm_.outage_every, &Nemesis::outage);
  repeat(swarm_.slow_disk_every, &Nemesis::slow_disk);
  repeat(swarm_.damage_every, &Nemesis::damage);
  repeat(swarm_.suspend_every, &Nemesis::suspend);
  repeat(swarm_.client_cut_every, &Nemesis::cut_client);
  repeat(swarm_.clock_jump_every, &Nemesis::jump_clock);
  repeat(swarm_.stall_every, &Nemesis::stall);
  repeat(swarm_.elections_every, &Nemesis::elections);
}

void Nemesis::repeat(Duration mean, Injector inject) {
  if (mean == Duration(0)) return;
  const Duration pause = exponential(simulation_.nemesis_rng, mean);
  simulation_.after(pause, [this, mean, inject] {
    if (simulation_.healed) return;
    const Prng rng = simulation_.nemesis_rng.split();
    repeat(mean, inject);
    if (!simulation_.plan.troubles.has(++simulation_.troubles)) return;
    simulation_.log_event("trouble {}", simulation_.troubles);
    (this->*inject)(rng);
  });
}

void Nemesis::heal() {
  simulation_.healed = true;
  network_.heal();
  for (const auto& member : members_) {
    member->set_disk_mean(swarm_.disk_mean);
    member->set_stall(Member::Stall::kNone);
    member->set_suspended(false);
    member->start();
  }
  // Membership changes that are in flight settle first.
  simulation_.after(seconds(2), [this] {
    for (const auto& member : members_) {
      if (member->damage_found() && is_needed(*member)) member->repair();
    }
  });
}

// Progress is guaranteed only with a majority of undamaged members, and a first start needs more.
bool Nemesis::is_needed(const Member& damaged) const {
  return std::ranges::any_of(members_, [&](const auto& member) {
    if (!member->runs()) return false;
    const auto is_undamaged = [&](MemberId id) { return id != damaged.id(); };
    return member->awaits_first_start() ||
           !raft::reached_by_quorum(member->server().node().status().configuration, true,
                                    is_undamaged);
  });
}

Member* Nemesis::leader() {
  for (const auto& member : members_) {
    if (!member->runs() || member->suspended()) continue;
    if (member->server().node().confirmed_leader()) return member.get();
  }
  return nullptr;
}

Member& Nemesis::random_member(Prng& rng) {
  return *members_[rng.below(members_.size())];
}

Member& Nemesis::pick_target(Prng& rng) {
  Member& other = random_member(rng);
  Member* const current_leader = leader();
  return current_leader != nullptr && rng.chance(1, 2) ? *current_leader : other;
}

// Isolates one member, splits the cluster, or leaves a bridge or a ring; in one or both directions.
void Nemesis::partition(Prng rng) {
  if (swarm_.long_isolation && simulation_.now() < partition_ends_) return;
  network_.heal();
  const auto count = static_cast<Host>(members_.size());
  const std::uint64_t shape = swarm_.long_isolation ? 0 : rng.below(4);
  const Host alone = pick_target(rng).host();
  const std::uint64_t side = 1 + rng.below((std::uint64_t{1} << count) - 1);
  const bool one_way = rng.chance(1, 3);
  const auto separated = [&](Host a, Host b) {
    switch (shape) {
      case 0:
        return a == alone || b == alone;
      case 1:
        return (side >> (a - 1) & 1) != (side >> (b - 1) & 1);
      case 2:  // a bridge: one reaches both sides
        return a != alone && b != alone && a % 2 != b % 2;
      default:  // a ring
        return (a + 1) % count != b % count && (b + 1) % count != a % count;
    }
  };
  for (Host a = 1; a <= count; ++a) {
    for (Host b = 1; b <= count; ++b) {
      if (a == b || !separated(a, b) || (one_way && a < b)) continue;
      network_.cut(a, b);
    }
  }
  simulation_.reached(one_way ? Situation::kClusterOneWayCut : Situation::kClusterPartition);
  simulation_.log_event("partition {}{}", shape, one_way ? ", one way" : "");
  const Duration time =
      swarm_.long_isolation ? swarm_.partition_max : up_to(rng, swarm_.partition_max);
  partition_ends_ = simulation_.now() + time;
  simulation_.after(time, [this, number = ++partition_] {
    if (number != partition_ || simulation_.healed) return;
    simulation_.log_event("the partition ends");
    network_.heal();
  });
}

void Nemesis::reset(Prng rng) {
  const Host one = pick_target(rng).host();
  // Another member, or all of the clients.
  const Host other = random_member(rng).host();
  if (one != other) return network_.reset(one, other);
  for (Host client = kFirstClient; client < kFirstClient + swarm_.clients; ++client) {
    network_.reset(one, client);
  }
}

void Nemesis::crash(Prng rng) {
  const bool all = rng.chance(1, 10);
  if (!all) return end(pick_target(rng), rng);
  for (const auto& member : members_) end(*member, rng);
}

void Nemesis::crash_leader_now() {
  // After the entry has been applied, but before any message that the leader sends arrives.
  simulation_.after(Duration(0), [this] {
    Prng rng = simulation_.nemesis_rng.split();
    Member* const current_leader = leader();
    if (simulation_.healed || current_leader == nullptr || rng.chance(1, 2)) return;
    if (simulation_.plan.troubles.has(++simulation_.troubles)) end(*current_leader, rng);
  });
}

void Nemesis::disturb_rise() {
  Prng rng = simulation_.nemesis_rng.split();
  if (!started_ || rng.chance(1, 2)) return;
  simulation_.after(up_to(rng, 2 * swarm_.delay_mean + swarm_.disk_mean), [this, rng]() mutable {
    if (simulation_.healed || !simulation_.plan.troubles.has(++simulation_.troubles)) return;
    simulation_.log_event("trouble {}, during the rise", simulation_.troubles);
    simulation_.reached(Situation::kClusterRiseDisturbed);
    constexpr std::array kInjectors = {&Nemesis::crash, &Nemesis::crash, &Nemesis::partition,
                                       &Nemesis::stall, &Nemesis::reset};
    const Injector inject = kInjectors[rng.below(kInjectors.size())];
    (this->*inject)(rng);
  });
}

void Nemesis::end(Member& member, Prng& rng) {
  const bool power = rng.chance(1, 2);
  // A supervisor may restart it immediately.
  const Duration down = rng.chance(1, 3) ? milliseconds(20) : up_to(rng, swarm_.down_max);
  if (!member.has_process()) return;
  simulation_.reached(power ? Situation::kClusterPowerCut : Situation::kClusterKill);
  member.end(power ? Disk::End::kPowerCut : Disk::End::kKilled);
  simulation_.after(down, [&member] { member.start(); });
}

// Kills all members but one, which lives through the outage and often leads again after it.
void Nemesis::outage(Prng rng) {
  const Member& survivor = pick_target(rng);
  const Duration down = between(rng, seconds(4), seconds(7));
  for (const auto& member : members_) {
    if (!member->runs() || (member.get() == &survivor && members_.size() > 1)) continue;
    member->end(Disk::End::kKilled);
    simulation_.after(down, [&killed = *member] { killed.start(); });
  }
}

void Nemesis::slow_disk(Prng rng) {
  Member& member = pick_target(rng);
  member.set_disk_mean(between(rng, milliseconds(20), milliseconds(300)));
  simulation_.reached(Situation::kClusterSlowDisk);
  simulation_.after(up_to(rng, seconds(4)),
                    [this, &member] { member.set_disk_mean(swarm_.disk_mean); });
}

// Stalls the disks of one member or of all. A crash may end the stall, and lose what it held up.
void Nemesis::stall(Prng rng) {
  const Member& target = pick_target(rng);
  const bool all = rng.chance(1, 2);
  const auto stall = rng.chance(1, 2) ? Member::Stall::kLog : Member::Stall::kBoth;
  const bool crashes = rng.chance(1, 3);
  const Duration time = up_to(rng, seconds(4));
  simulation_.log_event("the disks of {} stall", all ? "all members" : Member::name(target.host()));
  simulation_.reached(all                   ? Situation::kClusterAllStalled
                      : &target == leader() ? Situation::kClusterLeaderStalled
                                            : Situation::kClusterFollowerStalled);
  for (const auto& member : members_) {
    if (!all && member.get() != &target) continue;
    member->set_stall(stall);
    simulation_.after(time, [this, crashes, &stalled = *member, own = rng.split()]() mutable {
      if (crashes && !simulation_.healed) end(stalled, own);
      stalled.set_stall(Member::Stall::kNone);
    });
  }
}

// Restarts several leaders in a row, each before a TTL has passed.
void Nemesis::elections(Prng rng) {
  Duration delay(0);
  for (std::uint64_t left = rng.between(3, 6); left > 0; --left) {
    simulation_.after(delay, [this, is_last = left == 1] {
      Member* const deposed = leader();
      if (simulation_.healed || deposed == nullptr) return;
      if (is_last) simulation_.reached(Situation::kClusterRepeatedElections);
      deposed->end(Disk::End::kKilled);
      simulation_.after(milliseconds(20), [deposed] { deposed->start(); });
    });
    delay += between(rng, seconds(1), seconds(2));
  }
}

void Nemesis::suspend(Prng rng) {
  Member& member = pick_target(rng);
  member.set_suspended(true);
  if (member.suspended()) simulation_.reached(Situation::kClusterSuspended);
  simulation_.after(up_to(rng, swarm_.down_max / 2), [&member] { member.set_suspended(false); });
}

// Often for longer than its sessions' TTL.
void Nemesis::cut_client(Prng rng) {
  const Host client = kFirstClient + static_cast<Host>(rng.below(swarm_.clients));
  simulation_.log_event("client {} is cut off", client);
  simulation_.reached(Situation::kClusterClientCut);
  for (const auto& member : members_) {
    network_.cut(client, member->host());
    network_.cut(member->host(), client);
  }
  simulation_.after(up_to(rng, swarm_.partition_max), [this, client] { network_.heal(client); });
}

void Nemesis::jump_clock(Prng rng) {
  Member& member = pick_target(rng);
  member.set_wall_offset(up_to(rng, std::chrono::hours(10)));
  simulation_.reached(Situation::kClusterClockJump);
}

// At most one member per run, so that a majority stays undamaged.
void Nemesis::damage(Prng rng) {
  Member& member = random_member(rng);
  if (std::exchange(damaged_, true) || members_.size() < 3) return;
  member.end(Disk::End::kKilled);
  member.damage(rng);
  member.start();
}

}  // namespace coord::sim::cluster
