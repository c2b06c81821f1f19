#include "coord/values.h"

#include <string.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <filesystem>
#include <ranges>

#include "client/lib/routing/login_file.h"
#include "coord/auth.h"
#include "coord/client.h"
#include "raft/base/ascii.h"
#include "schema/rpc/line_reader.h"
#include "schema/rpc/net/socket_address.h"

namespace coord {
namespace {

// DNS's limit on a label also keeps a token or a line of a key from being looked up, and shown.
bool is_endpoint(std::string_view text) {
  const auto [host, port] = rpc::split_port(text);
  const bool bracketed = host.starts_with('[') && host.ends_with(']');
  constexpr std::size_t kLabelBytesMax = 63;
  const std::string_view signs = bracketed ? "._-[]:%" : "._-";
  const auto is_plain = [signs](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || signs.contains(c);
  };
  const auto fits = [](auto label) { return label.size() <= kLabelBytesMax; };
  return port.value_or(0) != 0 && !host.empty() && std::ranges::all_of(host, is_plain) &&
         std::ranges::all_of(std::views::split(host, '.'), fits);
}

std::string with_port(std::string_view endpoint) {
  const std::string completed = std::string(endpoint) + ":4701";
  return is_endpoint(completed) ? completed : std::string(endpoint);
}

// Shows only a valid host, because any other text may be a secret.
Error invalid_endpoint(std::string_view subject, std::string_view endpoint) {
  const std::size_t scheme = endpoint.find("://");
  const bool is_url = scheme != endpoint.npos;
  const std::string_view address = endpoint.substr(is_url ? scheme + 3 : 0);
  const std::string meant = with_port(is_url ? address.substr(0, address.find('/')) : address);
  return make_error(ErrorCode::kInvalidArgument, "{} is {}not HOST:PORT{}{}", subject,
                    is_url ? "a URL, " : "", is_endpoint(meant) ? ": write " + meant : "",
                    endpoint.starts_with("https://") ? ", and give a login file or a CA" : "");
}

// Keeps invalid endpoints.
std::vector<std::string> split_endpoints(std::string_view list) {
  std::vector<std::string> endpoints;
  while (!list.empty()) {
    const std::string_view one = list.substr(0, list.find_first_of(",; \t\r\n"));
    list.remove_prefix(std::min(one.size() + 1, list.size()));
    if (!one.empty()) endpoints.push_back(with_port(one));
  }
  return endpoints;
}

// Returns the environment variable; empty if it is not set.
std::string_view variable(const char* name) {
  const char* const value = std::getenv(name);
  return value == nullptr ? "" : rpc::trimmed_line(value);
}

std::optional<bool> parse_switch(std::string_view text) {
  const std::string word = lower_case(text);
  if (word == "1" || word == "true" || word == "yes" || word == "on") return true;
  if (word.empty() || word == "0" || word == "false" || word == "no" || word == "off") return false;
  return std::nullopt;
}

// Unless `wants_endpoints`, the file's line may be malformed, because the caller has other ones.
Status use_login(ClientOptions& options, const std::string& path, bool wants_endpoints) {
  const Result<std::string> line = internal::read_login_file(path);
  if (!line.ok()) return line.error();
  options.tls = {.ca_file = path, .cert_file = path, .key_file = path};
  options.endpoints.clear();
  if (line->empty() || !wants_endpoints) return {};
  auto endpoints = parse_endpoints(*line);
  if (!endpoints.ok()) {
    return make_error(ErrorCode::kInvalidArgument, "the endpoints in the login file {:?}: {}", path,
                      endpoints.error().message);
  }
  options.endpoints = std::move(endpoints).value();
  std::error_code ignored;
  options.login_endpoints = {std::filesystem::absolute(path, ignored), options.endpoints};
  return {};
}

}  // namespace

// The first operation reports invalid endpoints.
ClientOptions Client::options_for(std::string_view endpoints) {
  return {.endpoints = split_endpoints(endpoints)};
}

Result<ClientOptions> ClientOptions::from_login(const std::string& path) {
  ClientOptions options;
  if (const Status used = use_login(options, path, true); !used.ok()) return used.error();
  return options;
}

Result<ClientOptions> ClientOptions::from_environment() {
  ClientOptions options;
  const std::string_view list = variable("COORDCTL_ENDPOINTS");
  options.tls.cert_file = variable("COORDCTL_TLS_CERT");
  options.tls.key_file = variable("COORDCTL_TLS_KEY");
  if (const std::string login(variable("COORDCTL_LOGIN")); !login.empty()) {
    if (options.tls.enabled()) {
      return make_error(ErrorCode::kInvalidArgument,
                        "COORDCTL_LOGIN has a certificate already: unset it, or COORDCTL_TLS_CERT "
                        "and COORDCTL_TLS_KEY");
    }
    if (const Status used = use_login(options, login, list.empty()); !used.ok())
      return used.error();
  } else if (list.empty() && !variable("COORDCTL_ENDPOINT").empty()) {
    return make_error(
        ErrorCode::kInvalidArgument,
        "COORDCTL_ENDPOINT has no effect: set COORDCTL_ENDPOINTS instead, or unset it");
  }
  if (!list.empty()) {
    auto endpoints = parse_endpoints(list);
    if (!endpoints.ok()) {
      return make_error(ErrorCode::kInvalidArgument, "COORDCTL_ENDPOINTS: {}",
                        endpoints.error().message);
    }
    options.endpoints = std::move(endpoints).value();
  }
  for (const auto& [name, option] : {std::pair("COORDCTL_TLS", &options.tls.enable),
                                     std::pair("COORDCTL_STAY", &options.stay)}) {
    const std::optional<bool> value = parse_switch(variable(name));
    if (!value.has_value()) {
      return make_error(ErrorCode::kInvalidArgument, "{} must be true or false", name);
    }
    *option = *value;
  }
  if (const std::string_view ca = variable("COORDCTL_TLS_CA"); !ca.empty())
    options.tls.ca_file = ca;
  options.user = variable("COORDCTL_USER");
  // Whole, because the client also tries a password with its line end.
  if (!variable("COORDCTL_PASSWORD").empty()) options.password = std::getenv("COORDCTL_PASSWORD");
  options.token = variable("COORDCTL_TOKEN");
  options.password_file = variable("COORDCTL_PASSWORD_FILE");
  options.token_updates_file = variable("COORDCTL_TOKEN_UPDATES");
  return options;
}

Secret::~Secret() {
  if (!bytes_.empty()) explicit_bzero(bytes_.data(), bytes_.size());
}

std::string GetResult::value() const {
  CHECK(found(), "value() of a key that does not exist; check found() first, or use value_or()");
  return record->value;
}

std::string GetResult::value_or(std::string otherwise) const {
  return found() ? record->value : otherwise;
}

Status check_endpoint(std::string_view endpoint) {
  return is_endpoint(endpoint) ? Status() : Status(invalid_endpoint("an endpoint", endpoint));
}

Result<std::vector<std::string>> parse_endpoints(std::string_view list) {
  std::vector<std::string> endpoints = split_endpoints(list);
  for (std::size_t i = 0; i < endpoints.size(); ++i) {
    if (!is_endpoint(endpoints[i]))
      return invalid_endpoint(fmt::format("endpoint {}", i + 1), endpoints[i]);
  }
  if (endpoints.empty()) return make_error(ErrorCode::kInvalidArgument, "no endpoint is given");
  return endpoints;
}

}  // namespace coord
