// The Membership service: probe, change and progress. Any member accepts these calls and forwards
// them to the leader.
#include <capnp/message.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "service/api/admin/reconfigure.h"
#include "service/api/forward.h"
#include "service/api/service.h"

namespace coord::service {

namespace {

using ProbeCall =
    capnp::CallContext<schema::Membership::ProbeParams, schema::Membership::ProbeResults>;
using ChangeCall =
    capnp::CallContext<schema::Membership::ChangeParams, schema::Membership::ChangeResults>;
using ProgressCall =
    capnp::CallContext<schema::Membership::ProgressParams, schema::Membership::ProgressResults>;

constexpr milliseconds kConditionTimeout{500};

rpc::Task<Status> probe_locally(Context& api, ProbeCall call, Instant) {
  const std::string address = call.getParams().getPeerAddress();
  if (Status status = check_peer_address(address); !status.ok()) co_return status;
  const auto found = co_await probe(api, address);
  if (!found) co_return found.error();
  auto out = respond(api, call);
  auto identity = out.initIdentity();
  identity.setCluster(found->cluster.value());
  identity.setId(found->member.value());
  identity.setName(to_text(found->name));
  identity.setClientAddress(to_text(found->client_address));
  identity.setVersion(to_text(found->version));
  identity.setEmpty(found->empty);
  co_return Status::success();
}

rpc::Task<Status> change_locally(Context& api, ChangeCall call, Instant deadline) {
  const auto changed = co_await change_members(api, call.getParams().getChange(), deadline);
  if (!changed) co_return changed.error();
  auto out = respond(api, call);
  out.setMember(changed->member.value());
  out.setMade(changed->made);
  co_return Status::success();
}

schema::MemberProgress::Replication replication_of(const raft::PeerProgress& peer) {
  if (peer.snapshot) return schema::MemberProgress::Replication::SNAPSHOT;
  return peer.probing ? schema::MemberProgress::Replication::PROBE
                      : schema::MemberProgress::Replication::REPLICATE;
}

bool is_active(const raft::CoreStatus& core, MemberId id) {
  const auto peer = core.peers.find(id);
  return id == core.self || (peer != core.peers.end() && peer->second.recently_active);
}

// Why the member could not replace a voter that stops, which may be the leader.
std::string obstacle_of(const Context& api, const raft::CoreStatus& core, MemberId id,
                        schema::MemberCondition::Reader condition) {
  const raft::Configuration& configuration = core.configuration;
  if (configuration.is_joint() && std::ranges::count(configuration.voters, id) !=
                                      std::ranges::count(configuration.outgoing, id)) {
    return "is in the middle of a membership change";
  }
  if (condition.getRoom() == schema::MemberCondition::Room::NONE) return "has a full disk";
  for (const std::uint64_t other : condition.getUnreached()) {
    if (is_active(core, MemberId(other))) return "cannot reach " + api.name_of(MemberId(other));
  }
  return {};
}

// Fills in what only the member itself knows.
rpc::Task<void> add_condition(Context& api, const raft::CoreStatus& core,
                              schema::MemberProgress::Builder out, Instant deadline) {
  const MemberId id(out.getId());
  const auto add = [&](schema::MemberCondition::Reader condition) {
    std::string problem = condition.getClusterFileProblem();
    if (!problem.empty() && !api.deps.peers.listed_members())
      problem += "; the leader has no cluster-file";
    out.setClusterFileProblem(to_text(problem));
    out.setDraining(condition.getDraining());
    if (id == core.self && condition.getCommitsNothing()) {
      out.setCaughtUp(false);
      return out.setObstacle("has committed no write for several seconds");
    }
    if (!out.getCaughtUp()) return out.setObstacle(condition.getNoSnapshot());
    out.setObstacle(to_text(obstacle_of(api, core, id, condition)));
    out.setRestartRisk(condition.getRestartRisk());
  };
  if (id == core.self) {
    capnp::MallocMessageBuilder message;
    encode_condition(api, message.initRoot<schema::MemberCondition>());
    add(message.getRoot<schema::MemberCondition>());
    co_return;
  }
  auto service = api.deps.peers.service_of(id);
  KJ_IF_MAYBE (capability, service) {
    try {
      const auto response = co_await until<capnp::Response<schema::Forward::ConditionResults>>(
          api, deadline, capability->castAs<schema::Forward>().conditionRequest().send());
      add(response.getCondition());
      co_return;
    } catch (const kj::Exception&) {
      // Reported below.
    }
  }
  if (out.getCaughtUp()) out.setObstacle("does not answer the leader");
}

// Clients may depend on a listed learner, so a rolling restart must wait for it. Every version of
// `health --strict` fails for a learner that has an obstacle and has not caught up.
void require_learner(schema::MemberProgress::Builder learner) {
  if (learner.getObstacle().size() > 0) {
    learner.setCaughtUp(false);
  } else if (!learner.getRecentlyActive()) {
    learner.setCaughtUp(false);
    learner.setObstacle("is unreachable");
  } else if (!learner.getCaughtUp()) {
    learner.setObstacle("is catching up");
  }
}

rpc::Task<Status> progress_locally(Context& api, ProgressCall call, Instant deadline) {
  // Without the barrier, a deposed leader would report an outdated membership.
  const Status confirmed = co_await api.barrier.wait(deadline);
  if (!confirmed.ok()) co_return confirmed.error();
  const raft::CoreStatus core = api.deps.node.status();
  if (core.role != raft::RoleName::kLeader) co_return api.not_leader();
  auto out = respond(api, call);
  out.setLastIndex(core.last.index.value());
  if (const Status room = check_room_for_data(api); !room.ok())
    out.setNoRoom(to_text(room.error().message));
  const auto ids = core.configuration.members();
  auto list = out.initMembers(static_cast<unsigned>(ids.size()));
  for (unsigned i = 0; i < ids.size(); ++i) {
    list[i].setId(ids[i].value());
    const auto peer = core.peers.find(ids[i]);
    if (peer == core.peers.end()) {
      // The leader itself.
      list[i].setMatchIndex(core.last.index.value());
      list[i].setReplication(schema::MemberProgress::Replication::REPLICATE);
      list[i].setCaughtUp(true);
      list[i].setRecentlyActive(true);
      continue;
    }
    list[i].setMatchIndex(peer->second.match.value());
    list[i].setReplication(replication_of(peer->second));
    list[i].setCaughtUp(peer->second.caught_up);
    list[i].setRecentlyActive(peer->second.recently_active);
    if (!peer->second.recently_active) encode_outage(api, ids[i], list[i]);
  }
  // A member that has just stalled must not use up the caller's time.
  const Instant now = api.deps.clock.now();
  const Instant answer_by = now + std::min<Duration>((deadline - now) / 2, kConditionTimeout);
  std::vector<rpc::Task<void>> asked;
  for (auto member : list) {
    if (!member.getRecentlyActive()) continue;
    asked.push_back(add_condition(api, core, member, answer_by));
  }
  for (auto& asking : asked) co_await std::move(asking);
  for (auto member : list) {
    const MemberId id(member.getId());
    if (!core.configuration.is_voter(id) && api.deps.peers.lists_learner(api.name_of(id))) {
      require_learner(member);
    }
  }
  co_return Status::success();
}

kj::Promise<void> serve_probe(Context& api, Flow&, ProbeCall call, CallerPtr caller) {
  return serve_on_leader(api, call, *caller, probe_locally, [](auto& leader, auto params) {
    auto request = leader.probeRequest();
    request.setPeerAddress(params.getPeerAddress());
    return request;
  });
}

kj::Promise<void> serve_change(Context& api, Flow&, ChangeCall call, CallerPtr caller) {
  return serve_on_leader(api, call, *caller, change_locally, [](auto& leader, auto params) {
    auto request = leader.changeRequest();
    request.setChange(params.getChange());
    return request;
  });
}

kj::Promise<void> serve_progress(Context& api, Flow&, ProgressCall call, CallerPtr caller) {
  return serve_on_leader(api, call, *caller, progress_locally,
                         [](auto& leader, auto) { return leader.progressRequest(); });
}

class MembershipService final : public Service<schema::Membership> {
 public:
  using Service::Service;
  kj::Promise<void> probe(ProbeContext call) override {
    return pass(call, admin_rule("Membership.probe"), serve_probe, {.audited = true});
  }
  kj::Promise<void> change(ChangeContext call) override {
    return pass(call, admin_rule("Membership.change"), serve_change, {.audited = true});
  }
  kj::Promise<void> progress(ProgressContext call) override {
    return pass(call, also_for_members(user_rule("Membership.progress", 1, RuleBarrier::kAlways)),
                serve_progress);
  }
  kj::Promise<void> transfer(TransferContext call) override {
    return pass(call, admin_rule("Membership.transfer"), serve_leadership_transfer,
                {.audited = true});
  }
};

}  // namespace

kj::Own<schema::Membership::Server> membership_service(std::shared_ptr<ApiConnection> connection) {
  return kj::heap<MembershipService>(std::move(connection));
}

void encode_condition(const Context& api, schema::MemberCondition::Builder condition) {
  using Wire = schema::MemberCondition::Room;
  condition.setLevel(kFeatureLevel);
  api.deps.process.report(condition);
  condition.setPriority(api.fitness.is_resting() ? 0 : api.options.leader_priority);
  const auto in_ms = [](Duration time) {
    return static_cast<std::uint32_t>(std::min<std::int64_t>(time / milliseconds(1), UINT32_MAX));
  };
  condition.setStallMs(in_ms(api.fitness.stall_peak()));
  condition.setLogWriteMs(in_ms(api.fitness.log_write()));
  condition.setCommitsNothing(api.leader.is_local() && !api.fitness.check_commits().ok());
  condition.setDraining(api.drain.is_draining());
  condition.setStopping(api.drain.is_stopping());
  condition.setLeader(api.deps.node.leader().value());
  condition.setNoSnapshot(to_text(api.deps.disk.why_no_snapshot()));
  const raft::Configuration configuration = api.deps.node.status().configuration;
  std::vector<std::uint64_t> unreached;
  for (const MemberId id : configuration.members()) {
    if (id == api.options.self || !configuration.is_voter(id)) continue;
    const bool loses_calls = id == api.deps.node.leader() && api.leader.loses_calls();
    if (loses_calls || !api.peer_table.reaches(id)) unreached.push_back(id.value());
  }
  condition.setUnreached(kj::arrayPtr(std::as_const(unreached).data(), unreached.size()));
  const SpaceStatus& space_status = api.deps.disk.space();
  condition.setRoom(space_status.amount == SpaceStatus::Amount::kEnough  ? Wire::ENOUGH
                    : space_status.amount == SpaceStatus::Amount::kShort ? Wire::SHORT
                                                                         : Wire::NONE);
  condition.setNoRoom(to_text(space_status.reason));
}

}  // namespace coord::service
