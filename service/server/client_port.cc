#include "service/server/client_port.h"

#include <kj/debug.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <limits>
#include <utility>

#include "schema/codec.h"
#include "schema/identity.h"
#include "schema/limits.h"
#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/threads/io_threads.h"
#include "service/etcd/grpc/server.h"
#include "service/membership/peer_health.h"
#include "service/zookeeper/server.h"

namespace coord::service {

namespace {

constexpr auto kRefusalTimeout = 2 * kj::SECONDS;

// HTTP/2's preface starts with a method that is reserved for it.
bool starts_grpc(std::string_view start) {
  return std::string_view("PRI ").starts_with(start);
}

// An HTTP request starts with a word or an empty line. A Cap'n Proto message starts with its number
// of segments minus one, which is zero for the first message of a connection.
bool starts_http(std::string_view start) {
  const char c = start.front();
  return (c >= ' ' && c <= '~') || c == '\r' || c == '\n';
}

// Accepts messages up to the largest configurable size, so that a request above this member's limit
// gets a descriptive error.
rpc::ServerOptions rpc_options(const frontend::MemoryBudget& memory) {
  rpc::ServerOptions options;
  // A client that pipelines large writes must wait long before it would be evicted.
  options.connection.calls_bytes_max =
      std::min(options.connection.calls_bytes_max, memory.bytes_max() / 4);
  options.connection.messages.message_bytes_max =
      limits::kConfigurableRequestBytesMax + limits::kMiB;
  return options;
}

kj::Promise<void> refuse_plain_http(kj::Timer& timer, kj::Own<kj::AsyncIoStream> stream) {
  auto refusing = rpc::refuse_in_text(*stream, "This port accepts only TLS: use https://.");
  return timer.timeoutAfter(kRefusalTimeout, std::move(refusing).promise()).attach(kj::mv(stream));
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

const std::array<ClientPort::Protocol, 4> ClientPort::kProtocols = {{
    {"zookeeper", "zookeeper", zookeeper::starts_connection, 4, &ClientPort::serve_zookeeper},
    {"grpc", "etcd-grpc", starts_grpc, 4, &ClientPort::serve_grpc},
    {"http", "http", starts_http, 1, &ClientPort::serve_http},
    {"rpc", "native", [](std::string_view) { return true; }, 1, &ClientPort::serve_rpc},
}};

bool ClientPort::needs_more(std::string_view start) {
  const auto first = std::ranges::find_if(
      kProtocols, [start](const Protocol& protocol) { return protocol.matches(start); });
  return start.size() < first->start_bytes;
}

schema::Coord::Client refuse_logins(Error why) {
  return kj::heap<LoginRefusal>(std::move(why));
}

ClientPort::ClientPort(kj::Timer& timer, const ConnectionLimits& limits, MemberTls& tls,
                       http::Server& http, etcd::Server& grpc, frontend::MemoryBudget& memory,
                       Endpoint& endpoint, zookeeper::Server* zookeeper)
    : timer_(timer),
      tls_(tls),
      http_(http),
      grpc_(grpc),
      zookeeper_(zookeeper),
      memory_(memory),
      endpoint_(endpoint),
      rpc_(timer, nullptr, rpc_options(memory)),
      clients_(timer,
               {.connections_max = limits.clients,
                .tls = tls.for_client_port(),
                .needs_more = needs_more,
                .unclosed = [this] { return threads_ != nullptr ? threads_->unclosed() : 0; }},
               [this](rpc::Arrival arrival) { return serve(std::move(arrival)).promise(); }),
      monitoring_(timer, {.connections_max = limits.monitoring, .tls = tls.for_monitoring_port()},
                  [this](rpc::Arrival arrival) { return serve_monitoring(std::move(arrival)); }) {}

kj::Promise<void> ClientPort::listen(kj::Own<kj::ConnectionReceiver> receiver, ExtraPort::Use use) {
  if (use == ExtraPort::Use::kMonitoring) return monitoring_.listen(kj::mv(receiver));
  auto listed = kj::defer(
      [this, place = receivers_.insert(receiver.get()).first] { receivers_.erase(place); });
  // Not by a client's address, which a proxy makes local.
  const bool is_exposed =
      guards_exposed_ports_ && rpc::reach_of(bound_address(*receiver)) != rpc::Reach::kThisMachine;
  const auto certificates = tls_.for_client_port().client_certificates;
  if (is_exposed && certificates != rpc::ClientCertificates::kRequired) has_exposed_clients_ = true;
  const rpc::Remote preset{.may_be_plain = use == ExtraPort::Use::kPlainClients,
                           .is_exposed = is_exposed,
                           .single_protocol = use == ExtraPort::Use::kZooKeeper};
  return clients_.listen(kj::mv(receiver), preset).attach(kj::mv(listed));
}

// Closing the socket would reset the connections in its queue, whose clients may have sent a write.
// Bound to an interface that does not exist, it matches no further SYN. Before Linux 5.7 that needs
// a privilege; the member then accepts connections until it shuts down.
void ClientPort::refuse_connections() {
  const int nowhere = std::numeric_limits<int>::max();
  for (kj::ConnectionReceiver* receiver : receivers_) {
    kj::runCatchingExceptions(
        [&] { receiver->setsockopt(SOL_SOCKET, SO_BINDTOIFINDEX, &nowhere, sizeof(nowhere)); });
  }
}

// Native clients get the request with each response's header, and can repeat their calls.
bool ClientPort::send_away(Instant since) {
  const bool arriving =
      stats().by_protocol["unknown"] > 0 && timer_.now() < to_kj(since) + kRecentUse;
  const bool has_sessions = zookeeper_ != nullptr && zookeeper_->send_away();
  return grpc_.send_away() || http_.is_in_use() || has_sessions || arriving;
}

ClientPort::Stats ClientPort::stats() const {
  Stats stats = stats_;
  stats.connections = clients_.connections();
  std::uint64_t unknown = stats.connections;
  for (const Protocol& protocol : kProtocols) unknown -= stats.by_protocol[protocol.name];
  stats.by_protocol["unknown"] = unknown;
  stats.totals = clients_.stats();
  return stats;
}

rpc::Task<void> ClientPort::serve(rpc::Arrival arrival) {
  // A stream that ended within a protocol's first bytes goes to a later one.
  const auto protocol = std::ranges::find_if(kProtocols, [&arrival](const Protocol& candidate) {
    return arrival.remote.single_protocol ||
           (arrival.start.size() >= candidate.start_bytes && candidate.matches(arrival.start));
  });
  const std::uint64_t encrypted = arrival.remote.encrypted ? 1 : 0;
  const bool moves = threads_ != nullptr && stats_.kept_connections >= kept_max_;
  const std::uint64_t kept = moves && threads_->take(*arrival.stream) ? 0 : 1;
  std::uint64_t& connections = stats_.by_protocol[protocol->name];
  ++connections;
  stats_.encrypted_connections += encrypted;
  stats_.kept_connections += kept;
  KJ_DEFER({
    --connections;
    stats_.encrypted_connections -= encrypted;
    stats_.kept_connections -= kept;
  });
  ClientPeer peer = describe(arrival.remote);
  peer.holder = memory_.add_connection(peer.address);
  memory_.charge(*arrival.stream, peer.holder);
  peer.logged_in = arrival.admit;
  auto closed = endpoint_.list_connection(peer);
  peer.set_protocol(protocol->shown);
  if (const auto& certificate = arrival.remote.certificate; certificate && peer.link != nullptr) {
    closed = closed.exclusiveJoin(await_expiry(certificate->not_after, peer.link).promise());
    if (peer.member_certificate) {
      closed = closed.exclusiveJoin(await_end_as_member(*certificate).promise());
    }
  }
  auto serving = (this->*protocol->serve)(std::move(arrival), std::move(peer));
  serving = serving.exclusiveJoin(kj::mv(closed));
  co_await kj::mv(serving);
}

// By the clock of the handshakes, which may be set meanwhile.
rpc::Task<void> ClientPort::await_expiry(rpc::Certificate::Time end,
                                         std::shared_ptr<ClientLink> link) {
  while (true) {
    const auto left = end - std::chrono::floor<milliseconds>(std::chrono::system_clock::now());
    if (left <= milliseconds(0)) break;
    co_await timer_.afterDelay(to_kj(std::min<milliseconds>(left, seconds(30))));
  }
  link->certificate_expired = true;
  while (!tls_.closes_expired() && !link->ends_with_certificate()) {
    co_await timer_.afterDelay(1 * kj::SECONDS);
  }
}

// A member may be removed, or the members' CA file lose an authority. One check could meet a file
// that is half written.
rpc::Task<void> ClientPort::await_end_as_member(rpc::Certificate certificate) {
  for (int failed = 0; failed < 2; failed = tls_.is_of_a_member(certificate) ? 0 : failed + 1) {
    co_await timer_.afterDelay(3 * kj::SECONDS);
  }
}

kj::Promise<void> ClientPort::serve_rpc(rpc::Arrival arrival, ClientPeer peer) {
  return rpc_.serve(std::move(arrival), [this, &peer](const rpc::Server::Peer& connection) {
    return bootstrap(connection, std::move(peer));
  });
}

kj::Promise<void> ClientPort::serve_http(rpc::Arrival arrival, ClientPeer peer) {
  if (!tls_.admits_client(arrival.remote)) return refuse_plain_http(timer_, kj::mv(arrival.stream));
  return http_.serve(kj::mv(arrival.stream), std::move(peer), http::Routes::kAll);
}

// This port has no logins, so its oldest connection always makes room.
kj::Promise<void> ClientPort::serve_monitoring(rpc::Arrival arrival) {
  if (!tls_.admits_monitor(arrival.remote))
    return refuse_plain_http(timer_, kj::mv(arrival.stream));
  return http_.serve(kj::mv(arrival.stream), describe(arrival.remote), http::Routes::kMonitoring);
}

// This protocol has no way to state a refusal.
kj::Promise<void> ClientPort::serve_zookeeper(rpc::Arrival arrival, ClientPeer peer) {
  if (zookeeper_ == nullptr || !tls_.admits_client(arrival.remote)) return kj::READY_NOW;
  if (arrival.remote.single_protocol) peer.default_user = default_user_;
  return zookeeper_->serve(kj::mv(arrival.stream), std::move(peer));
}

kj::Promise<void> ClientPort::serve_grpc(rpc::Arrival arrival, ClientPeer peer) {
  if (!tls_.admits_client(arrival.remote)) {
    // Clients show this code at once. They would retry kUnavailable until their deadline.
    return grpc_.refuse(kj::mv(arrival.stream),
                        {etcd::Code::kFailedPrecondition,
                         "this port accepts only TLS: use https://, and give the client the "
                         "cluster's CA (etcdctl --cacert)"});
  }
  return grpc_.serve(kj::mv(arrival.stream), std::move(peer));
}

capnp::Capability::Client ClientPort::bootstrap(const rpc::Server::Peer& connection,
                                                ClientPeer peer) {
  if (!tls_.admits_client(connection.remote())) {
    return refuse_logins(make_error(ErrorCode::kTls,
                                    "this port accepts only TLS: give the client a login file "
                                    "(COORDCTL_LOGIN), or the cluster's CA (--tls-ca)"));
  }
  peer.logged_in = [connection] { connection.handshake_done(); };
  peer.backlog = [connection] { return connection.backlog(); };
  peer.room = [this] { return memory_.room(); };
  return endpoint_.connect(std::move(peer));
}

ClientPeer ClientPort::describe(const rpc::Remote& remote) const {
  ClientPeer peer{.address = remote.address, .encrypted = remote.encrypted};
  peer.is_exposed = remote.is_exposed && !remote.certificate;
  // A socket for both families reports an IPv4 client in IPv6's notation.
  constexpr std::string_view kMapped = "[::ffff:";
  if (peer.address.starts_with(kMapped) && peer.address.contains('.')) {
    peer.address.erase(peer.address.find(']'), 1).erase(0, kMapped.size());
  }
  if (remote.certificate) {
    if (tls_.certificates_log_in()) {
      peer.certificate_name = remote.certificate->common_name;
      peer.certificate_uris = remote.certificate->uris;
      peer.certificate = std::make_shared<LoginCertificate>(remote.certificate->as_login());
      if (std::ranges::any_of(peer.certificate_uris, is_spiffe_id)) peer.certificate_name.clear();
    }
    peer.certificate_subject = remote.certificate->subject;
    peer.member_certificate = tls_.is_of_a_member(*remote.certificate);
  }
  return peer;
}

}  // namespace coord::service
