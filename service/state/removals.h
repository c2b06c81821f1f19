// Deletes that are too large for one log entry: of a key range, or of the keys and locks of an
// ended lease. Each entry deletes one batch of at most limits::kWriteKeysMax keys and records the
// progress in the tables. The leader proposes each further batch, and after an election the new
// leader takes over. So a removal that was started is always finished.
//
// A range removal deletes the keys that existed when it started. A write that follows it in the log
// is ordered after it: from kLargeStateLevel on, a key is deleted ahead of its batch before a write
// can change it, so each key's history is linearizable. Access rights are checked once, for the
// whole range, at the start.
//
// The revisions between a range removal's first and last batch show a part of the range. From
// kDeleteSpansLevel on, that span is stored until it is compacted, so that a read can refuse it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "service/state/digest.h"
#include "service/state/groups/groups.h"
#include "service/state/keys/keyspace.h"
#include "service/state/leases.h"
#include "service/state/locks/locks.h"
#include "service/state/results.h"
#include "service/state/sessions.h"
#include "service/state/tree/tree_writer.h"

namespace coord::service {

// The progress of a removal.
struct Removal {
  LeaseId lease{};  // the lease that ended; zero: a range removal
  Delay delay{};    // of that lease's holds; none below kLockTermsLevel
  KeyRange::Kind kind = KeyRange::Kind::kToEnd;
  std::string begin{};
  std::string end{};
  std::string next{};  // where to resume; for a lease, the last key deleted
  Revision as_of{};    // keys that were modified later stay
  std::uint64_t deleted = 0;
  // Every batch requires that this lock is still held with this token. Token zero: no guard.
  LockName guard{};
  LockToken token{};
  std::optional<std::uint32_t> shard{};  // the guard is this shard of the group `guard.name`
  // The requester. The final result becomes the session's reply to this request.
  std::string author{};
  LeaseId session{};
  Sequence sequence{};
  Index last_batch{};  // the entry that ran the latest batch

  KeyRange range() const { return {.kind = kind, .begin = begin, .end = end}; }
};

// No later batch of a removal has more keys: see kRemovalBatchBytes.
inline constexpr std::size_t kRemovalKeysMax = 4096;

// The removal with that Unfinished::number, if it is in progress.
std::optional<Removal> stored_removal(const Tables& tables, std::uint64_t number);

class Removals {
 public:
  Removals(const TreeWriter::Parts& tree, LeaseTable& leases, Locks& locks, Groups& groups,
           Sessions& sessions);

  // Deletes the range, or its first batch. The caller fills in the range, the guard and the author.
  std::variant<DeleteResult, Unfinished> erase(Removal range, Index at);
  // Deletes the keys, nodes and claims of a lease that has just ended. Returns nothing if none
  // remain.
  std::optional<Unfinished> erase(const LeaseRecord& ended, LeaseEnd how, Index at,
                                  std::uint64_t now_ms);
  // Ends the waits for the lease's broken holds, unless it was only killed. Returns whether there
  // was one.
  bool let_go(LeaseId lease, LeaseEnd how, std::uint64_t now_ms);
  // As in State.
  std::optional<AwaitedLease> next_awaited(LeaseId from) const;
  // Makes the final result the session's reply to this request.
  void reply_to(const Unfinished& removal, const RequestNumber& request);

  // Runs the next batch. The last batch returns the result of the whole removal. Errors:
  // kReplyDiscarded with outcome kApplied, if the removal has already finished.
  WriteResult run_next_batch(const Unfinished& removal, Index at, std::uint64_t now_ms);

  // The removal that has yet to delete this key, if any. It counts the key as deleted, and the
  // caller must delete it.
  const Removal* take_early(std::string_view key);
  // The change_cost() of that, or zero if no removal has yet to delete the key.
  std::size_t early_cost(std::string_view key) const;

  // Errors: kInvalidArgument, if a removal had deleted only a part of the range at that revision.
  Status check_whole(const KeyRange& range, Revision revision) const;
  // Erases some of the spans that are compacted.
  void compact_spans();

  // True if a removal of that lease's keys is in progress.
  bool has(LeaseId lease) const;
  // Keyed by Unfinished::number.
  const std::map<std::uint64_t, Removal>& all() const { return removals_; }

 private:
  Status check_guard(const Removal& removal) const;
  bool covers(const Removal& removal, std::string_view key, const KeyRecord& record) const;
  bool erase_range_batch(Removal& removal);
  bool erase_lease_batch(Removal& removal, std::uint64_t now_ms);
  std::size_t erase_keys(Removal& removal, std::size_t max);
  void leave_locks(const Removal& removal, std::uint64_t now_ms);
  Unfinished add(Removal removal, Index at);
  void save(std::uint64_t number, const Removal& removal);
  void load();

  const TreeWriter::Parts tree_;
  TableWriter& writer_;
  Keyspace& keys_;
  LeaseTable& leases_;
  Locks& locks_;
  Groups& groups_;
  Sessions& sessions_;
  std::map<std::uint64_t, Removal> removals_;  // also stored in the tables
};

}  // namespace coord::service
