#include "service/server/server.h"

#include <fmt/format.h>
#include <spdlog/spdlog.h>

#include <cerrno>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "schema/rpc/net/network.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/threads/io_threads.h"
#include "service/auth/issuers.h"
#include "service/auth/sasl/sasl.h"
#include "service/directory/member_files.h"
#include "service/directory/random.h"
#include "service/etcd/command/command.h"
#include "service/membership/first_start.h"
#include "service/membership/join.h"
#include "service/membership/peer_health.h"
#include "service/membership/rebuild.h"
#include "service/membership/reserved_place.h"
#include "service/server/applicant.h"
#include "service/server/lifecycle.h"
#include "service/server/member.h"
#include "service/server/preflight.h"
#include "service/settings/cluster_settings.h"
#include "service/settings/initial_cluster.h"
#include "service/settings/resource_limits.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/tls/member_tls.h"

namespace coord::service {

class Server::Impl {
 public:
  Impl(Dialer dialer, const ServerConfig& config, DataDirectory data, Identity identity,
       MemberParts parts, std::function<void(const Error&)> ended)
      : data_(std::move(data)),
        checking_(check_loopback_listener(dialer.loop.network(), config.listen_peer,
                                          bound_address(*parts.peers),
                                          addresses_of_others(parts.restored, identity.member))
                      .promise()
                      .then([](const std::string& warning) {
                        if (!warning.empty()) spdlog::warn("{}", warning);
                      })
                      .eagerlyEvaluate(nullptr)),
        config_(config),
        loop_(dialer.loop),
        threads_(start_threads(loop_, config)),
        member_(real_environment(loop_, threads_.get()), config, data_, std::move(identity),
                std::move(parts), std::move(ended)),
        turn_end_(loop_.on_turn_end([this] { member_.end_turn(); })),
        rebuilding_(finish_rebuild(dialer, config_, data_)),
        watching_(watch_directory().promise().eagerlyEvaluate(nullptr)) {}
  ~Impl() {
    watching_ = kj::READY_NOW;
    rebuilding_ = kj::READY_NOW;
    turn_end_.reset();
    member_.finish(loop_.wait_scope());
  }
  Impl(const Impl&) = delete;

  Member& member() { return member_; }
  void flush_threads() {
    if (threads_ == nullptr) return;
    auto patience = loop_.timer().afterDelay(1 * kj::SECONDS);
    threads_->await_input().promise().exclusiveJoin(kj::mv(patience)).wait(loop_.wait_scope());
  }

 private:
  static std::unique_ptr<rpc::IoThreads> start_threads(rpc::Loop& loop,
                                                       const ServerConfig& config) {
    const std::size_t count = config.io_threads_with(processors_allowed(), cgroup_processors());
    return count == 0 ? nullptr : std::make_unique<rpc::IoThreads>(loop, count);
  }

  // The anchors protect a directory that takes this one's place. But the member must not go on
  // acknowledging writes that its next start would not find.
  rpc::Task<void> watch_directory() {
    for (;;) {
      co_await rpc::tick(loop_.timer(), 100 * kj::MILLISECONDS);
      if (const Status status = data_.check_in_place(); !status.ok()) leave(status.error());
    }
  }

  // A restart on an empty path could found a cluster, and would be in the way of undoing a move.
  [[noreturn]] void leave(const Error& why) const {
    const auto identity = DataDirectory::read_identity(data_.path());
    std::error_code error;
    if (config_.cluster_file.empty() || !identity || !*identity ||
        !std::filesystem::exists(data_.state() / kDataFile, error)) {
      die(why);
    }
    spdlog::error("{}", why.message);
    restart();
  }

  static std::vector<std::string> addresses_of_others(const raft::Restored& restored,
                                                      MemberId self) {
    std::vector<std::string> addresses;
    for (const auto& [member, address] : restored.configuration.addresses) {
      if (member != self) addresses.push_back(address);
    }
    return addresses;
  }

  DataDirectory data_;  // declared first, so that its lock is released last
  kj::Promise<void> checking_;
  const ServerConfig config_;
  rpc::Loop& loop_;
  const std::unique_ptr<rpc::IoThreads> threads_;  // they send the member's last output
  Member member_;
  rpc::Loop::HookHandle turn_end_;
  kj::Promise<void> rebuilding_;
  kj::Promise<void> watching_;
};

namespace {

// An orchestrator may publish a member's name only after starting it, and resolvers cache the
// previous answer for minutes.
constexpr std::chrono::minutes kOwnNameWaitMax{5};

Result<rpc::Listener> listen_on(rpc::Loop& loop, const char* what, const std::string& address) {
  auto listener = rpc::listen(loop, address);
  const auto may_resolve_later = [&listener] {
    return !listener.ok() && listener.error().code == ErrorCode::kUnreachable;
  };
  if (may_resolve_later()) {
    spdlog::warn("waiting up to {} minutes for {} to resolve to an address of this machine: {}",
                 kOwnNameWaitMax.count(), address, listener.error().message);
  }
  const Instant deadline = rpc::Loop::clock() + kOwnNameWaitMax;
  while (may_resolve_later() && rpc::Loop::clock() < deadline) {
    loop.timer().afterDelay(1 * kj::SECONDS).wait(loop.wait_scope());
    listener = rpc::listen(loop, address);
  }
  if (listener.ok()) return listener;
  const bool is_foreign =
      listener.error().message.contains(std::generic_category().message(EADDRNOTAVAIL));
  return make_error(listener.error().code, "cannot listen for {} on {}: {}{}", what, address,
                    listener.error().message,
                    is_foreign
                        ? "; if this machine does not have that address, as behind a cloud's "
                          "NAT, listen on *:PORT and advertise the address"
                        : "");
}

// The configured address and, for a host name, also the bound one: a name may resolve to an address
// that other machines cannot reach.
std::string with_bound_address(const std::string& address, kj::ConnectionReceiver& receiver) {
  const std::string bound = bound_address(receiver);
  return bound == address ? address : fmt::format("{} ({})", address, bound);
}

// Replaces port 0 with the port that the system chose.
std::string with_port(const std::string& address, std::uint16_t port) {
  const std::string free_port = ":0";
  if (!address.ends_with(free_port)) return address;
  return address.substr(0, address.size() - free_port.size()) + ":" + std::to_string(port);
}

const char* served_at(ExtraPort::Use use) {
  if (use == ExtraPort::Use::kMonitoring) return "metrics";
  if (use == ExtraPort::Use::kZooKeeper) return "ZooKeeper clients";
  return use == ExtraPort::Use::kClients ? "etcd clients" : "clients without TLS";
}

Result<std::vector<ExtraPort>> listen_on_extra_ports(rpc::Loop& loop, ServerConfig& config) {
  std::vector<ExtraPort> ports;
  for (const auto& [addresses, use] :
       {std::pair(&config.listen_etcd, ExtraPort::Use::kClients),
        std::pair(&config.listen_zookeeper, ExtraPort::Use::kZooKeeper),
        std::pair(&config.listen_plain, ExtraPort::Use::kPlainClients),
        std::pair(&config.listen_metrics, ExtraPort::Use::kMonitoring)}) {
    for (std::string& address : *addresses) {
      auto listener = listen_on(loop, served_at(use), address);
      if (!listener) return listener.error();
      address = with_port(address, listener->port);
      ports.push_back({kj::mv(listener->receiver), use});
    }
  }
  return ports;
}

void warn_of_too_few_descriptors(const ServerConfig& config) {
  const std::uint64_t wanted = config.limits.clients.connections;
  if (connection_limits(descriptor_limit(), wanted).logins >= wanted) return;
  spdlog::warn("{}", too_few_descriptors(wanted));
}

Identity first_identity(const ServerConfig& config) {
  // A cluster of one gets a random id: it need not agree with any peer, and if it grows, a new
  // cluster started on an empty disk at the same address must not be mistaken for it.
  const bool alone = config.initial_cluster.size() == 1;
  Identity identity{.cluster = alone ? random_id<ClusterId>() : config.cluster_id(),
                    .member = config.member_id(config.name),
                    .name = config.name,
                    .incarnation = random_id<Incarnation>()};
  for (const auto& [name, address] : config.initial_cluster) {
    identity.add_initial(config.member_id(name), name, address);
  }
  return identity;
}

// The configuration that precedes the log; later ones are log entries. A cluster's only member may
// change its address, because no peer has recorded it.
raft::Configuration initial_configuration(const Identity& identity, const std::string& address) {
  raft::Configuration configuration;
  for (const auto& [id, member] : identity.initial) {
    configuration.voters.push_back(id);
    const bool alone = identity.initial.size() == 1;
    configuration.addresses.emplace(id, alone ? address : member.peer_address);
  }
  return configuration;
}

// Returns the identity in the data directory, or a new one if there is none.
Result<Identity> identity_of(Dialer dialer, const ServerConfig& config) {
  auto found = DataDirectory::read_identity(config.data_dir);
  if (!found) return found.error();
  if (!*found && !config.cluster_file.empty()) {
    return make_error(ErrorCode::kCancelled, "the identity file has just vanished");
  }
  if (!*found) return config.join.empty() ? first_identity(config) : find_cluster(dialer, config);
  Identity identity = std::move(**found);
  // Use the configured name, so that DataDirectory::open() rejects another member's directory.
  identity.name = config.name;
  return identity;
}

// Gives an empty directory the identity of the learner that the cluster has reserved. The directory
// is checked first, because a place is granted only once.
Status join_as_reserved(rpc::Loop& loop, const ServerConfig& config, PeerPort port) {
  const auto found = DataDirectory::read_identity(config.data_dir);
  if (!found || *found) return {};
  if (const auto locked = DataDirectory::lock(config.data_dir); !locked) {
    return locked.error();
  } else if (Status writable = locked->check_writable(); !writable.ok()) {
    return writable;
  }
  const auto identity =
      take_reserved_place(port, config, random_id<Incarnation>()).promise().wait(loop.wait_scope());
  if (!identity) return identity.error();
  const auto data = DataDirectory::open(config.data_dir, *identity);
  return data.ok() ? Status() : Status(data.error());
}

// True if the member has neither voted nor stored an entry.
bool has_no_raft_state(const raft::Restored& restored) {
  return restored.hard_state == raft::HardState{} && restored.entries.empty() &&
         restored.applied == raft::LogId{};
}

// The configuration in effect at the state's last applied entry.
Result<raft::Configuration> configuration_of(const State& state,
                                             const raft::Configuration& initial) {
  const auto applied = state.configuration();
  if (!applied) return initial;
  auto configuration = raft::decode_configuration(applied->payload.span());
  if (!configuration) {
    return make_error(ErrorCode::kCorrupt, "the state holds an unreadable configuration, of {}",
                      applied->at);
  }
  return std::move(*configuration);
}

Result<std::optional<MemberParts>> open_parts(rpc::Loop& loop, const ServerConfig& config,
                                              const DataDirectory& data, const Identity& identity) {
  std::optional<MemberParts> parts(std::in_place);
  parts->configuration = initial_configuration(identity, config.advertise_peer);
  parts->data_directory = data.anchored(data.path());
  parts->log_directory = data.anchored(data.log());
  parts->state_directory = data.anchored(data.state());
  parts->snapshot_directory = data.anchored(data.snapshot());
  parts->event_file = data.anchored(data.events());
  const Status opened = open_storage(loop, identity.cluster, identity.member, die, *parts);
  if (!opened.ok()) return opened.error();

  parts->observers = std::make_unique<Observers>();
  parts->state = std::make_unique<State>(*parts->store, *parts->observers);
  if (parts->state->position().applied != parts->restored.applied) {
    return make_error(ErrorCode::kCorrupt, "{} has records of entry {} in a checkpoint of entry {}",
                      parts->store->data_file().string(), parts->state->position().applied,
                      parts->restored.applied);
  }
  auto configuration = configuration_of(*parts->state, parts->configuration);
  if (!configuration) return configuration.error();
  parts->restored.configuration = std::move(*configuration);
  return parts;
}

// Whether the directory holds only the identity of a founder whose first start got nowhere.
bool is_of_failed_founder(rpc::Loop& loop, const ServerConfig& config, const DataDirectory& data) {
  if (data.has_participated()) return false;
  const auto found = DataDirectory::read_identity(data.path());
  if (!found || !*found || (*found)->joined() || (*found)->name != config.name) return false;
  const auto founding = DataDirectory::read_founding(data.path());
  if (!founding || !founding->cluster.is_zero()) return false;
  const auto parts = open_parts(loop, config, data, **found);  // a restored one has a state
  return parts.ok() && has_no_raft_state((*parts)->restored);
}

// A supervisor restarts a member that has lost its disk, and that refused start leaves an identity.
// It gives way to a reservation. Without one the member goes on as it is, for it may just be late.
Status rejoin_as_reserved(rpc::Loop& loop, const ServerConfig& config, PeerPort port) {
  auto data = DataDirectory::lock(config.data_dir);
  if (!data || !is_of_failed_founder(loop, config, *data)) return {};
  if (Status status = data->check_reset(); !status.ok()) return status;
  constexpr auto kPatience = 5 * kj::SECONDS;  // the other founders may be waiting for this one
  const auto identity = take_reserved_place(port, config, random_id<Incarnation>(), kPatience)
                            .promise()
                            .wait(loop.wait_scope());
  if (!identity && identity.error().code == ErrorCode::kMemberNotFound) return identity.error();
  if (!identity || !is_of_failed_founder(loop, config, *data)) return {};
  const Status reset = data->reset_for_rebuild(
      *identity, {.member = identity->member, .learner = true, .others = {}});
  return reset.ok() ? data->end_rebuild() : reset;
}

// Checks --initial-cluster against an existing data directory: see initial_cluster.h.
Status check_initial_cluster(rpc::Loop& loop, const ServerConfig& config, DataDirectory& data,
                             Identity& identity, std::optional<MemberParts>& parts) {
  const MemberList& list = config.initial_cluster;
  const MemberList initial = initial_members(identity);
  if (!config.initial_cluster_given || data.is_new()) return {};
  const bool has_new_token = list.size() > 1 && identity.cluster != config.cluster_id() &&
                             !data.has_participated() && data.founding() == FoundingRecord() &&
                             has_no_raft_state(parts->restored);
  if (same_or_moved(list, initial) && !has_new_token) return {};
  // A member that is being rebuilt may not have received the configuration yet.
  const auto plan = data.rebuild_plan();
  if (!plan) return plan.error();
  if (*plan) return {};
  if (has_no_raft_state(parts->restored) && !identity.joined()) {
    parts.reset();
    Identity corrected = first_identity(config);
    corrected.incarnation = identity.incarnation;
    if (Status status = data.start_over(corrected); !status.ok()) return status;
    spdlog::info(
        "--initial-cluster was changed before the cluster had started ({}): starting over with the "
        "new list",
        list == initial ? "another token" : difference(initial, list));
    identity = std::move(corrected);
    auto opened = open_parts(loop, config, data, identity);
    if (!opened) return opened.error();
    parts = std::move(*opened);
    return {};
  }
  const MemberList known = known_members(identity, parts->restored, *parts->state, list);
  if (Status status = check_member_list(list, config.name, initial, known); !status.ok()) {
    return make_error(status.error().code, "the data directory {} belongs to {}",
                      config.data_dir.string(), status.error().message);
  }
  if (list != known) {
    spdlog::warn(
        "--initial-cluster differs from the members in the data directory: {}. This is harmless, "
        "because the list is used only for the first start. To change the members, see coordctl "
        "member --help",
        difference(known, list));
  }
  return {};
}

struct OpenedDirectory {
  Identity identity;
  DataDirectory data;
  std::optional<MemberParts> parts;
};

Result<OpenedDirectory> open_directory(Dialer dialer, const ServerConfig& config) {
  auto identity = identity_of(dialer, config);
  if (!identity) return identity.error();
  unmark_if_log_is_back(config.data_dir, *identity);
  auto data = DataDirectory::open(config.data_dir, *identity);
  if (!data) return data.error();
  // Before the storage, whose recovery writes.
  if (const auto known = Incarnations::read(data->incarnations()); !known) return known.error();
  auto parts = open_parts(dialer.loop, config, *data, *identity);
  if (!parts) return parts.error();
  if (Status checked = check_initial_cluster(dialer.loop, config, *data, *identity, *parts);
      !checked.ok()) {
    return checked.error();
  }
  auto incarnations = Incarnations::read(data->incarnations());
  if (!incarnations) return incarnations.error();
  (*parts)->incarnations = std::move(*incarnations);
  return OpenedDirectory{std::move(*identity), std::move(*data), std::move(*parts)};
}

// Whether the directory holds the intact data of an interrupted rebuild.
bool resumes_rebuild(Dialer dialer, const ServerConfig& config) {
  const auto identity = DataDirectory::read_identity(config.data_dir);
  if (!identity || !*identity) return false;
  {
    const auto data = DataDirectory::lock(config.data_dir);
    if (!data || data->why_unusable()) return false;
    const auto plan = data->rebuild_plan();
    if (!plan || !*plan || (*plan)->member != (*identity)->member) return false;
  }
  const auto opened = open_directory(dialer, config);
  if (!opened && opened.error().code == ErrorCode::kCorrupt) return false;
  spdlog::info("resuming the interrupted rebuild of {}", config.data_dir.string());
  return true;
}

// With a cluster file: runs an applicant first, unless the directory has usable data.
Result<OpenedDirectory> open_or_apply(Dialer dialer, const ServerConfig& config,
                                      Applicant::Parts parts) {
  parts.stamp = stamp_member_files(config.data_dir);
  parts.unusable = take_inherited_damage();
  if (config.rebuild) parts.unusable = make_error(ErrorCode::kCorrupt, "--rebuild was given");
  const auto identity = DataDirectory::read_identity(config.data_dir);
  if (!parts.unusable && (!identity.ok() || *identity)) {
    // Files may be put back during an attempt.
    constexpr int kAttempts = 3;
    for (int attempt = 0; attempt < kAttempts; ++attempt) {
      auto opened = open_directory(dialer, config);
      if (opened.ok() || !Applicant::can_replace(opened.error())) return opened;
      parts.unusable = opened.error();
      parts.unusable->message = with_given_paths(opened.error().message);
      const std::string stamp = stamp_member_files(config.data_dir);
      if (std::exchange(parts.stamp, stamp) == stamp) break;
    }
  }
  parts.storage = Applicant::real_storage(open_state);
  {
    Applicant applicant(real_environment(dialer.loop), config, std::move(parts));
    const Status placed = applicant.run().promise().wait(dialer.loop.wait_scope());
    if (!placed.ok()) return placed.error();
  }
  return open_directory(dialer, config);
}

}  // namespace

Result<std::unique_ptr<Server>> Server::start(rpc::Loop& loop, const ServerConfig& given,
                                              std::function<void(const Error&)> ended) {
  ServerConfig config = given;
  if (Status status = etcd::check_no_data_of_etcd(config.data_dir); !status.ok())
    return status.error();
  if (Status ports = check_plain_ports(loop, config, Unresolved::kLoopback); !ports.ok())
    return ports.error();
  auto clients = listen_on(loop, "clients", config.listen_client);
  if (!clients) return clients.error();
  auto peers = listen_on(loop, "members", config.listen_peer);
  if (!peers) return peers.error();
  config.listen_client = with_port(config.listen_client, clients->port);
  config.advertise_client = with_port(config.advertise_client, clients->port);
  config.listen_peer = with_port(config.listen_peer, peers->port);
  config.advertise_peer = with_port(config.advertise_peer, peers->port);
  auto extra_ports = listen_on_extra_ports(loop, config);
  if (!extra_ports) return extra_ports.error();
  // Again, for the names that listen_on() has waited for.
  if (Status ports = check_plain_ports(loop, config, Unresolved::kNetwork); !ports.ok())
    return ports.error();
  if (Status keys = Issuers::check_files(config.jwt_issuers); !keys.ok()) return keys.error();
  if (Status sasl = Sasl::check_files(config.sasl); !sasl.ok()) return sasl.error();
  auto loaded = MemberTls::load(
      config, loop.network(), [&loop] { return loop.now(); }, &loop.timer());
  if (!loaded) return loaded.error();
  const std::shared_ptr<MemberTls> tls = std::move(*loaded);
  const Dialer dialer{loop, tls->client_network(), tls->peer_network()};
  if (config.rebuild && config.cluster_file.empty() && !resumes_rebuild(dialer, config)) {
    if (Status begun = begin_rebuild(dialer, config, *peers->receiver, *tls); !begun.ok()) {
      return begun.error();
    }
  }
  if (!config.join_peers.empty()) {
    const Status joined = join_as_reserved(loop, config, {*peers->receiver, *tls, loop.timer()});
    if (!joined.ok()) return joined.error();
    const Status back = rejoin_as_reserved(loop, config, {*peers->receiver, *tls, loop.timer()});
    if (!back.ok()) return back.error();
  }
  // Only after binding the ports, so that a failure to bind leaves no trace in the directory.
  auto opened = config.cluster_file.empty() ? open_directory(dialer, config)
                                            : open_or_apply(dialer, config,
                                                            {.clients = clients->receiver.get(),
                                                             .peers = peers->receiver.get(),
                                                             .extra_ports = *extra_ports,
                                                             .tls = tls});
  if (!opened) return opened.error();
  auto& [identity, data, parts] = *opened;
  make_private(data.anchored(data.path()));  // only now: a refused start changes nothing
  parts->has_new_peer_address = config.advertise_peer != given.advertise_peer;
  const bool awaits_id = identity.initial.size() > 1 && data.founding().cluster.is_zero() &&
                         needs_first_start(identity, parts->restored, data.has_participated());
  spdlog::info("coordd {}: serving clients on {}, members on {}, member {} of {}, data in {}",
               version_text(), with_bound_address(config.listen_client, *clients->receiver),
               with_bound_address(config.listen_peer, *peers->receiver), identity.member,
               awaits_id
                   ? "a new cluster"
                   : fmt::format("cluster {:016x}", cluster_of(identity, data.founding()).value()),
               config.data_dir.string());
  for (ExtraPort& port : *extra_ports) {
    spdlog::info("serving {} on {}", served_at(port.use), bound_address(*port.receiver));
  }
  tls->log_setup();
  warn_of_too_few_descriptors(config);
  if (data.is_new() && !config.initial_cluster_given && !config.joins()) {
    spdlog::warn(
        "starting a new cluster of one, because neither --initial-cluster nor --join was given. If "
        "this member should be part of a larger cluster, stop it, empty {}, and start it with "
        "--initial-cluster (all members of a new cluster) or --join (a running cluster)",
        config.data_dir.string());
  }
  parts->clients = kj::mv(clients->receiver);
  parts->peers = kj::mv(peers->receiver);
  parts->extra_ports = std::move(*extra_ports);
  parts->tls = tls;
  return std::unique_ptr<Server>(new Server(std::make_unique<Impl>(
      dialer, config, std::move(data), std::move(identity), std::move(*parts), std::move(ended))));
}

Server::Server(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Server::~Server() = default;

kj::Promise<void> Server::drain() {
  return impl_->member().drain();
}

void Server::flush_threads() {
  impl_->flush_threads();
}

void Server::shut_down() {
  impl_->member().shut_down();
}

}  // namespace coord::service
