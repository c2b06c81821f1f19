// Parses and validates the addresses in coordd's settings: URLs, and lists of addresses and hosts.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "schema/rpc/net/socket_address.h"
#include "service/directory/member_list.h"

namespace coord::service {

// Parses a URL to advertise: "http://HOST:PORT" or "https://HOST:PORT", and no wildcard.
Result<std::string> parse_url(std::string_view text);
// The HOST:PORT of such a URL.
std::string address_in_url(std::string_view url);

// Parses "HOST:PORT,HOST:PORT".
Result<std::vector<std::string>> parse_addresses(std::string_view text);
// Parses "HOST,HOST" into lower case.
Result<std::vector<std::string>> parse_hosts(std::string_view text);
}  // namespace coord::service
