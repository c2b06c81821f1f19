#include "tests/sim/cluster/ailments.h"

#include <array>
#include <functional>

namespace coord::sim::cluster {

namespace {

void every(Simulation& simulation, std::function<Duration()> step) {
  const Duration pause = step();
  simulation.after(pause, [&simulation, step = std::move(step)] { every(simulation, step); });
}

void wall_peer_port(const Patient& patient, Prng) {
  patient.network.wall(Network::kEverybody, Member::peer_address(patient.member.host()));
}
void wall_client_port(const Patient& patient, Prng) {
  patient.network.wall(Network::kEverybody, Member::client_address(patient.member.host()));
}
void wall_both_ports(const Patient& patient, Prng rng) {
  wall_peer_port(patient, rng);
  wall_client_port(patient, rng);
}
void wall_dials(const Patient& patient, Prng) {
  for (const Host other : patient.others) {
    patient.network.wall(patient.member.host(), Member::peer_address(other));
  }
}
// Any set of links, each for packets or for connections, in one direction.
void break_some_links(const Patient& patient, Prng rng) {
  const Host host = patient.member.host();
  for (const Host other : patient.others) {
    const auto [from, to] = rng.chance(1, 2) ? std::pair(host, other) : std::pair(other, host);
    const std::uint64_t how = rng.below(3);
    if (how == 0) patient.network.cut(from, to);
    if (how == 1) patient.network.wall(from, Member::peer_address(to));
  }
}
void lose_packets(const Patient& patient, Prng rng) {
  patient.network.impairments[patient.member.host()].loss_percent = rng.between(5, 60);
}
void lose_large_packets_in(const Patient& patient, Prng) {
  patient.network.lose_large_packets(Network::kEverybody, patient.member.host());
}
void lose_large_packets_out(const Patient& patient, Prng) {
  patient.network.lose_large_packets(patient.member.host(), Network::kEverybody);
}
void delay_packets(const Patient& patient, Prng rng) {
  patient.network.impairments[patient.member.host()].delay =
      between(rng, milliseconds(50), milliseconds(1500));
}

template <Disk& (Member::*disk)()>
void slow_down(const Patient& patient, Prng rng) {
  (patient.member.*disk)().extra = between(rng, milliseconds(150), seconds(3));
}
template <Disk& (Member::*disk)()>
void hang(const Patient& patient, Prng) {
  (patient.member.*disk)().extra = std::chrono::hours(1);
}
template <Disk& (Member::*disk)()>
void fill(const Patient& patient, Prng) {
  patient.member.has_bad_disk = true;
  (patient.member.*disk)().files.set_capacity(0);
}
template <Disk& (Member::*disk)()>
void fail_syncs(const Patient& patient, Prng rng) {
  patient.member.has_bad_disk = true;
  every(patient.simulation, [&member = patient.member, rng]() mutable {
    (member.*disk)().files.fail_next_sync();
    return up_to(rng, seconds(4));
  });
}

void stutter(const Patient& patient, Prng rng) {
  patient.member.log_disk().stutter = between(rng, milliseconds(500), seconds(2));
}

void starve(const Patient& patient, Prng rng) {
  const Duration gap = between(rng, milliseconds(50), milliseconds(900));
  const Duration slice = between(rng, milliseconds(5), milliseconds(50));
  every(patient.simulation, [&member = patient.member, gap, slice] {
    member.deschedule(gap);
    return gap + slice;
  });
}
void set_clock_wrong(const Patient& patient, Prng rng) {
  const Duration error = between(rng, seconds(10), std::chrono::hours(24 * 365));
  patient.member.set_wall_offset(rng.chance(1, 2) ? error : -error);
}
void crash_again_and_again(const Patient& patient, Prng rng) {
  every(patient.simulation, [&member = patient.member, rng]() mutable {
    if (member.has_process()) {
      member.end(rng.chance(1, 4) ? Disk::End::kPowerCut : Disk::End::kKilled);
      return up_to(rng, seconds(1));
    }
    member.start();
    return up_to(rng, seconds(3));
  });
}

constexpr std::array kAilments = {
    Ailment{"firewall", wall_both_ports},
    Ailment{"peer-port", wall_peer_port},
    Ailment{"client-port", wall_client_port},
    Ailment{"no-dials", wall_dials},
    Ailment{"some-links", break_some_links},
    Ailment{"loss", lose_packets},
    Ailment{"large-in", lose_large_packets_in},
    Ailment{"large-out", lose_large_packets_out},
    Ailment{"delay", delay_packets},
    Ailment{"slow-log", slow_down<&Member::log_disk>},
    Ailment{"slow-state", slow_down<&Member::state_disk>},
    Ailment{"stuttering-log", stutter},
    Ailment{"hung-log", hang<&Member::log_disk>},
    Ailment{"hung-state", hang<&Member::state_disk>},
    Ailment{"full-log", fill<&Member::log_disk>},
    Ailment{"full-state", fill<&Member::state_disk>},
    Ailment{"failing-log", fail_syncs<&Member::log_disk>},
    Ailment{"failing-state", fail_syncs<&Member::state_disk>},
    Ailment{"starved", starve},
    Ailment{"clock", set_clock_wrong},
    Ailment{"crash-loop", crash_again_and_again},
};

}  // namespace

std::span<const Ailment> all_ailments() {
  return kAilments;
}

}  // namespace coord::sim::cluster
