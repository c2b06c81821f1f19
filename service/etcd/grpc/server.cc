#include "service/etcd/grpc/server.h"

#include <google/protobuf/stubs/common.h>
#include <google/protobuf/stubs/logging.h>
#include <kj/debug.h>

#include <algorithm>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "service/etcd/grpc/grpc_call.h"
#include "service/etcd/grpc/grpc_load.h"
#include "service/etcd/grpc/http2_session.h"
#include "service/frontend/connection.h"

namespace coord::service::etcd {

namespace {

constexpr kj::Duration kCheckInterval = 1 * kj::SECONDS;
// A connection without a login is then asked to go, and closed after as long again.
constexpr kj::Duration kLoginTimeout = 10 * kj::SECONDS;
// While memory is short, this replaces frontend::Connection::kWriteTimeout.
constexpr kj::Duration kCrowdedWriteTimeout = 3 * kj::SECONDS;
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
        opened_(shared.timer().now()),
        load_(std::make_shared<ConnectionLoad>(load)),
        logins_(shared, observed(std::move(peer))),
        session_(kj::mv(stream), shared.timer(), *this) {}
  ~GrpcConnection() noexcept {}

  Http2Session& session() { return session_; }
  const ConnectionLoad& load() const { return *load_; }
  std::map<Http2Session::StreamId, GrpcCall>& calls() { return calls_; }

  // Calls that begin from now on end with this status.
  void refuse_calls(CallStatus status) { refusal_ = std::move(status); }

  void shut_down() {
    refuse_calls(kStopped);
    for (auto& [stream, call] : calls_) call.shut_down();
    session_.announce_close();
  }

  void check_login() {
    const kj::Duration age = shared_.timer().now() - opened_;
    session_.commit_close();
    if (load_->logged_in || age < kLoginTimeout) return;
    session_.announce_close();
    if (age >= 2 * kLoginTimeout) session_.abort();
  }

 private:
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
  const kj::TimePoint opened_;
  const std::shared_ptr<ConnectionLoad> load_;
  Logins logins_;
  Http2Session session_;
  CallStatus refusal_;
  Http2Session::StreamId last_started_ = 0;
  std::map<Http2Session::StreamId, GrpcCall> calls_;  // last, because they use the others
};

}  // namespace

class Server::Impl {
 public:
  Impl(Options options, Endpoint endpoint, Capacity capacity)
      : shared_(std::move(options), std::move(endpoint)),
        load_(capacity),
        checking_(check_periodically()),
        shedding_(enforce_ceiling()) {}
  ~Impl() noexcept {}

  Shared& shared() { return shared_; }

  rpc::Task<void> serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer, CallStatus refusal) {
    GrpcConnection connection(kj::mv(stream), std::move(peer), shared_, load_);
    const auto place = connections_.insert(connections_.end(), &connection);
    KJ_DEFER(connections_.erase(place));
    connection.refuse_calls(std::move(refusal));
    if (stopping_) connection.shut_down();
    co_await connection.session().run();
  }

  void shut_down() {
    if (!stopping_) stopping_.emplace(say_goodbye());
  }

  Stats stats() const {
    Stats stats{.connections = connections_.size(),
                .calls = load_.calls,
                .request_bytes = load_.request_bytes,
                .response_bytes = load_.response_bytes};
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
  // Calls are destroyed only from inside their sessions, so `visit` may end them.
  template <class Visit>
  void for_each_call(Visit visit) {
    for (GrpcConnection* connection : connections_) {
      for (auto& [stream, call] : connection->calls()) visit(call);
    }
  }

  rpc::Task<void> check_periodically() {
    kj::TimePoint leader_seen = shared_.timer().now();
    while (true) {
      co_await shared_.timer().afterDelay(kCheckInterval);
      if (shared_.endpoint.has_leader()) leader_seen = shared_.timer().now();
      if (shared_.timer().now() - leader_seen >= kNoLeaderTime) {
        for_each_call([](GrpcCall& call) { call.on_no_leader(); });
      }
      check_connections();
    }
  }

  void check_connections() {
    std::size_t unsent = load_.response_bytes;
    for (GrpcConnection* connection : connections_) unsent += connection->session().unsent_bytes();
    const bool crowded = unsent > load_.capacity.response_bytes;
    for (GrpcConnection* connection : connections_) {
      connection->check_login();
      connection->session().check_deadlines(crowded ? kCrowdedWriteTimeout
                                                    : frontend::Connection::kWriteTimeout);
      if (connection->load().requests_crowded()) {
        for (auto& [stream, call] : connection->calls()) call.drop_if_request_stalled();
      }
    }
    if (crowded) for_each_call([](GrpcCall& call) { call.drop_if_response_stalled(); });
  }

  // Resets the calls that have waited longest for their clients, down to half the ceiling. The
  // largest response does not count, because it may be above the ceiling by itself.
  rpc::Task<void> enforce_ceiling() {
    while (true) {
      co_await load_.above_ceiling.wait();
      std::vector<GrpcCall*> holders;
      std::size_t largest = 0;
      for_each_call([&](GrpcCall& call) {
        if (call.response_bytes() > 0) holders.push_back(&call);
        largest = std::max(largest, call.response_bytes());
      });
      if (load_.response_bytes - largest <= load_.response_bytes_ceiling()) continue;
      std::ranges::stable_sort(holders, [](const GrpcCall* a, const GrpcCall* b) {
        return a->last_response_progress() < b->last_response_progress();
      });
      for (GrpcCall* call : holders) {
        if (load_.response_bytes <= largest + load_.response_bytes_ceiling() / 2) break;
        call->break_off();
      }
    }
  }

  rpc::Task<void> say_goodbye() {
    for (GrpcConnection* connection : connections_) connection->shut_down();
    co_await shared_.timer().afterDelay(kGoodbyeTime);
    for (GrpcConnection* connection : connections_) connection->session().commit_close();
  }

#if GOOGLE_PROTOBUF_VERSION < 4022000
  // libprotobuf would write a line to standard error for each string that is not UTF-8.
  google::protobuf::LogSilencer silencer_;
#endif
  Shared shared_;
  ServerLoad load_;
  std::list<GrpcConnection*> connections_;
  rpc::Task<void> checking_;
  rpc::Task<void> shedding_;
  std::optional<rpc::Task<void>> stopping_;
};

Server::Server(Options options, Endpoint endpoint, Capacity capacity)
    : impl_(std::make_unique<Impl>(std::move(options), std::move(endpoint), capacity)) {}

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

void Server::shut_down() {
  impl_->shut_down();
}

Server::Stats Server::stats() const {
  return impl_->stats();
}

}  // namespace coord::service::etcd
