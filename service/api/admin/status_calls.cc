// The Cluster service: member list, status, health and events. Each reports this member's own view,
// or that of the members in reach, and responds even without a leader.
#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "service/api/admin/target_configuration.h"
#include "service/api/ask_members.h"
#include "service/api/service.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

using MembersCall =
    capnp::CallContext<schema::Cluster::MembersParams, schema::Cluster::MembersResults>;
using StatusCall =
    capnp::CallContext<schema::Cluster::StatusParams, schema::Cluster::StatusResults>;
using StatusOfCall =
    capnp::CallContext<schema::Cluster::StatusOfParams, schema::Cluster::StatusOfResults>;
using HealthCall =
    capnp::CallContext<schema::Cluster::HealthParams, schema::Cluster::HealthResults>;
using EventsCall =
    capnp::CallContext<schema::Cluster::EventsParams, schema::Cluster::EventsResults>;

constexpr std::uint32_t kStatusOfTimeoutMs = 1000;
constexpr std::uint32_t kEventsByDefault = 100;
constexpr std::uint32_t kEventsPerCallMax = 1000;

schema::Role encode_raft_role(raft::RoleName role) {
  switch (role) {
    case raft::RoleName::kFollower:
      return schema::Role::FOLLOWER;
    case raft::RoleName::kPreCandidate:
      return schema::Role::PRECANDIDATE;
    case raft::RoleName::kCandidate:
      return schema::Role::CANDIDATE;
    case raft::RoleName::kLeader:
      return schema::Role::LEADER;
  }
  return schema::Role::FOLLOWER;
}

void encode_member(const Context& api, const raft::Configuration& configuration, MemberId id,
                   schema::MemberInfo::Builder out) {
  MemberRecord record = api.member(id);
  // The configuration's address is the one that peers dial, so it overrides the published one.
  const auto address = configuration.addresses.find(id);
  if (address != configuration.addresses.end()) record.peer_address = address->second;
  coord::service::encode(record, out);
  out.setLearner(is_learner(configuration, id));
  encode_outage(api, id, out);
}

void encode_consensus(const raft::CoreStatus& core, schema::MemberStatus::Builder out) {
  const bool learner = is_learner(core.configuration, core.self);
  out.setRole(learner ? schema::Role::LEARNER : encode_raft_role(core.role));
  out.setTerm(core.term.value());
  out.setLeader(core.leader.value());
  out.setCommitIndex(core.commit.value());
  out.setLastIndex(core.last.index.value());
}

void encode_load(const RequestStats& requests, schema::MemberLoad::Builder out) {
  const auto& bounds_us = DurationHistogram::kBoundsUs;
  auto bounds = out.initBoundsUs(list_size(bounds_us.size()));
  for (unsigned i = 0; i < bounds.size(); ++i) {
    bounds.set(i, static_cast<std::uint64_t>(bounds_us[i]));
  }
  auto served = out.initRequests(bounds.size() + 1);
  out.initLogSyncs(bounds.size() + 1);
  for (unsigned i = 0; i < served.size(); ++i) {
    for (std::size_t operation = 0; operation < kOperations; ++operation) {
      served.set(i, served[i] + requests.latency(static_cast<Operation>(operation)).buckets[i]);
    }
  }
  for (const auto& [code, count] : requests.errors()) {
    out.setFailedRequests(out.getFailedRequests() + count);
  }
}

void encode_quotas(const std::vector<QuotaUsage>& quotas, schema::MemberStatus::Builder out) {
  auto list = out.initQuotas(static_cast<unsigned>(quotas.size()));
  for (unsigned i = 0; i < list.size(); ++i) {
    list[i].setName(to_text(std::string(quotas[i].name)));
    list[i].setPrefix(to_data(quotas[i].prefix));
    list[i].setLimit(quotas[i].limit);
    list[i].setUsed(quotas[i].used);
    list[i].setRefused(quotas[i].refused);
  }
}

// Narrows a user's status before it is bounded, so that it has that user's quotas among thousands.
QuotaScope quota_scope(const AccessControl& access, const std::string& name) {
  std::vector<Rule> rules = {{.kind = KeyRange::Kind::kHalfOpen, .end = std::string(1, '\0')},
                             {.begin = std::string(kLockMirrorPrefix)},
                             {.begin = std::string(kElectionMirrorPrefix)}};
  if (const UserRecord* user = access.user(name)) {
    for (const std::string& role : user->roles) {
      for (const Rule& rule : access.role(role)->rules) {
        if (!rule.deny && (rule.right == Right::kRead || rule.right == Right::kLock))
          rules.emplace_back(rule).right = Right::kRead;
      }
    }
  }
  const RuleIndex index(rules);
  const auto names = index.allowed(Right::kRead);
  return {name, std::vector(names.begin(), names.end())};
}

// Removes the quotas on prefixes that the caller may neither read nor lock, and those of others.
// Cap'n Proto zeroes what is replaced.
void hide_quotas(const Gate& gate, const Caller& caller, schema::MemberStatus::Builder status) {
  if (!gate.restricts(caller)) return;
  const auto all = status.disownQuotas();
  std::vector<schema::QuotaStatus::Reader> shown;
  for (const auto quota : all.getReader()) {
    const KeyRange keys{.kind = KeyRange::Kind::kPrefix, .begin = view(quota.getPrefix())};
    const std::string_view name = view(quota.getName());
    const bool may_see = name.starts_with("max-prefix-")
                             ? gate.has_read_right(caller, keys).ok() ||
                                   gate.may_lock(caller, keys, /*elections=*/false).ok()
                             : name.starts_with("max-user-") && keys.begin == caller.user;
    if (keys.begin.empty() || may_see) shown.push_back(quota);
  }
  auto list = status.initQuotas(list_size(shown.size()));
  for (unsigned i = 0; i < list.size(); ++i) list.setWithCaveats(i, shown[i]);
}

void serve_members(Context& api, Flow&, MembersCall call, CallerPtr) {
  const auto configuration = api.deps.node.status().configuration;
  const auto ids = configuration.members();
  auto out = respond(api, call);
  if (ids.empty()) {
    // Clients call this first. They must not mistake a server that has not joined for a member.
    const auto idle = api.deps.peers.why_not_serving();
    return api.fail(
        make_error(ErrorCode::kNoQuorum, "{}", idle.value_or("this server is not a member")),
        out.initFailure());
  }
  out.setLeader(api.deps.node.leader().value());
  auto list = out.initMembers(static_cast<unsigned>(ids.size()));
  for (unsigned i = 0; i < ids.size(); ++i) encode_member(api, configuration, ids[i], list[i]);
}

void serve_status(Context& api, Flow&, StatusCall call, CallerPtr caller) {
  auto out = respond(api, call);
  const QuotaScope scope = quota_scope(api.deps.state.access(), caller->user);
  encode_status(api, out.initStatus(), api.gate.restricts(*caller) ? &scope : nullptr);
  hide_quotas(api.gate, *caller, out.getStatus());
}

rpc::Task<void> serve_status_of(Context& api, Flow&, StatusOfCall call, CallerPtr caller) {
  const MemberId member(call.getParams().getMember());
  const std::uint32_t timeout_ms = call.getParams().getDeadlineMs();
  const Instant deadline = api.deadline(timeout_ms == 0 ? kStatusOfTimeoutMs : timeout_ms);
  const auto answer = co_await ask_member<schema::Forward::StatusResults>(
      api, member, deadline, [](schema::Forward::Client& peer) { return peer.statusRequest(); });
  if (answer.response == nullptr) co_return refuse(api, call, answer.error);
  call.getResults().setStatus(answer.response->getStatus());
  api.fill(call.getResults().initHeader());
  hide_quotas(api.gate, *caller, call.getResults().getStatus());
}

rpc::Task<void> serve_health(Context& api, Flow&, HealthCall call, CallerPtr caller) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  Status status;
  const auto idle = api.deps.peers.why_not_serving();
  if (idle) {
    status = make_error(ErrorCode::kNoQuorum, "{}", *idle);
  } else if (const Status open = api.gate.check_open(); !open.ok()) {
    status = open;
  } else if (const Status commits = api.fitness.check_commits();
             !commits.ok() && !caller->origin->getEtcd()) {
    status = commits;  // etcd's front end uses this call as a read barrier
  } else if (call.getParams().getLinearizable()) {
    status = co_await api.barrier.wait(deadline);
  } else if (api.deps.node.leader().is_zero()) {
    status = make_error(ErrorCode::kNoQuorum, "{}", api.deps.peers.why_no_leader());
  }
  auto out = respond(api, call);
  out.setHealthy(status.ok());
  if (!status.ok()) out.setReason(to_text(status.error().message));
}

rpc::Task<void> serve_events(Context& api, Flow&, EventsCall call, CallerPtr caller) {
  const auto params = call.getParams();
  const std::uint64_t now = api.deps.clock.wall_ms();
  const std::uint64_t since =
      params.getAgo() ? now - std::min(now, params.getSinceMs()) : params.getSinceMs();
  const std::size_t limit =
      params.getLimit() == 0 ? kEventsByDefault : std::min(params.getLimit(), kEventsPerCallMax);
  const auto answers = co_await ask_members<schema::Forward::EventsResults>(
      api, {}, [](schema::Forward::Client& member) { return member.eventsRequest(); });
  std::vector<ClusterEvent> records;
  for (const auto& answer : answers) {
    if (!answer.response) continue;
    for (const auto record : answer.response->getEvents()) {
      records.push_back(decode_event(record));
      records.back().seen_by.push_back(answer.name);
    }
  }
  std::vector<ClusterEvent> events = merge_events(std::move(records));
  // Settings name prefixes, users and hosts.
  const bool is_admin = api.gate.may_administer(*caller).ok();
  std::erase_if(events, [&](const ClusterEvent& event) {
    return event.time_ms < since || (!is_admin && event.kind == event_kind::kSetting);
  });
  auto out = respond(api, call);
  out.setMore(events.size() > limit);
  const UserRecord* user = api.deps.state.access().user(caller->user);
  auto list = out.initEvents(list_size(std::min(events.size(), limit)));
  for (unsigned i = 0; i < list.size(); ++i) {
    ClusterEvent& event = events[i];
    // The users who may show the lease.
    if (is_admin || (user != nullptr && user->added_at == event.owner_added_at)) {
      event.text = event.text_with_names();
    }
    event.names.clear();
    event.owner_added_at = {};
    encode(event, list[i]);
  }
  encode_missing(answers, out);
}

class ClusterService final : public Service<schema::Cluster> {
 public:
  using Service::Service;
  kj::Promise<void> members(MembersContext call) override {
    return pass(call, also_for_members(user_rule("Cluster.members", kFree)), serve_members);
  }
  kj::Promise<void> status(StatusContext call) override {
    return pass(call, also_for_members(user_rule("Cluster.status", kFree)), serve_status);
  }
  kj::Promise<void> statusOf(StatusOfContext call) override {
    return pass(call, also_for_members(user_rule("Cluster.statusOf")), serve_status_of);
  }
  kj::Promise<void> events(EventsContext call) override {
    return pass(call, also_for_members(user_rule("Cluster.events")), serve_events);
  }
  kj::Promise<void> health(HealthContext call) override {
    CallRule rule = open_rule("Cluster.health");
    rule.is_health_check = true;
    return pass(call, rule, serve_health);
  }
};

}  // namespace

kj::Own<schema::Cluster::Server> cluster_service(std::shared_ptr<ApiConnection> connection) {
  return kj::heap<ClusterService>(std::move(connection));
}

void encode_status(const Context& api, schema::MemberStatus::Builder status,
                   const QuotaScope* scope) {
  const State& state = api.deps.state;
  const auto core = api.deps.node.status();
  encode_member(api, core.configuration, api.options.self, status.initInfo());
  encode_consensus(core, status);
  status.setAppliedIndex(api.deps.node.applied().value());
  status.setRevision(state.revision().value());
  status.setCompactRevision(state.compacted().value());
  status.setLeases(state.lease_count());
  status.setDigest(state.position().digest);
  status.setLevel(state.level());
  status.setLevelKnown(kFeatureLevel);
  status.setOldestVersion(oldest_version(state.level()));
  status.setDraining(api.drain.is_draining());
  status.setVersion(to_text(api.options.version));
  std::vector<std::string> warnings = api.deps.process.warnings();
  if (const Ailment ailment = api.fitness.ailment(); ailment != Ailment::kNone) {
    warnings.push_back("this member is unfit to lead: " + api.fitness.describe(ailment));
  }
  if (const Status commits = api.fitness.check_commits(); !commits.ok() && api.leader.is_local())
    warnings.push_back(commits.error().message);
  for (const MemberId peer : api.levels.too_old())
    warnings.push_back("a member is too old, and counts as down: " + api.deps.peers.describe(peer));
  if (!state.alarms().empty()) warnings.push_back(describe_alarms(api));
  api.requests.add_warnings(warnings);
  encode(warnings, status.initWarnings(list_size(warnings.size())));
  encode_load(api.requests, status.initLoad());
  api.deps.process.report(status);
  encode_quotas(api.quotas(scope), status);
}

}  // namespace coord::service
