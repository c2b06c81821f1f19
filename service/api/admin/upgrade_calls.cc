// The end of an upgrade: raises the feature level on request, and holds it back.
#include <fmt/format.h>

#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/forward.h"

namespace coord::service {

namespace {

rpc::Task<Status> set_upgrade_hold(Context& api, bool held, Instant deadline) {
  auto awaiting = await_level(api, kSettingsLevel, "holding an upgrade", deadline);
  Status status = co_await std::move(awaiting);
  if (!status.ok()) co_return status;
  auto setting = api.levels.set_held(held, deadline);
  status = co_await std::move(setting);
  if (!status.ok()) co_return status;
  api.events.announce({.kind = event_kind::kUpgrade,
                       .text = held ? "the upgrade is held" : "the upgrade is no longer held"});
  co_return status;
}

rpc::Task<Status> take_upgrade_step(Context& api, schema::UpgradeStep step, Instant deadline) {
  if (step > schema::UpgradeStep::FINISH) {
    co_return make_error(ErrorCode::kUnsupported, "this version lacks that step of an upgrade");
  }
  if (step == schema::UpgradeStep::FINISH) {
    const LevelRequest request{
        .level = kFeatureLevel, .what = "finishing the upgrade", .overrides_hold = true};
    auto raising = request_level(api, request, deadline);
    const Status raised = co_await std::move(raising);
    if (!raised.ok() || !api.levels.is_held()) co_return raised;
  }
  auto setting = set_upgrade_hold(api, step == schema::UpgradeStep::HOLD, deadline);
  co_return co_await std::move(setting);
}

rpc::Task<Status> upgrade_locally(Context& api, UpgradeCall call, Instant deadline) {
  auto stepping = take_upgrade_step(api, call.getParams().getStep(), deadline);
  const Status status = co_await std::move(stepping);
  if (!status.ok()) co_return status;
  auto finding = find_unconfirmed(api);
  const std::vector<std::string> unconfirmed = co_await std::move(finding);
  auto out = respond(api, call);
  out.setLevel(api.deps.state.level());
  out.setOldestVersion(oldest_version(api.deps.state.level()));
  out.setHeld(api.levels.is_held());
  service::encode(unconfirmed, out.initUnconfirmed(list_size(unconfirmed.size())));
  co_return status;
}

// Workers retry this error without end, and not all can log it. A repetition adds no event.
void announce_blocked_level(EventLog& log, const Error& error) {
  if (error.code != ErrorCode::kUnreachable) return;
  if (!log.events().empty() && log.events().back().text == error.message) return;
  log.announce({.kind = event_kind::kUpgrade, .text = error.message});
}

}  // namespace

rpc::Task<Status> request_level(Context& api, LevelRequest request, Instant deadline) {
  // The members of a new cluster may still be starting. If this fails, raise() finds the cause.
  auto awaiting = await_level(api, kAutomaticLevel, request.what, deadline);
  static_cast<void>(co_await std::move(awaiting));
  // A new leader may not have applied the level or the hold yet.
  const Term term = api.deps.node.term();
  auto barrier = api.barrier.wait(deadline);
  const Status current = co_await std::move(barrier);
  if (!current.ok()) co_return current;
  if (api.deps.node.term() != term || !api.leader.is_local()) co_return api.not_leader();
  auto raising = api.levels.raise(request, deadline);
  const Result<bool> was_first = co_await std::move(raising);
  if (!was_first) {
    announce_blocked_level(api.events, was_first.error());
    co_return was_first.error();
  }
  if (*was_first) {
    api.events.announce(
        {.kind = event_kind::kUpgrade,
         .text = fmt::format("{} raised the feature level to {}: members need version {} or later",
                             request.what, request.level, oldest_version(request.level))});
  }
  co_return Status::success();
}

rpc::Task<void> serve_upgrade(Context& api, Flow&, UpgradeCall call, CallerPtr caller) {
  const auto params = call.getParams();
  const Instant deadline = api.deadline(params.getDeadlineMs());
  // Also without access control, as for a setting: finishing cannot be undone.
  std::optional<AuditedCall> audited;
  if (caller->kind == Caller::Kind::kClient) {
    audited.emplace(api.audit, caller, "Maintenance.upgrade " + describe(params));
  }
  auto local = [&] { return upgrade_locally(api, call, deadline); };
  auto remote = [&](schema::Forward::Client leader) {
    auto request = leader.upgradeRequest();
    request.setStep(params.getStep());
    request.setDeadlineMs(api.remaining_ms(deadline));
    return forward_call(api, call, deadline, kj::mv(request));
  };
  auto done = api.forwarder.run_on_leader(deadline, forwarding_for(*caller), std::ref(local),
                                          std::ref(remote));
  const Status status = co_await std::move(done);
  if (audited) audited->finish(status);
  if (!status.ok()) refuse(api, call, status.error());
}

}  // namespace coord::service
