// A running member: owns all its components (Raft node, state, API, transport) and connects them.
//
// Loop thread.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>
#include "raft/base/duration_histogram.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/node/durable_log.h"
#include "raft/node/node.h"
#include "raft/transport/transport.h"
#include "schema/rpc/loop.h"
#include "service/api/context.h"
#include "service/directory/data_directory.h"
#include "service/disk/checkpoints.h"
#include "service/disk/disk_policy.h"
#include "service/disk/disk_space.h"
#include "service/disk/full_follower.h"
#include "service/disk/scrubber.h"
#include "service/disk/state_snapshots.h"
#include "service/disk/storage.h"
#include "service/http/server.h"
#include "service/membership/incarnations.h"
#include "service/membership/local_membership.h"
#include "service/membership/peer_contact.h"
#include "service/membership/peer_health.h"
#include "service/membership/roster.h"
#include "service/replica/digest_checker.h"
#include "service/server/adapters.h"
#include "service/server/client_port.h"
#include "service/server/event_recorder.h"
#include "service/server/key_counter.h"
#include "service/server/log/logging.h"
#include "service/server/loop_timing.h"
#include "service/server/monitoring.h"
#include "service/settings/cluster_settings.h"
#include "service/settings/config.h"
#include "service/store/worker.h"
#include "service/tls/member_tls.h"

namespace coord::service {

namespace etcd {
struct Options;
}
class MemberWords;

// A member's external dependencies: network, clocks, randomness and threads. Real in coordd,
// simulated in the cluster simulation.
struct MemberEnvironment {
  kj::Network& network;
  kj::Timer& timer;
  // Monotonic time: `now` is cached per loop turn, `clock` reads the clock.
  std::function<Instant()> now;
  std::function<Instant()> clock;
  std::function<Instant()> boot_clock = clock;  // see Clock
  // Milliseconds since 1970, for display only.
  std::function<std::uint64_t()> wall_ms;
  std::function<std::uint64_t()> random;
  // The longest loop turn since the previous call.
  std::function<Duration()> longest_turn;
  // The durations of all loop turns so far; null: not measured.
  std::function<DurationHistogram()> turn_durations = {};
  rpc::IoThreads* threads = nullptr;  // null: the loop owns all sockets
  Worker::Post post;
  // Runs background jobs in place of threads; null: use threads.
  Worker::Run run = {};
  // Exits the process after a disk failure, or when the data is unusable.
  std::function<void(const Error&)> die;
};

MemberEnvironment real_environment(rpc::Loop& loop, rpc::IoThreads* threads = nullptr);

// The resources that a Member is constructed from. All steps that can fail happen before that.
struct MemberParts : MemberStorage {
  kj::Own<kj::ConnectionReceiver> clients;
  kj::Own<kj::ConnectionReceiver> peers;
  std::vector<ExtraPort> extra_ports;
  std::shared_ptr<MemberTls> tls;  // null if the configuration has no TLS
  raft::Configuration configuration;
  std::filesystem::path snapshot_directory;  // this and the next are anchored (anchor.h)
  std::filesystem::path event_file;          // empty: events do not survive a restart
  // Like MemberEnvironment::run, for the log.
  raft::LogWriter::Run run_log = {};

  std::unique_ptr<Observers> observers;
  std::unique_ptr<State> state;
  Incarnations::Known incarnations;
  // The system chose the peer port, so no cluster knows it.
  bool has_new_peer_address = false;
  std::size_t cached_log_bytes = raft::CoreOptions().cached_log_bytes_max;
};

http::Options http_options(const ServerConfig& config);

class Member final : private HostPeers, private HostDisk, private HostProcess, private ApplierHost {
 public:
  // For `ended`, see LocalMembership::Handlers and FullFollower::Dependencies::rebuild.
  Member(MemberEnvironment environment, const ServerConfig& config, DataDirectory& data,
         Identity identity, MemberParts parts, std::function<void(const Error&)> ended);
  // Discards unwritten state, like a crash. For a clean shutdown, call finish() first.
  ~Member();
  Member(const Member&) = delete;
  Member& operator=(const Member&) = delete;

  // Must be called at the end of every loop turn.
  void end_turn();

  // As in Server.
  kj::Promise<void> drain();
  void shut_down();
  // Disconnects from the peers and waits until the applied state is on disk. Afterwards only the
  // destructor may be called, not even end_turn().
  void finish(kj::WaitScope& scope);

  // For tests and simulations.
  const raft::Node& node() const { return *node_; }
  const State& state() const { return *state_; }
  const WatchHub& watches() const { return api_->watches; }
  ClusterId cluster() const { return membership_.cluster(); }

 private:
  class PortEndpoint;

  // The steps of construction.
  void build_consensus(MemberParts& parts);
  void build_service();
  void connect_peers(kj::Own<kj::ConnectionReceiver> receiver);
  void build_front_ends();
  void listen(MemberParts& parts);

  Clock clock() const;
  raft::CoreOptions core_options(std::size_t cached_log_bytes) const;
  raft::TransportOptions transport_options() const;
  raft::Transport::Handlers transport_handlers();
  ApiOptions api_options() const;
  etcd::Options etcd_options() const;
  http::Dependencies http_dependencies();
  LocalMembership::Handlers membership_handlers(std::function<void(const Error&)> ended);
  raft::Identification identify() const;

  void disconnect();
  // Makes the components follow the cluster's settings, if those have changed.
  void follow_settings();
  void dial(const Roster::Addresses& configured);
  void receive(raft::Message message);
  rpc::Task<void> run_periodic_tasks();

  // The service's host. A call may outlive its connection, and run after disconnect().
  kj::Maybe<capnp::Capability::Client> service_of(MemberId peer) override {
    if (transport_ == nullptr) return nullptr;
    return transport_->service_of(peer);
  }
  kj::Maybe<capnp::Capability::Client> bulk_service_of(MemberId peer) override {
    if (transport_ == nullptr) return nullptr;
    return transport_->service_of(peer, raft::Channel::kBulk);
  }
  kj::Promise<Result<raft::Identification>> probe(std::string address, Duration timeout) override {
    return raft::identify(tls_->peer_network(), environment_.timer, std::move(address), timeout);
  }
  std::optional<std::string> why_not_serving() override { return membership_.why_not_serving(); }
  std::string why_no_leader() override;
  std::string describe(MemberId peer) override { return peers_.describe(peer); }
  std::optional<Outage> outage_of(MemberId peer) override { return recorder_->outage_of(peer); }
  void count_as_down(MemberId peer, const std::string& why) override {
    peers_.failed(environment_.now(), peer, why);
    recorder_->failed_to_reach(peer, why);
  }
  std::optional<MemberList> listed_members() override {
    if (config_.cluster_file.empty()) return std::nullopt;
    return roster_ != nullptr ? roster_->governing_list() : MemberList();
  }
  bool lists_learner(const std::string& name) override {
    return roster_ != nullptr && roster_->file().learners.contains(name);
  }
  std::optional<Error> write_refusal() override { return disk_policy_->refuse_writes(); }
  bool store_has_room() override { return store_->has_room(); }
  bool store_is_nearly_full() override { return store_->is_nearly_full(); }
  const SpaceStatus& space() override { return space_.space_status(); }
  kj::Promise<OpenSnapshot> take_snapshot(SnapshotFormat format) override {
    return checkpoints_->take_snapshot(*snapshots_, format, environment_.timer);
  }
  kj::Promise<Result<raft::Log::Slice>> read_log(Index from, Index through,
                                                 std::size_t bytes_max) override;
  std::string why_no_snapshot() override { return snapshots_->why_no_room(); }
  bool access_control_is_durable() override { return checkpoints_->access_control_is_durable(); }
  void inform(const std::string& line) override;
  void warn(const std::string& line) override;
  Result<std::string> log_level(std::string_view level) override { return change_log_level(level); }
  void report(schema::MemberStatus::Builder out) override {
    if (monitoring_ != nullptr) monitoring_->report(out);
  }
  void report(schema::MemberCondition::Builder out) override {
    out.setWallMs(environment_.wall_ms());
    if (monitoring_ != nullptr) monitoring_->report(out);
  }
  std::vector<std::string> warnings() override;
  void list_settings(schema::Maintenance::SettingsResults::Builder out) override {
    encode_settings(config_, cluster_settings_, issuer_summaries_, out);
  }
  Result<SettingChange> check_setting(const SettingChange& change) override {
    return service::check_setting(config_, state_->settings(), change);
  }
  bool send_connections_away(Instant since) override { return clients_->send_away(since); }

  // The applier's host.
  bool busy() const override { return !store_->has_reserve() || membership_.is_marking_raise(); }
  bool throttled() const override { return !store_->has_room(); }
  std::size_t prepare(std::span<const raft::Entry> entries) override {
    return api_->prepare(membership_.until_unmarked_raise(entries));
  }
  bool fetch(const Bytes& command) override { return api_->fetch(command); }
  void on_proposal(const Bytes& command) override { api_->on_proposal(command); }
  void after_apply() override;

  MemberEnvironment environment_;
  PeerClocks peer_clocks_;
  ServerConfig config_;
  std::map<std::string, std::string> cluster_settings_;  // in force, over those of `config_`
  std::optional<Index> settings_version_;                // of those
  StoredSettings issuer_summaries_;                      // likewise
  StoredSettings quota_lists_;                           // see follow_quota_lists()
  std::vector<std::string> setting_warnings_;
  const ConnectionLimits connection_limits_;
  const std::shared_ptr<MemberTls> tls_;
  const DiskBudget budget_;
  DiskSpace space_;
  Ballast ballast_;

  // In construction order: later components refer to earlier ones.
  std::unique_ptr<LogFiles> files_;
  std::unique_ptr<raft::FileSystem> state_files_;
  std::unique_ptr<Store> store_;
  std::unique_ptr<Observers> observers_;
  std::unique_ptr<State> state_;
  Worker disk_;  // for disk writes that must not block the loop
  PeerHealth peers_;
  LocalMembership membership_;
  std::unique_ptr<Applier> applier_;
  TransportLinks links_;
  std::unique_ptr<StateSnapshots> snapshots_;
  std::unique_ptr<raft::WriterLog> log_;
  std::unique_ptr<raft::Node> node_;
  std::unique_ptr<CheckpointScheduler> checkpoints_;
  std::unique_ptr<KeyCounter> keys_;
  frontend::MemoryBudget client_memory_{environment_.timer, config_.client_memory};
  std::unique_ptr<Context> api_;
  std::unique_ptr<DiskPolicy> disk_policy_;
  std::unique_ptr<FullFollower> full_follower_;
  std::unique_ptr<Scrubber> scrubber_;
  std::unique_ptr<EventRecorder> recorder_;
  std::unique_ptr<raft::Transport> transport_;
  std::unique_ptr<Roster> roster_;  // null without a cluster file
  std::unique_ptr<PeerContact> contact_;
  std::unique_ptr<DigestChecker> digests_;
  std::unique_ptr<etcd::Server> etcd_;
  std::unique_ptr<http::Server> http_;
  std::unique_ptr<zookeeper::Server> zookeeper_;
  std::unique_ptr<MemberWords> words_;
  std::unique_ptr<DirectEndpoint> port_endpoint_;
  std::unique_ptr<ClientPort> clients_;
  std::unique_ptr<Monitoring> monitoring_;
  WakeupTimer wakeup_;
  std::vector<kj::Promise<void>> client_listeners_;  // until shut_down()
  std::vector<kj::Promise<void>> tasks_;             // until disconnect()
};

}  // namespace coord::service
