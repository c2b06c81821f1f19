// Builds a state from a file in another system's format. The format's reader passes the file's
// contents to a StateImport, which checks them, lists what Coord cannot hold, and writes the rest.
//
// The result depends on the contents alone, so all members build the same state. Only the users and
// roles are kept in memory, as in a member. Any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "service/backup/backup_file.h"
#include "service/state/access/accounts.h"
#include "service/state/keys/keyspace.h"
#include "service/state/restored.h"

namespace coord::service {

// Tables that stay empty.
class NoTables : public Tables {
 public:
  std::optional<std::string_view> get(Table, std::string_view) const override { return {}; }
  std::unique_ptr<Cursor> seek(Table, std::string_view) const override;
  void put(Table, std::string_view, std::string_view) override {}
  void erase(Table, std::string_view) override {}
  void append(Table, std::string_view, std::string_view) override {}
  void erase_before(Table, std::string_view) override {}
};

class NoObserver : public StateObserver {
 public:
  void on_changes(Revision, std::span<const Change>) override {}
  void on_lease_granted(LeaseId, milliseconds) override {}
  void on_lease_renewed(LeaseId) override {}
  void on_lease_ended(LeaseId) override {}
  void on_lock_changed(const LockName&, LeaseId) override {}
  void on_member_published(const MemberRecord&) override {}
  void on_compacted(Revision) override {}
  void on_reloaded() override {}
};

// Calls must come in the order of the declarations. An error is kCorrupt or kUnsupported, and its
// message completes "FILE is damaged: " or "FILE cannot be restored: ".
class StateImport final {
 public:
  // `tables` must be empty; with null, the contents are only checked. `jump` defaults to whether
  // Coord wrote the file: its cluster may have granted later revisions as fencing tokens.
  StateImport(Tables* tables, std::optional<bool> jump);

  ImportSummary& summary() { return summary_; }
  void lose(std::string what);  // at any time

  // A record of Coord's own state, which it put into the file: Meta, a lease, a user or a role.
  // These come in the order of their tables and keys.
  Status add_own_record(Table table, std::string_view key, std::string_view value);
  void add_role(const RoleRecord& role);
  void add_user(const UserRecord& user);
  Status end_accounts(bool enable_access_control);

  // Keeps the record of a lease that add_own_record() has added.
  Status add_lease(LeaseId id, milliseconds ttl);

  // `compacted` is the oldest revision that can be read.
  Status begin_history(Revision compacted);
  // In the order of `at`. Before the compaction revision, a record may be older than `at`.
  // `is_too_large`: the reader has left out the value.
  Status add_change(Revision at, std::string_view key, KeyRecord record, bool is_too_large);
  // For a revision without changes.
  Status advance_to(Revision at);

  // Stores the Meta record, with which the tables are a complete state.
  BackupSummary finish();

 private:
  Status change_accounts(const std::function<void(schema::AuthChange::Builder)>& fill, Index at);
  void store_change(std::string_view key, KeyRecord record);

  const std::optional<bool> jump_;
  const bool only_checks_;
  ImportSummary summary_;
  Meta meta_{.applied = {Term(1), Index(1)}, .revision = Revision(1), .level = kRestoreLevel};
  bool is_own_ = false;
  Digest contents_{0};
  Revision compacted_;  // the file's
  ChangeId next_;       // of the next change
  std::int64_t keys_ = 0;
  std::uint64_t unlisted_losses_ = 0;

  Tables& tables_;
  Digest unused_digest_{0};  // the cluster's first command restarts it
  TableWriter writer_{tables_, unused_digest_};
  Accounts accounts_{writer_};
  LeaseTable leases_{writer_, Meta()};
  const Origin origin_{.level = kRestoreLevel};
  std::optional<Keyspace> keyspace_;
};

}  // namespace coord::service
