#include "service/zookeeper/words/words.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <iterator>
#include <map>
#include <unordered_map>
#include <utility>

#include "raft/base/limits.h"
#include "raft/base/printable.h"
#include "schema/codec.h"
#include "schema/rpc/net/socket_address.h"

namespace coord::service::zookeeper {

namespace {

// Parsers require a date, which a reproducible build does not have.
constexpr std::string_view kClaimedVersion = "3.8.0-coord, built on 01/01/1970 00:00 UTC";
// Tools recognize these two replies by their text, if it is the only line.
constexpr std::string_view kNotServing =
    "This ZooKeeper instance is not currently serving requests\n";
std::string refuse_word(std::string_view word, std::string_view why) {
  return fmt::format("{} is not executed because it is not in the whitelist. Coord: {}\n", word,
                     why);
}

constexpr std::size_t kListedItemsMax = 10'000;
constexpr std::size_t kListedBytesMax = 2 * limits::kMiB;
constexpr kj::Duration kPauseAfterList = 20 * kj::MILLISECONDS;
// `dump` reads the state, which may be on the disk.
constexpr std::size_t kDumpedPerSlice = 256;
constexpr std::size_t kDumpedLeasesMax = 200'000;  // of any protocol

// The size of one list.
class ListBudget final {
 public:
  // False if the item does not fit, or an earlier one did not.
  bool take(std::size_t bytes) {
    is_cut_ = is_cut_ || ++items_ > kListedItemsMax || (bytes_ += bytes) > kListedBytesMax;
    return !is_cut_;
  }
  void cut() { is_cut_ = true; }
  bool is_cut() const { return is_cut_; }
  std::string_view ending() const { return is_cut_ ? "(the list is cut here)\n" : ""; }

 private:
  std::size_t items_ = 0;
  std::size_t bytes_ = 0;
  bool is_cut_ = false;
};

std::int64_t latency_ms(Duration latency) {
  return std::chrono::duration_cast<milliseconds>(latency).count();
}

Duration mean_latency(const Traffic& traffic) {
  return traffic.latency_total / std::max<std::int64_t>(1, std::int64_t(traffic.answered));
}

std::optional<WordSource::Access> access_of_word(std::string_view word) {
  if (word == "srvr" || word == "mntr" || word == "conf") return WordSource::Access::kUser;
  if (word == "stat") return WordSource::Access::kCurrentUser;
  if (word == "cons" || word == "dump" || word.starts_with("wch")) {
    return WordSource::Access::kAdministrator;
  }
  return std::nullopt;
}

}  // namespace

Words::Words(Endpoint& endpoint, const Server& server, WordSource& source)
    : endpoint_(endpoint), server_(server), source_(source) {}

rpc::Task<std::string> Words::answer(std::string word, ClientPeer peer) {
  if (word == "ruok") co_return "imok";
  if (word == "isro") co_return is_serving() ? "rw" : "null";
  if (word == "envi") {
    co_return fmt::format("Environment:\nzookeeper.version={}\ncoord.version={}\n", kClaimedVersion,
                          source_.facts().version);
  }
  const std::optional<WordSource::Access> access = access_of_word(word);
  if (!access) co_return refuse_word(word, "this word is not supported");
  if (!is_serving()) co_return std::string(kNotServing);
  const Result<bool> is_admin = co_await admit(peer, word, *access);
  if (!is_admin) {
    const ErrorCode code = is_admin.error().code;
    if (code == ErrorCode::kUnauthenticated && peer.certificate_name.empty() &&
        peer.certificate_uris.empty()) {
      co_return refuse_word(word, "access control is on, so it needs a client certificate");
    }
    const bool is_final = code == ErrorCode::kUnauthenticated ||
                          code == ErrorCode::kPermissionDenied || code == ErrorCode::kOverloaded;
    co_return is_final ? refuse_word(word, is_admin.error().message) : std::string(kNotServing);
  }
  if (word == "mntr") co_return monitor();
  if (word == "conf") co_return configuration();
  if (word == "srvr")
    co_return fmt::format("Zookeeper version: {}\n{}", kClaimedVersion, summary());
  if (word == "wchs") {
    const TreeCounts tree = endpoint_.tree_counts();
    co_return fmt::format("{} connections watching {} paths\nTotal watches:{}\n",
                          tree.watching_connections, tree.watched_paths, tree.watches);
  }
  std::string listed;
  if (*is_admin) {
    listed = co_await list(word);
  }
  if (word != "stat") co_return listed;
  co_return fmt::format("Zookeeper version: {}\nClients:\n{}\n{}", kClaimedVersion, listed,
                        summary());
}

// Whether a handshake could succeed.
bool Words::is_serving() const {
  return endpoint_.has_leader() && !endpoint_.sends_clients_away();
}

rpc::Task<Result<bool>> Words::admit(const ClientPeer& peer, std::string_view word,
                                     WordSource::Access access) {
  auto request = endpoint_.connect(peer).loginRequest();
  request.initClient().setName("zookeeper-word");
  // An operator needs the words most when the member is at its limit of connections.
  request.getClient().setAdministrative(true);
  const auto login = co_await request.send();
  if (login.hasFailure()) co_return decode(login.getFailure());
  co_return co_await source_.admit(peer, word, access);
}

rpc::Task<std::string> Words::list(std::string_view word) {
  kj::Timer& timer = endpoint_.clock().timer;
  const rpc::FifoMutex::Guard guard = co_await listing_.lock();
  co_await timer.atTime(next_list_);
  next_list_ = timer.now() + kPauseAfterList;
  if (word == "stat") co_return connections(false);
  if (word == "cons") co_return connections(true) + "\n";
  if (word != "dump") co_return watches(word == "wchp") + "\n";
  co_return co_await sessions();
}

// The mean latency is whole, because parsers from before ZooKeeper 3.6 take no fraction.
std::string Words::summary() const {
  const auto [open, traffic] = server_.stats();
  const TreeCounts tree = endpoint_.tree_counts();
  return fmt::format(
      "Latency min/avg/max: {}/{}/{}\nReceived: {}\nSent: {}\nConnections: {}\nOutstanding: {}\n"
      "Zxid: {:#x}\nMode: {}\nNode count: {}\n",
      latency_ms(traffic.latency_min), latency_ms(mean_latency(traffic)),
      latency_ms(traffic.latency_max), traffic.packets_received, traffic.packets_sent, open,
      traffic.outstanding, tree.last_zxid, source_.facts().mode, tree.nodes);
}

std::string Words::monitor() const {
  const Server::Stats stats = server_.stats();
  const TreeCounts tree = endpoint_.tree_counts();
  const WordSource::Facts facts = source_.facts();
  std::string text;
  const auto add = [&text](std::string_view key, const auto& value) {
    fmt::format_to(std::back_inserter(text), "zk_{}\t{}\n", key, value);
  };
  const std::chrono::duration<double, std::milli> mean = mean_latency(stats.traffic);
  add("version", kClaimedVersion);
  add("server_state", facts.mode);
  add("uptime", facts.uptime.count());
  add("avg_latency", fmt::format("{:.4f}", mean.count()));
  add("max_latency", latency_ms(stats.traffic.latency_max));
  add("min_latency", latency_ms(stats.traffic.latency_min));
  add("packets_received", stats.traffic.packets_received);
  add("packets_sent", stats.traffic.packets_sent);
  add("num_alive_connections", stats.connections);
  add("outstanding_requests", stats.traffic.outstanding);
  add("znode_count", tree.nodes);
  add("watch_count", tree.watches);
  add("ephemerals_count", tree.ephemerals);
  add("approximate_data_size", facts.state_bytes);
  for (const auto& [name, value] : source_.figures()) add(name, value);
  if (facts.mode == "standalone") return text;
  add("quorum_size", std::ranges::count(facts.members, true, &WordSource::Member::votes));
  add("peer_state", facts.mode == "leader"     ? "leading - broadcast"
                    : facts.mode == "follower" ? "following - broadcast"
                                               : "observing - broadcast");
  if (facts.mode != "leader") return text;
  add("followers", facts.peers);  // the name of the next before ZooKeeper 3.6
  add("learners", facts.peers);
  add("synced_followers", facts.synced_voters);
  add("synced_observers", facts.synced_learners);
  return text;
}

std::string Words::configuration() const {
  const WordSource::Facts facts = source_.facts();
  const std::uint32_t longest = facts.limits.session_timeout_max_ms;
  const std::uint32_t shortest = std::min(facts.limits.session_timeout_min_ms, longest);
  std::string text;
  const auto add = [&text](std::string_view key, const auto& value) {
    fmt::format_to(std::back_inserter(text), "{}={}\n", key, value);
  };
  add("clientPort", facts.port);
  add("dataDir", escape(facts.data_directory));
  add("dataDirSize", facts.state_bytes);
  add("dataLogDir", escape(facts.data_directory));
  add("dataLogSize", facts.log_bytes);
  add("tickTime", shortest / 2);  // the one that gives this minimum in ZooKeeper
  add("maxClientCnxns", facts.host_connections_max);
  add("minSessionTimeout", shortest);
  add("maxSessionTimeout", longest);
  add("serverId", facts.member);
  if (facts.mode == "standalone") return text;
  std::string servers;
  for (const WordSource::Member& member : facts.members) {
    const auto port = rpc::split_port(member.peer_address).port.value_or(0);
    servers += fmt::format("server.{}={}:{}:{}{}{}\n", member.id, member.peer_address, port,
                           member.votes ? "participant" : "observer",
                           member.client_address.empty() ? "" : ";", member.client_address);
    if (member.id != facts.member) continue;
    add("electionPort", port);
    add("quorumPort", port);
    add("peerType", member.votes ? 0 : 1);
  }
  return fmt::format("{}membership: \n{}version={:x}\n", text, servers, facts.members_version);
}

std::string Words::connections(bool in_full) const {
  std::string text;
  ListBudget budget;
  for (const ConnectionInfo& each : server_.connections()) {
    const Traffic& traffic = each.traffic;
    std::string line =
        fmt::format(" /{}[1](queued={},recved={},sent={}", each.address, traffic.outstanding,
                    traffic.packets_received, traffic.packets_sent);
    if (in_full) {
      fmt::format_to(std::back_inserter(line),
                     ",sid={:#x},lop=NA,est={},to={},lcxid={:#x},lzxid={:#x},lresp={},llat={},"
                     "minlat={},avglat={},maxlat={}",
                     each.session, each.established_ms, each.timeout.count(),
                     static_cast<std::uint64_t>(std::int64_t{each.last_xid}),
                     static_cast<std::uint64_t>(each.last_zxid), each.last_reply_ms,
                     latency_ms(traffic.latency_last), latency_ms(traffic.latency_min),
                     latency_ms(mean_latency(traffic)), latency_ms(traffic.latency_max));
    }
    if (!budget.take(line.size())) break;
    text.append(line).append(")\n");
  }
  return text.append(budget.ending());
}

std::string Words::watches(bool by_path) const {
  std::unordered_map<std::string, std::uint64_t> session_at;
  for (ConnectionInfo& each : server_.connections()) {
    session_at.emplace(std::move(each.address), each.session);
  }
  std::map<std::string, std::string> groups;
  ListBudget budget;
  source_.visit_watches([&](std::string_view watched, std::string_view address) {
    const auto found = session_at.find(std::string(address));
    const std::string session = fmt::format("{:#x}", found == session_at.end() ? 0 : found->second);
    const std::string path = escape(watched);
    if (!budget.take(path.size() + session.size() + 3)) return false;
    groups[by_path ? path : session].append("\t").append(by_path ? session : path).append("\n");
    return true;
  });
  std::string text;
  for (const auto& [heading, lines] : groups) text.append(heading).append("\n").append(lines);
  return text.append(budget.ending());
}

// Not a snapshot: sessions and nodes may come and go between the slices.
rpc::Task<std::string> Words::sessions() {
  std::vector<std::uint64_t> ids;
  std::string timeouts;
  ListBudget session_budget;
  for (std::uint64_t after = 0, read = 0; !session_budget.is_cut(); read += kDumpedPerSlice) {
    const std::vector<WordSource::Lease> leases = source_.leases(after, kDumpedPerSlice);
    for (const WordSource::Lease& lease : leases) {
      after = lease.id;
      if (!lease.is_session || !session_budget.take(0)) continue;
      ids.push_back(lease.id);
      timeouts += fmt::format("{:#x}\t{}ms\n", lease.id, lease.ttl.count());
    }
    if (leases.size() < kDumpedPerSlice) break;
    if (read >= kDumpedLeasesMax) session_budget.cut();
    co_await endpoint_.clock().timer.afterDelay(1 * kj::MILLISECONDS);
  }

  std::string nodes;
  std::size_t owners = 0;
  std::size_t read = 0;
  ListBudget node_budget;
  for (const std::uint64_t id : ids) {
    for (std::string after; !node_budget.is_cut();) {
      const std::vector<std::string> paths = source_.ephemerals(id, after, kDumpedPerSlice);
      if (after.empty() && !paths.empty()) {
        nodes += fmt::format("{:#x}:\n", id);
        ++owners;
      }
      for (const std::string& path : paths) {
        const std::string shown = escape(path);
        if (!node_budget.take(shown.size() + 2)) break;
        nodes.append("\t").append(shown).append("\n");
      }
      read += 1 + paths.size();
      if (read >= kDumpedPerSlice) {
        read = 0;
        co_await endpoint_.clock().timer.afterDelay(1 * kj::MILLISECONDS);
      }
      if (paths.size() < kDumpedPerSlice) break;
      after = paths.back();
    }
  }
  co_return fmt::format(
      "SessionTracker dump:\nGlobal Sessions({}):\n{}{}ephemeral nodes dump:\n"
      "Sessions with Ephemerals ({}):\n{}{}",
      ids.size(), timeouts, session_budget.ending(), owners, nodes, node_budget.ending());
}

}  // namespace coord::service::zookeeper
