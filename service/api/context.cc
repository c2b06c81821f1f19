#include "service/api/context.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/tree/hub.h"
#include "service/api/users/certificate_logins.h"
#include "service/api/writes/releases.h"
#include "service/api/writes/stored_reads.h"
#include "service/auth/issuers.h"
#include "service/auth/sasl/sasl.h"
#include "service/state/locks/jobs.h"

namespace coord::service {

namespace {

// The components below service/api take callbacks.
auto peer_services(const ApiDependencies& deps) {
  return [&peers = deps.peers](MemberId peer) { return peers.service_of(peer); };
}
auto warning_log(const ApiDependencies& deps) {
  return [&process = deps.process](const std::string& line) { process.warn(line); };
}

LeaderCause cause_of(Ailment ailment) {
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
    api.deps.process.warn("this member is unfit to lead: " + describe(ailment));
    api.events.announce({.kind = event_kind::kUnfit,
                         .member = name,
                         .cause = to_string(cause_of(ailment)),
                         .text = name + " is unfit to lead: " + describe(ailment),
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

}  // namespace

Context::Context(ApiOptions options_in, ApiDependencies deps_in)
    : options(std::move(options_in)),
      deps(std::move(deps_in)),
      leases(lease_source, deps.applier, deps.clock.timer,
             {.has_room = [this] { return finisher.has_room(); }}),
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
      leader_changes({deps.node, events, deps.clock, [this](MemberId id) { return name_of(id); }},
                     options.self, options.election_timeout),
      lost_holds({deps.state, deps.applier, events, deps.clock, warning_log(deps)}),
      leader({deps.node, deps.clock, peer_services(deps),
              [this] { return deps.peers.why_no_leader(); },
              [this](MemberId peer) { return deps.peers.describe(peer); }},
             options.self, options.leader_timeout, options.limits.waiting_calls_max),
      forwarder(leader, deps.clock, [this] { return not_leader(); }),
      // A restored cluster has its revision only after its first command (state/restored.h). It has
      // no member records until then either, because publishing one is a command.
      barrier(deps.node, leader, deps.clock, options.limits.waiting_calls_max,
              [this] { return deps.state.epoch() == 0 || !deps.state.members().empty(); }),
      requests({.slow = options.slow_request, .log = warning_log(deps)}, deps.clock.now),
      scheduler(deps.applier, requests, deps.clock, options.limits.scan_keys_per_slice),
      locks(deps.state, deps.clock, options.limits.waiting_calls_max),
      peer_table({deps.node, deps.clock, peer_services(deps),
                  [this](MemberId peer) { return deps.peers.bulk_service_of(peer); },
                  [this](MemberId peer, std::uint16_t level) { return levels.note(peer, level); },
                  options.election_timeout, deps.peer_clocks}),
      space(deps.node, peer_table, [this]() -> const SpaceStatus& { return deps.disk.space(); }),
      succession({deps.node, deps.clock, peer_table,
                  [this](MemberId member) {
                    leader_changes.hands_over(LeaderCause::kPriority);
                    deps.process.inform(fmt::format(
                        "handing over to {}, which has a higher leader-priority", name_of(member)));
                  },
                  options.election_timeout},
                 options.leader_priority, options.leader_timeout),
      levels({deps.node, deps.state, deps.applier, leader, peer_table, events, deps.clock,
              [this](const raft::Fact& fact) { notify_upkeep(*this, fact); },
              [this](MemberId peer, const auto& why) { deps.peers.count_as_down(peer, why); },
              [this](MemberId id) { return name_of(id); },
              [this] { return deps.peers.listed_members().has_value(); }}),
      finisher(deps.state, deps.applier, scheduler, space, deps.clock,
               [this] { return deps.disk.store_is_nearly_full(); }),
      client_quotas(options.limits.clients, deps.clock.now),
      prefix_quotas(options.limits.prefixes, deps.state, deps.clock, warning_log(deps)),
      activity(std::make_shared<ClientActivity>(deps.clock.timer, options.seed)),
      audit(options.audit_log, {deps.clock, [this] { return name_of(options.self); },
                                warning_log(deps), deps.post, deps.run}),
      issuers(std::make_shared<Issuers>(
          options.jwt_issuers, options.jwt_audience,
          Issuers::Dependencies{deps.clock,
                                [this](const std::string& line) { deps.process.inform(line); },
                                warning_log(deps), deps.post, deps.run})),
      gate({deps.state, deps.node, barrier, client_quotas, audit, *issuers, deps.clock,
            &CertificateLogins::close_if_ended}),
      certificate_logins(std::make_shared<CertificateLogins>(*this)),
      throttle(deps.clock.now, deps.random),
      passwords(options.password_cost, {deps.post, deps.run, deps.random}),
      sasl(std::make_shared<Sasl>(
          options.sasl,
          Sasl::Dependencies{deps.clock, warning_log(deps), deps.post, deps.run, deps.random})),
      random(options.seed),
      fitness({deps.node, succession, peer_table, leader, barrier, deps.applier, deps.clock,
               [this](auto condition) { encode_condition(*this, condition); },
               [this] { follow_fitness(*this); },
               [this] { leader_changes.hands_over(cause_of(fitness.ailment())); },
               [this](const Status& status) { report_commits(*this, status); },
               options.election_timeout}),
      tree(std::make_shared<TreeHub>(*this)),
      before_applying(std::make_shared<Prefetcher>(deps.state, deps.node, deps.clock)),
      before_proposing(std::make_shared<Prefetcher>(deps.state, deps.node, deps.clock)) {
  scheduler.window().fix_size(options.limits.write_window_bytes);
}

Endpoint Context::endpoint() {
  return {.clock = deps.clock,
          .connect = [this](ClientPeer peer) { return client_capability(std::move(peer)); },
          .has_leader = [this] { return !deps.node.leader().is_zero(); },
          .leader_changed = [this] { return leader.changed(); },
          .fill_header = [this](schema::Header::Builder header) { fill(header); },
          .sends_clients_away = [this] { return drain.sends_clients_away(); },
          .streams_must_end = [this] { return drain.streams_must_end(); },
          .term_with_fit_followers = [this]() -> std::optional<Term> {
            if (!leader.is_local() || !succession.others_are_fit()) return std::nullopt;
            return deps.node.term();
          },
          .list_connection = [this](ClientPeer& peer) { return activity->list(peer); },
          .open_tree = [this] { return tree->open(); },
          .tree_counts = [this] { return tree->counts(); },
          .has_jobs = [this] { return !deps.state.jobs().all().empty(); },
          .direct_sink = [this](auto sink) { return watches.direct_sink(kj::mv(sink)); },
          .shared_watches = [this](auto& shared) { return watches.shared_watches(shared); },
          .only_waits =
              [this](LeaseId lease, Revision revision) {
                return deps.state.revision() >= revision && deps.state.lease_only_waits(lease);
              },
          .is_queued =
              [this](schema::Write::Reader acquire) {
                return is_queued_acquire(*this, acquire).promise();
              },
          .is_release = has_form_of_release,
          .own_rate = [this](std::string_view client) { return client_quotas.own_rate(client); }};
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
