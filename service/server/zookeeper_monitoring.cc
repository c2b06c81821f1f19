#include "service/server/zookeeper_monitoring.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "schema/rpc/net/socket_address.h"
#include "schema/tree.h"
#include "service/api/activity/client_activity.h"
#include "service/api/admin/target_configuration.h"
#include "service/api/tree/hub.h"
#include "service/metrics/process.h"

namespace coord::service {

namespace {

std::uint16_t zookeeper_port(const ServerConfig& config) {
  const std::vector<std::string>& own = config.listen_zookeeper;
  return rpc::split_port(own.empty() ? config.listen_client : own.front()).port.value_or(0);
}

}  // namespace

void add_zookeeper_metrics(metrics::Exposition& out, const Monitoring::Dependencies& member) {
  const auto [sessions, traffic] = member.zookeeper.stats();
  out.gauge("coord_zookeeper_sessions", "ZooKeeper sessions that are connected to this member.",
            sessions);
  for (const auto& [direction, packets] :
       {std::pair("receive", traffic.packets_received), {"send", traffic.packets_sent}}) {
    out.counter("coord_zookeeper_packets_total",
                "Packets of ZooKeeper's clients, with handshakes, pings and events.", packets,
                {{"direction", direction}});
  }
  out.gauge("coord_zookeeper_requests_open",
            "Requests of ZooKeeper's clients that are not answered yet.", traffic.outstanding);
  const TreeCounts tree = member.api.endpoint.tree_counts();
  out.gauge("coord_zookeeper_nodes", "Nodes of ZooKeeper's tree, with the four built-in ones.",
            tree.nodes);
  out.gauge("coord_zookeeper_ephemeral_nodes", "Nodes that a session owns.", tree.ephemerals);
  out.gauge("coord_zookeeper_watches", "Watches of ZooKeeper's clients at this member.",
            tree.watches);
}

MemberWords::MemberWords(Monitoring::Dependencies member, const ServerConfig& config)
    : member_(std::move(member)),
      port_(zookeeper_port(config)),
      data_directory_(config.data_dir.string()),
      words_(member_.api.endpoint, member_.zookeeper, *this) {}

rpc::Task<Result<bool>> MemberWords::admit(const ClientPeer& peer, std::string_view word,
                                           Access access) {
  // ClientPort lists every connection, and a listed link keeps its last caller.
  const CallerPtr caller = static_cast<const MeteredLink&>(*peer.link).caller;
  CHECK(caller != nullptr, "the sender of {} has not logged in", word);
  const std::string method = fmt::format("ZooKeeper.{}", word);
  const CallRule rule{
      .method = method,
      .needs = access == Access::kAdministrator ? CallRule::Needs::kAdmin : CallRule::Needs::kLogin,
      .barrier = access == Access::kUser ? CallRule::Barrier::kNone : CallRule::Barrier::kAlways};
  Gate& gate = member_.api.gate;
  std::optional<Status> admitted = gate.admit(*caller, rule);
  if (!admitted) {
    const Status status = co_await gate.admit_after_barrier(caller, rule, member_.api.deadline(0));
    admitted = status;
  }
  if (!admitted->ok()) co_return admitted->error();
  co_return gate.may_administer(*caller).ok();
}

MemberWords::Facts MemberWords::facts() const {
  const raft::CoreStatus core = member_.node.status();
  const RequestLimits& limits = member_.api.options.limits;
  Facts facts{.version = version_text(),
              .member = core.self.value(),
              .port = port_,
              .mode = is_learner(core.configuration, core.self) ? "observer" : "follower",
              .uptime = std::chrono::duration_cast<milliseconds>(member_.clock.now() - started_),
              .state_bytes = member_.store.stats().disk.file_bytes,
              .host_connections_max = limits.clients.client_connections,
              .limits = limits.tree,
              .data_directory = data_directory_,
              .log_bytes = member_.log.stats().disk_bytes,
              .members_version = core.configuration_index.value()};
  for (const MemberId id : core.configuration.members()) {
    const MemberRecord record = member_.api.member(id);
    const auto& addresses = core.configuration.addresses;
    facts.members.push_back(
        {.id = id.value(),
         .peer_address = addresses.contains(id) ? addresses.at(id) : record.peer_address,
         .client_address = record.client_address,
         .votes = core.configuration.is_voter(id)});
  }
  if (core.role != raft::RoleName::kLeader) return facts;
  facts.mode = core.configuration.members().size() == 1 ? "standalone" : "leader";
  for (const auto& [peer, progress] : core.peers) {
    if (peer == core.self || !member_.transport.connected(peer)) continue;
    ++facts.peers;
    if (progress.snapshot) continue;
    ++(is_learner(core.configuration, peer) ? facts.synced_learners : facts.synced_voters);
  }
  return facts;
}

MemberWords::Figures MemberWords::figures() const {
  Figures figures;
  const auto add = [&figures](const std::string& name, auto value) {
    figures.emplace_back(name, static_cast<double>(value));
  };
  const auto add_times = [&add](const std::string& name, const DurationHistogram& times) {
    const double sum_ms = 1000 * times.sum.count();
    const double mean_ms = sum_ms / std::max(1.0, static_cast<double>(times.count));
    add("avg_" + name, std::round(1000 * mean_ms) / 1000);
    add("cnt_" + name, times.count);
    add("sum_" + name, std::round(sum_ms));
  };
  const auto [open, max] = metrics::descriptors();
  if (open) add("open_file_descriptor_count", *open);
  if (max) add("max_file_descriptor_count", *max);
  add_times("fsynctime", member_.log.sync_durations());
  add_times("snapshottime", member_.store.checkpoint_durations());
  const Context& api = member_.api;
  add("auth_failed_count", api.gate.stats().failed_logins);
  add("connection_rejected", member_.clients.stats().totals.refused);
  add("looking_count", member_.node.counts().leader_changes);
  add("snap_count", member_.node.counts().snapshots_needed);
  if (member_.node.leader() == api.options.self) add("pending_syncs", api.barrier.waiting());
  return figures;
}

std::vector<MemberWords::Lease> MemberWords::leases(std::uint64_t after, std::size_t max) const {
  std::vector<Lease> leases;
  for (const LeaseRecord& lease : member_.state.leases({.after = LeaseId(after), .limit = max})) {
    leases.push_back({lease.id.value(), lease.ttl, !lease.password_hash.empty()});
  }
  return leases;
}

// Other protocols may attach ordinary keys to a session. Those after the nodes end the list.
std::vector<std::string> MemberWords::ephemerals(std::uint64_t session, std::string_view after,
                                                 std::size_t max) const {
  const std::string from = node_key(after.empty() ? kRootPath : after) + '\0';
  std::vector<std::string> paths;
  for (const std::string& key : member_.state.lease_keys(LeaseId(session), max, from)) {
    if (is_node_key(key)) paths.emplace_back(node_path(key));
  }
  return paths;
}

void MemberWords::visit_watches(const WatchVisitor& visit) const {
  member_.api.tree->visit_watches(0, [&visit](const TreeHub::WatchView& watch) {
    return visit(watch.path, watch.caller.address);
  });
}

}  // namespace coord::service
