#include "schema/rpc/server.h"

#include <kj/debug.h>

#include <utility>

#include "schema/rpc/sync.h"

namespace coord::rpc {

struct Server::Peer::State {
  Remote remote;
  std::function<void()> admit;
  // All null once the connection is closed.
  Connection* connection = nullptr;
  kj::Own<kj::PromiseFulfiller<void>> handshake_done;
  kj::Own<kj::PromiseFulfiller<void>> drop;
};

void Server::Peer::handshake_done() const {
  state_->admit();
  if (state_->connection != nullptr) state_->connection->admit();
  if (state_->handshake_done.get() != nullptr) state_->handshake_done->fulfill();
}

void Server::Peer::drop() const {
  if (state_->drop.get() != nullptr) state_->drop->fulfill();
}

kj::Maybe<kj::Promise<void>> Server::Peer::backlog() const {
  if (state_->connection == nullptr) return nullptr;
  return state_->connection->backlog();
}

Server::Peer::Traffic Server::Peer::traffic() const {
  if (state_->connection == nullptr) return {};
  const auto* ours = dynamic_cast<Stream*>(&state_->connection->stream());
  if (ours == nullptr) return {};
  return {.last_received = state_->connection->last_received(),
          .incomplete_since = state_->connection->incomplete_since(),
          .sent_bytes = ours->sent_bytes()};
}

// Either side of a Cap'n Proto connection may ask for the other's bootstrap capability.
void Server::Peer::ping() const {
  if (state_->connection != nullptr) state_->connection->bootstrap();
}

const Remote& Server::Peer::remote() const {
  return state_->remote;
}

namespace {

Task<void> time_out(kj::Timer& timer, Duration timeout, kj::AsyncIoStream& stream) {
  co_await timer.afterDelay(to_kj(timeout));
  const auto* ours = dynamic_cast<Stream*>(&stream);
  while (ours != nullptr && ours->is_input_late()) co_await tick(timer, 1 * kj::SECONDS);
}

}  // namespace

Server::Server(kj::Timer& timer, Bootstrap bootstrap, ServerOptions options)
    : timer_(timer),
      bootstrap_(std::move(bootstrap)),
      options_(std::move(options)),
      acceptor_(timer, {options_.connections_max, options_.handshake_timeout, options_.tls},
                [this](Arrival arrival) { return serve(std::move(arrival)).promise(); }) {}

Server::~Server() noexcept {}

kj::Promise<void> Server::listen(kj::Own<kj::ConnectionReceiver> receiver) {
  return acceptor_.listen(kj::mv(receiver));
}

Task<void> Server::serve(Arrival arrival, Bootstrap bootstrap) {
  if (!bootstrap) bootstrap = bootstrap_;
  Peer peer;
  peer.state_ = std::make_shared<Peer::State>();
  peer.state_->remote = std::move(arrival.remote);
  peer.state_->admit = std::move(arrival.admit);
  auto handshake_done = kj::newPromiseAndFulfiller<void>();
  auto drop = kj::newPromiseAndFulfiller<void>();
  peer.state_->handshake_done = kj::mv(handshake_done.fulfiller);
  peer.state_->drop = kj::mv(drop.fulfiller);
  auto connection = Connection::server(kj::mv(arrival.stream), timer_,
                                       std::exchange(bootstrap, {})(peer), options_.connection);
  peer.state_->connection = connection.get();
  KJ_DEFER({
    peer.state_->connection = nullptr;
    peer.state_->handshake_done = nullptr;
    peer.state_->drop = nullptr;
  });
  auto over = connection->on_disconnect().exclusiveJoin(kj::mv(drop.promise)).fork();
  if (options_.handshake_timeout > Duration::zero()) {
    bool in_time = true;
    auto late = time_out(timer_, options_.handshake_timeout, connection->stream()).promise();
    co_await handshake_done.promise.exclusiveJoin(over.addBranch())
        .exclusiveJoin(late.then([&in_time] { in_time = false; }));
    if (!in_time) co_return;
  }
  co_await over.addBranch();
}

}  // namespace coord::rpc
