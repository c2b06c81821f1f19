#include "client/lib/routing/convert.h"

#include <algorithm>
#include <cstdint>

#include "schema/blockers.h"

namespace coord::internal {

Error to_error(schema::Failure::Reader failure) {
  Error error = decode(failure);
  error.code = static_cast<ErrorCode>(failure.getCode());  // also one that this version lacks
  return error;
}

Error to_error(schema::WriteResult::Reader result) {
  Error error = to_error(result.getFailure());
  if (result.getBlockedBy().size() != 0)
    error.message = schema::describe_blockers(result.getBlockedBy());
  return error;
}

KeyValue to_key_value(schema::KeyValue::Reader record) {
  return {.key = to_string(record.getKey()),
          .value = to_string(record.getValue()),
          .create_revision = Revision(record.getCreateRevision()),
          .mod_revision = Revision(record.getModRevision()),
          .version = record.getVersion(),
          .lease = LeaseId(record.getLease()),
          .remaining = milliseconds(record.getRemainingMs())};
}

ResponseHeader to_header(schema::Header::Reader header) {
  return {.cluster = ClusterId(header.getClusterId()),
          .member = MemberId(header.getMemberId()),
          .revision = Revision(header.getRevision()),
          .epoch = header.getEpoch(),
          .term = Term(header.getTerm())};
}

namespace {

LockName to_lock_name(schema::LockName::Reader name) {
  return {.name = to_string(name.getName()), .election = name.getElection()};
}

LockMode to_mode(schema::LockAcquire::Mode mode) {
  return mode == schema::LockAcquire::Mode::SHARED ? LockMode::kShared : LockMode::kExclusive;
}

LockHolder to_holder(schema::LockHolder::Reader holder) {
  return {.session = LeaseId(holder.getLease()),
          .token = LockToken(holder.getToken()),
          .since_ms = holder.getSinceMs(),
          .name = to_string(holder.getName()),
          .host = to_string(holder.getHost()),
          .pid = holder.getPid(),
          .take = holder.getTake(),
          .mode = to_mode(holder.getMode()),
          .name_count = holder.getNames(),
          .delay = milliseconds(holder.getDelayMs()),
          .stopping = holder.getStopping()};
}

MemberRole to_role(schema::Role role) {
  switch (role) {
    case schema::Role::FOLLOWER:
      return MemberRole::kFollower;
    case schema::Role::PRECANDIDATE:
      return MemberRole::kPreCandidate;
    case schema::Role::CANDIDATE:
      return MemberRole::kCandidate;
    case schema::Role::LEADER:
      return MemberRole::kLeader;
    case schema::Role::LEARNER:
      return MemberRole::kLearner;
  }
  return MemberRole::kFollower;
}

}  // namespace

LockInfo to_lock_info(schema::LockInfo::Reader info) {
  LockInfo result;
  result.lock = to_lock_name(info.getLock());
  result.mode = to_mode(info.getMode());
  result.permits = info.getPermits();
  for (const auto former : info.getDelayed()) result.delayed.push_back(to_holder(former));
  for (const auto holder : info.getHolders()) result.holders.push_back(to_holder(holder));
  for (const auto waiter : info.getWaiters()) result.waiters.push_back(to_holder(waiter));
  result.value = to_string(info.getValue());
  result.revision = Revision(info.getRevision());
  return result;
}

GroupInfo to_group_info(schema::GroupInfo::Reader info) {
  const auto to_worker = [](schema::GroupWorker::Reader worker) {
    return GroupInfo::Worker{.holder = to_holder(worker.getHolder()),
                             .value = to_string(worker.getValue()),
                             .leaving = worker.getLeaving(),
                             .id = to_string(worker.getId()),
                             .return_within = milliseconds(worker.getReturnWithinMs()),
                             .standby = worker.getStandby()};
  };
  const auto to_slot = [](schema::ShardInfo::Reader shard) {
    return GroupInfo::Slot{.session = LeaseId(shard.getLease()),
                           .token = LockToken(shard.getToken()),
                           .wanted = shard.getWanted(),
                           .wanted_for = milliseconds(shard.getWantedMs()),
                           .delay = milliseconds(shard.getDelayMs()),
                           .trouble = shard.getTrouble() > schema::ShardTrouble::WAITING
                                          ? ShardTrouble::kFailing
                                          : static_cast<ShardTrouble>(shard.getTrouble()),
                           .trouble_time = milliseconds(shard.getTroubleMs()),
                           .reason = to_string(shard.getReason()),
                           .worker_id = to_string(shard.getWorkerId()),
                           .lent_by = LeaseId(shard.getLentBy()),
                           .stopping = shard.getStopping()};
  };
  return {.name = to_string(info.getName()),
          .shard_count = info.getShardCount(),
          .worker_count = info.getWorkerCount(),
          .moving = info.getMoving(),
          .unowned = info.getUnowned(),
          .workers = decode_all(info.getWorkers(), to_worker),
          .shards = decode_all(info.getShards(), to_slot),
          .failing = info.getFailing(),
          .hung = info.getHung(),
          .waiting = info.getWaiting()};
}

LockStatus to_lock_status(schema::LockAcquireResult::Reader result,
                          capnp::List<schema::LockInfo>::Reader blocked_by) {
  switch (result.which()) {
    case schema::LockAcquireResult::GRANTED:
      return Granted{LockToken(result.getGranted())};
    case schema::LockAcquireResult::QUEUED:
      return Queued{result.getQueued(), schema::describe_blockers(blocked_by)};
    case schema::LockAcquireResult::ABSENT:
      return NotQueued{};
  }
  return NotQueued{};
}

KeyVersion to_key_version(schema::KeyVersion::Reader version) {
  return {.revision = Revision(version.getRevision()),
          .deleted = version.getDeleted(),
          .value = to_string(version.getValue()),
          .time_ms = version.getTimeMs(),
          .author = to_string(version.getAuthor()),
          .create_revision = Revision(version.getCreateRevision()),
          .version = version.getVersion(),
          .lease = LeaseId(version.getLease())};
}

LeaseInfo to_lease_info(schema::LeaseInfo::Reader info) {
  LeaseInfo result;
  result.id = LeaseId(info.getId());
  result.ttl = milliseconds(info.getTtlMs());
  result.remaining = milliseconds(info.getRemainingMs());
  result.session = info.getSession();
  result.name = to_string(info.getName());
  result.host = to_string(info.getHost());
  result.pid = info.getPid();
  result.attached_keys = info.getKeys();
  for (const auto lock : info.getLocks()) result.held.push_back(to_lock_name(lock));
  for (const auto lock : info.getWaitsFor()) result.waiting.push_back(to_lock_name(lock));
  result.granted_at_ms = info.getGrantedAtMs();
  result.owner = to_string(info.getOwner());
  return result;
}

std::optional<MemberOutage> to_outage(schema::Outage::Reader outage) {
  if (outage.getSinceMs() == 0) return std::nullopt;
  return MemberOutage{.since_ms = outage.getSinceMs(), .reason = to_string(outage.getReason())};
}

MemberInfo to_member_info(schema::MemberInfo::Reader info) {
  return {.id = MemberId(info.getId()),
          .name = to_string(info.getName()),
          .peer_address = to_string(info.getPeerAddress()),
          .client_address = to_string(info.getClientAddress()),
          .learner = info.getLearner(),
          .down = to_outage(info.getDown())};
}

MemberStatus to_member_status(schema::MemberStatus::Reader status) {
  MemberStatus result;
  result.info = to_member_info(status.getInfo());
  result.role = to_role(status.getRole());
  result.term = Term(status.getTerm());
  result.leader = MemberId(status.getLeader());
  result.commit_index = Index(status.getCommitIndex());
  result.applied_index = Index(status.getAppliedIndex());
  result.last_index = Index(status.getLastIndex());
  result.revision = Revision(status.getRevision());
  result.compact_revision = Revision(status.getCompactRevision());
  result.version = to_string(status.getVersion());
  result.feature_level = status.getLevel();
  result.feature_level_known = status.getLevelKnown();
  result.oldest_version = to_string(status.getOldestVersion());
  result.uptime = milliseconds(status.getUptimeMs());
  result.log_bytes = status.getLogBytes();
  result.state_bytes = status.getStateBytes();
  result.draining = status.getDraining();
  result.leases = status.getLeases();
  result.watches = status.getWatches();
  result.connections = status.getConnections();
  result.digest = status.getDigest();
  result.loop_stall_max = microseconds(status.getLoopStallMaxUs());
  result.disk_free_bytes = status.getDiskFreeBytes();
  result.disk_reserve_bytes = status.getDiskReserveBytes();
  for (const auto quota : status.getQuotas()) {
    result.quotas.push_back({.name = to_string(quota.getName()),
                             .prefix = to_string(quota.getPrefix()),
                             .limit = quota.getLimit(),
                             .used = quota.getUsed(),
                             .refused = quota.getRefused()});
  }
  for (const auto warning : status.getWarnings()) result.warnings.push_back(to_string(warning));
  return result;
}

milliseconds token_ttl(schema::Login::Reader login) {
  constexpr std::uint64_t kCenturyMs = 100ull * 365 * 24 * 3600 * 1000;
  return milliseconds(std::min(login.getTtlMs(), kCenturyMs));
}

Consistency to_consistency(schema::Consistency::Reader consistency) {
  switch (consistency.which()) {
    case schema::Consistency::LINEARIZABLE:
      return Consistency::linearizable();
    case schema::Consistency::AT_LEAST:
      return Consistency::at_least(Revision(consistency.getAtLeast()));
    case schema::Consistency::MAX_STALENESS_MS:
      return Consistency::max_staleness(milliseconds(consistency.getMaxStalenessMs()));
    case schema::Consistency::LOCAL:
      return Consistency::local();
  }
  return Consistency::local();
}

void encode(schema::KeyRange::Builder target, const KeyRange& range) {
  target.setBegin(to_data(range.begin()));
  switch (range.kind()) {
    case KeyRange::Kind::kKey:
      target.setSingle();
      break;
    case KeyRange::Kind::kPrefix:
      target.setPrefix();
      break;
    case KeyRange::Kind::kBetween:
      target.setEnd(to_data(range.end()));
      break;
    case KeyRange::Kind::kFrom:
      target.setToEnd();
      break;
  }
}

void encode(schema::LockName::Builder target, const LockName& name) {
  target.setName(to_data(name.name));
  target.setElection(name.election);
}

void encode(schema::Guard::Builder target, const Guard& guard) {
  target.setToken(guard.token.value());
  if (!guard.shard.has_value()) return encode(target.initLock(), guard.lock);
  auto shard = target.initShard();
  shard.setGroup(to_data(guard.lock.name));
  shard.setNumber(*guard.shard);
}

void encode(schema::Consistency::Builder target, const Consistency& consistency) {
  switch (consistency.kind()) {
    case Consistency::Kind::kLinearizable:
      target.setLinearizable();
      break;
    case Consistency::Kind::kAtLeast:
      target.setAtLeast(consistency.revision().value());
      break;
    case Consistency::Kind::kMaxStaleness:
      target.setMaxStalenessMs(static_cast<std::uint32_t>(consistency.staleness().count()));
      break;
    case Consistency::Kind::kLocal:
      target.setLocal();
      break;
  }
}

}  // namespace coord::internal
