#include "service/server/loopback.h"

#include <fmt/format.h>
#include <kj/exception.h>

#include <algorithm>

#include "schema/rpc/socket_address.h"
#include "service/server/addresses.h"

namespace coord::service {

std::string bound_address(kj::ConnectionReceiver& receiver) {
  rpc::SocketAddress address;
  kj::uint length = sizeof(address.storage);
  receiver.getsockname(reinterpret_cast<sockaddr*>(&address.storage), &length);
  address.length = length;
  return address.to_string();
}

rpc::Task<std::string> check_loopback_listener(kj::Network& network, std::string listen,
                                               std::string bound, std::vector<std::string> others) {
  if (reach_of(bound) != Reach::kThisMachine) co_return std::string();
  for (const std::string& other : others) {
    std::string found;
    try {
      auto address = co_await network.parseAddress(kj::StringPtr(other.c_str(), other.size()));
      found = address->toString().cStr();
      found.resize(std::min(found.find(','), found.size()));  // keep only the first address
    } catch (const kj::Exception&) {
      continue;  // reported when the transport dials it
    }
    if (reach_of(found) == Reach::kThisMachine) continue;
    const std::string cause =
        listen == bound ? "" : fmt::format(" ({} resolves to it: see /etc/hosts)", listen);
    co_return fmt::format(
        "this member listens for peers on the loopback address {}{}, but {} is on another machine: "
        "set --listen-peer to an address that peers can reach, or to 0.0.0.0:PORT",
        bound, cause, other);
  }
  co_return std::string();
}

}  // namespace coord::service
