#include "tests/sim/cluster/renewal_trials.h"

#include <algorithm>
#include <array>
#include <memory>
#include <utility>

#include "schema/model.h"
#include "schema/rpc/sync.h"
#include "tests/sim/cluster/foreign_renewers.h"

namespace coord::sim::cluster {

namespace {

// Beyond this, the age of a lease's last committed renewal delays an answer during a stall.
constexpr milliseconds kEarlyAgeMax{10'000};

constexpr std::size_t kTrialCount = 8;

struct TrialLease {
  milliseconds ttl{0};
  Duration age{0};  // when the fault begins
  LeaseId id = {};  // zero: the grant has failed
};

rpc::Task<void> grant_later(Renewer& renewer, Host member, Duration delay,
                            std::shared_ptr<TrialLease> lease) {
  co_await renewer.host().timer().afterDelay(to_kj(delay));
  const std::optional<LeaseId> id = co_await renewer.grant(member, lease->ttl);
  lease->id = id.value_or(LeaseId());
}

// How long a renewal may wait while the cluster clock does not advance. The clock runs a little
// into the stall, and the members' own may be 8 % off.
Duration excess_of(const TrialLease& lease) {
  return std::max<Duration>(lease.age * 12 / 10 + milliseconds(500) - kEarlyAgeMax, {});
}

struct StalledCall {
  Host member = 1;
  bool urgent = false;
  std::vector<TrialLease> leases = {};
  Instant stall_ends = {};
};

// A lease may wait for its excess, and for others for a tenth of its TTL. One that the others do
// not wait for is renewed again alone.
rpc::Task<void> expect_answers(Renewer& renewer, StalledCall stalled) {
  Simulation& simulation = renewer.host().simulation();
  Renewer::Call call{.member = stalled.member, .urgent = stalled.urgent};
  for (const TrialLease& lease : stalled.leases) call.leases.push_back(lease.id);
  const Instant sent = simulation.now();
  const Renewer::Answers answers = co_await renewer.renew(std::move(call));
  const Duration took = simulation.now() - sent;
  for (std::size_t i = 0; i < answers.size(); ++i) {
    const TrialLease& lease = stalled.leases[i];
    const Duration limit = excess_of(lease) + lease.ttl / 9 + seconds(1);
    if (sent + limit > stalled.stall_ends) continue;
    const bool is_left_behind = !answers[i].ok() && excess_of(lease) > Duration(0) &&
                                answers[i].error().code == ErrorCode::kDeadlineExceeded &&
                                std::ranges::any_of(answers, [](auto& one) { return one.ok(); });
    if (took > limit || !(answers[i].ok() || is_left_behind)) {
      simulation.fail(
          "in a stall of all disks, lease {} of {} ms, renewed {} ms before it, is answered after "
          "{} ms, in a call for {}: {}",
          lease.id, lease.ttl.count(), lease.age / milliseconds(1), took / milliseconds(1),
          answers.size(), answers[i].ok() ? "renewed" : answers[i].error().message);
    } else if (is_left_behind) {
      simulation.reached(Situation::kRenewalLeftBehind);
      StalledCall alone = stalled;
      alone.leases.assign(1, lease);
      renewer.host().begin(expect_answers(renewer, std::move(alone)));
    } else {
      simulation.reached(lease.age > kEarlyAgeMax ? Situation::kRenewedAfterExcess
                                                  : Situation::kRenewedInStall);
    }
  }
}

class RenewalTrial {
 public:
  explicit RenewalTrial(const TrialStage& stage)
      : stage_(stage), simulation_(stage.simulation), rng_(stage.simulation.nemesis_rng) {}

  void run() {
    constexpr std::array kTrials = {
        &RenewalTrial::lose_renewals,      &RenewalTrial::depose_leader,
        &RenewalTrial::delay_applying,     &RenewalTrial::stall_expiries,
        &RenewalTrial::repeat_elections,   &RenewalTrial::stall_all_disks,
        &RenewalTrial::lose_long_renewals, &RenewalTrial::lose_late_answers};
    static_assert(kTrials.size() == kTrialCount);
    const Truth& truth = host().truth();
    const auto is_ready = [&] {
      return truth.has_risen && truth.access_control == stage_.swarm.access;
    };
    if (!simulation_.run_until(simulation_.now() + seconds(20), is_ready))
      violated("the healthy cluster does not start");
    (this->*kTrials[simulation_.plan.seed % kTrials.size()])();
  }

 private:
  void lose_renewals() { lose_renewals_of(milliseconds(1500), milliseconds(5000)); }
  // The grace period after an outage does not cover these.
  void lose_long_renewals() { lose_renewals_of(milliseconds(11'000), milliseconds(22'000)); }

  // Renewals of every age are answered during a stall, and a crash takes them out of all logs.
  void lose_renewals_of(milliseconds ttl_min, milliseconds ttl_max) {
    const auto leases = grant(10, [&](std::size_t) {
      const auto ttl = std::chrono::ceil<milliseconds>(between(rng_, ttl_min, ttl_max));
      return TrialLease{.ttl = ttl, .age = between(rng_, ttl / 10, ttl - milliseconds(200))};
    });
    stall_all(Member::Stall::kLog);
    run_for(up_to(rng_, milliseconds(300)));
    for (const TrialLease& lease : leases) renew(any_member(), lease);
    run_for(milliseconds(150) + up_to(rng_, rng_.chance(1, 3) ? seconds(8) : milliseconds(200)));
    restart_all();
    for (auto left = rng_.below(3); left > 0; --left) {
      run_for(between(rng_, milliseconds(700), seconds(3)));
      rng_.chance(1, 2) ? transfer() : restart_all();
    }
    run_for(seconds(2));
  }

  // Renewals of long TTLs wait in a stall for their answers, and then a crash takes them out of all
  // logs. The stall's time counts for no lease, so the last answer is the one at risk.
  void lose_late_answers() {
    const seconds ttl(rng_.chance(1, 3) ? rng_.between(4, 120) : rng_.between(35, 60));
    const auto protocol = static_cast<Protocol>(simulation_.plan.seed / kTrialCount % 3);
    // A pong promises only two thirds of the TTL, so a ping must be later to put it at risk.
    const bool is_overdue = protocol == Protocol::kZooKeeper && rng_.chance(1, 2);
    const Duration age = between(rng_, ttl / 3, ttl / 2) + (is_overdue ? ttl / 3 : seconds(0));
    const ForeignLease lease{.protocol = protocol,
                             .member = any_member(),
                             .members = static_cast<Host>(stage_.members.size()),
                             .ttl = ttl,
                             .renew_at = simulation_.now() + age};
    const auto is_done = std::make_shared<bool>(false);
    host().begin(renew_late(stage_.renewer, lease).promise().then([is_done] { *is_done = true; }));
    run_for(age - up_to(rng_, milliseconds(300)));
    stall_all(Member::Stall::kLog);
    simulation_.run_until(simulation_.now() + ttl / 2, [&] { return *is_done; });
    restart_all();
    simulation_.run_until(simulation_.now() + ttl + seconds(25),
                          [&] { return stage_.renewer.checker().all_ended(ttl); });
  }

  // The leader is cut off, and mostly suspended, so that it misses how its successor ends leases.
  void depose_leader() {
    const auto leases = grant(9, [&](std::size_t) { return fresh_lease(seconds(4)); });
    Member& old = leader();
    for (const auto& other : stage_.members) {
      if (other.get() == &old) continue;
      stage_.network.cut(old.host(), other->host());
      stage_.network.cut(other->host(), old.host());
    }
    old.set_suspended(rng_.chance(3, 4));
    const auto has_successor = [&] {
      return stage_.nemesis.leader() != nullptr && stage_.nemesis.leader() != &old;
    };
    if (!simulation_.run_until(simulation_.now() + seconds(3), has_successor)) return;
    for (std::size_t i = 0; i < leases.size() * 2 / 3; ++i) inflict(leader().host(), leases[i]);
    run_for(up_to(rng_, seconds(2)));
    old.set_suspended(false);
    if (old.runs() && old.server().node().role() == raft::RoleName::kLeader)
      simulation_.reached(Situation::kRenewalAtDeposedLeader);
    for (const TrialLease& lease : leases) renew(old.host(), lease);
    run_for(up_to(rng_, seconds(2)));
  }

  // One of the leader's disks stalls under writes, so that followers may apply what it cannot.
  void delay_applying() {
    const auto leases = grant(20, [&](std::size_t) { return fresh_lease(seconds(3)); });
    Member& stalled = leader();
    (rng_.chance(3, 4) ? stalled.state_disk() : stalled.log_disk()).set_stalled(true);
    for (const TrialLease& lease : leases) {
      inflict(any_member(), lease);
      write_ballast();
      run_for(up_to(rng_, milliseconds(80)));
      renew(any_member(), lease);
      if (stalled.runs() && stalled.server().node().role() == raft::RoleName::kLeader &&
          stalled.server().node().status().last.index > stalled.server().node().applied() + 10)
        simulation_.reached(Situation::kRenewalAtLaggingLeader);
    }
    run_for(up_to(rng_, seconds(3)));
  }

  // Slow logs stall while leases expire one by one, so that an expiry is likely to be in them.
  void stall_expiries() {
    const milliseconds ttl(1500 + rng_.below(1500));
    for (const auto& member : stage_.members) member->log_disk().mean = milliseconds(30);
    const auto leases = grant(12, [&](std::size_t i) {
      return TrialLease{.ttl = ttl, .age = ttl + milliseconds(50) * static_cast<int>(i)};
    });
    stall_all(Member::Stall::kLog);
    run_for(up_to(rng_, milliseconds(300)));
    for (const TrialLease& lease : leases) renew(any_member(), lease);
    run_for(between(rng_, seconds(1), seconds(4)));
    if (rng_.chance(1, 4)) restart_all();
  }

  // No leader stays for a TTL, and each restarts it. About half of a short term counts for a lease.
  void repeat_elections() {
    constexpr milliseconds kTtl{2000};
    const auto leases = grant(4, [&](std::size_t) { return fresh_lease(kTtl); });
    for (const TrialLease& lease : leases) renew(any_member(), lease);
    const auto has_ended = [&](const TrialLease& lease) {
      return host().truth().has_ended(lease.id);
    };
    for (const Instant end = simulation_.now() + 6 * kTtl;
         !std::ranges::all_of(leases, has_ended);) {
      if (simulation_.now() > end && is_calm())
        violated("repeated elections keep an abandoned lease for six times its TTL");
      if (simulation_.now() > end) return;
      transfer();
      run_for(between(rng_, milliseconds(300), milliseconds(1500)));
    }
    simulation_.reached(Situation::kLeaseEndedUnderElections);
  }

  // Nothing commits, and renewals must be answered. They share calls, and the calls of a round
  // share a forwarded request.
  void stall_all_disks() {
    constexpr std::array kTtlsMs = {2000, 5000, 10'000, 20'000, 35'000, 45'000, 60'000, 60'000};
    const auto leases = grant(kTtlsMs.size(), [&](std::size_t i) {
      const milliseconds ttl(kTtlsMs[i]);
      const Duration age_max = std::min<Duration>(ttl / 2, seconds(19));
      return TrialLease{.ttl = ttl, .age = between(rng_, age_max / 2, age_max)};
    });
    const bool is_promised = is_calm();
    // One disk of the leader stalls first. Meanwhile the followers store what it cannot apply.
    const bool log_first = rng_.chance(1, 2);
    (log_first ? leader().log_disk() : leader().state_disk()).set_stalled(true);
    for (int i = 0; i < 20; ++i) {
      write_ballast();
      run_for(up_to(rng_, milliseconds(15)));
    }
    stall_all(log_first && rng_.chance(1, 2) ? Member::Stall::kLog : Member::Stall::kBoth);
    const Instant end = simulation_.now() + between(rng_, seconds(8), seconds(25));
    while (simulation_.now() < end && !leases.empty()) {
      StalledCall call{.member = any_member(),
                       .urgent = rng_.chance(1, 3),
                       .stall_ends = is_promised ? end : Instant()};
      for (auto calls = rng_.between(1, 3); calls > 0; --calls) {
        call.leases.clear();
        for (auto count = rng_.between(1, 3); count > 0; --count)
          call.leases.push_back(leases[rng_.below(leases.size())]);
        host().begin(expect_answers(stage_.renewer, call));
      }
      run_for(up_to(rng_, seconds(2)));
    }
  }

  // Grants `count` leases, each at such a time that all have their age on return.
  template <class Draw>
  std::vector<TrialLease> grant(std::size_t count, Draw draw) {
    std::vector<std::shared_ptr<TrialLease>> drawn;
    Duration longest = seconds(1);
    for (std::size_t i = 0; i < count; ++i) {
      drawn.push_back(std::make_shared<TrialLease>(draw(i)));
      longest = std::max(longest, drawn.back()->age);
    }
    for (const auto& member : stage_.members) host().begin(stage_.renewer.prepare(member->host()));
    for (const auto& lease : drawn)
      host().begin(grant_later(stage_.renewer, any_member(), longest - lease->age, lease));
    run_for(longest);
    std::vector<TrialLease> granted;
    for (const auto& lease : drawn) {
      if (!lease->id.is_zero()) granted.push_back(*lease);
    }
    simulation_.log_event("the trial begins, with {} leases", granted.size());
    return granted;
  }
  TrialLease fresh_lease(milliseconds ttl) {
    return {.ttl = ttl, .age = between(rng_, milliseconds(200), seconds(1))};
  }

  void renew(Host member, const TrialLease& lease) {
    host().begin(
        stage_.renewer.renew({member, {lease.id}, rng_.chance(1, 2)}).promise().ignoreResult());
  }
  void inflict(Host member, const TrialLease& lease) {
    const auto loss = rng_.chance(1, 2) ? Renewer::Loss::kRevoke : Renewer::Loss::kBreak;
    host().begin(stage_.renewer.inflict(member, lease.id, loss));
  }

  void stall_all(Member::Stall stall) {
    simulation_.log_event("all disks stall");
    for (const auto& member : stage_.members) member->set_stall(stall);
  }
  void restart_all() {
    for (const auto& member : stage_.members) {
      member->end(rng_.chance(1, 2) ? Disk::End::kPowerCut : Disk::End::kKilled);
      member->set_stall(Member::Stall::kNone);
    }
    run_for(milliseconds(20));
    for (const auto& member : stage_.members) member->start();
  }
  void write_ballast() {
    host().client().async_put("ballast", std::string(kLargeValueBytes, 'b'), {},
                              [](const Result<PutResult>&) {});
  }
  void transfer() {
    host().client().async_transfer_leadership(MemberId(), seconds(2),
                                              [](const Result<MemberId>&) {});
  }

  Member& leader() {
    const auto has_leader = [this] { return stage_.nemesis.leader() != nullptr; };
    if (!has_leader() && !simulation_.run_until(simulation_.now() + seconds(20), has_leader))
      violated("the cluster has no leader for the trial");
    return *stage_.nemesis.leader();
  }
  // No operator changes the members or the leader meanwhile.
  bool is_calm() const { return stage_.swarm.change_every == Duration(0); }
  Host any_member() { return stage_.members[rng_.below(stage_.members.size())]->host(); }
  ClientHost& host() { return stage_.renewer.host(); }
  void run_for(Duration time) { simulation_.run_until(simulation_.now() + time); }

  const TrialStage& stage_;
  Simulation& simulation_;
  Prng& rng_;
};

}  // namespace

void run_renewal_trial(const TrialStage& stage) {
  RenewalTrial(stage).run();
}

}  // namespace coord::sim::cluster
