#include "tests/sim/cluster/run.h"

#include <spdlog/spdlog.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <list>
#include <span>

#include "tests/sim/cluster/client.h"
#include "tests/sim/cluster/deployment.h"
#include "tests/sim/cluster/etcd_client.h"
#include "tests/sim/cluster/groups.h"
#include "tests/sim/cluster/jobs.h"
#include "tests/sim/cluster/leases.h"
#include "tests/sim/cluster/lock_terms.h"
#include "tests/sim/cluster/lost_disks.h"
#include "tests/sim/cluster/majority.h"
#include "tests/sim/cluster/nemesis.h"
#include "tests/sim/cluster/renewal_trials.h"
#include "tests/sim/cluster/rise.h"
#include "tests/sim/cluster/zookeeper_client.h"

namespace coord::sim::cluster {

namespace {

// A temporary directory for one run, in memory if possible.
class Directory {
 public:
  Directory() {
    std::error_code error;
    const std::filesystem::path memory = "/dev/shm";
    path_ =
        (std::filesystem::is_directory(memory, error) ? memory
                                                      : std::filesystem::temp_directory_path()) /
        fmt::format("coord-sim-{}", ::getpid());
    std::filesystem::remove_all(path_);
    std::filesystem::create_directories(path_);
  }
  ~Directory() {
    std::error_code error;
    std::filesystem::remove_all(path_, error);
  }
  Directory(const Directory&) = delete;

  const std::filesystem::path& path() const { return path_; }

 private:
  std::filesystem::path path_;
};

constexpr std::size_t kMembersMax = 7;
constexpr std::uint64_t kRevisionsKept = 20;
// While the cluster has a leader, a watch must deliver a change within this time. Its member may
// need a few seconds to detect that it is cut off, and the client a few more to fail over.
constexpr Duration kDeliveryTimeout = seconds(8);

class World {
 public:
  World(const Plan& plan, std::size_t trace_lines)
      : simulation_(plan, trace_lines), swarm_(draw_cluster_swarm(plan)) {
    network_.delay_mean = swarm_.delay_mean;
    for (Host host = 1; host <= swarm_.members; ++host) add_member(host);
  }

  Simulation& simulation() { return simulation_; }

  void run() {
    simulation_.log_event("{}", describe(swarm_));
    if (swarm_.old_level > 0) rise_.leave_old_logs(swarm_.old_level, members_);
    for (const auto& member : members_) {
      simulation_.after(up_to(simulation_.nemesis_rng, seconds(1)),
                        [&starting = *member] { starting.start(); });
    }
    for (Host i = 0; i < swarm_.clients; ++i) add_client(next_client_++);
    if (swarm_.change_every + swarm_.transfer_every > Duration(0)) add_operator();
    if (swarm_.old_level > 0) {
      ClientHost& client = make_client(next_client_++, /*mostly_idle=*/true);
      client.begin(finish_upgrade(client, simulation_.plan.with_faults, nemesis_));
    }
    if (swarm_.large) {
      ClientHost& client = make_client(next_client_++);
      client.begin(use_large_requests(client));
    }
    // Other calls would make a client leave an isolated member, and take its watches along.
    if (swarm_.long_isolation) {
      ClientHost& client = make_client(next_client_++, /*mostly_idle=*/true);
      client.begin(use_watches(client, "register/"));
    }
    if (swarm_.access) {
      ClientHost& client = make_client(next_client_++);
      client.begin(
          administer_access(client, [this] { return static_cast<Host>(members_.size()); }));
    }
    if (swarm_.lock_terms) {
      begin_lock_terms(make_client(next_client_++, /*mostly_idle=*/true),
                       [this] { return static_cast<Host>(members_.size()); });
    }
    add_lease_holder();
    crash_clients();
    check_watches();
    if (swarm_.renewals) {
      // Its own connections, which no write that times out closes: a new login needs a commit.
      Renewer& renewer = renewers_.emplace_back(*clients_.back(), renewal_checker_);
      run_renewal_trial({simulation_, network_, nemesis_, swarm_, members_, renewer});
    } else {
      run_with_faults();
    }
    simulation_.log_event("everything is healed");
    nemesis_.heal();
    const Revision when_healed = truth_.newest();
    expect_progress();
    expect_upgrade_to_finish();
    if (std::ranges::none_of(members_, &Member::damage_found)) group_.expect_loans();
    group_.recover();
    if (swarm_.shards > 0) group_.expect_balance();
    if (swarm_.jobs) jobs_.finish();
    expect_agreement();
    checker_.finish();
    check_counter();
    check_guarded();
    check_compaction(when_healed);
    expect_leases_to_end();
    if (swarm_.old_level > 0) rise_.finish();
    expect_delays_to_end();
    if (swarm_.zookeeper) expect_ephemerals_to_end();
    if (swarm_.shards > 0) group_.finish();
    renewers_.clear();
    clients_.clear();
    crashed_.clear();
    if (swarm_.lost_disks) lost_disks_.run();
  }

 private:
  void run_with_faults() {
    if (swarm_.calm) {
      simulation_.after(milliseconds(10'100),
                        [this] { nemesis_.leader()->set_wall_offset(std::chrono::hours(10)); });
    } else {
      nemesis_.start();
    }
    truth_.changed = [this](const Truth::Change& change) {
      if (swarm_.crash_before_answer && change.value.size() > kLargeValueBytes) {
        nemesis_.crash_leader_now();
      }
    };
    run_for(simulation_.plan.with_faults);
  }

  void add_member(Host host) {
    Member::Options options;
    options.host = host;
    options.initial_members = swarm_.members;
    options.directory = directory_.path();
    options.config.election = swarm_.election;
    if (!swarm_.renewals) options.config.token_ttl = seconds(15);
    if (swarm_.renewals) options.config.limits.tree.session_timeout_max_ms = 120'000;
    options.config.password_cost = service::kCheapPasswordCost;
    options.config.history_keep = swarm_.history_keep;
    options.config.history_revisions = kRevisionsKept;
    if (host % 2 == 0) options.config.limits.value_bytes_max = kLargeValueBytes;
    options.config.log_bytes_kept = swarm_.log_bytes_kept;
    options.shares.checkpoint_bytes = swarm_.checkpoint_bytes;
    options.shares.segment_bytes = (swarm_.large ? 256 : 16) * limits::kKiB;
    options.shares.log_tail_bytes = swarm_.log_bytes_kept / 2;
    options.shares.log_bytes_kept = swarm_.log_bytes_kept;
    options.clock_drift = draw_drift();
    members_.push_back(std::make_unique<Member>(simulation_, network_, truth_, std::move(options)));
    members_.back()->set_disk_mean(swarm_.disk_mean);
    members_.back()->turn_observers.emplace_back([this](auto& member) { rise_.observe(member); });
    lost_disks_.add(*members_.back());
  }

  ClientHost& make_client(Host host, bool mostly_idle = false) {
    ClientOptions options;
    options.name = fmt::format("c{}", host);
    options.endpoints.clear();
    // Few cuts outlast the default TTL, so hardly any holder would lose its lock.
    if (swarm_.jobs || (swarm_.client_cut_every > Duration(0) && swarm_.shards == 0))
      options.session_ttl = seconds(3);
    // As for a lock, a job's call fails if it reaches no leader within the timeout.
    if (swarm_.jobs) options.timeout = std::chrono::minutes(10);
    if (swarm_.access) {
      options.user = kAdministrator;
      options.password = kAdministrator;
    }
    // A client discovers new members from the responses of those that it knows. If it may be cut
    // off or idle until all of those have been removed, it needs the future addresses too.
    const bool may_miss_changes =
        swarm_.change_every > Duration(0) && (mostly_idle || swarm_.client_cut_every > Duration(0));
    for (Host member = 1; member <= (may_miss_changes ? kMembersMax : members_.size()); ++member) {
      options.endpoints.push_back(Member::client_address(member));
    }
    clients_.push_back(std::make_unique<ClientHost>(
        ClientHost::Context{simulation_, network_, truth_, checker_, holder_checker_}, host,
        std::move(options)));
    return *clients_.back();
  }

  void add_client(Host host) {
    ClientHost& client = make_client(host);
    client.begin(read_until_risen(client));
    for (int i = 0; i < 2 && swarm_.shards > 0; ++i) group_.add_worker(client);
    if (swarm_.etcd && host % 2 == 0) return begin_etcd_workloads(client);
    if (swarm_.zookeeper && host % 2 == 0) return begin_zookeeper_workloads(client);
    // Every client reads and writes registers; its other workloads depend on its number.
    client.begin(use_registers(client, register_uses_));
    if (swarm_.renewals) return;
    if (swarm_.jobs) return jobs_.add_host(client);
    const std::uint64_t kind = (host + simulation_.plan.seed) % 4;
    if (kind < 2 && swarm_.suspend_every > Duration(0)) client.begin(use_relaxed_reads(client));
    if (kind == 0) client.begin(use_accounts(client));
    if (kind == 1) client.begin(use_counters(client, counted_));
    if (kind >= 2) client.begin(use_holds(client));
    client.begin(use_watches(client, kind % 2 == 0 ? "register/" : "guarded/"));
  }

  void begin_etcd_workloads(ClientHost& host) {
    const auto client =
        std::make_shared<EtcdClient>(host, [this] { return static_cast<Host>(members_.size()); });
    host.begin(use_etcd_registers(client, register_uses_));
    host.begin(use_etcd_ranges(client));
    host.begin(use_etcd_watches(client));
    // Twice, so that even a single client has to wait for the lock.
    host.begin(use_etcd_lock(client));
    host.begin(use_etcd_lock(client));
  }

  void begin_zookeeper_workloads(ClientHost& host) {
    host.is_served = [this] { return truth_.access_control == swarm_.access; };
    const ZooKeeperCluster cluster{.members = [this] { return static_cast<Host>(members_.size()); },
                                   .register_uses = register_uses_,
                                   .needs_login = swarm_.access};
    // Twice, so that even a single client has conflicts, and events from another session.
    host.begin(use_zookeeper(host, cluster));
    host.begin(use_zookeeper(host, cluster));
  }

  void add_lease_holder() {
    ClientHost& client = make_client(next_client_++, /*mostly_idle=*/true);
    client.begin(use_leases(client, lease_checker_));
    lease_checker_.start();
    Renewer& renewer = renewers_.emplace_back(client, renewal_checker_);
    client.begin(use_renewals(renewer, [this] { return static_cast<Host>(members_.size()); }));
    renewal_checker_.start();
  }

  void check_watches() {
    const Instant now = simulation_.now();
    if (nemesis_.leader() == nullptr) has_leader_since_ = now;
    for (const auto& client : clients_) {
      if (network_.is_cut(client->host(), 1)) client->watching_since = now;
      const auto undelivered = client->undelivered();
      if (!undelivered) continue;
      if (now -
              std::max({truth_.time_of(*undelivered), has_leader_since_, client->watching_since}) <
          kDeliveryTimeout)
        continue;
      simulation_.fail("client {} has not received revision {} after {} s", client->host(),
                       *undelivered, std::chrono::duration<double>(kDeliveryTimeout).count());
    }
    simulation_.after(milliseconds(500), [this] { check_watches(); });
  }

  // Crashes a client and starts a new one. Its locks are released when its sessions expire.
  void crash_clients() {
    if (swarm_.client_crash_every == Duration(0)) return;
    const Duration pause = exponential(simulation_.nemesis_rng, swarm_.client_crash_every);
    simulation_.after(pause, [this] {
      if (simulation_.healed) return;
      const std::uint64_t which = simulation_.nemesis_rng.below(swarm_.clients);
      if (simulation_.plan.troubles.has(++simulation_.troubles)) {
        const Host host = clients_[which]->host();
        simulation_.log_event("trouble {}: client {} crashes", simulation_.troubles, host);
        simulation_.reached(Situation::kClusterClientCrash);
        network_.set_power(host, false);
        clients_[which]->stop();
        crashed_.push_back(std::move(clients_[which]));
        add_client(next_client_++);
        clients_[which] = std::move(clients_.back());
        clients_.pop_back();
      }
      crash_clients();
    });
  }

  void add_operator() {
    ClusterOperator cluster;
    cluster.changes = swarm_.change_every > Duration(0);
    cluster.every = cluster.changes ? swarm_.change_every : swarm_.transfer_every;
    cluster.add = [this]() -> std::optional<ClusterOperator::Added> {
      if (members_.size() == kMembersMax || truth_.cluster.is_zero()) return std::nullopt;
      // A founder that was cut off during the founding stops, by design, if a stranger dials it.
      if (std::ranges::any_of(members_, [](auto& each) { return each->awaits_first_start(); }))
        return std::nullopt;
      const auto host = static_cast<Host>(members_.size() + 1);
      add_member(host);
      members_.back()->start();
      return ClusterOperator::Added{MemberId(host), Member::name(host), Member::peer_address(host)};
    };
    cluster.random_member = [this](Prng& rng) {
      const MemberId drawn = members_[rng.below(members_.size())]->id();
      // A founder needs a quorum of the others for its first start, so none goes before it.
      for (const auto& member : members_) {
        if (member->awaits_first_start()) return member->id();
      }
      return drawn;
    };
    ClientHost& client = make_client(next_client_++);
    client.begin(operate(client, std::move(cluster)));
  }

  std::int64_t draw_drift() {
    return static_cast<std::int64_t>(
               simulation_.clock_rng.below(2 * static_cast<std::uint64_t>(swarm_.drift_max) + 1)) -
           swarm_.drift_max;
  }

  void run_for(Duration time) { simulation_.run_until(simulation_.now() + time); }

  // In the healed cluster, every client must complete writes.
  void expect_progress() {
    const auto writers = std::span(clients_).first(swarm_.clients);
    for (const auto& client : writers) client->acknowledged_puts = 0;
    // The first one may have been committed before.
    const auto all_wrote = [&] {
      return std::ranges::all_of(writers, [&](const auto& client) {
        return client->acknowledged_puts >= 2 || !client->is_served();
      });
    };
    if (!simulation_.run_until(simulation_.now() + 20 * swarm_.election + seconds(3), all_wrote)) {
      for (const auto& member : members_) {
        if (!member->runs()) continue;
        const raft::CoreStatus core = member->server().node().status();
        simulation_.log_event(
            "{}: term {}, leader {}, last index {}, commit {}, applied {}, level {}",
            Member::name(member->host()), core.term, core.leader, core.last.index, core.commit,
            member->server().node().applied(), member->server().state().level());
      }
      violated("a client makes no progress in the healed cluster");
    }
  }

  void expect_upgrade_to_finish() {
    // A member that stays down, after damage or a change of members, rightly prevents it.
    if (!std::ranges::all_of(members_, &Member::runs)) return;
    const Instant latest = simulation_.now() + simulation_.plan.with_faults + seconds(20);
    if (!simulation_.run_until(latest, [&] { return truth_.is_finished; }))
      violated("the upgrade does not finish in the healed cluster");
  }

  void expect_agreement() {
    for (const auto& client : clients_) client->stop();
    const auto agree = [&] {
      const Member* const leader = nemesis_.leader();
      if (leader == nullptr) return false;
      const auto position = leader->server().state().position();
      const raft::Configuration members = leader->server().node().status().configuration;
      for (const auto& member : members_) {
        if (!members.contains(member->id()) || member->damage_found()) continue;
        const auto other = member->server().state().position();
        if (position.applied != other.applied) return false;
        if (position.digest != other.digest) {
          simulation_.fail("the state of {} differs from the leader's after entry {}",
                           Member::name(member->host()), position.applied);
        }
      }
      return true;
    };
    run_for(seconds(6));
    if (!simulation_.run_until(simulation_.now() + seconds(10), agree)) {
      std::string states;
      for (const auto& member : members_) {
        if (!member->runs()) continue;
        const raft::CoreStatus core = member->server().node().status();
        states += fmt::format("; {} follows {}, last {}, commit {}, applied {}",
                              Member::name(member->host()), core.leader, core.last, core.commit,
                              core.applied);
      }
      violated("the members do not converge on one applied index{}", states);
    }
    const auto all_delivered = [&] {
      return std::none_of(clients_.begin(), clients_.end(),
                          [](const auto& client) { return client->undelivered().has_value(); });
    };
    if (!simulation_.run_until(simulation_.now() + seconds(10), all_delivered)) {
      violated("a watch has not delivered all events");
    }
  }

  // Each increment was applied exactly once if acknowledged, at most once if its outcome is
  // unknown.
  void check_counter() const {
    const auto counter = truth_.at("counter", truth_.newest());
    const std::uint64_t count = counter ? std::stoull(counter->value) : 0;
    if (count < counted_->acknowledged || count > counted_->acknowledged + counted_->unknown) {
      violated("the counter is {} after {} acknowledged increments and {} with unknown outcome",
               count, counted_->acknowledged, counted_->unknown);
    }
  }

  // Old history must be compacted, however often members were restarted.
  void check_compaction(Revision when_healed) {
    if (when_healed.value() <= kRevisionsKept) return;
    const Revision old(when_healed.value() - kRevisionsKept);
    const auto compacted = [&] {
      const Member* const leader = nemesis_.leader();
      return leader != nullptr && leader->server().state().compacted() >= old;
    };
    if (!simulation_.run_until(simulation_.now() + swarm_.history_keep + seconds(5), compacted)) {
      violated("the history before revision {} has expired but is not compacted", old);
    }
  }

  void expect_leases_to_end() {
    if (!simulation_.run_until(simulation_.now() + seconds(5),
                               [&] { return lease_checker_.all_ended(); })) {
      violated("an abandoned lease does not end in the healed cluster");
    }
    if (!simulation_.run_until(simulation_.now() + 2 * RenewalChecker::kAwaitedTtlMax,
                               [&] { return renewal_checker_.all_ended(); })) {
      violated("a lease that holds a lock does not end in the healed cluster");
    }
  }

  void expect_delays_to_end() {
    const auto all_free = [&] {
      const Member* const leader = nemesis_.leader();
      return leader != nullptr &&
             leader->server().state().locks(false, kLockTermsPrefix, "", 1).empty();
    };
    if (!simulation_.run_until(simulation_.now() + seconds(10), all_free)) {
      violated("an abandoned lock does not become free in the healed cluster");
    }
  }

  void expect_ephemerals_to_end() {
    const auto all_gone = [&] {
      return truth_.range(key_of_node(kEphemeralNode), truth_.newest()).empty();
    };
    if (!simulation_.run_until(simulation_.now() + seconds(10), all_gone)) {
      violated("the ephemeral node of an abandoned session remains in the healed cluster");
    }
  }

  // The fencing tokens of a key's guarded writes must never decrease.
  void check_guarded() const {
    std::map<std::string, std::uint64_t> tokens;
    for (const auto& [revision, changes] : truth_.changes()) {
      for (const Truth::Change& change : changes) {
        if (!change.key.starts_with("guarded/") || change.deleted) continue;
        const std::uint64_t token = std::stoull(change.value);
        if (token < std::exchange(tokens[change.key], token)) {
          violated("revision {} writes '{}' with token {}, after a write with a newer token",
                   revision, change.key, token);
        }
      }
    }
  }

  Directory directory_;
  Simulation simulation_;
  const Swarm swarm_;
  Network network_{simulation_};
  Truth truth_{simulation_};
  Checker checker_{simulation_, truth_};
  HolderChecker holder_checker_{simulation_, truth_};
  const std::shared_ptr<Counted> counted_ = std::make_shared<Counted>();
  std::vector<std::unique_ptr<Member>> members_;
  LostDisks lost_disks_{simulation_, network_};
  LeaseChecker lease_checker_{simulation_, truth_, members_};
  RenewalChecker renewal_checker_{simulation_, truth_, members_, swarm_.drift_max};
  GroupWorkload group_{simulation_, truth_, swarm_};
  JobWorkload jobs_{simulation_, swarm_};
  std::vector<std::unique_ptr<ClientHost>> clients_;
  // Powered off, so without a network. Kept because their coroutines still use their clocks.
  std::vector<std::unique_ptr<ClientHost>> crashed_;
  std::list<Renewer> renewers_;
  Host next_client_ = kFirstClient;
  Instant has_leader_since_{};
  Nemesis nemesis_{simulation_, network_, swarm_, members_};
  Rise rise_{simulation_, truth_, nemesis_};
  const std::shared_ptr<std::uint64_t> register_uses_ = std::make_shared<std::uint64_t>(0);
};

template <class Run>
RunResult result_of(Simulation& simulation, const Run& run_it) {
  RunResult result;
  set_current_trace(&simulation.trace);
  try {
    run_it();
  } catch (const Violation& violation) {
    result.violation = violation.what();
  }
  set_current_trace(nullptr);
  result.trace_hash = simulation.trace.hash();
  result.events = simulation.events;
  result.coverage = simulation.coverage;
  result.troubles = simulation.troubles;
  result.operations = simulation.operations;
  result.ended_at = simulation.now().time_since_epoch();
  result.trace.assign(simulation.trace.lines().begin(), simulation.trace.lines().end());
  return result;
}

}  // namespace

RunResult run(const Plan& plan, std::size_t trace_lines) {
  const Swarm swarm = draw_cluster_swarm(plan);
  if (plan.scenario == "majority") {
    spdlog::set_level(spdlog::level::off);
    const Directory directory;
    Simulation simulation(plan, trace_lines);
    return result_of(simulation, [&] { judge_majority(simulation, directory.path()); });
  }
  if (!plan.scenario.empty() && plan.scenario != "old" && !swarm.zookeeper && swarm.shards == 0 &&
      !swarm.jobs && !swarm.renewals) {
    const Directory directory;
    Simulation simulation(plan, trace_lines);
    Deployment deployment(simulation, directory.path());
    return result_of(simulation, [&deployment] { play_scenario(deployment); });
  }
  spdlog::set_level(spdlog::level::off);
  World world(plan, trace_lines);
  return result_of(world.simulation(), [&world] { world.run(); });
}

}  // namespace coord::sim::cluster
