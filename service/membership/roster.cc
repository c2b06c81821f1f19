#include "service/membership/roster.h"

#include <capnp/message.h>
#include <fmt/ranges.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "service/api/admin/reconfigure.h"
#include "service/settings/initial_cluster.h"

namespace coord::service {

namespace {

constexpr milliseconds kRosterInterval{500};
constexpr seconds kRosterTimeout{2};
constexpr seconds kVacancyLifetime{5};
// In election timeouts: the silence after which a member counts as gone, and the time without a
// leader after which the configuration may be outdated.
constexpr int kGoneTimeouts = 20;
constexpr int kLeaderlessTimeouts = 4;

kj::Promise<void> keep_running(rpc::Task<void> task) {
  return std::move(task).promise().eagerlyEvaluate([](kj::Exception&& error) {
    spdlog::error("stopped following the cluster file: {}", error.getDescription().cStr());
  });
}

}  // namespace

rpc::Task<Identifications> identify_all(kj::Network& network, kj::Timer& timer,
                                        std::set<std::string> addresses) {
  std::map<std::string, rpc::Task<Result<raft::Identification>>> asked;
  for (const std::string& address : addresses) {
    asked.emplace(address, raft::identify(network, timer, address, kRosterTimeout));
  }
  Identifications found;
  for (auto& each : asked) {
    auto answer = co_await std::move(each.second);
    found.emplace(each.first, std::move(answer));
  }
  co_return found;
}

Roster::Roster(Dependencies dependencies)
    : deps_(std::move(dependencies)), watch_(deps_.config.cluster_file, deps_.config.cluster_text) {
  save_copy();
  following_ = keep_running(follow_file());
  running_ = keep_running(run());
}

rpc::Task<void> Roster::follow_file() {
  for (;;) {
    co_await deps_.clock.timer.afterDelay(to_kj(kRosterInterval));
    if (watch_.poll(deps_.clock.now())) save_copy();
    deps_.redial();  // also because a member's name may have become known
  }
}

void Roster::save_copy() {
  if (!listed().contains(deps_.config.name)) return;
  const DataDirectory& data = deps_.membership.directory();
  deps_.disk.run([path = data.anchored(cluster_file_copy(data.path())), text = watch_.file().text] {
    if (const Status saved = replace_file(path, text); !saved.ok()) {
      spdlog::warn("cannot keep a copy of the cluster file: {}", saved.error().message);
    }
  });
}

rpc::Task<void> Roster::run() {
  for (;;) {
    co_await deps_.clock.timer.afterDelay(to_kj(kRosterInterval));
    const Instant now = deps_.clock.now();
    if (!deps_.node.leader().is_zero() || !deps_.membership.participates()) {
      had_leader_at_ = now;
      found_.clear();
    }
    if (deps_.node.confirmed_leader() && deps_.api.leader.is_open()) {
      co_await lead();
    } else if (now - had_leader_at_ >= kLeaderlessTimeouts * deps_.config.election) {
      co_await look_for_members();
    } else {
      waiting_.set(now, {});
    }
  }
}

// --- The leader ----------------------------------------------------------------------------------

rpc::Task<void> Roster::lead() {
  const Term term = deps_.node.term();
  if (std::exchange(term_, term) != term) reports_.clear();
  const raft::CoreStatus before = deps_.node.status();
  std::erase_if(reports_,
                [&](const auto& each) { return !before.configuration.contains(each.first); });
  for (const MemberId member : before.configuration.members()) {
    if (member == before.self) continue;
    Report& report = reports_.try_emplace(member, Report{deps_.clock.now()}).first->second;
    if (before.peers.at(member).recently_active) report.active_at = deps_.clock.now();
  }
  Identifications found =
      co_await identify_all(deps_.peer_ports, deps_.clock.timer, addresses_to_ask(facts()));
  for (auto& [member, report] : reports_) {
    if (const PeerReport* peer = deps_.api.peer_table.find(member)) report.list = peer->member_list;
  }
  if (!found.empty()) {
    // An applicant erases its data for a vacancy, so a deposed leader must not report one.
    const Result<Index> confirmed = co_await deps_.api.read_index(kRosterTimeout).promise();
    if (!confirmed.ok()) co_return;
  }
  const raft::CoreStatus core = deps_.node.status();
  if (!core.confirmed || core.term != term || core.configuration.is_joint() ||
      core.configuration_index != before.configuration_index ||
      deps_.node.applied() < core.configuration_index) {
    co_return;
  }
  RosterFacts now = facts();
  now.found = std::move(found);
  vacancies_ = now.found.empty() ? MemberList() : vacancies(now);
  vacancies_until_ = deps_.clock.boot_clock() + kVacancyLifetime;
  const RosterStep step = next_step(now);
  if (step.kind == RosterStep::Kind::kNone) {
    last_step_.clear();
    waiting_.set(deps_.clock.now(), step.text);
    co_return;
  }
  const bool is_new = std::exchange(last_step_, step.text) != step.text;
  if (is_new) spdlog::info("cluster file: {}", step.text);
  const Status taken = co_await take(step);
  // A step that is refused is repeated in every round.
  if (deps_.api.gate.enabled() && (is_new || taken.ok())) {
    const std::string what = "cluster file: " + step.text;
    deps_.api.audit.add(
        {.event = AuditRecord::Event::kAdministration, .user = {}, .address = {}, .what = what},
        taken);
  }
  waiting_.set(deps_.clock.now(),
               taken.ok() ? "" : step.text + " failed: " + taken.error().message);
}

rpc::Task<Status> Roster::take(RosterStep step) {
  using Kind = RosterStep::Kind;
  if (step.kind == Kind::kHandOver) {
    const Status begun = deps_.node.transfer_leadership(deps_.api.succession.choose());
    if (begun.ok()) deps_.api.leader_changes.hands_over(LeaderCause::kMembership);
    co_return begun;
  }
  if (step.kind == Kind::kMove || step.kind == Kind::kDemote) {
    raft::Configuration target = deps_.node.status().configuration;
    if (step.kind == Kind::kMove) {
      target.addresses = step.addresses;
    } else {
      std::erase(target.voters, step.member);
      target.learners.insert(
          std::upper_bound(target.learners.begin(), target.learners.end(), step.member),
          step.member);
    }
    const auto appended = deps_.node.change_configuration(std::move(target));
    co_return appended.ok() ? Status() : Status(appended.error());
  }
  capnp::MallocMessageBuilder message;
  auto change = message.initRoot<schema::MemberChange>();
  if (step.kind == Kind::kPromote) change.setPromote(step.member.value());
  if (step.kind == Kind::kRemove) change.setRemove(step.member.value());
  if (step.kind == Kind::kAdd) {
    auto wanted = change.initAddLearner();
    wanted.setName(step.name.c_str());
    wanted.setPeerAddress(listed().at(step.name).c_str());
  }
  const auto changed = co_await change_members(deps_.api, change.asReader(), deps_.api.deadline(0),
                                               ChangeSource::kClusterFile);
  co_return changed.ok() ? Status() : Status(changed.error());
}

// --- Every member --------------------------------------------------------------------------------

// The configuration may be outdated: this member may not know the others' names, or their ids. If
// it was removed meanwhile, it finds that out by dialling them.
rpc::Task<void> Roster::look_for_members() {
  std::set<std::string> addresses;
  for (const auto& [name, address] : listed()) {
    if (name != deps_.config.name) addresses.insert(address);
  }
  Identifications found =
      co_await identify_all(deps_.peer_ports, deps_.clock.timer, std::move(addresses));
  RosterFacts now = facts();
  now.found = std::move(found);
  found_.clear();
  for (const auto& [address, server] : now.found) {
    if (server.ok() && server->cluster == now.cluster && !server->empty) {
      found_.emplace(server->member, address);
    }
  }
  deps_.redial();
  const std::vector<std::string> lost = lost_majority(now);
  waiting_.set(deps_.clock.now(),
               lost.empty()
                   ? ""
                   : fmt::format("the cluster has no majority without the lost data of {}. {}",
                                 fmt::join(lost, ", "), kRecoveryAdvice));
}

// A founder that never started has published no name.
std::string Roster::name_of(MemberId member, const std::string& address) const {
  if (member == deps_.membership.identity().member) return deps_.config.name;
  if (std::string name = deps_.api.member(member).name; !name.empty()) return name;
  const auto entry = std::ranges::find(listed(), address, &MemberList::value_type::second);
  return entry == listed().end() ? deps_.api.name_of(member) : entry->first;
}

RosterFacts Roster::facts() const {
  const raft::CoreStatus core = deps_.node.status();
  RosterFacts facts{
      .cluster = deps_.membership.cluster(), .self = core.self, .file = watch_.file()};
  for (const auto& [id, address] : core.configuration.addresses) {
    RosterFacts::Member member{.id = id,
                               .name = name_of(id, address),
                               .address = address,
                               .is_voter = core.configuration.is_voter(id)};
    if (id == core.self) member.list = encode_list(file());
    if (const auto peer = core.peers.find(id); peer != core.peers.end()) {
      member.is_active = peer->second.recently_active;
      member.is_caught_up = peer->second.caught_up;
    }
    if (const auto report = reports_.find(id); report != reports_.end()) {
      const Duration silence = deps_.clock.now() - report->second.active_at;
      member.is_gone = !member.is_active && silence >= kGoneTimeouts * deps_.config.election;
      member.list = report->second.list;
    }
    facts.members.push_back(std::move(member));
  }
  return facts;
}

Roster::Addresses Roster::addresses(Addresses configured) const {
  bool lists_a_member = false;
  for (auto& [id, address] : configured) {
    if (const auto entry = listed().find(name_of(id, address)); entry != listed().end()) {
      address = entry->second;
      lists_a_member = true;
    }
  }
  // The listed servers cannot find this cluster. Being dialled keeps them from founding another.
  if (!lists_a_member && configured.contains(deps_.membership.identity().member))
    configured[kNobody] = file().voters().begin()->second;
  for (const auto& [id, address] : found_) configured[id] = address;
  return configured;
}

MemberList Roster::governing_list() const {
  const auto lacks_file = [](const RosterFacts::Member& member) {
    return member.is_voter && !member.is_gone && member.list == "";
  };
  return std::ranges::any_of(facts().members, lacks_file) ? MemberList() : listed();
}

raft::Enrolment Roster::enrolment() const {
  raft::Enrolment enrolment{.problem = waiting_.text()};
  if (!deps_.membership.participates()) {
    enrolment.problem = *deps_.membership.why_not_serving() +
                        ". If the cluster has never had a leader, it has nothing to lose: stop all "
                        "members and empty their data directories. If it has had one and finds no "
                        "other, restore it from coordctl snapshot recover";
  }
  const raft::CoreStatus core = deps_.node.status();
  const Addresses all = addresses(core.configuration.addresses);
  if (all.contains(core.leader)) enrolment.leader_address = all.at(core.leader);
  if (core.confirmed && core.term == term_ && deps_.clock.boot_clock() < vacancies_until_) {
    MemberList vacant = vacancies_;
    for (const RosterFacts::Member& member : facts().members) vacant.erase(member.name);
    enrolment.vacancies = to_text(vacant);
  }
  return enrolment;
}

std::string Roster::problem() const {
  ClusterFile actual;
  for (const RosterFacts::Member& member : facts().members) {
    actual.members[member.name] = member.address;
    if (!member.is_voter) actual.learners.insert(member.name);
  }
  const std::string changes = list_difference(actual, file());
  std::vector<std::string> parts = {watch_.problem()};
  if (!actual.members.empty() && !changes.empty()) {
    parts.push_back("the cluster file differs from the membership: " + changes);
  }
  parts.push_back(waiting_.text());
  std::erase(parts, "");
  return fmt::format("{}", fmt::join(parts, "; "));
}

std::string Roster::advice() const {
  return deps_.node.leader().is_zero() && waiting_.text().ends_with(kRecoveryAdvice)
             ? waiting_.text()
             : "";
}

}  // namespace coord::service
