#include "client/coordctl/endpoints.h"

#include <algorithm>
#include <cstddef>

#include "coord/values.h"

namespace coord::ctl {

namespace {

std::string with_port(std::string_view endpoint) {
  constexpr std::string_view kDefaultPort = ":4701";
  const bool has_port = endpoint.find(':') != std::string_view::npos && endpoint.back() != ']';
  return std::string(endpoint) + std::string(has_port ? "" : kDefaultPort);
}

}  // namespace

Result<std::vector<std::string>> read_endpoints(std::string_view text) {
  constexpr std::string_view kSeparators = ",; \t\r\n";
  std::string list;
  while (true) {
    text.remove_prefix(std::min(text.find_first_not_of(kSeparators), text.size()));
    if (text.empty()) return parse_endpoints(list);
    const std::string_view endpoint = text.substr(0, text.find_first_of(kSeparators));
    text.remove_prefix(endpoint.size());
    if (const std::size_t scheme = endpoint.find("://"); scheme != std::string_view::npos) {
      const std::string_view address = endpoint.substr(scheme + 3);
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is a URL, not HOST:PORT, and members do not speak HTTP: write {}",
                        endpoint, with_port(address.substr(0, address.find('/'))));
    }
    list += with_port(endpoint) + ',';
  }
}

}  // namespace coord::ctl
