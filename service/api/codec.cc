#include "service/api/codec.h"

#include <algorithm>
#include <string>
#include <variant>
#include "service/state/locks/job_records.h"

namespace coord::service {

namespace {

template <class... Cases>
struct Overloaded : Cases... {
  using Cases::operator()...;
};
template <class... Cases>
Overloaded(Cases...) -> Overloaded<Cases...>;

// List sizes are 32 bits on the wire. Responses are limited to far less.
void encode_records(const std::vector<KeyValue>& records,
                    capnp::List<schema::KeyValue>::Builder out) {
  for (unsigned i = 0; i < records.size(); ++i) encode(records[i], out[i]);
}

void encode(const PutResult& put, schema::PutResult::Builder out) {
  if (put.previous) encode(*put.previous, out.initPrevious());
}

void encode(const DeleteResult& remove, schema::DeleteResult::Builder out) {
  out.setDeleted(remove.deleted);
  if (!remove.previous.empty()) {
    encode_records(remove.previous, out.initPrevious(list_size(remove.previous.size())));
  }
}

void encode(const CompareAndSwapResult& swap, schema::CompareAndSwapResult::Builder out) {
  out.setSucceeded(swap.succeeded);
  if (swap.current) encode(*swap.current, out.initCurrent());
}

void encode(const TxnResult& txn, schema::TxnResult::Builder out);

void encode(const OperationResult& operation, schema::OperationResult::Builder out) {
  std::visit(Overloaded{
                 [&](const RangeResult& range) { coord::service::encode(range, out.initGet()); },
                 [&](const PutResult& put) { encode(put, out.initPut()); },
                 [&](const DeleteResult& remove) { encode(remove, out.initDelete()); },
                 [&](std::int64_t number) { out.setIncrement(number); },
                 [&](const std::string& key) { out.setSequentialPut(to_data(key)); },
                 [&](const std::vector<TxnResult>& txn) {
                   CHECK_EQ(txn.size(), 1u);
                   encode(txn.front(), out.initTxn());
                 },
             },
             operation.value);
}

void encode(const TxnResult& txn, schema::TxnResult::Builder out) {
  out.setSucceeded(txn.succeeded);
  out.setFailedCompare(txn.failed_compare);
  if (txn.met) coord::service::encode(*txn.met, out.initMet());
  out.setMetCount(txn.met_count);
  auto results = out.initResults(list_size(txn.results.size()));
  for (unsigned i = 0; i < txn.results.size(); ++i) encode(txn.results[i], results[i]);
}

schema::LockAcquire::Mode encode_mode(LockMode mode) {
  return mode == LockMode::kShared ? schema::LockAcquire::Mode::SHARED
                                   : schema::LockAcquire::Mode::EXCLUSIVE;
}

void encode_names(const std::vector<LockName>& names, capnp::List<schema::LockName>::Builder out) {
  for (unsigned i = 0; i < names.size(); ++i) coord::service::encode(names[i], out[i]);
}

// What is left of a former holder's delay; otherwise the whole.
std::uint32_t delay_left_ms(const LockHolder& holder, const State& state) {
  if (holder.until_ms == 0) return holder.terms.delay_ms;
  const std::uint64_t left = holder.until_ms - std::min(holder.until_ms, state.clock_ms());
  return static_cast<std::uint32_t>(
      std::min<std::uint64_t>(left, holder.wait_ms + holder.terms.delay_ms));
}

void encode_holders(const std::vector<LockHolder>& holders, const State& state,
                    capnp::List<schema::LockHolder>::Builder out) {
  for (unsigned i = 0; i < holders.size(); ++i) {
    coord::service::encode(holders[i].lease, state, out[i]);
    out[i].setToken(holders[i].token.value());
    out[i].setSinceMs(holders[i].since_ms);
    out[i].setMode(encode_mode(holders[i].terms.mode));
    out[i].setTake(holders[i].terms.take);
    out[i].setNames(list_size(state.lock_names(holders[i].terms)));
    out[i].setDelayMs(delay_left_ms(holders[i], state));
    out[i].setStopping(holders[i].stopping().is_awaited(state.clock_ms()));
  }
}

}  // namespace

void encode(const KeyValue& record, schema::KeyValue::Builder out) {
  out.setKey(to_data(record.key));
  out.setValue(to_data(record.value));
  out.setCreateRevision(record.create_revision.value());
  out.setModRevision(record.mod_revision.value());
  out.setVersion(record.version);
  out.setLease(record.lease.value());
  out.setRemainingMs(record.remaining_ms);
}

void encode(const RangeResult& range, schema::RangeResult::Builder out) {
  encode_records(range.items, out.initItems(list_size(range.items.size())));
  out.setCount(range.count);
  out.setMore(range.more);
  if (range.more) out.setCursor(to_data(range.cursor));
  out.setRevision(range.revision.value());
}

void encode(const LockStanding& standing, schema::LockAcquireResult::Builder out) {
  std::visit(Overloaded{
                 [&](const Granted& granted) { out.setGranted(granted.token.value()); },
                 [&](const Queued& queued) { out.setQueued(queued.ahead); },
                 [&](const NotQueued&) { out.setAbsent(); },
             },
             standing);
}

void encode(const JobRun& run, schema::JobRun::Builder out) {
  out.setId(to_data(run.id));
  out.setKey(to_text(run.key));
  out.setOutcome(static_cast<schema::JobRun::Outcome>(run.outcome));
  out.setAttempts(run.attempts);
  out.setNoRetry(run.no_retry);
  out.setStartedMs(run.started_ms);
  out.setEndedMs(run.ended_ms);
  out.setHost(to_data(run.host));
  out.setPid(run.pid);
  out.setReason(to_data(run.reason));
}

void encode(const NodeStat& stat, schema::NodeStat::Builder out) {
  out.setCzxid(stat.czxid);
  out.setMzxid(stat.mzxid);
  out.setPzxid(stat.pzxid);
  out.setCtime(stat.ctime_ms);
  out.setMtime(stat.mtime_ms);
  out.setOwner(stat.owner.value());
  out.setVersion(stat.version);
  out.setCversion(stat.cversion);
  out.setAversion(stat.aversion);
  out.setDataLength(static_cast<std::int32_t>(stat.data_bytes));
  out.setChildren(static_cast<std::int32_t>(stat.children));
}

void encode(const TreeResult& tree, schema::TreeResult::Builder out) {
  out.setError(tree.error);
  out.setFailed(tree.failed);
  auto results = out.initResults(list_size(tree.results.size()));
  for (unsigned i = 0; i < results.size(); ++i) {
    const NodeResult& result = tree.results[i];
    if (result.stat) encode(*result.stat, results[i].initStat());
    if (!result.suffix.empty()) results[i].setSuffix(to_data(result.suffix));
  }
}

void encode(const WriteResult& result, schema::WriteResult::Builder out) {
  out.setRevision(result.revision.value());
  std::visit(
      Overloaded{
          [&](const Error& error) { encode(error, out.initFailure()); },
          [&](const PutResult& put) { encode(put, out.initPut()); },
          [&](const DeleteResult& remove) { encode(remove, out.initDelete()); },
          [&](const CompareAndSwapResult& swap) { encode(swap, out.initCompareAndSwap()); },
          [&](const TxnResult& txn) { encode(txn, out.initTxn()); },
          [&](const LeaseGrantResult& grant) {
            auto lease = out.initLeaseGrant();
            lease.setId(grant.id.value());
            lease.setTtlMs(static_cast<std::uint64_t>(grant.ttl.count()));
          },
          [&](const LeaseRevokeResult&) { out.setLeaseRevoke(); },
          [&](const LockAcquireResult& lock) { encode(lock.standing, out.initLockAcquire()); },
          [&](const LockReleaseResult&) { out.setLockRelease(); },
          [&](const LockCancelResult& lock) { encode(lock.standing, out.initLockCancel()); },
          [&](const ProclaimResult&) { out.setProclaim(); },
          [&](const LockBreakResult&) { out.setLockBreak(); },
          [&](const GroupResult&) { out.setGroup(); },
          [&](const JobCallResult& called) {
            RunRecord run;
            CHECK(decode(called.run, run), "the run in a reply is unreadable");
            encode(called.standing, out.initLockAcquire());
            encode(run, out.getLockAcquire().initRun());
          },
          [&](const TreeResult& tree) { encode(tree, out.initTree()); },
          [&](const SessionAttachResult& attached) {
            auto session = out.initSessionAttach();
            session.setFirstSequence(attached.first_sequence.value());
            session.setTtlMs(static_cast<std::uint64_t>(attached.ttl.count()));
          },
          [&](const Unfinished& removal) {
            check_failed(__FILE__, __LINE__, "only finished deletes are encoded",
                         fmt::format("removal {}", removal.number));
          },
      },
      result.value);
}

void encode(const LockName& name, schema::LockName::Builder out) {
  out.setName(to_data(name.name));
  out.setElection(name.election);
}

void encode(const MemberRecord& member, schema::MemberInfo::Builder out) {
  out.setId(member.id.value());
  out.setName(to_text(member.name));
  out.setPeerAddress(to_text(member.peer_address));
  out.setClientAddress(to_text(member.client_address));
  if (!member.client_url.empty()) out.setEtcdUrl(to_text(member.client_url));
}

void encode(const std::vector<std::string>& texts, capnp::List<capnp::Text>::Builder out) {
  for (unsigned i = 0; i < out.size(); ++i) out.set(i, to_text(texts[i]));
}

void encode(const LeaseRecord& lease, milliseconds remaining, schema::LeaseInfo::Builder out) {
  out.setId(lease.id.value());
  out.setTtlMs(static_cast<std::uint64_t>(lease.ttl.count()));
  out.setRemainingMs(static_cast<std::uint64_t>(std::max<std::int64_t>(remaining.count(), 0)));
  out.setSession(lease.session);
  out.setName(to_text(lease.name));
  out.setHost(to_text(lease.host));
  out.setPid(lease.pid);
  out.setKeys(lease.attached_keys);
  encode_names(lease.held, out.initLocks(list_size(lease.held.size())));
  encode_names(lease.awaited, out.initWaitsFor(list_size(lease.awaited.size())));
  out.setGrantedAtMs(lease.granted_at_ms);
  if (!lease.owner.empty()) out.setOwner(to_text(lease.owner));
}

void encode(LeaseId holder, const State& state, schema::LockHolder::Builder out) {
  out.setLease(holder.value());
  const auto lease = state.lease_without_locks(holder);
  if (!lease) return;
  out.setName(to_text(lease->name));
  out.setHost(to_text(lease->host));
  out.setUser(to_text(lease->owner));
  out.setPid(lease->pid);
}

void encode(const LockRecord& lock, const State& state, schema::LockInfo::Builder out) {
  encode(lock.name, out.initLock());
  out.setMode(encode_mode(lock.mode));
  out.setPermits(lock.permits);
  out.setHolderCount(list_size(lock.holder_count));
  out.setWaiterCount(list_size(lock.waiter_count));
  encode_holders(lock.delayed, state, out.initDelayed(list_size(lock.delayed.size())));
  encode_holders(lock.holders, state, out.initHolders(list_size(lock.holders.size())));
  encode_holders(lock.waiters, state, out.initWaiters(list_size(lock.waiters.size())));
  out.setValue(to_data(lock.value));
  out.setRevision(lock.revision.value());
}

void encode(const std::vector<LockRecord>& locks, const State& state,
            capnp::List<schema::LockInfo>::Builder out) {
  for (unsigned i = 0; i < locks.size(); ++i) encode(locks[i], state, out[i]);
}

schema::Alarm::Kind encode(Alarm::Kind kind) {
  return kind == Alarm::Kind::kNoSpace ? schema::Alarm::Kind::NO_SPACE
                                       : schema::Alarm::Kind::CORRUPT;
}

LockName decode(schema::LockName::Reader lock) {
  return {.election = lock.getElection(), .name = std::string(view(lock.getName()))};
}

MemberRecord decode(schema::MemberInfo::Reader member) {
  MemberRecord record;
  record.id = MemberId(member.getId());
  record.name = std::string(view(member.getName()));
  record.peer_address = std::string(view(member.getPeerAddress()));
  record.client_address = std::string(view(member.getClientAddress()));
  record.client_url = std::string(view(member.getEtcdUrl()));
  return record;
}

std::string describe(capnp::DynamicStruct::Reader request) {
  constexpr std::size_t kWordsMax = 2048;
  try {
    if (request.totalSize().wordCount > kWordsMax) return "(too large to show)";
    return kj::str(request).cStr();
  } catch (const kj::Exception&) {
    return "(malformed)";
  }
}

Error malformed(const kj::Exception& exception) {
  return make_error(ErrorCode::kInvalidArgument, "the request is malformed: {}",
                    exception.getDescription().cStr());
}

}  // namespace coord::service
