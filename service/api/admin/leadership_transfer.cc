// Leadership transfer (Raft §3.10) at a client's request.
#include <optional>
#include <utility>

#include "service/api/calls.h"
#include "service/api/forward.h"

namespace coord::service {

namespace {

constexpr milliseconds kTransferPoll{1};

struct LeadershipTransferRequest {
  // Makes a request without a target idempotent: it is done once another member than `from` leads.
  // Zero: the current leader.
  MemberId from;
  MemberId target;  // zero: the best candidate
};

Status check_target(const Context& api, const raft::CoreStatus& core, MemberId target) {
  if (!target.is_zero() && !core.configuration.contains(target)) {
    return make_error(ErrorCode::kMemberNotFound, "the cluster has no member {}", target);
  }
  if (!target.is_zero() && !core.configuration.is_voter(target)) {
    return make_error(ErrorCode::kInvalidArgument, "{} is a learner: promote it first",
                      api.name_of(target));
  }
  if (core.configuration.voters.size() == 1 && core.configuration.is_voter(core.self)) {
    return make_error(ErrorCode::kInvalidArgument, "{} is the only voter", api.name_of(core.self));
  }
  return {};
}

Error no_reachable_target(const Context& api, MemberId target) {
  if (target.is_zero()) {
    return make_error(ErrorCode::kUnreachable, "the leader cannot reach any other voter")
        .because(ErrorCause::kPeerUnreachable);
  }
  return make_error(ErrorCode::kUnreachable, "the leader cannot reach {}", api.name_of(target))
      .because(ErrorCause::kPeerUnreachable);
}

// Returns nullopt while the transfer is in progress.
std::optional<Result<MemberId>> transfer_outcome(const Context& api, MemberId target, Term begun) {
  const raft::CoreStatus core = api.deps.node.status();
  if (!core.leader.is_zero() && core.leader != core.self) return core.leader;
  const bool still_leader = core.role == raft::RoleName::kLeader && core.transferring_to.is_zero();
  if (!still_leader) return std::nullopt;
  if (core.term > begun) return core.self;
  Error error = make_error(ErrorCode::kDeadlineExceeded,
                           "{} did not take over leadership in time; {} is still the leader",
                           api.name_of(target), api.name_of(core.self));
  // The message that makes the target campaign may still be in flight.
  error.outcome = Outcome::kUnknown;
  return error;
}

// Returns the new leader. Errors: kNotLeader; kMemberNotFound, kInvalidArgument, kUnreachable
// (nothing was started); kDeadlineExceeded with outcome unknown (the transfer is unfinished or has
// failed, but a late message may still make the target campaign).
rpc::Task<Result<MemberId>> transfer_leadership(Context& api, LeadershipTransferRequest wanted,
                                                Instant deadline) {
  MemberId target = wanted.target;
  if (target != api.options.self) co_await api.succession.refresh();
  const raft::CoreStatus core = api.deps.node.status();
  if (core.role != raft::RoleName::kLeader) co_return api.not_leader();
  const bool done_before = !wanted.from.is_zero() && wanted.from != core.self;
  if (target.is_zero() ? done_before : target == core.self) co_return core.self;
  if (Status status = check_target(api, core, target); !status.ok()) co_return status.error();
  if (target.is_zero()) target = api.succession.choose();
  if (api.succession.is_draining(target)) {
    co_return make_error(ErrorCode::kInvalidArgument,
                         "{0} is draining: first run coordctl member drain {0} --undo, unless "
                         "coordctl status shows that it is unfit",
                         api.name_of(target));
  }
  const Status begun = api.deps.node.transfer_leadership(target);
  if (!begun.ok()) {
    if (begun.error().code != ErrorCode::kInvalidArgument) co_return begun.error();
    co_return no_reachable_target(api, target);
  }
  target = api.deps.node.status().transferring_to;
  for (;;) {
    co_await api.deps.clock.timer.afterDelay(kTransferPoll.count() * kj::MILLISECONDS);
    if (auto end = transfer_outcome(api, target, core.term)) co_return std::move(*end);
    if (api.deps.clock.now() < deadline) continue;
    Error error =
        make_error(ErrorCode::kDeadlineExceeded,
                   "the leadership transfer to {} did not finish in time", api.name_of(target));
    error.outcome = Outcome::kUnknown;
    co_return error;
  }
}

rpc::Task<Status> transfer_locally(Context& api, LeadershipTransferCall call, Instant deadline) {
  const LeadershipTransferRequest wanted{.from = MemberId(call.getParams().getFrom()),
                                         .target = MemberId(call.getParams().getTarget())};
  const auto leader = co_await transfer_leadership(api, wanted, deadline);
  if (!leader) co_return leader.error();
  auto out = respond(api, call);
  out.setLeader(leader->value());
  co_return Status::success();
}

}  // namespace

kj::Promise<void> serve_leadership_transfer(Context& api, Flow&, LeadershipTransferCall call,
                                            CallerPtr caller) {
  return serve_on_leader(api, call, *caller, transfer_locally, [](auto& leader, auto params) {
    auto request = leader.transferRequest();
    request.setTarget(params.getTarget());
    request.setFrom(params.getFrom());
    return request;
  });
}

}  // namespace coord::service
