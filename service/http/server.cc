#include "service/http/server.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "service/frontend/connection.h"
#include "service/http/credentials.h"
#include "service/http/exchange.h"
#include "service/http/routes/routes.h"

namespace coord::service::http {

namespace {

constexpr kj::Duration kFirstRequestTimeout = 10 * kj::SECONDS;
// Longer than the usual timeouts of connection pools and proxies, so that they close first.
constexpr kj::Duration kIdleTimeout = 120 * kj::SECONDS;
// Pipelined requests that one connection is served in one turn of the loop.
constexpr std::size_t kRequestsPerTurn = 32;

// Skips the empty lines that may precede a request. Returns whether one has begun.
bool request_begun(frontend::Connection& connection) {
  const std::string_view input = connection.input();
  connection.consume(std::min(input.find_first_not_of("\r\n"), input.size()));
  return !connection.input().empty();
}

// A call that throws may have had its effect.
Response internal_error(const Request& request, const kj::Exception& exception) {
  Error error = make_error(ErrorCode::kInternal, "the request failed inside the server: {}",
                           exception.getDescription().cStr());
  if (request.method() != Method::GET) error.outcome = Outcome::kUnknown;
  return error;
}

}  // namespace

class Server::Impl {
 public:
  Impl(Options options, Dependencies dependencies, frontend::MemoryBudget& memory)
      : memory_(memory),
        shared_{std::move(options), std::move(dependencies), memory},
        connections_(timer()) {}

  rpc::Task<void> serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer, Routes routes) {
    // Not for an extension's calls, which may read in steps and hold memory meanwhile.
    ClientPeer reader = peer;
    reader.room = [this] { return memory_.room(); };
    std::optional<frontend::Logins> logins(std::in_place, shared_, kLoginPolicy, std::move(reader));
    frontend::Connection connection(kj::mv(stream), timer(), memory_, peer.holder);
    const auto listed = connections_.add(connection);

    auto aborted = connection.when_aborted().fork();
    auto serving = serve_requests(connection, *logins, peer, routes).promise();
    co_await ignore_failure(serving.exclusiveJoin(aborted.addBranch()));
    connection.in_use_until = timer().now();
    // The client must not wait for the logout, nor keep its slot while the connection lingers.
    auto released = ignore_failure(logins->release())
                        .then([&logins] { logins.reset(); })
                        .eagerlyEvaluate(nullptr);
    co_await ignore_failure(aborted.addBranch().exclusiveJoin(connection.close()));
    co_await kj::mv(released);
  }

  bool is_in_use() const {
    return std::ranges::any_of(connections_.all(), [this](const frontend::Connection* connection) {
      return connection->in_use_until > timer().now();
    });
  }

  Stats stats() const {
    return {.connections = connections_.all().size(), .responses = shared_.responses};
  }

  void set_limits(const RequestLimits& limits) {
    shared_.request_limits = shared_.options.limits = limits;
  }

 private:
  // A client may disappear at any moment.
  static kj::Promise<void> ignore_failure(kj::Promise<void> promise) {
    return promise.catch_([](kj::Exception&&) {});
  }

  kj::Timer& timer() const { return shared_.timer(); }

  rpc::Task<void> serve_requests(frontend::Connection& connection, frontend::Logins& logins,
                                 const ClientPeer& peer, Routes routes) {
    const auto& make_extension = shared_.dependencies.extension;
    const std::unique_ptr<Extension> extension = make_extension ? make_extension(peer) : nullptr;
    std::size_t pipelined = 0;
    const bool came_while_draining = shared_.endpoint.sends_clients_away();
    for (bool first = true;; first = false) {
      const kj::TimePoint deadline = timer().now() + (first ? kFirstRequestTimeout : kIdleTimeout);
      while (!request_begun(connection)) {
        if (connection.input_ended() || connection.has_missed(deadline)) co_return;
        pipelined = 0;
        co_await connection.await_input(deadline);
      }
      if (++pipelined % kRequestsPerTurn == 0) co_await timer().afterDelay(0 * kj::SECONDS);
      Exchange exchange(shared_, connection, logins, peer, routes);
      peer.set_protocol("http");
      exchange.came_while_draining = came_while_draining;
      if (routes == Routes::kAll) connection.in_use_until = timer().now() + to_kj(kWaitMax);
      const bool reusable = co_await serve_request(exchange, extension.get());
      connection.in_use_until = std::min(connection.in_use_until, timer().now() + kRecentUse);
      if (!reusable) co_return;
    }
  }

  // Returns whether the connection can carry another request.
  rpc::Task<bool> serve_request(Exchange& exchange, Extension* extension) {
    std::optional<Response> response = co_await exchange.read_head();
    if (!response) {
      try {
        const bool claimed = extension != nullptr && extension->claims(exchange);
        auto serving = claimed ? dispatch(exchange, *extension) : dispatch(exchange);
        response = co_await std::move(serving);
      } catch (const kj::Exception& exception) {
        response = internal_error(exchange.request, exception);
        exchange.close_afterwards();
      }
    }
    co_await exchange.respond(*std::move(response));
    exchange.connection.request_memory().hold(0);
    exchange.connection.set_pending(0);
    co_return exchange.is_reusable();
  }

  frontend::MemoryBudget& memory_;
  Shared shared_;
  frontend::ConnectionSet<frontend::Connection> connections_;
};

Server::Server(Options options, Dependencies dependencies, frontend::MemoryBudget& memory)
    : impl_(std::make_unique<Impl>(std::move(options), std::move(dependencies), memory)) {}

Server::~Server() = default;

kj::Promise<void> Server::serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer, Routes routes) {
  return impl_->serve(kj::mv(stream), std::move(peer), routes);
}

void Server::set_limits(const RequestLimits& limits) {
  impl_->set_limits(limits);
}

bool Server::is_in_use() const {
  return impl_->is_in_use();
}

Server::Stats Server::stats() const {
  return impl_->stats();
}

}  // namespace coord::service::http
