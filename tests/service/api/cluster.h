// A cluster in one thread and in virtual time. Nodes, states and services are real; the log and the
// network are in-memory fakes.
#pragma once

#include <capnp/membrane.h>
#include <kj/async.h>
#include <kj/timer.h>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "schema/rpc/sync.h"
#include "service/api/observer.h"
#include "service/replica/applier.h"
#include "tests/raft/node/fake_snapshots.h"
#include "tests/service/state/commands.h"
#include "tests/service/state/map_tables.h"

namespace coord::service {

class TestCluster;

// A log whose writes become durable one step later, unless it is held.
class TestLog final : public raft::DurableLog {
 public:
  void submit(raft::Durable batch) override { submitted_.push_back(batch.ticket); }
  void load(raft::Load) override {}
  void cut(Index) override {}
  // Returns the writes that have become durable since the last call.
  std::vector<raft::Ticket> take() {
    return held ? std::vector<raft::Ticket>{} : std::exchange(submitted_, {});
  }
  bool has_durable() const { return !held && !submitted_.empty(); }
  bool held = false;

 private:
  std::vector<raft::Ticket> submitted_;
};

class TestMember final : public raft::PeerLinks, HostPeers, HostDisk, HostProcess, ApplierHost {
 public:
  TestMember(TestCluster& cluster, MemberId self, const raft::Configuration& configuration,
             RequestLimits limits);
  ~TestMember() noexcept override;

  raft::Node& node() { return *node_; }
  State& state() { return *state_; }
  Applier& applier() { return *applier_; }
  Context& api() { return *api_; }
  Compactor& compactor() { return api_->compactor; }
  MapTables& tables() { return tables_; }
  TestLog& log() { return log_; }
  MemberId id() const { return self_; }

  // The capabilities that a client gets.
  schema::Kv::Client kv() { return services_->getServices().getKv(); }
  schema::Lease::Client lease() { return services_->getServices().getLease(); }
  schema::Lock::Client lock() { return services_->getServices().getLock(); }
  schema::Cluster::Client cluster() { return services_->getServices().getCluster(); }
  schema::Watch::Client watch() { return services_->getServices().getWatch(); }
  schema::Maintenance::Client maintenance() { return services_->getServices().getMaintenance(); }
  schema::Membership::Client membership() { return services_->getServices().getMembership(); }
  // The capability that a peer gets.
  schema::Forward::Client forward() { return api_->peer_capability(); }

  // Installs the other member's state as a snapshot. The node is bypassed, so isolate this member.
  void install_snapshot_of(TestMember& other);
  void turn(Instant now);
  void receive(raft::Message message);
  // If set, the member replicates but applies nothing.
  bool lags = false;
  // If set, gets the commands that the member proposes.
  std::function<void(const Bytes&)> observes_proposals;
  // Why peers count as down.
  std::map<MemberId, std::string> down;
  // If set, the member rejects writes with this error.
  std::optional<Error> refuse_writes;
  // If set, its store is nearly full, and has access control off on the disk.
  bool checkpoint_lags = false;
  // What it reports as the start of its process.
  Instant started;
  // The room on its disk.
  SpaceStatus space_status;
  // The contents of the member's snapshot, and the time that writing it takes.
  std::string snapshot;
  milliseconds snapshot_takes{0};

 private:
  kj::Maybe<capnp::Capability::Client> service_of(MemberId peer) override;
  kj::Promise<Result<raft::Identification>> probe(std::string address, Duration) override;
  std::optional<std::string> why_not_serving() override { return {}; }
  std::string why_no_leader() override {
    return "no leader is known: a majority of the members is unreachable";
  }
  std::string describe(MemberId peer) override { return fmt::format("member {}", peer); }
  std::optional<Outage> outage_of(MemberId) override { return {}; }
  void count_as_down(MemberId peer, const std::string& why) override { down[peer] = why; }
  std::optional<std::map<std::string, std::string>> listed_members() override { return {}; }
  bool lists_learner(const std::string&) override { return false; }
  std::optional<Error> write_refusal() override { return refuse_writes; }
  bool store_has_room() override { return true; }
  bool store_is_nearly_full() override { return checkpoint_lags; }
  const SpaceStatus& space() override { return space_status; }
  kj::Promise<OpenSnapshot> take_snapshot(SnapshotFormat) override;
  kj::Promise<Result<raft::Log::Slice>> read_log(Index, Index, std::size_t) override {
    return Result<raft::Log::Slice>(make_error(ErrorCode::kCompacted, "there is no disk"));
  }
  std::string why_no_snapshot() override { return {}; }
  bool access_control_is_durable() override { return !checkpoint_lags || !api().gate.enabled(); }
  void inform(const std::string&) override {}
  void warn(const std::string&) override {}
  Result<std::string> log_level(std::string_view) override {
    return make_error(ErrorCode::kUnsupported, "there is no log");
  }
  void report(schema::MemberStatus::Builder out) override { out.setUptimeMs(uptime_ms()); }
  void report(schema::MemberCondition::Builder out) override;
  std::vector<std::string> warnings() override { return {}; }
  void list_settings(schema::Maintenance::SettingsResults::Builder) override {}
  Result<SettingChange> check_setting(const SettingChange& change) override { return change; }
  bool send_connections_away(Instant) override { return false; }
  bool busy() const override { return lags; }
  std::size_t prepare(std::span<const raft::Entry> entries) override {
    return api_->prepare(entries);
  }
  bool fetch(const Bytes& command) override { return api_->fetch(command); }
  void on_proposal(const Bytes& command) override;
  void after_apply() override { api_->after_apply(); }
  void send(std::vector<raft::Message> messages) override;
  std::uint64_t uptime_ms() const;

  TestCluster& cluster_;
  MemberId self_;
  TestLog log_;
  raft::testing::NoSnapshots snapshots_;
  MapTables tables_;
  ServiceObserver observer_;
  std::unique_ptr<State> state_;
  std::unique_ptr<Applier> applier_;
  std::unique_ptr<raft::Node> node_;
  std::unique_ptr<Context> api_;
  kj::Maybe<capnp::Response<schema::Coord::LoginResults>> login_;
  capnp::Response<schema::Coord::LoginResults>* services_ = nullptr;
};

class TestCluster {
 public:
  // A loop that the cluster shares with others. The timer must outlive the loop's detached tasks.
  struct Host {
    kj::TimerImpl& timer;
    kj::WaitScope& scope;
  };
  explicit TestCluster(std::size_t members, RequestLimits limits = {},
                       CompactorOptions history = {},
                       std::function<void(ApiOptions&)> configure = {},
                       std::optional<Host> host = {});
  ~TestCluster() noexcept;

  TestMember& member(std::size_t number) { return *members_.at(number - 1); }
  // Waits for a confirmed leader that serves. The first write then gets revision 2.
  TestMember& leader();
  TestMember& follower();
  // Waits for a member to campaign.
  TestMember& candidate();

  // Advances time by one millisecond.
  void step();
  // Delivers the messages and completes the disk writes in flight, without advancing time.
  void exchange();
  // The time until exchange() has something to do.
  Duration idle_for();
  void run(milliseconds time);
  // Runs until the promise resolves, for at most a minute.
  template <class T>
  auto wait(T promise) {
    for (int i = 0; i < 60'000 && !promise.poll(scope_); ++i) step();
    return promise.wait(scope_);
  }

  // While they are stalled, no member's log completes a write.
  void stall_disks(bool stalled = true) {
    for (const auto& each : members_) each->log().held = stalled;
  }

  // Starts a server that waits to be added. Its peer address is address_of() its id.
  TestMember& add_waiting();
  static std::string address_of(MemberId member);
  // Overrides the name that the member reports, which is "n" and its id by default.
  void rename(MemberId member, const std::string& name) { names_[member] = name; }

  // Makes the member report that it supports only that level, and ignore its peers' levels.
  void report_level(MemberId member, std::uint16_t level) { levels_[member] = level; }
  // Elects a leader that leaves the level at 1, as one of 0.8 may. Call it first. The next leader
  // raises the level.
  TestMember& leader_without_gate();

  // The requests with clients' writes or renewals that members have forwarded.
  std::size_t forwarded_requests = 0;

  // If set, drops the messages for which it returns true.
  std::function<bool(const raft::Message&)> drops;

  // If set, members exchange only the messages of Raft.
  bool calls_fail = false;
  // If set, identity probes never complete.
  bool probes_hang = false;
  Incarnation incarnation;  // that probes find
  // Time that the machines spent suspended. Only their boot clocks count it.
  Duration suspended{0};

  // Drops all messages and calls from and to the member. Calls in flight fail.
  void isolate(MemberId member);
  // Drops all messages from the member. It still receives.
  void mute(MemberId member) { muted_.insert(member); }
  void heal() {
    isolated_.clear();
    muted_.clear();
  }

  Instant now() const { return from_kj(timer_.now()); }
  const CompactorOptions& history() const { return history_; }
  kj::WaitScope& scope() { return scope_; }
  kj::Timer& timer() { return timer_; }
  Clock clock();

 private:
  friend class TestMember;
  struct Cut;
  struct OwnLoop {
    kj::TimerImpl timer{kj::origin<kj::TimePoint>()};
    kj::EventLoop loop;
    kj::WaitScope scope{loop};
  };

  bool linked(MemberId a, MemberId b) const {
    return !isolated_.contains(a) && !isolated_.contains(b) && b.value() <= members_.size();
  }
  std::uint16_t level_of(MemberId member) const {
    return levels_.contains(member) ? levels_.at(member) : kFeatureLevel;
  }
  kj::Maybe<capnp::Capability::Client> peer_service(MemberId from, MemberId to);
  Result<raft::Identification> identify(const std::string& address);

  const CompactorOptions history_;
  const std::function<void(ApiOptions&)> configure_;
  const std::unique_ptr<OwnLoop> own_loop_;  // null with a Host
  kj::TimerImpl& timer_;
  kj::WaitScope& scope_;
  RequestLimits limits_;
  std::set<MemberId> isolated_;
  std::set<MemberId> muted_;
  std::map<MemberId, std::uint16_t> levels_;
  std::map<MemberId, std::string> names_;
  std::deque<raft::Message> messages_;
  // Breaks the calls to a member when it is isolated.
  std::map<MemberId, kj::Own<Cut>> cuts_;
  std::vector<std::unique_ptr<TestMember>> members_;
};

capnp::RemotePromise<schema::Kv::WriteResults> send_writes(
    schema::Kv::Client kv, const std::vector<commands::WriteFill>& writes,
    std::uint32_t deadline_ms = 0);

// Helpers for building requests.
capnp::Data::Reader bytes(std::string_view text);
void fill_put(schema::Write::Builder write, std::string_view key, std::string_view value);
void fill_acquire(schema::Write::Builder write, std::string_view lock, std::uint64_t lease,
                  bool wait);
void fill_grant(schema::Write::Builder write, std::uint64_t id, std::uint64_t ttl_ms);

}  // namespace coord::service
