// Decides which writes of a call the leader proposes.
#include <utility>

#include "service/api/codec.h"
#include "service/api/tree/hub.h"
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

bool deletes_too_much(const State& state, const SpaceStatus& space_status,
                      schema::Write::Reader write) {
  if (space_status.reason.empty() || state.level() >= kLargeStateLevel) return false;
  if (!write.isDelete() || write.getDelete().getRange().isSingle()) return false;
  const auto range = state.range(
      {.range = decode(write.getDelete().getRange()), .bytes_max = space_status.delete_bytes_max});
  return range.ok() && range->more;
}

// Rejects a write for which there is not enough disk space.
Status check_space(const State& state, const SpaceStatus& space_status, schema::Write::Reader write,
                   WriteTraits::Space space) {
  if (space_status.amount == SpaceStatus::Amount::kNone && space == WriteTraits::kAdds) {
    return make_error(ErrorCode::kStorageFull,
                      "{}; delete or compact something, or free space there", space_status.reason);
  }
  if (deletes_too_much(state, space_status, write)) {
    return make_error(ErrorCode::kStorageFull,
                      "{}; that is too little for such a large delete: delete it in parts",
                      space_status.reason);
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
  Status status = check_space(api.deps.state, space_status, write, space);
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

bool is_stray_mark(const State& state, schema::Write::Reader write) {
  if (!write.isGroup() || !write.getGroup().isMark()) return false;
  const GroupRecord* group = state.groups().find(view(write.getGroup().getName()));
  return group == nullptr || !group->workers.contains(LeaseId(write.getGroup().getLease()));
}

Status check_write_level(const Context& api, const WriteRequest& request,
                         schema::Write::Reader write, const WriteTraits& traits,
                         const Status& raised, ValidatedWrites& validated) {
  const std::uint16_t level = api.deps.state.level();
  NeededLevel needed = traits.needed;
  // If the level cannot rise, State::apply refuses such a write in the protocol's own terms.
  if (needed.level <= level && level < kTreeUsersLevel &&
      traits.senders == WriteTraits::kTreeClients && raised.ok()) {
    needed = level_for_users(api.deps.state, request.origin(), write);
  }
  // If the level cannot rise, the mark applies, and the shard stays where it is.
  if (level == kWorkerIdsLevel && write.isGroup() && raised.ok() &&
      api.deps.state.groups().would_lend(write.getGroup(), api.deps.applier.stamp().clock_ms)) {
    needed = {kShardLoansLevel, "moving a failing shard"};
  }
  if (needed.level <= level) return Status::success();
  const bool has_shard_guard = write.getGuard().hasShard();
  const bool needs_group = has_shard_guard || (write.isGroup() && !join_of(write.getGroup()));
  if (needs_group && (level < kGroupsLevel || is_stray_mark(api.deps.state, write))) {
    // This can have no effect, so it must not raise the level. A request for the current level only
    // confirms that no other leader has raised it.
    if (!validated.wanted_level) validated.wanted_level = LevelRequest{.level = level};
    return make_error(has_shard_guard ? ErrorCode::kStaleToken : ErrorCode::kLockNotFound, "{}",
                      level < kGroupsLevel ? "no worker has ever joined a group in this cluster"
                                           : "the session is no worker of that group");
  }
  if (write.isJob() && !write.getJob().isCall()) {  // likewise
    if (!validated.wanted_level) validated.wanted_level = LevelRequest{.level = level};
    return make_error(write.getJob().isFinish() ? ErrorCode::kStaleToken : ErrorCode::kLockNotFound,
                      "no job has ever been called in this cluster");
  }
  if (needed.level > kAutomaticLevel) {
    if (!raised.ok()) return raised;
    // The lowest first: a cluster may be able to rise that far, but no further.
    const std::uint16_t wanted = validated.wanted_level.value_or(LevelRequest()).level;
    if (wanted <= level || needed.level < wanted) {
      validated.wanted_level = LevelRequest{.level = needed.level, .what = needed.what};
    }
  }
  return api.levels.require(needed.level, needed.what);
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

Result<ValidatedWrites> validate_writes(Context& api, WriteRequest& request, const Status& raised) {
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
      // Last, so that a write that is refused anyway does not end the way back from an upgrade.
      if (status.ok())
        status = check_write_level(api, request, writes[i], traits, raised, validated);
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
