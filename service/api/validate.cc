#include "service/api/validate.h"

#include <capnp/schema.h>

#include <algorithm>

#include "schema/selection.h"
#include "schema/tree.h"
#include "service/api/codec.h"
#include "service/api/profile.h"
#include "service/state/command_reader.h"
#include "service/state/groups/groups.h"
#include "service/state/locks/jobs.h"
#include "service/state/txn.h"

namespace coord::service {

namespace {

Status ok() {
  return Status::success();
}

}  // namespace

Status unknown_operation() {
  return make_error(ErrorCode::kUnsupported,
                    "this server does not support the operation: it is older than the client");
}

Status check_password_hash(capnp::Data::Reader hash) {
  if (hash.size() == kPasswordHashBytes) return ok();
  return make_error(ErrorCode::kInvalidArgument, "the password's hash has {} bytes instead of {}",
                    hash.size(), kPasswordHashBytes);
}

RequestValidator::RequestValidator(const RequestLimits& limits) : limits_(limits) {}

// Returns from the enclosing function if the check fails.
#define RETURN_IF_FAILED(expression)                               \
  do {                                                             \
    if (Status status = (expression); !status.ok()) return status; \
  } while (false)

Status RequestValidator::check_call_size(std::size_t operations, std::size_t bytes) const {
  if (operations > limits_.call_operations_max) {
    return make_error(ErrorCode::kTooManyOperations, "the call has {} operations, {} are allowed",
                      operations, limits_.call_operations_max);
  }
  if (bytes > limits_.request_bytes_max) {
    return make_error(ErrorCode::kRequestTooLarge, "the request has {} bytes, {} are allowed",
                      bytes, limits_.request_bytes_max);
  }
  return ok();
}

Status RequestValidator::check_key(std::string_view key, std::size_t bytes_max) const {
  if (key.empty()) return make_error(ErrorCode::kEmptyKey, "the key is empty");
  if (key.size() > bytes_max) {
    return make_error(ErrorCode::kKeyTooLarge, "the key has {} bytes, {} are allowed", key.size(),
                      bytes_max);
  }
  return ok();
}

Status RequestValidator::check_written_key(std::string_view key) const {
  RETURN_IF_FAILED(check_key(key, limits_.key_bytes_max));
  if (key.starts_with(kReservedPrefix)) {
    return make_error(ErrorCode::kReservedKey, "keys under {} can only be read", kReservedPrefix);
  }
  return ok();
}

Status RequestValidator::check_value(std::string_view value) const {
  if (value.size() > limits_.value_bytes_max) {
    return make_error(ErrorCode::kValueTooLarge, "the value has {} bytes, {} are allowed",
                      value.size(), limits_.value_bytes_max);
  }
  return ok();
}

Status RequestValidator::check_put(std::string_view key, std::string_view value) const {
  RETURN_IF_FAILED(check_written_key(key));
  return check_value(value);
}

Status RequestValidator::check_range(schema::KeyRange::Reader range) const {
  const std::string_view begin = view(range.getBegin());
  if (range.isSingle()) return check_key(begin, stored_key_bytes_max());
  const std::string_view end = range.isEnd() ? view(range.getEnd()) : std::string_view();
  // A client that pages continues at the last key followed by a zero byte.
  if (std::max(begin.size(), end.size()) > stored_key_bytes_max() + 1) {
    return make_error(ErrorCode::kKeyTooLarge, "an end of the range has {} bytes, {} are allowed",
                      std::max(begin.size(), end.size()), stored_key_bytes_max() + 1);
  }
  switch (range.which()) {
    case schema::KeyRange::SINGLE:
    case schema::KeyRange::PREFIX:
    case schema::KeyRange::TO_END:
      return ok();
    case schema::KeyRange::END:
      if (end < begin) {
        return make_error(ErrorCode::kReversedRange, "the range ends before it begins");
      }
      return ok();
  }
  return unknown_operation();
}

Status RequestValidator::check_name(std::string_view name, std::string_view what) const {
  if (name.size() > limits_.name_bytes_max) {
    return make_error(ErrorCode::kKeyTooLarge, "the {} has {} bytes, {} are allowed", what,
                      name.size(), limits_.name_bytes_max);
  }
  return ok();
}

Status RequestValidator::check_lock(schema::LockName::Reader lock) const {
  const std::string_view name = view(lock.getName());
  if (name.empty()) {
    return make_error(ErrorCode::kEmptyKey, "the name of the {} is empty",
                      lock.getElection() ? "election" : "lock");
  }
  return check_name(name, lock.getElection() ? "election's name" : "lock's name");
}

Status RequestValidator::check_group_name(std::string_view name) const {
  if (name.empty()) return make_error(ErrorCode::kEmptyKey, "the name of the group is empty");
  return check_name(name, "group's name");
}

Status RequestValidator::check_guard(schema::Guard::Reader guard) const {
  if (!guard.hasShard()) return check_lock(guard.getLock());
  if (guard.hasLock()) {
    return make_error(ErrorCode::kInvalidArgument, "a guard names a lock or a shard, not both");
  }
  return check_group_name(view(guard.getShard().getGroup()));
}

Status RequestValidator::check(schema::Read::Reader read) const {
  RETURN_IF_FAILED(check_range(read.getRange()));
  if (!to_selection(read.getSelection())) return unknown_operation();
  // A cursor is a key plus the state machine's own fields. The key may predate a lower limit.
  if (read.getCursor().size() > limits::kConfigurableKeyBytesMax + 64) {
    return make_error(ErrorCode::kInvalidArgument, "the cursor was not issued by this server");
  }
  return ok();
}

Status RequestValidator::check_envelope(schema::Write::Reader write) const {
  if (write.getSession() != 0 && write.getSequence() == 0) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a write of a session needs a sequence number, from 1");
  }
  if (write.getSession() != 0 && write.getFirstOutstanding() > write.getSequence()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the write's sequence number {} is below the first outstanding one, {}",
                      write.getSequence(), write.getFirstOutstanding());
  }
  return write.hasGuard() ? check_guard(write.getGuard()) : ok();
}

Status RequestValidator::check_expectation(schema::CompareAndSwap::Reader swap) const {
  if (swap.isExpectValue()) return check_value(view(swap.getExpectValue()));
  return swap.isExpectAbsent() || swap.isExpectModRevision() ? ok() : unknown_operation();
}

Status RequestValidator::check_proclaim(schema::Proclaim::Reader proclaim) const {
  const std::string_view name = view(proclaim.getElection());
  if (name.empty()) return make_error(ErrorCode::kEmptyKey, "the name of the election is empty");
  RETURN_IF_FAILED(check_name(name, "election's name"));
  return check_value(view(proclaim.getValue()));
}

Status RequestValidator::check_job(schema::JobWrite::Reader job) const {
  RETURN_IF_FAILED(check_name(view(job.getName()), "job's name"));
  return validate_job_write(job);
}

Status RequestValidator::check_deleted(schema::KeyRange::Reader range) const {
  RETURN_IF_FAILED(check_range(range));
  // A wider range skips the reserved keys. A range of only reserved keys is an error.
  if (is_reserved(decode(range))) {
    return make_error(ErrorCode::kReservedKey, "keys under {} can only be read", kReservedPrefix);
  }
  return ok();
}

Status RequestValidator::check_txn_size(Nesting nesting, std::size_t operations) const {
  if (nesting.depth > limits_.transaction_depth_max) {
    return make_error(ErrorCode::kTooManyOperations,
                      "transactions are nested deeper than {} levels",
                      limits_.transaction_depth_max);
  }
  const auto check_count = [](std::size_t count, std::size_t max) -> Status {
    if (count <= max) return ok();
    return make_error(ErrorCode::kTooManyOperations,
                      "the transaction has {} operations or more, {} are allowed", count, max);
  };
  const std::size_t max = limits_.transaction_operations_max;
  if (!limits_.count_longest_list) return check_count(operations, max);
  RETURN_IF_FAILED(check_count(nesting.longest_lists, max));
  // That alone would allow a tree of any size.
  return check_count(operations, std::max(3 * max, limits::kConfigurableTransactionOperationsMax));
}

Status RequestValidator::check_sequential_put(schema::SequentialPut::Reader put) const {
  // The server appends twenty digits.
  const std::string_view prefix = view(put.getPrefix());
  if (prefix.size() + 20 > limits_.key_bytes_max) {
    return make_error(ErrorCode::kKeyTooLarge, "the key would have {} bytes, {} are allowed",
                      prefix.size() + 20, limits_.key_bytes_max);
  }
  return check_put(prefix, view(put.getValue()));
}

Status RequestValidator::check_expiring(schema::Expiring::Reader expiring) const {
  return validate_expiring(expiring, limits_.lease_ttl_max);
}

Status RequestValidator::check_get(schema::Get::Reader get) const {
  if (!to_selection(get.getSelection())) return unknown_operation();
  return check_range(get.getRange());
}

Status RequestValidator::check_compare(schema::Compare::Reader compare) const {
  switch (compare.getOperator()) {
    case schema::Compare::Operator::EQUAL:
    case schema::Compare::Operator::NOT_EQUAL:
      break;
    case schema::Compare::Operator::LESS:
    case schema::Compare::Operator::LESS_OR_EQUAL:
    case schema::Compare::Operator::GREATER:
    case schema::Compare::Operator::GREATER_OR_EQUAL:
      if (compare.isExists()) {
        return make_error(ErrorCode::kInvalidArgument,
                          "existence can be compared for equality only");
      }
      break;
    default:
      return unknown_operation();  // a number from the wire may be outside of the enum
  }
  switch (compare.which()) {
    case schema::Compare::VALUE:
      RETURN_IF_FAILED(check_value(view(compare.getValue())));
      break;
    case schema::Compare::VERSION:
    case schema::Compare::CREATE_REVISION:
    case schema::Compare::MOD_REVISION:
    case schema::Compare::LEASE:
    case schema::Compare::EXISTS:
      break;
    case schema::Compare::COUNT:
      if (compare.hasEach()) {
        return make_error(ErrorCode::kInvalidArgument,
                          "a count is of one range, not of each key in a range");
      }
      return check_range(compare.getCount().getRange());
    default:
      return unknown_operation();
  }
  if (compare.hasEach()) return check_range(compare.getEach());
  return check_key(view(compare.getKey()), stored_key_bytes_max());
}

// Paths, flags and ACLs are left to the state: their errors depend on the order of its checks.
Status check_tree(schema::Write::Reader write) {
  if (write.getSession() == 0) {
    return make_error(ErrorCode::kInvalidArgument, "a write to the tree needs a session");
  }
  const auto operations = write.getTree();
  if (operations.size() > limits::kTreeOperationsMax) {
    return make_error(ErrorCode::kTooManyOperations, "the write has {} operations, {} are allowed",
                      operations.size(), limits::kTreeOperationsMax);
  }
  for (const auto operation : operations) {
    if (operation.getKind() > schema::TreeOperation::Kind::CHECK) return unknown_operation();
    operation.getPath();
    operation.getData();
    for (const auto entry : operation.getAcl()) {
      entry.getScheme();
      entry.getId();
    }
  }
  return ok();
}

Status RequestValidator::check_grant(schema::LeaseGrant::Reader grant) const {
  if (grant.hasPasswordHash()) RETURN_IF_FAILED(check_password_hash(grant.getPasswordHash()));
  if (grant.getTtlMs() == 0) return make_error(ErrorCode::kZeroTtl, "the lease's TTL is zero");
  const auto longest = static_cast<std::uint64_t>(limits_.lease_ttl_max.count());
  if (grant.getTtlMs() > longest) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the lease's TTL is {} ms, at most {} are allowed", grant.getTtlMs(),
                      longest);
  }
  RETURN_IF_FAILED(check_name(view(grant.getName()), "lease's name"));
  return check_name(view(grant.getHost()), "lease's host");
}

Status RequestValidator::check_acquire(schema::LockAcquire::Reader acquire) const {
  RETURN_IF_FAILED(check_lock(acquire.getLock()));
  if (acquire.getLease() == 0) {
    return make_error(ErrorCode::kInvalidArgument, "acquiring a lock requires a lease");
  }
  switch (acquire.getMode()) {
    case schema::LockAcquire::Mode::EXCLUSIVE:
      break;
    case schema::LockAcquire::Mode::SHARED:
      if (acquire.getLock().getElection()) {
        return make_error(ErrorCode::kInvalidArgument,
                          "an election has one leader: it is exclusive");
      }
      break;
    default:
      return unknown_operation();
  }
  return check_value(view(acquire.getValue()));
}

Status RequestValidator::check_acquire_with(schema::Write::Reader write) const {
  RETURN_IF_FAILED(check_acquire(write.getLockAcquireWith().getAcquire()));
  const auto request = to_lock_request(write);
  if (!request.ok()) return request.error();
  for (const LockName& name : request->names)
    RETURN_IF_FAILED(check_name(name.name, "lock's name"));
  return ok();
}

Status RequestValidator::check_group(schema::GroupWrite::Reader write) const {
  if (write.which() > schema::GroupWrite::MARK) return unknown_operation();
  RETURN_IF_FAILED(check_group_name(view(write.getName())));
  if (write.isBreakShard()) {
    write.getBreakShard();  // throws if its pointer is malformed
  } else if (write.getLease() == 0) {
    return make_error(ErrorCode::kInvalidArgument, "a worker of a group requires a lease");
  }
  return validate_group_write(write);
}

#undef RETURN_IF_FAILED

}  // namespace coord::service
