// The Forward service, which members call on each other, and publishing a member's record (its
// name and addresses).
#include <capnp/message.h>

#include <utility>

#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/api/service.h"
#include "service/replica/commands.h"
#include "service/state/members.h"

namespace coord::service {

namespace {

using CommitAuthCall =
    capnp::CallContext<schema::Forward::CommitAuthParams, schema::Forward::CommitAuthResults>;
using PublishCall =
    capnp::CallContext<schema::Forward::PublishMemberParams, schema::Forward::PublishMemberResults>;
using DigestsCall =
    capnp::CallContext<schema::Forward::DigestsParams, schema::Forward::DigestsResults>;

rpc::Task<Status> forward_publish(Context& api, schema::MemberInfo::Reader member,
                                  schema::Forward::Client leader, Instant deadline) {
  try {
    auto request = leader.publishMemberRequest();
    request.setMember(member);
    const auto response = co_await until<capnp::Response<schema::Forward::PublishMemberResults>>(
        api, deadline, request.send());
    if (response.hasFailure()) co_return decode(response.getFailure());
    co_return Status::success();
  } catch (const kj::Exception& exception) {
    co_return rpc_failure(exception);
  }
}

Status check(const Context& api, schema::MemberInfo::Reader member) {
  const MemberId id(member.getId());
  if (!api.deps.node.status().configuration.contains(id)) {
    return make_error(ErrorCode::kWrongMember, "member {} is not in the configuration", id);
  }
  const std::size_t longest = api.options.limits.name_bytes_max;
  if (member.getName().size() > longest || member.getPeerAddress().size() > longest ||
      member.getClientAddress().size() > longest || member.getEtcdUrl().size() > longest) {
    return make_error(ErrorCode::kInvalidArgument, "a member's name or address is too long");
  }
  return Status::success();
}

rpc::Task<Status> publish_record(Context& api, MemberRecord record, Instant deadline) {
  capnp::MallocMessageBuilder message;
  auto member = message.initRoot<schema::MemberInfo>();
  encode(record, member);
  auto local = [&] { return publish_locally(api, member.asReader(), deadline); };
  auto remote = [&](schema::Forward::Client leader) {
    return forward_publish(api, member.asReader(), kj::mv(leader), deadline);
  };
  co_return co_await api.forwarder.run_on_leader(deadline, Forwarding::kAllowed, std::ref(local),
                                                 std::ref(remote));
}

rpc::Task<void> serve_publish(Context& api, PublishCall call) {
  const auto member = call.getParams().getMember();
  Status status = check(api, member);
  if (status.ok() && !api.leader.serves()) status = api.not_leader();
  if (status.ok()) {
    status = co_await publish_locally(api, member, api.deadline(0));
  }
  if (!status.ok()) api.fail(status.error(), call.getResults().initFailure());
}

void serve_digests(const Context& api, DigestsCall call) {
  call.getResults().setFormat(kDigestFormat);
  if (call.getParams().getFormat() != kDigestFormat) return;
  const auto digests = api.deps.applier.digests().all();
  auto list = call.getResults().initDigests(static_cast<unsigned>(digests.size()));
  unsigned next = 0;
  for (const auto& [index, digest] : digests) {
    auto out = list[next++];
    out.setIndex(index.value());
    out.setDigest(digest);
  }
}

void take_announcement(Context& api, schema::ClusterEvent::Reader announced) {
  ClusterEvent event = decode_event(announced);
  if (event.kind == event_kind::kLeader) return api.leader_changes.on_resigned(event);
  api.events.add(std::move(event));
}

rpc::Task<void> serve_commit_auth(Context& api, CommitAuthCall call) {
  const auto params = call.getParams();
  const auto committed =
      co_await commit_auth(api, params.getCommand(), params.getOrigin(),
                           api.deadline(params.getDeadlineMs()), Forwarding::kRefused);
  auto out = call.getResults();
  if (!committed.status.ok()) encode(committed.status.error(), out.initFailure());
  out.setIndex(committed.index.value());
  service::encode(committed.unconfirmed,
                  out.initUnconfirmed(list_size(committed.unconfirmed.size())));
}

// The service for peers. The requests that they forward go to the clients' services. The peer port
// has authenticated the member, so the gate admits everything.
class ForwardService final : public Service<schema::Forward> {
 public:
  using Service::Service;
  DispatchCallResult dispatchCall(
      std::uint64_t interface, std::uint16_t method,
      capnp::CallContext<capnp::AnyPointer, capnp::AnyPointer> call) override {
    const auto to = [&](auto& server) { return server->dispatchCall(interface, method, call); };
    if (interface == capnp::typeId<schema::Kv>()) return to(kv_);
    if (interface == capnp::typeId<schema::Lease>()) return to(lease_);
    if (interface == capnp::typeId<schema::Maintenance>()) return to(maintenance_);
    if (interface == capnp::typeId<schema::Membership>()) return to(membership_);
    return Service::dispatchCall(interface, method, call);
  }
  kj::Promise<void> writeEach(WriteEachContext call) override {
    return api().calls.wrap(WriteRelay::serve(api(), connection_, call).promise());
  }
  kj::Promise<void> renewEach(RenewEachContext call) override {
    return api().calls.wrap(RenewalRelay::serve(api(), connection_, call).promise());
  }
  kj::Promise<void> publishMember(PublishMemberContext call) override {
    return serve_publish(api(), call);
  }
  kj::Promise<void> commitAuth(CommitAuthContext call) override {
    return serve_commit_auth(api(), call);
  }
  kj::Promise<void> awaitApplied(AwaitAppliedContext call) override {
    return serve_await_applied(api(), call);
  }
  kj::Promise<void> digests(DigestsContext call) override {
    serve_digests(api(), call);
    return kj::READY_NOW;
  }
  kj::Promise<void> status(StatusContext call) override {
    encode_status(api(), call.getResults().initStatus());
    return kj::READY_NOW;
  }
  kj::Promise<void> condition(ConditionContext call) override {
    encode_condition(api(), call.getResults().initCondition());
    return kj::READY_NOW;
  }
  kj::Promise<void> events(EventsContext call) override {
    const auto& own = api().events.events();
    auto list = call.getResults().initEvents(list_size(own.size()));
    for (unsigned i = 0; i < list.size(); ++i) encode(own[i], list[i]);
    return kj::READY_NOW;
  }
  kj::Promise<void> announce(AnnounceContext call) override {
    take_announcement(api(), call.getParams().getEvent());
    return kj::READY_NOW;
  }
  kj::Promise<void> waitsFor(WaitsForContext call) override {
    const auto reason = api().deps.peers.why_not_serving();
    if (reason) call.getResults().setReason(to_text(*reason));
    return kj::READY_NOW;
  }

 private:
  kj::Own<schema::Kv::Server> kv_ = kv_service(connection_);
  kj::Own<schema::Lease::Server> lease_ = lease_service(connection_);
  kj::Own<schema::Maintenance::Server> maintenance_ = maintenance_service(connection_);
  kj::Own<schema::Membership::Server> membership_ = membership_service(connection_);
};

}  // namespace

schema::Forward::Client Context::peer_capability() {
  auto connection = std::make_shared<ApiConnection>(*this);
  connection->caller =
      std::make_shared<Caller>(Caller{.kind = Caller::Kind::kMember, .author = "another member"});
  return kj::heap<ForwardService>(std::move(connection));
}

rpc::Task<Status> publish_locally(Context& api, schema::MemberInfo::Reader member,
                                  Instant deadline) {
  Bytes command = encode_member(member, api.deps.applier.stamp());
  const auto applied = co_await api.deps.applier.commit(std::move(command), deadline);
  if (!applied) co_return applied.error();
  if (applied->failure) co_return *applied->failure;
  co_return Status::success();
}

kj::Promise<Status> Context::publish_self(MemberRecord record) {
  for (const MemberRecord& published : deps.state.members()) {
    if (published == record) return Status::success();
  }
  return publish_record(*this, std::move(record), deadline(0));
}

}  // namespace coord::service
