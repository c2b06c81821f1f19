// The replicated state machine: keys with revisions, leases, sessions, locks and elections. It is
// deterministic, so the same log gives the same state on every member: no clock (time is the stamp
// in a command), no randomness, no per-member limits, no I/O. All persistent data is in Tables.
//
// Event loop thread only. Reads are allowed at any time between two apply() calls.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "raft/base/slice_timer.h"
#include "raft/core/types.h"
#include "schema/item_view.h"
#include "service/state/results.h"
#include "service/state/tables.h"

namespace coord::service {

class AccessControl;
class Groups;
class Jobs;
class Nodes;
struct KeyRecord;
struct LeaseTime;
struct Loss;
struct Origin;

// Errors: kEmptyKey (an empty single key), kReversedRange (end < begin). A range with end == begin
// is valid and empty.
Status validate(const KeyRange& range);

// True if the range contains only reserved keys. A delete of a wider range is allowed, and skips
// the reserved keys.
bool is_reserved(const KeyRange& range);

// One change of one key, as watches see it. The views are valid only during the callback.
struct Change {
  bool deleted = false;
  std::string_view key{};
  std::string_view value{};
  Revision create_revision{};
  Revision mod_revision{};
  std::uint32_t number = 0;  // among the changes of that revision
  std::uint64_t version = 0;
  LeaseId lease{};
  Revision previous_mod_revision{};  // zero: the key did not exist
  std::size_t previous_value_bytes = 0;
};

// What one operation did to one node. The views are valid only during the callback.
struct NodeEvent {
  NodeEventType type = NodeEventType::kCreated;
  std::string_view path{};
  std::string_view acl{};  // that node's, at the time of the operation: see tree/acl.h
};

using WantsValue = std::function<bool(std::string_view key)>;  // null: all

// Receives the effects of apply(), synchronously and in order. The calls are the same on every
// member; what a member does with them (replies, watches, timers) is local.
class StateObserver : public TableObserver {
 public:
  // All changes of one revision, in order. Empty for revision 1 if the feature level was raised in
  // an empty state.
  virtual void on_changes(Revision revision, std::span<const Change> changes) = 0;
  // Follows on_changes() if that revision has events of nodes. They are in the order of the
  // operations, and a node's own event precedes its parent's kChildrenChanged.
  virtual void on_node_events(Revision, std::span<const NodeEvent>) {}
  // That write of the session runs next, and none with a lower sequence will. The observer may read
  // the state, which shows all earlier writes.
  virtual void before_tree_write(LeaseId, Sequence) {}
  // The session has moved to the connection whose first write has this sequence.
  virtual void on_session_attached(LeaseId, Sequence) {}
  virtual void on_lease_granted(LeaseId lease, milliseconds ttl) = 0;
  virtual void on_lease_renewed(LeaseId lease) = 0;
  virtual void on_lease_ended(LeaseId lease) = 0;
  // See loss.h. The observer may read the state, which still has the holds.
  virtual void before_loss(const Loss&) {}
  // The next revision ends a hold that the lock's mirror key does not list.
  virtual void before_unlisted_end(const LockName&, const LockHolder&) {}
  // The lease was granted that lock, or no longer holds it or waits for it.
  virtual void on_lock_changed(const LockName& name, LeaseId lease) = 0;
  // The lease has joined or left that group, or one of its shards was granted, wanted back or lost.
  virtual void on_assignment_changed(std::string_view /*group*/, LeaseId) {}
  virtual void on_member_published(const MemberRecord& member) = 0;
  virtual void on_compacted(Revision oldest_kept) = 0;
  // Called only by reload(): a snapshot from another member has replaced the state. The changes in
  // between are not reported, so anything derived from the state must be rebuilt.
  virtual void on_reloaded() = 0;
};

// The results of a command, in order.
struct CommandResults {
  std::vector<WriteResult> writes;                   // Command.writes
  std::vector<std::optional<milliseconds>> renewed;  // Command.renew: the TTL, nothing if unknown
  // The command as a whole could not be decoded, or Command.auth or Command.alarms failed.
  std::optional<Error> failure = {};
  // Command.alarms: those that were raised before it, and after it.
  std::vector<Alarm> alarms_before = {};
  std::vector<Alarm> alarms_after = {};
};

// The state's position in the log. save() stores it in the tables, and a restart resumes from it.
struct StatePosition {
  raft::LogId applied;
  std::uint64_t digest = 0;
};

// The payload of the newest applied configuration entry. A configuration takes effect when it is
// appended (Raft §4.1); this copy is what a snapshot carries in place of the entries it covers.
struct AppliedConfiguration {
  raft::LogId at;
  Bytes payload;

  friend bool operator==(const AppliedConfiguration&, const AppliedConfiguration&) = default;
};

// Returns false to end the page before this key. See records.h.
using KeyVisitor = std::function<bool(std::string_view key, const KeyRecord& record)>;

struct RangeQuery {
  KeyRange range{};
  Revision revision{};        // zero: the newest
  std::size_t limit = 0;      // zero: no limit but `bytes_max`
  std::string_view cursor{};  // from an earlier result
  bool keys_only = false;
  bool count_only = false;
  bool skip_reserved = false;
  std::size_t bytes_max = 0;
  // The scan stops after this many records, and returns `more` and a cursor. Zero: no limit.
  std::size_t scan_max = 0;
  ChangeId resume{};                  // from the same result as `cursor`
  bool at_least_one = true;           // even if the first key exceeds `bytes_max`
  const KeyVisitor* visit = nullptr;  // gets the keys instead of `items`; no value is read
  const ItemSink* sink = nullptr;     // gets what `items` would hold
  const SliceTimer* timer = nullptr;  // stops the scan as `scan_max` does
};

struct HistoryQuery {
  std::string_view key{};
  std::size_t limit = 0;              // at most limits::kHistoryItemsMax, which zero also means
  std::string_view cursor{};          // from an earlier result
  const SliceTimer* timer = nullptr;  // ends the page early
  std::size_t bytes_taken = 0;  // by earlier slices of this page; then the result may be empty
};

struct LockRequest {
  std::vector<LockName> names{};  // in order, without repeats; never empty
  LeaseId lease{};
  std::uint32_t permits = 1;
  LockTerms terms{};  // without `set`
  bool wait = false;
  std::string_view value{};  // elections
  std::string_view run{};    // jobs: the run's id
};

struct LockCounts {
  std::size_t locks = 0;      // that have a holder
  std::size_t elections = 0;  // that have a leader
  std::size_t lock_waiters = 0;
  std::size_t election_waiters = 0;

  friend bool operator==(const LockCounts&, const LockCounts&) = default;
};

struct CompactionStep {
  Revision compact_to;      // the next compaction revision
  std::size_t deletes = 0;  // roughly how many deletes precede it; at most `deletes_max`
};

class State {
 public:
  // Loads the state from `tables`. Empty tables are the empty state.
  State(Tables& tables, StateObserver& observer);
  ~State();
  State(const State&) = delete;
  State& operator=(const State&) = delete;

  // Call after the tables were replaced by a later state (Store::replace()). Reloads everything
  // that is kept in memory, and notifies the observer.
  void reload();

  // Applies the entry at the next index, of any type. A command's payload is a flat Cap'n Proto
  // message (schema/log.capnp). Pass null for `results` if nobody waits for them; the state is the
  // same either way. Aborts the process on a command of a newer version that it does not support.
  void apply(const raft::Entry& entry, CommandResults* results);
  // The same, but skips the entry's further writes and expiries once the state has that revision.
  // The result is a valid state that no member had, so no entry may follow.
  void apply_until(const raft::Entry& entry, Revision revision);

  StatePosition position() const;
  const Tables& tables() const;  // see charges.h
  // Writes the data that is kept in memory for speed (session replies, position) to the tables.
  // Call before a checkpoint. Does not change the state.
  void save();

  Revision revision() const;
  Revision compacted() const;  // the oldest revision that can be read; zero: all of them
  // The first revision after the last restore or start from the clock; zero: none. A client may
  // have seen changes before it that this cluster never had.
  Revision restored_at() const;
  // The revision of the empty state at which the cluster began.
  Revision founded_at() const;
  // Whether no cluster has run on this state: it is empty, or was imported from another system.
  bool is_new() const;
  std::uint64_t epoch() const;
  std::uint16_t level() const;  // the feature level in force
  // Below level 2, members may store different records for the same content.
  bool has_comparable_digest() const { return level() >= 2; }
  // The cluster clock as of the last command: the total time for which the cluster has had a leader
  // with a quorum, since level 2.
  std::uint64_t clock_ms() const;
  // The times and, while it is applied, the author of the last command: see keys/keyspace.h.
  const Origin& origin() const;
  // See lease_time.h. The reference is valid until reload().
  const LeaseTime& lease_time() const;

  // The newest kept revision that was made at or before that clock_ms(); zero if there is none.
  // Changes of level 1 count as made at 0.
  Revision newest_by_clock(std::uint64_t clock_ms) const;
  // The oldest revision from which all changes together fit in `bytes`; the newest revision, if
  // that alone is larger.
  Revision oldest_within(std::uint64_t bytes) const;
  // The size of the changes that are kept, as oldest_within() counts it.
  std::uint64_t history_bytes() const;
  // Plans one compaction command: how far it may advance from `from` towards `target` if it is to
  // remove at most `deletes_max` deletes and about `bytes_max` of changes, or one whole revision.
  CompactionStep compaction_step(Revision from, Revision target, std::size_t deletes_max,
                                 std::uint64_t bytes_max) const;

  // True if tombstones or values before the compaction revision remain. Further compact commands
  // remove them, whatever revision they name.
  bool compacting() const;

  // Errors: kEmptyKey, kReversedRange, kFutureRevision, kCompacted.
  Result<RangeResult> range(const RangeQuery& query) const;
  // Read.wholeDeletes in schema/coord.capnp.
  Status check_whole_deletes(const KeyRange& range, Revision revision) const;
  // Whether a transaction would find the comparison true now.
  bool holds(schema::Compare::Reader compare) const;

  // Visits the changes from `from` on, in order and in whole revisions. Stops before the revision
  // that would exceed `bytes_max`, but visits at least one. Returns the next revision to request.
  // Errors: kCompacted, with the oldest revision kept.
  Result<Revision> changes_since(
      Revision from, std::size_t bytes_max,
      const std::function<void(Revision, std::span<const Change>)>& visit) const;
  // As above, but splits a revision that alone exceeds `bytes_max`, so one call always costs about
  // `bytes_max`. Starts at the change `from`, and returns the first change that was not visited.
  // Its number is zero if it starts a revision. The large values of other keys than those of
  // `wants_value` are left empty, and not read.
  Result<ChangeId> changes_since(
      ChangeId from, std::size_t bytes_max,
      const std::function<void(Revision, std::span<const Change>)>& visit,
      const WantsValue& wants_value = {}) const;
  // The record that the change replaced. Nothing if the key did not exist, or if the change has
  // been compacted since (Keyspace::has_released()).
  std::optional<KeyValue> previous_of(const Change& change) const;

  // One page of a key's versions, as far back as they are kept. Time and memory per page are
  // bounded. Errors: kEmptyKey, kInvalidArgument (the cursor is not from this key's history).
  Result<HistoryResult> history(const HistoryQuery& query) const;
  // Who requested that change. Empty if that is unknown, or the change is compacted.
  std::string author_of(ChangeId change) const;
  // When the first change from that revision on was made, in ms since 1970. Zero if there is none,
  // or the revision is compacted.
  std::uint64_t time_of(Revision revision) const;
  // The newest revision at that time (ms since 1970), to be passed to range(). Errors:
  // kCompacted, whose message names the oldest time that can be read; kUnsupported at level 1.
  Result<Revision> revision_at(std::uint64_t time_ms) const;
  // The same, but fails with kUnsupported if a wrong clock may have misled it (clock_jumps.h).
  Result<Revision> certain_revision_at(std::uint64_t time_ms, std::uint64_t now_ms) const;

  std::optional<LeaseRecord> lease(LeaseId id) const;
  // Leaves `held` and `awaited` empty, and so reads one record however many locks the lease has.
  std::optional<LeaseRecord> lease_without_locks(LeaseId id) const;
  std::vector<std::string> lease_keys(LeaseId id, std::size_t max = SIZE_MAX,
                                      std::string_view from = {}) const;
  // In the order of their ids.
  struct LeaseQuery {
    LeaseId after{};  // only greater ids
    std::size_t limit = SIZE_MAX;
  };
  std::vector<LeaseRecord> leases(const LeaseQuery& query) const;
  std::vector<LeaseRecord> leases() const { return leases(LeaseQuery()); }
  std::size_t lease_count() const;
  // True if that write of the session has been applied, so that sending it again changes nothing.
  bool was_answered(LeaseId session, Sequence sequence) const;
  // How often Write.sessionAttach has moved that session.
  std::uint64_t session_attachments(LeaseId session) const;

  // See tree/nodes.h. The reference is valid until reload(). A session's ephemeral nodes are those
  // of its lease_keys() that are is_node_key().
  const Nodes& nodes() const;

  // The large deletes in progress, each with the entry that ran its latest batch. Command.goOn runs
  // the next batch.
  struct Removing {
    Unfinished removal;
    Index last_batch;
    Revision began_after = {};
  };
  std::vector<Removing> removals() const;
  // The bytes that a write to the key adds to the history because one of them deletes it first.
  std::size_t bytes_deleted_ahead(std::string_view key) const;

  std::optional<LockRecord> lock(const LockName& name) const;
  std::optional<LockRecord> lock_without_waiters(const LockName& name) const;
  std::size_t lock_waiter_count(const LockName& name) const;
  LockStanding lock_standing(const LockName& name, LeaseId lease) const;
  // The locks that keep the request from being granted, as `blockedBy` in schema/coord.capnp. If
  // the lease waits for the first name, the names and terms are those of its waiting request.
  std::vector<LockRecord> lock_blockers(LockRequest request) const;
  // Whether exactly this request is in the queue, so that repeating it would change nothing.
  bool lock_is_queued(const LockRequest& request) const;
  // The first lease from that id on that has yet to let go of a broken or killed hold.
  std::optional<AwaitedLease> next_awaited(LeaseId from) const;
  // Whether the lease waits for a lock and holds none. False if it has more names than one request.
  bool lease_only_waits(LeaseId lease) const;
  // How many names the request with these terms has.
  std::size_t lock_names(const LockTerms& terms) const;
  // The clock_ms() from which Command.advanceLocks has work to do: on a lock, group, job or key.
  std::optional<std::uint64_t> locks_due_ms() const;
  // Locks (or elections) whose name starts with `prefix`, after `cursor`, at most `limit`.
  std::vector<LockRecord> locks(bool elections, std::string_view prefix, std::string_view cursor,
                                std::size_t limit) const;
  LockCounts lock_counts() const;  // constant time

  // See locks/jobs.h. The reference is valid until reload().
  const Jobs& jobs() const;

  // See groups/groups.h. The reference is valid until reload().
  const Groups& groups() const;

  // See access_control.h. The reference is valid until reload().
  const AccessControl& access() const;

  // The raised alarms, in order. The reference is valid until the next apply() or reload().
  const std::vector<Alarm>& alarms() const;

  // When the last backup was completed, in ms since 1970; zero: never.
  std::uint64_t last_backup_ms() const;

  // The settings that were set for the cluster, by name. They mean nothing to the state. The
  // reference is valid until reload().
  const std::map<std::string, std::string>& settings() const;
  // Changes whenever they may have changed. Members may have different values.
  Index settings_version() const;

  // The records that members have published, ordered by id.
  std::vector<MemberRecord> members() const;
  // The index of the entry that last changed the configuration or a published record. It is the
  // same on every member that has applied that entry.
  Index members_version() const;
  // True if the member was in an earlier configuration and has been removed.
  bool was_removed(MemberId member) const;
  // Nothing if no configuration entry has been applied.
  std::optional<AppliedConfiguration> configuration() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

struct StateSummary {
  StatePosition position;
  std::optional<AppliedConfiguration> configuration;
};

// Reads the position and configuration from tables without constructing a State, which would abort
// on the corrupt records that a snapshot may have. Returns nothing if the tables hold no readable
// state. Any thread.
std::optional<StateSummary> summarize(const Tables& tables);

}  // namespace coord::service
