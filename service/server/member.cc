#include "service/server/member.h"

#include <kj/debug.h>
#include <spdlog/spdlog.h>

#include <utility>

#include "raft/transport/transport.h"
#include "service/api/codec.h"
#include "service/directory/backup_label.h"
#include "service/directory/random.h"
#include "service/etcd/gateway/gateway.h"
#include "service/etcd/grpc/server.h"
#include "service/server/config/addresses.h"
#include "service/server/config/initial_cluster.h"
#include "service/server/logging.h"
#include "service/server/resource_limits.h"
#include "service/state/access_control.h"

namespace coord::service {

namespace {

constexpr milliseconds kPeriodicInterval{200};
constexpr milliseconds kPublishRetryDelay{1000};
constexpr milliseconds kPeerPollInterval{1000};
// The number of proposals that may queue while the disk cannot keep up: about half a second's
// worth.
constexpr std::size_t kWritesWaitingMax = 8192;
// The history that is kept even on a full disk.
constexpr std::uint64_t kHistoryBytesMin = limits::kMiB;
constexpr seconds kCompactTimeout{10};
// Loop turns of at least this length are logged.
constexpr milliseconds kStallToReport{100};

kj::Promise<void> keep_listening(kj::Promise<void> listening, const char* what) {
  return listening.eagerlyEvaluate([what](kj::Exception&& error) {
    spdlog::error("stopped listening for {}: {}", what, error.getDescription().cStr());
  });
}

LocalMembership::Options membership_options(const ServerConfig& config, const DataDirectory& data,
                                            const Identity& identity, const MemberParts& parts) {
  return {.peer_address = config.advertise_peer,
          .incarnations = parts.incarnations,
          .is_first_start = needs_first_start(identity, parts.restored, data.has_participated()),
          .listening_time = parts.has_new_peer_address
                                ? Duration(0)
                                : listening_time(config.advertise_peer, config.election)};
}

}  // namespace

MemberEnvironment real_environment(rpc::Loop& loop) {
  return {.network = loop.network(),
          .timer = loop.timer(),
          .now = [&loop] { return loop.now(); },
          .clock = [] { return rpc::Loop::clock(); },
          .boot_clock = rpc::Loop::boot_clock,
          .wall_ms =
              [] {
                const auto since = std::chrono::system_clock::now().time_since_epoch();
                return static_cast<std::uint64_t>(
                    std::chrono::duration_cast<milliseconds>(since).count());
              },
          .random = random_seed,
          .longest_turn = [&loop] { return Duration(loop.take_stats().longest_turn); },
          .turn_durations = [&loop] { return loop.turn_durations(); },
          .post = [&loop](std::function<void()> work) { loop.post(std::move(work)); },
          .die = [](const Error& error) { die(error); }};
}

Member::Member(MemberEnvironment environment, const ServerConfig& config, DataDirectory& data,
               Identity identity, MemberParts parts, std::function<void(const Error&)> ended)
    : environment_(std::move(environment)),
      config_(config),
      connection_limits_(connection_limits(descriptor_limit(), config.limits.clients.connections)),
      tls_(parts.tls != nullptr ? std::move(parts.tls)
                                : std::shared_ptr<MemberTls>(*MemberTls::load(
                                      config, environment_.network, environment_.now))),
      budget_(parts.shares),
      space_(std::filesystem::absolute(config.data_dir), config.name, config.storage_reserve),
      started_(environment_.now()),
      files_(std::move(parts.files)),
      state_files_(std::move(parts.state_files)),
      store_(std::move(parts.store)),
      observers_(std::move(parts.observers)),
      state_(std::move(parts.state)),
      disk_(environment_.post, environment_.run),
      peers_(identity.member, [this](MemberId member) { return api_->name_of(member); }),
      membership_(data, identity, membership_options(config, data, identity, parts), *state_,
                  environment_.timer, disk_, membership_handlers(std::move(ended))),
      applier_(std::make_unique<Applier>(*state_, clock())),
      links_(membership_),
      wakeup_(environment_.timer),
      peers_listening_(kj::READY_NOW),
      clients_listening_(kj::READY_NOW),
      etcd_listening_(kj::READY_NOW),
      monitoring_listening_(kj::READY_NOW),
      publishing_task_(kj::READY_NOW),
      periodic_tasks_(kj::READY_NOW),
      peer_polling_(kj::READY_NOW),
      compacting_(kj::READY_NOW) {
  snapshots_ = std::make_unique<StateSnapshots>(
      *store_, *state_, *state_files_, environment_.post,
      StateSnapshots::Options{
          .directory = std::move(parts.snapshot_directory),
          .initial = std::move(parts.configuration),
          .may_be_sent_to = [this](MemberId peer) { return api_->may_receive_snapshot(peer); },
          .disk_bytes_max = [this] { return space_.temporary_bytes_max(); },
          .build = std::move(parts.build_state),
          .random = environment_.random,
          .run = environment_.run});
  log_ = std::make_unique<raft::WriterLog>(
      std::move(parts.log), environment_.post,
      [this](const Error& error) { environment_.die(error); }, std::move(parts.run_log));
  node_ = std::make_unique<raft::Node>(
      raft::NodeOptions{.core = core_options(parts.cached_log_bytes),
                        .log_bytes_kept = std::min(config_.log_bytes_kept, budget_.log_bytes_kept),
                        .log_tail_bytes_max = budget_.log_tail_bytes},
      std::move(parts.restored),
      raft::Node::Dependencies{.log = *log_,
                               .peers = links_,
                               .state_machine = *applier_,
                               .observer = *observers_,
                               .snapshots = *snapshots_,
                               .clock = environment_.clock},
      environment_.now());
  log_->attach(*node_);
  applier_->attach(*node_);
  checkpoints_ = std::make_unique<CheckpointScheduler>(
      *state_, *store_, *node_, CheckpointOptions{.bytes = budget_.checkpoint_bytes});
  applier_->after_apply([this] { checkpoints_->poll(environment_.now()); });
  applier_->wait_while([this] { return !store_->has_room(); });

  lease_source_ = std::make_unique<StateLeaseSource>(*state_);
  leases_ = std::make_unique<LeaseKeeper>(*lease_source_, *applier_, environment_.timer);
  watch_source_ = std::make_unique<StateWatchSource>(*state_);
  watches_ = std::make_unique<WatchHub>(
      *watch_source_, environment_.timer,
      [this](schema::Header::Builder header) { api_->fill(header); },
      [this](Duration timeout) { return api_->read_index(timeout); },
      WatchOptions{.quorum_timeout = leader_timeout(),
                   .key_bytes_max = config_.limits.key_bytes_max});
  compactor_ = std::make_unique<Compactor>(
      *state_, *applier_, clock(), [this] { return store_->has_room(); },
      CompactorOptions{.keep = config_.history_keep,
                       .revisions_kept = config_.history_revisions,
                       .history_bytes = config_.history_bytes});
  api_ = std::make_unique<Api>(api_options(), api_dependencies());
  keys_ = std::make_unique<KeyCounter>(*state_, environment_.timer);
  observers_->attach(membership_, *api_, *compactor_, *leases_, *watches_, *keys_);

  transport_ = std::make_unique<raft::Transport>(tls_->peer_network(), environment_.timer,
                                                 transport_options(), transport_handlers());
  links_.attach(transport_.get());
  peers_listening_ = keep_listening(transport_->listen(kj::mv(parts.peers)), "members");
  digests_ = std::make_unique<DigestChecker>(
      applier_->digests(), environment_.timer,
      [this](MemberId other) { return transport_->service_of(other); },
      DigestChecker::Handlers{.differs =
                                  [this](MemberId other, const Error& error) {
                                    peers_.protocol_error(environment_.now(), other, error);
                                  },
                              .outvoted = [this](const Error& error) { environment_.die(error); }});
  etcd_ = make_etcd_server();
  http_ = std::make_unique<http::Server>(http_options(), http_dependencies());
  clients_ = std::make_unique<ClientPort>(
      environment_.timer, connection_limits_, *tls_, *http_, *etcd_, [this](ClientPeer peer) {
        // libcoord keeps to the cluster id of its first login.
        if (!cluster().is_zero()) return api_->client_capability(std::move(peer));
        return refuse_logins(make_error(ErrorCode::kNoQuorum, "{}", why_no_leader()));
      });
  if (parts.monitoring.get() != nullptr) {
    monitoring_listening_ =
        keep_listening(clients_->listen_for_monitoring(kj::mv(parts.monitoring)), "metrics");
  }
  if (parts.etcd_clients.get() != nullptr) {
    etcd_listening_ = keep_listening(clients_->listen(kj::mv(parts.etcd_clients)), "etcd clients");
  }
  clients_listening_ = keep_listening(clients_->listen(kj::mv(parts.clients)), "clients");
  membership_.begin(node_->status().configuration);
  check_disk_space();
  periodic_tasks_ = run_periodic_tasks();
  peer_polling_ = poll_waiting_peers();
}

Member::~Member() {
  disconnect();
  if (files_ != nullptr) files_->stop_waiting();
  log_->stop();
}

void Member::finish(kj::WaitScope& scope) {
  // Disconnect first, so that the peers can elect a leader while this member is still writing.
  disconnect();
  write_final_checkpoint(scope);
}

void Member::disconnect() {
  membership_.disconnect();
  links_.attach(nullptr);
  for (auto* task :
       {&peers_listening_, &clients_listening_, &etcd_listening_, &monitoring_listening_,
        &publishing_task_, &periodic_tasks_, &peer_polling_, &compacting_}) {
    *task = kj::READY_NOW;
  }
  clients_.reset();
  http_.reset();
  etcd_.reset();
  digests_.reset();
  transport_.reset();
}

// The log has these entries too, but after a restart they are replayed only once a leader confirms
// that they are committed. Until then, stale reads would not see them.
void Member::write_final_checkpoint(kj::WaitScope& scope) {
  const auto wait_for_checkpoint = [&] {
    while (store_->checkpointing() && !store_->storage_full()) {
      environment_.timer.afterDelay(1 * kj::MILLISECONDS).wait(scope);
    }
  };
  wait_for_checkpoint();
  if (store_->checkpointing()) return;
  checkpoints_->write();
  wait_for_checkpoint();
}

void Member::shut_down() {
  clients_listening_ = kj::READY_NOW;
  etcd_listening_ = kj::READY_NOW;
  etcd_->shut_down();
  watches_->shut_down();
  leases_->shut_down();
  compactor_->shut_down();
  api_->shut_down();
}

Clock Member::clock() const {
  return {environment_.timer, environment_.now, environment_.wall_ms, environment_.boot_clock};
}

raft::CoreOptions Member::core_options(std::size_t cached_log_bytes) const {
  raft::CoreOptions options;
  options.cluster = membership_.identity().cluster;
  options.self = membership_.identity().member;
  options.heartbeat_interval = config_.heartbeat;
  options.election_timeout_min = config_.election;
  options.election_timeout_max = 2 * config_.election;
  options.uncommitted_bytes_max = budget_.uncommitted_bytes;
  options.cached_log_bytes_max = cached_log_bytes;
  options.first_term_step_max = 1 << 16;
  options.seed = environment_.random();
  return options;
}

raft::TransportOptions Member::transport_options() const {
  raft::TransportOptions options;
  options.cluster = cluster();
  options.self = membership_.identity().member;
  options.incarnation = membership_.identity().incarnation;
  // The other founders take a handshake from an unlisted address for another cluster's. A restored
  // member may run without --initial-cluster, and so advertise another form of its address.
  const auto& listed = membership_.identity().initial;
  const bool is_founding = !membership_.participates() && listed.size() > 1;
  options.address = is_founding ? listed.at(options.self).peer_address : config_.advertise_peer;
  options.silence_timeout = 2 * config_.election;
  // Longer than a leader needs to notify a removed member of its removal.
  options.linger = 8 * config_.election;
  options.connections_max = connection_limits_.members;
  options.tls = tls_->for_peer_port();
  options.seed = environment_.random();
  return options;
}

raft::Transport::Handlers Member::transport_handlers() {
  return {
      .receive = [this](raft::Message message) { receive(std::move(message)); },
      .closed =
          [this](MemberId peer) {
            if (membership_.participates()) node_->peer_closed(peer);
          },
      .unreachable = [this](MemberId peer) { node_->peer_unreachable(peer); },
      .service = [this] { return api_->peer_capability(); },
      .invalid_input =
          [this](MemberId peer, const Error& error) {
            peers_.protocol_error(environment_.now(), peer, error);
          },
      .verify_peer = [this](const raft::Introduction& other) { return membership_.admit(other); },
      .handshake_done =
          [this](MemberId peer) {
            peers_.reached(peer);
            membership_.accepted_by(peer);
          },
      .refused = [this](MemberId peer, const Error& error) { membership_.refused(peer, error); },
      .dial_failed = [this](MemberId peer,
                            const raft::DialFailure& failure) { dial_failed(peer, failure); },
      .dialled_by_other_cluster =
          [this](ClusterId cluster, const std::string& address) {
            membership_.dialled_by_other_cluster(cluster, address);
          },
      .identify = [this] { return identify(); },
      .founding = [this] { return membership_.founding_status(); },
      .authenticate =
          [this](const rpc::Remote& remote, const std::optional<raft::PeerClaim>& claim) {
            if (!claim || !remote.certificate) return tls_->admit_peer(remote, std::nullopt);
            return tls_->admit_peer(remote, claimed_member(*claim));
          }};
}

void Member::dial_failed(MemberId peer, const raft::DialFailure& failure) {
  peers_.failed(environment_.now(), peer,
                explain(failure, membership_.identity(), cluster(), api_->name_of(peer)));
}

// Until the id is settled, the transport dials nobody, and only surveys show who is in reach.
rpc::Task<Result<raft::Survey>> Member::survey(MemberId peer, std::string address) {
  const ClusterId origin = membership_.identity().cluster;
  auto asking = transport_->survey(peer, std::move(address), origin);
  const Result<raft::Survey> found = co_await std::move(asking);
  peers_.set_wait_reason(peer, found.ok() ? found->founding.waits_for : std::string());
  if (!cluster().is_zero()) co_return found;
  raft::DialFailure failure;
  if (!found.ok()) {
    failure.error = found.error();
  } else if (found->founding.origin != origin || found->identity.member != peer) {
    failure.found = found->identity;
  } else if (found->refusal) {
    failure.error = *found->refusal;
  } else {
    peers_.reached(peer);
    co_return found;
  }
  dial_failed(peer, failure);
  co_return found;
}

// What the configuration says about a member counts, not what the other side says.
ClaimedMember Member::claimed_member(const raft::PeerClaim& claim) const {
  // A removed member goes on to the handshake, which notifies it of its removal.
  ClaimedMember claimed{
      .peer_address = claim.address,
      .may_be_unknown = node_->leader().is_zero() || state_->was_removed(claim.member)};
  const auto addresses = node_->status().configuration.addresses;
  for (const auto& [member, address] : addresses) {
    if (member == claim.member) {
      claimed.name = api_->name_of(member);
      claimed.peer_address = address;
    } else {
      claimed.other_names.insert(api_->name_of(member));
    }
  }
  return claimed;
}

LocalMembership::Handlers Member::membership_handlers(std::function<void(const Error&)> ended) {
  return {.peers =
              [this](const auto& addresses) {
                peers_.set_members(addresses);
                if (!cluster().is_zero()) transport_->set_peers(addresses);
              },
          .survey = [this](MemberId peer,
                           std::string address) { return survey(peer, std::move(address)); },
          .settled =
              [this] {
                api_->set_cluster(cluster());
                transport_->set_cluster(cluster());
                transport_->set_peers(node_->status().configuration.addresses);
              },
          .other_voters = [this](const auto& voters) { digests_->set_others(voters); },
          .ended = std::move(ended),
          .failed = [this](const Error& error) { environment_.die(error); },
          .describe = [this](MemberId member) { return peers_.describe(member); }};
}

raft::Identification Member::identify() const {
  return {.cluster = cluster(),
          .member = membership_.identity().member,
          .name = config_.name,
          .incarnation = membership_.identity().incarnation,
          .empty = node_->status().configuration.members().empty(),
          .version = version_text(),
          .client_address = own_record().client_address,
          .initial_cluster = to_text(initial_members(membership_.identity())),
          .feature_level = kFeatureLevel};
}

// A successful election takes at most a few timeouts. With no leader by then, there is no quorum.
Duration Member::leader_timeout() const {
  return 4 * config_.election + seconds(1);
}

ApiOptions Member::api_options() const {
  ApiOptions options;
  options.cluster = cluster();
  options.self = membership_.identity().member;
  options.limits = config_.limits;
  options.limits.clients.connections = connection_limits_.logins;
  options.leader_timeout = leader_timeout();
  options.seed = environment_.random();
  options.slow_request = config_.slow_request;
  options.token_ttl = config_.token_ttl;
  options.password_cost = config_.password_cost;
  options.audit_log = config_.audit_log;
  for (const auto& [id, member] : membership_.identity().initial) {
    options.names.emplace(id, member.name);
  }
  return options;
}

ApiDependencies Member::api_dependencies() {
  return {
      .node = *node_,
      .state = *state_,
      .applier = *applier_,
      .leases = *leases_,
      .watches = *watches_,
      .compactor = *compactor_,
      .clock = clock(),
      .peer_service = [this](MemberId peer) -> kj::Maybe<capnp::Capability::Client> {
        if (transport_ == nullptr) return nullptr;  // shutting down
        return transport_->service_of(peer);
      },
      .refuse_writes = [this]() -> std::optional<Error> {
        if (store_->has_room() || applier_->pending() < kWritesWaitingMax) return std::nullopt;
        Error error =
            make_error(ErrorCode::kOverloaded, "the disk is too slow: the write backlog is full");
        error.retry_after = milliseconds(100);
        return error;
      },
      .stats = [this] { return stats(); },
      .identify =
          [this](std::string address, Duration timeout) {
            return raft::identify(tls_->peer_network(), environment_.timer, std::move(address),
                                  timeout);
          },
      .why_not_serving = [this] { return membership_.why_not_serving(); },
      .why_no_leader = [this] { return why_no_leader(); },
      .describe = [this](MemberId member) { return peers_.describe(member); },
      .space_status = [this]() -> const SpaceStatus& { return space_.space_status(); },
      .take_snapshot = [this]() -> kj::Promise<Result<std::shared_ptr<raft::Snapshot>>> {
        return take_snapshot();
      },
      .warn = [](const std::string& line) { spdlog::warn("{}", line); },
      .log_level = change_log_level,
      .post = environment_.post,
      .run = environment_.run,
      .random = environment_.random,
      .access_control_is_durable = [this] { return checkpoints_->access_control_is_durable(); }};
}

std::unique_ptr<etcd::Server> Member::make_etcd_server() {
  etcd::Options options{.limits = extended_limits(config_.limits),
                        .name = config_.name,
                        .client_url = own_record().client_url};
  if (config_.peer_tls.mode != TlsMode::kOff) options.peer_scheme = "https";
  return std::make_unique<etcd::Server>(std::move(options), api_->endpoint());
}

http::Options Member::http_options() const {
  http::Options options{.hosts = config_.http_hosts, .limits = config_.limits};
  for (const std::string& address :
       {config_.listen_client, config_.advertise_client, config_.listen_peer,
        config_.advertise_peer, config_.listen_metrics, config_.listen_etcd,
        address_in_url(config_.advertise_etcd)}) {
    if (const auto hosts = parse_hosts(rpc::host_of(address))) {
      options.hosts.insert(options.hosts.end(), hosts->begin(), hosts->end());
    }
  }
  return options;
}

http::Dependencies Member::http_dependencies() {
  const etcd::RaisedAlarms alarms = [this] {
    std::vector<schema::Alarm::Kind> kinds;
    for (const Alarm& alarm : state_->alarms()) {
      kinds.push_back(encode(alarm.kind));
    }
    if (space_.space_status().amount == SpaceStatus::Amount::kNone) {
      kinds.push_back(schema::Alarm::Kind::NO_SPACE);
    }
    return kinds;
  };
  return {.endpoint = api_->endpoint(),
          .metrics = [this](const http::PrefixFilter& may_see) { return metrics(may_see); },
          .readiness = [this] { return readiness().promise(); },
          .backup_label = [](ClusterId of) { return label_text(new_label(of)); },
          .extension =
              [this, alarms](const ClientPeer& peer) {
                return etcd::make_gateway(etcd_->shared(), peer, alarms);
              },
          .certificate_hosts = [this] { return tls_->client_hosts(); }};
}

std::string Member::why_no_leader() const {
  // The member that the others cannot reach learns that only from them.
  if (const auto idle = membership_.why_not_serving()) return *idle + peers_.wait_reasons();
  return peers_.why_no_leader(node_->status().configuration);
}

// A member that is waiting for its first-start quorum does not vote, and only it knows which peer
// is missing. Poll the voters, so that this member can also explain why there is no leader.
rpc::Task<void> Member::poll_waiting_peers() {
  for (;;) {
    co_await environment_.timer.afterDelay(kPeerPollInterval.count() * kj::MILLISECONDS);
    if (!node_->leader().is_zero() || !membership_.participates()) continue;
    const std::vector<MemberId> voters = node_->status().configuration.voters;
    for (const MemberId voter : voters) {
      auto service = transport_->service_of(voter);
      KJ_IF_MAYBE (capability, service) {
        // Older versions do not implement this call.
        auto asked = environment_.timer.timeoutAfter(
            kPeerPollInterval.count() * kj::MILLISECONDS,
            capability->castAs<schema::Forward>().waitsForRequest().send());
        auto recorded = asked.then(
            [this, voter](capnp::Response<schema::Forward::WaitsForResults>&& answer) {
              peers_.set_wait_reason(voter, answer.getReason().cStr());
            },
            [this, voter](kj::Exception&&) { peers_.set_wait_reason(voter, {}); });
        co_await kj::mv(recorded);
      }
    }
  }
}

void Member::receive(raft::Message message) {
  if (!membership_.accepts_from(message.from) || !space_.may_receive(message)) return;
  message.cluster = membership_.identity().cluster;  // see TransportLinks
  node_->receive(std::move(message));
}

void Member::end_turn() {
  if (!membership_.participates()) return;  // a sole voter would elect itself
  const Instant now = environment_.now();
  node_->pump(now);
  wakeup_.set(now, node_->deadline());
}

rpc::Task<void> Member::run_periodic_tasks() {
  for (;;) {
    co_await environment_.timer.afterDelay(kPeriodicInterval.count() * kj::MILLISECONDS);
    const Duration longest = environment_.longest_turn();
    stalls_.record(environment_.now(), longest);
    if (longest >= kStallToReport) {
      spdlog::warn("event loop blocked for {} ms",
                   std::chrono::duration_cast<milliseconds>(longest).count());
    }
    check_disk_space();
    refresh_tls();
    checkpoints_->poll(environment_.now());
    for (const PeerHealth::Line& line : peers_.take_lines(environment_.now())) {
      spdlog::log(line.level, "{}", line.text);
    }
    if (!publishing_) publishing_task_ = publish_self();
  }
}

void Member::refresh_tls() {
  const MemberId self = membership_.identity().member;
  ClaimedMember claimed = claimed_member({self, config_.advertise_peer});
  // Until it is restarted, a member whose address was updated is dialled at the old one.
  claimed.peer_address = config_.advertise_peer;
  tls_->refresh(std::move(claimed));
  std::map<std::string, std::string> peers;
  const auto addresses = node_->status().configuration.addresses;
  for (const auto& [member, address] : addresses) {
    if (member != self) peers.emplace(api_->name_of(member), address);
  }
  tls_trial_.poll(tls_->peer_reloads(), std::move(peers));
}

void Member::check_disk_space() {
  const bool has_history = state_->oldest_within(kHistoryBytesMin) > state_->compacted();
  space_.poll({.reusable = store_->stats().disk.free_bytes,
               .log_room = log_->stats().room_bytes,
               .checkpoint_blocked = store_->storage_full()},
              has_history);
  checkpoints_->set_low_space(space_.level() >= DiskLevel::kShort);
  const SpaceStatus& space_status = api_->space_status();
  const bool refuses =
      node_->confirmed_leader() && space_status.amount == SpaceStatus::Amount::kNone;
  if (refuses != std::exchange(refuses_data_, refuses)) {
    if (refuses) {
      spdlog::error("the leader refuses new data: {}", space_status.reason);
    } else {
      spdlog::info("this member has stopped refusing new data");
    }
  }
  if (space_status.amount == SpaceStatus::Amount::kEnough) {
    history_bytes_ = space_.reserve();
    compacted_at_checkpoint_.reset();
  } else if (node_->confirmed_leader()) {
    compact_for_space();
  }
}

// Halves the history once per checkpoint, because only a checkpoint shows how much space was freed.
void Member::compact_for_space() {
  const std::uint64_t checkpoints = store_->stats().checkpoints;
  if (compactor_->backlog() > 0 || checkpoints == compacted_at_checkpoint_) return;
  compacted_at_checkpoint_ = checkpoints;
  history_bytes_ = std::max(history_bytes_ / 2, kHistoryBytesMin);
  const Revision revision = state_->oldest_within(history_bytes_);
  if (revision <= state_->compacted()) return;
  compacting_ = compactor_->compact(revision, environment_.now() + kCompactTimeout).ignoreResult();
}

MemberRecord Member::own_record() const {
  MemberRecord record;
  record.id = membership_.identity().member;
  record.name = config_.name;
  const auto addresses = node_->status().configuration.addresses;
  const auto address = addresses.find(record.id);
  record.peer_address = address == addresses.end() ? config_.advertise_peer : address->second;
  record.client_address = config_.advertise_client;
  // Assume that clients can reach this member on the same host as its peers do.
  if (record.client_address.empty() && addresses.size() > 1 &&
      rpc::reach_of(record.peer_address) != rpc::Reach::kNowhere) {
    record.client_address = rpc::with_host_of(record.peer_address, config_.listen_client);
  }
  record.client_url = config_.etcd_url(record.client_address, record.peer_address);
  return record;
}

rpc::Task<void> Member::publish_self() {
  if (node_->leader().is_zero()) co_return;
  publishing_ = true;
  auto publishing = api_->publish_self(own_record());
  const Status status = co_await kj::mv(publishing);
  if (!status.ok()) {
    spdlog::debug("could not publish this member's addresses: {}", status.error().message);
    co_await environment_.timer.afterDelay(kPublishRetryDelay.count() * kj::MILLISECONDS);
  }
  publishing_ = false;
}

// A snapshot is made from a checkpoint, so first bring the checkpoint up to date.
rpc::Task<Result<std::shared_ptr<raft::Snapshot>>> Member::take_snapshot() {
  const Index wanted = state_->position().applied.index;
  if (wanted.is_zero()) {
    co_return make_error(ErrorCode::kNotCaughtUp, "this member has no data yet");
  }
  while (checkpoints_->written() < wanted) {
    if (store_->storage_full()) {
      co_return make_error(ErrorCode::kStorageFull, "the disk of this member is full");
    }
    if (!store_->checkpointing()) {
      checkpoints_->write();
    } else {
      co_await environment_.timer.afterDelay(5 * kj::MILLISECONDS);
    }
  }
  using Opened = Result<std::shared_ptr<raft::Snapshot>>;
  auto opened = kj::newPromiseAndFulfiller<Opened>();
  // A shared_ptr, because the callback must be copyable.
  const auto fulfiller =
      std::make_shared<kj::Own<kj::PromiseFulfiller<Opened>>>(kj::mv(opened.fulfiller));
  snapshots_->open(wanted,
                   [fulfiller](Opened snapshot) { (*fulfiller)->fulfill(std::move(snapshot)); });
  co_return co_await kj::mv(opened.promise);
}

ServerStats Member::stats() const {
  ServerStats stats;
  stats.version = version_text();
  stats.uptime = std::chrono::duration_cast<milliseconds>(environment_.now() - started_);
  stats.log_bytes = log_->stats().disk_bytes;
  stats.state_bytes = store_->stats().disk.file_bytes;
  stats.disk_free_bytes = space_.usage().free();
  stats.disk_reserve_bytes = space_.reserve();
  stats.connections = clients_->stats().connections;
  stats.watches = watches_->stats().watches;
  stats.loop_stall_max = stalls_.longest();
  stats.warnings = tls_->warnings(state_->access().enabled());
  const std::vector<std::string> rejections = tls_->rejections();
  stats.restart_risk = rejections.empty() ? tls_trial_.failure() : rejections.front();
  if (!tls_trial_.failure().empty()) stats.warnings.push_back(tls_trial_.failure());
  return stats;
}

}  // namespace coord::service
