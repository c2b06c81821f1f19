// Parses "HOST:PORT" and converts it to socket addresses. Pure functions, except for one check
// whether the machine has IPv6.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/result.h"

namespace coord::rpc {

// An address in the kernel's form.
struct SocketAddress {
  sockaddr_storage storage{};
  socklen_t length = 0;

  const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage); }
  int family() const { return storage.ss_family; }
  std::uint16_t port() const;
  void set_port(std::uint16_t port);
  // "127.0.0.1:4701", "[::1]:4701"
  std::string to_string() const;

  static SocketAddress from(const void* address, socklen_t length);
};

struct HostAndPort {
  std::string host;  // empty: every address of this machine ("*")
  std::uint16_t port = 0;
};
// Accepts "host:port", "1.2.3.4:port", "[::1]:port", "*:port" and ":port". The port may be omitted
// if there is a hint. Errors are kInvalidArgument, with the reason.
Result<HostAndPort> parse_host_and_port(std::string_view text,
                                        std::optional<std::uint16_t> port_hint = {});

// The address of a numeric host. An empty host yields the IPv6 wildcard, which also accepts IPv4,
// or the IPv4 wildcard if the machine has no IPv6.
std::optional<SocketAddress> numeric_address(const HostAndPort& where);

// The addresses that need no resolver: a numeric one, or those of "localhost", which always means
// this machine (RFC 6761, section 6.3). Empty if the name must be resolved.
std::vector<SocketAddress> known_addresses(const HostAndPort& where);

}  // namespace coord::rpc
