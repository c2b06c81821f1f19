// Member lists in the format of --initial-cluster, and validation of that setting on restarts.
//
// The list is used only to create a cluster; afterwards the log defines the membership. On a later
// start the setting may still be the original list, or may have been edited to follow membership
// changes, so it can be ahead of this member's log or behind it. All of that is harmless. The list
// of a different cluster is not: this data directory would serve that cluster's clients.
#pragma once

#include <map>
#include <string>

#include "raft/base/result.h"
#include "raft/core/core.h"
#include "service/directory/data_directory.h"
#include "service/settings/addresses.h"
#include "service/state/state.h"

namespace coord::service {

// "n1=HOST:PORT,n2=HOST:PORT"
std::string to_text(const MemberList& list);

// Describes how `other` differs: "n3=B instead of n3=A, n4=C added, n5 missing". Empty if equal.
std::string difference(const MemberList& list, const MemberList& other);

// True if the lists are equal, or both have one member: a lone member may change its address.
inline bool same_or_moved(const MemberList& list, const MemberList& other) {
  return list == other || (list.size() == 1 && other.size() == 1);
}

// The cluster's initial members; empty for a member that joined later.
MemberList initial_members(const Identity& identity);
// The current members according to this member's disk. `list` supplies the names of members that
// have not published theirs yet.
MemberList known_members(const Identity& identity, const raft::Restored& restored,
                         const State& state, const MemberList& list);

// Checks that `list` can refer to the cluster that started as `initial` and now has `known`: it
// must equal one of them, or share with them a member other than `self`. Machines get reused, so
// this member's own name and address prove nothing, unless it is the only member. Error:
// kWrongCluster.
[[nodiscard]] Status check_member_list(const MemberList& list, const std::string& self,
                                       const MemberList& initial, const MemberList& known);

}  // namespace coord::service
