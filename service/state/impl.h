// State::Impl owns the components of the state machine. state.cc dispatches entries and commands to
// them, writes.cc the writes of a command.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "schema/coord.capnp.h"
#include "schema/log.capnp.h"
#include "service/state/access/access_control.h"
#include "service/state/alarms.h"
#include "service/state/digest.h"
#include "service/state/groups/groups.h"
#include "service/state/keys/keyspace.h"
#include "service/state/lease_time.h"
#include "service/state/leases.h"
#include "service/state/locks/jobs.h"
#include "service/state/locks/locks.h"
#include "service/state/members.h"
#include "service/state/records.h"
#include "service/state/removals.h"
#include "service/state/restored.h"
#include "service/state/sessions.h"
#include "service/state/state.h"
#include "service/state/tree/tree_writer.h"

namespace coord::service {

class State::Impl {
 public:
  Impl(Tables& tables, StateObserver& observer);

  void apply(const raft::Entry& entry, CommandResults* results);
  void stop_at(Revision revision) { stop_at_ = revision; }
  void save();

  Tables& tables() const { return tables_; }
  StateObserver& observer() const { return observer_; }
  StatePosition position() const { return {applied_, digest_.value()}; }
  std::uint64_t epoch() const { return epoch_; }
  std::uint16_t level() const { return origin_.level; }
  std::uint64_t clock_ms() const { return origin_.clock_ms; }
  const Origin& origin() const { return origin_; }
  std::uint64_t raised_ms() const { return raised_ms_; }
  const LeaseTime& lease_time() const { return lease_time_; }
  Result<Revision> revision_at(std::uint64_t time_ms) const;
  const Keyspace& keys() const { return keys_; }
  const LeaseTable& leases() const { return lease_table_; }
  const Sessions& sessions() const { return sessions_; }
  const Locks& locks() const { return locks_; }
  const Jobs& jobs() const { return jobs_; }
  const Groups& groups() const { return groups_; }
  const Nodes& nodes() const { return nodes_; }
  const Members& members() const { return members_; }
  const Alarms& alarms() const { return alarms_; }
  const std::map<std::string, std::string>& settings() const { return settings_; }
  Index settings_version() const { return settings_version_; }
  const Removals& removals() const { return removals_; }
  const AccessControl& access() const { return access_; }
  // Includes the locks that the lease holds or awaits.
  std::optional<LeaseRecord> lease(LeaseId id) const;
  LeaseRecord with_held(LeaseRecord record) const;

 private:
  Impl(Tables& tables, StateObserver& observer, const Meta& meta);

  void apply_command(const raft::Entry& entry, schema::Command::Reader command,
                     CommandResults* results);
  void begin(schema::Command::Reader command);
  void finish_restore(const raft::Entry& entry, std::uint64_t stamp_ms);
  void start_from_clock(std::uint64_t stamp_ms, const RestoredRecord& start);
  void raise_level(const raft::Entry& entry, std::uint16_t level, std::uint64_t stamp_ms);
  Status apply_auth(schema::AuthCommand::Reader command);
  void change_alarms(schema::AlarmChange::Reader change, CommandResults* results);
  void change_setting(schema::SettingChange::Reader change, CommandResults* results);

  // Applies one write, unless its session already has a reply for it.
  WriteResult apply_write(schema::Write::Reader write);
  WriteResult apply_in_session(schema::Write::Reader write, const RequestNumber& request);
  void let_go_after_kill(schema::Write::Reader write);
  // Checks the write's accesses, except that to its session, and its guard, and runs it.
  WriteResult execute(schema::Write::Reader write);
  Status check_accesses(schema::Write::Reader write);
  void delete_ahead(schema::Write::Reader write);
  Result<LeaseGrantResult> grant(schema::LeaseGrant::Reader grant);
  Result<SessionAttachResult> attach(schema::SessionAttach::Reader request);
  Result<TreeResult> write_tree(schema::Write::Reader write);
  TreeWriter::Parts tree_parts() { return {writer_, keys_, nodes_, observer_}; }
  Result<decltype(WriteResult::value)> dispatch(schema::Write::Reader write);
  Result<PutResult> put(schema::Put::Reader put);
  Result<PutResult> put_keeping(schema::Put::Reader put);
  Result<DeleteResult> erase(schema::Delete::Reader erase);
  Result<decltype(WriteResult::value)> erase_range(schema::Write::Reader write);
  Result<decltype(WriteResult::value)> revoke(schema::Write::Reader write);
  Result<CompareAndSwapResult> compare_and_swap(schema::CompareAndSwap::Reader swap);
  Result<TxnResult> txn(schema::Txn::Reader txn);
  Result<LockAcquireResult> lock_acquire(schema::Write::Reader write);
  Result<LockReleaseResult> lock_release(schema::LockRelease::Reader release);
  Result<LockCancelResult> lock_cancel(schema::LockCancel::Reader cancel);
  Result<LockBreakResult> lock_break(schema::LockBreak::Reader request);
  Result<ProclaimResult> proclaim(schema::Proclaim::Reader proclaim);

  Tables& tables_;
  StateObserver& observer_;
  raft::LogId applied_;
  std::uint64_t epoch_;
  std::uint64_t last_sequential_;
  bool is_just_restored_;     // the tables hold a RestoredRecord
  Origin origin_;             // of the last command
  std::uint64_t raised_ms_;   // Meta::raised_ms
  std::uint64_t now_ms_ = 0;  // the current command's time, as leases and locks record it
  Principal principal_;       // of the current command
  capnp::List<schema::AclId>::Reader acl_ids_;  // of the current command
  Revision stop_at_{UINT64_MAX};                // see State::apply_until()
  LeaseTime lease_time_;
  Digest digest_;
  TableWriter writer_;
  LeaseTable lease_table_;
  Keyspace keys_;
  Nodes nodes_;
  Jobs jobs_;
  Locks locks_;
  Groups groups_;
  Sessions sessions_;
  Removals removals_;
  Leases leases_;
  Members members_;
  Alarms alarms_;
  std::map<std::string, std::string> settings_;  // also stored in the tables
  Index settings_version_ = applied_.index;
  AccessControl access_;
  AccessList accesses_;  // a buffer
};

}  // namespace coord::service
