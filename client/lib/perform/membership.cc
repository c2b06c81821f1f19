// Membership operations. A change is one RPC that waits at the leader until it is complete.
#include <utility>
#include <variant>

#include "client/lib/perform/perform.h"
#include "client/lib/routing/convert.h"

namespace coord::internal {
namespace {

void encode_change(schema::MemberChange::Builder target, const op::AddLearner& change) {
  auto learner = target.initAddLearner();
  learner.setName(to_text(change.name));
  learner.setPeerAddress(to_text(change.peer_address));
}
void encode_change(schema::MemberChange::Builder target, const op::PromoteMember& change) {
  target.setPromote(change.id.value());
}
void encode_change(schema::MemberChange::Builder target, const op::RemoveMember& change) {
  target.setRemove(change.id.value());
}
void encode_change(schema::MemberChange::Builder target, const op::ReplaceMember& change) {
  auto replace = target.initReplace();
  replace.setOld(change.old_id.value());
  replace.setNew(change.new_id.value());
}
void encode_change(schema::MemberChange::Builder target, const op::UpdateMember& change) {
  auto update = target.initUpdateAddress();
  update.setId(change.id.value());
  update.setPeerAddress(to_text(change.peer_address));
}

}  // namespace

rpc::Task<Status> perform(Core& core, op::ProbeMember& op, MemberIdentity& result) {
  const Call call = core.long_call(op.timeout, {.leader_waits = true});
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.membership().probeRequest();
    request.setPeerAddress(to_text(op.peer_address));
    return attempt.send(kj::mv(request), [&](auto answer) {
      const auto identity = answer.getIdentity();
      result = {.cluster = ClusterId(identity.getCluster()),
                .id = MemberId(identity.getId()),
                .name = to_string(identity.getName()),
                .client_address = to_string(identity.getClientAddress()),
                .version = to_string(identity.getVersion()),
                .empty = identity.getEmpty()};
    });
  });
}

rpc::Task<Status> perform(Core& core, op::ChangeMembers& op, MemberChanged& result) {
  const Call call = core.long_call(op.timeout, {.changes = true, .leader_waits = true});
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.membership().changeRequest();
    std::visit([&](const auto& each) { encode_change(request.initChange(), each); }, op.change);
    request.setDeadlineMs(attempt.deadline_ms);
    return attempt.send_raw(kj::mv(request), [&, again = attempt.again](auto answer) -> Status {
      result = {.member = MemberId(answer.getMember()), .made = again || answer.getMade()};
      if (!answer.hasFailure()) return {};
      Error error = to_error(answer.getFailure());
      // An earlier attempt may have removed the member. Either way, it is gone.
      const auto* remove = std::get_if<op::RemoveMember>(&op.change);
      result.member = remove == nullptr ? MemberId() : remove->id;
      if (again && !result.member.is_zero() && error.code == ErrorCode::kMemberNotFound) return {};
      return error;
    });
  });
}

rpc::Task<Status> perform(Core& core, op::Progress& op, MembersProgress& result) {
  return core.calls().retry({.deadline = core.deadline(op.timeout)}, [&](Attempt attempt) {
    return attempt.send(attempt.connection.membership().progressRequest(),
                        [&](auto answer) { result = to_members_progress(answer); });
  });
}

rpc::Task<Status> perform(Core& core, op::TransferLeadership& op, MemberId& result) {
  const Call call = core.long_call(op.timeout, {.changes = true, .leader_waits = true});
  MembersProgress before;
  if (op.target.is_zero()) {
    // Name the current leader, so that a retry after a lost response does not transfer again.
    op::Progress question{.timeout = op.timeout};
    const Status asked = co_await perform(core, question, before);
    if (!asked.ok()) co_return asked;
  }
  const Send send = [&](Attempt attempt) {
    auto request = attempt.connection.membership().transferRequest();
    request.setTarget(op.target.value());
    request.setFrom(before.header.member.value());
    return attempt.send(kj::mv(request),
                        [&](auto answer) { result = MemberId(answer.getLeader()); });
  };
  co_return co_await core.calls().retry(call, send);
}

}  // namespace coord::internal
