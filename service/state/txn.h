// Transactions: comparisons, then one of two lists of operations, which may be transactions too.
// All writes go to a draft, so a transaction that fails changes nothing.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "service/state/keyspace.h"
#include "service/state/leases.h"
#include "service/state/results.h"
#include "service/state/writes.h"

namespace coord::service {

// The write buffer of a transaction: its uncommitted changes, layered over the keyspace. Reads
// through the draft see those changes; nothing else does before commit().
//
// A key that is written several times changes once, to its final value. A key that exists neither
// before nor after does not change at all.
class Draft {
 public:
  explicit Draft(const Keyspace& keys) : keys_(keys) {}

  bool bounded() const { return keys_.bounded(); }

  // Values are valid until the next change.
  std::optional<KeyRecord> find(std::string_view key) const;
  // Calls `visit` for the live keys of a range, in order, until it returns false. `visit` must not
  // write. Errors: kTooManyOperations, if all scans together exceed the scan limit of a write.
  using Visit = std::function<bool(std::string_view key, const KeyRecord& record)>;
  Status scan(const KeyRange& range, const Visit& visit) const;

  void put(std::string_view key, std::string_view value, LeaseId lease);
  void erase(std::string_view key);

  // Errors: kTooManyOperations, if the draft changes more keys than one write may.
  Status check_size() const;

  // Applies the changes to `keys`, which must be the draft's keyspace, in the order in which the
  // keys were first written. The draft must live until keys.finish().
  void commit(Keyspace& keys) const;

 private:
  void scan(const KeyRange& range, LiveKeys& stored, const Visit& visit) const;

  struct Entry {
    std::uint32_t order = 0;
    KeyRecord record;  // its value is `value`
    std::string value;
  };

  Entry& touch(std::string_view key);

  const Keyspace& keys_;
  mutable std::size_t scanned_ = 0;
  std::map<std::string, Entry, std::less<>> entries_;
};

class Txn {
 public:
  // `last_sequential` is the number of the last sequential put.
  Txn(const Keyspace& keys, const LeaseTable& leases, std::uint64_t last_sequential)
      : keys_(keys), leases_(leases), draft_(keys), last_sequential_(last_sequential) {}

  // Fails with the first error of an operation in a branch that was taken.
  Result<TxnResult> run(schema::Txn::Reader txn);

  // What the caller commits after run() has succeeded.
  const Draft& draft() const { return draft_; }
  std::uint64_t last_sequential() const { return last_sequential_; }

 private:
  Result<TxnResult> run_nested(schema::Txn::Reader txn, std::size_t depth);
  Status compare(schema::Txn::Reader txn, TxnResult& result);
  Result<OperationResult> operate(schema::Operation::Reader operation, std::size_t depth);
  Result<RangeResult> get(schema::Get::Reader get);
  Result<PutResult> put(schema::Put::Reader put);
  Result<DeleteResult> erase(schema::Delete::Reader erase);
  Result<std::int64_t> increment(schema::Increment::Reader increment);
  Result<std::string> sequential_put(schema::SequentialPut::Reader put);

  const Keyspace& keys_;
  const LeaseTable& leases_;
  Draft draft_;
  ReplyBudget budget_;
  std::uint64_t last_sequential_;
};

}  // namespace coord::service
