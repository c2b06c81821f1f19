// The client port, where the first bytes select Cap'n Proto, HTTP, gRPC, ZooKeeper's protocol or
// TLS around any of them, and the optional ports. Owns their connections. Loop thread.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string_view>

#include "schema/rpc/net/acceptor.h"
#include "schema/rpc/server.h"
#include "schema/rpc/task.h"
#include "service/api/endpoint.h"
#include "service/http/server.h"
#include "service/settings/resource_limits.h"
#include "service/tls/member_tls.h"

namespace coord::rpc {
class IoThreads;
}

namespace coord::service {

namespace etcd {
class Server;
}
namespace zookeeper {
class Server;
}

// A bootstrap capability that fails every login.
schema::Coord::Client refuse_logins(Error why);

// A listening socket besides those of listen-client and listen-peer.
struct ExtraPort {
  enum class Use { kClients, kPlainClients, kZooKeeper, kMonitoring };
  kj::Own<kj::ConnectionReceiver> receiver;
  Use use = Use::kClients;
};

class ClientPort final {
 public:
  // Of the client port.
  struct Stats {
    std::uint64_t connections = 0;
    // The open connections by protocol. Those that have not shown it yet are "unknown".
    std::map<std::string_view, std::uint64_t> by_protocol = {};
    std::uint64_t encrypted_connections = 0;  // of any protocol
    std::uint64_t kept_connections = 0;       // of a known protocol, and not on an I/O thread
    rpc::Acceptor::Stats totals = {};
  };

  // `tls`, `memory` and the servers must outlive the port. Without `zookeeper`, that protocol's
  // connections are closed, and its clients try another member.
  ClientPort(kj::Timer& timer, const ConnectionLimits& limits, MemberTls& tls, http::Server& http,
             etcd::Server& grpc, frontend::MemoryBudget& memory, Endpoint& endpoint,
             zookeeper::Server* zookeeper = nullptr);

  // Accepts until the promise is dropped, or accepting fails permanently. All receivers for clients
  // share one limit, and those for monitoring another.
  kj::Promise<void> listen(kj::Own<kj::ConnectionReceiver> receiver,
                           ExtraPort::Use use = ExtraPort::Use::kClients);

  // Call it before listen(). See ClientPeer::is_exposed.
  void guard_exposed_ports() { guards_exposed_ports_ = true; }
  // Whether a port accepts clients that it refuses while access control is off.
  bool has_exposed_clients() const { return has_exposed_clients_; }

  // Hands the sockets of clients over to `threads`, while the loop has `kept_max` others. The
  // threads must outlive the port.
  void use_threads(rpc::IoThreads& threads, std::size_t kept_max) {
    threads_ = &threads;
    kept_max_ = kept_max;
  }

  // For the connections of ExtraPort::Use::kZooKeeper: see ClientPeer::default_user.
  void set_default_user(std::string user) { default_user_ = std::move(user); }

  // Makes the kernel refuse new connections to the receivers for clients. Those that it has already
  // acknowledged are still accepted.
  void refuse_connections();
  // As HostProcess::send_connections_away.
  bool send_away(Instant since);

  // The port's limit never falls, so that it has room beyond the connections that it has admitted.
  void make_room_for(const ConnectionLimits& limits) {
    clients_.raise_connections_max(limits.clients);
  }

  Stats stats() const;

 private:
  struct Protocol {
    std::string_view name;   // in metrics
    std::string_view shown;  // in the list of connections
    // Whether a connection that starts with these bytes is of this protocol, or still may be.
    bool (*matches)(std::string_view start);
    std::size_t start_bytes;  // how many make that certain; at most four
    kj::Promise<void> (ClientPort::*serve)(rpc::Arrival, ClientPeer);
  };
  // The first that matches serves the connection. The last matches everything, and the first is
  // the one of a port with a single protocol.
  static const std::array<Protocol, 4> kProtocols;
  static bool needs_more(std::string_view start);

  rpc::Task<void> serve(rpc::Arrival arrival);
  // Both resolve when the connection must close.
  rpc::Task<void> await_expiry(rpc::Certificate::Time end, std::shared_ptr<ClientLink> link);
  rpc::Task<void> await_end_as_member(rpc::Certificate certificate);
  kj::Promise<void> serve_zookeeper(rpc::Arrival arrival, ClientPeer peer);
  kj::Promise<void> serve_grpc(rpc::Arrival arrival, ClientPeer peer);
  kj::Promise<void> serve_http(rpc::Arrival arrival, ClientPeer peer);
  kj::Promise<void> serve_rpc(rpc::Arrival arrival, ClientPeer peer);
  kj::Promise<void> serve_monitoring(rpc::Arrival arrival);
  capnp::Capability::Client bootstrap(const rpc::Server::Peer& connection, ClientPeer peer);
  ClientPeer describe(const rpc::Remote& remote) const;

  std::string default_user_;
  bool guards_exposed_ports_ = false;
  bool has_exposed_clients_ = false;
  rpc::IoThreads* threads_ = nullptr;
  std::size_t kept_max_ = 0;
  kj::Timer& timer_;
  MemberTls& tls_;
  http::Server& http_;
  etcd::Server& grpc_;
  zookeeper::Server* const zookeeper_;
  frontend::MemoryBudget& memory_;
  Endpoint& endpoint_;
  Stats stats_;
  std::set<kj::ConnectionReceiver*> receivers_;  // for clients
  rpc::Server rpc_;
  // Last, because their connections use everything above.
  rpc::Acceptor clients_;
  rpc::Acceptor monitoring_;
};

}  // namespace coord::service
