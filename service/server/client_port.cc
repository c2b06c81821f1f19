#include "service/server/client_port.h"

#include <kj/debug.h>

#include <utility>

#include "schema/limits.h"
#include "service/api/codec.h"
#include "service/etcd/grpc/server.h"

namespace coord::service {

namespace {

constexpr auto kRefusalTimeout = 2 * kj::SECONDS;

// An HTTP request starts with a word or an empty line. A Cap'n Proto message starts with its number
// of segments minus one, which is zero for the first message of a connection.
bool starts_http(std::byte first) {
  const auto c = static_cast<unsigned char>(first);
  return (c >= ' ' && c <= '~') || c == '\r' || c == '\n';
}

// Accepts messages up to the largest configurable size, so that a request above this member's limit
// gets a descriptive error.
rpc::ServerOptions rpc_options() {
  rpc::ServerOptions options;
  options.connection.messages.message_bytes_max =
      limits::kConfigurableRequestBytesMax + limits::kMiB;
  return options;
}

// All that a client without TLS reaches at a port that requires it.
class LoginRefusal final : public schema::Coord::Server {
 public:
  explicit LoginRefusal(Error why) : why_(std::move(why)) {}

 protected:
  kj::Promise<void> login(LoginContext call) override {
    encode(why_, call.getResults().initFailure());
    return kj::READY_NOW;
  }

 private:
  const Error why_;
};

}  // namespace

schema::Coord::Client refuse_logins(Error why) {
  return kj::heap<LoginRefusal>(std::move(why));
}

ClientPort::ClientPort(kj::Timer& timer, const ConnectionLimits& limits, MemberTls& tls,
                       http::Server& http, etcd::Server& grpc, Connect connect)
    : timer_(timer),
      tls_(tls),
      http_(http),
      grpc_(grpc),
      connect_(std::move(connect)),
      rpc_(
          timer, [this](const rpc::Server::Peer& connection) { return bootstrap(connection); },
          rpc_options()),
      clients_(timer, {.connections_max = limits.clients, .tls = tls.for_client_port()},
               [this](rpc::Arrival arrival) { return serve(std::move(arrival)).promise(); }),
      monitoring_(timer, {.connections_max = limits.monitoring, .tls = tls.for_monitoring_port()},
                  [this](rpc::Arrival arrival) {
                    return serve_http(std::move(arrival), http::Routes::kMonitoring);
                  }) {}

kj::Promise<void> ClientPort::listen(kj::Own<kj::ConnectionReceiver> receiver) {
  return clients_.listen(kj::mv(receiver));
}

kj::Promise<void> ClientPort::listen_for_monitoring(kj::Own<kj::ConnectionReceiver> receiver) {
  return monitoring_.listen(kj::mv(receiver));
}

ClientPort::Stats ClientPort::stats() const {
  Stats stats = stats_;
  stats.connections = clients_.connections();
  stats.totals = clients_.stats();
  return stats;
}

rpc::Task<void> ClientPort::serve(rpc::Arrival arrival) {
  const bool is_http = starts_http(arrival.first_byte);
  const std::uint64_t encrypted = arrival.remote.encrypted ? 1 : 0;
  std::uint64_t& connections = arrival.http2 ? stats_.grpc_connections
                               : is_http     ? stats_.http_connections
                                             : stats_.rpc_connections;
  ++connections;
  stats_.encrypted_connections += encrypted;
  KJ_DEFER({
    --connections;
    stats_.encrypted_connections -= encrypted;
  });
  kj::Promise<void> serving = nullptr;
  if (arrival.http2) {
    serving = serve_grpc(std::move(arrival));
  } else if (!is_http) {
    serving = rpc_.serve(std::move(arrival));
  } else if (tls_.admits_client(arrival.remote)) {
    serving = serve_http(std::move(arrival), http::Routes::kAll);
  } else {
    auto refusing =
        rpc::refuse_in_text(*arrival.stream, "This port accepts only TLS: use https://.");
    serving = timer_.timeoutAfter(kRefusalTimeout, std::move(refusing).promise());
  }
  co_await kj::mv(serving);
}

kj::Promise<void> ClientPort::serve_http(rpc::Arrival arrival, http::Routes routes) {
  ClientPeer peer = describe(arrival.remote);
  // The monitoring port has no logins, so its oldest connection always makes room.
  if (routes == http::Routes::kAll) peer.logged_in = std::move(arrival.admit);
  return http_.serve(kj::mv(arrival.stream), std::move(peer), routes);
}

kj::Promise<void> ClientPort::serve_grpc(rpc::Arrival arrival) {
  if (!tls_.admits_client(arrival.remote)) {
    // Clients show this code at once. They would retry kUnavailable until their deadline.
    return grpc_.refuse(kj::mv(arrival.stream),
                        {etcd::Code::kFailedPrecondition,
                         "this port accepts only TLS: use https://, and give the client the "
                         "cluster's CA (etcdctl --cacert)"});
  }
  ClientPeer peer = describe(arrival.remote);
  peer.logged_in = std::move(arrival.admit);
  return grpc_.serve(kj::mv(arrival.stream), std::move(peer));
}

capnp::Capability::Client ClientPort::bootstrap(const rpc::Server::Peer& connection) {
  if (!tls_.admits_client(connection.remote())) {
    return refuse_logins(
        make_error(ErrorCode::kTls,
                   "this port accepts only TLS: give the client the cluster's CA (--tls-ca)"));
  }
  ClientPeer peer = describe(connection.remote());
  peer.logged_in = [connection] { connection.handshake_done(); };
  peer.backlog = [connection] { return connection.backlog(); };
  return connect_(std::move(peer));
}

ClientPeer ClientPort::describe(const rpc::Remote& remote) const {
  ClientPeer peer{.address = remote.address, .encrypted = remote.encrypted};
  if (remote.certificate) {
    peer.certificate_name = remote.certificate->common_name;
    peer.member_certificate = tls_.is_of_a_member(*remote.certificate);
  }
  return peer;
}

}  // namespace coord::service
