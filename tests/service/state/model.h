// A naive reference model: a full copy of a std::map for every revision, and every rule coded as
// the schema states it. State must behave the same.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "schema/log.capnp.h"
#include "service/state/results.h"
#include "service/state/state.h"

namespace coord::service {

class Model {
 public:
  using Keys = std::map<std::string, KeyValue>;

  // Errors in results carry a code and an outcome, and no message.
  CommandResults apply(schema::Command::Reader command);

  // The keys as they were at each revision, from 0.
  const std::vector<Keys>& history() const { return history_; }
  std::uint64_t revision() const { return history_.size() - 1; }
  std::uint64_t compacted() const { return compacted_; }
  // The metadata of the command that made a revision. Empty at level 1.
  struct Origin {
    std::uint64_t clock_ms = 0;
    std::uint64_t time_ms = 0;
    std::string author;
  };
  // For each revision.
  const std::vector<Origin>& origins() const { return origins_; }
  std::uint16_t level() const { return level_; }
  std::uint64_t raised_ms() const { return raised_ms_; }
  // The number of commands applied, which equals the number of entries.
  std::uint64_t applied() const { return applied_; }

  struct Lease {
    std::uint64_t ttl_ms = 0;
    std::uint64_t nonce = 0;
    bool session = false;
    std::uint64_t renewed_at = 0;
    std::uint64_t floor = 0;
    std::map<std::uint64_t, WriteResult> replies;
  };
  struct Place {
    std::uint64_t lease = 0;
    std::uint64_t token = 0;
    bool shared = false;
    std::string value;
    std::vector<LockName> names;
    std::uint32_t take = 1;
    std::uint32_t delay_ms = 0;
    std::uint64_t until_ms = 0;
    std::optional<std::uint64_t> broken_ms = {};  // while its holder has not let go
  };
  struct Lock {
    std::uint32_t permits = 1;
    std::vector<Place> delayed;
    std::vector<Place> holders;
    std::vector<Place> waiters;
    std::string value;
  };
  const std::map<std::uint64_t, Lease>& leases() const { return leases_; }
  const std::map<LockName, Lock>& locks() const { return locks_; }

 private:
  using Value = decltype(WriteResult::value);

  WriteResult write(schema::Write::Reader write);
  Value execute(schema::Write::Reader write);
  Value acquire(schema::LockAcquire::Reader acquire, schema::LockAcquireWith::Reader terms);
  LockStanding standing(const LockName& name, std::uint64_t lease);
  Value grant(schema::LeaseGrant::Reader grant);
  void end_lease(std::uint64_t id, LeaseEnd how);
  // Without a token, for all of the lease's broken holds. Returns whether there was one.
  bool let_go(std::uint64_t lease, LeaseEnd how, std::optional<std::uint64_t> token = {});
  // Drops the claim of `who`, and grants the lock to the waiters that it blocked.
  void leave(const LockName& name, std::uint64_t who, bool lost = false, std::uint64_t wait_ms = 0);
  void advance_locks();
  void end_delay(const Place& former);
  bool grantable(const Place& waiter);
  void settle(std::vector<LockName> names);
  void mirror(const std::vector<LockName>& names, bool granted);

  // A write that changes keys works on `draft_` and is committed or dropped as a whole.
  void begin() { draft_ = history_.back(); }
  void commit();
  std::optional<ErrorCode> check_put(const std::string& key, std::uint64_t lease) const;
  std::optional<ErrorCode> put(const std::string& key, const std::string& value,
                               std::uint64_t lease);
  std::uint64_t next() const { return history_.size(); }
  Keys select(schema::KeyRange::Reader range) const { return select(draft_, range, false); }
  static Keys select(const Keys& keys, schema::KeyRange::Reader range, bool skip_reserved);
  // `decided_on` has the value and lease that the put may keep.
  std::optional<ErrorCode> put(schema::Put::Reader request, const Keys& decided_on,
                               PutResult& result);
  std::optional<ErrorCode> get(schema::Get::Reader get, RangeResult& range);
  const Keys& compared() const { return compares_first_ ? history_.back() : draft_; }
  std::optional<ErrorCode> check(schema::KeyRange::Reader range, bool writes) const;
  std::optional<ErrorCode> run(schema::Txn::Reader txn, TxnResult& result, int depth);
  std::optional<ErrorCode> run(schema::Operation::Reader operation, OperationResult& result,
                               int depth);
  bool holds(schema::Compare::Reader compare, TxnResult& result) const;

  void note_origin(schema::Command::Reader command);

  std::uint64_t applied_ = 0;
  std::uint16_t level_ = 1;
  bool bounded_ = false;                 // the command's version is at least 2, so the limits apply
  bool compares_first_ = false;          // of the transaction in progress
  std::optional<ErrorCode> unreadable_;  // its first get of a revision that cannot be read
  std::uint64_t raised_ms_ = 0;
  Origin newest_;
  std::vector<Origin> origins_{Origin()};
  std::vector<Keys> history_{Keys()};
  Keys draft_;
  std::uint64_t compacted_ = 0;
  std::uint64_t sequential_ = 0;
  std::uint64_t last_lease_ = 0;
  std::map<std::uint64_t, Lease> leases_;
  std::map<LockName, Lock> locks_;
};

}  // namespace coord::service
