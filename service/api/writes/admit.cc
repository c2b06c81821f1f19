// Decides which writes of a call the leader proposes.
#include <utility>

#include "service/api/codec.h"
#include "service/api/writes/changed_keys.h"
#include "service/api/writes/steps.h"
#include "service/state/access/access_control.h"
#include "service/state/access/accesses.h"
#include "service/state/command_reader.h"
#include "service/state/groups/groups.h"
#include "service/state/limits.h"
#include "service/state/locks/jobs.h"

namespace coord::service {

namespace {

bool may_free_nodes(schema::Write::Reader write) {
  if (!write.isTree()) return false;
  for (const auto operation : write.getTree()) {
    if (operation.getKind() != schema::TreeOperation::Kind::CREATE) return true;
  }
  return false;
}

// Rejects a write for which there is not enough disk space.
Status check_space(const SpaceStatus& space_status, WriteTraits::Space space) {
  if (space_status.amount == SpaceStatus::Amount::kNone && space == WriteTraits::kAdds) {
    return make_error(ErrorCode::kStorageFull,
                      "{}; delete or compact something, or free space there", space_status.reason);
  }
  return Status::success();
}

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

// The retry of an applied write needs no room, and a refusal would misstate its outcome.
Status check_room(Context& api, const SpaceStatus& space_status, schema::Origin::Reader origin,
                  schema::Write::Reader write, WriteTraits::Space space,
                  ValidatedWrites& validated) {
  if (only_asks_for_run(api, write)) return Status::success();
  Status status = check_space(space_status, space);
  if (!api.deps.state.alarms().empty() && space == WriteTraits::kAdds) {
    status = make_error(ErrorCode::kStorageFull, "{}", describe_alarms(api));
  }
  if (status.ok() && write.isGroup() && join_of(write.getGroup())) {
    status = api.deps.state.groups().check_room(view(write.getGroup().getName()));
  }
  if (!validated.postponed.ok()) status = validated.postponed;
  if (status.ok()) {
    auto reserved = api.prefix_quotas.reserve(write, origin);
    if (!reserved) status = reserved.error();
    if (!reserved && validated.may_free_nodes) {
      status = make_overload(ErrorCause::kPrefixUsage, milliseconds(1),
                             "an earlier write may make room in a quota");
    }
    if (reserved && *reserved) validated.reservations.push_back(std::move(*reserved));
  }
  if (!status.ok() &&
      api.deps.state.was_answered(LeaseId(write.getSession()), Sequence(write.getSequence()))) {
    return Status::success();
  }
  return status;
}

// Keeps a write that would be denied out of the log. As above, a retry is left to the session.
Status check_rights(const Context& api, const WriteRequest& request, schema::Write::Reader write) {
  Status status = api.gate.may_write(request.origin(), write);
  if (!status.ok() &&
      api.deps.state.was_answered(LeaseId(write.getSession()), Sequence(write.getSequence()))) {
    return Status::success();
  }
  return status;
}

Status check_origin(schema::Origin::Reader origin, WriteTraits::Senders senders) {
  if (origin.getTree() || senders == WriteTraits::kAnyClient) return Status::success();
  return make_error(ErrorCode::kPermissionDenied, "this write is only for ZooKeeper's protocol");
}

// Fails while unfinished deletes would copy over limits::kWriteBytesMax to the history ahead of
// these writes. Applying has no such limit.
Status check_deletes_ahead(const State& state, std::span<const schema::Write::Reader> writes) {
  if (state.removals().empty()) return Status::success();
  std::vector<Access> accesses;
  for (const auto write : writes) list_accesses(write, accesses);
  std::size_t bytes = 0;
  for (const Access& access : accesses) {
    if (access.writes_one_key()) bytes += state.bytes_deleted_ahead(access.range.begin);
    if (bytes <= limits::kWriteBytesMax) continue;
    return make_overload(ErrorCause::kEarlierWrites, milliseconds(100),
                         "a large delete has yet to reach the keys of this request; try again");
  }
  return Status::success();
}

const RequestValidator& validator_of(const Context& api, const WriteRequest& request) {
  return request.origin().getTree()   ? api.tree_validator
         : request.origin().getEtcd() ? api.etcd_validator
                                      : api.validator;
}

}  // namespace

bool validation_reads_keys(const Context& api) {
  return api.prefix_quotas.has_prefixes() || !api.deps.state.removals().empty();
}

rpc::Task<void> fetch_for_validation(Context& api, WriteRequest& request) {
  std::vector<Access> accesses;
  // A malformed call is left to validation.
  kj::runCatchingExceptions([&] {
    for (const auto write : request.call().getParams().getWrites()) {
      if (validator_of(api, request).check(write).ok()) list_accesses(write, accesses);
    }
  });
  SliceTimer timer(api.deps.clock.boot_clock);
  ChangedKeys keys(api.deps.state, timer);
  keys.begin(std::move(accesses));
  // Also yields after a slow last key, or the turn could add up those of many small calls.
  for (timer.start(); !keys.fetch() || timer.is_over(); timer.start()) {
    request.reads_little = false;
    co_await api.deps.clock.timer.afterDelay(0 * kj::NANOSECONDS);
  }
}

Result<ValidatedWrites> validate_writes(Context& api, WriteRequest& request) {
  const SpaceStatus& space_status = api.space.status();
  const RequestValidator& validator = validator_of(api, request);
  try {
    const auto params = request.params();
    const auto writes = params.getWrites();
    ValidatedWrites validated;
    validated.bytes = params.totalSize().wordCount * sizeof(capnp::word);
    if (Status status = validator.check_call_size(writes.size(), validated.bytes); !status.ok()) {
      return status.error();
    }
    validated.valid.reserve(writes.size());
    for (unsigned i = 0; i < writes.size(); ++i) {
      const WriteTraits traits = traits_of(writes[i]);
      Status status = check_origin(request.origin(), traits.senders);
      if (status.ok()) status = validator.check(writes[i]);
      if (status.ok()) status = check_rights(api, request, writes[i]);
      if (status.ok())
        status =
            check_room(api, space_status, request.origin(), writes[i], traits.space, validated);
      if (!status.ok()) {
        if (writes[i].isTree() && status.error().code == ErrorCode::kOverloaded) {
          validated.postponed = status;
        }
        validated.refused.push_back({i, status.error()});
      } else {
        validated.valid.push_back(writes[i]);
        validated.may_free_nodes = validated.may_free_nodes || may_free_nodes(writes[i]);
      }
    }
    if (Status status = check_deletes_ahead(api.deps.state, validated.valid); !status.ok()) {
      return status.error();
    }
    return validated;
  } catch (const kj::Exception& exception) {
    return malformed(exception);
  }
}

}  // namespace coord::service
