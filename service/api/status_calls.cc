// The Cluster service: member list, status and health.
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "service/api/ask_members.h"
#include "service/api/calls.h"
#include "service/api/target_configuration.h"

namespace coord::service {

namespace {

constexpr std::uint32_t kStatusOfTimeoutMs = 1000;

schema::Role encode(raft::RoleName role) {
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
  out.setRole(learner ? schema::Role::LEARNER : encode(core.role));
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

// Removes the quotas on prefixes that the caller may not read, and the rates of other clients.
// Cap'n Proto zeroes what is replaced.
void hide_quotas(const Context& api, const Caller& caller, schema::MemberStatus::Builder status) {
  if (!api.gate.restricts(caller)) return;
  const auto all = status.disownQuotas();
  std::vector<schema::QuotaStatus::Reader> shown;
  for (const auto quota : all.getReader()) {
    const KeyRange keys{.kind = KeyRange::Kind::kPrefix, .begin = view(quota.getPrefix())};
    const std::string_view name = view(quota.getName());
    const bool may_see = name.ends_with("-rate")
                             ? name == "max-user-rate" && keys.begin == caller.user
                             : api.gate.may_read(caller, keys).ok();
    if (keys.begin.empty() || may_see) shown.push_back(quota);
  }
  auto list = status.initQuotas(list_size(shown.size()));
  for (unsigned i = 0; i < list.size(); ++i) list.setWithCaveats(i, shown[i]);
}

}  // namespace

void serve_members(Context& api, MembersCall call) {
  const auto configuration = api.deps.node.status().configuration;
  const auto ids = configuration.members();
  auto out = call.getResults();
  api.fill(out.initHeader());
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

void encode_status(const Context& api, schema::MemberStatus::Builder status) {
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
  status.setDraining(api.drain.is_draining());
  status.setLevelWaitsFor(to_text(api.levels.behind()));
  status.setVersion(to_text(api.options.version));
  std::vector<std::string> warnings = api.deps.process.warnings();
  if (!state.alarms().empty()) warnings.push_back(describe_alarms(api));
  encode(warnings, status.initWarnings(list_size(warnings.size())));
  encode_load(api.requests, status.initLoad());
  api.deps.process.report(status);
  encode_quotas(api.quotas(), status);
}

void serve_status(Context& api, StatusCall call, const Caller& caller) {
  auto out = call.getResults();
  api.fill(out.initHeader());
  encode_status(api, out.initStatus());
  hide_quotas(api, caller, out.getStatus());
}

rpc::Task<void> serve_status_of(Context& api, StatusOfCall call, CallerPtr caller) {
  const MemberId member(call.getParams().getMember());
  const std::uint32_t timeout_ms = call.getParams().getDeadlineMs();
  const Instant deadline = api.deadline(timeout_ms == 0 ? kStatusOfTimeoutMs : timeout_ms);
  auto asking = ask_member<schema::Forward::StatusResults>(
      api, member, deadline, [](schema::Forward::Client& peer) { return peer.statusRequest(); });
  const auto answer = co_await kj::mv(asking);
  if (answer.response == nullptr) co_return refuse(api, call, answer.error);
  call.getResults().setStatus(answer.response->getStatus());
  api.fill(call.getResults().initHeader());
  hide_quotas(api, *caller, call.getResults().getStatus());
}

rpc::Task<void> serve_health(Context& api, HealthCall call) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  Status status;
  const auto idle = api.deps.peers.why_not_serving();
  if (idle) {
    status = make_error(ErrorCode::kNoQuorum, "{}", *idle);
  } else if (const Status open = api.gate.check_open(); !open.ok()) {
    status = open;
  } else if (call.getParams().getLinearizable()) {
    auto barrier = api.barrier.wait(deadline);
    status = co_await std::move(barrier);
  } else if (api.deps.node.leader().is_zero()) {
    status = make_error(ErrorCode::kNoQuorum, "{}", api.deps.peers.why_no_leader());
  }
  auto out = call.getResults();
  api.fill(out.initHeader());
  out.setHealthy(status.ok());
  if (!status.ok()) out.setReason(to_text(status.error().message));
}

}  // namespace coord::service
