// Restores a backup as a new cluster. Each member's data directory is built independently, on any
// machine, from the same file and the same member list.
//
// The new cluster has a new id. Its state is that of the file, except:
//   - The membership, the removed members and the history are dropped.
//   - Tokens are dropped, because some may have been ended since. Users and roles stay.
//   - No client can attach to a session with its password, unless the state never ran.
//   - The epoch increases by `attempt`.
//   - The revision, which is also the compaction revision, moves above all earlier ones when the
//     cluster starts (service/state/restored.h). So no client sees a revision or a fencing token
//     decrease or repeat, and a resumed watch fails with kCompacted.
//   - The feature level is at least kRestoreLevel.
//
// With BackupSummary::continues, which only etcd's file and a backup made from one can have, the
// history stays, and the revisions continue without a gap.
//
// A restored directory is blank: its member makes a first start
// (service/membership/first_start.h), which settles the cluster's id. The id in the identity
// is only the origin, which is the same for all members that may found the cluster together.
#pragma once

#include <cstdint>
#include <filesystem>
#include <map>
#include <string>

#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/limits.h"
#include "service/backup/backup_file.h"
#include "service/store/database.h"

namespace coord::service {

// What each attempt skips if the clock is unusable.
// More revisions than a cluster can have made since its last backup: five days at 10,000 a second.
inline constexpr std::uint64_t kRevisionsSkipped = std::uint64_t{1} << 32;
inline constexpr std::uint64_t kAttemptsMax = 1000;
static_assert(kRevisionsSkipped * kAttemptsMax < limits::kRevisionMax / 32);
static_assert(kAttemptsMax < limits::kEpochMax);

struct RestoreOptions {
  std::filesystem::path data_directory;  // must be empty or not exist
  std::string name;
  std::map<std::string, std::string> initial_cluster;  // all members: name -> peer HOST:PORT
  // Counts the restores of this file, from 1. Each gets another cluster id and epoch.
  std::uint64_t attempt = 1;
};

struct RestoreResult {
  ClusterId cluster;
  MemberId member;
  std::uint64_t epoch = 0;
  Revision revision;  // a lower bound for the first one
  std::uint64_t keys = 0;
  bool continues = false;  // the first revision is exactly that one
  bool is_import = false;  // the file is in etcd's format, or was made from ZooKeeper's
};

// Errors: as read_backup() and check_losses(), and kInUse (the directory is not empty),
// kInvalidArgument, kIo, kStorageFull. A failure removes the state again. A crash leaves a
// directory that both coordd and another restore refuse.
Result<RestoreResult> restore_member(const BackupSource& backup, const RestoreOptions& options);

// Only builds the state, in an empty directory. The caller syncs the data directory, and then
// writes the identity.
Result<BackupSummary> restore_state(const BackupSource& backup, std::uint64_t attempt,
                                    const std::filesystem::path& state_directory,
                                    const OpenDatabase& open);

}  // namespace coord::service
