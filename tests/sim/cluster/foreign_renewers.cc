#include "tests/sim/cluster/foreign_renewers.h"

#include <kj/encoding.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "service/zookeeper/replies.h"
#include "tests/sim/cluster/etcd_client.h"

namespace coord::sim::cluster {

namespace {

// Longer than a member keeps a renewal waiting.
constexpr Duration kForeignPatience = seconds(70);
// etcd's TTLs are whole seconds, so a response that is this prompt has the whole TTL.
constexpr milliseconds kEtcdRounding{500};

kj::Promise<void> sleep_until(ClientHost& host, Instant time) {
  return host.timer().afterDelay(to_kj(std::max(time - host.simulation().now(), Duration(0))));
}

// --- etcd: the TTL of a keep-alive's response ---

rpc::Task<bool> keep_alive_once(EtcdClient& client, RenewalChecker& checker, LeaseId lease) {
  auto stream = co_await client.open("/etcdserverpb.Lease/LeaseKeepAlive");
  if (!stream) co_return false;
  pb::LeaseRef request;
  request.set_id(static_cast<std::int64_t>(lease.value()));
  stream->call->write(request);
  const Instant sent = client.host.simulation().now();
  pb::LeaseResponse response;
  const bool received = co_await client.read(*stream, response, kForeignPatience);
  if (!received || response.ttl() == 0) co_return false;
  const bool is_slow = client.host.simulation().now() > sent + seconds(2);
  const milliseconds rounding = is_slow ? milliseconds(0) : kEtcdRounding;
  checker.promised(lease, seconds(response.ttl()) - rounding, "etcd's keep-alive");
  if (is_slow) client.host.simulation().reached(Situation::kEtcdRenewedSlowly);
  co_return true;
}

rpc::Task<void> renew_over_etcd(Renewer& renewer, ForeignLease terms, LeaseId lease) {
  EtcdClient client(renewer.host(), [&terms] { return terms.members; });
  // The first attempt may only learn that it must log in.
  for (int attempts = 0; attempts < 2; ++attempts) {
    if (co_await keep_alive_once(client, renewer.checker(), lease)) break;
  }
  co_await sleep_until(renewer.host(), terms.renew_at);
  (void)co_await keep_alive_once(client, renewer.checker(), lease);
}

// --- HTTP: remaining_ms ---

// Returns the response's remaining_ms, which is in every successful one.
rpc::Task<std::optional<milliseconds>> ask_remaining(ClientHost& host, kj::AsyncIoStream& stream,
                                                     std::string target) {
  const std::string credentials = fmt::format("{0}:{0}", kAdministrator);
  const kj::String encoded = kj::encodeBase64(kj::StringPtr(credentials.c_str()).asBytes());
  const std::string login =
      host.truth().access_control ? fmt::format("Authorization: Basic {}\r\n", encoded.cStr()) : "";
  const std::string request =
      fmt::format("{} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n{}\r\n", target, login);
  co_await stream.write(request.data(), request.size());
  std::string response;
  while (!response.ends_with("}\n")) {
    response.push_back('\0');
    co_await stream.read(&response.back(), 1);
  }
  constexpr std::string_view kField = "\"remaining_ms\":";
  const std::size_t found = response.find(kField);
  if (found == std::string::npos) co_return std::nullopt;
  co_return milliseconds(std::stoll(response.substr(found + kField.size())));
}

rpc::Task<void> renew_over_http(Renewer& renewer, ForeignLease terms, LeaseId lease) {
  ClientHost& host = renewer.host();
  const std::string renew = host.rng().chance(1, 2) ? fmt::format("POST /v1/leases/{}/renew", lease)
                                                    : fmt::format("POST /v1/renew?ids={}", lease);
  const std::string options = renew.ends_with("renew") ? "?timeout=70s" : "&timeout=70s";
  const std::vector<std::string> targets = {renew, renew + options,
                                            fmt::format("GET /v1/leases/{}", lease)};
  kj::Own<kj::AsyncIoStream> stream = co_await host.dial(terms.member);
  for (std::size_t i = 0; i < targets.size(); ++i) {
    if (i == 1) co_await sleep_until(host, terms.renew_at);
    const Instant sent = host.simulation().now();
    const std::optional<milliseconds> remaining = co_await ask_remaining(host, *stream, targets[i]);
    if (!remaining) break;
    renewer.checker().promised(lease, *remaining, targets[i]);
    if (host.simulation().now() > sent + seconds(2))
      host.simulation().reached(Situation::kHttpRenewedSlowly);
  }
}

// --- ZooKeeper: two thirds of the timeout, from any packet ---

rpc::Task<std::string> exchange_packets(kj::AsyncIoStream& stream, std::string request) {
  std::string bytes;
  service::zookeeper::JuteWriter(bytes).string(request);
  co_await stream.write(bytes.data(), bytes.size());
  bytes.resize(sizeof(std::int32_t));
  co_await stream.read(bytes.data(), bytes.size());
  bytes.resize(static_cast<std::size_t>(service::zookeeper::JuteReader(bytes).int32()));
  co_await stream.read(bytes.data(), bytes.size());
  co_return bytes;
}

rpc::Task<void> renew_over_zookeeper(Renewer& renewer, ForeignLease terms) {
  namespace zk = service::zookeeper;
  ClientHost& host = renewer.host();
  std::string handshake, login, ping;
  zk::JuteWriter(handshake).int32(0).int64(0).int32(static_cast<std::int32_t>(terms.ttl.count()));
  zk::JuteWriter(handshake).int64(0).string(std::string(16, '\0'));
  zk::JuteWriter(login).int32(-4).int32(static_cast<std::int32_t>(zk::Op::kAuth)).int32(0);
  zk::JuteWriter(login).string("digest").string(fmt::format("{0}:{0}", kAdministrator));
  zk::JuteWriter(ping).int32(-2).int32(static_cast<std::int32_t>(zk::Op::kPing));

  kj::Own<kj::AsyncIoStream> stream = co_await host.dial(terms.member);
  const Instant sent = host.simulation().now();
  const std::string granted = co_await exchange_packets(*stream, handshake);
  zk::JuteReader in(granted);
  in.int32();  // the protocol's version
  const milliseconds timeout(in.int32());
  const LeaseId session(static_cast<std::uint64_t>(in.int64()));
  if (host.truth().access_control) {
    (void)co_await exchange_packets(*stream, login);
  }
  renewer.checker().granted(session, {.ttl = timeout, .token = 0, .sent = sent});
  co_await sleep_until(host, terms.renew_at);
  const Instant pinged = host.simulation().now();
  (void)co_await exchange_packets(*stream, ping);
  renewer.checker().promised(session, timeout * 2 / 3, "ZooKeeper's pong");
  if (host.simulation().now() > pinged + seconds(2))
    host.simulation().reached(Situation::kZooKeeperRenewedSlowly);
}

rpc::Task<void> grant_and_renew(Renewer& renewer, ForeignLease terms) {
  if (terms.protocol == Protocol::kZooKeeper)
    co_return co_await renew_over_zookeeper(renewer, terms);
  const std::optional<LeaseId> lease = co_await renewer.grant(terms.member, terms.ttl);
  if (!lease) co_return;
  const auto renew = terms.protocol == Protocol::kEtcd ? renew_over_etcd : renew_over_http;
  co_await renew(renewer, terms, *lease);
}

}  // namespace

rpc::Task<void> renew_late(Renewer& renewer, ForeignLease lease) {
  Simulation& simulation = renewer.host().simulation();
  co_await grant_and_renew(renewer, lease).promise().catch_([&](kj::Exception&& exception) {
    simulation.log_event("a holder is disconnected: {}", exception.getDescription().cStr());
  });
}

}  // namespace coord::sim::cluster
