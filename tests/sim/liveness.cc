// Liveness checks for a healed cluster: first a minimal quorum with the rest frozen, then all
// members. Within twenty election timeouts there must be a leader, a new write and read must
// succeed, and logs and states must be equal. After that, only heartbeats may be sent.
#include <algorithm>
#include <numeric>
#include <set>

#include "raft/core/inspect/describe.h"
#include "tests/sim/stage.h"
#include "tests/sim/world.h"

namespace coord::sim {

void World::stop_faults() {
  stage_.log_event("no more faults");
  stage_.healed = true;
  network_.stop_faults();
  stage_.swarm.sync_mean = std::min<Duration>(stage_.swarm.sync_mean, milliseconds(1));
  stage_.swarm.failed_syncs = 0;
  for (const auto& member : members_) {
    member->files().set_capacity(UINT64_MAX);
    member->disk_full = false;
    member->steady_clock();
  }
}

// The configuration that it uses, or will use when it runs: the newest in its log, committed or
// not.
raft::Configuration World::configuration_of(MemberId id) const {
  const Member& member = *members_[id.value() - 1];
  if (member.running()) return member.node().status().configuration;
  return checker_.newest_configuration_of(id).value_or(checker_.configuration());
}

// They must be a quorum of the committed configuration and of each one that they use: a
// configuration is in force for a member as soon as it is in its log.
bool World::is_quorum(const std::vector<MemberId>& members) const {
  const auto decide = [&](const std::vector<MemberId>& voters) {
    const auto count = std::count_if(voters.begin(), voters.end(), [&](MemberId id) {
      return std::find(members.begin(), members.end(), id) != members.end();
    });
    return voters.empty() || 2 * static_cast<std::size_t>(count) > voters.size();
  };
  const auto decide_by = [&](const raft::Configuration& configuration) {
    return decide(configuration.voters) && decide(configuration.outgoing);
  };
  return decide_by(checker_.configuration()) &&
         std::all_of(members.begin(), members.end(),
                     [&](MemberId id) { return decide_by(configuration_of(id)); });
}

std::vector<MemberId> World::draw_minimal_quorum() {
  Prng& rng = stage_.nemesis_rng;
  std::set<MemberId> takes_part;
  for (const MemberId id : checker_.configuration().members()) {
    takes_part.insert(id);
    const auto newest = configuration_of(id).members();
    takes_part.insert(newest.begin(), newest.end());
  }
  std::vector<MemberId> core;
  for (const MemberId id : takes_part) {
    // Damage may still be found, when the member starts.
    if (!at(id.value()).damaged && !at(id.value()).halted()) core.push_back(id);
  }
  // Remove as many as possible, one at a time.
  for (int tries = 0; tries < 20; ++tries) {
    const std::size_t out = rng.below(core.size());
    const MemberId id = core[out];
    core.erase(core.begin() + static_cast<std::ptrdiff_t>(out));
    if (is_quorum(core)) continue;
    core.insert(core.begin() + static_cast<std::ptrdiff_t>(out), id);
  }
  return core;
}

// The others neither run nor receive messages.
void World::freeze_others(const std::vector<MemberId>& core) {
  std::array<bool, kMembersMax> group{};
  for (const MemberId id : core) group[id.value()] = true;
  network_.separate(group);
  for (const auto& member : members_) {
    if (!group[member->number()] && member->running() && !member->paused()) member->pause();
  }
}

void World::wake(const std::vector<MemberId>& ids) {
  for (const MemberId id : ids) {
    Member& member = at(id.value());
    member.start();
    if (member.running()) member.resume();
  }
}

Duration World::progress_timeout() const {
  return 20 * stage_.swarm.core.election_timeout_max;
}

std::uint64_t World::stored_by(const std::vector<MemberId>& ids) {
  std::uint64_t sum = 0;
  for (const MemberId id : ids) {
    const Member& member = at(id.value());
    if (member.running()) sum += member.node().status().durable.value() + member.snapshot_bytes();
  }
  return sum;
}

std::uint64_t World::lacking(const std::vector<MemberId>& ids) {
  std::vector<std::uint64_t> logs;
  for (const MemberId id : ids) {
    const Member& member = at(id.value());
    if (member.running()) logs.push_back(member.node().status().durable.value());
  }
  const std::uint64_t newest = logs.empty() ? 0 : *std::max_element(logs.begin(), logs.end());
  return std::accumulate(logs.begin(), logs.end(), std::uint64_t{0},
                         [&](std::uint64_t sum, std::uint64_t log) { return sum + newest - log; });
}

void World::expect_progress(std::vector<MemberId> core) {
  Instant end = stage_.now + progress_timeout();
  // A leader may have to read each entry separately from its disk.
  const Instant last_end =
      stage_.now + 20 * progress_timeout() + lacking(core) * stage_.swarm.sync_mean;
  bool progressed = false;
  std::string trouble;
  std::uint64_t stored = 0;
  while (stage_.now < end) {
    run_for(milliseconds(50));
    // With small appends or snapshot chunks, a member that is far behind takes long. Extend the
    // deadline as long as it makes progress.
    if (progressed && stored_by(core) > stored)
      end = std::min(last_end, stage_.now + progress_timeout());
    stored = stored_by(core);
    std::erase_if(core, [&](MemberId id) { return at(id.value()).halted(); });
    // A disk fault from before the healing may stop a member only now.
    for (const MemberId id : core) at(id.value()).start();
    // Wait for a membership change in progress; a member that it removes need not make progress.
    if (!checker_.is_settled()) continue;
    std::vector<MemberId> members = core;
    std::erase_if(members, [&](MemberId id) { return !checker_.configuration().contains(id); });
    const bool all_run = std::all_of(members.begin(), members.end(),
                                     [&](MemberId id) { return at(id.value()).running(); });
    if (!all_run) continue;
    progressed = progressed || clients_.probe_progress(members);
    if (!progressed) continue;
    try {
      checker_.logs_are_equal(members);
      return;
    } catch (const Violation& different) {
      // Not yet.
      trouble = different.what();
    }
  }
  std::string statuses;
  for (const MemberId id : core) {
    const Member& member = at(id.value());
    statuses += fmt::format(
        "\n  {}: {}", id,
        member.running() ? raft::describe(member.node().status()) : std::string("does not run"));
  }
  violated("{} of {} members make no progress after healing{}{}", core.size(), members_.size(),
           trouble.empty() ? "" : ": " + trouble, statuses);
}

void World::restart_together(const std::vector<MemberId>& ids) {
  for (const MemberId id : ids) at(id.value()).crash(Member::End::kKilled);
}

void World::expect_stable_with_deaf_member() {
  std::vector<MemberId> others;
  for (const MemberId id : checker_.configuration().members()) {
    if (at(id.value()).running()) others.push_back(id);
  }
  // The leader, as often as not.
  MemberId deaf = others[stage_.nemesis_rng.below(others.size())];
  if (const Member* leader = nemesis_.leader(); leader && stage_.nemesis_rng.chance(1, 2)) {
    deaf = leader->id();
  }
  std::erase(others, deaf);
  if (!is_quorum(others)) return;
  stage_.reached(Situation::kDeafMember);
  // Deaf to all, or to the leader only, in which case it receives the replies to its campaign.
  const Member* leader = nemesis_.leader();
  if (leader && leader->id() != deaf && stage_.nemesis_rng.chance(1, 2)) {
    stage_.log_event("{} receives nothing from {}", deaf, leader->id());
    network_.deafen(deaf.value(), leader->id().value());
  } else {
    stage_.log_event("{} receives nothing", deaf);
    network_.deafen(deaf.value(), std::nullopt);
  }
  // If it leads, the others must elect another leader first. If not, its log may be up to date, so
  // it would win if they allowed an election.
  if (leader == nullptr || leader->id() == deaf) expect_progress(others);
  leader = nemesis_.leader();
  const Term term = leader == nullptr ? Term{} : leader->node().term();
  run_for(8 * stage_.swarm.core.election_timeout_max);
  for (const auto& member : members_) {
    if (!member->running() || member->node().term() <= term) continue;
    violated("a member that cannot receive disrupts the leader of term {}: {} is in term {}", term,
             member->id(), member->node().term());
  }
  expect_progress(others);
}

void World::expect_quiet(std::size_t members) {
  // First let the queues of paused members and the messages delayed by earlier faults drain.
  run_for(std::max(network_.all_arrived() - stage_.now, Duration(0)));
  run_for(2 * stage_.swarm.core.election_timeout_max);
  const Member* leader = nemesis_.leader();
  if (leader != nullptr && !checker_.configuration().is_voter(leader->id())) {
    violated("member {} leads, but is no longer a voter", leader->id());
  }
  const std::uint64_t before = stage_.messages;
  run_for(20 * stage_.swarm.core.heartbeat_interval);
  // A heartbeat and its reply for each pair and interval, and as much again for whatever else.
  const std::uint64_t allowed = 2 * 2 * 22 * members;
  if (stage_.messages - before > allowed) {
    violated("an idle cluster sends {} messages in 20 heartbeats, {} are allowed",
             stage_.messages - before, allowed);
  }
  if (leader != nullptr) expect_learners_caught_up(*leader);
}

// An up-to-date learner must be promotable, even if its connection broke after the last write.
void World::expect_learners_caught_up(const Member& leader) {
  const Term term = leader.node().term();
  std::vector<MemberId> learners = leader.node().status().configuration.learners;
  std::erase_if(learners, [&](MemberId id) {
    const Member& member = at(id.value());
    return !member.running() || member.paused() || !network_.connected(leader.number(), id.value());
  });
  for (const MemberId id : learners) {
    const Member& learner = at(id.value());
    stage_.after(Duration(0), PeerHint{PeerHint::What::kUnreachable, leader.number(),
                                       learner.number(), leader.life()});
  }
  run_for(2 * stage_.swarm.core.election_timeout_max);
  if (!leader.running() || leader.role() != raft::RoleName::kLeader ||
      leader.node().term() != term) {
    return;
  }
  const raft::CoreStatus status = leader.node().status();
  for (const MemberId id : learners) {
    const auto peer = status.peers.find(id);
    if (peer == status.peers.end() || peer->second.caught_up) continue;
    violated("learner {} has entries up to {} of {}, but does not count as caught up", id,
             peer->second.match, status.last.index);
  }
}

}  // namespace coord::sim
