// Decides which writes of a call the leader proposes.
#include <utility>

#include "service/api/writes/changed_keys.h"
#include "service/api/writes/steps.h"
#include "service/state/groups/groups.h"
#include "service/state/limits.h"
#include "service/state/locks/jobs.h"

namespace coord::service {

namespace {

// A call of a job that is repeated, or whose run is settled, adds nothing. A service may need its
// answer in order to start.
bool only_asks_for_run(const Context& api, schema::Write::Reader write) {
  if (!write.isJob() || !write.getJob().isCall()) return false;
  const LockStanding standing = api.deps.state.lock_standing(
      {.election = false, .name = std::string(view(write.getJob().getName()))},
      LeaseId(write.getJob().getLease()));
  const JobTime now{api.deps.clock.wall_ms(), api.deps.state.clock_ms()};
  const auto run = api.deps.state.jobs().run_of_call(write.getJob(), now);
  return run && (run->settled() || !std::holds_alternative<NotQueued>(standing));
}

Status check_room(Context& api, const WriteRequest& request, const WritePlan& write,
                  ValidatedWrites& validated) {
  if (only_asks_for_run(api, write.message)) return Status::success();
  if (!validated.postponed.ok()) return validated.postponed;
  if (write.space == WritePlan::kAdds) {
    if (Status room = check_room_for_data(api); !room.ok()) return room;
  }
  const auto additions = request.plan().additions(write);
  if (!additions.empty() && additions[0].kind == Addition::kWorker) {
    if (Status room = api.deps.state.groups().check_room(additions[0].name); !room.ok())
      return room;
  }
  auto reserved = api.prefix_quotas.reserve(additions, write.message, request.origin());
  if (!reserved && validated.may_free_nodes) {
    return make_overload(ErrorCause::kPrefixUsage, milliseconds(1),
                         "an earlier write may make room in a quota");
  }
  if (!reserved) return reserved.error();
  if (*reserved) validated.reservations.push_back(std::move(*reserved));
  return Status::success();
}

Status check_write(Context& api, const WriteRequest& request, const WritePlan& write,
                   ValidatedWrites& validated) {
  if (write.needs_tree && !request.origin().getTree())
    return make_error(ErrorCode::kPermissionDenied, "this write is only for ZooKeeper's protocol");
  if (!write.form.ok()) return write.form;
  // Keeps a write that would be denied out of the log.
  Status status = api.gate.may_write(request.origin(), request.plan().accesses(write));
  if (status.ok()) status = check_room(api, request, write, validated);
  // The retry of an applied write needs no right and no room, and a refusal would misstate its
  // outcome.
  if (!status.ok() && api.deps.state.was_answered(LeaseId(write.message.getSession()),
                                                  Sequence(write.message.getSequence()))) {
    return Status::success();
  }
  return status;
}

// Fails while unfinished deletes would copy over limits::kWriteBytesMax to the history ahead of
// these writes. Applying has no such limit.
Status check_deletes_ahead(const State& state, const CallPlan& plan,
                           const ValidatedWrites& validated) {
  if (state.removals().empty()) return Status::success();
  std::size_t bytes = 0;
  for (const WritePlan* write : validated.valid) {
    for (const Access& access : plan.accesses(*write)) {
      if (access.writes_one_key()) bytes += state.bytes_deleted_ahead(access.range.begin);
      if (bytes <= limits::kWriteBytesMax) continue;
      return make_overload(ErrorCause::kEarlierWrites, milliseconds(100),
                           "a large delete has yet to reach the keys of this request; try again");
    }
  }
  return Status::success();
}

}  // namespace

Status check_room_for_data(const Context& api) {
  if (!api.deps.state.alarms().empty())
    return make_error(ErrorCode::kStorageFull, "{}", describe_alarms(api));
  const SpaceStatus& space = api.space.status();
  if (space.amount != SpaceStatus::Amount::kNone) return Status::success();
  return make_error(ErrorCode::kStorageFull, "{}; delete or compact something, or free space there",
                    space.reason);
}

bool validation_reads_keys(const Context& api) {
  return api.prefix_quotas.has_prefixes() || !api.deps.state.removals().empty();
}

rpc::Task<void> fetch_for_validation(Context& api, const CallPlan& plan) {
  SliceTimer timer(api.deps.clock.boot_clock);
  ChangedKeys keys(api.deps.state, timer);
  keys.begin(plan.accesses());
  // Also yields after a slow last key, or the turn could add up those of many small calls.
  for (timer.start(); !keys.fetch() || timer.is_over(); timer.start()) {
    co_await api.deps.clock.timer.afterDelay(0 * kj::NANOSECONDS);
  }
}

Result<ValidatedWrites> validate_writes(Context& api, WriteRequest& request) {
  const CallPlan& plan = request.plan();
  const auto writes = plan.writes();
  Status status = request.validator(api).check_call_size(writes.size(), request.bytes());
  if (!status.ok()) return status.error();
  ValidatedWrites validated{.valid = std::pmr::vector<const WritePlan*>(plan.memory())};
  validated.valid.reserve(writes.size());
  for (unsigned i = 0; i < writes.size(); ++i) {
    status = check_write(api, request, writes[i], validated);
    if (status.ok()) {
      validated.valid.push_back(&writes[i]);
      if (writes[i].may_free_nodes) validated.may_free_nodes = true;
      continue;
    }
    if (writes[i].message.isTree() && status.error().code == ErrorCode::kOverloaded)
      validated.postponed = status;
    validated.refused.push_back({i, status.error()});
  }
  status = check_deletes_ahead(api.deps.state, plan, validated);
  if (!status.ok()) return status.error();
  return validated;
}

}  // namespace coord::service
