#include "tests/service/state/model.h"

#include <algorithm>
#include <set>
#include <tuple>

#include "raft/base/check.h"
#include "schema/limits.h"

namespace coord::service {

namespace {

std::string text(capnp::Data::Reader data) {
  return {reinterpret_cast<const char*>(data.begin()), data.size()};
}
LockName lock_name(schema::LockName::Reader name) {
  return {name.getElection(), text(name.getName())};
}
Error failure(ErrorCode code) {
  Error error;
  error.code = code;
  if (code == ErrorCode::kReplyDiscarded) error.outcome = Outcome::kUnknown;
  return error;
}
bool reserved(const std::string& key) {
  return key.rfind("_coord/", 0) == 0;
}

template <class T>
bool compare(const T& left, schema::Compare::Operator op, const T& right) {
  switch (op) {
    case schema::Compare::Operator::EQUAL:
      return left == right;
    case schema::Compare::Operator::NOT_EQUAL:
      return left != right;
    case schema::Compare::Operator::LESS:
      return left < right;
    case schema::Compare::Operator::LESS_OR_EQUAL:
      return left <= right;
    case schema::Compare::Operator::GREATER:
      return left > right;
    case schema::Compare::Operator::GREATER_OR_EQUAL:
      return left >= right;
  }
  return false;
}

bool key_holds(schema::Compare::Reader c, const std::optional<KeyValue>& found) {
  const bool there = found.has_value();
  const KeyValue item = found.value_or(KeyValue());
  if (c.isValue()) {
    if (!there) return c.getOperator() == schema::Compare::Operator::NOT_EQUAL;
    return compare(item.value, c.getOperator(), text(c.getValue()));
  }
  if (c.isVersion()) return compare(item.version, c.getOperator(), c.getVersion());
  if (c.isCreateRevision()) {
    return compare(item.create_revision.value(), c.getOperator(), c.getCreateRevision());
  }
  if (c.isModRevision()) {
    return compare(item.mod_revision.value(), c.getOperator(), c.getModRevision());
  }
  if (c.isLease()) return compare(item.lease.value(), c.getOperator(), c.getLease());
  return compare(there, c.getOperator(), c.getExists());
}

// `items` is in key order.
void filter_and_sort(schema::Selection::Reader selection, std::vector<KeyValue>& items) {
  const auto outside = [](Revision revision, std::uint64_t min, std::uint64_t max) {
    return revision.value() < min || (max != 0 && revision.value() > max);
  };
  std::erase_if(items, [&](const KeyValue& item) {
    return outside(item.mod_revision, selection.getMinModRevision(),
                   selection.getMaxModRevision()) ||
           outside(item.create_revision, selection.getMinCreateRevision(),
                   selection.getMaxCreateRevision());
  });
  const auto rank = [by = selection.getSortBy()](const KeyValue& item) {
    using By = schema::Selection::Attribute;
    return std::make_tuple(by == By::KEY ? item.key : "", by == By::VALUE ? item.value : "",
                           by == By::VERSION ? item.version : 0,
                           by == By::CREATE_REVISION ? item.create_revision.value() : 0,
                           by == By::MOD_REVISION ? item.mod_revision.value() : 0);
  };
  std::stable_sort(items.begin(), items.end(), [&](const KeyValue& a, const KeyValue& b) {
    return selection.getDescending() ? rank(b) < rank(a) : rank(a) < rank(b);
  });
}

}  // namespace

CommandResults Model::apply(schema::Command::Reader command) {
  ++applied_;
  bounded_ = command.getVersion() >= 2;
  if (level_ > 1) note_origin(command);
  CommandResults results;
  if (command.isWrites()) {
    for (const auto one : command.getWrites()) results.writes.push_back(write(one));
  } else if (command.isRenew()) {
    for (const auto id : command.getRenew()) {
      const auto lease = leases_.find(id);
      if (lease == leases_.end()) {
        results.renewed.push_back(std::nullopt);
      } else {
        lease->second.renewed_at = applied_;
        results.renewed.push_back(milliseconds(lease->second.ttl_ms));
      }
    }
  } else if (command.isExpire()) {
    for (const auto expiry : command.getExpire()) {
      const auto lease = leases_.find(expiry.getLease());
      if (lease != leases_.end() && lease->second.renewed_at == expiry.getRenewedAt()) {
        end_lease(lease->first, LeaseEnd::kExpired);
      }
    }
  } else if (command.isAdvanceLocks()) {
    advance_locks();
  } else if (command.isCompact()) {
    if (command.getCompact() <= revision()) compacted_ = std::max(compacted_, command.getCompact());
  } else if (command.isRaiseLevel() && level_ == 1) {
    level_ = command.getRaiseLevel();
    raised_ms_ = command.getStampMs();
    newest_ = {.clock_ms = 0, .time_ms = raised_ms_, .author = ""};
    if (revision() == 0) history_.push_back(Keys());
  } else if (command.isRaiseLevel()) {
    level_ = std::max(level_, command.getRaiseLevel());
  }
  origins_.resize(history_.size(), newest_);
  return results;
}

void Model::note_origin(schema::Command::Reader command) {
  newest_ = {.clock_ms = std::max(newest_.clock_ms, command.getClockMs()),
             .time_ms = std::max(newest_.time_ms, command.getStampMs()),
             .author = command.getAuthor()};
}

WriteResult Model::write(schema::Write::Reader write) {
  const auto result = [&](Value value) {
    return WriteResult{Revision(revision()), std::move(value)};
  };
  const std::uint64_t id = write.getSession();
  if (id == 0) {
    Value value = execute(write);
    return result(std::move(value));
  }
  if (leases_.count(id) == 0 || !leases_[id].session) {
    return result(failure(ErrorCode::kSessionExpired));
  }
  const std::uint64_t sequence = write.getSequence();
  if (sequence == 0 || write.getFirstOutstanding() > sequence) {
    return result(failure(ErrorCode::kInvalidArgument));
  }
  Lease& session = leases_[id];
  session.floor = std::max(session.floor, write.getFirstOutstanding());
  session.replies.erase(session.replies.begin(), session.replies.lower_bound(session.floor));
  if (session.replies.count(sequence) != 0) return session.replies[sequence];
  if (sequence < session.floor) return result(failure(ErrorCode::kReplyDiscarded));
  Value value = execute(write);
  const WriteResult reply = result(std::move(value));
  if (leases_.count(id) != 0) leases_[id].replies[sequence] = reply;
  return reply;
}

Model::Value Model::execute(schema::Write::Reader write) {
  if (write.hasGuard()) {
    const LockName name = lock_name(write.getGuard().getLock());
    const std::uint64_t token = write.getGuard().getToken();
    bool held = false;
    for (const Place& holder : locks_[name].holders) held |= holder.token == token;
    settle({});
    if (!held) return failure(ErrorCode::kStaleToken);
  }
  begin();
  switch (write.which()) {
    case schema::Write::PUT: {
      const auto request = write.getPut();
      if (request.getKeepValue() && !request.getKeepLease()) {
        // Outside of a transaction, a missing lease comes before a missing key.
        if (const auto error = check_put(text(request.getKey()), request.getLease()))
          return failure(*error);
      }
      PutResult result;
      if (const auto error = put(request, draft_, result)) return failure(*error);
      commit();
      return result;
    }
    case schema::Write::DELETE: {
      const auto request = write.getDelete();
      if (const auto error = check(request.getRange(), true)) return failure(*error);
      DeleteResult result;
      for (const auto& [key, item] : select(request.getRange())) {
        if (reserved(key)) continue;
        ++result.deleted;
        if (request.getWantPrevious()) result.previous.push_back(item);
        draft_.erase(key);
      }
      commit();
      return result;
    }
    case schema::Write::COMPARE_AND_SWAP: {
      const auto request = write.getCompareAndSwap();
      const std::string key = text(request.getKey());
      CompareAndSwapResult result;
      if (draft_.count(key)) result.current = draft_[key];
      const auto& current = result.current;
      result.succeeded =
          request.isExpectAbsent() ? !current
          : request.isExpectValue()
              ? current && current->value == text(request.getExpectValue())
              : request.getExpectModRevision() == (current ? current->mod_revision.value() : 0);
      const auto error = put(key, text(request.getValue()), request.getLease());
      if (error) return failure(*error);
      if (!result.succeeded) return result;
      result.current.reset();
      commit();
      return result;
    }
    case schema::Write::TXN: {
      const std::uint64_t sequential = sequential_;
      TxnResult result;
      compares_first_ = level_ >= 3 && write.getTxn().getComparesFirst();
      unreadable_.reset();
      auto error = run(write.getTxn(), result, 1);
      if (!error) error = unreadable_;
      if (error) {
        sequential_ = sequential;
        return failure(*error);
      }
      commit();
      return result;
    }
    case schema::Write::LEASE_GRANT:
      return grant(write.getLeaseGrant());
    case schema::Write::LEASE_REVOKE: {
      constexpr LeaseEnd kEnds[] = {LeaseEnd::kRevoked, LeaseEnd::kKilled, LeaseEnd::kKilledAtOnce};
      const LeaseEnd how = kEnds[level_ < 10 ? 0 : static_cast<int>(write.getEnding())];
      if (leases_.count(write.getLeaseRevoke()) != 0) {
        end_lease(write.getLeaseRevoke(), how);
      } else if (!let_go(write.getLeaseRevoke(), how) || how != LeaseEnd::kKilledAtOnce) {
        return failure(ErrorCode::kLeaseNotFound);
      }
      return LeaseRevokeResult{};
    }
    case schema::Write::LOCK_ACQUIRE:
      return acquire(write.getLockAcquire(), {});
    case schema::Write::LOCK_ACQUIRE_WITH:
      if (level_ < 4) break;
      return acquire(write.getLockAcquireWith().getAcquire(), write.getLockAcquireWith());
    case schema::Write::LOCK_RELEASE: {
      const auto request = write.getLockRelease();
      const LockName name = lock_name(request.getLock());
      const auto now = standing(name, request.getLease());
      if (locks_.contains(name) &&
          std::ranges::count(locks_[name].delayed, request.getToken(), &Place::token) != 0) {
        let_go(request.getLease(), LeaseEnd::kRevoked, request.getToken());
      }
      if (!std::holds_alternative<Granted>(now)) return failure(ErrorCode::kLockNotHeld);
      if (request.getToken() != 0 && request.getToken() != std::get<Granted>(now).token.value()) {
        return failure(ErrorCode::kStaleToken);
      }
      leave(name, request.getLease());
      return LockReleaseResult{};
    }
    case schema::Write::LOCK_CANCEL: {
      const auto request = write.getLockCancel();
      const LockName name = lock_name(request.getLock());
      if (std::holds_alternative<Queued>(standing(name, request.getLease()))) {
        leave(name, request.getLease());
      }
      return LockCancelResult{standing(name, request.getLease())};
    }
    case schema::Write::PROCLAIM: {
      const auto request = write.getProclaim();
      const LockName name{true, text(request.getElection())};
      const auto now = standing(name, request.getLease());
      if (!std::holds_alternative<Granted>(now)) return failure(ErrorCode::kLockNotHeld);
      if (request.getToken() != std::get<Granted>(now).token.value()) {
        return failure(ErrorCode::kStaleToken);
      }
      locks_[name].value = text(request.getValue());
      mirror({name}, false);
      return ProclaimResult{};
    }
    case schema::Write::LOCK_BREAK: {
      const LockName name = lock_name(write.getLockBreak().getLock());
      const bool skip_delay = write.getLockBreak().getSkipDelay();
      if (locks_.count(name) == 0) return failure(ErrorCode::kLockNotFound);
      for (const Place& holder : std::vector<Place>(locks_[name].holders)) {
        if (holder.token == write.getLockBreak().getToken()) {
          leave(name, holder.lease, !skip_delay,
                skip_delay || level_ < 10 ? 0 : leases_[holder.lease].ttl_ms);
          return LockBreakResult{};
        }
      }
      for (const Place& former : std::vector<Place>(locks_[name].delayed)) {
        const std::uint64_t token = write.getLockBreak().getToken();
        if (!skip_delay || (token != 0 && former.token != token)) continue;
        end_delay(former);
        settle(former.names);
        return LockBreakResult{};
      }
      return failure(ErrorCode::kStaleToken);
    }
    case schema::Write::TREE:
    case schema::Write::SESSION_ATTACH:
      break;  // tree/tree_property_test.cc has their model
    case schema::Write::JOB:
    case schema::Write::GROUP:
      break;
  }
  return failure(ErrorCode::kUnsupported);
}

// ---------------------------------------------------------------------------------------------
// Keys

void Model::commit() {
  const Keys& before = history_.back();
  bool changed = false;
  for (const auto& [key, item] : draft_) changed |= item.mod_revision.value() == next();
  for (const auto& [key, item] : before) changed |= draft_.count(key) == 0;
  if (changed) history_.push_back(draft_);
}

std::optional<ErrorCode> Model::check_put(const std::string& key, std::uint64_t lease) const {
  if (key.empty()) return ErrorCode::kEmptyKey;
  if (reserved(key)) return ErrorCode::kReservedKey;
  if (lease != 0 && leases_.count(lease) == 0) return ErrorCode::kLeaseNotFound;
  return std::nullopt;
}

std::optional<ErrorCode> Model::put(const std::string& key, const std::string& value,
                                    std::uint64_t lease) {
  if (const auto error = check_put(key, lease)) return error;
  KeyValue& item = draft_[key];
  if (item.version == 0) item.create_revision = Revision(next());
  item.key = key;
  item.value = value;
  item.mod_revision = Revision(next());
  item.version += 1;
  item.lease = LeaseId(lease);
  return std::nullopt;
}

std::optional<ErrorCode> Model::check(schema::KeyRange::Reader range, bool writes) const {
  const std::string begin = text(range.getBegin());
  if (range.isSingle() && begin.empty()) return ErrorCode::kEmptyKey;
  if (range.isEnd() && text(range.getEnd()) < begin) return ErrorCode::kReversedRange;
  if (writes && reserved(begin) && !range.isToEnd() &&
      !(range.isEnd() && text(range.getEnd()) > "_coord0")) {
    return ErrorCode::kReservedKey;
  }
  return std::nullopt;
}

Model::Keys Model::select(const Keys& keys, schema::KeyRange::Reader range, bool skip_reserved) {
  const std::string begin = text(range.getBegin());
  Keys selected;
  for (const auto& [key, item] : keys) {
    const bool in = range.isSingle()   ? key == begin
                    : range.isPrefix() ? key.compare(0, begin.size(), begin) == 0
                    : range.isEnd()    ? begin <= key && key < text(range.getEnd())
                                       : begin <= key;
    if (in && !(skip_reserved && reserved(key))) selected[key] = item;
  }
  return selected;
}

bool Model::holds(schema::Compare::Reader c, TxnResult& result) const {
  if (c.isCount()) {
    result.met_count = select(compared(), c.getCount().getRange(), false).size();
    // Counting one more than the operand decides the comparison.
    if (bounded_) result.met_count = std::min(result.met_count, c.getCount().getCount() + 1);
    return compare(result.met_count, c.getOperator(), c.getCount().getCount());
  }
  Keys keys;
  if (level_ >= 3 && c.hasEach()) {
    keys = select(compared(), c.getEach(), c.getSkipReserved());
  } else if (const auto found = compared().find(text(c.getKey())); found != compared().end()) {
    keys.insert(*found);
  }
  if (keys.empty()) {
    return key_holds(c, std::nullopt) && !(level_ >= 3 && c.isValue() && c.getValueNeedsKey());
  }
  for (const auto& [key, item] : keys) {
    result.met = item;
    if (!key_holds(c, item)) return false;
  }
  return true;
}

std::optional<ErrorCode> Model::put(schema::Put::Reader request, const Keys& decided_on,
                                    PutResult& result) {
  const std::string key = text(request.getKey());
  std::string value = text(request.getValue());
  std::uint64_t lease = request.getLease();
  if (level_ >= 3 && (request.getKeepValue() || request.getKeepLease())) {
    if (const auto error = check_put(key, 0)) return error;
    if (decided_on.count(key) == 0) return ErrorCode::kKeyNotFound;
    if (request.getKeepValue()) value = decided_on.at(key).value;
    if (request.getKeepLease()) lease = decided_on.at(key).lease.value();
  }
  if (request.getWantPrevious() && draft_.count(key)) result.previous = draft_[key];
  return put(key, value, lease);
}

std::optional<ErrorCode> Model::get(schema::Get::Reader get, RangeResult& range) {
  if (const auto error = check(get.getRange(), false)) return error;
  const std::uint64_t at = level_ >= 3 ? get.getRevision() : 0;
  if (at > revision() || (at != 0 && at < compacted_)) {
    const ErrorCode code = at > revision() ? ErrorCode::kFutureRevision : ErrorCode::kCompacted;
    if (!compares_first_) return code;
    if (!unreadable_) unreadable_ = code;
    return std::nullopt;
  }
  range.revision = Revision(at == 0 ? revision() : at);
  const Keys keys =
      select(at == 0 ? draft_ : history_[at], get.getRange(), level_ >= 3 && get.getSkipReserved());
  range.count = keys.size();
  if (get.getCountOnly()) return std::nullopt;
  for (const auto& [key, item] : keys) range.items.push_back(item);
  const bool selects = level_ >= 3 && get.hasSelection();
  if (selects) filter_and_sort(get.getSelection(), range.items);
  range.more = get.getLimit() != 0 && range.items.size() > get.getLimit();
  if (range.more) range.items.resize(get.getLimit());
  if (!selects) range.count = range.items.size();
  for (KeyValue& item : range.items) {
    if (get.getKeysOnly()) item.value.clear();
  }
  return std::nullopt;
}

std::optional<ErrorCode> Model::run(schema::Txn::Reader txn, TxnResult& result, int depth) {
  if (depth > static_cast<int>(limits::kTransactionDepthMax)) return ErrorCode::kTooManyOperations;
  result.succeeded = true;
  for (unsigned i = 0; i < txn.getCompares().size() && result.succeeded; ++i) {
    const auto c = txn.getCompares()[i];
    if (level_ >= 3 && c.hasEach() && !c.isCount()) {
      if (const auto error = check(c.getEach(), false)) return error;
    }
    TxnResult met;
    if (!holds(c, met)) {
      result = met;
      result.succeeded = false;
      result.failed_compare = i;
    }
  }
  for (const auto operation : result.succeeded ? txn.getThen() : txn.getElse()) {
    if (const auto error = run(operation, result.results.emplace_back(), depth)) return error;
  }
  return std::nullopt;
}

std::optional<ErrorCode> Model::run(schema::Operation::Reader operation, OperationResult& result,
                                    int depth) {
  if (operation.isGet()) {
    RangeResult range;
    if (const auto error = get(operation.getGet(), range)) return error;
    result.value = range;
  } else if (operation.isPut()) {
    PutResult done;
    if (const auto error = put(operation.getPut(), compared(), done)) return error;
    result.value = done;
  } else if (operation.isDelete()) {
    const auto request = operation.getDelete();
    if (const auto error = check(request.getRange(), true)) return error;
    DeleteResult done;
    for (const auto& [key, item] : select(request.getRange())) {
      if (reserved(key)) continue;
      ++done.deleted;
      if (request.getWantPrevious()) done.previous.push_back(item);
      draft_.erase(key);
    }
    result.value = done;
  } else if (operation.isIncrement()) {
    const auto request = operation.getIncrement();
    const std::string key = text(request.getKey());
    if (const auto error = check_put(key, request.getLease())) return error;
    const auto found = draft_.find(key);
    std::int64_t number = 0;
    // The random commands put small numbers and words only.
    if (found != draft_.end()) {
      const std::string& value = found->second.value;
      const bool is_number =
          value.find_first_not_of("-0123456789") == std::string::npos && !value.empty();
      if (!is_number) return ErrorCode::kNotANumber;
      number = std::stoll(value);
    }
    number += request.getBy();
    const bool keeps_lease = level_ >= 10 && request.getLease() == 0 && found != draft_.end();
    const std::uint64_t lease = keeps_lease ? found->second.lease.value() : request.getLease();
    if (const auto error = put(key, std::to_string(number), lease)) return error;
    result.value = number;
  } else if (operation.isSequentialPut()) {
    const auto request = operation.getSequentialPut();
    std::string key;
    do {
      std::string digits = std::to_string(++sequential_);
      key = text(request.getPrefix()) + std::string(20 - digits.size(), '0') + digits;
    } while (draft_.count(key) != 0);
    if (const auto error = put(key, text(request.getValue()), request.getLease())) return error;
    result.value = key;
  } else {
    TxnResult nested;
    if (const auto error = run(operation.getTxn(), nested, depth + 1)) return error;
    result.value = std::vector<TxnResult>{nested};
  }
  return std::nullopt;
}

// ---------------------------------------------------------------------------------------------
// Leases and locks

Model::Value Model::grant(schema::LeaseGrant::Reader grant) {
  if (grant.getTtlMs() == 0) return failure(ErrorCode::kZeroTtl);
  std::uint64_t id = grant.getId();
  if (id != 0 && leases_.count(id) != 0) {
    if (grant.getNonce() == 0 || grant.getNonce() != leases_[id].nonce) {
      return failure(ErrorCode::kLeaseExists);
    }
    leases_[id].renewed_at = applied_;
    return LeaseGrantResult{LeaseId(id), milliseconds(leases_[id].ttl_ms)};
  }
  if (id == 0) {
    while (leases_.count(++last_lease_) != 0) {
    }
    id = last_lease_;
  }
  leases_[id] = {.ttl_ms = grant.getTtlMs(),
                 .nonce = grant.getNonce(),
                 .session = grant.getSession(),
                 .renewed_at = applied_,
                 .replies = {}};
  return LeaseGrantResult{LeaseId(id), milliseconds(grant.getTtlMs())};
}

void Model::end_lease(std::uint64_t id, LeaseEnd how) {
  const std::uint64_t wait_ms = how == LeaseEnd::kKilled ? leases_[id].ttl_ms : 0;
  leases_.erase(id);
  begin();
  for (const auto& [key, item] : history_.back()) {
    if (item.lease.value() == id && !reserved(key)) draft_.erase(key);
  }
  commit();
  std::vector<LockName> names;
  for (const auto& [name, lock] : locks_) names.push_back(name);
  for (const LockName& name : names) {
    if (!std::holds_alternative<NotQueued>(standing(name, id)))
      leave(name, id, how == LeaseEnd::kExpired || wait_ms != 0, wait_ms);
  }
  let_go(id, how);
}

bool Model::let_go(std::uint64_t lease, LeaseEnd how, std::optional<std::uint64_t> token) {
  std::map<std::uint64_t, Place> broken;  // by token
  for (const auto& [name, lock] : locks_) {
    for (const Place& former : lock.delayed) {
      if (former.lease == lease && former.broken_ms && former.token == token.value_or(former.token))
        broken.emplace(former.token, former);
    }
  }
  if (how == LeaseEnd::kKilled) return false;
  for (const auto& [its_token, former] : broken) {
    const std::uint64_t from_ms = how == LeaseEnd::kExpired ? newest_.clock_ms : *former.broken_ms;
    const std::uint64_t until_ms = std::min(former.until_ms, from_ms + former.delay_ms + 1);
    for (const LockName& name : former.names) {
      Place& place = *std::ranges::find(locks_[name].delayed, its_token, &Place::token);
      place.until_ms = until_ms;
      place.broken_ms.reset();
    }
    if (former.delay_ms != 0 && how != LeaseEnd::kKilledAtOnce && until_ms > newest_.clock_ms)
      continue;
    end_delay(former);
    settle(former.names);
  }
  return !broken.empty();
}

LockStanding Model::standing(const LockName& name, std::uint64_t lease) {
  const auto lock = locks_.find(name);
  if (lock == locks_.end()) return NotQueued{};
  for (const Place& place : lock->second.holders) {
    if (place.lease == lease) return Granted{LockToken(place.token)};
  }
  const auto waiter = std::ranges::find(lock->second.waiters, lease, &Place::lease);
  if (waiter == lock->second.waiters.end()) return NotQueued{};
  std::ptrdiff_t ahead = 0;
  for (const LockName& one : waiter->names) {
    const auto& queue = locks_.at(one).waiters;
    ahead = std::max(ahead, std::ranges::find(queue, lease, &Place::lease) - queue.begin());
  }
  return Queued{static_cast<std::uint64_t>(ahead)};
}

Model::Value Model::acquire(schema::LockAcquire::Reader acquire,
                            schema::LockAcquireWith::Reader terms) {
  const LockName name = lock_name(acquire.getLock());
  std::set<LockName> names{name};
  for (const auto other : terms.getOthers()) names.insert({false, text(other)});
  const std::uint32_t permits = std::max(terms.getPermits(), 1u);
  const Place request{.lease = acquire.getLease(),
                      .shared = acquire.getMode() == schema::LockAcquire::Mode::SHARED,
                      .value = name.election ? text(acquire.getValue()) : "",
                      .names = std::vector<LockName>(names.begin(), names.end()),
                      .take = std::max(terms.getTake(), 1u),
                      .delay_ms = terms.getDelayMs()};
  if (leases_.count(request.lease) == 0) return failure(ErrorCode::kLeaseNotFound);
  if (name.election && request.shared) return failure(ErrorCode::kInvalidArgument);
  const auto terms_of = [](const Place& p) {
    return std::tie(p.shared, p.names, p.take, p.delay_ms);
  };
  for (const auto& [one, lock] : locks_) {
    if (!names.contains(one)) continue;
    if (lock.permits != permits) return failure(ErrorCode::kLockModeMismatch);
    for (const auto* places : {&lock.holders, &lock.waiters}) {
      for (const Place& place : *places) {
        if (place.lease != request.lease) continue;
        if (terms_of(place) != terms_of(request)) return failure(ErrorCode::kLockModeMismatch);
        return LockAcquireResult{standing(name, request.lease)};
      }
    }
  }
  for (const LockName& one : names) {
    locks_[one].permits = permits;
    locks_[one].waiters.push_back(request);
  }
  settle({name});
  const auto now = standing(name, request.lease);
  if (std::holds_alternative<Queued>(now) && !acquire.getWait()) {
    leave(name, request.lease);
    return failure(ErrorCode::kLockBusy);
  }
  return LockAcquireResult{now};
}

void Model::leave(const LockName& name, std::uint64_t who, bool lost, std::uint64_t wait_ms) {
  const bool held = std::holds_alternative<Granted>(standing(name, who));
  Lock& named = locks_[name];
  Place place = *std::ranges::find(held ? named.holders : named.waiters, who, &Place::lease);
  place.until_ms = newest_.clock_ms + wait_ms + place.delay_ms + 1;
  if (wait_ms != 0) place.broken_ms = newest_.clock_ms;
  for (const LockName& one : place.names) {
    Lock& lock = locks_[one];
    std::erase_if(held ? lock.holders : lock.waiters,
                  [&](const Place& p) { return p.lease == who; });
    if (held) lock.value.clear();
    if (held && lost && wait_ms + place.delay_ms != 0) lock.delayed.push_back(place);
  }
  const bool hands_over = place.names.size() == 1 && named.holders.empty() &&
                          !named.waiters.empty() && grantable(named.waiters.front());
  if (held && !hands_over) mirror(place.names, false);
  settle(place.names);
}

// One lock at a time, starting with that of the oldest delay.
void Model::advance_locks() {
  while (true) {
    std::set<std::pair<std::uint64_t, LockName>> due;
    for (const auto& [name, lock] : locks_) {
      for (const Place& former : lock.delayed) due.emplace(former.until_ms, name);
    }
    if (due.empty() || due.begin()->first > newest_.clock_ms) return;
    std::vector<LockName> freed{due.begin()->second};
    for (const Place& former : std::vector<Place>(locks_[freed.front()].delayed)) {
      if (former.until_ms > newest_.clock_ms) continue;
      end_delay(former);
      freed.insert(freed.end(), former.names.begin(), former.names.end());
    }
    settle(freed);
  }
}

void Model::end_delay(const Place& former) {
  for (auto& [name, lock] : locks_) {
    std::erase_if(lock.delayed, [&](const Place& other) { return other.token == former.token; });
  }
}

bool Model::grantable(const Place& waiter) {
  for (const LockName& name : waiter.names) {
    const Lock& lock = locks_[name];
    if (lock.waiters.front().lease != waiter.lease) return false;
    std::uint32_t taken = waiter.take;
    for (const auto* places : {&lock.holders, &lock.delayed}) {
      for (const Place& place : *places) {
        if (place.shared != waiter.shared) return false;
        taken += place.take;
      }
    }
    if (!waiter.shared && taken > lock.permits) return false;
  }
  return true;
}

// Grants to the waiters at the head of these queues, in the order that decides their tokens. Then
// removes the unused locks.
void Model::settle(std::vector<LockName> names) {
  for (std::size_t i = 0; i < names.size(); ++i) {
    const auto& queue = locks_[names[i]].waiters;
    while (!queue.empty() && grantable(queue.front())) {
      Place place = queue.front();
      place.token = next();
      for (const LockName& name : place.names) {
        Lock& lock = locks_[name];
        lock.waiters.erase(lock.waiters.begin());
        lock.value = place.value;
        lock.holders.push_back(place);
        names.push_back(name);
      }
      mirror(place.names, true);
    }
  }
  std::erase_if(locks_, [](const auto& entry) {
    const Lock& lock = entry.second;
    return lock.holders.empty() && lock.waiters.empty() && lock.delayed.empty();
  });
  for (const auto& [name, lock] : locks_) {
    CHECK(lock.waiters.empty() || !grantable(lock.waiters.front()), "{} was left out", name.name);
  }
}

void Model::mirror(const std::vector<LockName>& names, bool granted) {
  begin();
  for (const LockName& name : names) {
    const Lock& lock = locks_[name];
    const std::string key =
        std::string(name.election ? "_coord/election/" : "_coord/lock/") + name.name;
    if (lock.holders.size() == (granted ? 1u : 0u)) draft_.erase(key);
    if (lock.holders.empty()) continue;
    KeyValue& item = draft_[key];
    item.key = key;
    item.value = lock.value;
    if (!name.election) {
      item.value.clear();
      for (const Place& holder : lock.holders) {
        item.value += std::to_string(holder.token) + " " + std::to_string(holder.lease) + "\n";
      }
    }
    if (item.version == 0) item.create_revision = Revision(next());
    item.mod_revision = Revision(next());
    ++item.version;
    const bool exclusive = !lock.holders.front().shared && lock.permits == 1;
    item.lease = LeaseId(exclusive ? lock.holders.front().lease : 0);
  }
  commit();
}

}  // namespace coord::service
