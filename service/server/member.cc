#include "service/server/member.h"

#include <fmt/ranges.h>
#include <kj/debug.h>
#include <spdlog/spdlog.h>

#include <utility>

#include "raft/base/text.h"
#include "raft/transport/transport.h"
#include "schema/rpc/sync.h"
#include "service/api/admin/reconfigure.h"
#include "service/api/admin/target_configuration.h"
#include "service/api/codec.h"
#include "service/api/users/certificate_logins.h"
#include "service/auth/issuers.h"
#include "service/auth/stored_issuer.h"
#include "service/directory/backup_label.h"
#include "service/directory/random.h"
#include "service/etcd/gateway/gateway.h"
#include "service/etcd/grpc/server.h"
#include "service/etcd/handlers/locks_queue.h"
#include "service/server/first_admin.h"
#include "service/server/lifecycle.h"
#include "service/server/zookeeper_monitoring.h"
#include "service/settings/addresses.h"
#include "service/settings/initial_cluster.h"
#include "service/settings/resource_limits.h"

namespace coord::service {

namespace {

constexpr milliseconds kPeriodicInterval{200};
// So few clients cannot fill the loop, and crossing to a thread would only add to their latency.
constexpr std::size_t kClientsKeptByDefault = 16;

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
                                : listening_time(config.advertise_peer, config.election),
          .has_cluster_file = !config.cluster_file.empty(),
          .was_added_first = !config.join_peers.empty()};
}

CompactorOptions compactor_options(const ServerConfig& config) {
  return {.keep = config.history_keep,
          .revisions_kept = config.history_revisions,
          .history_bytes = config.history_bytes};
}

}  // namespace

MemberEnvironment real_environment(rpc::Loop& loop, rpc::IoThreads* threads) {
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
          .threads = threads,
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
      ballast_(parts.data_directory),
      files_(std::move(parts.files)),
      state_files_(std::move(parts.state_files)),
      store_(std::move(parts.store)),
      observers_(std::move(parts.observers)),
      state_(std::move(parts.state)),
      disk_(environment_.post, environment_.run),
      peers_(identity.member,
             [this](MemberId member) {
               return member == Roster::kNobody ? "the first listed server" : api_->name_of(member);
             }),
      membership_(data, identity, membership_options(config, data, identity, parts), *state_,
                  environment_.timer, disk_, membership_handlers(ended)),
      applier_(std::make_unique<Applier>(*state_, clock(), static_cast<ApplierHost&>(*this))),
      links_(membership_),
      wakeup_(environment_.timer) {
  build_consensus(parts);
  build_service();
  recorder_ = std::make_unique<EventRecorder>(
      EventRecorder::Dependencies{membership_.identity(), *node_, *api_, space_, *tls_, disk_,
                                  clock()},
      std::move(parts.event_file));
  tasks_.push_back(tls_->close_untrusted(environment_.timer));
  connect_peers(kj::mv(parts.peers));
  full_follower_ = std::make_unique<FullFollower>(FullFollower::Dependencies{
      space_, ballast_, *snapshots_, *node_, links_,
      [this](MemberId peer) { return transport_->service_of(peer) != nullptr; }, std::move(ended)});
  build_front_ends();
  follow_settings();
  tasks_.push_back(start_first_admin(*api_, config_));
  listen(parts);
  membership_.begin(node_->status().configuration);
  disk_policy_->poll();
  tasks_.push_back(run_periodic_tasks());
}

void Member::build_consensus(MemberParts& parts) {
  snapshots_ = std::make_unique<StateSnapshots>(
      *store_, *state_, environment_.post,
      StateSnapshots::Options{.directory = std::move(parts.snapshot_directory),
                              .initial = std::move(parts.configuration),
                              .disk =
                                  [this] {
                                    return StateSnapshots::Disk{
                                        .available = space_.usage().available,
                                        .reserve = space_.reserve(),
                                        .for_snapshot = space_.snapshot_bytes_max(),
                                        .for_state = space_.state_bytes_max()};
                                  },
                              .open = std::move(parts.open_state),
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
      raft::Node::Dependencies{
          .log = *log_,
          .peers = links_,
          .state_machine = *applier_,
          .observer = *observers_,
          .snapshots = *snapshots_,
          .clock = environment_.clock,
          .why_leader_changed =
              [this](MemberId leader) { return api_->leader_changes.reason(leader); }},
      environment_.now());
  log_->attach(*node_);
  applier_->attach(*node_);
  checkpoints_ = std::make_unique<CheckpointScheduler>(
      *state_, *store_, *node_, CheckpointOptions{.bytes = budget_.checkpoint_bytes});
}

void Member::build_service() {
  api_ = std::make_unique<Context>(api_options(), ApiDependencies{.node = *node_,
                                                                  .state = *state_,
                                                                  .applier = *applier_,
                                                                  .peers = *this,
                                                                  .disk = *this,
                                                                  .process = *this,
                                                                  .clock = clock(),
                                                                  .post = environment_.post,
                                                                  .run = environment_.run,
                                                                  .random = environment_.random,
                                                                  .peer_clocks = &peer_clocks_,
                                                                  .threads = environment_.threads});
  keys_ = std::make_unique<KeyCounter>(*state_, environment_.timer,
                                       SliceTimer(environment_.boot_clock));
  observers_->attach(*api_, membership_, *keys_);
  disk_policy_ = std::make_unique<DiskPolicy>(DiskPolicy::Dependencies{
      space_, *state_, *store_, *log_, *node_, *applier_, *checkpoints_, api_->compactor, *api_,
      clock(), ballast_, disk_, *snapshots_, files_.get()});
  disk_policy_->set_log_bytes_kept(std::min(config_.log_bytes_kept, budget_.log_bytes_kept));
  if (files_ != nullptr) files_->start_waiting();
}

void Member::connect_peers(kj::Own<kj::ConnectionReceiver> receiver) {
  transport_ = std::make_unique<raft::Transport>(tls_->peer_network(), environment_.timer,
                                                 transport_options(), transport_handlers());
  links_.attach(*transport_, *api_);
  scrubber_ = std::make_unique<Scrubber>(
      Scrubber::Dependencies{
          *store_, *log_, *node_, api_->drain,
          [this](MemberId peer) { return transport_ != nullptr && transport_->connected(peer); }},
      config_.scrub_interval);
  if (!config_.cluster_file.empty()) {
    roster_ = std::make_unique<Roster>(
        Roster::Dependencies{config_, *node_, tls_->peer_network(), membership_, *api_, disk_,
                             clock(), [this] { dial(node_->status().configuration.addresses); }});
  }
  contact_ = std::make_unique<PeerContact>(
      PeerContact::Dependencies{config_, *state_, *node_, *transport_, membership_, peers_, *tls_,
                                *api_, clock(), roster_.get()});
  tasks_.push_back(keep_listening(transport_->listen(kj::mv(receiver)), "members"));
  digests_ = std::make_unique<DigestChecker>(
      applier_->digests(), environment_.timer,
      [this](MemberId other) { return transport_->service_of(other); },
      DigestChecker::Handlers{
          .differs =
              [this](MemberId other, const Error& error) {
                peers_.protocol_error(environment_.now(), other, error);
              },
          .outvoted = [this](const Error& error) { membership_.outvoted(error); }});
}

// libcoord keeps to the cluster id of its first login, so the native protocol waits for that id.
class Member::PortEndpoint final : public DirectEndpoint {
 public:
  explicit PortEndpoint(Member& member) : DirectEndpoint(*member.api_), member_(member) {}

  schema::Coord::Client connect(ClientPeer peer) override {
    if (!member_.cluster().is_zero()) return DirectEndpoint::connect(std::move(peer));
    return refuse_logins(make_error(ErrorCode::kNoQuorum, "{}", member_.why_no_leader()));
  }

 private:
  Member& member_;
};

void Member::build_front_ends() {
  client_memory_.requests().follow({[this] { return api_->scheduler.window().bytes_max(); },
                                    [this](Duration waited) {
                                      api_->requests.count_timeout(ErrorCause::kLargeRequests,
                                                                   waited);
                                    }});
  etcd_ = std::make_unique<etcd::Server>(etcd_options(), api_->endpoint, client_memory_);
  http_ =
      std::make_unique<http::Server>(http_options(config_), http_dependencies(), client_memory_);
  zookeeper_ = std::make_unique<zookeeper::Server>(
      config_.limits,
      zookeeper::Dependencies{
          .endpoint = api_->endpoint,
          .answer_word =
              [this](std::string word, ClientPeer peer) {
                return words_->words().answer(std::move(word), std::move(peer)).promise();
              },
          .warn = [](const std::string& line) { spdlog::warn("{}", line); },
          .random = environment_.random},
      client_memory_);
  port_endpoint_ = std::make_unique<PortEndpoint>(*this);
  clients_ =
      std::make_unique<ClientPort>(environment_.timer, connection_limits_, *tls_, *http_, *etcd_,
                                   client_memory_, *port_endpoint_, zookeeper_.get());
  if (environment_.threads != nullptr) {
    clients_->use_threads(*environment_.threads, config_.io_threads ? 0 : kClientsKeptByDefault);
  }
  clients_->set_default_user(config_.zookeeper_default_user);
  const Monitoring::Dependencies monitored{
      *state_,
      *store_,
      *log_,
      *scrubber_,
      space_,
      *node_,
      *transport_,
      membership_,
      roster_.get(),
      *tls_,
      contact_->tls_trial(),
      *keys_,
      *api_,
      *clients_,
      *http_,
      *etcd_,
      *zookeeper_,
      client_memory_,
      clock(),
      environment_.turn_durations,
      [this] { return config_.etcd_metrics.value_or(etcd_->shared().was_called); },
      [this] {
        return peer_clocks_.skew({environment_.wall_ms(), environment_.boot_clock()});
      }};
  monitoring_ = std::make_unique<Monitoring>(monitored);
  words_ = std::make_unique<MemberWords>(monitored, config_);
}

void Member::listen(MemberParts& parts) {
  // A member publishes its record once it has joined. A restored state is whole before that.
  const std::vector<MemberRecord> members = state_->members();
  const bool is_restored = !membership_.participates() && !state_->revision().is_zero();
  if (!is_restored && !std::ranges::contains(members, api_->options.self, &MemberRecord::id)) {
    api_->gate.distrust_state();
  }
  if (!config_.insecure) clients_->guard_exposed_ports();
  for (ExtraPort& port : parts.extra_ports) {
    const bool monitors = port.use == ExtraPort::Use::kMonitoring;
    auto listening = clients_->listen(kj::mv(port.receiver), port.use);
    (monitors ? tasks_ : client_listeners_)
        .push_back(keep_listening(kj::mv(listening), monitors ? "metrics" : "clients"));
  }
  client_listeners_.push_back(keep_listening(clients_->listen(kj::mv(parts.clients)), "clients"));
  if (clients_->has_exposed_clients()) {
    tasks_.push_back(warn_if_clients_are_shut_out(*api_).promise().eagerlyEvaluate(nullptr));
  }
}

void Member::after_apply() {
  membership_.follow_level();
  checkpoints_->poll(environment_.now());
  api_->after_apply();
  follow_settings();
}

void Member::follow_settings() {
  const Index version = state_->settings_version();
  if (clients_ == nullptr || std::exchange(settings_version_, version) == version) return;
  if (state_->settings() == cluster_settings_) return;
  cluster_settings_ = state_->settings();
  ServerConfig config = with_cluster_settings(config_, cluster_settings_);
  StoredSettings shown;
  issuer_summaries_.clear();
  for (const auto& [name, value] : cluster_settings_) {
    shown[name] = names_issuer(name) ? summarize_issuer(name, value) : abbreviated(value);
    if (names_issuer(name)) issuer_summaries_[name] = shown[name];
  }
  spdlog::info("the cluster's settings override this member's: {}",
               shown.empty() ? "none" : fmt::format("{}", shown));
  setting_warnings_ = std::move(config.warnings);
  for (const QuotaChange& change :
       follow_quota_lists(config_, cluster_settings_, quota_lists_, setting_warnings_)) {
    api_->client_quotas.change(change);
    api_->prefix_quotas.change(change);
  }
  const auto connections = connection_limits(descriptor_limit(), config.limits.clients.connections);
  if (cluster_settings_.contains("max-connections") &&
      connections.logins < config.limits.clients.connections) {
    setting_warnings_.push_back(too_few_descriptors(config.limits.clients.connections));
  }
  for (const std::string& warning : setting_warnings_) spdlog::warn("{}", warning);
  config.limits.clients.connections = connections.logins;
  clients_->make_room_for(connections);
  api_->issuers->follow(cluster_settings_);
  api_->set_limits(config.limits);
  http_->set_limits(config.limits);
  etcd_->shared().set_limits(etcd_limits(config.limits));
  zookeeper_->set_limits(config.limits);
  api_->compactor.set_options(compactor_options(config));
  disk_policy_->set_log_bytes_kept(std::min(config.log_bytes_kept, budget_.log_bytes_kept));
}

Member::~Member() {
  disconnect();
  if (files_ != nullptr) files_->stop_waiting();
  log_->stop();
}

void Member::finish(kj::WaitScope& scope) {
  // Disconnect first, so that the peers can elect a leader while this member is still writing.
  disconnect();
  checkpoints_->write_final(environment_.timer, scope);
  while (recorder_->save()) environment_.timer.afterDelay(1 * kj::MILLISECONDS).wait(scope);
}

void Member::disconnect() {
  membership_.disconnect();
  links_.detach();
  client_listeners_.clear();
  tasks_.clear();
  clients_.reset();
  words_.reset();
  zookeeper_.reset();
  http_.reset();
  etcd_.reset();
  monitoring_.reset();
  digests_.reset();
  contact_.reset();
  roster_.reset();
  transport_.reset();
  client_memory_.requests().follow({});
}

kj::Promise<void> Member::drain() {
  clients_->refuse_connections();
  return api_->drain.begin(Drain::Until::kStop).then([this] {
    return etcd::finish_withdrawals(etcd_->shared()).promise();
  });
}

void Member::shut_down() {
  recorder_->stopping();
  client_listeners_.clear();
  etcd_->shut_down();
  api_->shut_down();
}

Clock Member::clock() const {
  const auto wall_ms = [this] {
    return peer_clocks_.corrected({environment_.wall_ms(), environment_.boot_clock()});
  };
  return {environment_.timer, environment_.now, wall_ms, environment_.boot_clock};
}

raft::CoreOptions Member::core_options(std::size_t cached_log_bytes) const {
  raft::CoreOptions options;
  options.cluster = membership_.identity().cluster;
  options.self = membership_.identity().member;
  options.heartbeat_interval = config_.heartbeat;
  options.election_timeout_min = config_.election;
  options.election_timeout_max = 2 * config_.election;
  options.election_slack_max = 12 * config_.election;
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
            api_->leader_changes.on_peer_closed(peer);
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
            recorder_->reached(peer);
            membership_.accepted_by(peer);
          },
      .refused = [this](MemberId peer, const Error& error) { membership_.refused(peer, error); },
      .dial_failed =
          [this](MemberId peer, const raft::DialFailure& failure) {
            recorder_->failed_to_reach(peer, contact_->dial_failed(peer, failure));
          },
      .dialled_by_other_cluster =
          [this](ClusterId cluster, const std::string& address) {
            membership_.dialled_by_other_cluster(cluster, address);
          },
      .identify = [this] { return identify(); },
      .founding = [this] { return membership_.founding_status(); },
      .authenticate =
          [this](const rpc::Remote& remote, const std::optional<raft::PeerClaim>& claim) {
            if (!claim || !remote.certificate) return tls_->admit_peer(remote, std::nullopt);
            return tls_->admit_peer(remote, contact_->claimed_member(*claim));
          },
      .claim =
          [this](std::string address, Incarnation by) {
            return api_->calls.wrap(claim_place(*api_, std::move(address), by).promise());
          }};
}

LocalMembership::Handlers Member::membership_handlers(std::function<void(const Error&)> ended) {
  return {
      .peers = [this](const auto& addresses) { dial(addresses); },
      .survey = [this](MemberId peer,
                       std::string address) { return contact_->survey(peer, std::move(address)); },
      .settled =
          [this] {
            api_->options.cluster = cluster();
            transport_->set_cluster(cluster());
            dial(node_->status().configuration.addresses);
          },
      .other_voters = [this](const auto& voters) { digests_->set_others(voters); },
      .ended = std::move(ended),
      .failed = [this](const Error& error) { environment_.die(error); },
      .describe = [this](MemberId member) { return peers_.describe(member); }};
}

void Member::dial(const Roster::Addresses& configured) {
  const auto addresses = roster_ != nullptr ? roster_->addresses(configured) : configured;
  peers_.set_members(addresses);
  if (!cluster().is_zero()) transport_->set_peers(addresses);
}

raft::Identification Member::identify() const {
  raft::Enrolment enrolment = roster_ != nullptr ? roster_->enrolment() : raft::Enrolment();
  if (cluster().is_zero()) enrolment.founds = membership_.identity().cluster;
  return {.cluster = cluster(),
          .member = membership_.identity().member,
          .name = config_.name,
          .incarnation = membership_.identity().incarnation,
          .empty = node_->status().configuration.members().empty(),
          .version = version_text(),
          .client_address = contact_->own_record().client_address,
          .initial_cluster = to_text(initial_members(membership_.identity())),
          .feature_level = kFeatureLevel,
          .enrolment = std::move(enrolment)};
}

ApiOptions Member::api_options() const {
  ApiOptions options;
  options.cluster = cluster();
  options.self = membership_.identity().member;
  options.limits = config_.limits;
  options.limits.clients.connections = connection_limits_.logins;
  // A successful election takes at most a few timeouts. With no leader by then, there is no quorum.
  options.leader_timeout = 4 * config_.election + seconds(1);
  options.history = compactor_options(config_);
  options.version = version_text();
  options.seed = environment_.random();
  options.slow_request = config_.slow_request;
  options.token_ttl = config_.token_ttl;
  options.jwt_issuers = config_.jwt_issuers;
  options.jwt_audience = config_.jwt_audience;
  options.sasl = config_.sasl;
  // The library's default is in /var/tmp, which systemd's PrivateTmp empties at each restart.
  options.sasl.replay_cache =
      membership_.directory().anchored(config_.data_dir / "kerberos.replays");
  options.password_cost = config_.password_cost;
  options.audit_log = membership_.directory().anchored(config_.audit_log);
  options.leader_priority = config_.leader_priority;
  options.election_timeout = config_.election;
  for (const auto& [id, member] : membership_.identity().initial) {
    options.names.emplace(id, member.name);
  }
  return options;
}

void Member::inform(const std::string& line) {
  spdlog::info("{}", line);
}

void Member::warn(const std::string& line) {
  spdlog::warn("{}", line);
}

std::vector<std::string> Member::warnings() {
  auto all = monitoring_ != nullptr ? monitoring_->warnings() : std::vector<std::string>();
  all.insert(all.end(), setting_warnings_.begin(), setting_warnings_.end());
  if (auto claim = membership_.claim_warning()) all.push_back(std::move(*claim));
  const PeerClocks::Time own{environment_.wall_ms(), environment_.boot_clock()};
  const milliseconds skew = peer_clocks_.skew(own);
  const std::string by = format_duration(std::chrono::round<seconds>(std::chrono::abs(skew)));
  if (peer_clocks_.corrected(own) != own.wall_ms) {
    all.push_back(fmt::format(
        "this machine's clock is {} {} a majority's, whose time the member uses instead", by,
        skew > milliseconds(0) ? "ahead of" : "behind"));
  } else if (skew != milliseconds(0)) {
    all.push_back(
        fmt::format("a majority's clocks have jumped {} by {}; this member keeps its time",
                    skew > milliseconds(0) ? "back" : "forward", by));
  }
  return all;
}

etcd::Options Member::etcd_options() const {
  etcd::Options options{.limits = etcd_limits(config_.limits),
                        .name = config_.name,
                        .client_url = contact_->own_record().client_url};
  if (config_.peer_tls.mode >= TlsMode::kOptional) options.peer_scheme = "https";
  options.streams_max = config_.etcd_streams_max;
  options.version = etcd::version_for(config_.etcd_version);
  options.is_learner = [this] {
    const raft::CoreStatus core = node_->status();
    return is_learner(core.configuration, core.self);
  };
  return options;
}

http::Options http_options(const ServerConfig& config) {
  http::Options options{
      .hosts = config.http_hosts,
      .limits = config.limits,
      .programs_use_any_host = config.http_hosts.empty() && config.plain_http_hosts.empty(),
      .plain_hosts = config.plain_http_hosts,
      .serves_api = config.http_api};
  options.hosts.insert(options.hosts.end(), options.plain_hosts.begin(), options.plain_hosts.end());
  std::vector<std::string> addresses = {config.listen_client, config.advertise_client,
                                        config.listen_peer, config.advertise_peer,
                                        address_in_url(config.advertise_etcd)};
  for (const auto* more : {&config.listen_metrics, &config.listen_etcd, &config.listen_plain}) {
    addresses.insert(addresses.end(), more->begin(), more->end());
  }
  for (const std::string& address : addresses) {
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
  return {.endpoint = api_->endpoint,
          .metrics =
              [this](const http::PrefixFilter& may_see) { return monitoring_->metrics(may_see); },
          .readiness = [this] { return monitoring_->readiness().promise(); },
          .backup_label = [](ClusterId of) { return label_text(new_label(of)); },
          .extension =
              [this, alarms](const ClientPeer& peer) {
                return etcd::make_gateway(etcd_->shared(), peer, alarms);
              },
          .certificate_hosts = [this] { return tls_->client_hosts(); },
          .cluster = [this] { return cluster(); },
          .members_version = [this] { return state_->members_version(); }};
}

std::string Member::why_no_leader() {
  // The member that the others cannot reach learns that only from them.
  if (const auto idle = membership_.why_not_serving()) return *idle + peers_.wait_reasons();
  const std::string why = peers_.why_no_leader(node_->status().configuration);
  return roster_ == nullptr || roster_->advice().empty() ? why : why + "; " + roster_->advice();
}

kj::Promise<Result<raft::Log::Slice>> Member::read_log(Index from, Index through,
                                                       std::size_t bytes_max) {
  using Read = Result<raft::Log::Slice>;
  // Just after a snapshot, the disk still has the entries that it replaced, committed or not.
  if (from <= store_->installed_at().index) {
    return Read(make_error(ErrorCode::kCompacted, "a snapshot has replaced entry {}", from));
  }
  auto read = kj::newPromiseAndFulfiller<Read>();
  // A shared_ptr, because the callback must be copyable.
  const auto fulfiller =
      std::make_shared<kj::Own<kj::PromiseFulfiller<Read>>>(kj::mv(read.fulfiller));
  log_->read(from, through, bytes_max,
             [fulfiller](Read slice) { (*fulfiller)->fulfill(std::move(slice)); });
  return kj::mv(read.promise);
}

void Member::receive(raft::Message message) {
  if (!membership_.accepts_from(message.from) || !api_->levels.may_receive(message)) return;
  disk_policy_->poll_if_written();
  if (!full_follower_->may_receive(message, environment_.now())) return;
  message.cluster = membership_.identity().cluster;  // see TransportLinks
  node_->receive(std::move(message));
}

void Member::end_turn() {
  api_->flush_relays();
  if (!membership_.participates()) return;  // a sole voter would elect itself
  const Instant now = environment_.now();
  api_->leader_changes.on_turn(environment_.boot_clock());
  disk_policy_->poll_if_written();
  node_->pump(now);
  wakeup_.set(now, node_->deadline());
}

rpc::Task<void> Member::run_periodic_tasks() {
  for (;;) {
    co_await rpc::tick(environment_.timer, kPeriodicInterval.count() * kj::MILLISECONDS);
    monitoring_->record_turn(environment_.longest_turn());
    follow_settings();  // after a snapshot, which no entry may follow
    membership_.follow_level();
    disk_policy_->poll();
    snapshots_->poll();
    full_follower_->poll(environment_.now());
    store_->retry_checkpoint();
    checkpoints_->poll(environment_.now());
    scrubber_->poll(environment_.now());
    contact_->poll();
    api_->gate.keep_rules_current();
    api_->certificate_logins->poll();
    api_->lost_holds.poll();
    recorder_->poll();
  }
}

}  // namespace coord::service
