// The list of a cluster's first members, as coordd and `coordctl snapshot restore` read it.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"

namespace coord::service {

// The value of --initial-cluster: member name to HOST:PORT of the peer port.
using MemberList = std::map<std::string, std::string>;

// Splits a list at its commas, and drops the spaces around them. Rejects an empty item.
Result<std::vector<std::string>> split_list(std::string_view text);
// Parses "NAME=HOST:PORT,NAME=HOST:PORT". Rejects duplicate names, duplicate addresses and
// wildcards.
Result<MemberList> parse_cluster(std::string_view text);

Status check_member_name(std::string_view name);

}  // namespace coord::service
