// Calls between members other than forwarded requests: publishing a member's record (its name and
// addresses), and fetching state digests.
#include <capnp/message.h>

#include <utility>

#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/replica/commands.h"

namespace coord::service {

namespace {

rpc::Task<Status> forward_publish(Context& api, schema::MemberInfo::Reader member,
                                  schema::Forward::Client leader, Instant deadline) {
  try {
    auto request = leader.publishMemberRequest();
    request.setMember(member);
    auto sent = until<capnp::Response<schema::Forward::PublishMemberResults>>(api, deadline,
                                                                              request.send());
    const auto response = co_await kj::mv(sent);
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
  auto done = api.forwarder.run_on_leader(deadline, Forwarding::kAllowed, local, remote);
  co_return co_await std::move(done);
}

}  // namespace

rpc::Task<Status> publish_locally(Context& api, schema::MemberInfo::Reader member,
                                  Instant deadline) {
  Bytes command = encode_member(member, api.deps.applier.stamp());
  auto committed = api.deps.applier.commit(std::move(command), deadline);
  const auto applied = co_await kj::mv(committed);
  if (!applied) co_return applied.error();
  if (applied->failure) co_return *applied->failure;
  co_return Status::success();
}

rpc::Task<void> serve_publish(Context& api, PublishCall call) {
  const auto member = call.getParams().getMember();
  Status status = check(api, member);
  if (status.ok() && !api.leader.is_local()) status = api.not_leader();
  if (status.ok()) {
    auto published = publish_locally(api, member, api.deadline(0));
    status = co_await std::move(published);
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

kj::Promise<Status> Context::publish_self(MemberRecord record) {
  // The state would drop it. Once the level rises, the record differs and is published again.
  if (deps.state.level() < kEtcdLevel) record.client_url.clear();
  for (const MemberRecord& published : deps.state.members()) {
    if (published == record) return Status::success();
  }
  return publish_record(*this, std::move(record), deadline(0));
}

}  // namespace coord::service
