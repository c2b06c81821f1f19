#include "service/membership/reserved_place.h"

#include <spdlog/spdlog.h>

#include <optional>
#include <string>
#include <utility>

#include "service/membership/peer_health.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

constexpr auto kClaimPause = 250 * kj::MILLISECONDS;

// The next step after a refusal that no retry changes. Null for other errors.
const char* advice_after(const Error& refusal) {
  if (refusal.code == ErrorCode::kMemberNotFound) return "add it first, with etcdctl member add";
  if (refusal.code == ErrorCode::kMemberExists) {
    return "check this member's name and data directory. If its data is lost, remove it with "
           "etcdctl member remove, and add it again";
  }
  return refusal.code == ErrorCode::kUnsupported ? "nothing was changed" : nullptr;
}

}  // namespace

kj::Promise<void> answer_probes(PeerPort port, const ServerConfig& config,
                                const Identity& identity) {
  raft::TransportOptions options;  // without a cluster id
  options.tls = port.tls.for_peer_port();
  const raft::Identification self{.cluster = identity.cluster,
                                  .member = identity.member,
                                  .name = identity.name,
                                  .incarnation = identity.incarnation,
                                  .empty = true,
                                  .version = version_text(),
                                  .client_address = config.advertise_client,
                                  .feature_level = kFeatureLevel};
  raft::Transport::Handlers handlers;
  handlers.identify = [self]() -> const raft::Identification& { return self; };
  handlers.authenticate = [&tls = port.tls](const rpc::Remote& remote,
                                            const std::optional<raft::PeerClaim>&) {
    return tls.admit_peer(remote, std::nullopt);
  };
  auto transport =
      kj::heap<raft::Transport>(port.tls.peer_network(), port.timer, options, handlers);
  auto listening = transport->listen({&port.receiver, kj::NullDisposer::instance});
  return listening.attach(kj::mv(transport)).eagerlyEvaluate(nullptr);
}

rpc::Task<Result<Identity>> take_reserved_place(PeerPort port, const ServerConfig& config,
                                                Incarnation incarnation, kj::Duration patience) {
  // An identification must have some id.
  Identity identity{.cluster = {},
                    .member = MemberId(incarnation.value()),
                    .name = config.name,
                    .incarnation = incarnation};
  const auto answering = answer_probes(port, config, identity);
  const kj::TimePoint give_up = port.timer.now() + patience;
  for (std::string logged;;) {
    std::string reasons;
    for (const std::string& peer : config.join_peers) {
      if (peer == config.advertise_peer) continue;
      const Result<raft::Place> place = co_await raft::claim_place(
          port.tls.peer_network(), port.timer, peer, config.advertise_peer, incarnation);
      if (place.ok()) {
        identity.cluster = place->cluster;
        identity.member = place->member;
        co_return identity;
      }
      const std::string reason = sanitize(place.error().message);
      if (const char* advice = advice_after(place.error())) {
        co_return make_error(place.error().code, "cannot join: {}: {}", reason, advice);
      }
      reasons += fmt::format("{}{}: {}", reasons.empty() ? "" : "; ", peer, reason);
    }
    if (reasons.empty() || port.timer.now() >= give_up) {
      co_return make_error(
          ErrorCode::kUnreachable,
          "{} is empty, and this member is to join a running cluster, but no leader answers ({}): "
          "check the list of members, or found a new cluster",
          config.data_dir.string(), reasons.empty() ? "no other member is listed" : reasons);
    }
    if (std::exchange(logged, reasons) != reasons) spdlog::info("waiting to join: {}", reasons);
    co_await port.timer.afterDelay(kClaimPause);
  }
}

}  // namespace coord::service
