#include "service/http/wire/origin.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"
#include "service/http/wire/syntax.h"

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

// Images, scripts and links have no Origin header. Browsers send Sec-Fetch-Site only over TLS and
// to localhost, and a page can withhold its Referer. What still passes is a GET whose response the
// page cannot read.
bool is_from_another_page(const Request& request, bool encrypted) {
  if (const auto site = request.header(Header::kSecFetchSite)) {
    return site != "none" && site != "same-origin";
  }
  if (const auto referer = request.header(Header::kReferer)) {
    const std::size_t path = referer->find('/', std::string_view("https://").size());
    return !is_own_origin(referer->substr(0, path), request.host(), encrypted);
  }
  return request.path().starts_with("/v1/") &&
         request.header(Header::kAccept).value_or("").starts_with("image/");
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
  const bool opens_console =
      request.method() == Method::GET && request.path() == "/" &&
      request.header(Header::kSecFetchMode).value_or("navigate") == "navigate";
  if (opens_console || !is_from_another_page(request, encrypted)) return Status::success();
  return make_error(ErrorCode::kPermissionDenied,
                    "requests from pages of another origin are refused");
}

}  // namespace coord::service::http
