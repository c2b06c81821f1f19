#include "service/api/admin/reconfigure.h"

#include <capnp/message.h>
#include <fmt/ranges.h>
#include <kj/common.h>

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/printable.h"
#include "schema/rpc/net/socket_address.h"
#include "service/api/admin/target_configuration.h"
#include "service/api/calls.h"

namespace coord::service {

namespace {

constexpr milliseconds kConfigurationPoll{1};

// The active configuration, or an error if this member cannot change it now.
Result<raft::Configuration> configuration_of_leader(const Context& api) {
  raft::CoreStatus core = api.deps.node.status();
  if (core.role != raft::RoleName::kLeader) return api.not_leader();
  if (core.configuration.is_joint()) {
    return make_error(ErrorCode::kChangeInFlight, "another membership change is in progress");
  }
  return std::move(core.configuration);
}

MemberName names(const Context& api) {
  return [&api](MemberId id) { return api.name_of(id); };
}

// --- Adding a member -----------------------------------------------------------------------------

Status check(const Context& api, schema::NewMember::Reader wanted) {
  if (wanted.getName().size() == 0 || wanted.getName().size() > api.options.limits.name_bytes_max) {
    return make_error(ErrorCode::kInvalidArgument, "the member's name is empty or too long");
  }
  return check_peer_address(wanted.getPeerAddress());
}

// Checks that the server found at `address` may be added as the requested member.
Status check(const Context& api, const raft::Configuration& configuration,
             const std::string& wanted_name, const std::string& address,
             const raft::Identification& found) {
  if (found.cluster != api.options.cluster) {
    return make_error(
        ErrorCode::kWrongCluster,
        "the member at {} belongs to another cluster ({:016x}, this is {:016x}): start "
        "it with an empty data directory and --join",
        address, found.cluster.value(), api.options.cluster.value());
  }
  if (found.name != wanted_name) {
    return make_error(ErrorCode::kWrongMember, "the member at {} is named '{}', not '{}'", address,
                      found.name, wanted_name);
  }
  for (const MemberId id : configuration.members()) {
    if (id == found.member || api.member(id).name != wanted_name) continue;
    return make_error(ErrorCode::kMemberExists, "the cluster has a member named '{}' already",
                      wanted_name);
  }
  if (Status status = api.levels.check_newcomer(address, found); !status.ok()) return status;
  if (configuration.contains(found.member)) return {};
  if (api.deps.state.was_removed(found.member)) {
    return make_error(ErrorCode::kMemberRemoved,
                      "the member at {} was removed from this cluster: start it with an empty data "
                      "directory and --join",
                      address);
  }
  if (!found.empty) {
    return make_error(
        ErrorCode::kWrongMember,
        "the member at {} has data already: start it with an empty data directory and "
        "--join",
        address);
  }
  return {};
}

// Publishes the new member's name and addresses for clients, before it can do so itself.
rpc::Task<Status> publish(Context& api, const raft::Identification& found,
                          const std::string& address, Instant deadline) {
  capnp::MallocMessageBuilder message;
  auto record = message.initRoot<schema::MemberInfo>();
  record.setId(found.member.value());
  record.setName(to_text(found.name));
  record.setPeerAddress(to_text(address));
  record.setClientAddress(to_text(found.client_address));
  co_return co_await publish_locally(api, record.asReader(), deadline);
}

Result<MemberPlan> plan_new_member(const Context& api, const raft::Configuration& now,
                                   schema::NewMember::Reader wanted,
                                   const raft::Identification& found) {
  const std::string address = wanted.getPeerAddress();
  if (Status status = check(api, now, wanted.getName(), address, found); !status.ok()) {
    return status.error();
  }
  return plan_learner(now, found.member, address, names(api));
}

// --- Making a change -----------------------------------------------------------------------------

Status check_against_file(const Context& api, schema::MemberChange::Reader change) {
  const auto file = api.deps.peers.listed_members();
  if (!file) return {};
  const auto& listed = *file;
  const auto lists = [&listed](const std::string& name, const std::string& address) {
    return listed.contains(name) && listed.at(name) == address;
  };
  const auto is_listed = [&](std::uint64_t id) {
    return api.deps.node.status().configuration.contains(MemberId(id)) &&
           listed.contains(api.name_of(MemberId(id)));
  };
  const auto must_not_vote = [&api](std::uint64_t id) {
    return api.deps.peers.lists_learner(api.name_of(MemberId(id)));
  };
  bool agrees = true;
  if (change.isAddLearner()) {
    agrees = lists(change.getAddLearner().getName(), change.getAddLearner().getPeerAddress());
  } else if (change.isReserve()) {
    agrees = false;
  } else if (change.isUpdateAddress()) {
    const auto wanted = change.getUpdateAddress();
    agrees = lists(api.name_of(MemberId(wanted.getId())), wanted.getPeerAddress());
  } else if (change.isPromote()) {
    agrees = is_listed(change.getPromote()) && !must_not_vote(change.getPromote());
  } else if (change.isRemove()) {
    agrees = !is_listed(change.getRemove());
  } else if (change.isReplace()) {
    agrees =
        !is_listed(change.getReplace().getOld()) && !must_not_vote(change.getReplace().getNew());
  }
  if (agrees || listed.empty()) return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "this change contradicts the cluster file, which the members follow: edit that "
                    "file on all of them instead. To replace a member's data, empty its data "
                    "directory");
}

// Probes the address in the change, if it has one. Planning needs the result.
rpc::Task<Result<std::optional<raft::Identification>>> probe_address(
    Context& api, schema::MemberChange::Reader change) {
  if (change.isAddLearner()) {
    const auto wanted = change.getAddLearner();
    if (Status status = check(api, wanted); !status.ok()) co_return status.error();
    const std::string address = wanted.getPeerAddress();
    const auto found = co_await probe(api, address);
    if (!found) co_return found.error();
    co_return std::optional<raft::Identification>(*found);
  }
  if (change.isReserve()) {
    if (Status status = check_peer_address(change.getReserve()); !status.ok()) {
      co_return status.error();
    }
    // A stand-in without a name. Its 63 random bits do not collide with a removed member's id.
    raft::Identification nobody;
    nobody.member = MemberId(std::max<std::uint64_t>(api.random.next() >> 1, 1));
    co_return std::optional<raft::Identification>(std::move(nobody));
  }
  if (change.isUpdateAddress()) {
    const MemberId id(change.getUpdateAddress().getId());
    const std::string address = change.getUpdateAddress().getPeerAddress();
    if (Status status = check_peer_address(address); !status.ok()) co_return status.error();
    // The member need not be listening there yet, but no other server may be.
    const auto found = co_await probe(api, address);
    if (!found && found.error().code == ErrorCode::kOverloaded) co_return found.error();
    if (found.ok() && (found->member != id || found->cluster != api.options.cluster)) {
      co_return make_error(ErrorCode::kWrongMember, "the server at {} is not {} but '{}'", address,
                           api.name_of(id), found->name);
    }
  }
  co_return std::optional<raft::Identification>();
}

Result<MemberPlan> plan_change(const Context& api, schema::MemberChange::Reader change,
                               const std::optional<raft::Identification>& found) {
  const auto now = configuration_of_leader(api);
  if (!now) return now.error();
  if (change.isAddLearner()) return plan_new_member(api, *now, change.getAddLearner(), *found);
  if (change.isReserve()) return plan_learner(*now, found->member, change.getReserve(), names(api));
  if (change.isPromote()) return plan_promotion(*now, MemberId(change.getPromote()), names(api));
  if (change.isRemove()) return plan_removal(*now, MemberId(change.getRemove()), names(api));
  if (change.isReplace()) {
    const ReplacedMember ids{MemberId(change.getReplace().getOld()),
                             MemberId(change.getReplace().getNew())};
    return plan_replacement(*now, ids, names(api));
  }
  if (change.isUpdateAddress()) {
    const auto wanted = change.getUpdateAddress();
    return plan_address(*now, MemberId(wanted.getId()), wanted.getPeerAddress(), names(api));
  }
  return make_error(ErrorCode::kUnsupported, "this member does not support that membership change");
}

// Whether the result only reports the current membership (no-op, not found, already exists).
bool only_reports_membership(const Result<MemberPlan>& plan) {
  if (plan.ok()) return !plan->target;
  return plan.error().code == ErrorCode::kMemberNotFound ||
         plan.error().code == ErrorCode::kMemberExists;
}

// Returns the index of the active configuration, once it is committed and a read barrier has shown
// that no other leader replaced it before this call. Otherwise it could still be rolled back: a
// deposed leader keeps using the configuration that it appended last.
rpc::Task<Result<Index>> committed_configuration(Context& api, Instant deadline) {
  const Status confirmed = co_await api.barrier.wait(deadline);
  if (!confirmed.ok()) co_return confirmed.error();
  for (;;) {
    const raft::CoreStatus core = api.deps.node.status();
    if (core.role != raft::RoleName::kLeader) co_return api.not_leader();
    if (api.deps.node.applied() >= core.configuration_index) co_return core.configuration_index;
    if (api.deps.clock.now() >= deadline) break;
    co_await api.deps.clock.timer.afterDelay(kConfigurationPoll.count() * kj::MILLISECONDS);
  }
  co_return make_error(ErrorCode::kDeadlineExceeded,
                       "the current configuration was not committed in time");
}

std::vector<std::string> names_of(const Context& api, const std::vector<MemberId>& ids) {
  std::vector<std::string> all;
  for (const MemberId id : ids) all.push_back(api.name_of(id));
  return all;
}

Error not_caught_up(const Context& api, const raft::CoreStatus& core,
                    const raft::Configuration& target) {
  for (const MemberId id : target.voters) {
    const auto peer = core.peers.find(id);
    if (core.configuration.is_voter(id) || peer == core.peers.end() || peer->second.caught_up) {
      continue;
    }
    return make_error(ErrorCode::kNotCaughtUp,
                      "{} has not caught up: its log is known to reach {}, the leader's {}",
                      api.name_of(id), peer->second.match, core.last.index);
  }
  return make_error(ErrorCode::kNotCaughtUp, "a new voter has not caught up");
}

Error would_lose_quorum(const Context& api, const raft::CoreStatus& core,
                        const raft::Configuration& target) {
  std::vector<MemberId> unreachable;
  for (const MemberId id : target.voters) {
    const auto peer = core.peers.find(id);
    if (peer != core.peers.end() && !peer->second.recently_active) unreachable.push_back(id);
  }
  return make_error(ErrorCode::kWouldLoseQuorum,
                    "the voters would be {}, and of these {} cannot be reached: the cluster would "
                    "lose its quorum",
                    fmt::join(names_of(api, target.voters), ", "),
                    fmt::join(names_of(api, unreachable), ", "));
}

// Adds member names and details to an error from the core.
Error explain(const Context& api, Error error, const raft::Configuration& target) {
  const raft::CoreStatus core = api.deps.node.status();
  if (error.code == ErrorCode::kNotCaughtUp) return not_caught_up(api, core, target);
  if (error.code == ErrorCode::kWouldLoseQuorum) return would_lose_quorum(api, core, target);
  return error;
}

// Waits until this or a later leader has left the joint configuration that starts a voter change.
rpc::Task<Status> joint_configuration_left(Context& api, Instant deadline) {
  for (;;) {
    const raft::CoreStatus core = api.deps.node.status();
    if (!core.configuration.is_joint() && api.deps.node.applied() >= core.configuration_index) {
      co_return Status::success();
    }
    if (api.deps.clock.now() >= deadline) break;
    co_await api.deps.clock.timer.afterDelay(kConfigurationPoll.count() * kj::MILLISECONDS);
  }
  Error error = make_error(ErrorCode::kDeadlineExceeded,
                           "the change is committed, but the joint configuration is still active");
  error.outcome = Outcome::kUnknown;
  co_return error;
}

constexpr std::size_t kProbesMax = 16;
// How long to wait for a server that may not exist.
constexpr milliseconds kProbeTimeout{2000};

Error too_many_probes() {
  return make_overload(ErrorCause::kAdministration, kProbeTimeout,
                       "{} addresses are already being probed", kProbesMax);
}

// A learner that merely has no record may be running under an id of its own.
bool is_reserved(const State& state, MemberId id) {
  return std::ranges::any_of(state.members(), [id](const MemberRecord& record) {
    return record.id == id && record.name.empty();
  });
}

// Decides a claim, and completes `found` with its ids. This leader must have applied all entries of
// earlier terms, so the state shows their claims. Those of its own term are in Context::claims,
// even while they are not committed.
Status grant_place(Context& api, const std::string& address, raft::Identification& found) {
  const raft::CoreStatus core = api.deps.node.status();
  const auto& addresses = core.configuration.addresses;
  const auto place = std::ranges::find_if(
      addresses, [&address](const auto& member) { return member.second == address; });
  if (place == addresses.end()) {
    return make_error(ErrorCode::kMemberNotFound, "the cluster has no member at {}", address);
  }
  found.cluster = api.options.cluster;
  found.member = place->first;
  const auto key = std::pair(core.term, found.member);
  const auto claim = api.claims.find(key);
  if (claim == api.claims.end() ? !is_reserved(api.deps.state, found.member)
                                : claim->second != found.incarnation) {
    return make_error(ErrorCode::kMemberExists,
                      "{} at {} has been started before, with another data directory",
                      api.name_of(found.member), address);
  }
  Status status = check(api, core.configuration, found.name, address, found);
  if (status.ok()) api.claims.emplace(key, found.incarnation);
  return status;
}

}  // namespace

rpc::Task<Result<raft::Place>> claim_place(Context& api, std::string address,
                                           Incarnation incarnation) {
  if (!api.leader.is_local()) co_return api.not_leader();
  if (Status status = check_peer_address(address); !status.ok()) co_return status.error();
  const Term term = api.deps.node.term();
  const Instant deadline = api.deadline(0);
  auto found = co_await probe(api, address);
  if (!found) co_return found.error();
  if (found->incarnation != incarnation || found->name.empty()) {
    co_return make_error(ErrorCode::kWrongMember, "another server answers at {}", address);
  }
  const auto index = co_await committed_configuration(api, deadline);
  if (!index) co_return index.error();
  if (api.deps.node.term() != term) co_return api.not_leader();
  if (Status status = grant_place(api, address, *found); !status.ok()) co_return status.error();
  // The name in the committed record is what ends the reservation for later leaders.
  const Status published = co_await publish(api, *found, address, deadline);
  if (!published.ok()) co_return published.error();
  co_return raft::Place{found->cluster, found->member};
}

rpc::Task<Result<ChangedMembers>> change_members(Context& api, schema::MemberChange::Reader change,
                                                 Instant deadline, ChangeSource source) {
  if (source == ChangeSource::kCaller) {
    if (Status status = check_against_file(api, change); !status.ok()) co_return status.error();
  }
  auto found = co_await probe_address(api, change);
  if (!found) co_return found.error();
  // A server has entries if an earlier leader added it in an entry that was never committed.
  if (source == ChangeSource::kClusterFile && *found) (*found)->empty = true;
  bool published = !found->has_value();
  std::optional<Index> committed;
  // Plan again after every wait, because the configuration may have changed.
  for (;;) {
    const auto plan = plan_change(api, change, *found);
    if (only_reports_membership(plan)) {
      if (committed == api.deps.node.status().configuration_index) {
        if (!plan) co_return plan.error();
        co_return ChangedMembers{.member = plan->member, .made = false};
      }
      const auto index = co_await committed_configuration(api, deadline);
      if (!index) co_return index.error();
      committed = *index;
      continue;
    }
    if (!plan) co_return plan.error();
    if (!published) {
      const std::string address = plan->target->addresses.at(plan->member);
      const Status status = co_await publish(api, **found, address, deadline);
      if (!status.ok()) co_return status.error();
      published = true;
      continue;
    }
    const auto place = api.deps.node.change_configuration(*plan->target);
    if (!place) co_return explain(api, place.error(), *plan->target);
    const auto settled = co_await api.deps.applier.settled(*place, deadline);
    if (!settled) co_return settled.error();
    const Status left = co_await joint_configuration_left(api, deadline);
    if (!left.ok()) co_return left.error();
    co_return ChangedMembers{.member = plan->member, .made = true};
  }
}

rpc::Task<Result<raft::Identification>> probe(Context& api, std::string address) {
  if (api.probes >= kProbesMax) co_return too_many_probes();
  ++api.probes;
  KJ_DEFER(--api.probes);
  co_return co_await api.deps.peers.probe(std::move(address), kProbeTimeout);
}

Status check_peer_address(const std::string& address) {
  if (!rpc::is_storable(address)) {
    return make_error(ErrorCode::kInvalidArgument, "a member's peer address is HOST:PORT, not {}",
                      printable(address));
  }
  if (!rpc::parse_host_and_port(address) || rpc::reach_of(address) != rpc::Reach::kNowhere)
    return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "nobody can dial {}: give the member's own address or name", address);
}

}  // namespace coord::service
