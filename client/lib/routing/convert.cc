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
