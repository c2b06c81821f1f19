// The client port, where the first byte selects Cap'n Proto, HTTP or TLS around either, and the
// optional port for monitoring. Owns their connections. Loop thread.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <cstdint>
#include <functional>

#include "schema/rpc/acceptor.h"
#include "schema/rpc/server.h"
#include "schema/rpc/task.h"
#include "service/api/api.h"
#include "service/http/server.h"
#include "service/server/member_tls.h"
#include "service/server/resource_limits.h"

namespace coord::service {

class ClientPort final {
 public:
  // Returns the bootstrap capability for one connection.
  using Connect = std::function<schema::Coord::Client(ClientPeer)>;

  // Of the client port.
  struct Stats {
    // Open connections. Those that are in neither count have not shown their protocol yet.
    std::uint64_t connections = 0;
    std::uint64_t rpc_connections = 0;
    std::uint64_t http_connections = 0;
    std::uint64_t encrypted_connections = 0;  // of either protocol
    rpc::Acceptor::Stats totals = {};
  };

  // `tls` and `http` must outlive the port.
  ClientPort(kj::Timer& timer, const ConnectionLimits& limits, MemberTls& tls, http::Server& http,
             Connect connect);

  // Both accept until the promise is dropped, or accepting fails permanently.
  kj::Promise<void> listen(kj::Own<kj::ConnectionReceiver> receiver);
  kj::Promise<void> listen_for_monitoring(kj::Own<kj::ConnectionReceiver> receiver);

  Stats stats() const;

 private:
  rpc::Task<void> serve(rpc::Arrival arrival);
  kj::Promise<void> serve_http(rpc::Arrival arrival, http::Routes routes);
  capnp::Capability::Client bootstrap(const rpc::Server::Peer& connection);
  ClientPeer describe(const rpc::Remote& remote) const;

  kj::Timer& timer_;
  MemberTls& tls_;
  http::Server& http_;
  const Connect connect_;
  Stats stats_;
  rpc::Server rpc_;
  // Last, because their connections use everything above.
  rpc::Acceptor clients_;
  rpc::Acceptor monitoring_;
};

}  // namespace coord::service
