#include "tests/sim/cluster/member.h"

#include <utility>

#include "raft/base/check.h"
#include "service/directory/backup_label.h"
#include "service/server/applicant.h"
#include "service/settings/cluster_file.h"
#include "service/store/snapshot.h"
#include "service/watch/watcher.h"
#include "tests/raft/storage/borrowed_file_system.h"
#include "tests/sim/cluster/metered_tables.h"

namespace coord::sim::cluster {

namespace {

constexpr ClusterId kOrigin{0xc1};

// Work takes no virtual time, so it is counted. The bound is the sum of the watch and read budgets.
// truth.cc bounds the keys changed per revision.
constexpr std::size_t kReadsPerTurnMax = 7000;
// A turn's many changes earn delivery further slices, which only real time would cut short.
constexpr std::size_t kReadsPerWatchSlice = service::WatchBudget::kChanges;
constexpr std::pair<service::Table, const char*> kMetered[] = {
    {service::Table::kChanges, "the history"}, {service::Table::kLocks, "locks"}};

raft::Configuration configuration_of(const service::State& state,
                                     const raft::Configuration& initial) {
  const auto applied = state.configuration();
  return applied ? raft::decode_configuration(applied->payload.span()).value() : initial;
}

// Records applied changes in the Truth, then forwards them.
class TruthRecorder final : public service::Observers {
 public:
  TruthRecorder(Simulation& simulation, std::function<Truth&()> truth, std::uint64_t member)
      : simulation_(simulation), truth_(std::move(truth)), member_(member) {}

  void on_changes(Revision revision, std::span<const service::Change> changes) override {
    truth_().applied(member_, revision, changes);
    Observers::on_changes(revision, changes);
  }
  void on_lease_ended(LeaseId lease) override {
    truth_().lease_ended(lease);
    Observers::on_lease_ended(lease);
  }
  void on_compacted(Revision oldest_kept) override {
    truth_().compacted = std::max(truth_().compacted, oldest_kept);
    Observers::on_compacted(oldest_kept);
  }
  void on_reloaded() override {
    simulation_.reached(Situation::kClusterSnapshot);
    Observers::on_reloaded();
  }

 private:
  Simulation& simulation_;
  const std::function<Truth&()> truth_;
  const std::uint64_t member_;
};

}  // namespace

std::string Member::name(Host host) {
  return fmt::format("n{}", host);
}
std::string Member::client_address(Host host) {
  return fmt::format("n{}:4701", host);
}
std::string Member::peer_address(Host host) {
  return fmt::format("n{}:4702", host);
}
std::uint64_t Member::wall_ms(Instant time) {
  return 1'700'000'000'000 + static_cast<std::uint64_t>(time.time_since_epoch() / milliseconds(1));
}

// One run of the server process: everything that a crash destroys.
class Member::Running final : public Process {
 public:
  explicit Running(Member& host)
      : Process(host.simulation_),
        host_(host),
        network_(host.network_.at(host.machine_)),
        random_(host.simulation_.seeds.split()) {
    set_drift(host.options_.clock_drift);
  }
  ~Running() override {
    *alive_ = false;
    applying = nullptr;
    applicant.reset();
    member.reset();
  }

  service::MemberEnvironment environment() {
    return {.network = *network_,
            .timer = timer(),
            .now = [this] { return now(); },
            .clock = [this] { return now(); },
            .boot_clock = [this] { return boot_clock(); },
            .wall_ms = [this] { return wall_ms(host_.simulation_.now() + host_.wall_offset_); },
            .random = [this] { return random_.next(); },
            .longest_turn = [] { return Duration(0); },
            .post = [this](std::function<void()> work) { post(std::move(work)); },
            .run = [this](std::function<void()> job) { host_.state_disk_.run(std::move(job)); },
            .die = [this](const Error& error) { end(error); }};
  }

  // Drifts only ahead, which would end leases early. Behind, it would understate staleness.
  Instant boot_clock() const {
    const Instant time = host_.simulation_.now();
    return time + time.time_since_epoch() / 1'000'000 *
                      std::max<std::int64_t>(host_.options_.clock_drift, 0);
  }

  void post(std::function<void()> work) {
    if (host_.log_disk_.post(work) || host_.state_disk_.post(work)) return;
    host_.simulation_.after(Duration(0), [alive = alive_, work = std::move(work)] {
      if (*alive) work();
    });
  }
  // The process exits by itself. Deferred, because the exit destroys the caller.
  void end(const Error& error) {
    if (std::exchange(ending_, true)) return;
    host_.simulation_.after(Duration(0), [this, alive = alive_, error] {
      if (*alive) host_.stopped(error);
    });
  }
  void end_turn() override {
    if (!member || ending_) return;
    member->end_turn();
    if (data->has_participated()) host_.cluster_ = member->cluster();
    if (host_.truth_.cluster.is_zero()) host_.truth_.cluster = member->cluster();
    if (host_.runs()) {
      for (const auto& observe : host_.turn_observers) observe(host_);
    }
    host_.truth_.has_risen |= member->state().level() >= service::kServingLevel;
    host_.truth_.is_finished |= member->state().level() == service::kFeatureLevel;
    const std::uint64_t all_slices = member->watches().stats().further_slices;
    const std::uint64_t slices = all_slices - std::exchange(further_slices_, all_slices);
    for (const auto& [table, what] : kMetered) {
      const std::size_t reads = tables->take_reads(table);
      const std::size_t earned =
          table == service::Table::kChanges ? slices * kReadsPerWatchSlice : 0;
      if (reads <= kReadsPerTurnMax + earned) continue;
      host_.simulation_.fail("{} reads {} records of {} in one turn", name(host_.host()), reads,
                             what);
    }
  }
  void set_clock(std::int64_t drift) { set_drift(drift); }

  std::optional<service::DataDirectory> data;
  std::optional<MeteredTables> tables;
  std::optional<service::Member> member;
  service::State* state = nullptr;
  raft::Log* log = nullptr;
  raft::Configuration initial;
  // Instead of those.
  kj::Own<kj::ConnectionReceiver> clients;
  kj::Own<kj::ConnectionReceiver> peers;
  std::optional<service::Applicant> applicant;
  kj::Promise<void> applying = nullptr;

 private:
  Member& host_;
  kj::Own<kj::Network> network_;
  Prng random_;
  std::uint64_t further_slices_ = 0;  // of the watches, before this turn
  bool ending_ = false;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

Member::Member(Simulation& simulation, Network& network, Truth& truth, Options options)
    : simulation_(simulation),
      network_(network),
      truth_(truth),
      options_(std::move(options)),
      log_disk_(simulation),
      state_disk_(simulation),
      databases_(state_disk_.files, simulation.seeds.next()) {}

Member::~Member() = default;

std::unique_ptr<Member> Member::with_new_disk(std::uint64_t disk, Truth& truth) const {
  Options options = options_;
  options.disk = disk;
  return std::make_unique<Member>(simulation_, network_, truth, std::move(options));
}

bool Member::runs() const {
  return has_process() && process_->member;
}

const service::Member& Member::server() const {
  return *process_->member;
}

raft::Configuration Member::applied_configuration() const {
  return configuration_of(server().state(), process_->initial);
}

std::string Member::backup() const {
  process_->state->save();
  std::string file;
  const auto written = service::write_snapshot(
      *process_->tables, server().state().position().applied, [&file](std::string_view bytes) {
        file += bytes;
        return Status();
      });
  CHECK(written.ok(), "{}", written.error().message);
  return file + service::label_text({.cluster = cluster_, .id = simulation_.seeds.next()});
}

std::optional<raft::Entry> Member::written_entry(Index index) const {
  const auto slice = process_->log->read(index, index, 1);
  return slice.ok() ? std::optional(slice->entries.front()) : std::nullopt;
}

void Member::set_suspended(bool suspended) {
  constexpr std::int64_t kAlmostStopped = -990'000;
  if (!runs() || std::exchange(suspended_, suspended) == suspended) return;
  simulation_.log_event("{} {}", name(host()), suspended ? "is suspended" : "resumes");
  network_.set_power(host(), !suspended);
  process_->set_clock(suspended ? kAlmostStopped : options_.clock_drift);
}

void Member::deschedule(Duration time) {
  network_.impairments[host()].deaf_until = simulation_.now() + time;
  if (has_process()) process_->deschedule_until(simulation_.now() + time);
}

service::ServerConfig Member::config() const {
  service::ServerConfig config = options_.config;
  config.name = name(host());
  config.data_dir = options_.directory / fmt::format("{}-{}", name(host()), options_.disk);
  config.advertise_client = client_address(host());
  config.advertise_peer = config.listen_peer = peer_address(host());
  config.storage_reserve = 0;
  config.insecure = true;  // the simulated network has no TLS
  return config;
}

service::Identity Member::listed_identity() const {
  const Host host = options_.host;
  // As in coordd, only a cluster of one has a new origin with each disk.
  const ClusterId origin(kOrigin.value() + (options_.initial_members == 1 ? options_.disk : 0));
  service::Identity identity{.cluster = is_initial() ? origin : truth_.cluster,
                             .member = id(),
                             .name = name(host),
                             .incarnation = Incarnation(1000 * (options_.disk + 1) + host)};
  if (is_initial()) {
    for (Host other = 1; other <= options_.initial_members; ++other) {
      identity.add_initial(MemberId(other), name(other), peer_address(other));
    }
  }
  return identity;
}

Result<std::unique_ptr<raft::Log>> Member::open_log(const service::Identity& identity) {
  return raft::Log::open(log_disk_.files, {.directory = "/log",
                                           .cluster = identity.cluster,
                                           .member = identity.member,
                                           .segment_bytes = options_.shares.segment_bytes,
                                           .first_segment_bytes = options_.shares.segment_bytes,
                                           .prepare_in_background = false});
}

void Member::inherit(ClusterId cluster, raft::HardState hard_state,
                     std::vector<raft::Entry> entries) {
  auto data = service::DataDirectory::open(config().data_dir, listed_identity()).value();
  if (!cluster.is_zero()) CHECK(data.set_founding({.vote = cluster, .cluster = cluster}).ok());
  raft::Durable batch;
  batch.hard_state = hard_state;
  batch.append = std::move(entries);
  CHECK(open_log(listed_identity()).value()->write({&batch, 1}).ok());
}

void Member::start() {
  if (has_process() || removed_ || damage_found_ || !attached) return;
  if (!options_.config.cluster_file.empty()) return start_with_file();
  const Status opened = open(config(), listed_identity());
  if (opened.ok()) return;
  if (has_bad_disk) return restart_soon();
  // It crashed between recording its removal and exiting.
  removed_ = opened.error().code == ErrorCode::kMemberRemoved;
  damage_found_ = undo_damage_ && opened.error().code == ErrorCode::kCorrupt;
  if (damage_found_) {
    simulation_.log_event("{} detects corruption", name(host()));
    simulation_.reached(Situation::kClusterDamageFound);
  } else if (!removed_) {
    simulation_.fail("{} fails to start: {}", name(host()), opened.error().message);
  }
}

// As in service/server/server.cc and config/config.cc.
void Member::start_with_file() {
  service::ServerConfig settings = config();
  const service::ClusterFile file = service::read_cluster_file(settings.cluster_file).value();
  settings.cluster_text = file.text;
  // An unlisted member keeps its last address.
  const auto last = service::read_cluster_file(service::cluster_file_copy(settings.data_dir));
  const auto& members =
      file.members.contains(settings.name) || !last ? file.members : last->members;
  if (members.contains(settings.name)) settings.advertise_peer = members.at(settings.name);
  settings.listen_peer = name(machine_) + settings.advertise_peer.substr(settings.name.size());
  const auto identity = service::DataDirectory::read_identity(settings.data_dir).value();
  if (!identity) return apply(settings, std::nullopt);
  id_ = identity->member;
  const Status opened = open(settings, *identity);
  if (opened.ok()) return;
  if (is_replaceable(opened.error())) return apply(settings, opened.error());
  simulation_.fail("{} fails to start: {}", settings.name, opened.error().message);
}

void Member::apply(const service::ServerConfig& config, std::optional<Error> unusable) {
  auto storage = service::Applicant::real_storage([this](const std::filesystem::path& directory) {
    std::filesystem::create_directories(directory);
    return databases_.opener()("/state");
  });
  storage.erase = [this] {
    erasing(*this);
    cluster_ = {};
    damaged_ = false;
    log_disk_.files.wipe();
    state_disk_.files.wipe();
    databases_.at("/state") = {};
  };
  simulation_.log_event("{} starts as an applicant", config.name);
  network_.set_power(machine_, true);
  process_ = std::make_unique<Running>(*this);
  Running& process = *process_;
  process.clients = network_.listen(machine_, client_address(machine_));
  process.peers = network_.listen(machine_, config.listen_peer);
  process.applicant.emplace(process.environment(), config,
                            service::Applicant::Parts{.clients = process.clients.get(),
                                                      .peers = process.peers.get(),
                                                      .unusable = std::move(unusable),
                                                      .storage = std::move(storage)});
  process.applying =
      process.applicant->run()
          .promise()
          .then([&process](Status status) {
            process.end(status.ok() ? make_error(ErrorCode::kCancelled, "it has a place")
                                    : status.error());
          })
          .eagerlyEvaluate([&process](kj::Exception&& exception) {
            process.end(make_error(ErrorCode::kIo, "{}", exception.getDescription().cStr()));
          });
}

Status Member::open(const service::ServerConfig& config, const service::Identity& identity) {
  auto process = std::make_unique<Running>(*this);
  auto data = service::DataDirectory::open(config.data_dir, identity);
  if (!data.ok()) return data.error();
  // The log is on a simulated disk; without a stand-in the directory would look damaged.
  std::filesystem::create_directories(config.data_dir / "log" / "simulated.log");
  process->data.emplace(std::move(*data));
  auto parts = open_parts(*process, identity);
  if (!parts.ok()) return parts.error();
  network_.set_power(machine_, true);
  parts->clients = network_.listen(machine_, client_address(machine_));
  parts->peers = network_.listen(machine_, config.listen_peer);
  parts->incarnations = service::Incarnations::read(process->data->incarnations()).value();
  simulation_.log_event("{} starts", config.name);
  process->member.emplace(process->environment(), config, *process->data, identity,
                          std::move(*parts),
                          [&process = *process](const Error& error) { process.end(error); });
  process_ = std::move(process);
  return {};
}

Result<service::MemberParts> Member::open_parts(Running& process,
                                                const service::Identity& identity) {
  service::MemberParts parts;
  for (const auto& [id, member] : identity.initial) {
    parts.configuration.voters.push_back(id);
    parts.configuration.addresses.emplace(id, member.peer_address);
  }
  process.initial = parts.configuration;
  parts.snapshot_directory = process.data->snapshot();
  // A member owns its FileSystem, but the files must outlive the process.
  parts.state_files = std::make_unique<raft::testing::BorrowedFileSystem>(state_disk_.files);
  parts.shares = options_.shares;
  // Otherwise the whole log stays in memory, and no member ever needs a snapshot.
  parts.cached_log_bytes = options_.shares.log_tail_bytes;
  parts.open_state = [this](const std::filesystem::path& directory) {
    databases_.at(directory) = {};  // left over from a failed snapshot
    return databases_.opener()(directory);
  };
  parts.run_log = [this](std::function<void()> job) { log_disk_.run(std::move(job)); };

  auto log = open_log(identity);
  if (!log.ok()) return log.error();
  parts.log = std::move(*log);
  process.log = parts.log.get();
  auto store = service::Store::open(
      {.directory = "/state",
       .open = databases_.opener(),
       .checkpoint_bytes = options_.shares.checkpoint_bytes,
       .run = [this](std::function<void()> job) { state_disk_.run(std::move(job)); }},
      state_disk_.files, [&process](std::function<void()> work) { process.post(std::move(work)); },
      [&process](const Error& error) { process.end(error); });
  if (!store.ok()) return store.error();
  parts.store = std::move(*store);
  const auto truth = [this, &process]() -> Truth& {
    return options_.truth_of ? options_.truth_of(process.member->cluster()) : truth_;
  };
  parts.observers = std::make_unique<TruthRecorder>(simulation_, truth, options_.host);
  process.tables.emplace(*parts.store);
  parts.state = std::make_unique<service::State>(*process.tables, *parts.observers);
  process.state = parts.state.get();
  auto restored = raft::restore(*parts.log, parts.state->position().applied,
                                configuration_of(*parts.state, parts.configuration),
                                parts.store->installed_at());
  if (!restored.ok()) return restored.error();
  parts.restored = std::move(*restored);
  return parts;
}

void Member::end(Disk::End end) {
  if (!has_process()) return;
  simulation_.log_event("{} {}", name(options_.host),
                        end == Disk::End::kPowerCut ? "loses power" : "is killed");
  // After a power cut, the other ends of its connections are not notified.
  if (end == Disk::End::kPowerCut) network_.set_power(machine_, false);
  process_.reset();
  suspended_ = false;
  log_disk_.end(end);
  state_disk_.end(end);
}

bool Member::damage(Prng& rng) {
  auto& tables = databases_.at("/state").tables;
  auto& table = tables[rng.below(tables.size())];
  if (runs() || table.empty()) return false;
  auto record = table.begin();
  std::advance(record, static_cast<std::ptrdiff_t>(rng.below(table.size())));
  if (record->second.empty()) return false;
  undo_damage_ = [&table, original = *record] { table[original.first] = original.second; };
  record->second[rng.below(record->second.size())] ^= 1;
  simulation_.log_event("a bit flips in the state of {}", name(options_.host));
  return true;
}

void Member::repair() {
  CHECK(damage_found_);
  simulation_.log_event("the disk of {} is repaired", name(options_.host));
  std::exchange(undo_damage_, nullptr)();
  damage_found_ = false;
  start();
}

void Member::mark_damaged() {
  end(Disk::End::kKilled);
  if (cluster_.is_zero()) return;
  simulation_.log_event("the disk of {} is damaged", name(host()));
  damaged_ = service::DataDirectory::mark_damaged(config().data_dir, "simulated damage").ok();
}

// Only the simulation may damage a disk.
bool Member::is_replaceable(const Error& error) const {
  return service::Applicant::can_replace(error) && (error.code != ErrorCode::kCorrupt || damaged_);
}

bool Member::awaits_first_start() const {
  return runs() && is_initial() && !process_->data->has_participated();
}

void Member::restart_soon() {
  end(Disk::End::kKilled);
  simulation_.after(seconds(1), [this] { start(); });
}

void Member::stopped(const Error& error) {
  simulation_.log_event("{} exits: {}", name(options_.host), error.message);
  if (has_bad_disk) return restart_soon();
  if (!options_.config.cluster_file.empty()) {
    if (error.code != ErrorCode::kCancelled && !is_replaceable(error)) {
      return simulation_.fail("{} exits: {}", name(host()), error.message);
    }
    end(Disk::End::kKilled);
    return start();
  }
  removed_ = error.code == ErrorCode::kMemberRemoved;
  // Only a cluster of one gives way after its first start.
  const bool gives_way = error.code == ErrorCode::kWrongIncarnation && options_.disk > 0 &&
                         (awaits_first_start() || options_.initial_members == 1);
  if (gives_way) simulation_.reached(Situation::kClusterEmptyDiskRefused);
  if (!removed_ && !gives_way) simulation_.fail("{} exits: {}", name(options_.host), error.message);
  end(Disk::End::kKilled);
}

}  // namespace coord::sim::cluster
