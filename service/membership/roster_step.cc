#include "service/membership/roster_step.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>
#include <utility>

#include "service/membership/peer_health.h"

namespace coord::service {

namespace {

using Seat = RosterFacts::Member;
using StepKind = RosterStep::Kind;

constexpr std::size_t kListedMin = 3;  // to remove a voter

template <class Predicate>
const Seat* find_member(const RosterFacts& facts, const Predicate& matches) {
  const auto found = std::ranges::find_if(facts.members, matches);
  return found == facts.members.end() ? nullptr : &*found;
}

template <class Predicate>
std::size_t count_voters(const RosterFacts& facts, const Predicate& matches) {
  return static_cast<std::size_t>(std::ranges::count_if(
      facts.members, [&](const Seat& member) { return member.is_voter && matches(member); }));
}

template <class Predicate>
bool most_voters(const RosterFacts& facts, const Predicate& matches) {
  return 2 * count_voters(facts, matches) > count_voters(facts, [](const Seat&) { return true; });
}

const Seat* named(const RosterFacts& facts, const std::string& name) {
  return find_member(facts, [&name](const Seat& member) { return member.name == name; });
}

bool is_listed(const RosterFacts& facts, const Seat& member) {
  return facts.file.members.contains(member.name);
}

// Why the voters do not agree on the list. Empty if they do.
std::string disagreement(const RosterFacts& facts) {
  const std::string list = encode_list(facts.file);
  const auto agrees = [&list](const Seat& member) { return member.list == list; };
  for (const Seat& member : facts.members) {
    if (!member.is_voter || member.is_gone || agrees(member)) continue;
    if (!member.list) return member.name + " has not reported its cluster file yet";
    if (member.list->empty()) return member.name + " has no cluster-file";
    const auto theirs = decode_list(*member.list);
    return fmt::format("{} has another cluster file than the leader ({}): update it, or stop {}",
                       member.name, theirs.ok() ? list_difference(facts.file, *theirs) : "invalid",
                       member.name);
  }
  return most_voters(facts, agrees) ? "" : "no majority of the voters has this cluster file";
}

// The server at the listed address of `name`, if it is of this cluster or may become so.
Result<raft::Identification> server_of(const RosterFacts& facts, const std::string& name) {
  const std::string& address = facts.file.members.at(name);
  const auto refuse = [&](const std::string& why) {
    return make_error(ErrorCode::kUnreachable, "{} at {}", name, why);
  };
  const auto answer = facts.found.find(address);
  if (answer == facts.found.end()) return refuse(address + " has not been asked yet");
  if (!answer->second.ok()) return refuse(sanitize(answer->second.error().message));
  const raft::Identification& found = *answer->second;
  if (found.name != name)
    return refuse(address + " is missing: " + sanitize(found.name) + " answers");
  const raft::Enrolment& enrolment = found.enrolment;
  if (enrolment.applies && (enrolment.holds.is_zero() || enrolment.holds == facts.cluster)) {
    const auto theirs = decode_list(found.initial_cluster);
    if (theirs.ok() && theirs->members.contains(name)) return found;
    return refuse(address + " is not listed in its own cluster file");
  }
  if (found.cluster == facts.cluster) return found;
  return refuse(
      address +
      " has the data directory of another cluster. If that cluster was restored to replace this "
      "one, stop this one's members. Otherwise, to give that data up, empty the directory");
}

// Brings the listed server into the cluster.
RosterStep admit(const RosterFacts& facts, const std::string& name, const std::string& address) {
  const Seat* holder = named(facts, name);
  const bool needs_promotion =
      holder != nullptr && !holder->is_voter && facts.file.lists_voter(name);
  if (holder != nullptr && holder->is_active && holder->address == address) {
    if (!needs_promotion) return {};
    if (!holder->is_caught_up) return {.text = name + " is catching up"};
    return {.kind = StepKind::kPromote, .text = "promoting " + name, .member = holder->id};
  }
  const auto server = server_of(facts, name);
  if (!server) {
    const std::string& why = server.error().message;
    if (holder == nullptr) return {.text = why};
    if (holder->address != address) return {.text = why + "; restart it to move it there"};
    // A member that is merely down does not differ from the file.
    const bool answers = facts.found.contains(address) && facts.found.at(address).ok();
    return {.text = needs_promotion || answers ? why : ""};
  }
  if (holder != nullptr && holder->id == server->member) return {};  // see move_members()
  if (holder == nullptr) {
    holder = find_member(facts, [&](const Seat& member) {
      return member.address == address && !is_listed(facts, member);
    });
  }
  if (holder != nullptr) {
    // With an earlier list it may not find this cluster, and only being dialled as a member keeps
    // it from founding another.
    if (server->enrolment.applies && server->initial_cluster != encode_list(facts.file))
      return {.text = name + " is not replaced until it has the same cluster file as the leader"};
    if (!holder->is_gone)
      return {.text = "the old " + holder->name + " has not been silent for long"};
    return {
        .kind = StepKind::kRemove,
        .text = fmt::format("replacing {}, whose data is no longer at {}", holder->name, address),
        .member = holder->id};
  }
  if (server->enrolment.applies) return {.text = name + " is about to join"};
  return {.kind = StepKind::kAdd, .text = "adding " + name, .member = server->member, .name = name};
}

// All at once, because members may have swapped their addresses.
RosterStep move_members(const RosterFacts& facts) {
  RosterStep step;
  std::set<std::string> taken;
  for (const Seat& member : facts.members) {
    std::string& address = step.addresses[member.id] = member.address;
    if (is_listed(facts, member) && facts.file.members.at(member.name) != address) {
      if (const auto server = server_of(facts, member.name);
          server && server->member == member.id) {
        address = facts.file.members.at(member.name);
        step.kind = StepKind::kMove;
        step.text +=
            fmt::format("{} {} to {}", step.text.empty() ? "moving" : ",", member.name, address);
      }
    }
    if (!taken.insert(address).second) return {.text = "another member still has " + address};
  }
  return step;
}

// Why the voter must keep its vote for now. Empty if it need not.
std::string why_not_shrink(const RosterFacts& facts, const Seat& leaving) {
  // An omission can be an accident, whereas an entry among the learners states the intent.
  if (!is_listed(facts, leaving) && facts.file.voters().size() < kListedMin) {
    return "the list has fewer than three voters; coordctl member remove can shrink that far";
  }
  if (most_voters(facts, [&facts](const Seat& member) { return !is_listed(facts, member); })) {
    return "the list omits a majority of the voters; shrink the cluster in smaller steps";
  }
  for (const auto& [name, address] : facts.file.voters()) {
    const Seat* member = named(facts, name);
    if (member == nullptr || !member->is_voter) return name + " is not a voter yet";
    if (leaving.is_active && !(member->is_active && member->is_caught_up)) {
      return name + " is down or behind";
    }
  }
  return {};
}

// Removes an unlisted member, or demotes a voter that is listed as a learner.
RosterStep shrink(const RosterFacts& facts) {
  const auto keeps_seat = [&facts](const Seat& member) {
    return member.is_voter ? facts.file.lists_voter(member.name) : is_listed(facts, member);
  };
  // Learners and silent voters first, the leader last.
  const auto order = [&](const Seat& member) {
    return std::tuple(keeps_seat(member), member.is_voter, member.is_active,
                      member.id == facts.self, is_listed(facts, member));
  };
  const Seat& leaving = *std::ranges::min_element(facts.members, {}, order);
  if (keeps_seat(leaving)) return {};
  const bool stays = is_listed(facts, leaving);
  std::string why = leaving.is_voter ? why_not_shrink(facts, leaving) : "";
  if (facts.file.may_be_cut_off && !stays) {
    why = "the file ends within the list, so it may be half-written; add a last line: # end";
  }
  if (!why.empty()) {
    return {.text = fmt::format("{} is not {}, because {}", leaving.name,
                                stays ? "demoted" : "removed", why)};
  }
  const std::string reason = stays ? "is listed as a learner" : "is not listed";
  if (leaving.id != facts.self) {
    return {.kind = stays ? StepKind::kDemote : StepKind::kRemove,
            .text = fmt::format("{} {}, which {}", stays ? "demoting" : "removing", leaving.name,
                                reason),
            .member = leaving.id};
  }
  // By now all other voters are listed as voters.
  return {.kind = StepKind::kHandOver,
          .text = "handing over leadership, because this member " + reason};
}

}  // namespace

std::set<std::string> addresses_to_ask(const RosterFacts& facts) {
  std::set<std::string> addresses;
  for (const auto& [name, address] : facts.file.members) {
    const Seat* member = named(facts, name);
    if (member == nullptr || !member->is_active || member->address != address) {
      addresses.insert(address);
    }
  }
  return addresses;
}

MemberList vacancies(const RosterFacts& facts) {
  if (!disagreement(facts).empty()) return {};
  MemberList vacant = facts.file.members;
  for (const Seat& member : facts.members) vacant.erase(member.name);
  return vacant;
}

RosterStep next_step(const RosterFacts& facts) {
  std::vector<RosterStep> steps = {move_members(facts)};
  // Voters first, so that a learner whose addition is refused does not keep one out.
  for (const auto& [name, address] : facts.file.voters())
    steps.push_back(admit(facts, name, address));
  for (const std::string& name : facts.file.learners)
    steps.push_back(admit(facts, name, facts.file.members.at(name)));
  steps.push_back(shrink(facts));
  std::erase_if(steps, [](const RosterStep& step) { return step.text.empty(); });
  if (steps.empty()) return {};
  if (const std::string why = disagreement(facts); !why.empty()) {
    return {.text = "nothing is changed, because " + why};
  }
  // An addition may be refused each time, and must not hold up the other kinds.
  for (const StepKind kind : {StepKind::kMove, StepKind::kPromote, StepKind::kRemove,
                              StepKind::kDemote, StepKind::kHandOver, StepKind::kAdd}) {
    const auto step = std::ranges::find(steps, kind, &RosterStep::kind);
    if (step != steps.end()) return *step;
  }
  RosterStep waiting;
  for (const RosterStep& step : steps)
    waiting.text += (waiting.text.empty() ? "" : "; ") + step.text;
  return waiting;
}

std::vector<std::string> lost_majority(const RosterFacts& facts) {
  std::vector<std::string> lost;
  for (const Seat& member : facts.members) {
    if (!member.is_voter || member.id == facts.self || !is_listed(facts, member)) continue;
    const auto server = server_of(facts, member.name);
    if (!server || server->member == member.id) continue;
    if (server->enrolment.applies || server->empty) lost.push_back(member.name);
  }
  const auto remains = [&lost](const Seat& member) {
    return !std::ranges::contains(lost, member.name);
  };
  const auto has_leader = [](const auto& each) {
    return each.second.ok() && !each.second->enrolment.leader_address.empty();
  };
  if (most_voters(facts, remains) || std::ranges::any_of(facts.found, has_leader)) lost.clear();
  return lost;
}

}  // namespace coord::service
