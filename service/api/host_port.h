// Validation of HOST:PORT addresses. An IPv6 host is in brackets.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>

#include "raft/base/limits.h"
#include "raft/base/printable.h"
#include "raft/base/result.h"
#include "schema/rpc/net/socket_address.h"

namespace coord::service {

inline bool is_host_port(std::string_view address) {
  const auto colon = address.rfind(':');
  if (colon == 0 || colon == std::string_view::npos) return false;
  if (address.size() > limits::kAddressBytesMax) return false;
  const std::string_view digits = address.substr(colon + 1);
  if (digits.empty() || digits.size() > 5) return false;
  unsigned port = 0;
  for (const char c : digits) {
    if (c < '0' || c > '9') return false;
    port = 10 * port + static_cast<unsigned>(c - '0');
  }
  // No whitespace or control characters, because addresses are written to text files. A slash
  // indicates a URL.
  const auto plain = [](char c) { return c > ' ' && c <= '~' && c != '/'; };
  return port <= 65535 && std::all_of(address.begin(), address.end(), plain);
}

// Whether it is a wildcard address, which can be listened on but not dialed.
inline bool is_wildcard(std::string_view address) {
  const auto parsed = rpc::parse_host_and_port(address);
  if (!parsed) return false;
  // Empty for "*"; resolvers take "0" for 0.0.0.0.
  if (parsed->host.find_first_not_of("0.") == std::string::npos) return true;
  const auto numeric = rpc::numeric_address(*parsed);
  const std::string host = numeric ? numeric->to_string() : "";
  return host.starts_with("[::]:") || host.starts_with("[::ffff:0.0.0.0]:");
}

inline Status check_peer_address(const std::string& address) {
  if (!is_host_port(address)) {
    return make_error(ErrorCode::kInvalidArgument, "a member's peer address is HOST:PORT, not {}",
                      printable(address));
  }
  if (!is_wildcard(address)) return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "nobody can dial {}: give the member's own address or name", address);
}

}  // namespace coord::service
