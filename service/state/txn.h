// Transactions: comparisons, then one of two lists of operations, which may be transactions too.
// All writes go to a draft, so a transaction that fails changes nothing.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "service/state/keys/draft.h"
#include "service/state/keys/keyspace.h"
#include "service/state/leases.h"
#include "service/state/results.h"
#include "service/state/writes.h"

namespace coord::service {

// Errors: kZeroTtl, kInvalidArgument.
Status validate_expiring(schema::Expiring::Reader request, milliseconds ttl_max);

class Txn {
 public:
  // `last_sequential` is the number of the last sequential put.
  Txn(const Keyspace& keys, const LeaseTable& leases, std::uint64_t last_sequential,
      schema::Txn::Reader request);

  // Fails with the first error of an operation in a branch that was taken.
  Result<TxnResult> run();

  // What the caller commits after run() has succeeded.
  const Draft& draft() const { return draft_; }
  std::uint64_t last_sequential() const { return last_sequential_; }

 private:
  Result<TxnResult> run_nested(schema::Txn::Reader txn, std::size_t depth);
  Status compare(schema::Txn::Reader txn, TxnResult& result);
  Result<OperationResult> operate(schema::Operation::Reader operation, std::size_t depth);
  Result<RangeResult> get(schema::Get::Reader get);
  Result<RangeResult> select(schema::Get::Reader get, const KeyRange& range, const ScanView& view);
  Result<PutResult> put(schema::Put::Reader put, std::uint64_t expires_ms = 0);
  Result<PutContents> contents_of(schema::Put::Reader put);
  Result<DeleteResult> erase(schema::Delete::Reader erase);
  Result<std::int64_t> increment(schema::Increment::Reader request);
  Result<std::int64_t> increment(schema::Increment::Reader increment, LeaseId lease,
                                 std::uint64_t expires_ms);
  Result<OperationResult> expiring(schema::Expiring::Reader request);
  Result<std::string> sequential_put(schema::SequentialPut::Reader put);

  const Keyspace& keys_;
  const LeaseTable& leases_;
  const schema::Txn::Reader request_;
  const bool compares_first_;
  Draft draft_;
  ReplyBudget budget_;
  // With comparesFirst, the first get of an unreadable revision. The error of a later
  // put takes precedence.
  Status unreadable_;
  std::size_t kept_bytes_ = 0;  // of the values that puts have kept
  std::uint64_t last_sequential_;
};

}  // namespace coord::service
