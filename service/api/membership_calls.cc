// The Membership service: probe, change and progress. Any member accepts these calls and forwards
// them to the leader.
#include <utility>

#include "service/api/calls.h"
#include "service/api/forward.h"
#include "service/api/host_port.h"
#include "service/api/reconfigure.h"

namespace coord::service {

namespace {

rpc::Task<Status> probe_locally(Context& api, ProbeCall call) {
  const std::string address = call.getParams().getPeerAddress();
  if (Status status = check_peer_address(address); !status.ok()) co_return status;
  auto asking = probe(api, address);
  const auto found = co_await std::move(asking);
  if (!found) co_return found.error();
  auto out = call.getResults();
  api.fill(out.initHeader());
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
  auto changing = change_members(api, call.getParams().getChange(), deadline);
  const auto changed = co_await std::move(changing);
  if (!changed) co_return changed.error();
  auto out = call.getResults();
  api.fill(out.initHeader());
  out.setMember(changed->member.value());
  out.setMade(changed->made);
  co_return Status::success();
}

schema::MemberProgress::Replication replication_of(const raft::PeerProgress& peer) {
  if (peer.snapshot) return schema::MemberProgress::Replication::SNAPSHOT;
  return peer.probing ? schema::MemberProgress::Replication::PROBE
                      : schema::MemberProgress::Replication::REPLICATE;
}

rpc::Task<Status> progress_locally(Context& api, ProgressCall call, Instant deadline) {
  // Without the barrier, a deposed leader would report an outdated membership.
  auto barrier = api.barrier.wait(deadline);
  const Status confirmed = co_await std::move(barrier);
  if (!confirmed.ok()) co_return confirmed.error();
  const raft::CoreStatus core = api.deps.node.status();
  if (core.role != raft::RoleName::kLeader) co_return api.not_leader();
  auto out = call.getResults();
  api.fill(out.initHeader());
  out.setLastIndex(core.last.index.value());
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
  }
  co_return Status::success();
}

}  // namespace

rpc::Task<void> serve_probe(Context& api, ProbeCall call, Forwarding forwarding) {
  call.allowCancellation();
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  auto local = [&] { return probe_locally(api, call); };
  auto remote = [&](schema::Forward::Client leader) {
    auto request = leader.probeRequest();
    request.setPeerAddress(call.getParams().getPeerAddress());
    request.setDeadlineMs(api.remaining_ms(deadline));
    return forward_call(api, call, deadline, kj::mv(request));
  };
  auto done = api.forwarder.run_on_leader(deadline, forwarding, local, remote);
  const Status status = co_await std::move(done);
  if (!status.ok()) refuse(api, call, status.error());
}

rpc::Task<void> serve_change(Context& api, ChangeCall call, Forwarding forwarding) {
  call.allowCancellation();
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  auto local = [&] { return change_locally(api, call, deadline); };
  auto remote = [&](schema::Forward::Client leader) {
    auto request = leader.changeRequest();
    request.setChange(call.getParams().getChange());
    request.setDeadlineMs(api.remaining_ms(deadline));
    return forward_call(api, call, deadline, kj::mv(request));
  };
  auto done = api.forwarder.run_on_leader(deadline, forwarding, local, remote);
  const Status status = co_await std::move(done);
  if (!status.ok()) refuse(api, call, status.error());
}

rpc::Task<void> serve_progress(Context& api, ProgressCall call, Forwarding forwarding) {
  call.allowCancellation();
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  auto local = [&] { return progress_locally(api, call, deadline); };
  auto remote = [&](schema::Forward::Client leader) {
    auto request = leader.progressRequest();
    request.setDeadlineMs(api.remaining_ms(deadline));
    return forward_call(api, call, deadline, kj::mv(request));
  };
  auto done = api.forwarder.run_on_leader(deadline, forwarding, local, remote);
  const Status status = co_await std::move(done);
  if (!status.ok()) refuse(api, call, status.error());
}

}  // namespace coord::service
