// The commands member list, remove, promote and update, and leader show and transfer.
#include "client/coordctl/commands/members.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <thread>
#include <utility>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/console.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "schema/records_json.h"

namespace coord::ctl {

std::string display_name(const MemberInfo& member) {
  return member.name.empty() ? fmt::to_string(member.id) : escape(member.name);
}

std::string display_name(const std::vector<MemberInfo>& members, MemberId id) {
  const MemberInfo* member = find(members, id);
  return member != nullptr ? display_name(*member) : fmt::to_string(id);
}

Result<MemberInfo> find_member(const std::vector<MemberInfo>& members, const std::string& name) {
  for (const MemberInfo& member : members) {
    if (member.name == name) return member;
  }
  // Text output shows IDs in hexadecimal, JSON in decimal. Reject one that matches two members.
  const MemberInfo* found = nullptr;
  for (const MemberInfo& member : members) {
    if (fmt::to_string(member.id) != name && fmt::to_string(member.id.value()) != name) continue;
    if (found != nullptr) {
      return make_error(ErrorCode::kInvalidArgument, "{} matches the IDs of two members", name);
    }
    found = &member;
  }
  if (found != nullptr) return *found;
  std::vector<std::string> names;
  for (const MemberInfo& member : members) names.push_back(display_name(member));
  return make_error(ErrorCode::kMemberNotFound,
                    "the cluster has no member named {}; its members are {}", name,
                    fmt::join(names, ", "));
}

Result<MemberInfo> find_member(Client& client, const std::string& name) {
  const Result<MembersResult> members = client.members();
  if (!members) return members.error();
  return find_member(members->members, name);
}

const MemberInfo* find(const std::vector<MemberInfo>& members, MemberId id) {
  const auto found = std::find_if(members.begin(), members.end(),
                                  [&](const MemberInfo& member) { return member.id == id; });
  return found == members.end() ? nullptr : &*found;
}

std::optional<MemberOutage> outage_of(const MemberInfo& member,
                                      const Result<MembersProgress>& all) {
  const MemberProgress* progress = all ? progress_of(*all, member.id) : nullptr;
  return progress != nullptr ? progress->down : member.down;
}

void note_outages(const Printer& out, const std::vector<MemberInfo>& members,
                  const Result<MembersProgress>& all) {
  for (const MemberInfo& member : members) {
    const std::optional<MemberOutage> outage = outage_of(member, all);
    if (!outage || out.json()) continue;
    out.note(fmt::format("{} has been down since {}: {}", display_name(member),
                         format_time(outage->since_ms), escape(outage->reason)));
  }
}

Result<MembersProgress> query_leader(Context& context) {
  constexpr milliseconds kTimeout{1000};
  return context.client().members_progress(std::min(kTimeout, context.globals().timeout));
}

std::string reason_without_leader(Context& context) {
  const Result<HealthResult> health = context.client().health();
  if (!health) return health.error().message;
  return health->healthy ? "an election has just finished" : health->reason;
}

namespace {

// `caught_up` alone would pass a member that is back from a short stop, however much it has missed.
std::string why_unfit(const MemberProgress& voter, Index needed) {
  if (!voter.caught_up && !voter.obstacle.empty()) return escape(voter.obstacle);
  if (voter.replication == Replication::kSnapshot) return "is receiving a snapshot";
  if (!voter.caught_up || voter.match_index < needed) return "has not caught up";
  return escape(voter.obstacle);
}

// `needed` is where the leader's log ended when the check began.
FaultTolerance fault_tolerance_of(const std::vector<MemberInfo>& members,
                                  const MembersProgress& progress, Index needed) {
  FaultTolerance tolerance;
  std::size_t voters = 0;
  std::vector<FaultTolerance::Reason> learners;
  std::vector<FaultTolerance::Reason> stuck_learners;
  // The list of members may come from one that is behind, so it only adds names and roles.
  for (const MemberProgress& member : progress.members) {
    const std::string name = display_name(members, member.id);
    if (member.draining) tolerance.draining.push_back(name);
    if (!member.restart_risk.empty()) {
      tolerance.restart_risks.push_back({name, escape(member.restart_risk)});
    }
    if (!member.cluster_file_problem.empty()) {
      tolerance.file_problems.push_back({name, escape(member.cluster_file_problem)});
    }
    const MemberInfo* const listed = find(members, member.id);
    if (listed != nullptr && listed->learner) {
      const bool stuck = !member.caught_up && !member.obstacle.empty();
      learners.push_back({name, stuck ? escape(member.obstacle) : "does not vote yet"});
      if (stuck) stuck_learners.push_back(learners.back());
      continue;
    }
    ++voters;
    if (!member.recently_active) {
      tolerance.missing.push_back(name);
    } else if (std::string why = why_unfit(member, std::min(needed, progress.last_index));
               !why.empty()) {
      tolerance.unfit.push_back({name, std::move(why)});
    }
  }
  // A cluster of three is in this state while a member is rebuilt.
  if (voters == 2) tolerance.unfit.insert(tolerance.unfit.end(), learners.begin(), learners.end());
  const std::size_t tolerated = voters == 0 ? 0 : (voters - 1) / 2;
  tolerance.failures_tolerated =
      tolerated - std::min(tolerated, tolerance.missing.size() + tolerance.unfit.size());
  if (voters != 2) {
    tolerance.unfit.insert(tolerance.unfit.end(), stuck_learners.begin(), stuck_learners.end());
  }
  return tolerance;
}

}  // namespace

FaultTolerance find_fault_tolerance(Context& context, const std::vector<MemberInfo>& members,
                                    const MembersProgress& progress) {
  constexpr milliseconds kPatience{1000};
  constexpr milliseconds kPause{25};
  const auto deadline =
      std::chrono::steady_clock::now() + std::min(kPatience, context.globals().timeout);
  FaultTolerance tolerance = fault_tolerance_of(members, progress, progress.last_index);
  while (!tolerance.unfit.empty() && std::chrono::steady_clock::now() < deadline) {
    const Result<MembersProgress> later = query_leader(context);
    if (!later) break;
    tolerance = fault_tolerance_of(members, *later, progress.last_index);
    if (!tolerance.unfit.empty()) std::this_thread::sleep_for(kPause);
  }
  return tolerance;
}

std::string tolerance_text(const FaultTolerance& tolerance) {
  std::vector<std::string> causes;
  if (!tolerance.missing.empty()) {
    causes.push_back(fmt::format("{} {} unreachable", fmt::join(tolerance.missing, " and "),
                                 tolerance.missing.size() == 1 ? "is" : "are"));
  }
  for (const auto& [member, why] : tolerance.unfit) causes.push_back(member + " " + why);
  if (causes.empty()) return {};
  if (tolerance.failures_tolerated > 0) {
    return fmt::format("{}: the cluster tolerates {} more", fmt::join(causes, ", "),
                       tolerance.failures_tolerated);
  }
  return fmt::format("{}: one more failure {} the cluster", fmt::join(causes, ", "),
                     tolerance.unfit.empty() ? "stops" : "may stop");
}

void report_done(const Printer& out, std::string_view done, const std::string& name, MemberId id,
                 const std::string& text) {
  out.result(json_object().text("done", done).bytes("name", name).number("id", id), text);
}

namespace {

TableRow row_of(MemberId leader, const MemberInfo& member, const Result<MembersProgress>& all) {
  const MemberProgress* progress = all ? progress_of(*all, member.id) : nullptr;
  const auto lag = progress == nullptr ? std::nullopt : entries_behind(all->last_index, *progress);
  const auto field = [](const std::string& text) { return text.empty() ? "-" : escape(text); };
  return {display_name(member),
          fmt::to_string(member.id),
          std::string(role_of(leader, member)) +
              (progress != nullptr && progress->draining ? ",draining" : ""),
          field(member.peer_address),
          field(member.client_address),
          progress == nullptr         ? "-"
          : progress->recently_active ? "yes"
                                      : "no",
          lag                   ? fmt::to_string(*lag)
          : progress == nullptr ? "-"
                                : "unknown"};
}

}  // namespace

ExitCode member_list(Context& context) {
  const Result<MembersResult> members = context.client().members();
  if (!members) return context.out().fail(members.error());
  // Any member can list the members, but only the leader knows their progress. The member that sent
  // the list may know of no leader just because it is partitioned itself.
  const Result<MembersProgress> progress = query_leader(context);
  const MemberId leader = progress ? progress->header.member : members->leader;
  std::vector<TableRow> rows = {{"NAME", "ID", "ROLE", "PEER", "ENDPOINT", "HEARD", "BEHIND"}};
  for (const MemberInfo& member : members->members) {
    if (context.out().json()) {
      context.out().object(member, write_member, leader, progress ? &*progress : nullptr);
    } else {
      rows.push_back(row_of(leader, member, progress));
    }
  }
  if (!context.out().json()) print_table(context.out(), rows);
  note_outages(context.out(), members->members, progress);
  return ExitCode::kOk;
}

namespace {

// The warning before removing a voter. Empty for a learner, and for the last voter, whose removal
// the leader rejects.
std::string removal_warning(const std::vector<MemberInfo>& members, const MemberInfo& member,
                            const std::string& typed) {
  const auto remaining = std::count_if(members.begin(), members.end(), [&](const MemberInfo& each) {
    return !each.learner && each.id != member.id;
  });
  if (member.learner || remaining == 0) return {};
  const std::string who =
      typed == member.name
          ? fmt::format("this removes {}", display_name(member))
          : fmt::format("{} is the ID of {}: this removes it", escape(typed), display_name(member));
  if (remaining > 2) return fmt::format("{}; {} members remain", who, remaining);
  return fmt::format("{}; {} remain{}: any failure stops the cluster", who,
                     remaining == 1 ? "1 member" : fmt::format("{} members", remaining),
                     remaining == 1 ? "s" : "");
}

}  // namespace

ExitCode member_remove(Context& context, const MemberRemoveArguments& arguments) {
  const Result<MembersResult> members = context.client().members();
  if (!members) return context.out().fail(members.error());
  const Result<MemberInfo> member = find_member(members->members, arguments.name);
  if (!member) return context.out().fail(member.error());
  const std::string warning = removal_warning(members->members, *member, arguments.name);
  if (!warning.empty() && !arguments.yes && !confirmed(context.out(), warning)) {
    return not_confirmed(context.out());
  }
  const Result<MemberChanged> removed = context.client().remove_member(member->id);
  if (!removed) return context.out().fail(removed.error());
  report_done(context.out(), "removed", member->name, member->id,
              fmt::format("{} is no member any more", display_name(*member)));
  return ExitCode::kOk;
}

ExitCode member_promote(Context& context, std::string name) {
  const Result<MemberInfo> member = find_member(context.client(), name);
  if (!member) return context.out().fail(member.error());
  const Result<MemberChanged> promoted = context.client().promote_member(member->id);
  if (!promoted) return context.out().fail(promoted.error());
  report_done(context.out(), "promoted", member->name, member->id,
              fmt::format("{} votes", display_name(*member)));
  return ExitCode::kOk;
}

ExitCode member_update(Context& context, const MemberUpdateArguments& arguments) {
  const Result<MemberInfo> member = find_member(context.client(), arguments.name);
  if (!member) return context.out().fail(member.error());
  const Result<MemberChanged> updated = context.client().update_member(member->id, arguments.peer);
  if (!updated) return context.out().fail(updated.error());
  report_done(
      context.out(), "updated", member->name, member->id,
      fmt::format("the members reach {} at {}", display_name(*member), escape(arguments.peer)));
  return ExitCode::kOk;
}

ExitCode member_drain(Context& context, const MemberDrainArguments& arguments) {
  const Result<MemberInfo> member = find_member(context.client(), arguments.name);
  if (!member) return context.out().fail(member.error());
  const std::string name = display_name(*member);
  if (arguments.undo) {
    const Status undone = context.client().undo_drain(member->id);
    if (!undone) return context.out().fail(undone.error());
    report_done(context.out(), "undrained", member->name, member->id,
                name + " takes clients again");
    return ExitCode::kOk;
  }
  const Result<MemberDrained> drained = context.client().drain_member(member->id);
  if (!drained) return context.out().fail(drained.error());
  report_done(context.out(), "drained", member->name, member->id, name + " is drained");
  if (drained->leads) context.out().note(name + " still leads, until another voter can take over");
  return ExitCode::kOk;
}

ExitCode leader_show(Context& context) {
  const Result<MembersResult> members = context.client().members();
  if (!members) return context.out().fail(members.error());
  MemberId leader = members->leader;
  Term term = members->header.term;
  if (leader.is_zero()) {
    const Result<MembersProgress> progress = query_leader(context);
    if (!progress) {
      return context.out().fail(make_error(ErrorCode::kNoQuorum, "there is no leader: {}",
                                           reason_without_leader(context)));
    }
    leader = progress->header.member;
    term = progress->header.term;
  }
  const std::string name = display_name(members->members, leader);
  context.out().result(json_object().bytes("name", name).number("id", leader).number("term", term),
                       name);
  return ExitCode::kOk;
}

ExitCode leader_transfer(Context& context, std::string name) {
  const Result<MembersResult> members = context.client().members();
  if (!members) return context.out().fail(members.error());
  MemberId target;
  if (!name.empty()) {
    const Result<MemberInfo> member = find_member(members->members, name);
    if (!member) return context.out().fail(member.error());
    target = member->id;
  }
  const Result<MemberId> leader = context.client().transfer_leadership(target);
  if (!leader) return context.out().fail(leader.error());
  const std::string leads = display_name(members->members, *leader);
  report_done(context.out(), "transferred", leads, *leader, fmt::format("{} leads", leads));
  return ExitCode::kOk;
}

}  // namespace coord::ctl
