#include "tests/sim/cluster/deployment.h"

#include <fmt/ranges.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <fstream>

#include "raft/base/date_time.h"

namespace coord::sim::cluster {

namespace {

// The log of all members.
class LogSink final : public spdlog::sinks::base_sink<spdlog::details::null_mutex> {
 public:
  LogSink(Simulation& simulation, std::string& text) : simulation_(simulation), text_(text) {}

 private:
  void sink_it_(const spdlog::details::log_msg& message) override {
    const std::string_view line(message.payload.data(), message.payload.size());
    simulation_.log_event("  log: {}", line);
    text_ += line;
  }
  void flush_() override {}

  Simulation& simulation_;
  std::string& text_;
};

std::set<std::string> keys_of(const Member& member) {
  service::RangeQuery query;
  query.range = {.kind = decltype(query.range)::Kind::kPrefix, .begin = "k/"};
  query.bytes_max = limits::kMiB;
  std::set<std::string> keys;
  const auto found = member.server().state().range(query);
  for (const auto& item : found.value().items) keys.emplace(item.key);
  return keys;
}

}  // namespace

Deployment::Deployment(Simulation& simulation_in, std::filesystem::path directory)
    : simulation(simulation_in), directory_(std::move(directory)) {
  spdlog::default_logger()->sinks() = {std::make_shared<LogSink>(simulation, log_)};
  network.delay_mean = swarm.delay_mean;
  for (Host host = 1; host <= kHosts; ++host) members_.push_back(new_volume(host));
  start_load();
}

Deployment::~Deployment() {
  spdlog::default_logger()->sinks().clear();
}

std::unique_ptr<Member> Deployment::new_volume(Host host) {
  Member::Options options;
  options.host = host;
  options.disk = detached_.size();
  options.directory = directory_;
  options.config.cluster_file = directory_ / (Member::name(host) + ".conf");
  options.config.log_bytes_kept = options.shares.log_bytes_kept = swarm.log_bytes_kept;
  options.shares.log_tail_bytes = swarm.log_bytes_kept / 2;
  options.shares.checkpoint_bytes = swarm.checkpoint_bytes;
  options.shares.segment_bytes = 16 * limits::kKiB;
  options.truth_of = [this](ClusterId id) -> Truth& { return truth_of(id); };
  auto member = std::make_unique<Member>(simulation, network, unused_, std::move(options));
  member->set_disk_mean(swarm.disk_mean);
  member->turn_observers.emplace_back([this](const Member& running) { observe(running); });
  member->erasing = [this](const Member& applicant) { check_erasure(applicant); };
  ++blank_[host];
  return member;
}

// --- The operator --------------------------------------------------------------------------------

std::string Deployment::listed_address(Host host) const {
  const bool moved = host <= file.members && file.moved.contains(host);
  return moved ? Member::name(host) + ":4712" : Member::peer_address(host);
}

void Deployment::deliver(Host host) {
  std::vector<std::string> voters;
  std::vector<std::string> learners;
  for (Host each = 1; each <= file.members; ++each) {
    (file.learners.contains(each) ? learners : voters)
        .push_back(Member::name(each) + "=" + listed_address(each));
  }
  std::string text = fmt::format("members = {}\n", fmt::join(voters, ", "));
  if (!learners.empty()) text += fmt::format("learners = {}\n", fmt::join(learners, ", "));
  const Instant deadline = file.found_before.value_or(Instant() + std::chrono::days(365));
  text += "found-before = " + format_time_rounded_up(Member::wall_ms(deadline)) + "\n";
  if (file.restores) text += "restore-from = " + (directory_ / "backup").string() + "\n";
  std::ofstream(directory_ / (Member::name(host) + ".conf")) << text;
  simulation.log_event("{} has a file with {} voters and {} learners", Member::name(host),
                       voters.size(), learners.size());
  const std::string address = listed_address(host);
  if (std::exchange(addresses_[host], address) == address || !at(host).has_process()) return;
  at(host).end(Disk::End::kKilled);
  at(host).start();
}

void Deployment::publish(Duration within) {
  for (Host host = 1; host <= kHosts; ++host) {
    if (!addresses_.contains(host)) deliver(host);
    simulation.after(up_to(rng, within), [this, host] { deliver(host); });
  }
}

void Deployment::start() {
  for (Host host = 1; host <= file.members; ++host) {
    simulation.after(up_to(rng, seconds(1)), [this, host] { at(host).start(); });
  }
}

Member& Deployment::empty(Host host) {
  detached_.emplace_back();  // numbers the volume
  detached_.back() = new_volume(host);
  return bring_back(*detached_.back());
}

void Deployment::empty_all() {
  for (const auto& member : members_) member->end(Disk::End::kKilled);
  for (Host host = 1; host <= file.members; ++host) empty(host);
}

Member& Deployment::bring_back(Member& volume) {
  Member& previous = at(volume.host());
  simulation.log_event("{} gets {} volume", Member::name(volume.host()),
                       volume.attached ? "an empty" : "an earlier");
  previous.end(rng.chance(1, 2) ? Disk::End::kPowerCut : Disk::End::kKilled);
  std::ranges::find_if(detached_, [&](const auto& each) {
    return each.get() == &volume;
  })->swap(members_[volume.host() - 1]);
  previous.attached = false;
  volume.attached = true;
  volume.start();
  return previous;
}

void Deployment::isolate(Host host) {
  for (Host other = 1; other <= kHosts; ++other) {
    network.cut(host, other);
    network.cut(other, host);
  }
}

void Deployment::save_backup(const Member& from) {
  std::ofstream(directory_ / "backup") << from.backup();
  backup_keys_ = keys_of(from);
}

// --- The load ------------------------------------------------------------------------------------

void Deployment::start_load() {
  ClientOptions options;
  options.endpoints.clear();
  for (Host host = 1; host <= file.members; ++host) {
    options.endpoints.push_back(Member::client_address(host));
  }
  client_ = std::make_unique<ClientHost>(
      ClientHost::Context{simulation, network, unused_, checker_, holder_checker_}, kFirstClient,
      std::move(options));
  client_->begin(write(*client_));
}

rpc::Task<void> Deployment::write(ClientHost& host) {
  while (true) {
    co_await host.think(milliseconds(200));
    const std::string key = "k/" + checker_.unique_value();
    const auto put = co_await answer<Result<PutResult>>(
        [&](auto handler) { host.client().async_put(key, key, {}, std::move(handler)); });
    if (!put.ok()) continue;
    ++acknowledged_;
    const auto has_it = [&](const auto& truth) {
      return truth.second.at(key, put->revision).has_value();
    };
    if (std::ranges::none_of(truths_, has_it)) {
      simulation.fail("'{}' was acknowledged but never written", key);
    }
  }
}

// --- Checks --------------------------------------------------------------------------------------

// The first term of a cluster is random, so two clusters differ in the term of every entry.
void Deployment::observe(const Member& member) {
  if (const ClusterId id = member.server().cluster(); !id.is_zero()) ids_.insert(id);
  const raft::Node& node = member.server().node();
  if (member.cluster().is_zero() || node.applied().is_zero() || node.leader().is_zero()) return;
  const service::StatePosition position = member.server().state().position();
  const std::pair seen(position.applied.term, position.digest);
  const auto [cluster, is_founded] = clusters_.try_emplace(member.cluster());
  auto& applied = cluster->second.applied;
  const auto [known, is_new] = applied.try_emplace(position.applied.index, seen);
  if (known->second != seen) {
    simulation.fail("two clusters with the id {:016x} have committed entry {}",
                    member.cluster().value(), position.applied.index);
  }
  if (!is_new || std::next(known) != applied.end()) return;
  const raft::Configuration members = member.applied_configuration();
  if (std::exchange(cluster->second.members, members) != members) ++changes_;
  if (!is_founded) return;
  for (const MemberId founder : members.voters) {
    const auto host = static_cast<Host>(std::stoul(members.addresses.at(founder).substr(1)));
    if (blank_[host]-- > 0) continue;
    simulation.fail("a cluster is founded although n{} was not blank", host);
  }
}

void Deployment::check_erasure(const Member& member) {
  const auto cluster = clusters_.find(member.cluster());
  if (cluster == clusters_.end() || !cluster->second.members.contains(member.id())) return;
  simulation.fail("{} erases its data before its removal has committed",
                  Member::name(member.host()));
}

void Deployment::expect_no_change(const char* when) {
  const std::uint64_t before = changes_;
  if (simulation.run_until(simulation.now() + seconds(20), [&] { return changes_ != before; })) {
    violated("a cluster is founded or changes its members {}", when);
  }
}

bool Deployment::matches_file() {
  const auto cluster = clusters_.find(at(1).cluster());
  if (cluster == clusters_.end()) return false;
  raft::Configuration listed;
  for (Host host = 1; host <= file.members; ++host) {
    if (at(host).cluster() != cluster->first || at(host).is_damaged()) return false;
    listed.addresses[at(host).id()] = listed_address(host);
    (file.learners.contains(host) ? listed.learners : listed.voters).push_back(at(host).id());
  }
  std::sort(listed.voters.begin(), listed.voters.end());
  std::sort(listed.learners.begin(), listed.learners.end());
  return listed == cluster->second.members;
}

ClusterId Deployment::converge() {
  if (!simulation.run_until(simulation.now() + seconds(90), [this] { return matches_file(); })) {
    violated("the cluster does not converge to its file");
  }
  const ClusterId id = at(1).cluster();
  // A client never switches clusters, even if its first one has never had a leader.
  if (std::exchange(ids_at_login_, ids_.size()) != ids_.size() && ids_.size() > 1) start_load();
  expect_writes();
  const Truth& truth = truth_of(id);
  const Revision newest = truth.newest();
  for (Host host = 1; host <= file.members; ++host) {
    const auto has_caught_up = [&] {
      return at(host).runs() && at(host).server().state().revision() >= newest;
    };
    if (!simulation.run_until(simulation.now() + seconds(20), has_caught_up)) {
      violated("{} does not catch up", Member::name(host));
    }
    const std::set<std::string> keys = keys_of(at(host));
    for (const Truth::Change& change : truth.range("k/", newest)) {
      if (!keys.contains(change.key)) violated("{} has lost '{}'", Member::name(host), change.key);
    }
  }
  return id;
}

void Deployment::expect_writes() {
  const std::uint64_t wanted = acknowledged_ + 3;
  if (!simulation.run_until(simulation.now() + seconds(30),
                            [&] { return acknowledged_ >= wanted; })) {
    violated("the client makes no progress");
  }
}

void Deployment::expect_backup_restored() {
  if (!std::ranges::includes(keys_of(at(1)), backup_keys_)) violated("the backup is not restored");
}

void Deployment::expect_logged(const char* words) {
  if (std::exchange(log_, {}).find(words) == std::string::npos) violated("no log says '{}'", words);
}

Member& Deployment::leader() {
  const auto has_leader = [this] { return nemesis.leader() != nullptr; };
  if (!simulation.run_until(simulation.now() + seconds(20), has_leader))
    violated("there is no leader");
  return *nemesis.leader();
}

}  // namespace coord::sim::cluster
