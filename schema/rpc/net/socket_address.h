// Parses "HOST:PORT" and converts it to socket addresses. Pure functions, except for one check
// whether the machine has IPv6.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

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

struct SplitAddress {
  std::string_view host;  // as written, with any brackets; the whole text if there is no port
  std::optional<std::uint16_t> port;
};
// Splits off a final ":PORT". Does not check the host.
SplitAddress split_port(std::string_view text);

struct HostAndPort {
  std::string host;  // empty: every address of this machine ("*")
  std::uint16_t port = 0;
};
// Accepts "host:port", "1.2.3.4:port", "[::1]:port", "*:port" and ":port". The port may be omitted
// if there is a hint. Errors are kInvalidArgument, with the reason.
Result<HostAndPort> parse_host_and_port(std::string_view text,
                                        std::optional<std::uint16_t> port_hint = {});

// Whether it has a host and a port, and is short and plain enough to store as a member's address.
bool is_storable(std::string_view address);
// Checks an address that an operator wrote: it must be storable and parse. The error names the
// cause.
Status check_address(std::string_view address);

// From where an address can be dialed.
enum class Reach {
  kNowhere,      // a wildcard (0.0.0.0, [::], *), valid only for listening
  kThisMachine,  // loopback
  kNetwork,
};
// Returns kNowhere for a malformed address.
Reach reach_of(std::string_view address);
// The host, without the brackets of an IPv6 address. Empty for a malformed address.
std::string host_of(std::string_view address);
// Combines a host and a port: "10.0.0.1:1" and "10.0.0.2:4702" give "10.0.0.1:4702".
std::string with_host_of(std::string_view host_from, std::string_view port_from);

// The address of a numeric host. An empty host yields the IPv6 wildcard, which also accepts IPv4,
// or the IPv4 wildcard if the machine has no IPv6.
std::optional<SocketAddress> numeric_address(const HostAndPort& where);

// The addresses that need no resolver: a numeric one, or those of "localhost", which always means
// this machine (RFC 6761, section 6.3). Empty if the name must be resolved.
std::vector<SocketAddress> known_addresses(const HostAndPort& where);

}  // namespace coord::rpc
