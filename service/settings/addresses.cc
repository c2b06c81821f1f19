#include "service/settings/addresses.h"

#include "raft/base/ascii.h"
#include "raft/base/printable.h"

namespace coord::service {

Result<std::string> parse_url(std::string_view text) {
  const std::string scheme = lower_case(text.substr(0, text.find("://")));
  const std::string address = address_in_url(text);
  if ((scheme != "http" && scheme != "https") || !rpc::check_address(address).ok() ||
      address.ends_with(":0")) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} is not one URL such as http://10.0.0.1:2379 or https://n1.example:2379",
                      printable(text));
  }
  if (rpc::reach_of(address) == rpc::Reach::kNowhere) {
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

Result<std::vector<std::string>> parse_hosts(std::string_view text) {
  auto hosts = split_list(text);
  if (!hosts) return hosts;
  for (std::string& host : *hosts) {
    if (!rpc::check_address(host + ":1").ok() || host.contains(':')) {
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
    if (Status status = rpc::check_address(address); !status.ok()) return status.error();
  }
  return addresses;
}

}  // namespace coord::service
