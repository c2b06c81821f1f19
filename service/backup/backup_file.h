// Reads and verifies a backup file, whose format is in service/directory/backup_label.h. Any
// thread; blocks on the disk.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "raft/base/result.h"
#include "raft/core/types.h"
#include "service/directory/backup_label.h"
#include "service/state/tables.h"
#include "service/store/record_file.h"

namespace coord::service {

struct BackupSummary {
  BackupLabel label;
  raft::LogId position;  // the last entry that the backup includes
  Revision revision;
  Revision compacted;
  std::uint64_t epoch = 0;
  std::uint16_t level = 1;       // the feature level in force
  std::uint64_t changed_ms = 0;  // time of the last key change, since 1970; zero: unknown
  std::uint64_t keys = 0;
  std::uint64_t bytes = 0;  // of the file
};

// A backup that is read once, from its start.
struct BackupSource {
  ByteSource read;
  std::string name;        // for errors
  bool is_padded = false;  // other bytes follow the label, as on a block device
};

// Reads and verifies the whole backup. Errors: kCorrupt, kUnsupported, kIo. `visit` receives the
// records up to the first that this version cannot decode, and must discard them if there is an
// error.
using VisitRecord = std::function<void(Table table, std::string_view key, std::string_view value)>;
Result<BackupSummary> read_backup(const BackupSource& source, const VisitRecord& visit = {});

}  // namespace coord::service
