#include "service/membership/applicant_step.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>

#include "raft/base/date_time.h"
#include "service/membership/peer_health.h"
#include "service/settings/initial_cluster.h"

namespace coord::service {

namespace {

template <class... Arguments>
ApplicantStep wait_step(fmt::format_string<Arguments...> format, Arguments&&... arguments) {
  return {.text = fmt::format(format, std::forward<Arguments>(arguments)...)};
}

bool may_replace_data(const ApplicantFacts& facts, ClusterId cluster) {
  return facts.holds.is_zero() || facts.holds == cluster;
}

bool has_vacancy(const ApplicantFacts& facts, const raft::Identification& leader) {
  const auto vacancies = parse_cluster(leader.enrolment.vacancies);
  return vacancies.ok() && vacancies->contains(facts.name) &&
         vacancies->at(facts.name) == facts.file.members.at(facts.name);
}

// Of the members of a cluster that answer, the one that knows most. Null if there is none.
const raft::Identification* best_informed(const ApplicantFacts& facts) {
  const auto rank = [&facts](const std::string& address, const raft::Identification& member) {
    return std::tuple(may_replace_data(facts, member.cluster), has_vacancy(facts, member),
                      member.enrolment.leader_address == address,
                      !member.enrolment.leader_address.empty(), !member.enrolment.problem.empty());
  };
  const Identifications::value_type* best = nullptr;
  for (const auto& each : facts.found) {
    if (!each.second.ok() || each.second->cluster.is_zero()) continue;
    if (best == nullptr || rank(each.first, *each.second) > rank(best->first, *best->second)) {
      best = &each;
    }
  }
  return best == nullptr ? nullptr : &*best->second;
}

std::string not_reached(const ApplicantFacts& facts) {
  return fmt::format(
      "no member has reached this process at {}: check that their cluster files list it, that no "
      "other process runs as {}, and listen-peer",
      facts.file.members.at(facts.name), facts.name);
}

ApplicantStep step_to_join(const ApplicantFacts& facts, const raft::Identification& member) {
  if (!may_replace_data(facts, member.cluster)) {
    return wait_step(
        "this data directory is of the cluster {:016x}, and {} is in {:016x}. Another cluster's "
        "data is never erased: to give it up, stop this member and empty the directory",
        facts.holds.value(), sanitize(member.name), member.cluster.value());
  }
  if (has_vacancy(facts, member) && facts.was_asked)
    return {.kind = ApplicantStep::Kind::kJoin, .cluster = member.cluster};
  const std::string& problem = member.enrolment.problem;
  const std::string report =
      problem.empty() ? ""
                      : fmt::format("; {} reports: {}", sanitize(member.name), sanitize(problem));
  if (member.enrolment.leader_address.empty()) {
    return wait_step(
        "waiting for the cluster {:016x} to have a leader that follows a cluster file{}",
        member.cluster.value(), report);
  }
  return wait_step("waiting for the leader of the cluster {:016x} to admit this member{}{}",
                   member.cluster.value(), report,
                   facts.was_asked ? "" : "; " + not_reached(facts));
}

// Why the listed member keeps a cluster from being founded, if it does.
std::optional<std::string> obstacle(const ApplicantFacts& facts, const std::string& name,
                                    const std::string& address) {
  const auto answer = facts.found.find(address);
  if (answer == facts.found.end()) return name + " has not been asked yet";
  if (!answer->second.ok()) return name + " at " + sanitize(answer->second.error().message);
  const raft::Identification& found = *answer->second;
  if (found.name != name) {
    return fmt::format("{} answers at {}, not {}", sanitize(found.name), address, name);
  }
  if (found.enrolment.applies && !found.empty) return name + " has data that it cannot use";
  const MemberList ours = facts.file.voters();
  const auto theirs = decode_list(found.initial_cluster);
  if (theirs.ok() && theirs->voters() == ours) return std::nullopt;
  return fmt::format("{} has another list of members{} ({})", name,
                     found.enrolment.applies ? "" : " in its data directory, which must be emptied",
                     theirs.ok() ? difference(ours, theirs->voters()) : "none");
}

ApplicantStep step_to_found(const ApplicantFacts& facts) {
  std::string obstacles;
  for (const auto& [name, address] : facts.file.members) {
    const auto why = name == facts.name ? std::nullopt : obstacle(facts, name, address);
    if (why) obstacles += (obstacles.empty() ? "" : "; ") + *why;
  }
  const auto answers = [](const auto& each) { return each.second.ok(); };
  if (std::ranges::all_of(facts.found, answers) &&
      (!facts.is_blank || std::ranges::any_of(facts.found, [](const auto& each) {
        return each.second->enrolment.applies && !each.second->empty;
      }))) {
    return wait_step("no listed member has usable data, and not all are blank. {}",
                     kRecoveryAdvice);
  }
  if (!facts.is_blank) return wait_step("no member of a cluster answers: {}", obstacles);
  if (!obstacles.empty()) {
    return wait_step(
        "no cluster answers, and one is founded only when all listed members are blank: {}",
        obstacles);
  }
  if (!facts.file.found_before_ms) {
    // A full hour, because a reason that keeps changing is never logged.
    constexpr std::uint64_t kHourMs = 3'600'000;
    return wait_step(
        "all listed members are blank, but the file has no found-before. If there was a cluster, "
        "all its data directories are missing: bring them back. To found a cluster, add this line "
        "to the file of every member: found-before = {}",
        format_time_rounded_up((facts.wall_ms / kHourMs + 2) * kHourMs));
  }
  if (facts.wall_ms >= *facts.file.found_before_ms) {
    return wait_step(
        "all listed members are blank, but found-before ({}) has passed. If there was a cluster, "
        "all its data directories are missing: bring them back, or set restore-from to a backup. "
        "To found a cluster, set found-before to a time in the future",
        format_time_rounded_up(*facts.file.found_before_ms));
  }
  if (!facts.file.lists_voter(facts.name)) {
    return wait_step("this learner waits for the voters to found the cluster");
  }
  if (facts.file_is_changing) return wait_step("the file is being written");
  // Other founders confirm the list, the deadline and the backup by their own files.
  const bool is_alone = facts.file.voters().size() == 1;
  if (is_alone && (facts.file.may_be_cut_off || facts.file.ends_before_value)) {
    return wait_step(
        "no cluster of one is founded from a file that may be half-written. If it is complete, "
        "add a line end and then a last line: # end");
  }
  if (facts.founds.is_zero()) return {.kind = ApplicantStep::Kind::kPrepare};
  for (const auto& [address, other] : facts.found) {
    if (!other.ok() || other->enrolment.founds == facts.founds) continue;
    if (facts.file.learners.contains(other->name)) continue;
    return {.kind = ApplicantStep::Kind::kOffer,
            .text = sanitize(other->name) +
                    (other->enrolment.founds.is_zero()
                         ? " is not ready to found the cluster: see its log"
                         : " has another backup, restore-attempt or version than this member")};
  }
  if (!is_alone && !facts.was_asked) {
    return {.kind = ApplicantStep::Kind::kOffer, .text = not_reached(facts)};
  }
  return {.kind = ApplicantStep::Kind::kFound};
}

}  // namespace

ApplicantStep next_step(const ApplicantFacts& facts) {
  if (!facts.file.members.contains(facts.name)) {
    return wait_step("this member, {}, waits until it is listed", facts.name);
  }
  if (const raft::Identification* member = best_informed(facts))
    return step_to_join(facts, *member);
  if (!facts.dialled_by.empty()) {
    return wait_step(
        "the member at {} knows this one as a member of its cluster, so no other is founded. List "
        "that cluster's members in the cluster file, or stop them if it is given up",
        sanitize(facts.dialled_by));
  }
  return step_to_found(facts);
}

}  // namespace coord::service
