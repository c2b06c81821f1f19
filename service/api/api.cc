#include "service/api/api.h"

#include <utility>

#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/reconfigure.h"
#include "service/api/tree/hub.h"

namespace coord::service {

Api::Api(ApiOptions options, ApiDependencies dependencies)
    : context_(std::make_unique<Context>(std::move(options), std::move(dependencies))) {
  context_->deps.applier.after_apply([context = context_.get()] {
    context->locks.after_apply();
    context->prefix_quotas.after_apply();
  });
}

Api::~Api() = default;

Endpoint Api::endpoint() {
  return {.clock = context_->deps.clock,
          .connect = [this](ClientPeer peer) { return client_capability(std::move(peer)); },
          .has_leader = [this] { return !context_->deps.node.leader().is_zero(); },
          .leader_changed = [this] { return context_->leader.changed(); },
          .check_level =
              [this](const ProtocolProfile& profile) {
                return context_->levels.require(profile.feature_level, profile.name);
              },
          .sends_clients_away = [this] { return drain().sends_clients_away(); },
          .streams_must_end = [this] { return drain().streams_must_end(); },
          .list_connection = [this](ClientPeer& peer) { return context_->activity->list(peer); },
          .open_tree = [this] { return context_->tree->open(); },
          .tree_counts = [this] { return context_->tree->counts(); }};
}

schema::Coord::Client Api::client_capability(ClientPeer peer) {
  return make_client_capability(*context_, std::move(peer));
}

capnp::Capability::Client Api::peer_capability() {
  return make_peer_capability(*context_);
}

std::string Api::name_of(MemberId member) const {
  return context_->name_of(member);
}

bool Api::has_room_for_deletes() {
  return context_->finisher.has_room();
}

const SpaceStatus& Api::space_status() const {
  return context_->levels.space_status();
}
kj::Promise<Result<Index>> Api::read_index(Duration timeout) {
  return service::read_index(*context_, timeout);
}
void Api::set_limits(const RequestLimits& limits) {
  const bool prefixes_changed = limits.prefixes != context_->options.limits.prefixes;
  context_->options.limits = limits;
  context_->limits_of_etcd = etcd_limits(limits);
  context_->client_quotas.set_limits(limits.clients);
  if (prefixes_changed) context_->prefix_quotas.set_limits(limits.prefixes);
}
void Api::set_cluster(ClusterId cluster) {
  context_->options.cluster = cluster;
}
void Api::fill(schema::Header::Builder header) const {
  context_->fill(header);
}

void Api::on_fact(const raft::Fact& fact) {
  context_->on_fact(fact);
}

void Api::on_lock_changed(const LockName& name, LeaseId lease) {
  context_->locks.on_lock_changed(name, lease);
}

void Api::on_node_events(Revision revision, std::span<const NodeEvent> events) {
  context_->tree->on_node_events(revision, events);
}

void Api::on_session_attached(LeaseId session, Sequence first) {
  context_->tree->on_session_attached(session, first);
}

void Api::on_lease_ended(LeaseId lease) {
  context_->tree->on_lease_ended(lease);
}

void Api::on_reloaded() {
  context_->tree->end_all(
      make_error(ErrorCode::kCompacted, "a snapshot has replaced this member's state"));
  context_->deps.applier.on_reloaded();
  context_->locks.on_reloaded();
  context_->prefix_quotas.on_reloaded();
}

Status Api::may_receive_snapshot(MemberId member) const {
  return context_->levels.may_receive_snapshot(member);
}

kj::Promise<Status> Api::publish_self(MemberRecord record) {
  // The state would drop it. Once the level rises, the record differs and is published again.
  if (context_->deps.state.level() < kEtcdLevel) record.client_url.clear();
  for (const MemberRecord& published : context_->deps.state.members()) {
    if (published == record) return Status::success();
  }
  return coord::service::publish_self(*context_, std::move(record), context_->deadline(0));
}

rpc::Task<Status> Api::change_members(schema::MemberChange::Reader change) {
  auto changing =
      service::change_members(*context_, change, context_->deadline(0), ChangeSource::kClusterFile);
  const auto changed = co_await std::move(changing);
  co_return changed.ok() ? Status() : Status(changed.error());
}

kj::Promise<Result<raft::Place>> Api::claim_place(std::string address, Incarnation incarnation) {
  return context_->calls.wrap(
      service::claim_place(*context_, std::move(address), incarnation).promise());
}

kj::Promise<bool> Api::create_first_admin(std::string user,
                                          std::function<Result<Secret>()> password) {
  return service::create_first_admin(*context_, std::move(user), std::move(password));
}

void Api::shut_down() {
  context_->drain.shut_down();
  context_->tree->end_all(shutting_down());
  context_->leader.shut_down();
  context_->levels.shut_down();
  context_->finisher.shut_down();
  context_->tree->sweeper().shut_down();
  context_->barrier.shut_down();
  context_->locks.shut_down();
  context_->deps.applier.shut_down();
}

}  // namespace coord::service
