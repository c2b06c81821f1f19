#include "client/lib/write_codec.h"

#include <algorithm>
#include <cstdint>

#include "client/lib/routing/convert.h"

namespace coord::internal {
namespace {

// Encoding overhead per write, in bytes. Generous, because bytes_of() must be an upper bound.
constexpr std::size_t kWriteOverhead = 200;

template <class... Ts>
struct Overloaded : Ts... {
  using Ts::operator()...;
};
template <class... Ts>
Overloaded(Ts...) -> Overloaded<Ts...>;

Error mismatch() {
  Error error = make_error(ErrorCode::kInternal, "the response does not match the request");
  error.outcome = Outcome::kUnknown;
  return error;
}

Status done(schema::WriteResult::Reader result, schema::WriteResult::Which expected) {
  return result.which() == expected ? Status() : Status(mismatch());
}

std::optional<KeyValue> optional_record(bool present, schema::KeyValue::Reader record) {
  if (!present) return std::nullopt;
  return to_key_value(record);
}

schema::Compare::Operator to_wire(Compare::Operator op) {
  switch (op) {
    case Compare::Operator::kEqual:
      return schema::Compare::Operator::EQUAL;
    case Compare::Operator::kNotEqual:
      return schema::Compare::Operator::NOT_EQUAL;
    case Compare::Operator::kLess:
      return schema::Compare::Operator::LESS;
    case Compare::Operator::kLessOrEqual:
      return schema::Compare::Operator::LESS_OR_EQUAL;
    case Compare::Operator::kGreater:
      return schema::Compare::Operator::GREATER;
    case Compare::Operator::kGreaterOrEqual:
      return schema::Compare::Operator::GREATER_OR_EQUAL;
  }
  return schema::Compare::Operator::EQUAL;
}

void encode_compare(schema::Compare::Builder target, const Compare& compare) {
  target.setKey(to_data(compare.key));
  target.setOperator(to_wire(compare.op));
  std::visit(
      Overloaded{
          [&](const Compare::Value& what) { target.setValue(to_data(what.value)); },
          [&](const Compare::Version& what) { target.setVersion(what.version); },
          [&](const Compare::CreateRevision& what) {
            target.setCreateRevision(what.revision.value());
          },
          [&](const Compare::ModRevision& what) { target.setModRevision(what.revision.value()); },
          [&](const Compare::Lease& what) { target.setLease(what.lease.value()); },
          [&](const Compare::Exists& what) { target.setExists(what.exists); },
          [&](const Compare::Count& what) {
            auto count = target.initCount();
            encode(count.initRange(), what.range);
            count.setCount(what.count);
          },
      },
      compare.what);
}

void encode_txn(schema::Txn::Builder target, const Txn& txn);

std::uint32_t to_limit(std::size_t limit) {
  return static_cast<std::uint32_t>(std::min<std::size_t>(limit, UINT32_MAX));
}

// A plain put would ignore a lease beside `keep_lease`. In an Expiring, the server refuses it.
template <class Put>
bool is_expiring_put(const Put& put) {
  return put.ttl || (put.keep_lease && !put.lease.is_zero());
}

// Returns the operation within. A negative TTL is refused like zero.
schema::Operation::Builder init_expiring(schema::Operation::Builder target,
                                         std::optional<milliseconds> ttl) {
  auto expiring = target.initExpiring();
  if (ttl > milliseconds(0)) expiring.setTtlMs(static_cast<std::uint64_t>(ttl->count()));
  expiring.setKeepLease(!ttl);
  return expiring.initOperation();
}

void encode_operation(schema::Operation::Builder target, const TxnOperation& operation) {
  std::visit(Overloaded{
                 [&](const TxnOperation::Get& what) {
                   auto get = target.initGet();
                   encode(get.initRange(), what.range);
                   get.setLimit(to_limit(what.limit));
                   get.setKeysOnly(what.keys_only);
                   get.setCountOnly(what.count_only);
                 },
                 [&](const TxnOperation::Put& what) {
                   auto put =
                       (is_expiring_put(what) ? init_expiring(target, what.ttl) : target).initPut();
                   put.setKey(to_data(what.key));
                   put.setValue(to_data(what.value));
                   put.setLease(what.lease.value());
                   put.setWantPrevious(what.want_previous);
                   put.setKeepLease(what.keep_lease);
                 },
                 [&](const TxnOperation::Delete& what) {
                   auto del = target.initDelete();
                   encode(del.initRange(), what.range);
                   del.setWantPrevious(what.want_previous);
                 },
                 [&](const TxnOperation::Increment& what) {
                   if (what.ttl || what.keep_lease) target = init_expiring(target, what.ttl);
                   auto increment = target.initIncrement();
                   increment.setKey(to_data(what.key));
                   increment.setBy(what.by);
                   increment.setLease(what.lease.value());
                 },
                 [&](const TxnOperation::SequentialPut& what) {
                   auto put = target.initSequentialPut();
                   put.setPrefix(to_data(what.prefix));
                   put.setValue(to_data(what.value));
                   put.setLease(what.lease.value());
                 },
                 [&](const TxnOperation::Nested& what) {
                   if (!what.txn.empty()) encode_txn(target.initTxn(), what.txn.front());
                 },
             },
             operation.what);
}

void encode_txn(schema::Txn::Builder target, const Txn& txn) {
  const auto count = [](const auto& list) { return static_cast<unsigned>(list.size()); };
  auto compares = target.initCompares(count(txn.compares()));
  for (unsigned i = 0; i < compares.size(); ++i) encode_compare(compares[i], txn.compares()[i]);
  auto then = target.initThen(count(txn.then_operations()));
  for (unsigned i = 0; i < then.size(); ++i) encode_operation(then[i], txn.then_operations()[i]);
  auto other = target.initElse(count(txn.else_operations()));
  for (unsigned i = 0; i < other.size(); ++i) encode_operation(other[i], txn.else_operations()[i]);
}

std::size_t bytes_of(const Txn& txn);

std::size_t bytes_of(const TxnOperation& operation) {
  const auto range = [](const KeyRange& r) { return r.begin().size() + r.end().size(); };
  return kWriteOverhead +
         std::visit(
             Overloaded{
                 [&](const TxnOperation::Get& what) { return range(what.range); },
                 [](const TxnOperation::Put& what) { return what.key.size() + what.value.size(); },
                 [&](const TxnOperation::Delete& what) { return range(what.range); },
                 [](const TxnOperation::Increment& what) { return what.key.size(); },
                 [](const TxnOperation::SequentialPut& what) {
                   return what.prefix.size() + what.value.size();
                 },
                 [](const TxnOperation::Nested& what) {
                   return what.txn.empty() ? 0 : bytes_of(what.txn.front());
                 },
             },
             operation.what);
}

std::size_t bytes_of(const Txn& txn) {
  std::size_t bytes = kWriteOverhead;
  for (const Compare& compare : txn.compares()) {
    bytes += kWriteOverhead + compare.key.size();
    if (const auto* value = std::get_if<Compare::Value>(&compare.what)) {
      bytes += value->value.size();
    }
  }
  for (const TxnOperation& operation : txn.then_operations()) bytes += bytes_of(operation);
  for (const TxnOperation& operation : txn.else_operations()) bytes += bytes_of(operation);
  return bytes;
}

std::vector<KeyValue> records(capnp::List<schema::KeyValue>::Reader list) {
  std::vector<KeyValue> result;
  result.reserve(list.size());
  for (const auto record : list) result.push_back(to_key_value(record));
  return result;
}

TxnResult to_txn_result(schema::TxnResult::Reader result);

TxnOperationResult to_operation_result(schema::OperationResult::Reader result) {
  switch (result.which()) {
    case schema::OperationResult::GET: {
      const auto get = result.getGet();
      return {TxnOperationResult::Get{
          .items = records(get.getItems()), .count = get.getCount(), .more = get.getMore()}};
    }
    case schema::OperationResult::PUT: {
      const auto put = result.getPut();
      return {TxnOperationResult::Put{optional_record(put.hasPrevious(), put.getPrevious())}};
    }
    case schema::OperationResult::DELETE: {
      const auto del = result.getDelete();
      return {TxnOperationResult::Delete{.deleted = del.getDeleted(),
                                         .previous = records(del.getPrevious())}};
    }
    case schema::OperationResult::INCREMENT:
      return {TxnOperationResult::Increment{result.getIncrement()}};
    case schema::OperationResult::SEQUENTIAL_PUT:
      return {TxnOperationResult::SequentialPut{to_string(result.getSequentialPut())}};
    case schema::OperationResult::TXN: {
      TxnOperationResult::Nested nested;
      nested.txn.push_back(to_txn_result(result.getTxn()));
      return {std::move(nested)};
    }
  }
  return {TxnOperationResult::Increment{}};
}

TxnResult to_txn_result(schema::TxnResult::Reader result) {
  TxnResult value;
  value.succeeded = result.getSucceeded();
  value.failed_compare = result.getFailedCompare();
  value.met = optional_record(result.hasMet(), result.getMet());
  value.met_count = result.getMetCount();
  for (const auto operation : result.getResults()) {
    value.results.push_back(to_operation_result(operation));
  }
  return value;
}

// The schema requires LockAcquire for a request without terms.
schema::LockAcquire::Builder init_acquire(schema::Write::Builder target, const LockTerms& terms) {
  if (terms == LockTerms()) return target.initLockAcquire();
  auto with = target.initLockAcquireWith();
  auto others = with.initOthers(static_cast<unsigned>(terms.others.size()));
  for (unsigned i = 0; i < others.size(); ++i) others.set(i, to_data(terms.others[i]));
  with.setPermits(terms.permits);
  with.setTake(terms.take);
  with.setDelayMs(
      static_cast<std::uint32_t>(std::min<std::int64_t>(terms.delay.count(), UINT32_MAX)));
  return with.initAcquire();
}

void encode_job_call(schema::JobWrite::Builder target, const AcquireWrite& op) {
  const auto to_ms = [](milliseconds time) { return static_cast<std::uint64_t>(time.count()); };
  const JobOptions& options = op.job->options;
  target.setName(to_data(op.lock.name));
  target.setLease(op.lease.value());
  auto call = target.initCall();
  call.setId(to_data(options.id));
  call.setWindowMs(to_ms(options.window));
  call.setResume(to_data(op.job->run.id));
  call.setElapsedMs(to_ms(std::chrono::floor<milliseconds>(op.job->elapsed())));
  if (options.expect_every) call.setExpectEveryMs(to_ms(*options.expect_every));
  call.setNoRetry(!options.retry);
  call.setWait(op.wait);
  call.setDelayMs(
      static_cast<std::uint32_t>(std::min<std::uint64_t>(to_ms(op.terms.delay), UINT32_MAX)));
}

Status check_deleted(const KeyRange& range) {
  if (range.kind() == KeyRange::Kind::kKey || !range.begin().empty() || range.is_all()) return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "the prefix or the start of the range is empty: to delete every key, pass "
                    "KeyRange::all()");
}

Status check_deleted(const Txn& txn) {
  for (const auto* branch : {&txn.then_operations(), &txn.else_operations()}) {
    for (const TxnOperation& operation : *branch) {
      const auto* del = std::get_if<TxnOperation::Delete>(&operation.what);
      const auto* nested = std::get_if<TxnOperation::Nested>(&operation.what);
      Status status;
      if (del != nullptr) status = check_deleted(del->range);
      if (nested != nullptr && !nested->txn.empty()) status = check_deleted(nested->txn.front());
      if (!status.ok()) return status;
    }
  }
  return {};
}

}  // namespace

Status check_deletes(const op::Delete& op) {
  return check_deleted(op.range);
}
Status check_deletes(const op::Transact& op) {
  return check_deleted(op.txn);
}

void encode(schema::Write::Builder target, const op::Put& op) {
  auto put = is_expiring_put(op.options)
                 ? init_expiring(target.initTxn().initThen(1)[0], op.options.ttl).initPut()
                 : target.initPut();
  put.setKey(to_data(op.key));
  put.setValue(to_data(op.value));
  put.setLease(op.options.lease.value());
  put.setWantPrevious(op.options.want_previous);
  put.setKeepLease(op.options.keep_lease);
}

void encode(schema::Write::Builder target, const op::Delete& op) {
  auto del = target.initDelete();
  encode(del.initRange(), op.range);
  del.setWantPrevious(op.options.want_previous);
}

void encode(schema::Write::Builder target, const op::Cas& op) {
  if (op.options.ttl || op.options.keep_lease) {
    const Overloaded to_compare{
        [&](const Expect::Absent&) { return txn::absent(op.key); },
        [&](const std::string& value) { return txn::value(op.key) == value; },
        [&](const Revision& revision) { return txn::mod_revision(op.key) == revision; }};
    const txn::PutOptions options{
        .lease = op.options.lease, .ttl = op.options.ttl, .keep_lease = op.options.keep_lease};
    return encode_txn(target.initTxn(), Txn()
                                            .when(std::visit(to_compare, op.expect.what))
                                            .then(txn::put(op.key, op.value, options)));
  }
  auto cas = target.initCompareAndSwap();
  cas.setKey(to_data(op.key));
  cas.setValue(to_data(op.value));
  cas.setLease(op.options.lease.value());
  std::visit(Overloaded{
                 [&](const Expect::Absent&) { cas.setExpectAbsent(); },
                 [&](const std::string& value) { cas.setExpectValue(to_data(value)); },
                 [&](const Revision& revision) { cas.setExpectModRevision(revision.value()); },
             },
             op.expect.what);
}

void encode(schema::Write::Builder target, const op::Transact& op) {
  encode_txn(target.initTxn(), op.txn);
}

void encode(schema::Write::Builder target, const op::LeaseGrant& op) {
  auto grant = target.initLeaseGrant();
  grant.setId(op.options.id.value());
  grant.setTtlMs(static_cast<std::uint64_t>(op.ttl.count()));
  grant.setName(to_text(op.options.name));
}

void encode(schema::Write::Builder target, const op::LeaseRevoke& op) {
  target.setLeaseRevoke(op.id.value());
  target.setEnding(static_cast<schema::LeaseEnding>(op.ending));
}

void encode(schema::Write::Builder target, const op::BreakLock& op) {
  auto broken = target.initLockBreak();
  encode(broken.initLock(), op.lock);
  broken.setToken(op.token.value());
  broken.setSkipDelay(op.skip_delay);
}

void encode(schema::Write::Builder target, const AcquireWrite& op) {
  if (op.job != nullptr) return encode_job_call(target.initJob(), op);
  auto acquire = init_acquire(target, op.terms);
  encode(acquire.initLock(), op.lock);
  acquire.setLease(op.lease.value());
  acquire.setMode(op.mode == LockMode::kShared ? schema::LockAcquire::Mode::SHARED
                                               : schema::LockAcquire::Mode::EXCLUSIVE);
  acquire.setWait(op.wait);
  acquire.setValue(to_data(op.value));
}

void encode(schema::Write::Builder target, const CancelWrite& op) {
  auto cancel = target.initLockCancel();
  encode(cancel.initLock(), op.lock);
  cancel.setLease(op.lease.value());
}

void encode(schema::Write::Builder target, const ReleaseWrite& op) {
  auto release = target.initLockRelease();
  encode(release.initLock(), op.lock);
  release.setLease(op.lease.value());
  release.setToken(op.token.value());
}

void encode(schema::Write::Builder target, const ProclaimWrite& op) {
  auto proclaim = target.initProclaim();
  proclaim.setElection(to_data(op.election));
  proclaim.setLease(op.lease.value());
  proclaim.setToken(op.token.value());
  proclaim.setValue(to_data(op.value));
}

void encode(schema::Write::Builder target, const op::BreakShard& op) {
  auto group = target.initGroup();
  group.setName(to_data(op.group));
  auto broken = group.initBreakShard();
  broken.setNumber(op.shard);
  broken.setToken(op.token.value());
  broken.setSkipDelay(op.options.skip_delay);
}

void encode(schema::Write::Builder target, const GroupWrite& op) {
  auto group = target.initGroup();
  group.setName(to_data(op.group));
  group.setLease(op.lease.value());
  if (const auto* terms = std::get_if<GroupWrite::Join>(&op.what)) {
    const auto to_ms = [](milliseconds time) {
      return static_cast<std::uint32_t>(std::min<std::int64_t>(time.count(), UINT32_MAX));
    };
    auto join = terms->id.empty() ? group.initJoin() : group.initJoinWithId().initJoin();
    join.setShards(terms->shards);
    join.setValue(to_data(terms->value));
    join.setDelayMs(to_ms(terms->delay));
    if (terms->id.empty()) return;
    group.getJoinWithId().setId(to_data(terms->id));
    group.getJoinWithId().setReturnWithinMs(to_ms(terms->return_within));
  } else if (const auto* wanted = std::get_if<GroupWrite::Mark>(&op.what)) {
    auto mark = group.initMark();
    mark.setNumber(wanted->number);
    mark.setToken(wanted->token.value());
    mark.setTrouble(static_cast<schema::ShardTrouble>(wanted->trouble));
    mark.setReason(to_data(wanted->reason));
  } else if (const auto* shards = std::get_if<GroupWrite::Release>(&op.what)) {
    auto release = group.initRelease(static_cast<unsigned>(shards->size()));
    for (unsigned i = 0; i < release.size(); ++i) {
      release[i].setNumber((*shards)[i].first);
      release[i].setToken((*shards)[i].second.value());
    }
  } else {
    group.setLeave();
  }
}

void encode(schema::Write::Builder target, const op::ForgetJob& op) {
  auto job = target.initJob();
  job.setName(to_data(op.name));
  op.run_id ? job.setForgetRun(to_data(*op.run_id)) : job.setForgetJob();
}

std::size_t bytes_of(const op::Put& op) {
  return kWriteOverhead + op.key.size() + op.value.size() + op.options.guard.lock.name.size() +
         (is_expiring_put(op.options) ? kWriteOverhead : 0);
}
std::size_t bytes_of(const op::Delete& op) {
  return kWriteOverhead + op.range.begin().size() + op.range.end().size() +
         op.options.guard.lock.name.size();
}
std::size_t bytes_of(const op::Cas& op) {
  const auto* expected = std::get_if<std::string>(&op.expect.what);
  return kWriteOverhead + op.key.size() + op.value.size() + op.options.guard.lock.name.size() +
         (expected == nullptr ? 0 : expected->size()) +
         (op.options.ttl || op.options.keep_lease ? kWriteOverhead + op.key.size() : 0);
}
std::size_t bytes_of(const op::Transact& op) {
  return bytes_of(op.txn) + op.options.guard.lock.name.size();
}
std::size_t bytes_of(const op::LeaseGrant& op) {
  return kWriteOverhead + op.options.name.size();
}
std::size_t bytes_of(const op::LeaseRevoke&) {
  return kWriteOverhead;
}
std::size_t bytes_of(const op::BreakLock& op) {
  return kWriteOverhead + op.lock.name.size();
}
std::size_t bytes_of(const AcquireWrite& op) {
  std::size_t bytes = kWriteOverhead + op.lock.name.size() + op.value.size();
  if (op.job != nullptr) bytes += op.job->options.id.size() + op.job->run.id.size();
  for (const std::string& name : op.terms.others) bytes += 2 * sizeof(capnp::word) + name.size();
  return bytes;
}
std::size_t bytes_of(const CancelWrite& op) {
  return kWriteOverhead + op.lock.name.size();
}
std::size_t bytes_of(const ReleaseWrite& op) {
  return kWriteOverhead + op.lock.name.size();
}
std::size_t bytes_of(const ProclaimWrite& op) {
  return kWriteOverhead + op.election.size() + op.value.size();
}
std::size_t bytes_of(const op::BreakShard& op) {
  return kWriteOverhead + op.group.size();
}
std::size_t bytes_of(const op::ForgetJob& op) {
  return kWriteOverhead + op.name.size() + (op.run_id ? op.run_id->size() : 0);
}
std::size_t bytes_of(const GroupWrite& op) {
  const auto* terms = std::get_if<GroupWrite::Join>(&op.what);
  const auto* shards = std::get_if<GroupWrite::Release>(&op.what);
  const auto* mark = std::get_if<GroupWrite::Mark>(&op.what);
  return kWriteOverhead + op.group.size() +
         (terms == nullptr ? 0 : terms->value.size() + terms->id.size()) +
         (mark == nullptr ? 0 : mark->reason.size()) +
         (shards == nullptr ? 0 : shards->size() * 2 * sizeof(capnp::word));
}

Result<PutResult> decode(schema::WriteResult::Reader result, const op::Put&) {
  const bool in_txn = result.isTxn() && result.getTxn().getResults().size() == 1 &&
                      result.getTxn().getResults()[0].isPut();
  if (!result.isPut() && !in_txn) return mismatch();
  const auto put = in_txn ? result.getTxn().getResults()[0].getPut() : result.getPut();
  return PutResult{Revision(result.getRevision()),
                   optional_record(put.hasPrevious(), put.getPrevious())};
}

Result<DeleteResult> decode(schema::WriteResult::Reader result, const op::Delete&) {
  if (!result.isDelete()) return mismatch();
  const auto del = result.getDelete();
  return DeleteResult{Revision(result.getRevision()), del.getDeleted(), records(del.getPrevious())};
}

Result<CasResult> decode(schema::WriteResult::Reader result, const op::Cas&) {
  if (result.isTxn()) {
    const auto done = result.getTxn();
    return CasResult{Revision(result.getRevision()), done.getSucceeded(),
                     optional_record(done.hasMet(), done.getMet())};
  }
  if (!result.isCompareAndSwap()) return mismatch();
  const auto cas = result.getCompareAndSwap();
  return CasResult{Revision(result.getRevision()), cas.getSucceeded(),
                   optional_record(cas.hasCurrent(), cas.getCurrent())};
}

Result<TxnResult> decode(schema::WriteResult::Reader result, const op::Transact&) {
  if (!result.isTxn()) return mismatch();
  TxnResult value = to_txn_result(result.getTxn());
  value.revision = Revision(result.getRevision());
  return value;
}

Result<LeaseGrantResult> decode(schema::WriteResult::Reader result, const op::LeaseGrant&) {
  if (!result.isLeaseGrant()) return mismatch();
  const auto grant = result.getLeaseGrant();
  return LeaseGrantResult{Revision(result.getRevision()), LeaseId(grant.getId()),
                          milliseconds(grant.getTtlMs())};
}

Status decode(schema::WriteResult::Reader result, const op::LeaseRevoke&) {
  return done(result, schema::WriteResult::LEASE_REVOKE);
}
Status decode(schema::WriteResult::Reader result, const op::BreakLock&) {
  return done(result, schema::WriteResult::LOCK_BREAK);
}
Status decode(schema::WriteResult::Reader result, const ReleaseWrite&) {
  return done(result, schema::WriteResult::LOCK_RELEASE);
}
Status decode(schema::WriteResult::Reader result, const op::ForgetJob&) {
  return done(result, schema::WriteResult::LOCK_RELEASE);
}
Status decode(schema::WriteResult::Reader result, const ProclaimWrite&) {
  return done(result, schema::WriteResult::PROCLAIM);
}
Status decode(schema::WriteResult::Reader result, const op::BreakShard&) {
  return done(result, schema::WriteResult::GROUP);
}
Status decode(schema::WriteResult::Reader result, const GroupWrite&) {
  return done(result, schema::WriteResult::GROUP);
}

Result<LockStatus> decode(schema::WriteResult::Reader result, const AcquireWrite& op) {
  if (!result.isLockAcquire()) return mismatch();
  if (op.job != nullptr) op.job->run = to_job_run(result.getLockAcquire().getRun());
  return to_lock_status(result.getLockAcquire(), result.getBlockedBy());
}
Result<LockStatus> decode(schema::WriteResult::Reader result, const CancelWrite&) {
  if (!result.isLockCancel()) return mismatch();
  return to_lock_status(result.getLockCancel(), result.getBlockedBy());
}

}  // namespace coord::internal
