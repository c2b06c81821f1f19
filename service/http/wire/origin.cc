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

bool is_listed(std::string_view name, const std::vector<std::string>& names) {
  if (name.ends_with('.')) name.remove_suffix(1);
  return std::ranges::any_of(names, [name](std::string_view known) {
    if (!known.starts_with("*.")) return equals_ignoring_case(name, known);
    const std::size_t dot = name.find('.');
    return dot != 0 && dot != std::string_view::npos &&
           equals_ignoring_case(name.substr(dot), known.substr(1));
  });
}

bool is_own_origin(std::string_view origin, const Request& request, bool encrypted,
                   const std::vector<std::string>& names) {
  // A proxy may have removed TLS, so https is possible on a plain connection.
  if (!origin.starts_with("https://") && (encrypted || !origin.starts_with("http://")))
    return false;
  const std::string_view site = origin.substr(origin.find('/') + 2);
  if (equals_ignoring_case(site, request.host())) return true;

  // A proxy may also have dropped the port, or replaced the whole header. The browser or the first
  // proxy must then confirm that the request went to the page's own origin.
  std::string_view forwarded = request.header(Header::kXForwardedHost).value_or("");
  if (request.header(Header::kSecFetchSite) != "same-origin" &&
      (site.empty() || !equals_ignoring_case(site, trim(take_until(forwarded, ','))))) {
    return false;
  }
  // Both hold for a page whose name was rebound to the proxy, so the name must be a known one.
  const std::string_view name = without_port(site);
  return equals_ignoring_case(name, without_port(request.host())) || is_listed(name, names);
}

Error other_origin(std::string_view origin, const Request& request) {
  return make_error(ErrorCode::kPermissionDenied,
                    "requests from pages of another origin are refused: {} is not this server, {}. "
                    "A proxy must pass the Host header on unchanged, with its port",
                    printable(origin), printable(request.host()));
}

// Images, scripts and links have no Origin header. Browsers send Sec-Fetch-Site only over TLS and
// to localhost, and a page can withhold its Referer. What still passes is a GET whose response the
// page cannot read.
Status check_page(const Request& request, bool encrypted, const std::vector<std::string>& names) {
  const auto site = request.header(Header::kSecFetchSite);
  if (const auto referer = request.header(Header::kReferer); referer && !site) {
    const std::string_view origin =
        referer->substr(0, referer->find('/', std::string_view("https://").size()));
    if (is_own_origin(origin, request, encrypted, names)) return Status::success();
    return other_origin(origin, request);
  }
  const bool is_foreign =
      site ? site != "none" && site != "same-origin"
           : request.path().starts_with("/v1/") &&
                 request.header(Header::kAccept).value_or("").starts_with("image/");
  if (!is_foreign) return Status::success();
  return make_error(ErrorCode::kPermissionDenied,
                    "requests from pages of another origin are refused");
}

}  // namespace

Status check_host(std::string_view host, const std::vector<std::string>& names) {
  // Browsers always send the header.
  if (host.empty()) return Status::success();
  std::string_view name = without_port(host);
  if (is_address(name)) return Status::success();
  if (name.ends_with('.')) name.remove_suffix(1);
  if (equals_ignoring_case(name, "localhost") || is_listed(name, names)) return Status::success();
  return make_error(ErrorCode::kPermissionDenied,
                    "the Host {} is not a name of this member: use its address, or add the name "
                    "to --http-hosts",
                    printable(name));
}

Status check_listed_host(std::string_view host, const std::vector<std::string>& names) {
  const std::string_view name = without_port(host);
  const bool is_ipv6 = name.starts_with('[') && is_address(name);
  if (is_listed(name, names) || (is_ipv6 && is_listed(name.substr(1, name.size() - 2), names))) {
    return Status::success();
  }
  return make_error(
      ErrorCode::kPermissionDenied,
      "the Host {} is not allowed: add it to --plain-http-hosts, or to etcd's --host-whitelist",
      printable(name));
}

// A GET to the page's own origin has no Origin, and a script can withhold the Referer and replace
// the User-Agent. It can replace Accept-Language too, but not remove it.
bool looks_like_browser(const Request& request) {
  return request.header(Header::kOrigin) || request.header(Header::kAcceptLanguage) ||
         request.header(Header::kUserAgent).value_or("").starts_with("Mozilla/");
}

// A proxy may drop a header that a script has emptied. Accept-Encoding is beyond a script's reach.
bool may_be_browser(const Request& request) {
  return looks_like_browser(request) || request.header(Header::kAcceptEncoding) ||
         request.header(Header::kReferer) || request.header(Header::kSecFetchSite);
}

Status check_origin(const Request& request, bool encrypted, const std::vector<std::string>& names) {
  const auto origin = request.header(Header::kOrigin);
  if (origin && !is_own_origin(*origin, request, encrypted, names)) {
    return other_origin(*origin, request);
  }
  const bool opens_console =
      request.method() == Method::GET && request.path() == "/" &&
      request.header(Header::kSecFetchMode).value_or("navigate") == "navigate";
  return opens_console ? Status::success() : check_page(request, encrypted, names);
}

}  // namespace coord::service::http
