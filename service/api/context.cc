#include "service/api/context.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/tree/hub.h"

namespace coord::service {

Context::Context(ApiOptions options_in, ApiDependencies deps_in)
    : options(std::move(options_in)),
      deps(std::move(deps_in)),
      validator(options.limits),
      limits_of_etcd(etcd_limits(options.limits)),
      etcd_validator(limits_of_etcd),
      events({deps.node, deps.clock, deps.peer_service}),
      leader_changes({deps.node, events, deps.clock, [this](MemberId id) { return name_of(id); }},
                     options.self, options.election_timeout),
      leader({deps.node, deps.clock, deps.peer_service, deps.why_no_leader, deps.describe},
             options.self, options.leader_timeout, options.limits.waiting_calls_max),
      forwarder(leader, deps.clock, [this] { return not_leader(); }),
      // A restored cluster has its revision only after its first command (state/restored.h). It has
      // no member records until then either, because publishing one is a command.
      barrier(deps.node, leader, deps.clock, options.limits.waiting_calls_max,
              [this] { return deps.state.epoch() == 0 || !deps.state.members().empty(); }),
      scheduler(deps.applier, deps.clock, options.limits.scan_keys_per_slice),
      locks(deps.state, deps.clock, options.limits.waiting_calls_max),
      succession({deps.node, deps.clock, deps.peer_service,
                  [this](MemberId member) {
                    leader_changes.hands_over(LeaderCause::kPriority);
                    deps.inform(fmt::format(
                        "handing over to {}, which has a higher leader-priority", name_of(member)));
                  },
                  options.election_timeout},
                 options.leader_priority, options.leader_timeout),
      levels({deps.node, deps.state, deps.applier, deps.clock, deps.peer_service,
              [this](MemberId member) { return name_of(member); }, deps.space_status, &succession}),
      finisher(deps.state, deps.applier, scheduler, levels, deps.clock),
      client_quotas(options.limits.clients, deps.clock.now),
      prefix_quotas(options.limits.prefixes, deps.state, deps.clock, deps.warn),
      requests({.slow = options.slow_request, .log = deps.warn}, deps.clock.now),
      activity(std::make_shared<ClientActivity>(deps.clock.timer, options.seed)),
      audit(options.audit_log,
            {deps.clock, [this] { return name_of(options.self); }, deps.warn, deps.post, deps.run}),
      gate({deps.state, deps.node, barrier, client_quotas, audit, deps.clock}),
      throttle(deps.clock.now, deps.random),
      passwords(options.password_cost, {deps.post, deps.run, deps.random}),
      random(options.seed),
      tree(std::make_shared<TreeHub>(*this)) {}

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
  requests.count_error(error.code);
  encode(error, failure);
}

std::vector<QuotaUsage> Context::quotas() const {
  std::vector<QuotaUsage> all = client_quotas.usage();
  const WatchTable& watches = tree->watches();
  if (options.limits.clients.tree_watches != 0 && watches.size() + watches.refused() > 0) {
    all.push_back({.name = "zookeeper-max-watches",
                   .limit = options.limits.clients.tree_watches,
                   .used = watches.size(),
                   .refused = watches.refused()});
  }
  for (QuotaUsage& quota : prefix_quotas.usage()) all.push_back(std::move(quota));
  return all;
}

Error Context::not_leader() const {
  const MemberId leads = deps.node.leader();
  if (leads.is_zero()) return make_error(ErrorCode::kNotLeader, "this member knows of no leader");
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
  leader_changes.on_fact(fact);
  leader.on_fact(fact);
  levels.on_fact(fact);
  finisher.on_fact(fact);
  tree->sweeper().on_fact(fact);
  succession.on_fact(fact);
  drain.on_fact(fact);
}

rpc::Task<Result<Index>> read_index(Context& api, Duration timeout) {
  Index index;
  auto barrier = api.barrier.wait(api.deps.clock.now() + timeout, &index);
  const Status status = co_await std::move(barrier);
  if (!status.ok()) co_return status.error();
  co_return index;
}

rpc::Task<Status> await_level(Context& api, std::uint16_t level, std::string_view what,
                              Instant deadline) {
  if (api.deps.state.level() >= level) co_return Status::success();
  // The wait starts once there is a leader, whose poll of the members takes at most 2 s.
  auto barrier = api.barrier.wait(deadline);
  const Status current = co_await std::move(barrier);
  if (!current.ok()) co_return current;
  const Clock& clock = api.deps.clock;
  // The client should learn the cause, rather than time out.
  const Instant end = clock.now() + std::min<Duration>(seconds(2), (deadline - clock.now()) / 2);
  while (api.deps.state.level() < level && clock.now() < end) {
    co_await clock.timer.afterDelay(5 * kj::MILLISECONDS);
  }
  co_return api.levels.require(level, what);
}

}  // namespace coord::service
