#include "service/server/config/addresses.h"

#include <algorithm>
#include <cctype>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"
#include "schema/rpc/net/socket_address.h"
#include "service/api/host_port.h"

namespace coord::service {

namespace {

Error bad_address(std::string_view address, const std::string& why) {
  return make_error(ErrorCode::kInvalidArgument, "{} is not HOST:PORT: {}", printable(address),
                    why);
}

}  // namespace

Status check_address(std::string_view address) {
  if (const auto scheme = address.find("://"); scheme != std::string_view::npos) {
    return bad_address(address, "leave out " + printable(address.substr(0, scheme + 3)));
  }
  if (address.find(',') != std::string_view::npos) {
    return bad_address(address, "give one address (use 0.0.0.0 to listen on all interfaces)");
  }
  if (address.starts_with(':')) {
    return bad_address(address, "the host is missing (use 0.0.0.0 to listen on all interfaces)");
  }
  if (address.find(':') == std::string_view::npos) {
    return bad_address(address, "it needs a host and a port, as in 10.0.0.1:4701");
  }
  if (!is_host_port(address)) return bad_address(address, "10.0.0.1:4701 is an example");
  if (auto parsed = rpc::parse_host_and_port(address); !parsed) return parsed.error();
  return {};
}

Reach reach_of(std::string_view address) {
  const auto parsed = rpc::parse_host_and_port(address);
  if (!parsed || is_wildcard(address)) return Reach::kNowhere;
  const auto numeric = rpc::numeric_address(*parsed);
  const std::string host = numeric ? numeric->to_string() : std::string(address);
  for (const char* loopback : {"127.", "localhost:", "[::1]:", "[::ffff:127."}) {
    if (host.starts_with(loopback)) return Reach::kThisMachine;
  }
  return Reach::kNetwork;
}

std::string host_of(std::string_view address) {
  const auto parsed = rpc::parse_host_and_port(address);
  return parsed.ok() ? parsed->host : std::string();
}

std::string with_host_of(std::string_view host_from, std::string_view port_from) {
  return std::string(host_from.substr(0, host_from.rfind(':'))) +
         std::string(port_from.substr(port_from.rfind(':')));
}

Result<std::string> parse_url(std::string_view text) {
  const std::string scheme = lower_case(text.substr(0, text.find("://")));
  const std::string address = address_in_url(text);
  if ((scheme != "http" && scheme != "https") || !check_address(address).ok() ||
      address.ends_with(":0")) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} is not one URL such as http://10.0.0.1:2379 or https://n1.example:2379",
                      printable(text));
  }
  if (reach_of(address) == Reach::kNowhere) {
    return make_error(
        ErrorCode::kInvalidArgument,
        "{} is a wildcard and cannot be advertised: use this machine's own address or name",
        address);
  }
  return scheme + "://" + address;
}

std::string address_in_url(std::string_view url) {
  const std::size_t separator = url.find("://");
  if (separator == std::string_view::npos) return {};
  url.remove_prefix(separator + 3);
  if (url.ends_with('/')) url.remove_suffix(1);
  return std::string(url);
}

Result<std::vector<std::string>> split_list(std::string_view text) {
  std::vector<std::string> parts;
  for (std::size_t begin = 0; begin <= text.size();) {
    const std::size_t end = std::min(text.find(',', begin), text.size());
    parts.emplace_back(trim(text.substr(begin, end - begin)));
    // Not skipped: an item that comes from an unset variable would silently drop a member.
    if (parts.back().empty()) {
      return make_error(ErrorCode::kInvalidArgument, "the list {} has an empty item",
                        printable(text));
    }
    begin = end + 1;
  }
  return parts;
}

Result<std::vector<std::string>> parse_hosts(std::string_view text) {
  auto hosts = split_list(text);
  if (!hosts) return hosts;
  for (std::string& host : *hosts) {
    if (!check_address(host + ":1").ok() || host.find(':') != std::string::npos) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is not a host name: give it without a scheme or a port",
                        printable(host));
    }
    host = lower_case(host);
  }
  return hosts;
}

Result<std::vector<std::string>> parse_addresses(std::string_view text) {
  auto addresses = split_list(text);
  if (!addresses) return addresses;
  for (const std::string& address : *addresses) {
    if (Status status = check_address(address); !status.ok()) return status.error();
  }
  return addresses;
}

Result<MemberList> parse_cluster(std::string_view text) {
  MemberList cluster;
  std::map<std::string, std::string> by_address;
  const auto parts = split_list(text);
  if (!parts) return parts.error();
  for (const std::string& part : *parts) {
    const auto equals = part.find('=');
    if (equals == std::string::npos) {
      return make_error(ErrorCode::kInvalidArgument, "{} is not NAME=HOST:PORT", printable(part));
    }
    const std::string name(trim(part.substr(0, equals)));
    const std::string address(trim(part.substr(equals + 1)));
    if (Status status = check_member_name(name); !status.ok()) return status.error();
    if (Status status = check_address(address); !status.ok()) return status.error();
    if (reach_of(address) == Reach::kNowhere) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is a wildcard and cannot be the address of {}: use one of that "
                        "machine's own addresses here, and --listen-peer {} there",
                        address, name, address);
    }
    if (!cluster.emplace(name, address).second) {
      return make_error(ErrorCode::kInvalidArgument, "{} is listed twice", name);
    }
    if (const auto [other, added] = by_address.emplace(address, name); !added) {
      return make_error(ErrorCode::kInvalidArgument, "{} and {} have the same address, {}",
                        other->second, name, address);
    }
  }
  return cluster;
}

Status check_member_name(std::string_view name) {
  const bool good = !name.empty() && name.size() <= 64 &&
                    std::all_of(name.begin(), name.end(), [](unsigned char c) {
                      return std::isalnum(c) != 0 || c == '-' || c == '_' || c == '.';
                    });
  if (good) return Status::success();
  return make_error(ErrorCode::kInvalidArgument,
                    "a member's name is 1 to 64 letters, digits, '-', '_' or '.', not {}",
                    printable(name));
}

}  // namespace coord::service
