#include "schema/rpc/net/network.h"

#include <kj/debug.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <memory>
#include <optional>
#include <system_error>
#include <utility>
#include <vector>

#include "schema/rpc/loop_impl.h"
#include "schema/rpc/net/happy_eyeballs.h"
#include "schema/rpc/net/receiver.h"
#include "schema/rpc/net/resolver.h"
#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/net/stream.h"
#include "schema/rpc/net/text_network.h"

namespace coord::rpc {

namespace {

using Socket = asio::generic::stream_protocol::socket;

void set_option(int fd, int level, int option, int value) {
  // Best effort: without the option a socket is slower, or detects failures later, but still works.
  ::setsockopt(fd, level, option, &value, sizeof(value));
}

// Drops a dead peer after 60 s. Keepalive detects it on an idle connection, but sends no probes
// while data is unacknowledged, and the kernel would then retransmit for 15 minutes.
// TCP_USER_TIMEOUT limits that. It also overrides keepalive (tcp(7)), so it is set to the total
// time of the probes. It also closes a connection whose peer has full buffers and has read nothing
// for that long.
void tune(int fd) {
  constexpr int kIdleSeconds = 30;
  constexpr int kProbeSeconds = 10;
  constexpr int kProbes = 3;
  set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, kIdleSeconds);
  set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, kProbeSeconds);
  set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, kProbes);
  set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, 1000 * (kIdleSeconds + kProbes * kProbeSeconds));
}

Socket wrap(Loop::Impl& loop, int fd, int family) {
  try {
    return Socket(loop.io(), asio::generic::stream_protocol(family, IPPROTO_TCP), fd);
  } catch (...) {
    ::close(fd);
    throw;
  }
}

// Always DISCONNECTED, because OVERLOADED would look like a timeout.
kj::Exception not_connected(int error) {
  return kj::Exception(kj::Exception::Type::DISCONNECTED, __FILE__, __LINE__,
                       kj::str(std::generic_category().message(error).c_str()));
}

int open_socket(int family) {
  const int fd = ::socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd < 0) kj::throwFatalException(not_connected(errno));
  return fd;
}

// A connection attempt: owns the socket until it is connected.
class Connecting {
 public:
  Connecting(kj::PromiseFulfiller<kj::Own<kj::AsyncIoStream>>& fulfiller, Loop::Impl& loop,
             const SocketAddress& address)
      : fulfiller_(fulfiller),
        loop_(loop),
        self_(std::make_shared<Connecting*>(this)),
        socket_(wrap(loop, open_socket(address.family()), address.family())) {
    tune(socket_.native_handle());
    if (::connect(socket_.native_handle(), address.get(), address.length) == 0) {
      finish(0);
    } else if (errno != EINPROGRESS) {
      finish(errno);
    } else {
      wait_writable();
    }
  }
  ~Connecting() { *self_ = nullptr; }
  Connecting(const Connecting&) = delete;

 private:
  void wait_writable() {
    socket_.async_wait(Socket::wait_write, [self = self_](const asio::error_code&) {
      if (*self != nullptr) (*self)->writable();
    });
  }
  void writable() {
    // The event may be a stale one for a closed socket that this one has replaced.
    pollfd poll{socket_.native_handle(), POLLOUT, 0};
    if (::poll(&poll, 1, 0) == 0) return wait_writable();
    int error = 0;
    socklen_t length = sizeof(error);
    ::getsockopt(socket_.native_handle(), SOL_SOCKET, SO_ERROR, &error, &length);
    finish(error);
  }
  void finish(int error) {
    if (error != 0) return fulfiller_.reject(not_connected(error));
    fulfiller_.rejectIfThrows(
        [&] { fulfiller_.fulfill(kj::heap<Stream>(loop_, kj::AutoCloseFd(socket_.release()))); });
  }

  kj::PromiseFulfiller<kj::Own<kj::AsyncIoStream>>& fulfiller_;
  Loop::Impl& loop_;
  std::shared_ptr<Connecting*> self_;  // null once the attempt is over or dropped
  Socket socket_;
};

Result<kj::Own<Receiver>> listen_on(Loop::Impl& loop, const SocketAddress& address) {
  const int fd = ::socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  const auto failure = [&](int error) {
    const ErrorCode code = error == EADDRINUSE      ? ErrorCode::kInUse
                           : error == EADDRNOTAVAIL ? ErrorCode::kUnreachable
                                                    : ErrorCode::kIo;
    return make_error(code, "cannot listen on {}: {}", address.to_string(),
                      std::generic_category().message(error));
  };
  if (fd < 0) return failure(errno);
  Socket socket = wrap(loop, fd, address.family());
  set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  if (address.family() == AF_INET6) set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0);
  if (::bind(fd, address.get(), address.length) < 0) return failure(errno);
  if (::listen(fd, SOMAXCONN) < 0) return failure(errno);
  return kj::heap<Receiver>(loop, std::move(socket));
}

kj::Promise<kj::Own<kj::AsyncIoStream>> connect_to(Loop::Impl& loop, const SocketAddress& address) {
  return kj::newAdaptedPromise<kj::Own<kj::AsyncIoStream>, Connecting>(loop, address);
}

std::vector<SocketAddress> rotated(std::vector<SocketAddress> addresses, std::uint64_t turn) {
  if (addresses.empty()) return addresses;
  std::ranges::sort(addresses, {}, &SocketAddress::to_string);
  const auto first = static_cast<std::ptrdiff_t>(turn % addresses.size());
  std::rotate(addresses.begin(), addresses.begin() + first, addresses.end());
  return addresses;
}

// Without `turn`, each connection tries the addresses in the given order.
Destination any_of(Loop::Impl& loop, const std::vector<SocketAddress>& addresses,
                   std::uint64_t* turn = nullptr) {
  std::string text;
  for (const SocketAddress& each : addresses) text += (text.empty() ? "" : ",") + each.to_string();
  auto connect = [&loop, addresses, turn] {
    const auto order = turn == nullptr ? addresses : rotated(addresses, (*turn)++);
    return connect_to_any(loop.timer(), interleave_families(order),
                          [&loop](const SocketAddress& to) { return connect_to(loop, to); });
  };
  auto listen = [&loop, addresses]() -> kj::Own<kj::ConnectionReceiver> {
    KJ_REQUIRE(!addresses.empty());
    auto receiver = listen_on(loop, addresses.front());
    KJ_REQUIRE(receiver.ok(), receiver.error().message.c_str());
    return kj::mv(*receiver);
  };
  return {std::move(text), std::move(connect), std::move(listen)};
}

class SocketNetwork final : public TextNetwork {
 public:
  SocketNetwork(Loop::Impl& loop, Resolver& resolver, std::optional<std::uint64_t> first_turn = {})
      : loop_(loop), resolver_(resolver), first_turn_(first_turn) {}

  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr text,
                                                        kj::uint port_hint) override {
    auto where = parse_host_and_port(std::string_view(text.begin(), text.size()),
                                     static_cast<std::uint16_t>(port_hint));
    if (!where.ok()) {
      // KJ_EXCEPTION() would put the C++ expression before its value.
      return kj::Exception(kj::Exception::Type::FAILED, __FILE__, __LINE__,
                           kj::str(where.error().message.c_str()));
    }
    if (const auto numeric = numeric_address(*where)) {
      Destination destination = any_of(loop_, {*numeric});
      // For a numeric address, the error need not say which address failed.
      destination.connect = [&loop = loop_, to = *numeric] { return connect_to(loop, to); };
      return address_of(std::move(destination));
    }
    if (const auto known = known_addresses(*where); !known.empty()) {
      return address_of(any_of(loop_, known));
    }
    std::uint64_t* turn =
        first_turn_ ? &turns_.try_emplace(text.cStr(), *first_turn_).first->second : nullptr;
    return resolver_.resolve(loop_, *where)
        .then([&loop = loop_, turn](const std::vector<SocketAddress>& addresses) {
          return address_of(any_of(loop, addresses, turn));
        });
  }

 private:
  Loop::Impl& loop_;
  Resolver& resolver_;
  const std::optional<std::uint64_t> first_turn_;  // see rotating_network()
  std::map<std::string, std::uint64_t> turns_;     // the next one for each name
};

Result<SocketAddress> first_address(Loop::Impl& loop, const HostAndPort& where) {
  if (const auto known = known_addresses(where); !known.empty()) return known.front();
  std::vector<SocketAddress> addresses;
  KJ_IF_MAYBE (exception, kj::runCatchingExceptions([&] {
                 addresses = Resolver::of_process().resolve(loop, where).wait(loop.wait_scope());
               })) {
    return make_error(ErrorCode::kUnreachable, "{}", exception->getDescription().cStr());
  }
  return addresses.front();
}

}  // namespace

kj::Own<kj::Network> make_network(Loop::Impl& loop, Resolver& resolver) {
  return kj::heap<SocketNetwork>(loop, resolver);
}

kj::Own<kj::Network> rotating_network(Loop& loop, std::uint64_t first) {
  return kj::heap<SocketNetwork>(loop.impl(), Resolver::of_process(), first);
}

kj::Own<kj::AsyncIoStream> adopt_socket(Loop::Impl& loop, int fd, int family) {
  if (family == AF_INET || family == AF_INET6) tune(fd);
  return kj::heap<Stream>(loop, kj::AutoCloseFd(fd));
}

kj::TwoWayPipe make_pipe(Loop& loop) {
  int fds[2];
  require_success("socketpair",
                  ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds));
  kj::TwoWayPipe pipe;
  pipe.ends[0] = adopt_socket(loop.impl(), fds[0], AF_UNIX);
  pipe.ends[1] = adopt_socket(loop.impl(), fds[1], AF_UNIX);
  return pipe;
}

Result<Listener> listen(Loop& loop, const std::string& address) {
  auto where = parse_host_and_port(address);
  if (!where.ok()) return std::move(where).error();
  auto resolved = first_address(loop.impl(), *where);
  if (!resolved.ok()) return std::move(resolved).error();
  auto receiver = listen_on(loop.impl(), *resolved);
  if (!receiver.ok()) {
    Error error = std::move(receiver).error();
    if (error.code == ErrorCode::kUnreachable && !known_addresses(*where).empty()) {
      error.code = ErrorCode::kIo;
    }
    return error;
  }
  Listener listener;
  listener.port = static_cast<std::uint16_t>((*receiver)->getPort());
  listener.receiver = kj::mv(*receiver);
  return listener;
}

}  // namespace coord::rpc
