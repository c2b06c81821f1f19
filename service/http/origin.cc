#include "service/http/origin.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>

#include "service/http/syntax.h"
#include "service/state/printable.h"

namespace coord::service::http {

namespace {

std::string_view without_port(std::string_view host) {
  const std::size_t colon = host.rfind(':');
  if (colon == std::string_view::npos || !parse_number(host.substr(colon + 1))) return host;
  return host.substr(0, colon);
}

bool is_address(std::string_view name) {
  in6_addr address{};
  if (!name.starts_with('[') || !name.ends_with(']')) {
    return ::inet_pton(AF_INET, std::string(name).c_str(), &address) == 1;
  }
  name = name.substr(1, name.size() - 2);
  const std::string without_zone(take_until(name, '%'));
  return ::inet_pton(AF_INET6, without_zone.c_str(), &address) == 1;
}

bool is_own_origin(std::string_view origin, std::string_view host, bool encrypted) {
  const auto is = [&](std::string_view scheme) {
    return origin.starts_with(scheme) && equals_ignoring_case(origin.substr(scheme.size()), host);
  };
  // A proxy may have removed TLS, so https is possible on a plain connection.
  return is("https://") || (!encrypted && is("http://"));
}

}  // namespace

Status check_host(std::string_view host, const std::vector<std::string>& names) {
  // Browsers always send the header.
  if (host.empty()) return Status::success();
  std::string_view name = without_port(host);
  if (is_address(name)) return Status::success();
  if (name.ends_with('.')) name.remove_suffix(1);
  const auto is = [name](std::string_view known) {
    if (!known.starts_with("*.")) return equals_ignoring_case(name, known);
    const std::size_t dot = name.find('.');
    return dot != 0 && dot != std::string_view::npos &&
           equals_ignoring_case(name.substr(dot), known.substr(1));
  };
  if (is("localhost") || std::ranges::any_of(names, is)) return Status::success();
  return make_error(ErrorCode::kPermissionDenied,
                    "the Host {} is not a name of this member: use its address, or add the name "
                    "to --http-hosts",
                    printable(name));
}

Status check_origin(const Request& request, bool encrypted) {
  const auto origin = request.header(Header::kOrigin);
  if (origin && !is_own_origin(*origin, request.host(), encrypted)) {
    return make_error(ErrorCode::kPermissionDenied,
                      "requests from pages of another origin are refused: {} is not this server",
                      printable(*origin));
  }
  // Images, scripts and links have no Origin header.
  const std::string_view site = request.header(Header::kSecFetchSite).value_or("none");
  const bool opens_console = request.method() == Method::GET && request.path() == "/" &&
                             request.header(Header::kSecFetchMode) == "navigate";
  if (site == "none" || site == "same-origin" || opens_console) return Status::success();
  return make_error(ErrorCode::kPermissionDenied,
                    "requests from pages of another origin are refused");
}

}  // namespace coord::service::http
