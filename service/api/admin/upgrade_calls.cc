// The end of an upgrade: the leader commits the rise (health/level_gate.h), and waits for the other
// members to apply it.
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "schema/upgrade.h"
#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/forward.h"

namespace coord::service {

namespace {

rpc::Task<Status> upgrade_locally(Context& api, UpgradeCall call, Instant deadline) {
  // A new leader may not have applied an earlier rise yet.
  Status status = co_await api.barrier.wait(deadline);
  if (status.ok()) status = co_await api.levels.finish(deadline);
  if (!status.ok()) co_return status;
  const std::vector<std::string> unconfirmed = co_await find_unconfirmed(api);
  auto out = respond(api, call);
  out.setLevel(api.deps.state.level());
  out.setOldestVersion(oldest_version(api.deps.state.level()));
  service::encode(unconfirmed, out.initUnconfirmed(list_size(unconfirmed.size())));
  co_return Status::success();
}

}  // namespace

rpc::Task<void> serve_upgrade(Context& api, Flow&, UpgradeCall call, CallerPtr caller) {
  const auto params = call.getParams();
  // A client of 0.8 asks for a hold with the same call, and finishing cannot be undone.
  if (params.getStep() != schema::UpgradeStep::FINISH)
    co_return refuse(api, call, make_error(ErrorCode::kUnsupported, "an upgrade can only finish"));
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
  Status status = co_await api.forwarder.run_on_leader(deadline, forwarding_for(*caller),
                                                       std::ref(local), std::ref(remote));
  if (status.ok()) status = check_finished(call.getResults().getLevel());
  if (audited) audited->finish(status);
  if (!status.ok()) refuse(api, call, status.error());
}

}  // namespace coord::service
