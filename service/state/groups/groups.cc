#include "service/state/groups/groups.h"

#include <algorithm>
#include <deque>

#include "raft/base/printable.h"
#include "service/state/command_reader.h"
#include "service/state/limits.h"

namespace coord::service {

namespace {

// What takes about as long as a step, which is the change of one key. Part of what a log entry
// means.
constexpr std::size_t kShardsMarkedPerStep = 16;
constexpr std::size_t kShardsScannedPerStep = 256;

std::string shard_count_key(std::string_view group) {
  return group_mirror_prefix(group) + "shards";
}
std::string worker_key(std::string_view group, LeaseId lease) {
  return fmt::format("{}worker/{}", group_mirror_prefix(group), lease.value());
}
std::string shard_owner_key(std::string_view group, std::uint32_t number) {
  return fmt::format("{}owner/{}", group_mirror_prefix(group), number);
}

bool is_held(const GroupRecord& group, std::uint32_t number, LockToken token) {
  return number < group.shard_count && !group.slots[number].owner.is_zero() &&
         group.slots[number].token == token;
}

bool has_stale_mirror(const ShardRecord& shard) {
  return shard.mirrored && shard.owner.is_zero();
}

Error stale_shard_token(std::string_view group, std::uint32_t number, LockToken token) {
  return make_error(ErrorCode::kStaleToken,
                    "token {} does not belong to the current owner of shard {} of the group {}",
                    token, number, printable(group));
}

Status check_size(std::string_view what, capnp::Data::Reader text, std::size_t max) {
  if (text.size() <= max) return Status::success();
  return make_error(ErrorCode::kValueTooLarge, "the {} has {} bytes, at most {} are allowed", what,
                    text.size(), max);
}

Status validate_id(schema::GroupWrite::JoinWithId::Reader join) {
  if (join.getId().size() == 0) {
    return make_error(ErrorCode::kInvalidArgument, "the worker's id is empty or missing");
  }
  if (join.getReturnWithinMs() > limits::kReturnWithinMsMax) {
    return make_error(ErrorCode::kInvalidArgument, "a worker must promise to return within {} s",
                      limits::kReturnWithinMsMax / 1000);
  }
  return check_size("worker's id", join.getId(), limits::kWorkerIdBytesMax);
}

Status validate_mark(schema::GroupWrite::Mark::Reader mark) {
  if (mark.getTrouble() > schema::ShardTrouble::HUNG) {
    return make_error(ErrorCode::kInvalidArgument, "a shard can be marked only as failing or hung");
  }
  return check_size("reason", mark.getReason(), limits::kShardReasonBytesMax);
}

std::optional<std::uint64_t> earlier(std::optional<std::uint64_t> one_ms,
                                     std::optional<std::uint64_t> other_ms) {
  return one_ms && (!other_ms || *one_ms < *other_ms) ? one_ms : other_ms;
}

}  // namespace

std::optional<schema::GroupWrite::Join::Reader> join_of(schema::GroupWrite::Reader write) {
  if (write.isJoinWithId()) return write.getJoinWithId().getJoin();
  return write.isJoin() ? std::optional(write.getJoin()) : std::nullopt;
}

Status validate_group_write(schema::GroupWrite::Reader write) {
  const std::string_view name = to_view(write.getName());
  if (name.empty())
    return make_error(ErrorCode::kEmptyKey, "the name of a group must not be empty");
  if (name.contains(kGroupNameEnd)) {
    return make_error(ErrorCode::kInvalidArgument, "the name of a group must not contain {}",
                      kGroupNameEnd);
  }
  const auto join = join_of(write);
  const std::uint32_t shards = join                ? join->getShards()
                               : write.isRelease() ? write.getRelease().size()
                                                   : 0;
  if (shards > limits::kGroupShardsMax) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the request has {} shards, at most {} are allowed", shards,
                      limits::kGroupShardsMax);
  }
  if (!join) return write.isMark() ? validate_mark(write.getMark()) : Status::success();
  Status status = check_size("worker's value", join->getValue(), limits::kWorkerValueBytesMax);
  if (status.ok() && write.isJoinWithId()) status = validate_id(write.getJoinWithId());
  return status.ok() ? validate_delay(join->getDelayMs()) : status;
}

// --- Writes --------------------------------------------------------------------------------------

Status Groups::write(schema::GroupWrite::Reader write) {
  if (origin_.level < kWorkerIdsLevel && write.which() > schema::GroupWrite::BREAK_SHARD) {
    return unsupported("write to a group");
  }
  if (Status status = validate_group_write(write); !status.ok()) return status;
  const std::string_view name = to_view(write.getName());
  const LeaseId lease(write.getLease());
  const auto group = groups_.find(name);
  const bool is_worker = group != groups_.end() && group->second.workers.contains(lease);
  switch (write.which()) {
    case schema::GroupWrite::JOIN:
    case schema::GroupWrite::JOIN_WITH_ID:
      return join(write);
    case schema::GroupWrite::MARK:
      if (is_worker) mark(group->second, lease, write.getMark());
      return Status::success();
    case schema::GroupWrite::RELEASE:
      let_go(write);
      if (is_worker) release(group->second, lease, write.getRelease());
      return Status::success();
    case schema::GroupWrite::LEAVE:
      if (is_worker) leave(group->second, lease);
      return Status::success();
    case schema::GroupWrite::BREAK_SHARD:
      if (find(name) != nullptr) return break_hold(group->second, write.getBreakShard());
      return make_error(ErrorCode::kLockNotFound, "there is no group {}", printable(name));
  }
  return unsupported("write to a group");
}

Status Groups::check_join(std::string_view name, LeaseId lease, std::uint32_t shards,
                          const WorkerRecord& terms) const {
  if (!leases_.exists(lease)) return lease_not_found(lease);
  const GroupRecord* group = find(name);
  if (group == nullptr) {
    const auto former = groups_.find(name);
    const std::size_t others =
        slot_count_ - (former == groups_.end() ? 0 : former->second.slots.size());
    if (others + shards <= limits::kShardsMax) return Status::success();
    return make_error(ErrorCode::kTooManyOperations,
                      "the other groups have {} shards, and all groups together may have {}",
                      others, limits::kShardsMax);
  }
  if (group->shard_count != shards) {
    return make_error(ErrorCode::kLockModeMismatch,
                      "the group {} has {} shards, and this request has {}: the number can change "
                      "only when the group has no worker and no delay{}",
                      printable(name), group->shard_count, shards,
                      group->shares.empty() ? "" : ", and no shard waits for its worker");
  }
  const auto worker = group->workers.find(lease);
  if (worker == group->workers.end()) {
    if (group->workers.size() < limits::kGroupWorkersMax) return Status::success();
    return make_error(ErrorCode::kTooManyOperations,
                      "the group {} already has {} workers, which is the limit", printable(name),
                      group->workers.size());
  }
  const WorkerRecord& known = worker->second;
  const char* conflict = known.leaving                      ? "is still leaving"
                         : known.delay_ms != terms.delay_ms ? "has another delay in"
                         : known.share != terms.share       ? "has another id in"
                         : known.return_within_ms != terms.return_within_ms
                             ? "has promised another time for its return to"
                             : nullptr;
  if (conflict == nullptr) return Status::success();
  return make_error(ErrorCode::kLockModeMismatch, "lease {} {} the group {}", lease, conflict,
                    printable(name));
}

Status Groups::join(schema::GroupWrite::Reader write) {
  const std::string_view name = to_view(write.getName());
  const LeaseId lease(write.getLease());
  const auto join = *join_of(write);
  const auto with_id =
      write.isJoinWithId() ? write.getJoinWithId() : schema::GroupWrite::JoinWithId::Reader();
  const std::string_view id = to_view(with_id.getId());
  const WorkerRecord terms{.delay_ms = join.getDelayMs(),
                           .share = share_of(name, id),
                           .return_within_ms = with_id.getReturnWithinMs()};
  if (Status status = check_join(name, lease, join.getShards(), terms); !status.ok()) return status;
  if (Status status = check_share(name, lease, id); !status.ok()) return status;
  GroupRecord& group = groups_[std::string(name)];
  group.name = name;
  // The slots may remain from a group that has only just ended.
  if (!group.exists()) end_loans(group);
  group.shard_count = join.getShards();
  if (group.slots.size() < group.shard_count) {
    slot_count_ += group.shard_count - group.slots.size();
    group.slots.resize(group.shard_count);
  }
  publish(shard_count_key(name), std::to_string(group.shard_count), LeaseId());
  publish(worker_key(name, lease), to_view(join.getValue()), lease);
  if (group.workers.emplace(lease, terms).second) {
    if (!id.empty()) enter_share(group, lease, id);
    leases_.add_group(lease, name);
    save_worker(group, lease);
    finish_write(group, lease);
  }
  return Status::success();
}

void Groups::mark(GroupRecord& group, LeaseId lease, schema::GroupWrite::Mark::Reader mark) {
  const std::uint32_t number = mark.getNumber();
  if (!is_held(group, number, LockToken(mark.getToken())) || group.slots[number].owner != lease) {
    return;
  }
  change(group, number);
  unsaved_.insert(group.name);
  if (mark.getTrouble() == schema::ShardTrouble::NONE) {
    group.marks.erase(number);
    return;
  }
  ShardMark& stored = group.marks[number];
  if (stored.trouble != mark.getTrouble()) stored = {mark.getTrouble(), origin_.clock_ms};
  stored.reason = to_view(mark.getReason());
  if (stored.trouble == schema::ShardTrouble::FAILING) add_failure(group, number);
}

void Groups::release(GroupRecord& group, LeaseId lease, capnp::List<schema::Shard>::Reader shards) {
  for (const auto shard : shards) {
    const std::uint32_t number = shard.getNumber();
    if (is_held(group, number, LockToken(shard.getToken())) && group.slots[number].owner == lease) {
      end_hold(group, number, kNoDelay);
    }
  }
  finish_write(group, lease);
}

void Groups::leave(GroupRecord& group, LeaseId lease) {
  note_death(group, lease, kNoDelay);
  deactivate(group, lease);
  save_worker(group, lease);
  finish_write(group, lease);
}

void Groups::deactivate(GroupRecord& group, LeaseId lease) {
  WorkerRecord& worker = group.workers.at(lease);
  const bool was_active = worker.is_active();
  worker.leaving = true;
  if (was_active && worker.share != 0) activate_standby(group, worker.share);
}

Status Groups::break_hold(GroupRecord& group, schema::GroupWrite::Break::Reader request) {
  const std::uint32_t number = request.getNumber();
  const LockToken token(request.getToken());
  if (number >= group.shard_count) {
    return make_error(ErrorCode::kStaleToken, "the group {} has only {} shards, numbered from 0",
                      printable(group.name), group.shard_count);
  }
  const ShardRecord shard = group.slots[number];
  if (is_held(group, number, token)) {
    observer_.before_loss({.cause = Loss::Cause::kBroken,
                           .leases = leases_,
                           .lease = shard.owner,
                           .token = token,
                           .group = group.name,
                           .shard = number});
    // The mirror key goes at once, because the loss needs a revision.
    leases_.note_loss(shard.owner, keys_.next_revision());
    unpublish(shard_owner_key(group.name, number));
    change(group, number).mirrored = false;
    end_hold(
        group, number,
        request.getSkipDelay() ? kNoDelay : leases_.delay_of_break(shard.owner, origin_.level));
    if (request.getSkipDelay()) change(group, number).leave_share();
    finish_write(group, shard.owner);
    return Status::success();
  }
  if (!request.getSkipDelay() && token.is_zero() && shard.is_waiting() &&
      origin_.level >= kBreakWaitLevel) {
    change(group, number).leave_share();
    mark_due(group);
    return Status::success();
  }
  if (!request.getSkipDelay() || !(shard.is_delayed() || shard.is_waiting()) ||
      (!token.is_zero() && token != shard.token)) {
    return stale_shard_token(group.name, number, token);
  }
  stopping_.erase({shard.former.lease, group.name, number});
  change(group, number) = {.mirrored = shard.mirrored};
  mark_due(group);
  return Status::success();
}

void Groups::drop(LeaseId lease, Delay delay) {
  std::optional<std::string> name = "";
  while (leases_.claim_count(lease) > 0 && drop_steps_ < limits::kGroupDropStepsMax) {
    name = leases_.next_claim(lease, HoldingKind::kGroup, *name);
    if (!name) return;
    GroupRecord& group = groups_.at(*name);
    WorkerRecord& worker = group.workers.at(lease);
    drop_steps_ += 1 + worker.shards.size() / kShardsMarkedPerStep;
    note_death(group, lease, delay);
    deactivate(group, lease);
    while (!worker.shards.empty()) end_hold(group, *worker.shards.begin(), delay);
    finish_write(group, lease);
  }
}

void Groups::end_hold(GroupRecord& group, std::uint32_t number, Delay delay) {
  ShardRecord& shard = change(group, number);
  const ShardRecord held =
      std::exchange(shard, {.mirrored = shard.mirrored, .setback = shard.setback});
  WorkerRecord& worker = group.workers.at(held.owner);
  worker.shards.erase(number);
  if (held.wanted) --worker.wanted;
  if (worker.leaving) shard.setback.failed_at = LeaseId();  // see is_on_offer() in assignment.cc
  group.marks.erase(number);
  shard.share = held.share;
  if (held.share != 0) shard.waits_until_ms = origin_.clock_ms + worker.return_within_ms;
  shard.until_ms = delay.end_ms(origin_.clock_ms, worker.delay_ms);
  if (shard.is_delayed()) shard.token = held.token;
  if (delay.wait_ms == 0) return;
  shard.former = {.lease = held.owner,
                  .wait_ms = delay.wait_ms,
                  .delay_ms = worker.delay_ms,
                  .user = delay.user};
  stopping_.emplace(held.owner, group.name, number);
}

void Groups::let_go(schema::GroupWrite::Reader release) {
  const auto group = groups_.find(to_view(release.getName()));
  if (stopping_.empty() || group == groups_.end() || release.getLease() == 0) return;
  for (const auto named : release.getRelease()) {
    if (named.getNumber() >= group->second.shard_count) continue;
    const ShardRecord& shard = group->second.slots[named.getNumber()];
    if (shard.former.lease == LeaseId(release.getLease()) &&
        shard.token == LockToken(named.getToken())) {
      end_wait(group->second, named.getNumber(), LeaseEnd::kRevoked);
    }
  }
}

bool Groups::let_go(LeaseId lease, LeaseEnd how) {
  std::size_t ended = 0;
  for (; ended < limits::kGroupDropStepsMax * kShardsMarkedPerStep; ++ended) {
    const auto next = stopping_.lower_bound({lease, std::string(), 0});
    if (next == stopping_.end() || std::get<LeaseId>(*next) != lease) break;
    end_wait(groups_.at(std::get<std::string>(*next)), std::get<std::uint32_t>(*next), how);
  }
  return ended != 0;
}

void Groups::end_wait(GroupRecord& group, std::uint32_t number, LeaseEnd how) {
  ShardRecord& shard = change(group, number);
  stopping_.erase({shard.former.lease, group.name, number});
  shard.until_ms = shard.stopping().end_ms(how, origin_.clock_ms);
  shard.former = {};
  if (!shard.is_delayed()) shard.end_delay();
  mark_due(group);
}

void Groups::want_back(GroupRecord& group, std::uint32_t number) {
  ShardRecord& shard = change(group, number);
  shard.wanted = true;
  shard.wanted_at_ms = origin_.clock_ms;
  ++group.workers.at(shard.owner).wanted;
}

void Groups::note_death(GroupRecord& group, LeaseId lease, Delay delay) {
  const WorkerRecord& worker = group.workers.at(lease);
  const auto key = keys_.find(worker_key(group.name, lease));
  if (worker.leaving || !key) return;
  for (const std::uint32_t number : worker.shards) {
    const OwnerDeaths::Death death{.joined = key->create_revision,
                                   .token = group.slots[number].token,
                                   .expired = delay == kOwnDelay};
    group.symptoms.change(number).deaths.add(death, origin_.clock_ms);
  }
}

// Follows every change of a worker, and removes one that has finished leaving.
void Groups::finish_write(GroupRecord& group, LeaseId lease) {
  const WorkerRecord& worker = group.workers.at(lease);
  if (worker.leaving && worker.shards.empty()) {
    group.workers.erase(lease);
    leases_.remove_group(lease, group.name);
    save_worker(group, lease);
    unpublish(worker_key(group.name, lease));
  }
  mark_due(group);
  observer_.on_assignment_changed(group.name, lease);
}

void Groups::publish(std::string_view key, std::string_view value, LeaseId lease) {
  if (const auto old = keys_.find(key); old && keys_.read(old->value) == value) return;
  keys_.put(key, value, lease);
  keys_.finish();
}

void Groups::unpublish(std::string_view key) {
  keys_.erase(key);
  keys_.finish();
}

// --- Moving shards -------------------------------------------------------------------------------

// A group that is already due keeps its turn, so a busy one cannot starve.
void Groups::mark_due(GroupRecord& group) {
  schedule(group, std::min(group.due_ms.value_or(UINT64_MAX), origin_.clock_ms));
  unsaved_.insert(group.name);
}

void Groups::schedule(GroupRecord& group, std::optional<std::uint64_t> due_ms) {
  if (group.due_ms) due_.erase({*group.due_ms, group.name});
  group.due_ms = due_ms;
  if (due_ms) due_.emplace(*due_ms, group.name);
}

void Groups::end_command() {
  drop_steps_ = 0;
  if (!unsaved_.empty()) advance();
}

void Groups::advance() {
  std::size_t steps = 0;
  while (steps < limits::kGroupStepsMax && due_ms() && *due_ms() <= origin_.clock_ms) {
    GroupRecord& group = groups_.at(due_.begin()->second);
    std::optional<std::uint64_t> next_ms = end_delays(group);
    next_ms = earlier(next_ms, end_waits(group));
    next_ms = earlier(next_ms, end_loans(group));
    steps += move_shards(group, limits::kGroupStepsMax - steps);
    erase_unused_shares(group);
    schedule(group, steps == limits::kGroupStepsMax ? origin_.clock_ms : next_ms);
    steps += 1 + group.unsaved_pages.size() +
             (group.slots.size() + group.workers.size()) / kShardsScannedPerStep;
    unsaved_.insert(group.name);
  }
  for (const std::string& name : std::exchange(unsaved_, {})) {
    GroupRecord& group = groups_.at(name);
    if (group.due_ms || !group.workers.empty()) {
      save(group);
    } else {
      unpublish(shard_count_key(name));
      erase(group);
    }
  }
}

// Ends those that are over, and returns the end of the next one.
std::optional<std::uint64_t> Groups::end_delays(GroupRecord& group) {
  std::optional<std::uint64_t> next_ms;
  for (std::uint32_t number = 0; number < group.shard_count; ++number) {
    const ShardRecord& shard = group.slots[number];
    if (shard.until_ms > origin_.clock_ms) {
      next_ms = std::min(next_ms.value_or(UINT64_MAX), shard.until_ms);
    } else if (shard.is_delayed()) {
      stopping_.erase({shard.former.lease, group.name, number});
      change(group, number).end_delay();
    }
  }
  return next_ms;
}

// Returns the number of keys that it changed. With fewer than `changes_max`, no work is left.
std::size_t Groups::move_shards(GroupRecord& group, std::size_t changes_max) {
  const ShardMoves moves = assign_shards(group.workers, group.shards(), changes_max);
  std::set<LeaseId> affected;
  for (const std::uint32_t number : moves.wanted) {
    want_back(group, number);
    affected.insert(group.slots[number].owner);
  }
  for (const std::uint32_t number : moves.unshared) change(group, number).leave_share();
  std::deque<std::string> keys;  // the keyspace has views of both until finish()
  std::deque<std::string> values;
  const LockToken token(keys_.next_revision().value());
  for (const auto& [number, lease] : moves.granted) {
    WorkerRecord& worker = group.workers.at(lease);
    ShardRecord& shard = change(group, number);
    if (shard.setback.lender == lease) shard.leave_share();
    shard = {.owner = lease,
             .token = token,
             .share = shard.is_lent() ? 0 : worker.share,
             .mirrored = true,
             .setback = shard.setback};
    worker.shards.insert(number);
    affected.insert(lease);
    keys_.recreate(keys.emplace_back(shard_owner_key(group.name, number)),
                   values.emplace_back(std::to_string(lease.value())), lease);
  }
  for (std::uint32_t number = 0; number < group.slots.size() && keys.size() < changes_max;
       ++number) {
    if (!has_stale_mirror(group.slots[number])) continue;
    change(group, number).mirrored = false;
    keys_.erase(keys.emplace_back(shard_owner_key(group.name, number)));
  }
  keys_.finish();
  for (const LeaseId lease : affected) observer_.on_assignment_changed(group.name, lease);
  return keys.size();
}

// --- Queries -------------------------------------------------------------------------------------

bool GroupRecord::exists() const {
  return !workers.empty() || !shares.empty() ||
         std::ranges::any_of(slots, &ShardRecord::is_delayed);
}

TroubledShard GroupRecord::trouble(std::uint32_t number, std::uint64_t now_ms) const {
  const auto difference = [](std::uint64_t a, std::uint64_t b) { return a - std::min(a, b); };
  const ShardRecord& shard = slots[number];
  if (shard.is_waiting() && !shard.is_delayed() && shard.waits_until_ms > now_ms) {
    return {schema::ShardTrouble::WAITING, shard.waits_until_ms - now_ms};
  }
  if (shard.wanted && difference(now_ms, shard.wanted_at_ms) >= kHungAfterMs) {
    return {schema::ShardTrouble::HUNG, now_ms - shard.wanted_at_ms};
  }
  const auto mark = marks.find(number);
  if (mark != marks.end()) {
    return {mark->second.trouble, difference(now_ms, mark->second.since_ms), mark->second.reason};
  }
  const OwnerDeaths deaths = symptoms.of(number).deaths;
  if (!deaths.is_looping(now_ms)) return {};
  return {schema::ShardTrouble::FAILING, difference(now_ms, deaths.first_ms()),
          "its workers keep dying"};
}

void GroupCounts::add(const GroupRecord& group, std::uint64_t now_ms) {
  ++groups;
  workers += group.workers.size();
  shards += group.shard_count;
  for (std::uint32_t number = 0; number < group.shard_count; ++number) {
    const ShardRecord& shard = group.slots[number];
    const schema::ShardTrouble trouble = group.trouble(number, now_ms).trouble;
    if (trouble == schema::ShardTrouble::FAILING) ++failing;
    if (trouble == schema::ShardTrouble::HUNG) ++hung;
    if (trouble == schema::ShardTrouble::WAITING) ++waiting;
    if (shard.owner.is_zero()) ++unowned;
    if (!shard.wanted) continue;
    ++moving;
    oldest_wanted_at_ms = std::min(oldest_wanted_at_ms.value_or(UINT64_MAX), shard.wanted_at_ms);
  }
}

Status Groups::check_guard(std::string_view name, std::uint32_t number, LockToken token) const {
  const auto group = groups_.find(name);
  if (group != groups_.end() && is_held(group->second, number, token)) return Status::success();
  return stale_shard_token(name, number, token);
}

const GroupRecord* Groups::find(std::string_view name) const {
  const auto group = groups_.find(name);
  return group != groups_.end() && group->second.exists() ? &group->second : nullptr;
}

std::vector<const GroupRecord*> Groups::list(std::string_view prefix, std::string_view cursor,
                                             std::size_t limit) const {
  std::vector<const GroupRecord*> listed;
  auto at = cursor < prefix ? groups_.lower_bound(prefix) : groups_.upper_bound(cursor);
  for (; at != groups_.end() && at->first.starts_with(prefix) && listed.size() < limit; ++at) {
    if (at->second.exists()) listed.push_back(&at->second);
  }
  return listed;
}

std::string Groups::value_of(std::string_view name, LeaseId worker) const {
  const auto record = keys_.find(worker_key(name, worker));
  return record ? std::string(keys_.read(record->value)) : std::string();
}

GroupCounts Groups::counts() const {
  GroupCounts sums;
  for (const GroupRecord* group : list({}, {}, SIZE_MAX)) sums.add(*group, origin_.clock_ms);
  return sums;
}

Status Groups::check_room(std::string_view name) const {
  if (groups_.size() < limits::kGroupsMax || groups_.contains(name)) return Status::success();
  return make_error(ErrorCode::kTooManyOperations, "the cluster has {} groups, which is the limit",
                    groups_.size());
}

std::optional<AwaitedLease> Groups::next_awaited(LeaseId from) const {
  const auto next = stopping_.lower_bound({from, std::string(), 0});
  if (next == stopping_.end()) return std::nullopt;
  const auto& [lease, name, number] = *next;
  return AwaitedLease{lease, groups_.at(name).slots[number].former.user};
}

std::optional<std::uint64_t> Groups::due_ms() const {
  return due_.empty() ? std::nullopt : std::optional(due_.begin()->first);
}

}  // namespace coord::service
