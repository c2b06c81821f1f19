#include "tests/bench/load/dialer.h"

#include <fmt/format.h>

#include <cstdlib>

namespace coord::bench {

namespace {

std::string with_number(std::string pattern, int number) {
  const std::size_t at = pattern.rfind("{}");
  return at == std::string::npos ? pattern : pattern.replace(at, 2, std::to_string(number));
}

}  // namespace

Dialer::Dialer(Loop& loop, const Options& options, Dial& dial)
    : loop_(loop), dial_(dial), endpoints_(options.endpoints), value_(options.value_bytes, 'v') {
  if (const char* password = std::getenv("COORDCTL_PASSWORD")) password_ = password;
  for (int number = 1; number <= options.users; ++number) {
    User& user = users_.emplace_back();
    user.name = with_number(options.user, number);
    if (options.tls_ca.empty()) continue;
    user.tls.emplace(TlsContext::Settings{.ca_file = options.tls_ca,
                                          .cert_file = with_number(options.tls_cert, number),
                                          .key_file = with_number(options.tls_key, number),
                                          .http2 = options.protocol == "etcd"});
  }
}

std::unique_ptr<Link> Dialer::dial(std::size_t client) const {
  // Every endpoint gets clients of every user.
  const User& user = users_[client / endpoints_.size() % users_.size()];
  Route route{.endpoint = endpoints_[client % endpoints_.size()],
              .tls = user.tls ? &*user.tls : nullptr};
  if (route.endpoint.starts_with("127.")) {
    route.source =
        fmt::format("127.{}.{}.{}", 1 + client / 250 / 250, client / 250 % 250, 1 + client % 250);
  }
  return dial_(loop_, {.route = route, .user = user.name, .password = password_, .value = value_});
}

}  // namespace coord::bench
