#include "tests/sim/cluster/nemesis.h"

#include <algorithm>
#include <utility>

#include "raft/core/quorum.h"

namespace coord::sim::cluster {

void Nemesis::start() {
  again(swarm_.partition_every, &Nemesis::partition);
  again(swarm_.reset_every, &Nemesis::reset);
  again(swarm_.crash_every, &Nemesis::crash);
  again(swarm_.slow_disk_every, &Nemesis::slow_disk);
  again(swarm_.damage_every, &Nemesis::damage);
  again(swarm_.suspend_every, &Nemesis::suspend);
  again(swarm_.client_cut_every, &Nemesis::cut_client);
  again(swarm_.clock_jump_every, &Nemesis::jump_clock);
}

void Nemesis::again(Duration mean, Move move) {
  if (mean == Duration(0)) return;
  const Duration pause = exponential(simulation_.nemesis_dice, mean);
  simulation_.after(pause, [this, mean, move] {
    if (simulation_.healed) return;
    const Prng dice = simulation_.nemesis_dice.split();
    again(mean, move);
    if (!simulation_.plan.troubles.has(++simulation_.troubles)) return;
    simulation_.log_event("trouble {}", simulation_.troubles);
    (this->*move)(dice);
  });
}

void Nemesis::heal() {
  simulation_.healed = true;
  network_.heal();
  for (const auto& member : members_) {
    member->set_disk_mean(swarm_.disk_mean);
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

// Progress is promised only to a majority of sound disks, and a first start needs more than that.
bool Nemesis::is_needed(const Member& damaged) const {
  return std::ranges::any_of(members_, [&](const auto& member) {
    if (!member->runs()) return false;
    const auto is_sound = [&](MemberId id) { return id != damaged.id(); };
    return member->awaits_first_start() ||
           !raft::reached_by_quorum(member->server().node().status().configuration, true, is_sound);
  });
}

Member* Nemesis::leader() {
  for (const auto& member : members_) {
    if (!member->runs() || member->suspended()) continue;
    if (member->server().node().confirmed_leader()) return member.get();
  }
  return nullptr;
}

Member& Nemesis::anyone(Prng& dice) {
  return *members_[dice.below(members_.size())];
}

Member& Nemesis::somebody(Prng& dice) {
  Member& other = anyone(dice);
  Member* const leads = leader();
  return leads != nullptr && dice.chance(1, 2) ? *leads : other;
}

// One member, a part of them, a chain or a ring of those who reach each other; both ways or one.
void Nemesis::partition(Prng dice) {
  if (swarm_.long_isolation && simulation_.now() < partition_ends_) return;
  network_.heal();
  const auto count = static_cast<Host>(members_.size());
  const std::uint64_t shape = swarm_.long_isolation ? 0 : dice.below(4);
  const Host alone = somebody(dice).host();
  const std::uint64_t side = 1 + dice.below((std::uint64_t{1} << count) - 1);
  const bool one_way = dice.chance(1, 3);
  const auto parted = [&](Host a, Host b) {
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
      if (a == b || !parted(a, b) || (one_way && a < b)) continue;
      network_.cut(a, b);
    }
  }
  simulation_.reached(one_way ? Situation::kClusterOneWayCut : Situation::kClusterPartition);
  simulation_.log_event("partition {}{}", shape, one_way ? ", one way" : "");
  const Duration time =
      swarm_.long_isolation ? swarm_.partition_max : up_to(dice, swarm_.partition_max);
  partition_ends_ = simulation_.now() + time;
  simulation_.after(time, [this, number = ++partition_] {
    if (number != partition_ || simulation_.healed) return;
    simulation_.log_event("the partition ends");
    network_.heal();
  });
}

void Nemesis::reset(Prng dice) {
  const Host one = somebody(dice).host();
  // Another member, or all of the clients.
  const Host other = anyone(dice).host();
  if (one != other) return network_.reset(one, other);
  for (Host client = kFirstClient; client < kFirstClient + swarm_.clients; ++client) {
    network_.reset(one, client);
  }
}

void Nemesis::crash(Prng dice) {
  const bool all = dice.chance(1, 10);
  if (!all) return end(somebody(dice), dice);
  for (const auto& member : members_) end(*member, dice);
}

void Nemesis::crash_leader_now() {
  // Not within the call that applies an entry, but before anything that it sends arrives.
  simulation_.after(Duration(0), [this] {
    Prng dice = simulation_.nemesis_dice.split();
    Member* const leads = leader();
    if (simulation_.healed || leads == nullptr || dice.chance(1, 2)) return;
    if (simulation_.plan.troubles.has(++simulation_.troubles)) end(*leads, dice);
  });
}

void Nemesis::end(Member& member, Prng& dice) {
  const bool power = dice.chance(1, 2);
  // Whoever watches over it may start it again at once.
  const Duration down = dice.chance(1, 3) ? milliseconds(20) : up_to(dice, swarm_.down_max);
  if (!member.runs()) return;
  simulation_.reached(power ? Situation::kClusterPowerCut : Situation::kClusterKill);
  member.end(power ? Disk::End::kPowerCut : Disk::End::kKilled);
  simulation_.after(down, [&member] { member.start(); });
}

void Nemesis::slow_disk(Prng dice) {
  Member& member = somebody(dice);
  member.set_disk_mean(between(dice, milliseconds(20), milliseconds(300)));
  simulation_.reached(Situation::kClusterSlowDisk);
  simulation_.after(up_to(dice, seconds(4)),
                    [this, &member] { member.set_disk_mean(swarm_.disk_mean); });
}

void Nemesis::suspend(Prng dice) {
  Member& member = somebody(dice);
  member.set_suspended(true);
  if (member.suspended()) simulation_.reached(Situation::kClusterSuspended);
  simulation_.after(up_to(dice, swarm_.down_max / 2), [&member] { member.set_suspended(false); });
}

// Often for longer than its sessions last.
void Nemesis::cut_client(Prng dice) {
  const Host client = kFirstClient + static_cast<Host>(dice.below(swarm_.clients));
  simulation_.log_event("client {} is cut off", client);
  simulation_.reached(Situation::kClusterClientCut);
  for (const auto& member : members_) {
    network_.cut(client, member->host());
    network_.cut(member->host(), client);
  }
  simulation_.after(up_to(dice, swarm_.partition_max), [this, client] { network_.heal(client); });
}

void Nemesis::jump_clock(Prng dice) {
  Member& member = somebody(dice);
  member.set_wall_offset(up_to(dice, std::chrono::hours(10)));
  simulation_.reached(Situation::kClusterClockJump);
}

// Of one member in a run, so that a majority has sound disks.
void Nemesis::damage(Prng dice) {
  Member& member = anyone(dice);
  if (std::exchange(damaged_, true) || members_.size() < 3) return;
  member.end(Disk::End::kKilled);
  member.damage(dice);
  member.start();
}

}  // namespace coord::sim::cluster
