// Keeps the pages of other sites out. A browser sends their requests from inside the operator's
// network, and with the operator's client certificate.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "service/http/wire/request.h"

namespace coord::service::http {

// Fails unless the Host header is an IP address, localhost, or one of `names`. Another site can
// point its own name at this member (DNS rebinding), and would then pass check_origin().
Status check_host(std::string_view host, const std::vector<std::string>& names);

// Fails unless the Host header is one of `names`, which may be addresses.
Status check_listed_host(std::string_view host, const std::vector<std::string>& names);

// Whether the request has a header that is typical of browsers.
bool looks_like_browser(const Request& request);
// False only if no page can have sent the request. True for many HTTP libraries too.
bool may_be_browser(const Request& request);

// Fails if a browser says that a page of another origin caused the request. Following a link to the
// console is allowed. Behind a proxy that changes the Host header, the page may be at one of
// `names`.
Status check_origin(const Request& request, bool encrypted, const std::vector<std::string>& names);

}  // namespace coord::service::http
