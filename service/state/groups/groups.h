// Groups: workers that share a fixed number of shards (feature level 5). A worker is a claim of its
// lease. A shard is held on the terms of an exclusive lock, but is not stored as one: a lock takes
// a revision and four records for each grant, and a worker can lose thousands of shards at once.
//
// - A write only adds or removes a worker, or ends holds. A token is invalid from then on.
// - advance() does the rest, once at the end of the command: it asks for shards back, grants the
//   free ones, and updates their mirror keys (schema/model.h). Its grants in one group share a
//   revision, which is their token. Beyond limits::kGroupStepsMax, Command.advanceLocks continues.
// - A group exists while it has a worker, a delay or a share. Its records stay until its mirror
//   keys are gone.
// - The workers with one id (level 6) have one share, which lasts while it has a worker or a shard.
//   Unless all of them are leaving, exactly one is active.
// - A shard that keeps failing is lent to the other workers (level 7), by an ordinary hand-over.
//
// All groups are in memory, and in Table::kLocks (group_records.cc). An Error means that nothing
// changed.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "service/state/groups/assignment.h"
#include "service/state/groups/symptoms.h"
#include "service/state/locks/locks.h"

namespace coord::service {

struct ShareRecord {
  std::string id;
  Index user_added_at;  // identifies the user whose lease took the id; zero: it had no owner
};

// What the owner of a shard reports. It ends with the hold.
struct ShardMark {
  schema::ShardTrouble trouble = schema::ShardTrouble::NONE;
  std::uint64_t since_ms = 0;
  std::string reason = {};
};

// Valid until the state changes.
struct TroubledShard {
  schema::ShardTrouble trouble = schema::ShardTrouble::NONE;
  std::uint64_t ms = 0;  // as ShardInfo.troubleMs
  std::string_view reason = {};
};

struct GroupRecord {
  // A shard that is wanted back for this long counts as hung, whatever its worker reports.
  static constexpr std::uint64_t kHungAfterMs = 10'000;

  std::string name;
  std::uint32_t shard_count = 0;
  WorkerRecords workers;
  std::map<ShareId, ShareRecord> shares;
  // The shards. Further slots remain from a larger group of this name that still had mirror keys.
  std::vector<ShardRecord> slots;
  std::map<std::uint32_t, ShardMark> marks;  // by shard
  std::optional<std::uint64_t> due_ms;       // the cluster clock from which advance() has work here
  std::set<std::size_t> unsaved_pages;       // of `slots` and `marks`; empty between commands
  Symptoms symptoms;

  std::span<const ShardRecord> shards() const { return std::span(slots).first(shard_count); }
  bool exists() const;
  std::string_view id_of(ShareId share) const;  // empty if there is none
  TroubledShard trouble(std::uint32_t number, std::uint64_t now_ms) const;
};

// Sums over one or more groups.
struct GroupCounts {
  std::size_t groups = 0;
  std::size_t workers = 0;
  std::size_t shards = 0;
  std::size_t moving = 0;  // wanted back
  std::size_t unowned = 0;
  std::size_t failing = 0;
  std::size_t hung = 0;
  std::size_t waiting = 0;
  std::optional<std::uint64_t> oldest_wanted_at_ms;

  void add(const GroupRecord& group, std::uint64_t now_ms);
};

// Of `join` or `joinWithId`; nothing for the other writes.
std::optional<schema::GroupWrite::Join::Reader> join_of(schema::GroupWrite::Reader write);

// Errors: kEmptyKey, kInvalidArgument, kValueTooLarge.
Status validate_group_write(schema::GroupWrite::Reader write);

ShareId share_of(std::string_view group, std::string_view id);

class Groups {
 public:
  // `origin` is kept up to date by its owner.
  Groups(TableWriter& writer, Keyspace& keys, LeaseTable& leases, StateObserver& observer,
         const Origin& origin)
      : writer_(writer), keys_(keys), leases_(leases), observer_(observer), origin_(origin) {
    load();
  }

  // Errors: those of validate_group_write(). A join: kLeaseNotFound, kLockModeMismatch,
  // kTooManyOperations, kPermissionDenied. A break: kLockNotFound, kStaleToken.
  Status write(schema::GroupWrite::Reader write);
  // Removes a lease that has ended from its groups, or from as many as fit in this command.
  void drop(LeaseId lease, Delay delay);
  // These end the waits for a former owner, as in Locks: for the shards of a release, or for all
  // that fit in this command.
  void let_go(schema::GroupWrite::Reader release);
  bool let_go(LeaseId lease, LeaseEnd how);
  // Calls advance(), which also saves the records, if the command has changed a group.
  void end_command();
  // Command.advanceLocks. May leave some of the work that is due to the next call.
  void advance();

  // Errors: kStaleToken, unless the shard's current owner has that token.
  Status check_guard(std::string_view name, std::uint32_t number, LockToken token) const;

  // Null if the group does not exist. Pointers are valid until the state changes.
  const GroupRecord* find(std::string_view name) const;
  // Those whose name starts with `prefix`, after `cursor`, at most `limit`.
  std::vector<const GroupRecord*> list(std::string_view prefix, std::string_view cursor,
                                       std::size_t limit) const;
  // What the worker has published.
  std::string value_of(std::string_view name, LeaseId worker) const;
  GroupCounts counts() const;  // visits every shard
  // Errors: kTooManyOperations, if there is no room for this group to begin. For the leader: a log
  // entry is not subject to it, because version 0.4 has no such limit.
  Status check_room(std::string_view name) const;
  std::optional<std::uint64_t> due_ms() const;
  std::optional<AwaitedLease> next_awaited(LeaseId from) const;  // as in State

 private:
  Status check_join(std::string_view name, LeaseId lease, std::uint32_t shards,
                    const WorkerRecord& terms) const;
  Status join(schema::GroupWrite::Reader write);
  void mark(GroupRecord& group, LeaseId lease, schema::GroupWrite::Mark::Reader mark);
  void release(GroupRecord& group, LeaseId lease, capnp::List<schema::Shard>::Reader shards);
  void leave(GroupRecord& group, LeaseId lease);
  void deactivate(GroupRecord& group, LeaseId lease);
  Status break_hold(GroupRecord& group, schema::GroupWrite::Break::Reader request);
  void end_hold(GroupRecord& group, std::uint32_t number, Delay delay);
  void end_wait(GroupRecord& group, std::uint32_t number, LeaseEnd how);
  void want_back(GroupRecord& group, std::uint32_t number);
  void note_death(GroupRecord& group, LeaseId lease, Delay delay);
  void finish_write(GroupRecord& group, LeaseId lease);
  void mark_due(GroupRecord& group);
  void schedule(GroupRecord& group, std::optional<std::uint64_t> due_ms);
  std::optional<std::uint64_t> end_delays(GroupRecord& group);
  std::size_t move_shards(GroupRecord& group, std::size_t changes_max);
  void publish(std::string_view key, std::string_view value, LeaseId lease);
  void unpublish(std::string_view key);

  // shares.cc
  Status check_share(std::string_view name, LeaseId lease, std::string_view id) const;
  void enter_share(GroupRecord& group, LeaseId lease, std::string_view id);
  void activate_standby(GroupRecord& group, ShareId share);
  // Frees the shards whose wait is over, and returns the end of the next wait.
  std::optional<std::uint64_t> end_waits(GroupRecord& group);
  void erase_unused_shares(GroupRecord& group);

  // loans.cc
  void add_failure(GroupRecord& group, std::uint32_t number);
  // Ends those that are over or have lost their lender, and returns when to look again.
  std::optional<std::uint64_t> end_loans(GroupRecord& group);

  // group_records.cc
  void load();
  bool load_record(std::string_view table_key, std::string_view bytes);
  ShardRecord& change(GroupRecord& group, std::uint32_t number);
  // Writes the group's own record, and the shards that were passed to change().
  void save(GroupRecord& group);
  // Erases the record of a lease that is no worker.
  void save_worker(const GroupRecord& group, LeaseId lease);
  // Erases the record of a share that the group does not have.
  void save_share(const GroupRecord& group, ShareId share);
  void erase(const GroupRecord& group);

  TableWriter& writer_;
  Keyspace& keys_;
  LeaseTable& leases_;
  StateObserver& observer_;
  const Origin& origin_;
  std::map<std::string, GroupRecord, std::less<>> groups_;
  std::set<std::pair<std::uint64_t, std::string>> due_;  // GroupRecord::due_ms, where there is one
  std::size_t slot_count_ = 0;                           // of all groups
  // Each ShardRecord::former, with its group and number.
  std::set<std::tuple<LeaseId, std::string, std::uint32_t>> stopping_;
  // Of the current command.
  std::set<std::string> unsaved_;  // names of groups
  std::size_t drop_steps_ = 0;
};

}  // namespace coord::service
