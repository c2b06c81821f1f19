#include "schema/rpc/server.h"

#include <kj/debug.h>

#include <utility>

#include "schema/rpc/socket_address.h"

namespace coord::rpc {

struct Server::Peer::State {
  // All null once the connection is closed.
  Connection* connection = nullptr;
  kj::Own<kj::PromiseFulfiller<void>> handshake_done;
  kj::Own<kj::PromiseFulfiller<void>> drop;
};

void Server::Peer::handshake_done() const {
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

Server::Server(kj::Timer& timer, Bootstrap bootstrap, ServerOptions options)
    : timer_(timer), bootstrap_(std::move(bootstrap)), options_(options), tasks_(*this) {}

Server::~Server() noexcept {}

kj::Promise<void> Server::listen(kj::Own<kj::ConnectionReceiver> receiver) {
  return accept_from(kj::mv(receiver));
}

Task<void> Server::accept_from(kj::Own<kj::ConnectionReceiver> receiver) {
  while (true) serve(co_await receiver->accept());
}

void Server::serve(kj::Own<kj::AsyncIoStream> stream) {
  if (connections_ >= options_.connections_max) return;
  tasks_.add(run(kj::mv(stream)));
}

namespace {

std::string address_of(kj::AsyncIoStream& stream) {
  SocketAddress address;
  kj::uint length = sizeof(address.storage);
  // Not every stream has one.
  kj::runCatchingExceptions(
      [&] { stream.getpeername(reinterpret_cast<sockaddr*>(&address.storage), &length); });
  return address.to_string();
}

}  // namespace

Task<void> Server::run(kj::Own<kj::AsyncIoStream> stream) {
  ++connections_;
  KJ_DEFER(--connections_);
  Peer peer;
  peer.state_ = std::make_shared<Peer::State>();
  peer.address_ = address_of(*stream);
  auto handshake_done = kj::newPromiseAndFulfiller<void>();
  auto drop = kj::newPromiseAndFulfiller<void>();
  peer.state_->handshake_done = kj::mv(handshake_done.fulfiller);
  peer.state_->drop = kj::mv(drop.fulfiller);
  auto connection =
      Connection::server(kj::mv(stream), timer_, bootstrap_(peer), options_.connection);
  peer.state_->connection = connection.get();
  KJ_DEFER({
    peer.state_->connection = nullptr;
    peer.state_->handshake_done = nullptr;
    peer.state_->drop = nullptr;
  });
  auto over = connection->on_disconnect().exclusiveJoin(kj::mv(drop.promise)).fork();
  if (options_.handshake_timeout > Duration::zero()) {
    bool in_time = true;
    const auto timeout = options_.handshake_timeout.count() * kj::NANOSECONDS;
    co_await handshake_done.promise.exclusiveJoin(over.addBranch())
        .exclusiveJoin(timer_.afterDelay(timeout).then([&in_time] { in_time = false; }));
    if (!in_time) co_return;
  }
  co_await over.addBranch();
}

// A broken connection is the peer's problem, and was already reported to the calls on it.
void Server::taskFailed(kj::Exception&&) {}

}  // namespace coord::rpc
