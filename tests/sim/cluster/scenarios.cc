// The dangerous cases of a cluster file, each with what must happen, and a random mix of them.
#include <algorithm>
#include <iterator>
#include <string_view>

#include "tests/sim/cluster/deployment.h"

namespace coord::sim::cluster {

namespace {

void expect(bool holds, const char* otherwise) {
  if (!holds) violated("{}", otherwise);
}

Host any_listed(Deployment& d) {
  return static_cast<Host>(d.rng.between(1, d.file.members));
}
// The listed host that is `steps` after `host`.
Host after(const Deployment& d, Host host, Host steps) {
  return (host + steps - 1) % d.file.members + 1;
}

ClusterId run_with(Deployment& d, Host members) {
  d.file.members = members;
  d.publish();
  d.start();
  return d.converge();
}

// What the log tells a person to do when a majority of the volumes is lost.
void found_again(Deployment& d) {
  d.file.found_before.reset();
  d.publish(Duration(0));
  d.run_for(Duration(1));
  d.empty_all();
  d.converge();
  if (d.file.restores) d.expect_backup_restored();
}

void all_volumes_lost(Deployment& d) {
  d.file.found_before = d.simulation.now() + seconds(20);
  const ClusterId first = run_with(d, 3);
  d.empty_all();
  const ClusterId second = d.converge();
  expect(second != first, "the cluster is founded again with the same id");
  d.save_backup(d.leader());
  d.simulation.run_until(std::max(d.simulation.now(), *d.file.found_before));
  d.empty_all();
  d.expect_no_change("after the deadline");
  d.expect_logged("found-before");
  d.file.found_before = d.simulation.now() + seconds(60);
  d.file.restores = d.rng.chance(1, 2);
  run_with(d, 3);
  expect(d.clusters() == 3, "the cluster is founded again with an earlier id");
  if (d.file.restores) d.expect_backup_restored();
}

// With a backup at hand, and before the deadline.
void majority_lost(Deployment& d) {
  const ClusterId cluster = run_with(d, d.rng.chance(1, 2) ? 3 : 5);
  d.save_backup(d.leader());
  d.file.restores = true;
  run_with(d, d.file.members);
  const Host survivor = any_listed(d);
  d.isolate(survivor);
  Member* lost = nullptr;
  for (Host i = 1; i < d.file.members; ++i) lost = &d.empty(after(d, survivor, i));
  d.expect_no_change("while the only member with data is silent");
  d.network.heal();
  d.expect_no_change("without the old quorum");
  d.expect_logged("snapshot recover");
  if (d.file.members == 3) {
    d.bring_back(*lost);
    expect(d.converge() == cluster, "a returned volume does not restore the quorum");
  } else {
    d.save_backup(d.at(survivor));
    found_again(d);
  }
}

// The founders come back blank, with the file of their first start.
void founders_lost(Deployment& d) {
  const ClusterId cluster = run_with(d, 3);
  run_with(d, 7);
  d.run_for(seconds(2));
  d.file.members = 3;
  for (Host host = 1; host <= 3; ++host) {
    d.deliver(host);
    d.empty(host);
  }
  d.run_for(seconds(20));
  expect(d.clusters() == 1, "a second cluster is founded within reach of the first");
  expect(run_with(d, 7) == cluster, "the founders do not join the cluster");
}

void partition_at_first_start(Deployment& d) {
  d.file.members = d.rng.chance(1, 2) ? 3 : 5;
  d.isolate(any_listed(d));
  d.publish();
  d.start();
  d.expect_no_change("before all members have answered");
  for (Host host = 1; host <= d.file.members; ++host) {
    expect(!d.at(host).runs(), "a member begins to found before all have answered");
  }
  d.network.heal();
  d.converge();
}

void volume_lost_while_founding(Deployment& d) {
  d.publish();
  d.start();
  const Host host = any_listed(d);
  d.simulation.run_until(d.simulation.now() + seconds(20), [&] { return d.at(host).runs(); });
  const auto has_committed = [&d] { return d.clusters() > 0; };
  d.simulation.run_until(d.simulation.now() + up_to(d.rng, seconds(3)), has_committed);
  d.empty(host);
  // A founder that has not completed its first start cannot show that its own disk was never lost.
  // So this loss can cost the quorum even after the first election.
  if (!d.simulation.run_until(d.simulation.now() + seconds(90), [&] { return d.matches_file(); })) {
    d.expect_logged(has_committed() ? "snapshot recover" : "empty their data directories");
    d.empty_all();
  }
  d.converge();
}

void old_pod_returns(Deployment& d) {
  const ClusterId cluster = run_with(d, 3);
  const Host host = any_listed(d);
  Member& old = d.empty(host);
  d.converge();
  old.move_to(Deployment::kHosts);
  old.attached = true;
  old.start();
  d.expect_no_change("because a replaced member has returned");
  expect(!old.runs(), "the id of a replaced member is not refused");
  d.at(host).end(Disk::End::kKilled);
  d.expect_no_change("because a replaced member answers at another address");
  expect(old.cluster() == cluster, "a replaced member erases its data without a vacancy");
  run_with(d, 3);
}

void earlier_volume_returns(Deployment& d) {
  const ClusterId first = run_with(d, 3);
  const Host host = any_listed(d);
  Member& old = d.empty(host);
  if (d.rng.chance(1, 2)) old.mark_damaged();
  d.empty_all();
  const ClusterId second = d.converge();
  Member& current = d.bring_back(old);
  d.expect_no_change("for the volume of an earlier cluster");
  d.expect_writes();
  expect(old.cluster() == first, "the volume of an earlier cluster is erased");
  d.bring_back(current);
  expect(d.converge() == second, "the cluster does not survive the volume of an earlier one");
}

void members_stop(Deployment& d) {
  const ClusterId cluster = run_with(d, 5);
  const raft::Configuration before = d.members_of(cluster);
  const Host first = any_listed(d);
  d.at(first).end(Disk::End::kPowerCut);
  d.at(after(d, first, 1)).end(Disk::End::kKilled);
  d.expect_no_change("although the list is unchanged");
  d.expect_writes();
  expect(d.members_of(run_with(d, 5)) == before, "members that return are replaced");
}

void no_quorum(Deployment& d) {
  const ClusterId cluster = run_with(d, 5);
  const Host first = any_listed(d);
  for (Host i = 0; i < 3; ++i) d.at(after(d, first, i)).end(Disk::End::kKilled);
  d.at(first).mark_damaged();
  d.at(first).start();
  d.file.members = 4;
  d.publish();
  d.expect_no_change("without a quorum");
  d.at(5).start();
  expect(run_with(d, 4) == cluster, "the cluster does not survive the loss of its quorum");
}

void no_agreed_list(Deployment& d) {
  run_with(d, 5);
  d.run_for(seconds(2));
  const Host leader = d.leader().host();
  d.file.members = static_cast<Host>(d.rng.between(3, 4));
  d.deliver(leader);
  d.deliver(leader % 5 + 1);
  d.expect_no_change("although only a minority has the list");
  run_with(d, d.file.members);
}

// Leaves at least three voters.
void draw_roles(Deployment& d) {
  d.file.learners.clear();
  for (Host i = 3; i < d.file.members; ++i) d.file.learners.insert(any_listed(d));
}

void roles(Deployment& d) {
  d.file.members = 5;
  const Host absent = any_listed(d);
  d.file.learners = {absent, after(d, absent, 1)};
  d.isolate(absent);
  d.publish();
  d.start();
  d.expect_no_change("before a learner has answered");
  d.network.heal();
  const ClusterId cluster = d.converge();
  d.empty(absent);
  d.converge();
  const raft::Configuration before = d.members_of(cluster);

  const Host leader = d.leader().host();
  d.file.learners = {absent, leader};
  d.deliver(leader);
  d.expect_no_change("although only the leader has the new roles");
  run_with(d, 5);

  d.file.learners.clear();
  run_with(d, 5);
  for (Host i = 0; i < 2; ++i) d.at(after(d, absent, i)).end(Disk::End::kKilled);
  d.file.learners = {after(d, absent, 2), after(d, absent, 3)};
  d.publish();
  d.expect_no_change("although the remaining voters have no quorum");
  d.expect_writes();
  expect(d.members_of(run_with(d, 5)).members() == before.members(),
         "a change of role replaces a member");

  for (Host host = 1; host <= d.file.members; ++host) {
    if (!d.file.learners.contains(host)) d.empty(host);
  }
  d.expect_no_change("although the learners still have the data");
  d.expect_logged("snapshot recover");
  d.save_backup(d.at(*d.file.learners.begin()));
  for (const Host host : d.file.learners) d.at(host).end(Disk::End::kKilled);
  d.expect_no_change("because the learners were stopped for a recovery");
  d.file.restores = true;
  found_again(d);
}

// Edits, lost and returning volumes, and the faults of the seed's swarm.
template <bool kWithLearners>
void random_life(Deployment& d) {
  d.swarm.damage_every = Duration(0);
  d.file.members = static_cast<Host>(d.rng.between(3, 5));
  if (kWithLearners) draw_roles(d);
  if (d.rng.chance(1, 2)) d.file.found_before = d.simulation.now() + up_to(d.rng, seconds(30));
  d.publish();
  d.start();
  d.nemesis.start();
  const bool is_careful = d.rng.chance(1, 2);  // no second loss before the first is made good
  bool may_need_person = false;
  std::vector<Member*> detached;
  const Instant end = d.simulation.now() + 3 * d.simulation.plan.with_faults;
  while (d.simulation.now() < end) {
    d.run_for(exponential(d.rng, seconds(5)));
    const Host host = any_listed(d);
    const std::uint64_t what = d.rng.below(9);
    const bool is_risky = what < 4 ? d.clusters() == 0 : what == 8 || !d.matches_file();
    if (!d.simulation.plan.troubles.has(++d.simulation.troubles) || (is_risky && is_careful))
      continue;
    may_need_person |= is_risky;
    if (what < 3) {
      d.file.members = static_cast<Host>(d.rng.between(3, 5));
      if (kWithLearners) draw_roles(d);
      d.start();
    } else if (what == 3) {
      if (!d.file.moved.insert(host).second) d.file.moved.erase(host);
    } else if (what == 4) {
      d.at(host).mark_damaged();
      d.at(host).start();
    } else if (what == 5 && !detached.empty()) {
      Member*& volume = detached[d.rng.below(detached.size())];
      may_need_person |= volume->cluster() != d.at(1).cluster();
      volume = &d.bring_back(*volume);
    } else if (what < 8) {
      detached.push_back(&d.empty(host));
    } else if (const Member* const leader = d.nemesis.leader()) {
      if (!std::exchange(d.file.restores, true)) d.save_backup(*leader);
      d.file.found_before = d.simulation.now() + up_to(d.rng, seconds(30));
      for (Host each = 1; each <= d.file.members; ++each) detached.push_back(&d.empty(each));
    }
    d.publish(seconds(8));
  }
  d.simulation.log_event("everything is healed");
  d.nemesis.heal();
  d.file.found_before.reset();
  d.publish();
  d.run_for(seconds(20));
  if (may_need_person) {
    const Member* const leader = d.nemesis.leader();
    if (leader == nullptr) return found_again(d);
    const ClusterId cluster = leader->cluster();
    for (Host host = 1; host <= d.file.members; ++host) {
      const bool is_foreign = d.at(host).runs() || !d.at(host).cluster().is_zero();
      if (is_foreign && d.at(host).cluster() != cluster) d.empty(host);
    }
  }
  d.converge();
  expect(may_need_person || d.clusters() == 1, "a second cluster is founded");
}

struct Scenario {
  std::string_view name;
  void (*play)(Deployment&);
};
constexpr Scenario kScenarios[] = {{"all-volumes-lost", all_volumes_lost},
                                   {"majority-lost", majority_lost},
                                   {"founders-lost", founders_lost},
                                   {"partition-at-first-start", partition_at_first_start},
                                   {"volume-lost-while-founding", volume_lost_while_founding},
                                   {"old-pod-returns", old_pod_returns},
                                   {"earlier-volume-returns", earlier_volume_returns},
                                   {"members-stop", members_stop},
                                   {"no-quorum", no_quorum},
                                   {"no-agreed-list", no_agreed_list},
                                   {"roles", roles},
                                   {"random", random_life<false>},
                                   {"random-roles", random_life<true>}};

}  // namespace

void play_scenario(Deployment& deployment) {
  const Plan& plan = deployment.simulation.plan;
  const Scenario* const scenario =
      plan.scenario == "each" ? &kScenarios[plan.seed % std::size(kScenarios)]
                              : std::ranges::find(kScenarios, plan.scenario, &Scenario::name);
  if (scenario == std::end(kScenarios)) violated("there is no scenario {}", plan.scenario);
  deployment.simulation.log_event("scenario {}", scenario->name);
  scenario->play(deployment);
}

}  // namespace coord::sim::cluster
