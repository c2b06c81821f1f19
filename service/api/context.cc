#include "service/api/context.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "schema/rpc/threads/io_threads.h"
#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/tree/hub.h"
#include "service/api/users/certificate_logins.h"
#include "service/api/writes/stored_reads.h"
#include "service/auth/issuers.h"
#include "service/auth/sasl/sasl.h"

namespace coord::service {

namespace {

// The components below service/api take callbacks.
auto peer_services(const ApiDependencies& deps) {
  return [&peers = deps.peers](MemberId peer) { return peers.service_of(peer); };
}
auto warning_log(const ApiDependencies& deps) {
  return [&process = deps.process](const std::string& line) { process.warn(line); };
}
auto member_names(const Context& api) {
  return [&api](MemberId id) { return api.name_of(id); };
}

LeaderCause cause_of(const FitnessMonitor& fitness) {
  const Ailment ailment = fitness.ailment();
  if (ailment == Ailment::kStall && fitness.has_stalled_thread()) return LeaderCause::kPause;
  constexpr std::array kCauses = {LeaderCause::kUnknown,     LeaderCause::kSlowDisk,
                                  LeaderCause::kCertificate, LeaderCause::kFullDisk,
                                  LeaderCause::kUnreachable, LeaderCause::kDisk,
                                  LeaderCause::kUnreachable};
  static_assert(kCauses.size() == static_cast<std::size_t>(Ailment::kUnreachable) + 1);
  return kCauses.at(static_cast<std::size_t>(ailment));
}

void follow_fitness(Context& api) {
  const Ailment ailment = api.fitness.ailment();
  const std::string name = api.name_of(api.options.self);
  if (ailment == Ailment::kNone) {
    api.deps.process.inform("this member is fit again");
    api.events.announce({.kind = event_kind::kFit, .member = name, .text = name + " is fit again"});
  } else {
    const std::string why = api.fitness.describe(ailment);
    api.deps.process.warn("this member is unfit to lead: " + why);
    api.events.announce({.kind = event_kind::kUnfit,
                         .member = name,
                         .cause = to_string(cause_of(api.fitness)),
                         .text = name + " is unfit to lead: " + why,
                         .warning = true});
  }
  api.drain.set_unfit(api.fitness.is_unfit());
}

void report_commits(Context& api, const Status& status) {
  const std::string text = status.ok() ? "writes commit again" : status.error().message;
  status.ok() ? api.deps.process.inform(text) : api.deps.process.warn(text);
  api.events.announce({.kind = status.ok() ? event_kind::kCommits : event_kind::kNoCommits,
                       .member = api.name_of(api.options.self),
                       .text = text,
                       .warning = !status.ok()});
}

// These propose commands of their own while this member leads.
void notify_upkeep(Context& api, const raft::Fact& fact) {
  api.leases.on_fact(fact);
  api.compactor.on_fact(fact);
  api.finisher.on_fact(fact);
  api.tree->sweeper().on_fact(fact);
}

// These run inside the constructor. Only their callbacks may use the components that come later.

LeaseKeeperOptions for_leases(Context& api) {
  LeaseKeeperOptions options{.has_room = [&api] { return api.finisher.has_room(); }};
  if (rpc::IoThreads* threads = api.deps.threads) {
    options.await_input = [threads] { return threads->await_input().promise(); };
  }
  return options;
}

LeaderTracker::Dependencies for_leader(const ApiDependencies& deps) {
  return {.node = deps.node,
          .clock = deps.clock,
          .peer_service = peer_services(deps),
          .why_no_leader = [&deps] { return deps.peers.why_no_leader(); },
          .describe = [&deps](MemberId peer) { return deps.peers.describe(peer); }};
}

PeerTable::Dependencies for_peer_table(Context& api) {
  return {
      .node = api.deps.node,
      .clock = api.deps.clock,
      .peer_service = peer_services(api.deps),
      .bulk_service = [&api](MemberId peer) { return api.deps.peers.bulk_service_of(peer); },
      .is_new_enough = [&api](MemberId peer, auto level) { return api.levels.note(peer, level); },
      .election_timeout = api.options.election_timeout,
      .clocks = api.deps.peer_clocks};
}

Succession::Dependencies for_succession(Context& api) {
  const auto yielding = [&api](MemberId member) {
    api.leader_changes.hands_over(LeaderCause::kPriority);
    api.deps.process.inform(
        fmt::format("handing over to {}, which has a higher leader-priority", api.name_of(member)));
  };
  return {api.deps.node, api.deps.clock, api.peer_table, yielding, api.options.election_timeout};
}

LevelGate::Dependencies for_levels(Context& api) {
  HostPeers& peers = api.deps.peers;
  return {
      .node = api.deps.node,
      .state = api.deps.state,
      .applier = api.deps.applier,
      .leader = api.leader,
      .peers = api.peer_table,
      .events = api.events,
      .clock = api.deps.clock,
      .upkeep = [&api](const raft::Fact& fact) { notify_upkeep(api, fact); },
      .counts_as_down = [&peers](MemberId id, const auto& why) { peers.count_as_down(id, why); },
      .name_of = member_names(api),
      .has_cluster_file = [&peers] { return peers.listed_members().has_value(); }};
}

Issuers::Dependencies for_issuers(const ApiDependencies& deps) {
  const auto inform = [&deps](const std::string& line) { deps.process.inform(line); };
  return {deps.clock, inform, warning_log(deps), deps.post, deps.run};
}

FitnessMonitor::Dependencies for_fitness(Context& api) {
  return {.node = api.deps.node,
          .succession = api.succession,
          .peers = api.peer_table,
          .leader = api.leader,
          .barrier = api.barrier,
          .applier = api.deps.applier,
          .clock = api.deps.clock,
          .encode_condition = [&api](auto condition) { encode_condition(api, condition); },
          .changed = [&api] { follow_fitness(api); },
          .giving_way = [&api] { api.leader_changes.hands_over(cause_of(api.fitness)); },
          .commits_changed = [&api](const Status& status) { report_commits(api, status); },
          .election_timeout = api.options.election_timeout,
          .threads = api.deps.threads};
}

}  // namespace

Context::Context(ApiOptions options_in, ApiDependencies deps_in)
    : options(std::move(options_in)),
      deps(std::move(deps_in)),
      leases(lease_source, deps.applier, deps.clock.timer, for_leases(*this)),
      watches(
          watch_source, deps.clock.timer, [this](schema::Header::Builder header) { fill(header); },
          [this](Duration timeout) { return read_index(timeout).promise(); },
          {.quorum_timeout = options.leader_timeout, .timer = SliceTimer(deps.clock.boot_clock)}),
      compactor(
          deps.state, deps.applier, deps.clock, [this] { return deps.disk.store_has_room(); },
          options.history),
      validator(options.limits),
      limits_of_etcd(etcd_limits(options.limits)),
      etcd_validator(limits_of_etcd),
      events({deps.node, deps.clock, peer_services(deps)}),
      leader_changes({deps.node, events, deps.clock, member_names(*this)}, options.self,
                     options.election_timeout),
      lost_holds({deps.state, deps.applier, events, deps.clock, warning_log(deps)}),
      leader(for_leader(deps), options.self, options.leader_timeout,
             options.limits.waiting_calls_max),
      forwarder(leader, deps.clock, [this] { return not_leader(); }),
      // A restored cluster has its revision only after its first command (state/restored.h). It has
      // no member records until then either, because publishing one is a command.
      barrier(deps.node, leader, deps.clock, options.limits.waiting_calls_max,
              [this] { return deps.state.epoch() == 0 || !deps.state.members().empty(); }),
      requests({.slow = options.slow_request, .log = warning_log(deps)}, deps.clock.now),
      scheduler(deps.applier, requests, deps.clock, options.limits.scan_keys_per_slice),
      locks(deps.state, deps.clock, options.limits.waiting_calls_max),
      peer_table(for_peer_table(*this)),
      space(deps.node, peer_table, [this]() -> const SpaceStatus& { return deps.disk.space(); }),
      succession(for_succession(*this), options.leader_priority, options.leader_timeout),
      levels(for_levels(*this)),
      finisher(deps.state, deps.applier, scheduler, space, deps.clock,
               [this] { return deps.disk.store_is_nearly_full(); }),
      client_quotas(options.limits.clients, deps.clock.now),
      prefix_quotas(options.limits.prefixes, deps.state, deps.clock, warning_log(deps)),
      activity(std::make_shared<ClientActivity>(deps.clock.timer, options.seed)),
      audit(options.audit_log, {deps.clock, [this] { return name_of(options.self); },
                                warning_log(deps), deps.post, deps.run}),
      issuers(
          std::make_shared<Issuers>(options.jwt_issuers, options.jwt_audience, for_issuers(deps))),
      gate({deps.state, deps.node, barrier, client_quotas, audit, *issuers, deps.clock,
            &CertificateLogins::close_if_ended}),
      certificate_logins(std::make_shared<CertificateLogins>(*this)),
      throttle(deps.clock.now, deps.random),
      passwords(options.password_cost, {deps.post, deps.run, deps.random}),
      sasl(std::make_shared<Sasl>(
          options.sasl,
          Sasl::Dependencies{deps.clock, warning_log(deps), deps.post, deps.run, deps.random})),
      random(options.seed),
      fitness(for_fitness(*this)),
      tree(std::make_shared<TreeHub>(*this)),
      before_applying(std::make_shared<Prefetcher>(deps.state, deps.node, deps.clock)),
      before_proposing(std::make_shared<Prefetcher>(deps.state, deps.node, deps.clock)) {
  scheduler.window().fix_size(options.limits.write_window_bytes);
}

void Context::set_limits(const RequestLimits& limits) {
  for (const QuotaChange& change : quota_changes(options.limits.prefixes, limits.prefixes)) {
    if (change.before != change.after) prefix_quotas.change(change);
  }
  options.limits = limits;
  limits_of_etcd = etcd_limits(limits);
  client_quotas.set_limits(limits.clients);
  scheduler.window().fix_size(limits.write_window_bytes);
}

void Context::flush_relays() {
  renewal_relay.flush();
  write_relay.flush();
}

void Context::shut_down() {
  watches.shut_down();
  leases.shut_down();
  lost_holds.shut_down();
  compactor.shut_down();
  fitness.shut_down();
  drain.shut_down();
  tree->end_all(shutting_down());
  leader.shut_down();
  levels.shut_down();
  finisher.shut_down();
  tree->sweeper().shut_down();
  barrier.shut_down();
  locks.shut_down();
  deps.applier.shut_down();
}

Instant Context::deadline(std::uint32_t ms) const {
  const Duration wanted = ms == 0 ? options.default_deadline : Duration(milliseconds(ms));
  return deps.clock.now() + std::min(wanted, options.deadline_max);
}

std::uint32_t Context::remaining_ms(Instant deadline) const {
  const auto left = std::chrono::duration_cast<milliseconds>(deadline - deps.clock.now()).count();
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(left, 1, UINT32_MAX));
}

void Context::fill(schema::Header::Builder header) const {
  header.setClusterId(options.cluster.value());
  header.setMemberId(options.self.value());
  header.setRevision(deps.state.revision().value());
  header.setEpoch(deps.state.epoch());
  header.setTerm(deps.node.term().value());
  header.setMembers(deps.state.members_version().value());
  header.setDraining(drain.is_draining());
}

void Context::fail(Error error, schema::Failure::Builder failure) const {
  const MemberId leads = deps.node.leader();
  if (error.leader_hint.empty() && !leads.is_zero() && leads != options.self) {
    error.leader_hint = member(leads).client_address;
  }
  requests.count_error(error);
  encode(error, failure);
}

std::vector<QuotaUsage> Context::quotas(const QuotaScope* scope) const {
  std::vector<QuotaUsage> all = client_quotas.usage(scope);
  const WatchTable& table = tree->watches();
  if (options.limits.clients.tree_watches != 0 && table.size() + table.refused() > 0) {
    all.push_back({.name = "zookeeper-max-watches",
                   .limit = options.limits.clients.tree_watches,
                   .used = table.size(),
                   .refused = table.refused()});
  }
  for (QuotaUsage& quota : prefix_quotas.usage(scope)) all.push_back(std::move(quota));
  return all;
}

Error Context::not_leader() const {
  const MemberId leads = deps.node.leader();
  if (leads.is_zero()) return make_error(ErrorCode::kNotLeader, "this member knows of no leader");
  if (leads == options.self)
    return make_error(ErrorCode::kNotLeader, "the leader is not ready yet");
  return make_error(ErrorCode::kNotLeader, "the leader is {}, not this member", name_of(leads));
}

MemberRecord Context::member(MemberId id) const {
  MemberRecord record;
  record.id = id;
  if (const auto it = options.names.find(id); it != options.names.end()) record.name = it->second;
  for (MemberRecord& published : deps.state.members()) {
    if (published.id == id) record = std::move(published);
  }
  return record;
}

std::string Context::name_of(MemberId id) const {
  const std::string name = member(id).name;
  return name.empty() ? fmt::format("member {}", id) : name;
}

void Context::on_fact(const raft::Fact& fact) {
  if (changes_leadership(fact)) scheduler.window().on_leader_changed();
  levels.on_fact(fact);
  leader_changes.on_fact(fact);
  leader.on_fact(fact);
  succession.on_fact(fact);
  fitness.on_fact(fact);
  drain.on_fact(fact);
}

void Context::on_reloaded() {
  tree->on_reloaded();
  deps.applier.on_reloaded();
  locks.on_reloaded();
  prefix_quotas.on_reloaded();
  leases.on_reloaded();
  lost_holds.on_reloaded();
  hold_history.on_reloaded();
  watches.on_reloaded();
}

std::size_t Context::prepare(std::span<const raft::Entry> entries) {
  return before_applying->prepare(entries);
}

bool Context::fetch(const Bytes& command) {
  return before_proposing->fetch(command);
}

void Context::on_proposal(const Bytes& command) {
  tree->sweeper().on_proposal(command);
}

void Context::after_apply() {
  locks.after_apply();
  prefix_quotas.after_apply();
  certificate_logins->follow_rules();
}

rpc::Task<Result<Index>> Context::read_index(Duration timeout) {
  Index index;
  const Status status = co_await barrier.wait(deps.clock.now() + timeout, &index);
  if (!status.ok()) co_return status.error();
  co_return index;
}

}  // namespace coord::service
