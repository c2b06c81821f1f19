#include "schema/rpc/net/socket_address.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>

#include "raft/base/ascii.h"
#include "raft/base/limits.h"
#include "raft/base/printable.h"

namespace coord::rpc {

namespace {

SocketAddress ipv4(in_addr host, std::uint16_t port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr = host;
  return SocketAddress::from(&address, sizeof(address));
}

SocketAddress ipv6(in6_addr host, std::uint16_t port) {
  sockaddr_in6 address{};
  address.sin6_family = AF_INET6;
  address.sin6_port = htons(port);
  address.sin6_addr = host;
  return SocketAddress::from(&address, sizeof(address));
}

bool machine_has_ipv6() {
  const int fd = ::socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (fd < 0) return false;
  const SocketAddress any = ipv6(in6addr_any, 0);
  const bool usable = ::bind(fd, any.get(), any.length) == 0;
  ::close(fd);
  return usable;
}

}  // namespace

SocketAddress SocketAddress::from(const void* address, socklen_t length) {
  SocketAddress result;
  result.length = std::min<socklen_t>(length, sizeof(result.storage));
  std::memcpy(&result.storage, address, result.length);
  return result;
}

std::uint16_t SocketAddress::port() const {
  if (family() == AF_INET) return ntohs(reinterpret_cast<const sockaddr_in*>(&storage)->sin_port);
  if (family() == AF_INET6) {
    return ntohs(reinterpret_cast<const sockaddr_in6*>(&storage)->sin6_port);
  }
  return 0;
}

void SocketAddress::set_port(std::uint16_t port) {
  if (family() == AF_INET) reinterpret_cast<sockaddr_in*>(&storage)->sin_port = htons(port);
  if (family() == AF_INET6) reinterpret_cast<sockaddr_in6*>(&storage)->sin6_port = htons(port);
}

std::string SocketAddress::to_string() const {
  char text[INET6_ADDRSTRLEN] = {};
  if (family() == AF_INET) {
    ::inet_ntop(AF_INET, &reinterpret_cast<const sockaddr_in*>(&storage)->sin_addr, text,
                sizeof(text));
    return fmt::format("{}:{}", text, port());
  }
  if (family() == AF_INET6) {
    ::inet_ntop(AF_INET6, &reinterpret_cast<const sockaddr_in6*>(&storage)->sin6_addr, text,
                sizeof(text));
    return fmt::format("[{}]:{}", text, port());
  }
  return "(local)";
}

SplitAddress split_port(std::string_view text) {
  const std::size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return {text, std::nullopt};
  const auto port = parse_number<std::uint16_t>(text.substr(colon + 1));
  return {port ? text.substr(0, colon) : text, port};
}

Result<HostAndPort> parse_host_and_port(std::string_view text,
                                        std::optional<std::uint16_t> port_hint) {
  constexpr ErrorCode kInvalid = ErrorCode::kInvalidArgument;
  const bool bracketed = text.starts_with('[');
  const std::size_t end = text.find(bracketed ? ']' : ':');
  if (bracketed && end == std::string_view::npos) {
    return make_error(kInvalid, "'{}' has no closing bracket", text);
  }
  if (!bracketed && end != text.rfind(':')) {
    return make_error(kInvalid, "the IPv6 address in '{}' needs brackets", text);
  }
  const std::string_view host = bracketed ? text.substr(1, end - 1) : text.substr(0, end);
  const std::string_view rest = text.substr(host.size() + (bracketed ? 2 : 0));
  // The resolver validates names; reject only characters that can never be right.
  if (host.find_first_of(" \t\r\n/,") != std::string_view::npos ||
      (!rest.empty() && rest.front() != ':')) {
    return make_error(kInvalid, "'{}' is not HOST:PORT", text);
  }
  const auto [before_port, port] = split_port(rest);
  if (!before_port.empty()) {
    return make_error(kInvalid, "'{}' in '{}' is not a port", rest.substr(1), text);
  }
  if (!port && (!port_hint || text.empty())) {
    return make_error(kInvalid, "'{}' has no port (HOST:PORT)", text);
  }
  return HostAndPort{std::string(host == "*" ? "" : host), port ? *port : *port_hint};
}

bool is_storable(std::string_view address) {
  const auto [host, port] = split_port(address);
  // No whitespace or control characters, because addresses are written to text files. A slash
  // indicates a URL.
  const auto plain = [](char c) { return c > ' ' && c <= '~' && c != '/'; };
  return port && !host.empty() && address.size() <= limits::kAddressBytesMax &&
         address.size() - host.size() <= std::string_view(":65535").size() &&
         std::ranges::all_of(host, plain);
}

Status check_address(std::string_view address) {
  const auto wrong = [address](std::string_view why) {
    return make_error(ErrorCode::kInvalidArgument, "{} is not HOST:PORT: {}", printable(address),
                      why);
  };
  if (const auto scheme = address.find("://"); scheme != std::string_view::npos) {
    return wrong("leave out " + printable(address.substr(0, scheme + 3)));
  }
  if (address.contains(',')) {
    return wrong("give one address (use 0.0.0.0 to listen on all interfaces)");
  }
  if (address.starts_with(':')) {
    return wrong("the host is missing (use 0.0.0.0 to listen on all interfaces)");
  }
  if (!address.contains(':')) {
    return wrong("it needs a host and a port, as in 10.0.0.1:4701");
  }
  if (!is_storable(address)) return wrong("10.0.0.1:4701 is an example");
  if (auto parsed = parse_host_and_port(address); !parsed) return parsed.error();
  return {};
}

Reach reach_of(std::string_view address) {
  const auto parsed = parse_host_and_port(address);
  // Empty for "*"; resolvers take "0" for 0.0.0.0.
  if (!parsed || parsed->host.find_first_not_of("0.") == std::string::npos) return Reach::kNowhere;
  const auto numeric = numeric_address(*parsed);
  const std::string text = numeric ? numeric->to_string() : std::string(address);
  if (text.starts_with("[::]:") || text.starts_with("[::ffff:0.0.0.0]:")) return Reach::kNowhere;
  for (const char* loopback : {"127.", "localhost:", "[::1]:", "[::ffff:127."}) {
    if (text.starts_with(loopback)) return Reach::kThisMachine;
  }
  return Reach::kNetwork;
}

std::string host_of(std::string_view address) {
  const auto parsed = parse_host_and_port(address);
  return parsed.ok() ? parsed->host : std::string();
}

std::string with_host_of(std::string_view host_from, std::string_view port_from) {
  return fmt::format("{}{}", split_port(host_from).host, port_from.substr(port_from.rfind(':')));
}

std::optional<SocketAddress> numeric_address(const HostAndPort& where) {
  if (where.host.empty()) {
    if (machine_has_ipv6()) return ipv6(in6addr_any, where.port);
    return ipv4(in_addr{htonl(INADDR_ANY)}, where.port);
  }
  in_addr host4{};
  if (::inet_pton(AF_INET, where.host.c_str(), &host4) == 1) return ipv4(host4, where.port);
  in6_addr host6{};
  if (::inet_pton(AF_INET6, where.host.c_str(), &host6) == 1) return ipv6(host6, where.port);
  return std::nullopt;
}

std::vector<SocketAddress> known_addresses(const HostAndPort& where) {
  if (const auto numeric = numeric_address(where)) return {*numeric};
  if (where.host != "localhost") return {};
  return {ipv4(in_addr{htonl(INADDR_LOOPBACK)}, where.port), ipv6(in6addr_loopback, where.port)};
}

}  // namespace coord::rpc
