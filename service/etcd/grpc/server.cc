#include "service/etcd/grpc/server.h"

#include <google/protobuf/stubs/common.h>
#include <google/protobuf/stubs/logging.h>

#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "service/etcd/grpc/grpc_call.h"
#include "service/etcd/grpc/grpc_load.h"
#include "service/etcd/grpc/http2_session.h"
#include "service/frontend/connection.h"

namespace coord::service::etcd {

namespace {

constexpr kj::Duration kLeaderCheckInterval = 1 * kj::SECONDS;
// This long after its first call, a connection without a login is asked to go, and closed after as
// long again. One without a call stays: etcd's clients keep one to each member for a failover, and
// would replace it at once. It is the first to make room when the port is full.
constexpr kj::Duration kLoginTimeout = 10 * kj::SECONDS;
// etcd's three election timeouts.
constexpr kj::Duration kNoLeaderTime = 3 * kj::SECONDS;
// Between the two GOAWAY frames of a shutdown, at most. coordd exits soon afterwards.
constexpr kj::Duration kGoodbyeTime = 20 * kj::MILLISECONDS;

// One client's connection, which owns its calls.
class GrpcConnection final : private Http2Session::Owner {
 public:
  GrpcConnection(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer, Shared& shared,
                 ServerLoad& load)
      : shared_(shared),
        load_(std::make_shared<ConnectionLoad>(load, peer.holder)),
        logins_(shared, observed(std::move(peer))),
        session_(kj::mv(stream), shared.timer(), *this, shared.options.streams_max) {}
  ~GrpcConnection() noexcept {}

  Http2Session& session() { return session_; }
  std::map<Http2Session::StreamId, GrpcCall>& calls() { return calls_; }

  // Calls that begin from now on end with this status.
  void refuse_calls(CallStatus status) { refusal_ = std::move(status); }

  bool send_away() {
    session_.announce_close();
    for (auto& [stream, call] : calls_) call.end_if_endless();
    return !calls_.empty() || (!session_.close_committed() &&
                               shared_.timer().now() < session_.last_input() + kRecentUse);
  }

  void shut_down() {
    refuse_calls(kStopped);
    for (auto& [stream, call] : calls_) call.shut_down();
    session_.announce_close();
  }

  void check_deadlines() {
    if (!session_.is_input_late()) {
      check_login();
      session_.check_deadlines();
    }
    for (auto at = calls_.upper_bound(std::exchange(last_armed_, last_started_));
         at != calls_.end() && at->first <= last_started_; ++at) {
      at->second.arm_deadline();
    }
  }

 private:
  void check_login() {
    const kj::Duration age = shared_.timer().now() - first_call_.value_or(shared_.timer().now());
    session_.commit_close();
    if (load_->logged_in || age < kLoginTimeout) return;
    session_.announce_close();
    if (age >= 2 * kLoginTimeout) session_.abort();
  }

  // A login may outlive the connection.
  ClientPeer observed(ClientPeer peer) const {
    const std::weak_ptr<ConnectionLoad> weak = load_;
    peer.logged_in = [weak, admit = std::move(peer.logged_in)] {
      if (const auto load = weak.lock()) load->logged_in = true;
      admit();
    };
    peer.backlog = [weak]() -> kj::Maybe<kj::Promise<void>> {
      if (const auto load = weak.lock()) return load->backlog();
      return nullptr;
    };
    return peer;
  }

  Http2Session::Request& open(Http2Session::StreamId stream) override {
    if (!first_call_) first_call_ = shared_.timer().now();
    const GrpcCall::Context context{shared_, logins_, session_, *load_};
    return calls_.try_emplace(calls_.end(), stream, context, stream)->second;
  }

  void close(Http2Session::StreamId stream) override { calls_.erase(stream); }

  // By now most calls have their message, so their handlers need not wait for it.
  void after_input() override {
    if (session_.close_committed()) refuse_calls(kStopped);
    for (auto at = calls_.upper_bound(last_started_); at != calls_.end(); ++at) {
      if (!at->second.has_head()) continue;
      last_started_ = at->first;
      at->second.start(refusal_);
    }
  }

  Shared& shared_;
  std::optional<kj::TimePoint> first_call_;
  const std::shared_ptr<ConnectionLoad> load_;
  Logins logins_;
  Http2Session session_;
  CallStatus refusal_;
  Http2Session::StreamId last_started_ = 0;
  Http2Session::StreamId last_armed_ = 0;
  std::map<Http2Session::StreamId, GrpcCall> calls_;  // last, because they use the others
};

}  // namespace

class Server::Impl {
 public:
  Impl(Options options, Endpoint& endpoint, frontend::MemoryBudget& memory, std::size_t calls_max)
      : shared_(std::move(options), endpoint, memory),
        load_(memory, calls_max),
        connections_(shared_.timer()),
        checking_(check_leader()) {}
  ~Impl() noexcept {}

  Shared& shared() { return shared_; }

  rpc::Task<void> serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer, CallStatus refusal) {
    // gRPC's clients reconnect at once after GOAWAY. They use a connection only once it has brought
    // the server's settings, so closing it now keeps them away without failing a call.
    if (shared_.endpoint.sends_clients_away()) co_return;
    if (peer.holder == nullptr) peer.holder = shared_.memory.add_connection(peer.address);
    const std::shared_ptr<ClientLink> link = peer.link;
    GrpcConnection connection(kj::mv(stream), std::move(peer), shared_, load_);
    const auto listed = connections_.add(connection);
    const auto leaving = when_leaving(link, [&connection] { connection.send_away(); });
    connection.refuse_calls(std::move(refusal));
    if (stopping_) connection.shut_down();
    co_await connection.session().run();
  }

  bool send_away() {
    bool busy = false;
    for (GrpcConnection* connection : connections_.all()) busy = connection->send_away() || busy;
    return busy;
  }

  void shut_down() {
    if (!stopping_) stopping_.emplace(say_goodbye());
  }

  Stats stats() const {
    Stats stats{.connections = connections_.all().size(),
                .calls = load_.calls,
                .request_bytes = load_.request_bytes,
                .response_bytes = load_.response_bytes,
                .traffic = load_.traffic};
    const auto methods = all_methods();
    for (std::size_t row = 0; row < load_.ended.size(); ++row) {
      const std::string_view path = row < methods.size() ? methods[row].path : "";
      for (std::size_t code = 0; code < load_.ended[row].size(); ++code) {
        const std::uint64_t count = load_.ended[row][code];
        if (count > 0) stats.ended[{path, static_cast<Code>(code)}] = count;
      }
    }
    return stats;
  }

 private:
  rpc::Task<void> check_leader() {
    kj::TimePoint leader_seen = shared_.timer().now();
    while (true) {
      if (shared_.endpoint.has_leader()) load_.is_starting = false;
      co_await shared_.timer().afterDelay(kLeaderCheckInterval);
      if (shared_.endpoint.has_leader()) leader_seen = shared_.timer().now();
      if (shared_.timer().now() - leader_seen < kNoLeaderTime) continue;
      // Calls are destroyed only from inside their sessions, so this loop may end them.
      for (GrpcConnection* connection : connections_.all()) {
        for (auto& [stream, call] : connection->calls()) call.on_no_leader();
      }
    }
  }

  rpc::Task<void> say_goodbye() {
    for (GrpcConnection* connection : connections_.all()) connection->shut_down();
    co_await shared_.timer().afterDelay(kGoodbyeTime);
    for (GrpcConnection* connection : connections_.all()) connection->session().commit_close();
  }

#if GOOGLE_PROTOBUF_VERSION < 4022000
  // libprotobuf would write a line to standard error for each string that is not UTF-8.
  google::protobuf::LogSilencer silencer_;
#endif
  Shared shared_;
  ServerLoad load_;
  frontend::ConnectionSet<GrpcConnection> connections_;
  rpc::Task<void> checking_;
  std::optional<rpc::Task<void>> stopping_;
};

Server::Server(Options options, Endpoint& endpoint, frontend::MemoryBudget& memory,
               std::size_t calls_max)
    : impl_(std::make_unique<Impl>(std::move(options), endpoint, memory, calls_max)) {}

Server::~Server() = default;

Shared& Server::shared() {
  return impl_->shared();
}

kj::Promise<void> Server::serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer) {
  return impl_->serve(kj::mv(stream), std::move(peer), CallStatus());
}

kj::Promise<void> Server::refuse(kj::Own<kj::AsyncIoStream> stream, CallStatus status) {
  return impl_->serve(kj::mv(stream), ClientPeer(), std::move(status));
}

bool Server::send_away() {
  return impl_->send_away();
}

void Server::shut_down() {
  impl_->shut_down();
}

Server::Stats Server::stats() const {
  return impl_->stats();
}

}  // namespace coord::service::etcd
