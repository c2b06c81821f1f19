// What each kind of write does, starting at State::Impl::apply_write(). A write is fully decoded
// and validated before it changes anything.
#include "service/state/writes.h"

#include <span>
#include <utility>

#include "raft/base/printable.h"
#include "service/state/command_reader.h"
#include "service/state/impl.h"
#include "service/state/limits.h"
#include "service/state/state.h"
#include "service/state/txn.h"

namespace coord::service {

namespace {

using Value = decltype(WriteResult::value);

template <class T>
Result<Value> as_value(Result<T> result) {
  if (!result.ok()) return std::move(result).error();
  return Value(std::move(result).value());
}

// For results without fields.
template <class T>
Result<T> if_ok(const Status& status) {
  if (!status.ok()) return status.error();
  return T();
}

// What a session remembers of a write by an administrator who is not its owner. The owner could
// fetch the real reply, with values that the owner may not read.
WriteResult withheld(const WriteResult& result) {
  Error error = make_error(ErrorCode::kReplyDiscarded,
                           "this write was applied in another user's session, which does not keep "
                           "its result");
  error.outcome = Outcome::kApplied;
  return {result.revision, std::move(error)};
}

// An ending of a newer version counts as the safest one.
LeaseEnd lease_end_of(schema::Write::Reader revoke, std::uint16_t level) {
  if (level < kBreakWaitLevel || revoke.getEnding() == schema::LeaseEnding::REVOKE)
    return LeaseEnd::kRevoked;
  return revoke.getEnding() == schema::LeaseEnding::KILL_AT_ONCE ? LeaseEnd::kKilledAtOnce
                                                                 : LeaseEnd::kKilled;
}

}  // namespace

WriteResult State::Impl::apply_write(schema::Write::Reader write) {
  if (write.getSession() == 0) return execute(write);
  return apply_in_session(write, {LeaseId(write.getSession()), Sequence(write.getSequence()),
                                  Sequence(write.getFirstOutstanding()),
                                  level() >= kFingerprintLevel ? write.getFingerprint() : 0});
}

WriteResult State::Impl::apply_in_session(schema::Write::Reader write,
                                          const RequestNumber& request) {
  const auto session = access_.enabled() ? lease_table_.find(request.session) : std::nullopt;
  const bool foreign = session && !access_.owns(principal_.user, *session);
  if (session) {
    // This refusal neither reads nor changes the session, so the same request can be sent again
    // after a new login.
    const Access::Action needed = foreign ? Access::Action::kUseLease : Access::Action::kInspect;
    const Status status =
        access_.check(principal_, Access{.action = needed, .lease = request.session});
    if (!status.ok()) {
      Error error = status.error();
      if (sessions_.was_answered(request.session, request.sequence)) {
        error.outcome = Outcome::kUnknown;
      }
      return {keys_.revision(), std::move(error)};
    }
  }
  // Before the rights are checked: a retry gets its original reply even if they were revoked since.
  if (auto answer = sessions_.lookup(request, keys_.revision())) {
    const Error* error = std::get_if<Error>(&answer->value);
    if (error != nullptr && error->code == ErrorCode::kSessionExpired) let_go_after_kill(write);
    return std::move(*answer);
  }
  if (write.isTree() && sessions_.was_overtaken(request)) {
    return {keys_.revision(),
            make_error(ErrorCode::kReplyDiscarded,
                       "request {} of session {} arrived after a later one had been applied",
                       request.sequence, request.session)};
  }
  if (write.isTree()) observer_.before_tree_write(request.session, request.sequence);
  WriteResult result = execute(write);
  if (foreign && !session->owner.empty() && !result.failed()) {
    sessions_.remember(request, withheld(result));
    return result;
  }
  if (const auto* removal = std::get_if<Unfinished>(&result.value)) {
    removals_.reply_to(*removal, request);
  }
  sessions_.remember(request, result);
  return result;
}

// A holder whose session was killed may number its release in that session.
void State::Impl::let_go_after_kill(schema::Write::Reader write) try {
  if (level() < kBreakWaitLevel || !check_accesses(write).ok()) return;
  if (write.isLockRelease()) {
    const auto release = write.getLockRelease();
    if (const auto name = to_lock_name(release.getLock()); name.ok())
      locks_.let_go(*name, LeaseId(release.getLease()), LockToken(release.getToken()), now_ms_);
  } else if (write.isJob() && write.getJob().isFinish()) {
    const auto job = write.getJob();
    locks_.let_go({.name = std::string(to_view(job.getName()))}, LeaseId(job.getLease()),
                  LockToken(job.getFinish().getToken()), now_ms_);
  } else if (write.isGroup() && write.getGroup().isRelease()) {
    groups_.let_go(write.getGroup());
  } else if (write.isLeaseRevoke() && write.getLeaseRevoke() == write.getSession()) {
    removals_.let_go(LeaseId(write.getLeaseRevoke()), lease_end_of(write, level()), now_ms_);
  }
} catch (const kj::Exception&) {
  // The write fails in any case.
}

WriteResult State::Impl::execute(schema::Write::Reader write) {
  auto result = [&]() -> Result<Value> {
    try {
      if (Status status = check_accesses(write); !status.ok()) return status.error();
      if (!removals_.all().empty() && level() >= kLargeStateLevel) delete_ahead(write);
      return dispatch(write);
    } catch (const kj::Exception&) {
      return make_error(ErrorCode::kInvalidArgument, "the write cannot be decoded");
    }
  }();
  if (result.ok()) return {keys_.revision(), std::move(result).value()};
  return {keys_.revision(), std::move(result).error()};
}

Status State::Impl::check_accesses(schema::Write::Reader write) {
  if (!access_.enabled()) return Status::success();
  accesses_.clear();
  list_accesses(write, accesses_);
  const auto accesses = std::span(accesses_).subspan(write.getSession() == 0 ? 0 : 1);
  if (Status status = access_.check(principal_, accesses); !status.ok()) return status;
  // A killed lease stays its user's while it is awaited, or anybody could end that wait.
  for (const Access& access : accesses) {
    if (access.action != Access::Action::kUseLease) continue;
    const auto awaited = removals_.next_awaited(access.lease);
    if (!awaited || awaited->lease != access.lease || lease_table_.exists(access.lease)) continue;
    if (awaited->user == hash_user(principal_.user) || access_.is_admin(principal_.user)) continue;
    return make_error(ErrorCode::kPermissionDenied, "lease {} did not belong to user {}",
                      access.lease, printable(principal_.user));
  }
  return Status::success();
}

// A write must not carry on a key that an unfinished delete has yet to reach, so that delete gets
// there first.
void State::Impl::delete_ahead(schema::Write::Reader write) {
  accesses_.clear();
  list_accesses(write, accesses_);
  for (const Access& access : accesses_) {
    if (!access.writes_one_key()) continue;
    const Removal* removal = removals_.take_early(access.range.begin);
    if (removal == nullptr) continue;
    const std::string_view writer = std::exchange(origin_.author, removal->author);
    keys_.erase(access.range.begin);
    keys_.finish();
    origin_.author = writer;
  }
}

Result<Value> State::Impl::dispatch(schema::Write::Reader write) {
  if (write.hasGuard() && level() >= kGroupsLevel && names_shard(write.getGuard())) {
    const auto shard = write.getGuard().getShard();
    const Status owned = groups_.check_guard(to_view(shard.getGroup()), shard.getNumber(),
                                             LockToken(write.getGuard().getToken()));
    if (!owned.ok()) return owned.error();
  } else if (write.hasGuard()) {
    const auto guard = write.getGuard();
    const auto lock = to_lock_name(guard.getLock());
    if (!lock.ok()) return lock.error();
    const Status held = locks_.check_guard(*lock, LockToken(guard.getToken()));
    if (!held.ok()) return held.error();
  }
  switch (write.which()) {
    case schema::Write::PUT:
      if (keeps_stored_fields(keys_, write.getPut())) return as_value(put_keeping(write.getPut()));
      return as_value(put(write.getPut()));
    case schema::Write::DELETE:
      if (write.getDelete().getRange().isSingle() || write.getDelete().getWantPrevious()) {
        return as_value(erase(write.getDelete()));
      }
      return erase_range(write);
    case schema::Write::COMPARE_AND_SWAP:
      return as_value(compare_and_swap(write.getCompareAndSwap()));
    case schema::Write::TXN:
      return as_value(txn(write.getTxn()));
    case schema::Write::LEASE_GRANT:
      return as_value(grant(write.getLeaseGrant()));
    case schema::Write::LEASE_REVOKE:
      return revoke(write);
    case schema::Write::LOCK_ACQUIRE:
      return as_value(lock_acquire(write));
    case schema::Write::LOCK_ACQUIRE_WITH:
      if (level() < kLockTermsLevel) break;
      return as_value(lock_acquire(write));
    case schema::Write::LOCK_RELEASE:
      return as_value(lock_release(write.getLockRelease()));
    case schema::Write::LOCK_CANCEL:
      return as_value(lock_cancel(write.getLockCancel()));
    case schema::Write::PROCLAIM:
      return as_value(proclaim(write.getProclaim()));
    case schema::Write::LOCK_BREAK:
      return as_value(lock_break(write.getLockBreak()));
    case schema::Write::TREE:
      if (level() < kTreeLevel) break;
      return as_value(write_tree(write));
    case schema::Write::SESSION_ATTACH:
      if (level() < kTreeLevel) break;
      return as_value(attach(write.getSessionAttach()));
    case schema::Write::JOB:
      if (level() < kJobsLevel) break;
      return jobs_.write(write, locks_);
    case schema::Write::GROUP:
      if (level() < kGroupsLevel) break;
      return as_value(if_ok<GroupResult>(groups_.write(write.getGroup())));
  }
  return unsupported("kind of write");
}

Result<PutResult> State::Impl::put(schema::Put::Reader put) {
  const std::string_view key = to_view(put.getKey());
  const std::string_view value = to_view(put.getValue());
  const LeaseId lease(put.getLease());
  if (Status status = check_put(lease_table_, key, lease); !status.ok()) return status.error();
  PutResult result;
  const auto newest = keys_.newest(key);
  if (put.getWantPrevious() && newest && !newest->deleted) {
    result.previous = keys_.key_value(key, *newest);
  }
  keys_.put(key, value, lease, newest);
  keys_.finish();
  return result;
}

Result<PutResult> State::Impl::put_keeping(schema::Put::Reader put) {
  const std::string_view key = to_view(put.getKey());
  const LeaseId given(put.getKeepLease() ? 0 : put.getLease());
  if (Status status = check_put(lease_table_, key, given); !status.ok()) return status.error();
  const auto current = keys_.find(key);
  const auto contents = with_stored_fields(lease_table_, put, current);
  if (!contents.ok()) return contents.error();
  PutResult result;
  if (put.getWantPrevious()) result.previous = keys_.key_value(key, *current);
  // A kept inline value is a view into the tables, which the put invalidates.
  const std::string copy(contents->value.inline_bytes());
  keys_.put(key, contents->value.is_inline() ? ValueRef(copy) : contents->value, contents->lease,
            current, contents->expires_ms);
  keys_.finish();
  return result;
}

Result<DeleteResult> State::Impl::erase(schema::Delete::Reader erase) {
  const auto range = to_range(erase.getRange());
  if (!range.ok()) return range.error();
  if (Status status = Deletion::check(*range); !status.ok()) return status.error();
  ReplyBudget budget;
  Deletion deletion(keys_, erase.getWantPrevious(), budget);
  if (range->kind == KeyRange::Kind::kSingle) {
    if (const auto record = keys_.find(range->begin)) deletion.offer(range->begin, *record);
  } else {
    LiveKeys live(tables_, *range,
                  {.scan_max = keys_.scan_max(), .skip_reserved = keys_.deletes_skip_reserved()});
    for (; live.valid() && deletion.offer(live.key(), live.record()); live.next()) {
      if (deletion.keys().size() > limits::kWriteKeysMax && keys_.bounded()) break;
    }
    if (deletion.status().ok() && (live.valid() || live.hit_limit())) {
      return make_error(ErrorCode::kTooManyOperations,
                        "a delete that returns the previous values is limited to {} keys; without "
                        "them it may be of any size",
                        limits::kWriteKeysMax);
    }
  }
  if (!deletion.status().ok()) return deletion.status().error();
  for (const std::string& key : deletion.keys()) keys_.erase(key);
  keys_.finish();
  return deletion.take_result();
}

Result<Value> State::Impl::erase_range(schema::Write::Reader write) {
  const auto range = to_range(write.getDelete().getRange());
  if (!range.ok()) return range.error();
  if (Status status = Deletion::check(*range); !status.ok()) return status.error();
  Removal removal{.kind = range->kind,
                  .begin = std::string(range->begin),
                  .end = std::string(range->end),
                  .author = std::string(origin_.author)};
  const auto guard = write.getGuard();
  removal.token = LockToken(guard.getToken());
  if (names_shard(guard)) {
    removal.guard.name = to_view(guard.getShard().getGroup());
    removal.shard = guard.getShard().getNumber();
  } else if (write.hasGuard()) {
    removal.guard = *to_lock_name(guard.getLock());
  }
  return std::visit([](auto result) { return Value(std::move(result)); },
                    removals_.erase(std::move(removal), applied_.index));
}

Result<LeaseGrantResult> State::Impl::grant(schema::LeaseGrant::Reader grant) {
  // Owners are recorded while access control is off too, so that enabling it ends no session of a
  // client that has logged in.
  const bool known = !principal_.user.empty() && access_.authenticate(principal_).ok();
  return leases_.grant(grant, known ? access_.user(principal_.user) : nullptr, applied_.index,
                       now_ms_);
}

Result<SessionAttachResult> State::Impl::attach(schema::SessionAttach::Reader request) {
  const LeaseId id(request.getSession());
  auto lease = lease_table_.find(id);
  const bool takes_over =
      lease && level() >= kTreeUsersLevel && access_.takes_over(principal_, *lease);
  const Access use{.action = Access::Action::kUseLease, .lease = id};
  if (!lease || !lease->session || lease->password_hash.empty() ||
      lease->password_hash != to_view(request.getPasswordHash()) ||
      !(takes_over || access_.check(principal_, use).ok())) {
    return make_error(ErrorCode::kSessionExpired, "there is no session {} with that password", id);
  }
  if (request.getAttachments() != UINT64_MAX &&
      request.getAttachments() != sessions_.attachments(id)) {
    return make_error(ErrorCode::kStaleToken, "session {} has moved to another connection", id);
  }
  if (takes_over) {
    // Only the default user's author has an address. It may take over an imported session.
    lease->name = origin_.author == principal_.user ? kSessionName : kDefaultSessionName;
    lease->owner = principal_.user;
    lease->owner_added_at = access_.user(principal_.user)->added_at;
    lease->nonce = applied_.index.value();  // see TreeFeed::session_nonce()
    lease_table_.update(*lease);
  }
  leases_.renew(id, applied_.index);
  const Sequence first = sessions_.attach(id);
  observer_.on_session_attached(id, first);
  return SessionAttachResult{first, lease->ttl};
}

Result<TreeResult> State::Impl::write_tree(schema::Write::Reader write) {
  if (write.getSession() == 0) {
    return make_error(ErrorCode::kInvalidArgument, "a write to the tree needs a session");
  }
  const bool known = !principal_.user.empty() && access_.authenticate(principal_).ok();
  AclCaller caller{.ids = acl_ids_, .admin = known && access_.is_admin(principal_.user)};
  if (level() >= kTreeUsersLevel) caller.user = known ? principal_.user : std::string_view();
  return TreeWriter(tree_parts())
      .write({.operations = write.getTree(),
              .caller = caller,
              .session = LeaseId(write.getSession()),
              .time_ms = principal_.now_ms});
}

Result<Value> State::Impl::revoke(schema::Write::Reader write) {
  const LeaseId lease(write.getLeaseRevoke());
  if (lease_table_.exists(lease)) {
    observer_.before_loss({.cause = Loss::Cause::kRevoked,
                           .leases = lease_table_,
                           .lease = lease,
                           .by_session = LeaseId(write.getSession())});
  }
  const auto left = leases_.revoke(lease, lease_end_of(write, level()), applied_.index, now_ms_);
  if (!left.ok()) return left.error();
  return *left ? Value(**left) : Value(LeaseRevokeResult());
}

Result<CompareAndSwapResult> State::Impl::compare_and_swap(schema::CompareAndSwap::Reader swap) {
  const std::string_view key = to_view(swap.getKey());
  const std::string_view value = to_view(swap.getValue());
  const LeaseId lease(swap.getLease());
  if (Status status = check_put(lease_table_, key, lease); !status.ok()) return status.error();
  const auto newest = keys_.newest(key);
  const auto current = newest && !newest->deleted ? newest : std::nullopt;
  CompareAndSwapResult result;
  bool known = false;
  switch (swap.which()) {
    case schema::CompareAndSwap::EXPECT_ABSENT:
      result.succeeded = !current;
      known = true;
      break;
    case schema::CompareAndSwap::EXPECT_VALUE:
      result.succeeded = current && current->value.size() == swap.getExpectValue().size() &&
                         keys_.read(current->value) == to_view(swap.getExpectValue());
      known = true;
      break;
    case schema::CompareAndSwap::EXPECT_MOD_REVISION: {
      // As in a compare: the modify revision of a key that does not exist is 0.
      const Revision expected(swap.getExpectModRevision());
      result.succeeded = expected == (current ? current->modified.revision : Revision());
      known = true;
      break;
    }
  }
  if (!known) return unsupported("compare-and-swap condition");
  if (!result.succeeded) {
    if (current) result.current = keys_.key_value(key, *current);
    return result;
  }
  keys_.put(key, value, lease, newest);
  keys_.finish();
  return result;
}

Result<TxnResult> State::Impl::txn(schema::Txn::Reader request) {
  Txn txn(keys_, lease_table_, last_sequential_, request);
  auto result = txn.run();
  if (!result.ok()) return result;
  if (Status status = txn.draft().check_size(); !status.ok()) return status.error();
  txn.draft().commit(keys_);
  keys_.finish();
  last_sequential_ = txn.last_sequential();
  return result;
}

Result<LockAcquireResult> State::Impl::lock_acquire(schema::Write::Reader write) {
  const auto request = to_lock_request(write);
  if (!request.ok()) return request.error();
  const auto standing = locks_.acquire(*request, now_ms_);
  if (!standing.ok()) return standing.error();
  return LockAcquireResult{*standing};
}

Result<LockReleaseResult> State::Impl::lock_release(schema::LockRelease::Reader release) {
  const auto name = to_lock_name(release.getLock());
  if (!name.ok()) return name.error();
  return if_ok<LockReleaseResult>(
      locks_.release(*name, LeaseId(release.getLease()), LockToken(release.getToken()), now_ms_));
}

Result<LockCancelResult> State::Impl::lock_cancel(schema::LockCancel::Reader cancel) {
  const auto name = to_lock_name(cancel.getLock());
  if (!name.ok()) return name.error();
  return LockCancelResult{locks_.cancel(*name, LeaseId(cancel.getLease()), now_ms_)};
}

Result<LockBreakResult> State::Impl::lock_break(schema::LockBreak::Reader request) {
  const auto name = to_lock_name(request.getLock());
  if (!name.ok()) return name.error();
  return if_ok<LockBreakResult>(locks_.break_hold(*name, request, now_ms_));
}

Result<ProclaimResult> State::Impl::proclaim(schema::Proclaim::Reader proclaim) {
  const LockName election{true, std::string(to_view(proclaim.getElection()))};
  if (election.name.empty()) {
    return make_error(ErrorCode::kEmptyKey, "the name of an election must not be empty");
  }
  return if_ok<ProclaimResult>(locks_.proclaim(election.name, LeaseId(proclaim.getLease()),
                                               LockToken(proclaim.getToken()),
                                               to_view(proclaim.getValue())));
}

Status check_put(const LeaseTable& leases, std::string_view key, LeaseId lease) {
  if (key.empty()) return make_error(ErrorCode::kEmptyKey, "a key must not be empty");
  if (is_reserved(key)) {
    return make_error(ErrorCode::kReservedKey, "keys under {} are read-only", kReservedPrefix);
  }
  if (!lease.is_zero() && !leases.exists(lease)) return lease_not_found(lease);
  return Status::success();
}

Result<PutContents> with_stored_fields(const LeaseTable& leases, schema::Put::Reader put,
                                       const std::optional<KeyRecord>& current) {
  if (!current) {
    return make_error(ErrorCode::kKeyNotFound, "there is no key {}",
                      printable(to_view(put.getKey())));
  }
  // Even a kept lease may have ended, if a large removal has not reached this key yet.
  const LeaseId lease = put.getKeepLease() ? current->lease : LeaseId(put.getLease());
  if (!lease.is_zero() && !leases.exists(lease)) return lease_not_found(lease);
  return PutContents{put.getKeepValue() ? current->value : ValueRef(to_view(put.getValue())), lease,
                     put.getKeepLease() ? current->expires_ms : 0};
}

Status Deletion::check(const KeyRange& range) {
  if (!is_reserved(range)) return Status::success();
  return make_error(ErrorCode::kReservedKey, "keys under {} are read-only", kReservedPrefix);
}

bool Deletion::offer(std::string_view key, const KeyRecord& record) {
  if (is_reserved(key)) return true;
  bytes_ += change_cost(key, record);
  if (!keys_.empty()) status_ = stored_.check_atomic_bytes(bytes_);
  if (!status_.ok()) return false;
  if (want_previous_) {
    status_ = budget_.spend(key.size() + record.value.size());
    if (!status_.ok()) return false;
    result_.previous.push_back(stored_.key_value(key, record));
  }
  keys_.emplace_back(key);
  return true;
}

DeleteResult Deletion::take_result() {
  result_.deleted = keys_.size();
  return std::move(result_);
}

}  // namespace coord::service
