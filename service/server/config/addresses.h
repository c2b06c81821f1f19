// Parses and validates the addresses in coordd's settings: HOST:PORT, and lists of them.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"

namespace coord::service {

// The value of --initial-cluster: member name to HOST:PORT of the peer port.
using MemberList = std::map<std::string, std::string>;

// From where an address can be dialled.
enum class Reach {
  kNowhere,      // a wildcard (0.0.0.0, [::], *), valid only for listening
  kThisMachine,  // loopback
  kNetwork,
};

Status check_address(std::string_view address);
// Returns kNowhere for a malformed address.
Reach reach_of(std::string_view address);
// The host, without the brackets of an IPv6 address. Empty for a malformed address.
std::string host_of(std::string_view address);
// Combines a host and a port: "10.0.0.1:1" and "10.0.0.2:4702" give "10.0.0.1:4702".
std::string with_host_of(std::string_view host_from, std::string_view port_from);

// Parses a URL to advertise: "http://HOST:PORT" or "https://HOST:PORT", and no wildcard.
Result<std::string> parse_url(std::string_view text);
// The HOST:PORT of such a URL.
std::string address_in_url(std::string_view url);

// Splits a list at its commas, and drops the spaces around them. Rejects an empty item.
Result<std::vector<std::string>> split_list(std::string_view text);
// Parses "HOST:PORT,HOST:PORT".
Result<std::vector<std::string>> parse_addresses(std::string_view text);
// Parses "HOST,HOST" into lower case.
Result<std::vector<std::string>> parse_hosts(std::string_view text);
// Parses "NAME=HOST:PORT,NAME=HOST:PORT". Rejects duplicate names, duplicate addresses and
// wildcards.
Result<MemberList> parse_cluster(std::string_view text);

Status check_member_name(std::string_view name);

}  // namespace coord::service
