#include "service/zookeeper/server.h"

#include <list>
#include <utility>

#include "schema/rpc/task.h"
#include "service/frontend/connection.h"
#include "service/frontend/retry.h"
#include "service/zookeeper/conversation.h"
#include "service/zookeeper/shared.h"
#include "service/zookeeper/words/names.h"

namespace coord::service::zookeeper {

namespace {

constexpr std::size_t kStartBytes = 4;
constexpr kj::Duration kStartTimeout = 10 * kj::SECONDS;
// A client waits for the answer to its handshake for its timeout divided by the number of servers.
constexpr seconds kLeaderWait{1};

// The length of a word, or of a handshake with its length, as far as `input` shows it.
std::size_t start_bytes(std::string_view input) {
  const std::string_view start = input.substr(0, kStartBytes);
  if (start.size() < kStartBytes || !starts_connection(start) || starts_word(start))
    return kStartBytes;
  return kStartBytes + static_cast<unsigned char>(start.back());
}

// A client may disappear at any moment.
kj::Promise<void> ignore_failure(kj::Promise<void> promise) {
  return promise.catch_([](kj::Exception&&) {});
}

}  // namespace

// A handshake starts with its length, which is below 256. A Cap'n Proto connection starts with four
// zeros.
bool starts_connection(std::string_view start) {
  const bool is_length = start.substr(0, 3).find_first_not_of('\0') == std::string_view::npos;
  return is_length ? start.size() < kStartBytes || start[3] != '\0' : starts_word(start);
}

class Server::Impl {
 public:
  Impl(RequestLimits limits, Dependencies dependencies, frontend::MemoryBudget& memory)
      : shared(std::move(limits), std::move(dependencies), memory), connections_(shared.timer()) {}

  rpc::Task<void> serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer) {
    peer.profile = kProfile;
    peer.room = [this] { return shared.memory.room(); };
    frontend::Connection connection(kj::mv(stream), shared.timer(), shared.memory, peer.holder);
    const auto listed = connections_.add(connection);
    std::unique_ptr<Conversation> conversation;
    auto aborted = connection.when_aborted().fork();
    auto serving = dispatch(connection, std::move(peer), conversation).promise();
    co_await ignore_failure(serving.exclusiveJoin(aborted.addBranch()));

    // The client must not wait for the logout, nor keep its watches while the connection lingers.
    kj::Promise<void> released = kj::READY_NOW;
    if (conversation != nullptr) {
      released = ignore_failure(conversation->log_out())
                     .then([&conversation] { conversation.reset(); })
                     .eagerlyEvaluate(nullptr);
    }
    co_await ignore_failure(aborted.addBranch().exclusiveJoin(connection.close()));
    co_await kj::mv(released);
  }

  Shared shared;
  std::list<Conversation*> conversations;  // those that are running

 private:
  rpc::Task<void> dispatch(frontend::Connection& connection, ClientPeer peer,
                           std::unique_ptr<Conversation>& conversation) {
    const kj::TimePoint deadline = shared.timer().now() + kStartTimeout;
    while (connection.input().size() < start_bytes(connection.input())) {
      if (connection.input_ended() || connection.has_missed(deadline)) co_return;
      co_await connection.await_input(deadline);
    }
    const std::string start(connection.input().substr(0, start_bytes(connection.input())));
    connection.consume(start.size());
    if (starts_word(start) && shared.dependencies.answer_word) {
      const std::string answer = co_await shared.dependencies.answer_word(start, std::move(peer));
      co_return co_await connection.write({}, answer);
    }
    const auto handshake = parse_handshake(std::string_view(start).substr(kStartBytes));
    if (!handshake) co_return;
    // A feed that is opened without a leader may have ended by the time there is one.
    if (!shared.endpoint.has_leader()) {
      const bool found = co_await frontend::await_leader(shared, shared.now() + kLeaderWait);
      if (!found) co_return shared.warn_of_closing(peer.address, "this member knows no leader");
    }
    if (shared.endpoint.sends_clients_away()) co_return;
    peer.tree = shared.endpoint.open_tree();
    if (peer.tree == nullptr) co_return;
    conversation = std::make_unique<Conversation>(shared, connection, peer);
    const auto place = conversations.insert(conversations.end(), conversation.get());
    KJ_DEFER(conversations.erase(place));
    const auto leaving = when_leaving(peer.link, [&] { conversation->stop_receiving(); });
    co_await conversation->run(*handshake);
  }

  frontend::ConnectionSet<frontend::Connection> connections_;
};

Server::Server(RequestLimits limits, Dependencies dependencies, frontend::MemoryBudget& memory)
    : impl_(std::make_unique<Impl>(std::move(limits), std::move(dependencies), memory)) {}

Server::~Server() = default;

kj::Promise<void> Server::serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer) {
  return impl_->serve(kj::mv(stream), std::move(peer));
}

void Server::set_limits(const RequestLimits& limits) {
  impl_->shared.request_limits = limits;
}

bool Server::send_away() {
  for (Conversation* conversation : impl_->conversations) conversation->stop_receiving();
  return !impl_->conversations.empty();
}

Server::Stats Server::stats() const {
  Stats stats{.traffic = impl_->shared.traffic};
  for (const Conversation* conversation : impl_->conversations) {
    if (conversation->is_open()) ++stats.connections;
    stats.traffic.outstanding += conversation->outstanding();
  }
  return stats;
}

std::vector<ConnectionInfo> Server::connections() const {
  std::vector<ConnectionInfo> all;
  for (const Conversation* conversation : impl_->conversations) {
    if (conversation->is_open()) all.push_back(conversation->info());
  }
  return all;
}

}  // namespace coord::service::zookeeper
