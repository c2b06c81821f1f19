// Commits changes of users, roles and tokens through the leader, and waits for the members to apply
// those that can revoke a right.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <kj/vector.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/replica/commands.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

constexpr milliseconds kConfirmTimeout{1000};

// Resolves with whether the member has applied that entry in time.
kj::Promise<bool> confirm_applied(Context& api, MemberId member, Index index) {
  auto service = api.deps.peers.service_of(member);
  KJ_IF_MAYBE (capability, service) {
    auto request = capability->castAs<schema::Forward>().awaitAppliedRequest();
    request.setIndex(index.value());
    request.setDeadlineMs(static_cast<std::uint32_t>(kConfirmTimeout.count()));
    return api.deps.clock.timer.timeoutAfter(to_kj(kConfirmTimeout), request.send())
        .then([](capnp::Response<schema::Forward::AwaitAppliedResults>&& response) {
          return !response.hasFailure();
        })
        .catch_([](kj::Exception&&) { return false; });
  }
  return false;
}

// A member that restarts cut off does not replay its log. From a checkpoint without access control
// it would serve stale reads to anyone, so it confirms a change only once it has a later one.
rpc::Task<Status> await_durable_access_control(Context& api, Instant deadline) {
  while (!api.deps.disk.access_control_is_durable()) {
    if (api.deps.clock.now() >= deadline) {
      co_return make_error(ErrorCode::kDeadlineExceeded, "the checkpoint has not finished");
    }
    co_await api.deps.clock.timer.afterDelay(5 * kj::MILLISECONDS);
  }
  co_return Status::success();
}

}  // namespace

rpc::Task<std::vector<std::string>> find_unconfirmed(Context& api) {
  const Index index = api.deps.state.position().applied.index;
  std::vector<MemberId> others = api.deps.node.status().configuration.members();
  std::erase(others, api.options.self);
  kj::Vector<kj::Promise<bool>> answers;
  for (const MemberId member : others) answers.add(confirm_applied(api, member, index));
  auto joined = kj::joinPromises(answers.releaseAsArray());
  auto persisting = await_durable_access_control(api, api.deps.clock.now() + kConfirmTimeout);
  const kj::Array<bool> confirmed = co_await kj::mv(joined);
  const Status durable = co_await std::move(persisting);
  std::vector<std::string> names;
  if (!durable.ok()) names.push_back(api.name_of(api.options.self));
  for (std::size_t i = 0; i < others.size(); ++i) {
    if (!confirmed[i]) names.push_back(api.name_of(others[i]));
  }
  co_return names;
}

namespace {

// A member that misses `enable` would serve its keys to anyone for as long as it is cut off. This
// also lets every member see the users first, which Gate::is_certainly_off() relies on.
rpc::Task<Status> require_all_members(Context& api, Instant deadline) {
  const Status current = co_await api.barrier.wait(deadline);
  if (!current.ok()) co_return current;
  const std::vector<std::string> missing = co_await find_unconfirmed(api);
  if (missing.empty()) co_return Status::success();
  co_return make_error(ErrorCode::kUnreachable,
                       "enabling access control needs every member, but these are unreachable or "
                       "behind: {}; start or remove them first",
                       fmt::join(missing, ", "));
}

rpc::Task<Status> commit_auth_locally(Context& api, schema::AuthCommand::Reader command,
                                      schema::Origin::Reader origin, Instant deadline,
                                      AuthCommitted& committed) {
  const bool enables =
      command.isFirstAdmin() || (command.isChange() && command.getChange().isEnable());
  if (enables && !api.gate.enabled()) {
    const Status status = co_await require_all_members(api, deadline);
    if (!status.ok()) co_return status;
  }
  Stamp stamp = api.deps.applier.stamp();
  stamp.origin = origin;
  auto committing = api.deps.applier.commit(encode_auth(command, stamp), deadline);
  auto changing = command.isChange() || command.isFirstAdmin() ? api.gate.track_change() : nullptr;
  const auto applied = co_await kj::mv(committing);
  changing.reset();
  if (!applied) co_return applied.error();
  committed.index = api.deps.state.position().applied.index;
  // Even if the change failed: a retry finds the user gone, but its first attempt may be
  // unconfirmed.
  if (command.isChange() || command.isRemoveToken()) {
    committed.unconfirmed = co_await find_unconfirmed(api);
  }
  if (applied->failure) co_return *applied->failure;
  co_return Status::success();
}

rpc::Task<Status> forward_auth(Context& api, schema::Forward::Client leader,
                               schema::AuthCommand::Reader command, schema::Origin::Reader origin,
                               Instant deadline, AuthCommitted& committed) {
  try {
    auto request = leader.commitAuthRequest();
    request.setCommand(command);
    request.setOrigin(origin);
    request.setDeadlineMs(api.remaining_ms(deadline));
    const auto response = co_await until<capnp::Response<schema::Forward::CommitAuthResults>>(
        api, deadline, request.send());
    committed.index = Index(response.getIndex());
    for (const auto name : response.getUnconfirmed()) {
      committed.unconfirmed.emplace_back(view(name));
    }
    if (response.hasFailure()) co_return decode(response.getFailure());
    co_return Status::success();
  } catch (const kj::Exception& exception) {
    co_return rpc_failure(exception);
  }
}

}  // namespace

rpc::Task<AuthCommitted> commit_auth(Context& api, schema::AuthCommand::Reader command,
                                     schema::Origin::Reader origin, Instant deadline,
                                     Forwarding forwarding) {
  AuthCommitted committed;
  auto local = [&] { return commit_auth_locally(api, command, origin, deadline, committed); };
  auto remote = [&](schema::Forward::Client leader) {
    return forward_auth(api, kj::mv(leader), command, origin, deadline, committed);
  };
  committed.status =
      co_await api.forwarder.run_on_leader(deadline, forwarding, std::ref(local), std::ref(remote));
  if (committed.status.ok() && !command.isChange() && !command.isRemoveToken()) {
    // The caller's answer describes the token as this member sees it. It is valid either way.
    const Instant soon = std::min(deadline, api.deps.clock.now() + kConfirmTimeout);
    static_cast<void>(co_await api.deps.applier.applied(committed.index, soon));
  }
  co_return committed;
}

rpc::Task<void> serve_await_applied(Context& api, AwaitAppliedCall call) {
  const auto params = call.getParams();
  const Instant deadline = api.deadline(params.getDeadlineMs());
  Status status = co_await api.deps.applier.applied(Index(params.getIndex()), deadline);
  if (status.ok()) status = co_await await_durable_access_control(api, deadline);
  if (!status.ok()) encode(status.error(), call.getResults().initFailure());
}

}  // namespace coord::service
