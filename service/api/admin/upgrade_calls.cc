// The end of an upgrade. A leader that serves has committed the rise (health/level_gate.h), so it
// only waits for the other members. A leader of 0.8 raises the level at this call.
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

rpc::Task<Status> upgrade_locally(Context& api, UpgradeCall call) {
  auto finding = find_unconfirmed(api);
  const std::vector<std::string> unconfirmed = co_await std::move(finding);
  auto out = respond(api, call);
  out.setLevel(api.deps.state.level());
  out.setOldestVersion(oldest_version(api.deps.state.level()));
  service::encode(unconfirmed, out.initUnconfirmed(list_size(unconfirmed.size())));
  co_return Status::success();
}

}  // namespace

rpc::Task<void> serve_upgrade(Context& api, Flow&, UpgradeCall call, CallerPtr caller) {
  const auto params = call.getParams();
  if (params.getStep() != schema::UpgradeStep::FINISH) {
    co_return refuse(
        api, call,
        make_error(
            ErrorCode::kUnsupported,
            "this version cannot hold an upgrade, and need not: version {} can run on its data",
            oldest_version(kFeatureLevel)));
  }
  const Instant deadline = api.deadline(params.getDeadlineMs());
  // Also without access control, as for a setting: finishing cannot be undone.
  std::optional<AuditedCall> audited;
  if (caller->kind == Caller::Kind::kClient) {
    audited.emplace(api.audit, caller, "Maintenance.upgrade " + describe(params));
  }
  auto local = [&] { return upgrade_locally(api, call); };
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
