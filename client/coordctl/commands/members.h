// Member lookup and fault-tolerance reporting, shared by the member, leader and status commands.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "client/coordctl/context.h"

namespace coord::ctl {

// The member's name for messages, or its ID if the name is unknown.
std::string display_name(const MemberInfo& member);
std::string display_name(const std::vector<MemberInfo>& members, MemberId id);

// Finds a member by name, or by hexadecimal or decimal ID. Fails with kMemberNotFound.
Result<MemberInfo> find_member(const std::vector<MemberInfo>& members, const std::string& name);
Result<MemberInfo> find_member(Client& client, const std::string& name);

// Null if there is no such member.
const MemberInfo* find(const std::vector<MemberInfo>& members, MemberId id);

// Since when and why a member is down: as the leader sees it or, without one, the member that sent
// the list.
std::optional<MemberOutage> outage_of(const MemberInfo& member, const Result<MembersProgress>& all);
// Prints a note for each member that is down, unless the output is JSON.
void note_outages(const Printer& out, const std::vector<MemberInfo>& members,
                  const Result<MembersProgress>& all);

// Returns the leader's view of the members, with the leader's header, via any endpoint. Waits
// little longer than an election takes, even if --timeout is longer.
Result<MembersProgress> query_leader(Context& context);

// After query_leader() has failed: the reason, as one member sees it.
std::string reason_without_leader(Context& context);

// How many more failures the cluster tolerates, as its leader sees it.
struct FaultTolerance {
  struct Reason {
    std::string member;
    std::string text;
  };

  std::vector<std::string> missing;   // names of the voters that the leader cannot reach
  std::vector<Reason> unfit;          // other members that could not make up for one that stops
  std::vector<Reason> restart_risks;  // members that might not come back from a restart
  std::vector<Reason> file_problems;  // members whose cluster file is not in effect
  std::vector<std::string> draining;  // they still count: such a member votes, and can lead
  std::size_t failures_tolerated = 0;
};
// Under load, or just after an election, every follower is briefly behind. So this asks the leader
// again, for up to a second, while a voter is unfit.
FaultTolerance find_fault_tolerance(Context& context, const std::vector<MemberInfo>& members,
                                    const MembersProgress& progress);
// "n3 is unreachable: one more failure stops the cluster"; empty if no voter is missing or unfit.
std::string tolerance_text(const FaultTolerance& tolerance);

// Reports a completed change: `text`, or a JSON object with `done` and the member.
void report_done(const Printer& out, std::string_view done, const std::string& name, MemberId id,
                 const std::string& text);

}  // namespace coord::ctl
