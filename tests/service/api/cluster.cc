#include "tests/service/api/cluster.h"

#include <gtest/gtest.h>
#include <kj/debug.h>
#include <spdlog/logger.h>

#include <utility>

namespace coord::service {

namespace {

constexpr ClusterId kCluster{0xc0};

spdlog::logger& silent() {
  static spdlog::logger logger("silent");  // without sinks
  return logger;
}

std::uint64_t wall_ms_of(Instant now) {
  return 1'700'000'000'000 +
         static_cast<std::uint64_t>(
             std::chrono::duration_cast<milliseconds>(now.time_since_epoch()).count());
}

}  // namespace

// --- The cluster -------------------------------------------------------------------------------

// Simulates a peer connection that can break.
struct TestCluster::Cut final : public capnp::MembranePolicy, public kj::Refcounted {
  explicit Cut(std::size_t& count) : Cut(kj::newPromiseAndFulfiller<void>()) { forwarded = &count; }
  explicit Cut(kj::PromiseFulfillerPair<void> pair)
      : breaking(pair.promise.fork()), breaker(kj::mv(pair.fulfiller)) {}

  kj::Maybe<capnp::Capability::Client> inboundCall(std::uint64_t interface, std::uint16_t method,
                                                   capnp::Capability::Client) override {
    constexpr std::uint16_t kWriteEach = 9;
    const bool is_forward = interface == capnp::typeId<schema::Forward>();
    if (interface == capnp::typeId<schema::Kv>() || interface == capnp::typeId<schema::Lease>() ||
        (is_forward && method >= kWriteEach)) {
      ++*forwarded;
    }
    return nullptr;
  }
  kj::Maybe<capnp::Capability::Client> outboundCall(std::uint64_t, std::uint16_t,
                                                    capnp::Capability::Client) override {
    return nullptr;
  }
  kj::Own<capnp::MembranePolicy> addRef() override { return kj::addRef(*this); }
  kj::Maybe<kj::Promise<void>> onRevoked() override { return breaking.addBranch(); }

  std::size_t* forwarded = nullptr;
  kj::ForkedPromise<void> breaking;
  kj::Own<kj::PromiseFulfiller<void>> breaker;
};

TestCluster::TestCluster(std::size_t members, RequestLimits limits, CompactorOptions history,
                         std::function<void(ApiOptions&)> configure, std::optional<Host> host)
    : history_(history),
      configure_(std::move(configure)),
      own_loop_(host ? nullptr : std::make_unique<OwnLoop>()),
      timer_(host ? host->timer : own_loop_->timer),
      scope_(host ? host->scope : own_loop_->scope),
      limits_(limits) {
  raft::Configuration configuration;
  for (std::size_t i = 1; i <= members; ++i) {
    configuration.voters.push_back(MemberId(i));
    configuration.addresses.emplace(MemberId(i), address_of(MemberId(i)));
  }
  for (const MemberId id : configuration.voters) {
    members_.push_back(std::make_unique<TestMember>(*this, id, configuration, limits));
  }
}

TestCluster::~TestCluster() noexcept = default;

Clock TestCluster::clock() {
  return {timer_, [this] { return now(); }, [this] { return wall_ms_of(now()); },
          [this] { return now() + suspended; }};
}

TestMember& TestCluster::add_waiting() {
  const MemberId id(members_.size() + 1);
  members_.push_back(std::make_unique<TestMember>(*this, id, raft::Configuration(), limits_));
  return *members_.back();
}

std::string TestCluster::address_of(MemberId member) {
  return fmt::format("127.0.0.1:{}", member.value());
}

Result<raft::Identification> TestCluster::identify(const std::string& address) {
  for (const auto& member : members_) {
    if (address_of(member->id()) != address) continue;
    const auto name = names_.find(member->id());
    return raft::Identification{
        .cluster = kCluster,
        .member = member->id(),
        .name = name != names_.end() ? name->second : fmt::format("n{}", member->id()),
        .incarnation = incarnation,
        .empty = member->node().status().configuration.members().empty(),
        .version = "test",
        .client_address = fmt::format("127.0.1.{}:1", member->id()),
        .feature_level = level_of(member->id())};
  }
  return make_error(ErrorCode::kUnreachable, "{} cannot be reached: nobody there", address);
}

void TestCluster::step() {
  timer_.advanceTo(timer_.now() + 1 * kj::MILLISECONDS);
  exchange();
}

void TestCluster::exchange() {
  const auto run_events = [this] {
    scope_.poll();
    for (const auto& member : members_) {
      if (!member->api().relays_need_flush()) continue;
      member->api().flush_relays();
      scope_.poll();
    }
  };
  timer_.advanceTo(timer_.now());  // for delays of zero
  run_events();
  for (raft::Message& message : std::exchange(messages_, {})) {
    if (!linked(message.from, message.to) || muted_.contains(message.from)) continue;
    if (drops && drops(message)) continue;
    TestMember& to = member(message.to.value());
    to.receive(std::move(message));
  }
  for (const auto& member : members_) member->turn(now());
  run_events();
  // Callbacks that ran in this turn may have given the nodes more work.
  for (const auto& member : members_) member->node().pump(now());
  run_events();
}

Duration TestCluster::idle_for() {
  Instant next = messages_.empty() ? Instant::max() : now();
  for (const auto& member : members_) {
    const bool is_due = member->log().has_durable() || member->api().relays_need_flush();
    next = std::min(next, is_due ? now() : member->node().deadline());
  }
  next = std::min(next, from_kj(timer_.nextEvent().orDefault(to_kj(next))));
  return std::max(next, now()) - now();
}

void TestCluster::run(milliseconds time) {
  for (std::int64_t i = 0; i < time.count(); ++i) step();
}

TestMember& TestCluster::leader() {
  for (int i = 0; i < 60'000; ++i) {
    for (const auto& member : members_) {
      if (!member->node().confirmed_leader() || isolated_.contains(member->id())) continue;
      if (member->api().leader.serves()) return *member;
    }
    step();
  }
  throw std::runtime_error("nobody leads");
}

TestMember& TestCluster::candidate() {
  for (;; step()) {
    for (const auto& member : members_) {
      if (member->node().role() == raft::RoleName::kCandidate) return *member;
    }
  }
}

TestMember& TestCluster::leader_without_gate() {
  candidate().api().leader.open();
  return leader();
}

TestMember& TestCluster::follower() {
  const TestMember& leads = leader();
  for (const auto& member : members_) {
    while (!isolated_.contains(member->id()) && member.get() != &leads) {
      if (member->node().leader() == leads.id()) return *member;
      step();
    }
  }
  throw std::runtime_error("nobody follows");
}

void TestCluster::isolate(MemberId member) {
  isolated_.insert(member);
  if (const auto it = cuts_.find(member); it != cuts_.end()) {
    it->second->breaker->reject(KJ_EXCEPTION(DISCONNECTED, "isolated"));
    cuts_.erase(it);
  }
}

kj::Maybe<capnp::Capability::Client> TestCluster::peer_service(MemberId from, MemberId to) {
  if (calls_fail || !linked(from, to)) return nullptr;
  auto& cut = cuts_[to];
  if (cut.get() == nullptr) cut = kj::refcounted<Cut>(forwarded_requests);
  capnp::Capability::Client service = member(to.value()).forward();
  return capnp::membrane(kj::mv(service), cut->addRef());
}

// --- A member ----------------------------------------------------------------------------------

namespace {
class TextSnapshot final : public raft::Snapshot {
 public:
  explicit TextSnapshot(std::string text) : text_(std::move(text)) {}
  raft::LogId last() const override { return {}; }
  std::uint64_t size() const override { return text_.size(); }
  std::uint64_t id() const override { return 1; }
  void read(std::uint64_t offset, std::size_t bytes_max,
            std::function<void(Result<Bytes>)> done) override {
    done(Bytes::copy_of(
        std::string_view(text_).substr(offset, std::min<std::size_t>(bytes_max, 4))));
  }

 private:
  const std::string text_;
};
}  // namespace

TestMember::TestMember(TestCluster& cluster, MemberId self,
                       const raft::Configuration& configuration, RequestLimits limits)
    : cluster_(cluster), self_(self), state_(std::make_unique<State>(tables_, observer_)) {
  const Clock clock = cluster.clock();
  applier_ = std::make_unique<Applier>(*state_, clock, static_cast<ApplierHost&>(*this));
  raft::CoreOptions core;
  core.cluster = kCluster;
  core.self = self;
  core.seed = self.value();
  raft::Restored restored;
  restored.configuration = configuration;
  restored.first_index = Index(1);
  node_ = std::make_unique<raft::Node>(raft::NodeOptions{.core = core}, std::move(restored),
                                       raft::Node::Dependencies{.log = log_,
                                                                .peers = *this,
                                                                .state_machine = *applier_,
                                                                .observer = observer_,
                                                                .snapshots = snapshots_,
                                                                .clock = clock.now,
                                                                .logger = &silent()},
                                       cluster.now());
  applier_->attach(*node_);
  ApiOptions options;
  options.cluster = kCluster;
  options.self = self;
  options.limits = limits;
  options.history = cluster.history();
  options.version = "this-one";
  options.password_cost = kCheapPasswordCost;
  if (cluster.configure_) cluster.configure_(options);
  for (const MemberId id : configuration.voters) {
    options.names.emplace(id, fmt::format("n{}", id));
  }
  api_ = std::make_unique<Context>(
      std::move(options),
      ApiDependencies{
          .node = *node_,
          .state = *state_,
          .applier = *applier_,
          .peers = *this,
          .disk = *this,
          .process = *this,
          .clock = clock,
          .post = nullptr,
          .run = nullptr,
          .random = [random = std::make_shared<Prng>(self.value())] { return random->next(); }});
  observer_.attach(*api_);
  login_ =
      api_->client_capability({.address = "client:1"}).loginRequest().send().wait(cluster.scope());
  KJ_IF_MAYBE (login, login_) services_ = login;
}

TestMember::~TestMember() noexcept = default;

void TestMember::install_snapshot_of(TestMember& other) {
  other.state_->save();
  tables_.replace(other.tables_.contents());
  state_->reload();
}

void TestMember::turn(Instant now) {
  for (const raft::Ticket ticket : log_.take()) node_->persisted(ticket);
  node_->pump(now);
}

void TestMember::receive(raft::Message message) {
  if (cluster_.level_of(self_) == kFeatureLevel && !api_->levels.may_receive(message)) return;
  node_->receive(std::move(message));
}

void TestMember::on_proposal(const Bytes& command) {
  api_->on_proposal(command);
  if (observes_proposals) observes_proposals(command);
}

void TestMember::send(std::vector<raft::Message> messages) {
  api_->drain.withhold_campaign(messages);
  if (cluster_.level_of(self_) == kFeatureLevel) api_->levels.filter_outgoing(messages);
  for (raft::Message& message : messages) cluster_.messages_.push_back(std::move(message));
}

kj::Maybe<capnp::Capability::Client> TestMember::service_of(MemberId peer) {
  return cluster_.peer_service(self_, peer);
}

kj::Promise<Result<raft::Identification>> TestMember::probe(std::string address, Duration) {
  if (cluster_.probes_hang) return kj::NEVER_DONE;
  return cluster_.identify(address);
}

kj::Promise<HostDisk::OpenSnapshot> TestMember::take_snapshot(SnapshotFormat) {
  return cluster_.timer().afterDelay(snapshot_takes.count() * kj::MILLISECONDS).then([this] {
    return OpenSnapshot(std::shared_ptr<raft::Snapshot>(std::make_shared<TextSnapshot>(snapshot)));
  });
}

void TestMember::report(schema::MemberCondition::Builder out) {
  out.setUptimeMs(uptime_ms());
  out.setLevel(cluster_.level_of(self_));
  out.setWallMs(cluster_.clock().wall_ms());
}

std::uint64_t TestMember::uptime_ms() const {
  return static_cast<std::uint64_t>((cluster_.now() - started) / milliseconds(1));
}

// --- Requests ----------------------------------------------------------------------------------

capnp::RemotePromise<schema::Kv::WriteResults> send_writes(
    schema::Kv::Client kv, const std::vector<commands::WriteFill>& writes,
    std::uint32_t deadline_ms) {
  auto request = kv.writeRequest();
  request.setDeadlineMs(deadline_ms);
  auto list = request.initWrites(list_size(writes.size()));
  for (unsigned i = 0; i < list.size(); ++i) writes[i](list[i]);
  return request.send();
}

capnp::Data::Reader bytes(std::string_view text) {
  return {reinterpret_cast<const kj::byte*>(text.data()), text.size()};
}

void fill_put(schema::Write::Builder write, std::string_view key, std::string_view value) {
  write.initPut().setKey(bytes(key));
  write.getPut().setValue(bytes(value));
}

void fill_acquire(schema::Write::Builder write, std::string_view lock, std::uint64_t lease,
                  bool wait) {
  auto acquire = write.initLockAcquire();
  acquire.initLock().setName(bytes(lock));
  acquire.setLease(lease);
  acquire.setWait(wait);
}

void fill_grant(schema::Write::Builder write, std::uint64_t id, std::uint64_t ttl_ms) {
  auto grant = write.initLeaseGrant();
  grant.setId(id);
  grant.setTtlMs(ttl_ms);
}

}  // namespace coord::service
