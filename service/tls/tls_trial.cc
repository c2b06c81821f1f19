#include "service/tls/tls_trial.h"

#include <fmt/format.h>
#include <spdlog/spdlog.h>

#include <utility>

#include "raft/transport/transport.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/tls/tls.h"

namespace coord::service {

namespace {
constexpr kj::Duration kTrialTimeout = 2 * kj::SECONDS;
constexpr kj::Duration kTrialPause = 1 * kj::SECONDS;
}  // namespace

void TlsTrial::poll(std::uint64_t reloads, std::map<std::string, std::string> peers) {
  if (is_running_ || (reloads == reloads_ && failure_.empty())) return;
  reloads_ = reloads;
  running_ = run(std::move(peers));
}

rpc::Task<void> TlsTrial::run(std::map<std::string, std::string> peers) {
  is_running_ = true;
  std::string failure;
  for (auto peer = peers.begin(); peer != peers.end() && failure.empty(); ++peer) {
    try {
      co_await timer_.timeoutAfter(kTrialTimeout, connect(peer->second).promise());
    } catch (const kj::Exception& exception) {
      if (const auto reason = rpc::tls_failure(exception)) {
        failure = fmt::format("new connections to {} fail: {}", peer->first, *reason);
      }
    }
  }
  if (failure != failure_ && !failure.empty()) spdlog::warn("{}", failure);
  failure_ = std::move(failure);
  co_await timer_.afterDelay(kTrialPause);
  is_running_ = false;
}

// TLS 1.3 refuses a client's certificate only after the handshake, so this makes a call.
rpc::Task<void> TlsTrial::connect(std::string address) {
  auto resolved = co_await network_.parseAddress(address.c_str());
  auto stream = co_await resolved->connect();
  auto connection = rpc::Connection::client(kj::mv(stream), timer_);
  static_cast<void>(co_await raft::identify(*connection));
}

}  // namespace coord::service
